//! The first phase of a pass under `full.direct_load`: loads whole tables directly, and leaves the others to the chunk workers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{
    CascadeGraph, ChunkEnds, ChunkRange, ChunkReceipt, Claim, DirectLoader, Failure, KeyOrder,
    ProgressCounters, Sink, SnapshotReader, Source, StagingTable, TableName, TablePair, Throttle,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, watch};

use super::{
    ImportConfig, ImportProgress, ImportTuning, ImportWorkers, TableState, pass::LARGE_ROW_BUDGET_KIB,
};

/// Threads of the server for a load where the number of workers is not fixed.
const AUTO_THREADS: usize = 8;

/// Whether tables are loaded directly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DirectLoadPolicy {
    /// No.
    #[default]
    Off,
    /// Each table that can be.
    On,
    /// Direct load was asked for, but the project rules it out for this reason.
    Excluded(&'static str),
}

/// The decisions of direct load in a run. Kept across passes, so that nothing is tried twice.
#[derive(Debug, Default)]
pub(super) struct DirectLoadLog {
    decisions: Mutex<LoadDecisions>,
}

#[derive(Debug, Default)]
struct LoadDecisions {
    /// The server or the project has no direct load.
    is_unavailable: bool,
    fallen_back: BTreeSet<usize>,
}

impl DirectLoadLog {
    fn decisions(&self) -> MutexGuard<'_, LoadDecisions> {
        self.decisions.lock()
    }
}

/// The direct loads of one pass. A loaded table gets the checkpoints of a complete copy, so that the workers find nothing to do.
pub(super) struct DirectLoadPhase<'a> {
    pub(super) source: &'a dyn Source,
    pub(super) sink: &'a dyn Sink,
    pub(super) claim: &'a dyn Claim,
    pub(super) tables: &'a [TablePair],
    pub(super) config: &'a ImportConfig,
    pub(super) throttle: &'a Throttle,
    pub(super) tuning: &'a watch::Sender<ImportTuning>,
    pub(super) counters: &'a ProgressCounters,
    pub(super) progress: &'a ImportProgress,
    pub(super) log: &'a DirectLoadLog,
}

impl DirectLoadPhase<'_> {
    fn fall_back(&self, table: usize, name: &TableName, reason: &str) {
        self.log.decisions().fallen_back.insert(table);
        self.progress
            .log(format!("{name} is copied without direct load: {reason}"));
    }

    /// Loads one table after the other; the server works on each with several threads.
    ///
    /// # Errors
    /// Only what ends the pass. Any other failure of a load leaves its table to the workers, which retry or name the cause.
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Some(loader) = self.loader().await? else {
            return Ok(());
        };
        loader.settle().await?;
        let tables = self.tables;
        let groups = CascadeGraph::of(tables).groups();
        let cascading: BTreeSet<usize> = groups.into_iter().flatten().map(|n| n as usize).collect();
        let mut sources: BTreeMap<&TableName, usize> = BTreeMap::new();
        for pair in tables {
            *sources.entry(&pair.destination.name).or_default() += 1;
        }
        for (table, pair) in tables.iter().enumerate() {
            let name = &pair.source.name;
            let has_fallen_back = self.log.decisions().fallen_back.contains(&table);
            if has_fallen_back || !self.claim.receipts(name, 0, 1).await?.is_empty() {
                continue;
            }
            if cascading.contains(&table) || !pair.source.cascades.is_empty() {
                self.fall_back(table, name, "foreign keys change its rows");
            } else if sources.get(&pair.destination.name) != Some(&1) {
                self.fall_back(table, name, "it is merged with other tables");
            } else {
                self.attempt(&*loader, table, pair).await?;
            }
        }
        Ok(())
    }

    async fn loader(&self) -> Result<Option<Box<dyn DirectLoader>>, Failure> {
        let is_unavailable = self.log.decisions().is_unavailable;
        let obstacle = match self.config.direct_load {
            _ if is_unavailable => return Ok(None),
            DirectLoadPolicy::Off => return Ok(None),
            DirectLoadPolicy::Excluded(reason) => Some(reason.to_owned()),
            DirectLoadPolicy::On => match self.sink.direct_load_obstacle().await {
                Err(failure) if !failure.is_transient() => Some(failure.text()),
                answer => answer?,
            },
        };
        let loader = self.claim.direct_loader().filter(|_| obstacle.is_none());
        if loader.is_none() {
            let reason = obstacle.as_deref().unwrap_or("this copy cannot use it");
            self.log.decisions().is_unavailable = true;
            self.progress
                .log(format!("all tables are copied without direct load: {reason}"));
        }
        Ok(loader)
    }

    async fn attempt(
        &self,
        loader: &dyn DirectLoader,
        table: usize,
        pair: &TablePair,
    ) -> Result<(), Failure> {
        let name = &pair.source.name;
        self.progress.enter(table, TableState::Running);
        self.progress.set(table, 0, 0);
        match Box::pin(self.load(loader, table, pair)).await {
            Ok(receipt) => {
                loader.settle().await?;
                self.counters.add_rows(receipt.rows, receipt.bytes);
                self.counters.add_transactions(1);
                self.progress.enter(table, TableState::Finished);
                let line = format!("{name} was copied by direct load");
                self.progress.log(line);
                Ok(())
            }
            Err(failure) if failure.is_fenced() => {
                // Removes a staging table that was created after the successor had looked. The fence refuses the rest.
                if let Err(error) = loader.settle().await {
                    tracing::debug!(%error, "ending a direct load of a former owner");
                }
                Err(failure)
            }
            Err(failure) => {
                self.progress.set(table, 0, 0);
                self.progress.enter(table, TableState::Waiting);
                self.fall_back(table, name, &failure.text());
                loader.settle().await
            }
        }
    }

    /// Returns the checkpoint that counts all rows.
    async fn load(
        &self,
        loader: &dyn DirectLoader,
        table: usize,
        pair: &TablePair,
    ) -> Result<ChunkReceipt, Failure> {
        let workers = self.tuning.borrow().workers;
        let threads = match workers {
            ImportWorkers::Fixed(workers) => workers,
            ImportWorkers::Auto(most) => most.min(AUTO_THREADS),
        };
        let number = u32::try_from(table).unwrap_or(u32::MAX);
        let mut staging = loader.begin(number, threads).await?;
        let mut reader = self.source.open_snapshot().await?;
        // As for a chunk: the reader then also checks that no ALTER has changed the members of an ENUM or SET.
        let room = Arc::new(Semaphore::new(LARGE_ROW_BUDGET_KIB as usize));
        reader.share_room(room, LARGE_ROW_BUDGET_KIB);
        reader.mark_json_types();
        let mut whole = ChunkReceipt {
            table: pair.source.name.clone(),
            number: 0,
            range: ChunkRange::default(),
            rows: 0,
            bytes: 0,
            snapshot: None,
        };
        let mut receipts = Vec::new();
        if pair.key.is_some() {
            // By chunks, so that the source holds no snapshot for long.
            let mut ends = ChunkEnds::new(&pair.source);
            let mut after = None;
            loop {
                let rows = self.config.chunk_rows.max(1);
                let through = ends
                    .next(reader.as_mut(), &pair.source, after.as_ref(), rows)
                    .await?;
                let range = ChunkRange { after, through };
                reader
                    .read_chunk(pair.source.clone(), &range, KeyOrder::Any)
                    .await?;
                let before = whole.rows;
                self.transfer(table, &mut *reader, &mut *staging, &mut whole)
                    .await?;
                ends.saw(&range, whole.rows - before);
                after = range.through;
                if after.is_none() {
                    break;
                }
            }
        } else {
            let watched = std::slice::from_ref(&pair.source.name);
            whole.snapshot = Some(reader.begin_consistent(watched).await?);
            reader.read_all(pair.source.clone()).await?;
            self.transfer(table, &mut *reader, &mut *staging, &mut whole)
                .await?;
            reader.end_consistent().await?;
            // A checkpoint without rows ends a snapshot.
            receipts.push(ChunkReceipt {
                number: 1,
                rows: 0,
                bytes: 0,
                ..whole.clone()
            });
        }
        drop(reader);
        receipts.insert(0, whole.clone());
        let swap = self.progress.long_calls.during(staging.swap(&receipts));
        self.progress.writing.during(swap).await?;
        Ok(whole)
    }

    /// Sends the rows of the current read, and counts them in `whole`.
    async fn transfer(
        &self,
        table: usize,
        reader: &mut dyn SnapshotReader,
        staging: &mut dyn StagingTable,
        whole: &mut ChunkReceipt,
    ) -> Result<(), Failure> {
        let (progress, bytes) = (self.progress, self.config.batch_bytes);
        while let Some(batch) = progress.reading.during(reader.next_batch(bytes)).await? {
            let tuning = *self.tuning.borrow();
            self.throttle.set(tuning.rows_per_second, tuning.bytes_per_second);
            let rows = batch.rows.len() as u64;
            self.throttle.pass(rows, batch.bytes).await;
            progress.writing.during(staging.write(&batch.rows)).await?;
            progress.add(table, rows, batch.bytes);
            whole.rows += rows;
            whole.bytes += batch.bytes;
        }
        Ok(())
    }
}
