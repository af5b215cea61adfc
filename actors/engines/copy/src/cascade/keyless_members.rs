//! Copies the tables without a key of a cascade set from the snapshot that the group's refresh has reached.
//!
//! `node/docs/design/cascade-copy.md` has the argument.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{Position, Retry, RetryPolicy};

use super::{chunked::RefreshError, refresh_rows::not_in_set};
use crate::{
    TableState,
    pass::{CopyFailure, ImportPass, WorkerConnections},
    snapshot::{copy::SnapshotOutcome, resume::ResumedTable},
};

/// The tables without a key of one set.
pub(super) struct KeylessMembers {
    tables: Vec<usize>,
    /// For the first of the tables, the rows that are kept from an earlier snapshot.
    prepared: Vec<Option<ResumedTable>>,
    not_resumable: BTreeSet<usize>,
    /// The retries of the pass would never end, because each refresh counts as progress.
    retries: Retry,
}

impl KeylessMembers {
    pub(super) fn new(tables: Vec<usize>, policy: RetryPolicy) -> Self {
        Self {
            tables,
            prepared: Vec::new(),
            not_resumable: BTreeSet::new(),
            retries: Retry::new(policy),
        }
    }

    pub(super) fn has_kept_rows(&self) -> bool {
        self.prepared.iter().any(Option::is_some)
    }

    /// Keeps or removes the rows of an earlier snapshot, even if their table is complete. Does nothing if that is done.
    pub(super) async fn prepare(&mut self, pass: &ImportPass) -> Result<(), RefreshError> {
        let mut connections = WorkerConnections::default();
        while let Some(&table) = self.tables.get(self.prepared.len()) {
            let pair = pass.tables.get(table).ok_or_else(|| not_in_set(table))?;
            pass.progress.enter(table, TableState::Waiting);

            let preparing = pass.keep_or_empty(table, pair, &self.not_resumable, &mut connections);
            let prepared = Box::pin(preparing).await;
            match prepared {
                Ok(kept) => self.prepared.push(kept),
                Err(failure) => {
                    connections.drop_all();
                    self.wait_for_retry(pass, table, failure).await?;
                }
            }
        }
        Ok(())
    }

    /// Copies the tables from the snapshot that the reader is in. Each ends with a checkpoint that has its position.
    ///
    /// Unless this returns `true`, they must be prepared for a later snapshot, and this one must not be used again.
    pub(super) async fn copy(
        &mut self,
        pass: &Arc<ImportPass>,
        snapshot: &Position,
        connections: &mut WorkerConnections,
    ) -> Result<bool, RefreshError> {
        if self.prepared.len() < self.tables.len() {
            return Ok(false);
        }

        let prepared = std::mem::take(&mut self.prepared);
        for (table, resumed) in self.tables.clone().into_iter().zip(prepared) {
            let pair = pass.tables.get(table).ok_or_else(|| not_in_set(table))?;
            pass.progress.enter(table, TableState::Running);

            let copied = Box::pin(pass.copy_rows(table, pair, resumed, snapshot, connections)).await;
            match copied {
                Ok(SnapshotOutcome::Complete) => {}
                Ok(_) => {
                    self.not_resumable.insert(table);
                    return Ok(false);
                }
                // A new connection would not be in the snapshot.
                Err(failure) => {
                    connections.drop_all();
                    self.wait_for_retry(pass, table, failure).await?;
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    async fn wait_for_retry(
        &mut self,
        pass: &ImportPass,
        table: usize,
        failure: CopyFailure,
    ) -> Result<(), RefreshError> {
        self.not_resumable.clear();
        let waited = match failure {
            CopyFailure::Table(failure) => pass.wait_for_retry(&mut self.retries, failure).await,
            ended => Err(ended),
        };

        waited.map_err(|failure| match failure {
            CopyFailure::Table(failure) => RefreshError::Keyless(table, failure),
            CopyFailure::Pass(failure) => RefreshError::Failed(failure),
        })
    }
}
