//! Rows that were changed at both ends, on real servers: what is decided, what is kept of the loser, and that the rest of a
//! batch is written.

use std::sync::Arc;

use super::{sink_bed::Bed, values};
use oms_core::{
    CONFLICTS, ChangeKind, Claim, ClaimToken, ComponentId, ConflictRule, Epoch, Failure, Row, RowBuilder,
    RowConflict, RowOp, SinkOptions, TableName, TablePair, Value, codes,
    testing::{TableShape, sink::SinkFixture as _},
};
use values::{apply, change, common};

fn row(id: i64, u: i64, t: &'static str) -> Row {
    TableShape::row(id, Some(u), Some(t))
}

/// The values of a row under the id of another one.
fn with_id(id: &Row, values: &Row) -> Row {
    let all: Vec<Value<'_>> = std::iter::once(id.get(0)).chain(values.iter().skip(1)).collect();
    RowBuilder::build(all.into_iter()).unwrap()
}

async fn claim(bed: &Bed, pair: &TablePair, component: &str, rule: ConflictRule) -> Arc<dyn Claim> {
    let component: ComponentId = component.parse().unwrap();
    bed.sink.forget(&component).await.unwrap();
    let token = ClaimToken {
        component,
        epoch: Epoch(1),
    };
    let options = SinkOptions {
        tables: Arc::new(vec![pair.clone()]),
        lanes: 1,
        conflicts: Some(rule),
    };
    bed.sink.claim(token, options).await.unwrap()
}

async fn decided(bed: &Bed, component: &str) -> Vec<RowConflict> {
    let reader = bed.sink.records(&component.parse().unwrap()).unwrap();
    let records = reader.read(CONFLICTS, 0, 1_000).await.unwrap();
    assert!(records.is_sorted_by_key(|r| r.number));
    records
        .iter()
        .map(|r| serde_json::from_slice(&r.content).unwrap())
        .collect()
}

/// The table as the other end's applications left it: every row `x` as it was but 1 to 5.
async fn prepare(bed: &Bed, shape: TableShape) -> (TableName, TablePair) {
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

async fn found(bed: &Bed, name: &TableName, ids: impl Fn(i64) -> bool) -> Vec<Row> {
    let rows = bed.rows(name).await;
    let id = |row: &Row| match row.get(0) {
        oms_core::Value::Int(id) => id,
        other => panic!("{other:?}"),
    };
    let mut rows: Vec<Row> = rows.into_iter().filter(|r| ids(id(r))).collect();
    rows.sort_by_key(id);
    rows
}

async fn rules(bed: &Bed) {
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
        let told = decided(bed, component).await;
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
        }
        absent_rows(bed, &name, claimed.as_ref(), &rule).await;
    }
}

/// Rows that one end has deleted, or that both have inserted.
async fn absent_rows(bed: &Bed, name: &TableName, claimed: &dyn Claim, rule: &ConflictRule) {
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
        let done = apply(claimed, &[op]).await;
        match rule {
            ConflictRule::Newest { .. } => assert_eq!(done.unwrap_err().code(), codes::apply::CONFLICT),
            _ => done.unwrap(),
        }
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

/// What no rule decides stops, and leaves everything as it was.
async fn refusals(bed: &Bed) {
    let (name, pair) = prepare(bed, TableShape::KeyedAndUnique).await;
    let before = bed.rows(&name).await;
    let stop = claim(bed, &pair, "p_conflicts.incr-sync", ConflictRule::Stop).await;
    let stopped = apply(stop.as_ref(), &batch()).await.unwrap_err();
    assert_eq!(stopped.code(), codes::apply::CONFLICT);
    let source = claim(bed, &pair, "p_conflicts.incr-sync", ConflictRule::Source).await;
    // Another row has this value of the other unique key.
    let taken = apply(source.as_ref(), &[change(None, Some(&row(500, 1_020, "here")))]).await;
    assert_eq!(taken.unwrap_err().code(), codes::apply::ROW_EXISTS);
    assert!(bed.rows(&name).await == before);
    let refused = |shape: TableShape, column: &str| {
        let rule = ConflictRule::Newest {
            column: column.to_owned(),
            source_wins_ties: true,
        };
        async move {
            let (_, pair) = prepare(bed, shape).await;
            let token = ClaimToken {
                component: "p_conflicts.incr-sync".parse().unwrap(),
                epoch: Epoch(9),
            };
            let options = SinkOptions {
                tables: Arc::new(vec![pair]),
                lanes: 1,
                conflicts: Some(rule),
            };
            let failure: Failure = bed.sink.claim(token, options).await.unwrap_err();
            assert_eq!(failure.code(), codes::apply::CONFLICT);
            failure.text()
        }
    };
    assert!(refused(TableShape::Keyless, "u").await.contains("primary key"));
    assert!(
        refused(TableShape::Keyed, "changed_at")
            .await
            .contains("changed_at")
    );
    assert!(refused(TableShape::Keyed, "t").await.contains("newer"));
}

/// A row that nobody changed is found whatever its columns hold: no type makes a conflict of equal values.
async fn equal_values_are_no_conflict(bed: &Bed) {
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
async fn rows_that_come_back(bed: &Bed) {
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
        let done = apply(claimed.as_ref(), &ops).await;
        let left = found(bed, &name, |id| id == 3).await;
        match rule {
            ConflictRule::Source => assert_eq!(left, [row(3, 4, "here")]),
            ConflictRule::Destination => assert!(done.is_ok() && left.is_empty()),
            _ => assert_eq!(done.unwrap_err().code(), codes::apply::CONFLICT),
        }
        let told = decided(bed, component).await;
        assert!(told.iter().all(|c| c.change == ChangeKind::Update), "{told:?}");
        assert!(told.iter().all(|c| c.source_won == source_wins), "{told:?}");
    }
}

/// An update that changes nothing cannot be in conflict, and takes nothing back.
async fn nothing_changed(bed: &Bed) {
    let (name, pair) = prepare(bed, TableShape::Keyed).await;
    let claimed = claim(bed, &pair, "p_conflicts.incr-sync", ConflictRule::Source).await;
    let same = change(Some(&row(1, 1, "x")), Some(&row(1, 1, "x")));
    apply(claimed.as_ref(), &[same]).await.unwrap();
    assert_eq!(found(bed, &name, |id| id == 1).await, [row(1, 51, "there's")]);
}

/// Everything that a rule promises, on the server of the bed.
pub(crate) async fn all(bed: &Bed) {
    rules(bed).await;
    refusals(bed).await;
    rows_that_come_back(bed).await;
    nothing_changed(bed).await;
    equal_values_are_no_conflict(bed).await;
}
