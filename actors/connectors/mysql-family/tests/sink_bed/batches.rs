//! Tests of batches that every SQL destination must pass: few statements, exact values, and the checks of strict mode.

use std::sync::Arc;

use oms_core::{
    ApplyMode, Cascade, CascadeAction, Claim, ClaimToken, Epoch, Failure, LaneId, LaneState, Row, RowBuilder,
    RowOp, Sink, SinkOptions, TableName, TablePair, TableSchema, Value, Watermark, codes,
    testing::{TableShape, numbered_position, sink::SinkFixture},
};
use oms_testbed::{StatementCounter, StatementCounts};

/// A sink behind a [`StatementCounter`].
pub(crate) struct CountedSink {
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) counter: StatementCounter,
}

pub(crate) fn name(table: &str) -> TableName {
    TableName::new("sink_contract", table)
}

pub(crate) fn change(before: Option<Row>, after: Option<Row>) -> RowOp {
    RowOp {
        table: 0,
        mode: ApplyMode::Strict,
        before,
        after,
        origin: None,
        cascades: false,
    }
}

pub(crate) fn with_value(row: &Row, column: usize, value: Value<'_>) -> Row {
    RowBuilder::build((0..row.len()).map(|at| if at == column { value } else { row.get(at) })).unwrap()
}

fn sorted(mut rows: Vec<Row>) -> Vec<Row> {
    rows.sort_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
    rows
}

impl CountedSink {
    pub(crate) async fn schema(&self, table: &str) -> Arc<TableSchema> {
        Arc::new(
            self.sink
                .load_tables(&[name(table)])
                .await
                .unwrap()
                .remove(0)
                .unwrap(),
        )
    }

    /// Claims the tables that have the names of these source tables.
    pub(crate) async fn claim(&self, sources: &[Arc<TableSchema>]) -> Arc<dyn Claim> {
        let mut pairs = Vec::new();
        for source in sources {
            pairs.push(TablePair::by_name(source.clone(), self.schema(&source.name.table).await).unwrap());
        }
        let token = ClaimToken {
            component: "p_batches.incr-sync".parse().unwrap(),
            epoch: Epoch(1),
        };
        self.sink
            .claim(
                token,
                SinkOptions {
                    tables: Arc::new(pairs),
                    lanes: 1,
                },
            )
            .await
            .unwrap()
    }

    /// Applies one transaction in these calls of `write`, and counts their statements.
    pub(crate) async fn apply(
        &self,
        claim: &dyn Claim,
        writes: &[&[RowOp]],
    ) -> Result<StatementCounts, Failure> {
        let mut applier = claim.applier(LaneId(0)).await?;
        applier.begin().await?;
        self.counter.take();
        for ops in writes {
            applier.write(ops).await?;
        }
        let counts = self.counter.take();

        let watermark = Watermark {
            applied: 1,
            position: numbered_position(1),
        };
        applier
            .commit(&LaneState {
                watermark,
                above: Default::default(),
                newest: Default::default(),
            })
            .await?;
        Ok(counts)
    }

    pub(crate) async fn rows(&self, table: &Arc<TableSchema>) -> Vec<Row> {
        let mut reader = self.sink.open_snapshot().await.unwrap();
        reader.read_all(table.clone()).await.unwrap();
        let mut rows = Vec::new();
        while let Some(batch) = reader.next_batch(1 << 20).await.unwrap() {
            rows.extend(batch.rows);
        }
        sorted(rows)
    }

    /// Moves each column's values between rows, while other rows of the same statement keep theirs. The table begins with two
    /// BIGINT columns, of which the first tells its rows apart. Returns the statements that each further column took.
    pub(crate) async fn shuffle_values(&self, table: &str) -> Vec<StatementCounts> {
        let schema = self.schema(table).await;
        let claim = self.claim(std::slice::from_ref(&schema)).await;
        let mut rows = self.rows(&schema).await;
        rows.sort_by(|a, b| a.cell(0).cmp(b.cell(0)));
        let mut counts = Vec::new();

        for column in 2..schema.columns.len() {
            let updated =
                Vec::from_iter(
                    rows.iter()
                        .enumerate()
                        .map(|(at, row)| match at < rows.len() / 2 {
                            true => with_value(row, column, rows[at + 1].get(column)),
                            false => with_value(row, 1, Value::Int(column as i64)),
                        }),
                );
            let ops = Vec::from_iter(
                rows.iter()
                    .zip(&updated)
                    .map(|(old, new)| change(Some(old.clone()), Some(new.clone()))),
            );
            counts.push(self.apply(&*claim, &[&ops]).await.unwrap());

            let found = self.rows(&schema).await;
            assert_eq!(found.len(), updated.len());
            for (found, wanted) in found.iter().zip(sorted(updated.clone())) {
                let ty = &schema.columns[column].ty;
                assert!(
                    *found == wanted,
                    "{table}, {ty:?}: {:?} for {:?}",
                    found.get(column),
                    wanted.get(column)
                );
            }
            rows = updated;
        }
        counts
    }
}

fn plain(id: i64) -> Row {
    TableShape::row(id, Some(id), Some("first"))
}

fn inserts(rows: &[Row]) -> Vec<RowOp> {
    rows.iter().map(|row| change(None, Some(row.clone()))).collect()
}

/// Inserts, updates of either column, and deletes of old and of new rows, all interleaved. Changes `rows` accordingly.
fn mixed_changes(rows: &mut Vec<Row>, first_id: i64) -> Vec<RowOp> {
    let mut ops = Vec::new();
    for n in first_id..first_id + 700 {
        let place = n as usize * 7_919 % rows.len();
        let before = match n % 7 {
            0 | 1 => None,
            2 => rows.pop(),
            _ => Some(rows.swap_remove(place)),
        };
        let after = match (n % 7, &before) {
            (_, None) => Some(plain(n)),
            (3, Some(row)) => Some(with_value(row, 1, Value::Int(n))),
            (4, Some(row)) => Some(with_value(row, 2, Value::Text(n.to_string().as_bytes()))),
            (5, Some(row)) => Some(with_value(row, 2, Value::Null)),
            _ => None,
        };
        rows.extend(after.clone());
        ops.push(change(before, after));
    }
    ops
}

/// The change as `binlog_row_image = MINIMAL` logs it.
fn minimal(op: &mut RowOp, has_key: bool) {
    let Some(before) = &mut op.before else { return };
    for column in 0..before.len() {
        if let Some(after) = op
            .after
            .as_mut()
            .filter(|after| after.cell(column) == before.cell(column))
        {
            *after = with_value(after, column, Value::Absent);
        }
        if has_key && column > 0 {
            *before = with_value(before, column, Value::Absent);
        }
    }
}

pub(crate) async fn all(bed: &dyn SinkFixture, counted: &CountedSink) {
    mixed_changes_take_few_statements(bed, counted).await;
    missing_and_surplus_rows_do_not_cancel_out(bed, counted).await;
    unique_values_are_swapped_in_order(bed, counted).await;
    cascades_take_few_statements(bed, counted).await;
}

async fn filled(
    bed: &dyn SinkFixture,
    counted: &CountedSink,
    shape: TableShape,
    rows: &[Row],
) -> Arc<dyn Claim> {
    bed.create_table(&name("batched"), shape).await;
    let claim = counted.claim(&[shape.schema(name("batched"))]).await;
    counted.apply(&*claim, &[&inserts(rows)]).await.unwrap();
    claim
}

async fn mixed_changes_take_few_statements(bed: &dyn SinkFixture, counted: &CountedSink) {
    use ApplyMode::{Safe, Strict};
    let modes = [(Strict, false), (Strict, true), (Safe, false), (Safe, true)];

    // Safe mode needs a key, and with other unique keys full images.
    for (shape, mode_count) in [
        (TableShape::Keyed, 4),
        (TableShape::KeyedAndUnique, 3),
        (TableShape::Keyless, 2),
    ] {
        let mut rows = Vec::from_iter((0..500).map(plain));
        let claim = filled(bed, counted, shape, &rows).await;

        for (round, (mode, is_minimal)) in (1..=mode_count).zip(modes) {
            let mut ops = mixed_changes(&mut rows, round * 7_000);
            for op in &mut ops {
                op.mode = mode;
                if is_minimal {
                    minimal(op, !matches!(shape, TableShape::Keyless));
                }
            }

            let counts = counted.apply(&*claim, &[&ops]).await.unwrap();
            let case = format!("{shape:?}, {mode:?}, minimal: {is_minimal}: {counts:?}");
            assert!(
                counts.writes * 100 <= 2 * ops.len() && counts.rollbacks == 0,
                "{case}"
            );
            assert!(bed.rows(&name("batched")).await == sorted(rows.clone()), "{case}");
        }
    }
}

async fn missing_and_surplus_rows_do_not_cancel_out(bed: &dyn SinkFixture, counted: &CountedSink) {
    let delete = |id| change(Some(plain(id)), None);
    let update = |id| change(Some(plain(id)), Some(plain(id + 100)));
    let spelled = |text| TableShape::row(40, Some(40), Some(text));

    // Row 0 is there twice, and row 40 only in other spellings.
    let others = [plain(0), spelled("FIRST"), spelled("first ")];
    let rows = Vec::from_iter((0..40).map(plain).chain(others.clone()));
    let claim = filled(bed, counted, TableShape::Keyless, &rows).await;
    for ops in [
        Vec::from_iter((0..=40).map(delete)),
        Vec::from_iter((0..=40).map(update)),
    ] {
        let failure = counted.apply(&*claim, &[&ops]).await.unwrap_err();
        assert_eq!(failure.code(), codes::apply::ROW_MISSING, "{failure}");
    }
    let counts = counted
        .apply(&*claim, &[&Vec::from_iter((0..40).map(delete))])
        .await
        .unwrap();
    assert!(counts.writes <= 3, "{counts:?}");
    assert!(bed.rows(&name("batched")).await == sorted(others.into()));

    // Row 0 is surplus, and row 40 is missing.
    let claim = filled(bed, counted, TableShape::Keyed, &rows[..40]).await;
    let ops = Vec::from_iter(inserts(&[plain(0)]).into_iter().chain((0..=40).map(delete)));
    let failure = counted.apply(&*claim, &[&ops]).await.unwrap_err();
    assert!(
        [codes::apply::ROW_MISSING, codes::apply::ROW_EXISTS].contains(&failure.code()),
        "{failure}"
    );
    assert!(bed.rows(&name("batched")).await == sorted(rows[..40].into()));
}

/// No order of the net changes is valid, except at OceanBase, which checks a statement as a whole. The rollback must keep the
/// earlier part of the transaction.
async fn unique_values_are_swapped_in_order(bed: &dyn SinkFixture, counted: &CountedSink) {
    let mut rows = Vec::from_iter((0..200).map(plain));
    let claim = filled(bed, counted, TableShape::KeyedAndUnique, &rows).await;
    let mut set = |id: i64, column: usize, value: Value<'_>| {
        let row = &mut rows[id as usize];
        let mut op = change(Some(row.clone()), Some(with_value(row, column, value)));
        *row = with_value(row, column, value);
        minimal(&mut op, true);
        op
    };

    let earlier = Vec::from_iter((10..100).map(|id| set(id, 2, Value::Text(b"earlier"))));
    let mut later = Vec::from_iter((100..200).map(|id| set(id, 2, Value::Text(b"later"))));
    for id in [0, 2, 4] {
        later.extend([
            set(id, 1, Value::Null),
            set(id + 1, 1, Value::Int(id)),
            set(id, 1, Value::Int(id + 1)),
        ]);
    }

    let counts = counted.apply(&*claim, &[&earlier, &later]).await.unwrap();
    assert!(counts.writes <= 15, "{counts:?}");
    assert!(bed.rows(&name("batched")).await == sorted(rows));
}

async fn cascades_take_few_statements(bed: &dyn SinkFixture, counted: &CountedSink) {
    let mut child = (*TableShape::Keyed.schema(name("child"))).clone();
    child.cascades.push(Cascade {
        name: "k".into(),
        columns: vec!["u".into()],
        parent: name("parent"),
        parent_columns: vec!["id".into()],
        on_delete: Some(CascadeAction::Cascade),
        on_update: None,
    });
    for table in ["parent", "child"] {
        bed.create_table(&name(table), TableShape::Keyed).await;
    }
    let claim = counted
        .claim(&[TableShape::Keyed.schema(name("parent")), Arc::new(child)])
        .await;

    for (first, mode) in [
        (0, ApplyMode::Strict),
        (100, ApplyMode::Strict),
        (200, ApplyMode::Safe),
    ] {
        let mut ops = Vec::new();
        for id in first..first + 100 {
            ops.extend([0, 1].map(|table| RowOp {
                table,
                ..change(None, Some(plain(id)))
            }));
            if first > 0 {
                let children =
                    RowBuilder::build([Value::Absent, Value::Int(id - 100), Value::Absent].into_iter())
                        .unwrap();
                ops.push(change(Some(plain(id - 100)), None));
                ops.push(RowOp {
                    table: 1,
                    cascades: true,
                    ..change(Some(children), None)
                });
            }
        }
        ops.iter_mut().for_each(|op| op.mode = mode);

        let counts = counted.apply(&*claim, &[&ops]).await.unwrap();
        assert!(counts.writes <= 6, "{mode:?}: {counts:?}");
        assert!(bed.rows(&name("child")).await == sorted((first..first + 100).map(plain).collect()));
    }
}
