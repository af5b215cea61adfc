//! The tests of the sink contract suite for writing rows: import chunks, strict mode and safe mode.

use super::{
    TableShape,
    history::SeededRandom,
    sink::SinkFixture,
    sink_setup::{ComponentSetup, apply, delete, insert, op, plain, refused_with, sorted, state, update},
};
use crate::{ApplyMode, ErrorCode, ExistingRows, LaneId, Row, RowOp, TableName, codes};

/// Rows and receipt of a chunk are there together or not at all; writing a chunk again is harmless.
pub async fn receipts_and_rows_commit_together(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "receipts", TableShape::Keyed).await;
    let claim = setup.claim(1, 0).await;
    let source = setup.pairs[0].source.name.clone();
    let rows: Vec<Row> = (0..3_000)
        .map(|id| TableShape::row(id, Some(-id), Some("it's \\ \"quoted\" \u{1F4A9}")))
        .collect();
    let mut writer = claim.chunk_writer().await.expect("writer");
    writer.begin(0, ExistingRows::Replace).await.expect("begin");
    writer.write(&rows).await.expect("write");
    drop(writer);
    assert!(claim.receipts(&source, 0, 10).await.expect("receipts").is_empty());
    for round in 0..2 {
        let mut writers = Vec::new();
        for part in rows.chunks(1_000) {
            let mut writer = claim.chunk_writer().await.expect("several writers at a time");
            writer.begin(0, ExistingRows::Replace).await.expect("begin");
            writers.push((writer, part));
        }
        for (number, (mut writer, part)) in writers.into_iter().enumerate() {
            let outcome = writer.write(part).await.expect("write");
            assert_eq!((outcome.written, outcome.kept), (1_000, 0), "round {round}");
            writer
                .commit(&setup.receipt(number as u64, part))
                .await
                .expect("commit");
        }
        assert_eq!(bed.rows(&setup.table()).await, sorted(rows.clone()));
        let expected: Vec<_> = rows
            .chunks(1_000)
            .zip(0..)
            .map(|(part, n)| setup.receipt(n, part))
            .collect();
        assert_eq!(claim.receipts(&source, 0, 10).await.expect("receipts"), expected);
        assert_eq!(
            claim.receipts(&source, 1, 1).await.expect("a page"),
            expected[1..2]
        );
    }
    assert!(
        claim
            .receipts(&TableName::new("source", "other"), 0, 10)
            .await
            .expect("receipts")
            .is_empty()
    );
}

/// The policy `Ignore` keeps rows that are there, says how many, and hides nothing else.
pub async fn existing_rows_are_kept_and_counted(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "ignores", TableShape::KeyedAndUnique).await;
    let claim = setup.claim(1, 1).await;
    let there = [
        TableShape::row(5, Some(5), Some("there")),
        TableShape::row(100, Some(7), Some("by u")),
    ];
    apply(claim.as_ref(), &[insert(&there[0]), insert(&there[1])], 1)
        .await
        .expect("rows of somebody else");
    let rows: Vec<Row> = (0..10)
        .map(|id| TableShape::row(id, Some(id), Some("new")))
        .collect();
    let mut writer = claim.chunk_writer().await.expect("writer");
    writer.begin(0, ExistingRows::Ignore).await.expect("begin");
    let outcome = writer.write(&rows).await.expect("write");
    assert_eq!((outcome.written, outcome.kept), (8, 2));
    writer.commit(&setup.receipt(0, &rows)).await.expect("commit");
    let expected = rows
        .iter()
        .enumerate()
        .filter(|(i, _)| *i != 5 && *i != 7)
        .map(|(_, r)| r.clone());
    assert_eq!(bed.rows(&setup.table()).await, sorted(expected.chain(there)));
    let long = "y".repeat(41);
    let mut writer = claim.chunk_writer().await.expect("writer");
    writer.begin(0, ExistingRows::Ignore).await.expect("begin");
    let unfit = [
        TableShape::row(5, Some(5), Some("x")),
        TableShape::row(200, None, Some(&long)),
    ];
    let refused = writer.write(&unfit).await;
    refused_with(refused.map(drop), codes::dst::VALUE_NOT_REPRESENTABLE);
}

/// Inserts find no row, updates and deletes exactly one; nothing of a failed transaction stays.
pub async fn strict_mode_is_exact(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "strict", TableShape::Keyed).await;
    let claim = setup.claim(1, 1).await;
    let first: Vec<RowOp> = (0..5).map(|id| insert(&plain(id))).collect();
    apply(claim.as_ref(), &first, 1).await.expect("inserts");
    let changed = TableShape::row(1, Some(1), Some("changed"));
    let gone = plain(77);
    let short_lived = [insert(&plain(3)), delete(&plain(3))];
    let cases: [(Vec<RowOp>, ErrorCode); 5] = [
        (
            vec![insert(&plain(9)), insert(&plain(2))],
            codes::apply::ROW_EXISTS,
        ),
        (vec![insert(&plain(9)), delete(&gone)], codes::apply::ROW_MISSING),
        (vec![delete(&plain(1)), delete(&gone)], codes::apply::ROW_MISSING),
        (
            vec![insert(&plain(9)), update(&gone, &changed)],
            codes::apply::ROW_MISSING,
        ),
        (vec![update(&plain(1), &plain(2))], codes::apply::ROW_EXISTS),
    ];
    // A sink that applies net effects sees only that the row is not absent.
    let failure = apply(claim.as_ref(), &short_lived, 2)
        .await
        .expect_err("the row is there");
    assert!(
        [codes::apply::ROW_MISSING, codes::apply::ROW_EXISTS].contains(&failure.code()),
        "{failure}"
    );
    for (ops, code) in cases {
        refused_with(apply(claim.as_ref(), &ops, 2).await, code);
    }
    assert_eq!(bed.rows(&setup.table()).await, sorted((0..5).map(plain)));
    // All kinds of net effects, an update to the same values, and a key that moves.
    let same = plain(4);
    let ops = [
        update(&plain(1), &changed),
        update(&changed, &plain(1)),
        delete(&plain(2)),
        insert(&TableShape::row(2, Some(2), None)),
        insert(&plain(20)),
        update(&plain(20), &TableShape::row(20, Some(3), Some("y"))),
        insert(&plain(21)),
        delete(&plain(21)),
        delete(&plain(3)),
        update(&same, &same),
    ];
    apply(claim.as_ref(), &ops, 2).await.expect("net effects");
    apply(
        claim.as_ref(),
        &[update(&plain(0), &plain(-50)), insert(&plain(0))],
        3,
    )
    .await
    .expect("a key that moves");
    let expected = [
        plain(-50),
        plain(0),
        plain(1),
        TableShape::row(2, Some(2), None),
        plain(4),
        TableShape::row(20, Some(3), Some("y")),
    ];
    assert_eq!(bed.rows(&setup.table()).await, sorted(expected));
    let mut void = claim.applier(LaneId(0)).await.expect("applier");
    void.begin().await.expect("begin");
    void.write(&[insert(&plain(500))]).await.expect("write");
    assert!(void.write(&[delete(&gone)]).await.is_err());
    assert!(
        void.commit(&state(9, &[])).await.is_err(),
        "a void transaction cannot be committed"
    );
    drop(void);
    assert_eq!(bed.rows(&setup.table()).await.len(), 6);
}

/// A value of another unique key may be given up by one row and taken by the next.
pub async fn order_is_kept_where_unique_values_wander(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "wanders", TableShape::KeyedAndUnique).await;
    let claim = setup.claim(1, 1).await;
    let row = |id, u| TableShape::row(id, u, Some("v"));
    apply(
        claim.as_ref(),
        &[insert(&row(1, Some(1))), insert(&row(2, Some(2)))],
        1,
    )
    .await
    .expect("inserts");
    let swap = [
        update(&row(1, Some(1)), &row(1, None)),
        update(&row(2, Some(2)), &row(2, Some(1))),
        update(&row(1, None), &row(1, Some(2))),
        delete(&row(2, Some(1))),
        insert(&row(3, Some(1))),
        delete(&row(3, Some(1))),
        insert(&row(4, Some(1))),
    ];
    apply(claim.as_ref(), &swap, 2)
        .await
        .expect("in the order of the source");
    assert_eq!(
        bed.rows(&setup.table()).await,
        sorted([row(1, Some(2)), row(4, Some(1))])
    );
}

/// Exactly one of several identical rows is changed; rows that are equal only by collation are distinct.
pub async fn rows_without_a_key_are_exact(bed: &dyn SinkFixture) {
    let setup = ComponentSetup::new(bed, "keyless", TableShape::Keyless).await;
    let claim = setup.claim(1, 1).await;
    let row = |t: Option<&str>| TableShape::row(1, None, t);
    let texts = [Some("a"), Some("A"), Some("a "), Some("á"), Some(""), None];
    let mut ops: Vec<RowOp> = Vec::new();
    for text in texts {
        ops.extend([insert(&row(text)), insert(&row(text))]);
    }
    apply(claim.as_ref(), &ops, 1).await.expect("inserts");
    for (number, text) in (2..).zip(texts) {
        let changed = TableShape::row(number, Some(number), text);
        let ops = [delete(&row(text)), update(&row(text), &changed)];
        apply(claim.as_ref(), &ops, number as u64)
            .await
            .expect("one deleted, one changed");
    }
    let expected = (2..)
        .zip(texts)
        .map(|(n, text)| TableShape::row(n, Some(n), text));
    assert_eq!(bed.rows(&setup.table()).await, sorted(expected));
    refused_with(
        apply(claim.as_ref(), &[delete(&row(Some("a")))], 9).await,
        codes::apply::ROW_MISSING,
    );
    let safe = op(ApplyMode::Safe, None, Some(&row(None)));
    refused_with(apply(claim.as_ref(), &[safe], 9).await, codes::apply::INTERNAL);
}

/// Replaying a window of changes twice, in arbitrary batches, over rows read at arbitrary times within
/// that window gives the state at its end.
pub async fn replays_in_safe_mode_converge(bed: &dyn SinkFixture) {
    for (name, shape) in [
        ("replay_k", TableShape::Keyed),
        ("replay_u", TableShape::KeyedAndUnique),
    ] {
        for seed in 0..6u64 {
            let setup = ComponentSetup::new(bed, name, shape).await;
            let claim = setup.claim(1, 1).await;
            let mut random = SeededRandom(seed * 7_919 + 1);
            let (states, ops) = random.history(shape);
            // Each row is read at a different time; rows that collide replace each other.
            let mut seen: Vec<Row> = Vec::new();
            for id in 0..12i64 {
                let read_at = random.below(states.len());
                seen.extend(states.get(read_at).and_then(|s| s.get(&id)).cloned());
            }
            let mut writer = claim.chunk_writer().await.expect("writer");
            writer.begin(0, ExistingRows::Replace).await.expect("begin");
            while !seen.is_empty() {
                let row = seen.swap_remove(random.below(seen.len()));
                writer.write(&[row]).await.expect("write");
            }
            writer
                .commit(&setup.receipt(0, &[plain(0)]))
                .await
                .expect("commit");
            for _ in 0..2 {
                let mut applier = claim.applier(LaneId(0)).await.expect("applier");
                let mut rest = ops.as_slice();
                while !rest.is_empty() {
                    let (batch, later) = rest.split_at(random.below(rest.len().min(25)) + 1);
                    applier.begin().await.expect("begin");
                    applier.write(batch).await.expect("a replay is never refused");
                    applier.commit(&state(0, &[])).await.expect("commit");
                    rest = later;
                }
            }
            let last = states.last().cloned().unwrap_or_default();
            assert_eq!(
                bed.rows(&setup.table()).await,
                sorted(last.into_values()),
                "{name}, seed {seed}"
            );
        }
    }
}
