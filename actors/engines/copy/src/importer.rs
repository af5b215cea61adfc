//! The engine of full import.

use std::{convert::Infallible, sync::Arc};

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

    /// Rows, bytes and chunks that were written by this value.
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
        let most = self.config.chunk_rows.max(1);
        let bytes = self.config.chunk_bytes;
        let work = Arc::new(TableScheduler::new(&self.tables, |pair| {
            let mean = pair
                .source
                .estimated_bytes
                .checked_div(pair.source.estimated_rows)
                .unwrap_or(0)
                .max(1);
            (bytes / mean).clamp(1, most)
        }));
        let throttle = Arc::new(Throttle::unlimited());
        let mut retries = Retry::new(self.config.retry);
        let mut seen = self.counters.read();
        loop {
            let failure = match self.pass(&work, &throttle, cancel).await {
                Ok(()) if cancel.is_cancelled() => return Ok(ImportEnd::Cancelled),
                Ok(()) => break,
                Err(failure) => failure,
            };
            let now = self.counters.read();
            if now != seen {
                retries.reset();
                seen = now;
            }
            tokio::select! {
                biased;
                () = cancel.cancelled() => return Ok(ImportEnd::Cancelled),
                paused = retries.pause(failure, |f| self.progress.retry(Some(f))) => paused?,
            }
            work.reset().await;
        }
        let report = Arc::into_inner(work)
            .map(TableScheduler::into_report)
            .ok_or_else(|| Failure::new(codes::apply::INTERNAL, "a worker of the import outlived it"))?;
        Ok(ImportEnd::Finished(report))
    }

    /// Keeps the throttle at the limits of the tuning.
    async fn follow_limits(&self, throttle: &Throttle) -> Infallible {
        let mut tuning = self.tuning.subscribe();
        loop {
            let now = *tuning.borrow_and_update();
            throttle.set(now.rows_per_second, now.bytes_per_second);
            // Never an error: the importer holds the sender.
            let _ = tuning.changed().await;
        }
    }

    /// The cascade sets that are copied in one snapshot, and those that are copied by chunks.
    async fn groups(&self, claim: &dyn Claim) -> Result<(Vec<SnapshotSet>, Vec<ChunkedCascadeSet>), Failure> {
        let (tables, sink) = (self.tables.as_slice(), &*self.sink);
        let (mut whole, mut chunked) = (Vec::new(), Vec::new());
        let planner = CascadePlanner::new(tables);
        for group in snapshot_sets(tables, &self.config, &*self.source, sink, claim).await? {
            let begun = ChunkedCascadeSet::begin(
                &group,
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
                None => whole.push(group),
            }
        }
        Ok((whole, chunked))
    }

    /// Runs one pass under a new claim. When it returns no worker is left; cancelled, it may return `Ok` early.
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
        let direct = DirectLoadPhase {
            source: &*self.source,
            sink: &*self.sink,
            claim: &*claim,
            tables: &self.tables,
            config: &self.config,
            throttle,
            tuning: &self.tuning,
            counters: &self.counters,
            progress: &self.progress,
            log: &self.direct_loads,
        };
        match cancel.run_until_cancelled(Box::pin(direct.run())).await {
            Some(loaded) => loaded?,
            None => return Ok(()),
        }
        let (groups, chunked) = tokio::select! {
            biased;
            () = cancel.cancelled() => return Ok(()),
            groups = Box::pin(self.groups(&*claim)) => groups?,
        };
        let probing = Box::pin(super::empty_tables::report(&self.tables, &*self.source, &*claim));
        match cancel.run_until_cancelled(probing).await {
            Some(reported) => reported?,
            None => return Ok(()),
        }
        for group in &groups {
            work.group(&group.tables);
        }
        for (table, member) in chunked.iter().flat_map(|group| &group.plan.members) {
            work.hold(*table, &member.follows);
            work.require_ascii(*table, &member.ascii_columns);
        }
        // No worker takes these: their group reads them after its refresh.
        for table in chunked.iter().flat_map(|group| &group.plan.keyless) {
            work.exhaust(*table);
        }
        let pass = Arc::new(ImportPass {
            component: self.token.component.clone(),
            groups: groups
                .into_iter()
                .filter_map(|group| Some((*group.tables.first()?, group)))
                .collect(),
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
            shards: PassShards::new(self.shards.as_ref(), &*claim),
        });
        let requesting = Box::pin(pass.clone().request_shards());
        let ended = tokio::select! {
            biased;
            never = self.back_pressure.operate(self.sink.pressure_gauge(), self.tuning.subscribe()) => match never {},
            never = requesting => match never {},
            ended = WorkerPool::new(pass.clone(), self.tuning.subscribe()).work(cancel) => ended,
        };
        if let Err(failure) = ended {
            for group in &chunked {
                Box::pin(group.abandon_after(&pass, &failure)).await?;
            }
            return Err(failure);
        }
        if let Some(log) = self.log.as_deref().filter(|_| !chunked.is_empty()) {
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
}
