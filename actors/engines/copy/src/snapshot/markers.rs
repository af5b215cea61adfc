//! The markers of a table that is read from a snapshot: of a copy in ranges, and of one that was resumed in a new snapshot. With a
//! position the table is complete.

use oms_core::{ChunkRange, ChunkReceipt, Position, Row, RowBatch, TablePair, Value};

use crate::{
    cascade::{
        markers::{RANGES, RESUMED},
        row_lookup::build_row,
    },
    pass::{CopyFailure, ImportPass, WorkerConnections},
};

/// The handle in the marker with this number.
pub(super) fn stored_handle(receipts: &[ChunkReceipt], number: u64) -> Option<&Row> {
    let marker = receipts.iter().find(|receipt| receipt.number == number)?;
    marker.range.through.as_ref()
}

/// A number of rows and their bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TableTotals {
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
}

impl TableTotals {
    /// All that was written under these checkpoints, including rows that were deleted since.
    pub(crate) fn written(receipts: &[ChunkReceipt]) -> Self {
        Self {
            rows: receipts.iter().map(|receipt| receipt.rows).sum(),
            bytes: receipts.iter().map(|receipt| receipt.bytes).sum(),
        }
    }

    /// The contents of a complete table.
    pub(super) fn of_complete(receipts: &[ChunkReceipt]) -> Self {
        match stored_handle(receipts, RESUMED).map(|totals| (totals.get(0), totals.get(1))) {
            Some((Value::UInt(rows), Value::UInt(bytes))) => Self { rows, bytes },
            _ => Self::written(receipts),
        }
    }
}

impl ImportPass {
    /// Commits the marker with this number.
    pub(super) async fn write_marker(
        &self,
        table: usize,
        pair: &TablePair,
        number: u64,
        handle: Option<&Row>,
        position: Option<&Position>,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        let marker = ChunkReceipt {
            table: pair.source.name.clone(),
            number,
            range: ChunkRange {
                after: None,
                through: handle.cloned(),
            },
            rows: 0,
            bytes: 0,
            snapshot: position.cloned(),
        };
        let no_rows = RowBatch::default();
        Box::pin(self.write_batch(table, pair, &no_rows, &marker, connections)).await?;
        // The connection could time out before the next write.
        connections.drop_writer();
        Ok(())
    }

    /// Marks a resumed table as complete at a position, with its totals, or else as incomplete.
    pub(super) async fn mark_resumed(
        &self,
        table: usize,
        pair: &TablePair,
        complete: Option<(&Position, TableTotals)>,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        // Never without an upper bound, or a queue would take it for the table's last chunk.
        let (position, totals) = complete.unzip();
        let TableTotals { rows, bytes } = totals.unwrap_or_default();
        let totals = build_row([Value::UInt(rows), Value::UInt(bytes)].into_iter())?;
        self.write_marker(table, pair, RESUMED, Some(&totals), position, connections)
            .await
    }

    /// Removes the handle of a copy in ranges, before other rows than those of its checkpoints are written or deleted.
    pub(super) async fn remove_handle(
        &self,
        table: usize,
        pair: &TablePair,
        receipts: &[ChunkReceipt],
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        match stored_handle(receipts, RANGES) {
            Some(_) => {
                self.write_marker(table, pair, RANGES, None, None, connections)
                    .await
            }
            None => Ok(()),
        }
    }
}
