//! Builds the components, claims and row changes that the sink contract suite uses.

use std::sync::Arc;

use super::{TableShape, numbered_position, sink::SinkFixture};
use crate::{
    AppliedSet, ApplyMode, ChunkRange, ChunkReceipt, Claim, ClaimToken, ComponentId, Epoch, ErrorCode,
    Failure, LaneId, LaneState, Row, RowOp, Sink, SinkOptions, TableName, TablePair, Watermark,
};

pub(super) const DATABASE: &str = "sink_contract";

/// A component and its one or more tables.
pub(super) struct ComponentSetup {
    pub(super) sink: Arc<dyn Sink>,
    pub(super) component: ComponentId,
    pub(super) pairs: Arc<Vec<TablePair>>,
}

impl ComponentSetup {
    pub(super) async fn new(bed: &dyn SinkFixture, name: &str, shape: TableShape) -> Self {
        let table = TableName::new(DATABASE, name);
        bed.create_table(&table, shape).await;
        let sink = bed.sink();
        let source = shape.schema(TableName::new("source", name));
        let loaded = sink
            .load_tables(std::slice::from_ref(&table))
            .await
            .expect("load the table");
        let destination = loaded.into_iter().next().flatten().expect("the table exists");
        let pair = TablePair::by_name(source, Arc::new(destination)).expect("the columns are the same");
        assert_eq!(pair.key.is_some(), shape != TableShape::Keyless);
        let component: ComponentId = format!("p_{}.incr-sync", name.replace('_', ""))
            .parse()
            .expect("a component's name");
        sink.forget(&component)
            .await
            .expect("forget what an earlier run left");
        Self {
            sink,
            component,
            pairs: Arc::new(vec![pair]),
        }
    }

    pub(super) fn table(&self) -> TableName {
        self.pairs[0].destination.name.clone()
    }

    pub(super) async fn try_claim(&self, epoch: u64, lanes: u32) -> Result<Arc<dyn Claim>, Failure> {
        let token = ClaimToken {
            component: self.component.clone(),
            epoch: Epoch(epoch),
        };
        self.sink
            .claim(
                token,
                SinkOptions {
                    tables: self.pairs.clone(),
                    lanes,
                },
            )
            .await
    }

    pub(super) async fn claim(&self, epoch: u64, lanes: u32) -> Arc<dyn Claim> {
        self.try_claim(epoch, lanes).await.expect("claim")
    }

    pub(super) fn receipt(&self, number: u64, rows: &[Row]) -> ChunkReceipt {
        ChunkReceipt {
            table: self.pairs[0].source.name.clone(),
            number,
            range: ChunkRange {
                after: None,
                through: rows.last().cloned(),
            },
            rows: rows.len() as u64,
            bytes: rows.iter().map(|r| r.size() as u64).sum(),
            snapshot: number.is_multiple_of(2).then(|| numbered_position(number)),
        }
    }
}

pub(super) fn state(watermark: u64, above: &[u64]) -> LaneState {
    let mut set = AppliedSet::default();
    above.iter().for_each(|n| set.insert(*n));
    LaneState {
        watermark: Watermark {
            applied: watermark,
            position: numbered_position(watermark),
        },
        above: set,
        newest: crate::ContinuityProof::default(),
    }
}

pub(super) fn op(mode: ApplyMode, before: Option<&Row>, after: Option<&Row>) -> RowOp {
    RowOp {
        table: 0,
        mode,
        before: before.cloned(),
        after: after.cloned(),
        origin: None,
        cascades: false,
    }
}

pub(super) fn insert(row: &Row) -> RowOp {
    op(ApplyMode::Strict, None, Some(row))
}

pub(super) fn update(before: &Row, after: &Row) -> RowOp {
    op(ApplyMode::Strict, Some(before), Some(after))
}

pub(super) fn delete(row: &Row) -> RowOp {
    op(ApplyMode::Strict, Some(row), None)
}

pub(super) fn plain(id: i64) -> Row {
    TableShape::row(id, None, Some("x"))
}

pub(super) fn sorted(rows: impl IntoIterator<Item = Row>) -> Vec<Row> {
    let mut rows: Vec<Row> = rows.into_iter().collect();
    rows.sort_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
    rows
}

pub(super) async fn apply(claim: &dyn Claim, ops: &[RowOp], number: u64) -> Result<(), Failure> {
    let mut applier = claim.applier(LaneId(0)).await?;
    applier.begin().await?;
    applier.write(ops).await?;
    applier.commit(&state(number, &[])).await
}

pub(super) fn refused_with(result: Result<(), Failure>, code: ErrorCode) {
    match result {
        Ok(()) => panic!("{code} was expected, but it succeeded"),
        Err(failure) => assert_eq!(failure.code(), code, "{failure}"),
    }
}
