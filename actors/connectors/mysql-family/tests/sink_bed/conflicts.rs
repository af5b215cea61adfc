//! Rows that were changed at both ends, on real servers: what is decided, what is kept of the loser, and that the rest of a
//! batch is written.

use std::sync::Arc;

use super::{sink_bed::MysqlSinkFixture, values};
use oms_bidirectional::{Link, SiteTables};
use oms_core::{
    ApplyMode, CONFLICTS, Cascade, CascadeAction, ChangeKind, Claim, ClaimToken, ComponentId, ConflictCause,
    ConflictRule, ConflictRules, Epoch, LayeredClaim, Row, RowBuilder, RowConflict, RowOp, SinkOptions,
    TableName, TablePair, TableResolution, Value, codes,
    testing::{TableShape, sink::SinkFixture as _},
};
use values::{apply, change, common};

const COMPONENT: &str = "p_conflicts.incr-sync";

fn row(id: i64, u: i64, t: &'static str) -> Row {
    TableShape::row(id, Some(u), Some(t))
}

/// The values of a row under the id of another one.
fn with_id(id: &Row, values: &Row) -> Row {
    let all: Vec<Value<'_>> = std::iter::once(id.get(0)).chain(values.iter().skip(1)).collect();
    RowBuilder::build(all.into_iter()).unwrap()
}

async fn claim(
    bed: &MysqlSinkFixture,
    pair: &TablePair,
    component: &str,
    rule: ConflictRule,
) -> Arc<dyn Claim> {
    claim_all(bed, vec![pair.clone()], component, ConflictRules::new(rule)).await
}

async fn claim_all(
    bed: &MysqlSinkFixture,
    pairs: Vec<TablePair>,
    component: &str,
    rules: ConflictRules,
) -> Arc<dyn Claim> {
    let component: ComponentId = component.parse().unwrap();
    bed.sink.forget(&component).await.unwrap();
    let token = ClaimToken {
        component,
        epoch: Epoch(1),
    };
    let link = Link::new(
        SiteTables::of_link(pairs.clone(), Some(&rules)).unwrap(),
        false,
        None,
    );
    let options = SinkOptions {
        tables: Arc::new(pairs),
        lanes: 1,
    };
    Arc::new(LayeredClaim {
        layer: link,
        claim: bed.sink.claim(token, options).await.unwrap(),
    })
}

async fn decided(bed: &MysqlSinkFixture, component: &str) -> Vec<RowConflict> {
    let reader = bed.sink.records(&component.parse().unwrap()).unwrap();
    let records = reader.read(CONFLICTS, 0, 1_000).await.unwrap();
    assert!(records.is_sorted_by_key(|r| r.number));
    records
        .iter()
        .map(|r| serde_json::from_slice(&r.content).unwrap())
        .collect()
}

/// The table as the other end's applications left it: every row `x` as it was but 1 to 5.
async fn prepare(bed: &MysqlSinkFixture, shape: TableShape) -> (TableName, TablePair) {
    let name = TableName::new("sink_contract", "conflicts");
    bed.create_table(&name, shape).await;
    let schema = values::load(bed, &name).await;
    let pair = TablePair::by_name(schema.clone(), schema).unwrap();
    let rows: Vec<String> = (0..200)
        .filter(|id| *id != 3)
        .map(|id| match id {
            1 | 2 | 4 | 5 => format!("({id}, {}, 'there''s')", 50 + id),
            _ => format!("({id}, {}, 'x')", 1_000 + id),
        })
        .collect();
    bed.execute(&format!("INSERT INTO {name} VALUES {}", rows.join(",")))
        .await;
    (name, pair)
}

/// Changes of all rows, with a conflict of each kind among them.
fn batch() -> Vec<RowOp> {
    let x = |id| row(id, id, "x");
    let mut ops: Vec<RowOp> = (6..200)
        .map(|id| change(Some(&row(id, 1_000 + id, "x")), Some(&row(id, 1_000 + id, "y"))))
        .collect();
    let conflicts = [
        // Changed at both ends; the source's value of `u` is greater, then less, then equal.
        change(Some(&x(1)), Some(&row(1, 90, "here"))),
        change(Some(&x(2)), Some(&row(2, 10, "here"))),
        change(Some(&x(5)), Some(&row(5, 55, "here"))),
        // Both ends did the same.
        change(Some(&x(4)), Some(&row(4, 54, "there's"))),
    ];
    for (at, op) in [10, 11, 150, 190].into_iter().zip(conflicts) {
        ops.insert(at, op);
    }
    ops
}

async fn found(bed: &MysqlSinkFixture, name: &TableName, ids: impl Fn(i64) -> bool) -> Vec<Row> {
    let rows = bed.rows(name).await;
    let id = |row: &Row| match row.get(0) {
        oms_core::Value::Int(id) => id,
        other => panic!("{other:?}"),
    };
    let mut rows: Vec<Row> = rows.into_iter().filter(|r| ids(id(r))).collect();
    rows.sort_by_key(id);
    rows
}

async fn rules(bed: &MysqlSinkFixture) {
    let newest = |source_wins_ties| ConflictRule::Newest {
        column: "u".to_owned(),
        source_wins_ties,
    };
    let [here1, here2, here5] = [row(1, 90, "here"), row(2, 10, "here"), row(5, 55, "here")];
    let [there1, there2, there5] = [1, 2, 5].map(|id| row(id, 50 + id, "there's"));
    let cases = [
        (ConflictRule::Source, [&here1, &here2, &here5]),
        (ConflictRule::Destination, [&there1, &there2, &there5]),
        (newest(true), [&here1, &there2, &here5]),
        (newest(false), [&here1, &there2, &there5]),
    ];
    for (rule, expected) in cases {
        let (name, pair) = prepare(bed, TableShape::Keyed).await;
        let component = "p_conflicts.incr-sync";
        let claimed = claim(bed, &pair, component, rule.clone()).await;
        apply(claimed.as_ref(), &batch()).await.unwrap();
        let left = found(bed, &name, |id| [1, 2, 5].contains(&id)).await;
        assert!(left.iter().eq(expected), "{rule:?}: {left:?}");
        let rest = found(bed, &name, |id| id > 5).await;
        assert!(
            rest.into_iter().eq((6..200).map(|id| row(id, 1_000 + id, "y"))),
            "{rule:?}"
        );
        let mut told = decided(bed, component).await;
        told.sort_by(|a, b| a.key.cmp(&b.key));
        assert_eq!(told.len(), 3, "{told:?}");
        for (conflict, (id, won)) in told.iter().zip([1, 2, 5].into_iter().zip(expected)) {
            let source_won = won.get(2) == oms_core::Value::Text(b"here");
            assert_eq!(
                (conflict.source_won, conflict.change),
                (source_won, ChangeKind::Update)
            );
            assert_eq!(conflict.key, [("id".to_owned(), id.to_string())]);
            let lost = conflict.lost.as_ref().unwrap();
            let text = if source_won { "'there\\'s'" } else { "'here'" };
            assert_eq!(lost.last().unwrap(), &("t".to_owned(), text.to_owned()));
            let kept = conflict.kept.as_ref().unwrap();
            assert_eq!(kept.last().unwrap().1 == "'here'", source_won);
        }
        absent_rows(bed, &name, claimed.as_ref(), &rule).await;
    }
}

/// A backlog of one hot row: its changes lose until one meets the local row, and those after that one are written.
async fn hot_row(bed: &MysqlSinkFixture) {
    let (name, pair) = prepare(bed, TableShape::Keyed).await;
    let claimed = claim(bed, &pair, COMPONENT, ConflictRule::Destination).await;
    let versions: Vec<Row> = (0..100).map(|u| row(1, u, "there's")).collect();
    let ops: Vec<RowOp> = versions
        .windows(2)
        .map(|w| change(Some(&w[0]), Some(&w[1])))
        .collect();
    apply(claimed.as_ref(), &ops).await.unwrap();
    assert_eq!(found(bed, &name, |id| id == 1).await, [row(1, 99, "there's")]);
    let told = decided(bed, COMPONENT).await;
    let lost = told
        .iter()
        .map(|conflict| conflict.lost.as_ref().unwrap()[1].1.clone());
    assert!(lost.eq((1..=50).map(|u| u.to_string())), "{told:?}");
}

/// Rows that one end has deleted, or that both have inserted.
async fn absent_rows(bed: &MysqlSinkFixture, name: &TableName, claimed: &dyn Claim, rule: &ConflictRule) {
    let update = change(Some(&row(3, 3, "x")), Some(&row(3, 4, "here")));
    let delete = change(Some(&row(6, 1_006, "x")), None);
    let insert = change(None, Some(&row(7, 9_999, "here")));
    apply(claimed, &[insert]).await.unwrap();
    let inserted = match rule {
        ConflictRule::Destination => row(7, 1_007, "y"),
        _ => row(7, 9_999, "here"),
    };
    assert_eq!(found(bed, name, |id| id == 7).await, [inserted]);
    for op in [update, delete] {
        apply(claimed, &[op]).await.unwrap();
    }
    let left = found(bed, name, |id| id == 3 || id == 6).await;
    match rule {
        ConflictRule::Source => assert_eq!(left, [row(3, 4, "here")]),
        _ => assert_eq!(left, [row(6, 1_006, "y")]),
    }
    // Gone at both ends.
    apply(claimed, &[change(Some(&row(500, 1, "x")), None)])
        .await
        .unwrap();
}

/// A conflict that no rule decides stops the worker and changes nothing.
async fn refusals(bed: &MysqlSinkFixture) {
    let (name, pair) = prepare(bed, TableShape::KeyedAndUnique).await;
    let before = bed.rows(&name).await;
    let stop = claim(bed, &pair, "p_conflicts.incr-sync", ConflictRule::Stop).await;
    let stopped = apply(stop.as_ref(), &batch()).await.unwrap_err();
    assert_eq!(stopped.code(), codes::apply::CONFLICT);
    assert!(stopped.detail().contains("(key id = 1)"), "{stopped}");
    // Another row has this value of the other unique key.
    let taken = [change(None, Some(&row(500, 1_020, "here")))];
    let stopped = apply(stop.as_ref(), &taken).await.unwrap_err();
    assert_eq!(stopped.code(), codes::apply::ROW_EXISTS);
    assert!(stopped.detail().contains("id = 500"), "{stopped}");
    assert!(bed.rows(&name).await == before);
    let refused = |shape: TableShape, column: &str| {
        let rule = ConflictRule::Newest {
            column: column.to_owned(),
            source_wins_ties: true,
        };
        async move {
            let (_, pair) = prepare(bed, shape).await;
            let failure = SiteTables::of_link(vec![pair], Some(&ConflictRules::new(rule)))
                .err()
                .unwrap();
            assert_eq!(failure.code(), codes::apply::CONFLICT);
            failure.text()
        }
    };
    assert!(
        refused(TableShape::Keyed, "changed_at")
            .await
            .contains("changed_at")
    );
    assert!(refused(TableShape::Keyed, "t").await.contains("newer"));
}

/// A row that nobody changed is found whatever its columns hold: no type makes a conflict of equal values.
async fn equal_values_are_no_conflict(bed: &MysqlSinkFixture) {
    let samples = common();
    let (name, pair) = values::table(bed, "compared", &samples, ", PRIMARY KEY (id)").await;
    let all = values::rows(&samples);
    let claimed = claim(bed, &pair, "p_conflicts.incr-sync", ConflictRule::Stop).await;
    let inserts: Vec<RowOp> = all.iter().map(|r| change(None, Some(r))).collect();
    apply(claimed.as_ref(), &inserts).await.unwrap();
    // Each row takes the values of the next one.
    let next: Vec<Row> = (0..all.len())
        .map(|i| with_id(&all[i], &all[(i + 1) % all.len()]))
        .collect();
    let updates: Vec<RowOp> = all
        .iter()
        .zip(&next)
        .map(|(a, b)| change(Some(a), Some(b)))
        .collect();
    apply(claimed.as_ref(), &updates).await.unwrap();
    let deletes: Vec<RowOp> = next.iter().map(|r| change(Some(r), None)).collect();
    apply(claimed.as_ref(), &deletes).await.unwrap();
    assert!(bed.rows(&name).await.is_empty());
}

/// A row that stays, and passes a value of a unique key on, is deleted and comes back: that is one change, and decided about as one.
async fn rows_that_come_back(bed: &MysqlSinkFixture) {
    let newest = ConflictRule::Newest {
        column: "u".to_owned(),
        source_wins_ties: true,
    };
    for (rule, source_wins) in [
        (ConflictRule::Source, true),
        (newest, true),
        (ConflictRule::Destination, false),
    ] {
        let (name, pair) = prepare(bed, TableShape::KeyedAndUnique).await;
        let component = "p_conflicts.incr-sync";
        let claimed = claim(bed, &pair, component, rule.clone()).await;
        // Row 1 takes the value that row 20 gives away; the destination has changed row 1.
        let ops = [
            change(Some(&row(1, 1, "x")), None),
            change(Some(&row(20, 1_020, "x")), None),
            change(None, Some(&row(1, 1_020, "here"))),
            change(None, Some(&row(20, 7, "x"))),
        ];
        apply(claimed.as_ref(), &ops).await.unwrap();
        let first = if source_wins {
            row(1, 1_020, "here")
        } else {
            row(1, 51, "there's")
        };
        let left = found(bed, &name, |id| id == 1 || id == 20).await;
        assert_eq!(left, [first, row(20, 7, "x")], "{rule:?}");
        // The destination has deleted row 3.
        let ops = [
            change(Some(&row(3, 3, "x")), None),
            change(None, Some(&row(3, 4, "here"))),
        ];
        apply(claimed.as_ref(), &ops).await.unwrap();
        let left = found(bed, &name, |id| id == 3).await;
        match rule {
            ConflictRule::Source => assert_eq!(left, [row(3, 4, "here")]),
            _ => assert!(left.is_empty()),
        }
        let told = decided(bed, component).await;
        assert!(told.iter().all(|c| c.change == ChangeKind::Update), "{told:?}");
        let won: Vec<bool> = told.iter().map(|c| c.source_won).collect();
        assert_eq!(won, [source_wins, rule == ConflictRule::Source]);
    }
}

/// An update that changes nothing cannot be in conflict, and takes nothing back.
async fn nothing_changed(bed: &MysqlSinkFixture) {
    let (name, pair) = prepare(bed, TableShape::Keyed).await;
    let claimed = claim(bed, &pair, "p_conflicts.incr-sync", ConflictRule::Source).await;
    let same = change(Some(&row(1, 1, "x")), Some(&row(1, 1, "x")));
    apply(claimed.as_ref(), &[same]).await.unwrap();
    assert_eq!(found(bed, &name, |id| id == 1).await, [row(1, 51, "there's")]);
}

/// A change that would take another row's unique value is left out, and can be restored when that value is free.
async fn unique_values(bed: &MysqlSinkFixture) {
    let (name, pair) = prepare(bed, TableShape::KeyedAndUnique).await;
    let claimed = claim(bed, &pair, COMPONENT, ConflictRule::Source).await;
    let ops = [
        change(None, Some(&row(500, 1_020, "it's"))),
        change(Some(&row(30, 1_030, "x")), Some(&row(30, 1_021, "x"))),
        change(None, Some(&row(501, 7, "x"))),
    ];
    apply(claimed.as_ref(), &ops).await.unwrap();
    let left = found(bed, &name, |id| id == 30 || id >= 500).await;
    assert_eq!(left, [row(30, 1_030, "x"), row(501, 7, "x")]);
    let told = decided(bed, COMPONENT).await;
    let others: Vec<&str> = told
        .iter()
        .map(|c| c.kept.as_ref().unwrap()[0].1.as_str())
        .collect();
    assert_eq!(others, ["20", "21"]);
    assert!(
        told.iter()
            .all(|c| c.cause == ConflictCause::UniqueKey && !c.source_won)
    );
    let refused = bed.sink.restore(&told[0], &[]).await.unwrap_err();
    assert_eq!(refused.code(), codes::apply::NOT_RESTORABLE);
    bed.execute(&format!("DELETE FROM {name} WHERE id IN (20, 21)"))
        .await;
    for conflict in told.iter().chain(&told) {
        bed.sink.restore(conflict, &[]).await.unwrap();
    }
    let left = found(bed, &name, |id| id == 30 || id == 500).await;
    assert_eq!(left, [row(30, 1_021, "x"), row(500, 1_020, "it's")]);
}

/// Each increment is added once, whoever wins the other columns, and however often the batch is halved.
async fn counters(bed: &MysqlSinkFixture) {
    for (rule, source_wins) in [(ConflictRule::Source, true), (ConflictRule::Destination, false)] {
        let (name, pair) = prepare(bed, TableShape::Keyed).await;
        let resolution = TableResolution {
            counters: vec!["U".to_owned()],
            ..rule.into()
        };
        let rules = ConflictRules::new(ConflictRule::Stop).with_table("sink_contract.conflicts", resolution);
        let claimed = claim_all(bed, vec![pair], COMPONENT, rules).await;
        let add = |id, from, to| change(Some(&row(id, from, "x")), Some(&row(id, to, "x")));
        let mut ops: Vec<RowOp> = (10..200).map(|id| add(id, 0, 1)).collect();
        ops.extend([
            // Only the counter changes: no conflict with the text that was changed there.
            add(1, 1, 4),
            change(Some(&row(2, 2, "x")), Some(&row(2, 0, "here"))),
            // Deleted there.
            add(3, 3, 4),
            change(None, Some(&row(4, 6, "here"))),
            // The sum would not fit.
            add(6, 0, i64::from(i32::MAX)),
            // The increments made there go with the row.
            change(Some(&row(7, 0, "x")), None),
        ]);
        ops.extend((10..200).map(|id| add(id, 1, 3)));
        apply(claimed.as_ref(), &ops).await.unwrap();
        let text = if source_wins { "here" } else { "there's" };
        let expected = [
            row(1, 54, "there's"),
            row(2, 50, text),
            row(4, 60, text),
            row(6, 1_006, "x"),
        ];
        assert_eq!(
            found(bed, &name, |id| [1, 2, 3, 4, 6, 7].contains(&id)).await,
            expected
        );
        let rest = found(bed, &name, |id| id >= 10).await;
        assert!(rest.into_iter().eq((10..200).map(|id| row(id, 1_003 + id, "x"))));
        let told = decided(bed, COMPONENT).await;
        let mut keys: Vec<&str> = told.iter().map(|c| c.key[0].1.as_str()).collect();
        keys.sort_unstable();
        assert_eq!(keys, ["2", "3", "4", "6", "7"]);
        // A restored row keeps the sum.
        bed.sink.restore(&told[0], &["u".to_owned()]).await.unwrap();
        let lost = if source_wins { "there's" } else { "here" };
        assert_eq!(found(bed, &name, |id| id == 2).await, [row(2, 50, lost)]);
        // Safe mode replays changes that the rows may hold already, so it assigns.
        let replayed = RowOp {
            mode: ApplyMode::Safe,
            ..add(10, 1, 3)
        };
        apply(claimed.as_ref(), &[replayed.clone(), replayed])
            .await
            .unwrap();
        assert_eq!(found(bed, &name, |id| id == 10).await, [row(10, 3, "x")]);
    }
}

/// The children of a deleted parent go with it, and stay with it.
async fn cascades(bed: &MysqlSinkFixture) {
    for (rule, kept) in [(ConflictRule::Source, 0), (ConflictRule::Destination, 1)] {
        let (parent, parents) = prepare(bed, TableShape::Keyed).await;
        let child = TableName::new("sink_contract", "children");
        bed.create_table(&child, TableShape::Keyed).await;
        bed.execute(&format!(
            "INSERT INTO {child} VALUES (1, 1, 'x'), (2, 10, 'x'), (3, 11, 'x')"
        ))
        .await;
        let mut schema = values::load(bed, &child).await;
        Arc::make_mut(&mut schema).cascades = vec![Cascade {
            name: "fk".to_owned(),
            columns: vec!["u".to_owned()],
            parent,
            parent_columns: vec!["id".to_owned()],
            on_delete: Some(CascadeAction::Cascade),
            on_update: None,
        }];
        let children = TablePair::by_name(schema.clone(), schema).unwrap();
        let claimed = claim_all(bed, vec![parents, children], COMPONENT, ConflictRules::new(rule)).await;
        // The destination has changed parent 1.
        let ops = [10, 1, 11].map(|id| RowOp {
            cascades: true,
            ..change(Some(&row(id, 1_000 + id, "x")), None)
        });
        apply(claimed.as_ref(), &ops).await.unwrap();
        assert_eq!(bed.rows(&child).await, [row(1, 1, "x")][..kept]);
        assert_eq!(decided(bed, COMPONENT).await.len(), 1);
    }
}

/// Inserts into a table without a key take effect once, and a change that finds no row is recorded.
async fn keyless(bed: &MysqlSinkFixture) {
    let (name, pair) = prepare(bed, TableShape::Keyless).await;
    let ops = [
        change(None, Some(&row(500, 1, "twice"))),
        change(None, Some(&row(500, 1, "twice"))),
        change(Some(&row(10, 1_010, "x")), Some(&row(10, 1_010, "y"))),
        change(Some(&row(1, 1, "x")), Some(&row(1, 1, "here"))),
        change(Some(&row(11, 1_011, "x")), None),
        change(Some(&row(11, 1_011, "x")), None),
    ];
    let stop = claim(bed, &pair, COMPONENT, ConflictRule::Stop).await;
    let stopped = apply(stop.as_ref(), &ops).await.unwrap_err();
    assert_eq!(stopped.code(), codes::apply::CONFLICT);
    let claimed = claim(bed, &pair, COMPONENT, ConflictRule::Source).await;
    apply(claimed.as_ref(), &ops).await.unwrap();
    let left = found(bed, &name, |id| [1, 10, 11, 500].contains(&id)).await;
    let twice = row(500, 1, "twice");
    assert_eq!(
        left,
        [row(1, 51, "there's"), row(10, 1_010, "y"), twice.clone(), twice]
    );
    let told = decided(bed, COMPONENT).await;
    let changes: Vec<(ChangeKind, &str)> = told.iter().map(|c| (c.change, c.key[0].1.as_str())).collect();
    assert_eq!(changes, [(ChangeKind::Update, "1"), (ChangeKind::Delete, "11")]);
    // The site that made the change would get the row a second time.
    let refused = bed.sink.restore(&told[0], &[]).await.unwrap_err();
    assert_eq!(refused.code(), codes::apply::NOT_RESTORABLE);
}

/// Everything that a rule promises, on the server of the bed.
pub(crate) async fn all(bed: &MysqlSinkFixture) {
    rules(bed).await;
    Box::pin(hot_row(bed)).await;
    refusals(bed).await;
    rows_that_come_back(bed).await;
    nothing_changed(bed).await;
    Box::pin(unique_values(bed)).await;
    Box::pin(counters(bed)).await;
    Box::pin(cascades(bed)).await;
    Box::pin(keyless(bed)).await;
    equal_values_are_no_conflict(bed).await;
}
