//! One run of the apply engine: plans the run, builds the engine, and applies the change log until the engine ends.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use oms_apply::{SyncConfig, SyncEnd, SyncPlan, Synchronizer};
use oms_core::{Claim, Failure, Position, TableMap, TablePair, Watermark};
use tokio_util::sync::CancellationToken;

use super::{
    IncrSync,
    apply_loop::ApplySession,
    claim::ClaimedRun,
    numbering,
    progress::{ProgressSources, note_applied},
    schema_origin::SchemaOrigin,
    table_map,
};
use crate::{
    Context,
    change_log::{log_feed::PositionIndex, resuming_reader::CurrentLogHandle},
    table_sync::{TableCoordinator, copy::run_input::ApplyRunInput},
};

/// How often the applied position is recorded in the metadata, for a Store that must recreate its log.
const APPLIED_REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The interval of that report where the source waits for it.
const AWAITED_REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The engine of one run, with its plan and its claim.
pub(super) struct EngineRun {
    engine: Arc<Synchronizer>,
    claim: Arc<dyn Claim>,
    /// Asks the engine to finish what it has begun, and to end.
    drain: CancellationToken,
    pub(super) plan: SyncPlan,
}

impl EngineRun {
    /// The watermark that the engine has reached, if it has published one.
    pub(super) fn watermark(&self) -> Option<Watermark> {
        self.engine.progress().borrow().watermark.clone()
    }

    /// Lets the coordinator watch the run, and drain it when a copy set must begin or end.
    async fn watch_copies(&self, coordinator: Option<&TableCoordinator>) -> Result<(), Failure> {
        match coordinator {
            Some(coordinator) => {
                coordinator
                    .watch_main_stream(self.engine.progress(), &self.drain)
                    .await
            }
            None => std::future::pending().await,
        }
    }
}

impl IncrSync {
    /// The engine's configuration, before it is adjusted to a single run.
    pub(super) fn base_config(&self) -> SyncConfig {
        let config = self.settings.config.clone();
        if self.settings.publishes {
            config.for_messages(self.sink.heartbeat())
        } else {
            config
        }
    }

    /// Decides where a run ends, how it resolves conflicts and what it applies in safe mode. Returns `None` if the component
    /// was stopped.
    pub(super) async fn plan_run(
        &self,
        context: &Context,
        session: &mut ApplySession,
        claimed: &mut ClaimedRun,
    ) -> Result<Option<SyncPlan>, Failure> {
        let settle_stop = self.settle_stop().await?;
        let stop_at = claimed.until.clone().or(settle_stop);

        let linking = Box::pin(self.link(context, &claimed.input, &mut session.resolution));
        let Some(link) = context.cancel.run_until_cancelled(linking).await else {
            return Ok(None);
        };
        claimed.input.link = link?;

        let mut plan = self.plan(&claimed.input, stop_at);
        if let Some(table_sync) = &self.table_sync {
            plan.safe_until = table_sync.settings.safe_until(plan.safe_until).await?;
        }
        Ok(Some(plan))
    }

    fn plan(&self, input: &ApplyRunInput, stop_at: Option<Position>) -> SyncPlan {
        let tables = table_map(&input.pairs);
        let skip_until = self.snapshots_from(&input.checkpoint.watermark.position, &tables);
        let always_safe = self.safe_mode_tables(&tables);

        SyncPlan {
            tables: input.pairs.clone(),
            foreign_keys: Vec::new(),
            skip_until,
            safe_until: self.safe_until(),
            always_safe,
            stop_at,
        }
    }

    /// The positions of the snapshots that are not before `from`, by table number.
    fn snapshots_from(&self, from: &Position, tables: &TableMap) -> BTreeMap<u32, Position> {
        let mut snapshots = BTreeMap::new();
        for (name, position) in &self.settings.snapshots {
            let is_passed = position.partial_cmp(from) == Some(Ordering::Less);
            if !is_passed && let Some(number) = tables.find(name) {
                snapshots.insert(number, position.clone());
            }
        }
        snapshots
    }

    /// The numbers of the tables that stay in safe mode for the whole run.
    fn safe_mode_tables(&self, tables: &TableMap) -> BTreeSet<u32> {
        let mut numbers = self.settings.always_safe.among(tables);
        if let Some(table_sync) = &self.table_sync {
            for name in table_sync.states.awaiting_repair() {
                numbers.extend(tables.find(&name));
            }
        }
        numbers
    }

    /// The position up to which changes may be at the destination already.
    pub(super) fn safe_until(&self) -> Option<Position> {
        match &self.settings.safe_until {
            Some(end) => Some(end.clone()),
            None => self.table_sync.as_ref()?.copy_sets.replay_end(),
        }
    }

    /// Builds the engine of a run, as the successor of the session's last one.
    pub(super) fn build_engine(
        &self,
        context: &Context,
        session: &mut ApplySession,
        claimed: &ClaimedRun,
        plan: SyncPlan,
        config: &SyncConfig,
    ) -> EngineRun {
        let engine = match session.engine.take() {
            Some(previous) => previous.succeeded_by(plan.clone()),
            None => {
                Synchronizer::new(plan.clone(), config.clone()).counting(self.statistics(context).clone())
            }
        };

        // A heartbeat says that all earlier changes were sent, which is false while a table is detached.
        let mut config = config.clone();
        if config.heartbeat.is_some() && !self.detached().is_empty() {
            config.heartbeat = None;
        }

        let drain = CancellationToken::new();
        let engine = engine
            .with_config(claimed.input.engine_config(config))
            .following(claimed.ddl.clone())
            .remembering(self.recovery.failure_memory.clone())
            .draining(drain.clone());
        let engine = Arc::new(engine);
        session.engine = Some(engine.clone());

        EngineRun {
            engine,
            claim: claimed.input.claim.clone(),
            drain,
            plan,
        }
    }

    /// Runs the engine until it ends, and watches the project's topology meanwhile.
    pub(super) async fn run_engine(
        &self,
        context: &Context,
        session: &mut ApplySession,
        origin: &SchemaOrigin,
        run: &EngineRun,
        input: ApplyRunInput,
    ) -> Result<SyncEnd, Failure> {
        let coordinator = session.coordinator.as_ref();
        let applying =
            Box::pin(self.apply_log(context, origin, run, input, coordinator, &mut session.caught_up));
        let watching =
            Box::pin(self.watch_topology(context, &mut session.resolution, &*run.claim, &run.drain));

        tokio::select! {
            end = applying => end,
            failed = watching => failed.map(|()| SyncEnd::Cancelled),
        }
    }

    /// Applies the change log until the engine ends, and reports the progress meanwhile.
    async fn apply_log(
        &self,
        context: &Context,
        origin: &SchemaOrigin,
        run: &EngineRun,
        input: ApplyRunInput,
        coordinator: Option<&TableCoordinator>,
        caught_up: &mut bool,
    ) -> Result<SyncEnd, Failure> {
        let tables = self.decoded_tables(&input.pairs, origin);

        let log = self.feed(context, tables.clone(), Arc::default(), Arc::default());
        let checking = Box::pin(numbering::check(&input.checkpoint, &*self.source, &log));
        match context.cancel.run_until_cancelled(checking).await {
            Some(checked) => checked?,
            None => return Ok(SyncEnd::Cancelled),
        }

        let positions = Arc::new(PositionIndex::default());
        let current_log = Arc::new(CurrentLogHandle::default());
        let feed = self.feed(context, tables, positions.clone(), current_log.clone());
        let sources = ProgressSources {
            engine: run.engine.progress(),
            counters: run.engine.counters(),
            positions,
            current_log,
            table_list: origin.table_list(),
            coordinator,
        };

        let noting = note_applied(
            context,
            input.checkpoint.watermark.position.clone(),
            sources.engine.clone(),
            self.applied_report_interval(),
            &self.counters.noted_at,
        );
        let publishing = self.publish_progress(context, sources, caught_up);

        tokio::select! {
            end = input.run(&run.engine, feed, self.table_sync.as_deref(), &context.cancel) => end,
            failed = publishing => failed.map(|()| SyncEnd::Cancelled),
            failed = noting => failed.map(|()| SyncEnd::Cancelled),
            failed = run.watch_copies(coordinator) => failed.map(|()| SyncEnd::Cancelled),
        }
    }

    /// The tables whose changes a run decodes.
    pub(super) fn decoded_tables(&self, pairs: &[TablePair], origin: &SchemaOrigin) -> Arc<TableMap> {
        let tables = table_map(pairs);
        if origin.tracks_ddl() || self.follows_catalog() {
            Arc::new(tables.following_definitions())
        } else {
            Arc::new(tables)
        }
    }

    fn applied_report_interval(&self) -> Duration {
        if self.settings.source_awaits_apply {
            AWAITED_REPORT_INTERVAL
        } else {
            APPLIED_REPORT_INTERVAL
        }
    }
}
