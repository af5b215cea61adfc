//! The engine of incremental synchronization.

use std::sync::Arc;

use oms_core::{
    AppliedSet, ApplyCheckpoint, Claim, ContinuityProof, Failure, LaneState, Position, ProgressCounters,
    Watermark,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    ApplyProgress, ApplyStatistics, DdlHandler, EventSource, FailureMemory, ReselectScope, SyncConfig,
    SyncPlan,
    generated::GeneratedColumnCheck,
    intake::TransactionAssembler,
    reselect::Reselector,
    running::{RunContext, RunDispatcher, RunInterruption},
    window::PositionBounds,
};
use crate::cascade::CascadeActions;

/// Returns the checkpoint of a claim. If it has none, writes the first one, at `start`.
pub async fn resume_or_initialize(claim: &dyn Claim, start: &Position) -> Result<ApplyCheckpoint, Failure> {
    if let Some(checkpoint) = claim.checkpoint().await? {
        return Ok(checkpoint);
    }

    let watermark = Watermark {
        applied: 0,
        position: start.clone(),
    };
    let state = LaneState {
        watermark,
        above: AppliedSet::default(),
        newest: ContinuityProof::default(),
    };
    claim.initialize(&state).await?;

    Ok(ApplyCheckpoint {
        watermark: state.watermark,
        above: state.above,
        newest: ContinuityProof::default(),
    })
}

/// How a run ended without a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncEnd {
    /// Everything up to the stop position is durable at the destination.
    Reached(Watermark),
    /// The feed has ended, and everything that it gave is durable at the destination.
    FeedEnded(Watermark),
    /// A statement redefined tables; what precedes it and the statement itself are durable at the destination. Run
    /// again with a plan of the new tables ([`Synchronizer::succeeded_by`]) and a new claim.
    Redefined(Watermark),
    /// The run was asked to end ([`Synchronizer::draining`]). Exactly the transactions up to here are durable at the
    /// destination.
    Drained(Watermark),
    /// The run was cancelled. What is at the destination is what its checkpoint says.
    Cancelled,
}

/// Applies a log to a destination.
///
/// One instance may run several times in sequence; each run needs a new claim. Counters accumulate across runs.
#[derive(derive_more::Debug)]
#[debug("Synchronizer(plan: {plan:?}, config: {config:?})")]
pub struct Synchronizer {
    plan: SyncPlan,
    config: SyncConfig,
    counters: Arc<ProgressCounters>,
    statistics: Arc<ApplyStatistics>,
    progress: Arc<watch::Sender<ApplyProgress>>,
    definitions: Option<Arc<dyn DdlHandler>>,
    failure_memory: FailureMemory,
    drain: CancellationToken,
}

impl Synchronizer {
    /// An engine for a plan.
    pub fn new(plan: SyncPlan, config: SyncConfig) -> Self {
        Self {
            plan,
            config,
            counters: Arc::default(),
            statistics: Arc::default(),
            progress: Arc::new(watch::Sender::new(ApplyProgress::default())),
            definitions: None,
            failure_memory: FailureMemory::default(),
            drain: CancellationToken::new(),
        }
    }

    /// Sets the handler that replicates DDL statements. Without one they stop the run.
    #[must_use]
    pub fn following(mut self, definitions: Arc<dyn DdlHandler>) -> Self {
        self.definitions = Some(definitions);
        self
    }

    /// Shares a record of failures with earlier and later engines.
    #[must_use]
    pub fn remembering(self, failure_memory: FailureMemory) -> Self {
        Self {
            failure_memory,
            ..self
        }
    }

    /// Sets a token that ends the run between two transactions, without a rollback.
    #[must_use]
    pub fn draining(self, drain: CancellationToken) -> Self {
        Self { drain, ..self }
    }

    /// Sets the statistics in which changes are counted.
    #[must_use]
    pub fn counting(self, statistics: Arc<ApplyStatistics>) -> Self {
        Self { statistics, ..self }
    }

    /// An engine for another plan that keeps the same counters, progress and handler.
    #[must_use]
    pub fn succeeded_by(&self, plan: SyncPlan) -> Self {
        Self {
            plan,
            config: self.config.clone(),
            counters: self.counters.clone(),
            statistics: self.statistics.clone(),
            progress: self.progress.clone(),
            definitions: self.definitions.clone(),
            failure_memory: self.failure_memory.clone(),
            drain: CancellationToken::new(),
        }
    }

    /// Replaces the configuration.
    #[must_use]
    pub fn with_config(self, config: SyncConfig) -> Self {
        Self { config, ..self }
    }

    /// Rows, bytes and transactions that were committed.
    pub fn counters(&self) -> Arc<ProgressCounters> {
        self.counters.clone()
    }

    /// The run's progress.
    pub fn progress(&self) -> watch::Receiver<ApplyProgress> {
        self.progress.subscribe()
    }

    /// Reads from the checkpoint and applies until the stop position, the end of the feed, the cancellation or a
    /// failure. The claim must have been made for [`SyncConfig::lanes`] lanes and the plan's tables, and `checkpoint`
    /// must be what it holds ([`resume_or_initialize`]).
    ///
    /// When the run returns no lane works any more and every open transaction is rolled back or its connection closed.
    /// The exception is a commit that did not answer within [`SyncConfig::stop_grace`]; the next claim waits for its
    /// end. Dropping the future is allowed and closes all connections.
    ///
    /// # Errors
    /// The failure of a lane, the feed or the DDL handler. After a transient one (also `OMS-APPLY-0005`) claim again
    /// and run again; after a fenced one never. Without such a handler `OMS-APPLY-0003` for DDL on a table of the plan,
    /// with everything before it durable; `-0007`, `-0008` and `-0009` as in [`crate::ApplyError`].
    pub async fn run(
        &self,
        claim: &dyn Claim,
        source: &dyn EventSource,
        checkpoint: ApplyCheckpoint,
        cancel: &CancellationToken,
    ) -> Result<SyncEnd, Failure> {
        let ApplyCheckpoint { watermark, above, .. } = checkpoint;
        let generated = GeneratedColumnCheck::for_tables(&self.plan.tables);
        let reselector = self.reselector(claim, source, generated.is_some());

        let context = RunContext {
            plan: &self.plan,
            source,
            config: &self.config,
            counters: &self.counters,
            statistics: &self.statistics,
            progress: &self.progress,
            cancel,
            failure_memory: &self.failure_memory,
            reselector,
        };
        let mut running = RunDispatcher::start(claim, context, watermark, &above).await?;
        let mut intake = self.assembler(source, above, generated);

        let ended = Box::pin(intake.run(&mut running)).await;
        running.shut_down().await;

        match ended {
            Ok(end) => Ok(end),
            Err(RunInterruption::Cancelled) => Ok(SyncEnd::Cancelled),
            Err(RunInterruption::Failed(failure)) => Err(failure),
        }
    }

    /// The reader of values that the log leaves out, if the run needs one and the source's rows can be read.
    fn reselector(
        &self,
        claim: &dyn Claim,
        source: &dyn EventSource,
        has_generated_columns: bool,
    ) -> Option<Arc<Reselector>> {
        let database = source.database()?;
        let scope = self.config.reselect;
        let is_needed = match scope {
            ReselectScope::Never => false,
            ReselectScope::Generated => has_generated_columns,
            ReselectScope::Tables | ReselectScope::Messages => true,
        };
        if !is_needed {
            return None;
        }

        let reselector = Reselector::new(database, self.plan.tables.clone(), scope, claim);
        Some(Arc::new(reselector))
    }

    /// The assembler of a run. It skips the transactions in `above`, which are applied already.
    fn assembler<'a>(
        &'a self,
        source: &'a dyn EventSource,
        above: AppliedSet,
        generated: Option<GeneratedColumnCheck>,
    ) -> TransactionAssembler<'a> {
        let window = PositionBounds::new(&self.plan);
        let tables = self.plan.tables.len();
        let mut intake = TransactionAssembler::new(source, &self.config, window, above, tables);
        intake.definitions = self.definitions.as_deref();
        intake.drain = self.drain.clone();

        if !self.config.resolves_conflicts {
            intake.cascades = CascadeActions::for_tables(&self.plan.tables);
        }
        // Generated values that are read from the source again need not be in the log.
        if self.config.reselect != ReselectScope::Generated {
            intake.generated = generated;
        }
        intake
    }
}
