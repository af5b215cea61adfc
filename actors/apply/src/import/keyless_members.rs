//! Copies the tables without a key of a cascade group from the snapshot that the group's refresh has reached.
//!
//! `node/docs/design/cascade-copy.md` has the argument.

use std::sync::Arc;

use oms_core::{Position, SnapshotReader};

use super::{
    TableState,
    pass::{CopyFailure, ImportPass, WorkerConnections},
};

/// A failure, and the number of the table that it is about.
pub(super) type MemberFailure = (usize, CopyFailure);

impl ImportPass {
    /// Removes the rows of an earlier snapshot from these tables, even if they are complete.
    pub(super) async fn empty_keyless(&self, tables: &[usize]) -> Result<(), MemberFailure> {
        for &table in tables {
            let Some(pair) = self.tables.get(table) else {
                continue;
            };
            self.progress.enter(table, TableState::Waiting);
            let receipts = self.claim.receipts(&pair.source.name, 0, 1).await;
            let receipts = receipts.map_err(|failure| (table, CopyFailure::from(failure)))?;
            let emptied = self.empty_table(table, pair, !receipts.is_empty()).await;
            emptied.map_err(|failure| (table, failure))?;
        }
        Ok(())
    }

    /// Copies these empty tables from the snapshot that the reader is in. Each ends with a checkpoint that has its position.
    pub(super) async fn copy_keyless(
        self: &Arc<Self>,
        tables: &[usize],
        reader: Box<dyn SnapshotReader>,
        snapshot: &Position,
    ) -> Result<(), MemberFailure> {
        let mut connections = WorkerConnections::with_reader(self, reader);
        for &table in tables {
            let Some(pair) = self.tables.get(table) else {
                continue;
            };
            self.progress.enter(table, TableState::Running);
            // A failure ends the copy, because a new connection would not be in the snapshot.
            let copied = Box::pin(self.copy_rows(table, pair, snapshot, &mut connections)).await;
            copied.map_err(|failure| (table, failure))?;
        }
        // Closing the connection ends the snapshot.
        Ok(())
    }
}
