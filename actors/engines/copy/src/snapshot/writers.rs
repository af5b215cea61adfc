//! Writes the batches or ranges of one snapshot in parallel, on the connections that idle workers would have.

use std::sync::{Arc, atomic::Ordering};

use oms_core::{ChunkReceipt, Failure, RowBatch, TablePair, UnknownErrors, codes};
use tokio::task::{JoinError, JoinSet};

use crate::pass::{CopyFailure, ImportPass, WorkerConnections};

/// The writers that help the worker which reads a table without a key. Its rows have no order, and each batch has its own checkpoint.
#[derive(Default)]
pub(super) struct SnapshotWriters {
    running: JoinSet<Result<WorkerConnections, CopyFailure>>,
    idle: Vec<WorkerConnections>,
}

fn outcome(
    ended: Result<Result<WorkerConnections, CopyFailure>, JoinError>,
) -> Result<WorkerConnections, CopyFailure> {
    ended.unwrap_or_else(|error| {
        let failure = Failure::new(codes::apply::INTERNAL, format!("a writer broke off: {error}"));
        Err(CopyFailure::Pass(failure))
    })
}

impl SnapshotWriters {
    /// Whether one more batch can be started without exceeding the number of workers.
    pub(super) fn has_room(&mut self, pass: &ImportPass) -> Result<bool, CopyFailure> {
        self.has_room_with(pass, 0)
    }

    /// Waits until one more task may start, and returns its connections. The caller writes nothing itself, so a task takes its place.
    pub(super) async fn reserve(&mut self, pass: &ImportPass) -> Result<WorkerConnections, CopyFailure> {
        while !self.has_room_with(pass, 1)? {
            if let Some(ended) = self.running.join_next().await {
                self.idle.push(outcome(ended)?);
            }
        }
        Ok(self.idle.pop().unwrap_or_default())
    }

    /// Starts a task that gives its connections back.
    pub(crate) fn spawn(
        &mut self,
        task: impl Future<Output = Result<WorkerConnections, CopyFailure>> + Send + 'static,
    ) {
        self.running.spawn(UnknownErrors::inherit(task));
    }

    fn has_room_with(&mut self, pass: &ImportPass, more: usize) -> Result<bool, CopyFailure> {
        while let Some(ended) = self.running.try_join_next() {
            self.idle.push(outcome(ended)?);
        }
        // Several such tables share the idle workers.
        let busy = pass.work.workers().max(1);
        let share = pass.load.level.load(Ordering::Relaxed).saturating_sub(busy) / busy + more;
        self.idle.truncate(share.saturating_sub(self.running.len()));
        Ok(self.running.len() < share)
    }

    pub(crate) fn start(
        &mut self,
        pass: &Arc<ImportPass>,
        table: usize,
        pair: &TablePair,
        batch: RowBatch,
        receipt: ChunkReceipt,
    ) {
        let (pass, pair) = (pass.clone(), pair.clone());
        let mut connections = self.idle.pop().unwrap_or_default();
        self.running.spawn(UnknownErrors::inherit(async move {
            let written = pass
                .write_batch(table, &pair, &batch, &receipt, &mut connections)
                .await;
            written.map(|()| connections)
        }));
    }

    /// Waits for every write, also after one has failed: a late commit would survive the emptying of the table.
    pub(crate) async fn finish(&mut self) -> Result<(), CopyFailure> {
        let mut result = Ok(());
        while let Some(ended) = self.running.join_next().await {
            if let Err(failure) = outcome(ended)
                && !matches!(result, Err(CopyFailure::Pass(_)))
            {
                result = Err(failure);
            }
        }
        result
    }
}
