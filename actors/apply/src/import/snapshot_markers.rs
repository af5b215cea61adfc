//! The marker of a table that is read from a snapshot, in ranges or by one query. With a handle the copy can be resumed, with a
//! position it is complete, and with neither it is abandoned.

use oms_core::{ChunkRange, ChunkReceipt, Position, Row, RowBatch, TablePair};

use super::{
    group_markers::{RANGES, SCAN},
    pass::{CopyFailure, ImportPass, WorkerConnections},
};

/// The handle in the marker with this number.
pub(super) fn stored_handle(receipts: &[ChunkReceipt], number: u64) -> Option<&Row> {
    let marker = receipts.iter().find(|receipt| receipt.number == number)?;
    marker.range.through.as_ref()
}

impl ImportPass {
    /// Commits the marker with this number.
    pub(super) async fn write_marker(
        &self,
        (table, pair): (usize, &TablePair),
        (number, handle, position): (u64, Option<&Row>, Option<&Position>),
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
        Box::pin(self.write_batch((table, pair), &no_rows, &marker, connections)).await?;
        // It could time out before the next write.
        connections.drop_writer();
        Ok(())
    }

    /// Removes the handle before the table is emptied. Emptying deletes checkpoints last, so an interrupted one could be resumed.
    pub(super) async fn remove_handle(
        &self,
        table: (usize, &TablePair),
        receipts: &[ChunkReceipt],
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        for number in [RANGES, SCAN] {
            if stored_handle(receipts, number).is_some() {
                self.write_marker(table, (number, None, None), connections)
                    .await?;
            }
        }
        Ok(())
    }
}
