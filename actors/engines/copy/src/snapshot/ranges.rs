//! Copies a large table without a key in ranges of one snapshot, in parallel, and resumes where the snapshot outlives an interruption.
//!
//! `node/docs/design/snapshot-and-log.md` has the argument.

use std::sync::Arc;

use oms_core::{
    ChunkRange, ChunkReceipt, ErrorCode, ExistingRows, Failure, Position, RangeReader, Retry, Row,
    StorageEngineClass, TablePair, UnknownErrors, codes,
};
use tracing::Instrument as _;

use super::{
    markers::{TableTotals, stored_handle},
    writers::SnapshotWriters,
};
use crate::{
    ChunkPlan,
    cascade::{markers::RANGES, sets::SnapshotSet},
    copy_keyed::ChunkTotals,
    pass::{CopyFailure, ImportPass, WorkerConnections},
};

/// The failures with which a source refuses a range. One query of the whole table either works or reports the cause.
const RANGE_REFUSAL_CODES: [ErrorCode; 4] = [
    codes::src::LOG_PURGED,
    codes::src::REDEFINED,
    codes::src::STATEMENT_FAILED,
    codes::tidb::SNAPSHOT_EXPIRED,
];

/// The result of an attempt to copy a table in ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RangeOutcome {
    Complete,
    /// Nothing was written, and the reader is as before.
    NotBegun,
    /// The table needs a new snapshot. No write is under way.
    SnapshotLost,
}

/// The state that the tasks of one table share.
struct RangeCopy {
    table: usize,
    pair: TablePair,
    handle: Row,
    position: Position,
}

/// Gives up the snapshot, and the connections that are in it.
fn abandon_snapshot(
    pair: &TablePair,
    failure: &Failure,
    connections: &mut WorkerConnections,
) -> RangeOutcome {
    tracing::warn!(code = %failure.code(), table = %pair.source.name, "a table without a key needs a new snapshot: {failure}");
    connections.drop_all();
    RangeOutcome::SnapshotLost
}

impl ImportPass {
    /// Whether the group is one table without a key whose ranges the destination can commit atomically and in any order.
    pub(super) fn may_copy_ranges(&self, group: &SnapshotSet) -> bool {
        let pair = match group.tables.as_slice() {
            [table] => self.tables.get(*table),
            _ => None,
        };
        pair.is_some_and(|pair| {
            pair.key.is_none()
                && pair.source.cascades.is_empty()
                && !self.sink.announces()
                && StorageEngineClass::of(&pair.destination.engine) != StorageEngineClass::TableLocks
        })
    }

    /// Copies an empty table from the snapshot that the worker's reader has begun.
    pub(super) async fn begin_ranges(
        self: &Arc<Self>,
        table: usize,
        pair: &TablePair,
        position: &Position,
        connections: &mut WorkerConnections,
    ) -> Result<RangeOutcome, CopyFailure> {
        let Some(ranges) = connections.reader(self).await?.range_reader() else {
            return Ok(RangeOutcome::NotBegun);
        };
        let shared = ranges
            .share_snapshot(&pair.source, self.work.target_rows(table))
            .await;
        let handle = match shared {
            Ok(Some(handle)) => handle,
            Ok(None) => return Ok(RangeOutcome::NotBegun),
            Err(failure) if failure.is_transient() => return Err(failure.into()),
            Err(failure) => return Ok(abandon_snapshot(pair, &failure, connections)),
        };
        self.write_marker(table, pair, RANGES, Some(&handle), None, connections)
            .await?;
        let copy = RangeCopy {
            table,
            pair: pair.clone(),
            handle,
            position: position.clone(),
        };
        self.copy_ranges(Arc::new(copy), Vec::new(), connections).await
    }

    /// Copies the ranges that an interrupted copy has left, if its snapshot can be read again.
    pub(super) async fn resume_ranges(
        self: &Arc<Self>,
        table: usize,
        pair: &TablePair,
        receipts: &[ChunkReceipt],
        connections: &mut WorkerConnections,
    ) -> Result<RangeOutcome, CopyFailure> {
        let position = receipts.iter().find_map(|receipt| receipt.snapshot.clone());
        let Some((handle, position)) = stored_handle(receipts, RANGES).cloned().zip(position) else {
            return Ok(RangeOutcome::NotBegun);
        };
        let ranges = connections.reader(self).await?.range_reader();
        if !ranges.is_some_and(|ranges| ranges.has_durable_handles()) {
            return Ok(RangeOutcome::NotBegun);
        }
        let TableTotals { rows, bytes } = TableTotals::written(receipts);
        self.work.restore(table, rows, bytes, None);
        self.progress.set(table, rows, bytes);
        let copy = RangeCopy {
            table,
            pair: pair.clone(),
            handle,
            position,
        };
        self.copy_ranges(Arc::new(copy), receipts.to_vec(), connections)
            .await
    }

    async fn copy_ranges(
        self: &Arc<Self>,
        copy: Arc<RangeCopy>,
        receipts: Vec<ChunkReceipt>,
        connections: &mut WorkerConnections,
    ) -> Result<RangeOutcome, CopyFailure> {
        let plan = ChunkPlan::after(receipts).map_err(Failure::from)?;
        let mut writers = SnapshotWriters::default();
        let started = Box::pin(self.start_ranges(&copy, plan, connections, &mut writers)).await;
        let copied = match writers.finish().await {
            Err(pass @ CopyFailure::Pass(_)) => Err(pass),
            finished => started.and(finished),
        };
        match copied {
            Err(CopyFailure::Table(failure)) if RANGE_REFUSAL_CODES.contains(&failure.code()) => {
                return Ok(abandon_snapshot(&copy.pair, &failure, connections));
            }
            copied => copied?,
        }
        // Closing the connection ends the snapshot.
        connections.drop_reader();
        self.write_marker(
            copy.table,
            &copy.pair,
            RANGES,
            None,
            Some(&copy.position),
            connections,
        )
        .await?;
        self.work.set_snapshot(copy.table, copy.position.clone());
        Ok(RangeOutcome::Complete)
    }

    /// Finds the bounds of the remaining ranges on the worker's reader, and starts a task for each.
    async fn start_ranges(
        self: &Arc<Self>,
        copy: &Arc<RangeCopy>,
        mut plan: ChunkPlan,
        connections: &mut WorkerConnections,
        writers: &mut SnapshotWriters,
    ) -> Result<(), CopyFailure> {
        loop {
            let mut next = plan.take_gap();
            if next.is_none()
                && let Some(after) = plan.frontier()
            {
                let rows = self.work.target_rows(copy.table);
                let (most, _) = self.tuning.borrow().bound_chunk(rows, u64::MAX);
                let ranges = self.range_reader(connections).await?;
                let end = ranges.range_end(&copy.pair.source, &copy.handle, after, rows.min(most));
                let end = self.progress.reading.during(end).await?;
                next = plan.advance(end);
            }
            let Some((number, range)) = next else {
                return Ok(());
            };
            let mut own = writers.reserve(self).await?;
            let (pass, copy) = (self.clone(), copy.clone());
            writers.spawn(UnknownErrors::inherit(async move {
                let copied = Box::pin(pass.copy_one_range(&copy, number, &range, &mut own)).await;
                copied.map(|()| own)
            }));
        }
    }

    async fn range_reader<'c>(
        &self,
        connections: &'c mut WorkerConnections,
    ) -> Result<&'c mut dyn RangeReader, Failure> {
        let missing = || Failure::new(codes::src::STATEMENT_FAILED, "the source no longer reads ranges");
        connections.reader(self).await?.range_reader().ok_or_else(missing)
    }

    async fn copy_one_range(
        &self,
        copy: &RangeCopy,
        number: u64,
        range: &ChunkRange,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        let mut retries = Retry::new(self.config.retry);
        loop {
            self.back_pressure.released().await;
            let attempt = Box::pin(self.write_range(copy, number, range, connections));
            match attempt.instrument(self.span(&copy.pair, number)).await {
                Ok(copied) => return self.record_chunk(copy.table, &copy.pair, range, &copied).await,
                Err(failure) => {
                    connections.drop_all();
                    self.wait_for_retry(&mut retries, failure).await?;
                }
            }
        }
    }

    /// Commits a range in one transaction. A failure leaves none of its rows, unless it is an unknown commit, which ends the pass.
    async fn write_range(
        &self,
        copy: &RangeCopy,
        number: u64,
        range: &ChunkRange,
        connections: &mut WorkerConnections,
    ) -> Result<ChunkTotals, Failure> {
        let ranges = self.range_reader(connections).await?;
        let begun = ranges.read_range(copy.pair.source.clone(), &copy.handle, range);
        self.progress.reading.during(begun).await?;
        let receipt = ChunkReceipt {
            table: copy.pair.source.name.clone(),
            number,
            range: range.clone(),
            rows: 0,
            bytes: 0,
            snapshot: Some(copy.position.clone()),
        };
        let copied = self
            .write_chunk(copy.table, receipt, ExistingRows::Replace, connections)
            .await?;
        // The range is committed, so nothing may fail from here on.
        connections.end_snapshot().await;
        Ok(copied)
    }
}
