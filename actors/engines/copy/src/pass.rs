//! An import pass: the work done under one claim.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use oms_core::{
    ChunkWriter, Claim, ComponentId, Failure, ProgressCounters, Sink, SnapshotReader, Source, TablePair,
    Throttle, UnknownErrors, codes,
};
use tokio::sync::{Semaphore, watch};

use super::{
    ImportConfig, ImportProgress, ImportTuning, SnapshotResume, TableState,
    cascade::sets::SnapshotSet,
    pacing::{back_pressure::BackPressure, load::WorkerLoad},
    shard::delegate::{PassShards, WorkerShard},
    work::TableScheduler,
};

/// The state shared by the workers of one import pass.
pub(super) struct ImportPass {
    pub(super) component: ComponentId,
    pub(super) source: Arc<dyn Source>,
    pub(super) sink: Arc<dyn Sink>,
    pub(super) claim: Arc<dyn Claim>,
    pub(super) tables: Arc<Vec<TablePair>>,
    /// The sets that are copied in one snapshot, by their first table.
    pub(super) groups: BTreeMap<usize, SnapshotSet>,
    pub(super) config: ImportConfig,
    pub(super) work: Arc<TableScheduler>,
    pub(super) throttle: Arc<Throttle>,
    pub(super) back_pressure: Arc<BackPressure>,
    pub(super) tuning: watch::Receiver<ImportTuning>,
    pub(super) load: WorkerLoad,
    /// The memory budget for large rows in flight, a permit per KiB.
    pub(super) room: Arc<Semaphore>,
    pub(super) counters: Arc<ProgressCounters>,
    pub(super) progress: Arc<ImportProgress>,
    pub(super) resume: Option<SnapshotResume>,
    pub(super) shards: Option<Arc<PassShards>>,
}

/// The memory that all workers share for large rows. A single larger row may exceed it.
pub(super) const LARGE_ROW_BUDGET_KIB: u32 = 64 << 10;

/// A failure that ends work on a table early, classified by whether it affects the table or the whole pass.
pub(super) enum CopyFailure {
    /// The table cannot be completed.
    Table(Failure),
    /// The claim is unusable, so the whole pass ends.
    Pass(Failure),
}

impl CopyFailure {
    /// Returns a permanent failure of a table as `Ok`. Any other failure is an `Err`, which ends the pass.
    pub(super) fn permanent(failure: Failure) -> Result<Failure, Failure> {
        match Self::from(failure) {
            Self::Table(failure) if !failure.is_transient() => Ok(failure),
            Self::Table(failure) | Self::Pass(failure) => Err(failure),
        }
    }
}

impl From<Failure> for CopyFailure {
    /// A lost claim, a commit with an unknown outcome, and a cascade set that needs one snapshot end the pass.
    fn from(failure: Failure) -> Self {
        let ends_pass = failure.is_fenced()
            || [codes::apply::COMMIT_UNKNOWN, codes::import::COPIED_AGAIN].contains(&failure.code());
        if ends_pass {
            Self::Pass(failure)
        } else {
            Self::Table(failure)
        }
    }
}

async fn open_reader(pass: &ImportPass) -> Result<Box<dyn SnapshotReader>, Failure> {
    let mut reader = pass.source.open_snapshot().await?;
    reader.share_room(pass.room.clone(), LARGE_ROW_BUDGET_KIB);

    // A message carries only the text of a JSON document, without the types of its values.
    if !pass.sink.announces() {
        reader.mark_json_types();
    }
    Ok(reader)
}

/// A worker's connections. Opened when needed, dropped after any error.
#[derive(Default)]
pub(super) struct WorkerConnections {
    reader: Option<Box<dyn SnapshotReader>>,
    writer: Option<Box<dyn ChunkWriter>>,
    pub(super) shard: WorkerShard,
}

impl WorkerConnections {
    /// Connections that begin with a reader which is already open.
    pub(super) fn with_reader(pass: &ImportPass, mut reader: Box<dyn SnapshotReader>) -> Self {
        reader.share_room(pass.room.clone(), LARGE_ROW_BUDGET_KIB);
        Self {
            reader: Some(reader),
            ..Self::default()
        }
    }

    pub(super) async fn reader(
        &mut self,
        pass: &ImportPass,
    ) -> Result<&mut Box<dyn SnapshotReader>, Failure> {
        let reader = match self.reader.take() {
            Some(reader) => reader,
            None => open_reader(pass).await?,
        };
        Ok(self.reader.insert(reader))
    }

    pub(super) async fn reader_and_writer(
        &mut self,
        pass: &ImportPass,
    ) -> Result<(&mut Box<dyn SnapshotReader>, &mut Box<dyn ChunkWriter>), Failure> {
        self.shard.make_local(pass);
        let reader = match self.reader.take() {
            Some(reader) => reader,
            None => open_reader(pass).await?,
        };
        let writer = match self.writer.take() {
            Some(writer) => writer,
            None => pass.claim.chunk_writer().await?,
        };
        Ok((self.reader.insert(reader), self.writer.insert(writer)))
    }

    pub(super) async fn writer(&mut self, pass: &ImportPass) -> Result<&mut Box<dyn ChunkWriter>, Failure> {
        let writer = match self.writer.take() {
            Some(writer) => writer,
            None => pass.claim.chunk_writer().await?,
        };
        Ok(self.writer.insert(writer))
    }

    /// Ends the reader's snapshot. If that fails, closes its connection.
    pub(super) async fn end_snapshot(&mut self) {
        if let Some(mut reader) = self.reader.take()
            && reader.end_consistent().await.is_ok()
        {
            self.reader = Some(reader);
        }
    }

    pub(super) fn drop_reader(&mut self) {
        self.reader = None;
    }

    pub(super) fn drop_writer(&mut self) {
        self.writer = None;
    }

    pub(super) fn drop_all(&mut self) {
        *self = Self::default();
    }
}

impl ImportPass {
    /// Runs a worker until no work is left, or until the pool shrinks to `number` workers or fewer.
    pub(super) async fn worker(self: Arc<Self>, number: usize) -> Result<(), Failure> {
        let mut connections = WorkerConnections::default();
        while number < self.load.level.load(Ordering::Relaxed)
            && let Some(table) = self.work.pick()
        {
            let Some(pair) = self.tables.get(table) else {
                self.work.exhaust(table);
                continue;
            };

            self.progress.enter(table, TableState::Running);
            let done = match self.groups.get(&table) {
                Some(group) => self.copy_set(table, group, &mut connections).await,
                None if pair.key.is_some() => self.copy_chunk(table, pair, &mut connections).await,
                None => {
                    let set = SnapshotSet::single(table, pair);
                    self.copy_set(table, &set, &mut connections).await
                }
            };

            match done {
                Ok(()) => UnknownErrors::note_progress(),
                Err(CopyFailure::Table(failure)) => {
                    connections.drop_all();
                    self.record_table_failure(table, pair, failure);
                }
                Err(CopyFailure::Pass(failure)) => return Err(failure),
            }

            if self.work.leave(table) {
                self.progress.enter(table, TableState::Finished);
            }
        }
        Ok(())
    }

    /// Marks a table as failed. The import continues with the others.
    fn record_table_failure(&self, table: usize, pair: &TablePair, failure: Failure) {
        self.progress.enter(table, TableState::Failed);

        let failure = failure.context(&pair.source.name).about_table(&pair.source.name);
        tracing::warn!(code = %failure.code(), "the import of a table failed: {failure}");
        self.work.fail(table, failure);
    }

    /// The failure for a destination table that holds rows before its first chunk.
    pub(super) fn not_empty(&self, pair: &TablePair, more: &str) -> Failure {
        let text = format!("{} holds rows{more}", pair.destination.name);
        Failure::new(codes::import::DESTINATION_NOT_EMPTY, text).about_table(&pair.source.name)
    }
}
