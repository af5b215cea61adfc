//! The engine of full import.

use std::{collections::BTreeMap, sync::Arc};

use oms_core::{
    Claim, ClaimToken, Failure, ProgressCounters, Retry, Sink, SinkOptions, Source, TablePair, Throttle,
    codes,
};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::{
    CascadePlanner, ImportConfig, ImportLog, ImportProgress, ImportReport, ImportShards, ImportTuning,
    SnapshotResume,
    cascade::{
        chunked::ChunkedCascadeSet,
        refresh::finish_sets,
        sets::{SnapshotSet, snapshot_sets},
    },
    direct_load::{DirectLoadLog, DirectLoadPhase},
    empty_tables,
    pacing::{back_pressure::BackPressure, load::WorkerLoad},
    pass::{ImportPass, LARGE_ROW_BUDGET_KIB},
    shard::delegate::PassShards,
    work::TableScheduler,
    worker_pool::WorkerPool,
};

/// The outcome of an import.
#[derive(Debug)]
pub enum ImportEnd {
    /// Every table was tried to the end; look into the report for those that failed.
    Finished(ImportReport),
    /// The import was cancelled. Running again continues.
    Cancelled,
}

/// Copies existing rows, table by table and chunk by chunk. It takes no locks of its own.
///
/// A later run, by this owner or another, resumes the import: checkpointed chunks are not read again.
#[derive(Debug)]
pub struct Importer {
    source: Arc<dyn Source>,
    sink: Arc<dyn Sink>,
    token: ClaimToken,
    tables: Arc<Vec<TablePair>>,
    config: ImportConfig,
    log: Option<Arc<dyn ImportLog>>,
    tuning: watch::Sender<ImportTuning>,
    back_pressure: Arc<BackPressure>,
    direct_loads: DirectLoadLog,
    counters: Arc<ProgressCounters>,
    progress: Arc<ImportProgress>,
    final_claim: Mutex<Option<Arc<dyn Claim>>>,
    shards: Option<ImportShards>,
    resume: Option<SnapshotResume>,
}

impl Importer {
    /// An import of these tables that claims the destination with `token`.
    pub fn new(
        source: Arc<dyn Source>,
        sink: Arc<dyn Sink>,
        token: ClaimToken,
        tables: Arc<Vec<TablePair>>,
        config: ImportConfig,
    ) -> Self {
        Self {
            progress: Arc::new(ImportProgress::new(&tables)),
            tuning: watch::Sender::new(config.tuning),
            back_pressure: Arc::default(),
            direct_loads: DirectLoadLog::default(),
            counters: Arc::default(),
            final_claim: Mutex::default(),
            shards: None,
            resume: None,
            log: None,
            source,
            sink,
            token,
            tables,
            config,
        }
    }

    /// Lets shards on other nodes copy chunks, if the import is large and the destination can fence them.
    #[must_use]
    pub fn with_shards(self, shards: Option<ImportShards>) -> Self {
        Self { shards, ..self }
    }

    /// Copies tables that foreign keys change by chunks, where it can. Without a log they are copied in one snapshot.
    #[must_use]
    pub fn with_log(self, log: Option<Arc<dyn ImportLog>>) -> Self {
        Self { log, ..self }
    }

    /// Keeps the copied rows of a table whose snapshot was lost. Without this the table is emptied.
    #[must_use]
    pub fn with_resume(self, resume: Option<SnapshotResume>) -> Self {
        Self { resume, ..self }
    }

    /// Rows, bytes and chunks that this importer has written.
    pub fn counters(&self) -> Arc<ProgressCounters> {
        self.counters.clone()
    }

    /// Takes the claim under which the import finished. A commit under it proves that the destination still has every chunk.
    pub fn take_claim(&self) -> Option<Arc<dyn Claim>> {
        self.final_claim.lock().take()
    }

    /// The progress of each table.
    pub fn progress(&self) -> Arc<ImportProgress> {
        self.progress.clone()
    }

    /// The reason, for the user, if back pressure from the destination pauses the import.
    pub fn held_back(&self) -> Option<String> {
        self.back_pressure.reason()
    }

    /// Whether the import waits for a call that may show no progress for long, such as the end of a direct load.
    pub fn is_in_long_call(&self) -> bool {
        self.progress.long_calls.now() > 0
    }

    /// Changes workers and limits, also while it runs: new limits apply at once, and surplus workers leave
    /// after their current chunk.
    pub fn tune(&self, tuning: ImportTuning) {
        self.tuning.send_if_modified(|now| {
            let changed = *now != tuning;
            *now = tuning;
            changed
        });
    }

    /// Copies until every table is complete or has failed, or until cancelled.
    ///
    /// Transient failures are repeated with growing pauses, for [`oms_core::RetryPolicy::window`] at
    /// most. A table that fails does not stop the others. When this returns `Finished`, no
    /// transaction of the import can commit any more: the caller may note
    /// [`Source::current_position`] as the end of the safe-mode window. Dropping the future, like
    /// cancelling, closes all connections.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when another owner has claimed; what claiming fails with.
    pub async fn run(&self, cancel: &CancellationToken) -> Result<ImportEnd, Failure> {
        let work = Arc::new(TableScheduler::new(&self.tables, |pair| {
            self.initial_chunk_rows(pair)
        }));
        let throttle = Arc::new(Throttle::unlimited());
        let mut retries = Retry::new(self.config.retry);
        let mut last_counts = self.counters.read();

        loop {
            let failure = match self.pass(&work, &throttle, cancel).await {
                Ok(()) if cancel.is_cancelled() => return Ok(ImportEnd::Cancelled),
                Ok(()) => break,
                Err(failure) => failure,
            };

            // A pass that made progress restarts the retry window.
            let counts = self.counters.read();
            if counts != last_counts {
                retries.reset();
                last_counts = counts;
            }

            tokio::select! {
                biased;
                () = cancel.cancelled() => return Ok(ImportEnd::Cancelled),
                paused = retries.pause(failure, |f| self.progress.retry(Some(f))) => paused?,
            }
            work.reset().await;
        }

        let Some(work) = Arc::into_inner(work) else {
            return Err(Failure::new(
                codes::apply::INTERNAL,
                "a worker of the import outlived it",
            ));
        };
        Ok(ImportEnd::Finished(work.into_report()))
    }

    /// The rows of a table's first chunks, from the source's estimate of its row size.
    fn initial_chunk_rows(&self, pair: &TablePair) -> u64 {
        let table = &pair.source;
        let mean_row_bytes = table
            .estimated_bytes
            .checked_div(table.estimated_rows)
            .unwrap_or(0)
            .max(1);
        let max_rows = self.config.chunk_rows.max(1);
        (self.config.chunk_bytes / mean_row_bytes).clamp(1, max_rows)
    }

    /// Keeps the throttle at the limits of the tuning.
    async fn follow_limits(&self, throttle: &Throttle) -> ! {
        let mut tuning = self.tuning.subscribe();
        loop {
            let now = *tuning.borrow_and_update();
            throttle.set(now.rows_per_second, now.bytes_per_second);
            // Never an error: the importer holds the sender.
            let _ = tuning.changed().await;
        }
    }

    /// The cascade sets that are copied in one snapshot, and those that are copied by chunks.
    async fn cascade_sets(
        &self,
        claim: &dyn Claim,
        work: &TableScheduler,
    ) -> Result<(Vec<SnapshotSet>, Vec<ChunkedCascadeSet>), Failure> {
        let tables = self.tables.as_slice();
        let sink = &*self.sink;
        let planner = CascadePlanner::new(tables);

        let mut in_snapshot = Vec::new();
        let mut chunked = Vec::new();
        for set in snapshot_sets(tables, &self.config, &*self.source, sink, claim).await? {
            // A copy in one snapshot empties its tables, and removes the marker that chunks were abandoned. Two sets that both
            // went back to chunks would end each other's passes for ever.
            if set.tables.iter().any(|table| work.is_grouped(*table)) {
                in_snapshot.push(set);
                continue;
            }

            let begun = ChunkedCascadeSet::begin(
                &set,
                &planner,
                tables,
                &self.config,
                self.log.as_ref(),
                sink,
                claim,
            )
            .await?;
            match begun {
                Some(begun) => chunked.push(begun),
                None => in_snapshot.push(set),
            }
        }
        Ok((in_snapshot, chunked))
    }

    /// Runs one pass under a new claim. When it returns, no worker is left. If cancelled, it may return `Ok` early.
    async fn pass(
        &self,
        work: &Arc<TableScheduler>,
        throttle: &Arc<Throttle>,
        cancel: &CancellationToken,
    ) -> Result<(), Failure> {
        let options = SinkOptions {
            tables: self.tables.clone(),
            lanes: 1,
        };
        let claim = tokio::select! {
            biased;
            () = cancel.cancelled() => return Ok(()),
            claim = self.sink.claim(self.token.clone(), options) => claim?,
        };

        let direct = self.direct_load_phase(&*claim, throttle);
        match cancel.run_until_cancelled(Box::pin(direct.run())).await {
            Some(loaded) => loaded?,
            None => return Ok(()),
        }

        let (in_snapshot, chunked) = tokio::select! {
            biased;
            () = cancel.cancelled() => return Ok(()),
            sets = Box::pin(self.cascade_sets(&*claim, work)) => sets?,
        };

        let probing = Box::pin(empty_tables::report(&self.tables, &*self.source, &*claim));
        match cancel.run_until_cancelled(probing).await {
            Some(reported) => reported?,
            None => return Ok(()),
        }

        schedule_sets(work, &in_snapshot, &chunked);
        let pass = Arc::new(self.new_pass(&claim, work, throttle, in_snapshot));
        if let Err(failure) = self.run_workers(&pass, cancel).await {
            for set in &chunked {
                Box::pin(set.abandon_after(&pass, &failure)).await?;
            }
            return Err(failure);
        }

        if !chunked.is_empty()
            && let Some(log) = self.log.as_deref()
        {
            tokio::select! {
                biased;
                () = cancel.cancelled() => return Ok(()),
                never = self.back_pressure.operate(self.sink.pressure_gauge(), self.tuning.subscribe()) => match never {},
                never = self.follow_limits(throttle) => match never {},
                finished = Box::pin(finish_sets(&pass, log, chunked)) => finished?,
            }
        }

        if !cancel.is_cancelled() {
            *self.final_claim.lock() = Some(claim);
        }
        Ok(())
    }

    fn direct_load_phase<'a>(&'a self, claim: &'a dyn Claim, throttle: &'a Throttle) -> DirectLoadPhase<'a> {
        DirectLoadPhase {
            source: &*self.source,
            sink: &*self.sink,
            claim,
            tables: &self.tables,
            config: &self.config,
            throttle,
            tuning: &self.tuning,
            counters: &self.counters,
            progress: &self.progress,
            log: &self.direct_loads,
        }
    }

    /// The state that the workers of a pass share.
    fn new_pass(
        &self,
        claim: &Arc<dyn Claim>,
        work: &Arc<TableScheduler>,
        throttle: &Arc<Throttle>,
        in_snapshot: Vec<SnapshotSet>,
    ) -> ImportPass {
        let mut groups = BTreeMap::new();
        for set in in_snapshot {
            if let Some(&first_table) = set.tables.first() {
                groups.insert(first_table, set);
            }
        }

        ImportPass {
            component: self.token.component.clone(),
            groups,
            source: self.source.clone(),
            sink: self.sink.clone(),
            claim: claim.clone(),
            tables: self.tables.clone(),
            config: self.config.clone(),
            work: work.clone(),
            throttle: throttle.clone(),
            back_pressure: self.back_pressure.clone(),
            tuning: self.tuning.subscribe(),
            load: WorkerLoad::default(),
            room: Arc::new(Semaphore::new(LARGE_ROW_BUDGET_KIB as usize)),
            counters: self.counters.clone(),
            progress: self.progress.clone(),
            resume: self.resume.clone(),
            shards: PassShards::new(self.shards.as_ref(), &**claim),
        }
    }

    /// Runs the worker pool to its end. Meanwhile it watches for back pressure and requests shards.
    async fn run_workers(&self, pass: &Arc<ImportPass>, cancel: &CancellationToken) -> Result<(), Failure> {
        let requesting = Box::pin(pass.clone().request_shards());
        tokio::select! {
            biased;
            never = self.back_pressure.operate(self.sink.pressure_gauge(), self.tuning.subscribe()) => match never {},
            never = requesting => match never {},
            ended = WorkerPool::new(pass.clone(), self.tuning.subscribe()).work(cancel) => ended,
        }
    }
}

/// Tells the scheduler how the cascade sets restrict the copy of their tables.
fn schedule_sets(work: &TableScheduler, in_snapshot: &[SnapshotSet], chunked: &[ChunkedCascadeSet]) {
    for set in in_snapshot {
        work.group(&set.tables);
    }

    for (table, member) in chunked.iter().flat_map(|set| &set.plan.members) {
        work.hold(*table, &member.follows);
        work.require_ascii(*table, &member.ascii_columns);
    }

    // No worker takes a table without a key: its set reads it after the refresh.
    for table in chunked.iter().flat_map(|set| &set.plan.keyless) {
        work.exhaust(*table);
    }
}
