//! Copies the tables without a key of a cascade set from the snapshot that the group's refresh has reached.
//!
//! `node/docs/design/cascade-copy.md` has the argument.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{Position, SnapshotReader};

use crate::{
    TableState,
    pass::{CopyFailure, ImportPass, WorkerConnections},
    snapshot::{copy::SnapshotOutcome, resume::ResumedTable},
};

/// A failure, and the number of the table that it is about.
pub(super) type MemberFailure = (usize, CopyFailure);

/// A table's number, and its rows from an earlier snapshot if they are kept.
pub(super) type KeylessMember = (usize, Option<ResumedTable>);

impl ImportPass {
    /// Keeps or removes the rows of an earlier snapshot, even if their table is complete.
    pub(super) async fn prepare_keyless(
        &self,
        tables: &[usize],
        not_resumable: &BTreeSet<usize>,
    ) -> Result<Vec<KeylessMember>, MemberFailure> {
        let (mut members, mut connections) = (Vec::new(), WorkerConnections::default());
        for &table in tables {
            let Some(pair) = self.tables.get(table) else {
                continue;
            };
            self.progress.enter(table, TableState::Waiting);
            let kept = self
                .keep_or_empty(table, pair, not_resumable, &mut connections)
                .await;
            members.push((table, kept.map_err(|failure| (table, failure))?));
        }
        Ok(members)
    }

    /// Copies these tables from the snapshot that the reader is in. Each ends with a checkpoint that has its position.
    pub(super) async fn copy_keyless(
        self: &Arc<Self>,
        members: Vec<KeylessMember>,
        reader: Box<dyn SnapshotReader>,
        snapshot: &Position,
    ) -> Result<SnapshotOutcome, MemberFailure> {
        let mut connections = WorkerConnections::with_reader(self, reader);
        for (table, resumed) in members {
            let Some(pair) = self.tables.get(table) else {
                continue;
            };
            self.progress.enter(table, TableState::Running);
            // A failure ends the copy, because a new connection would not be in the snapshot.
            let copying = self.copy_rows(table, pair, resumed, snapshot, &mut connections);
            let outcome = Box::pin(copying).await.map_err(|failure| (table, failure))?;
            if outcome != SnapshotOutcome::Complete {
                return Ok(outcome);
            }
        }
        // Closing the connection ends the snapshot.
        Ok(SnapshotOutcome::Complete)
    }
}
