//! Incremental synchronization: applies the change log to the destination.

mod columns;
mod lost_changes;
mod numbering;
mod rounds;
mod tables;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use oms_apply::{
    ApplyProgress, ApplyStatistics, CascadeScope, FailureMemory, SyncConfig, SyncEnd, SyncPlan, Synchronizer,
    resume_or_initialize,
};
use oms_connector::{ColumnChanges, DdlPorts};
use oms_core::{
    AppliedSet, ApplyCheckpoint, Claim, ClaimToken, ConflictRules, Failure, Position, ProgressCounters, Sink,
    SinkOptions, Source, SqlDialect, TableMap, TableName, TableNameMapping, TablePair,
};
use oms_proto::v1::TableCounts;
use oms_transform::{FilterCounters, MergedSource};
use oms_types::ProjectId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::tables::SchemaOrigin;
use super::{
    NewTableWatch, ObjectKeeper, TableStates,
    definitions::{DdlDecision, FollowedSelection, GroupLink, HistorySettings, TableList},
    followed_log::CurrentLogHandle,
    log_feed::{LogEventSource, PositionIndex},
    log_registry::LogRegistry,
    manual_ddl::DdlPosition,
    plural::counted,
    table_sync::TableCoordinator,
    truncation::Truncation,
};
use crate::{Behavior, Context, Live, ReportedFact, RunCompletion, destination::DestinationGuard};

/// How often progress is published and retention is told what is still needed.
const TICK: Duration = Duration::from_millis(200);
/// How often the metadata is told what is applied, for a Store that must begin anew.
const NOTE_APPLIED: Duration = Duration::from_secs(5);
/// The same, where the source waits for it.
const NOTE_AWAITED: Duration = Duration::from_millis(250);

/// The tables, positions and options of incremental synchronization.
#[derive(Clone, Debug)]
pub struct IncrSyncSettings {
    /// The tables.
    pub tables: Vec<TableNameMapping>,
    /// Where the Store began: the position of the first transaction that may be needed.
    pub start: Position,
    /// Changes up to here may be in the copied rows already.
    pub safe_until: Option<Position>,
    /// Tables that were copied in one consistent snapshot, and its position.
    pub snapshots: Vec<(TableName, Position)>,
    /// Lanes, commit order and sizes.
    pub config: SyncConfig,
    /// It has caught up when the lag is below this.
    pub caught_up: Duration,
    /// Tables of which not all kinds of changes are applied: always in safe mode, because the rows that a change
    /// expects may not be there, and others may be.
    pub always_safe: SafeModeTables,
    /// Bring what has begun to an end, say where that is, and apply nothing more.
    pub settle: Option<SettleTarget>,
    /// The project whose change log is read instead of the own one.
    pub log_project: Option<ProjectId>,
    /// What becomes of rows that were changed at both ends.
    pub conflicts: Option<ConflictRules>,
    /// Changes become messages: they tell their transactions, and more of them are committed together.
    pub publishes: bool,
    /// The source sends no more until it hears that its changes are applied, and after the loss of a change log sends them again in
    /// other transactions. They may be applied twice.
    pub source_awaits_apply: bool,
}

/// The tables whose changes are always applied in safe mode.
#[derive(Clone, Debug)]
pub enum SafeModeTables {
    /// Also those that join later.
    All,
    /// These.
    Listed(Vec<TableName>),
}

impl SafeModeTables {
    /// Their indexes in the map.
    pub(crate) fn among(&self, tables: &TableMap) -> BTreeSet<u32> {
        match self {
            Self::All => (0..).zip(tables.iter()).map(|(index, _)| index).collect(),
            Self::Listed(names) => names.iter().filter_map(|name| tables.find(name)).collect(),
        }
    }
}

/// Tells incremental synchronization to stop applying at an exact position: every change before it is at the
/// destination, and none after it.
#[derive(Clone, Debug, Default)]
pub struct SettleTarget {
    /// It goes on at least to this position first.
    pub behind: Option<Position>,
    /// The change log ends at `behind` for good. It settles there without the source, whatever tables are not streaming.
    pub is_log_end: bool,
}

/// The user's actions that got the project past earlier stops.
#[derive(Clone, Debug, Default)]
pub struct UserInterventions {
    /// Numbers of transactions that are left out.
    pub skipped: Vec<u64>,
    /// Statements that were applied by hand.
    pub applied_ddl: Vec<DdlPosition>,
    /// DDL replication was turned on after the start.
    pub follows_late: bool,
}

/// The settings of DDL replication.
#[derive(Clone)]
pub struct DdlReplicationSettings {
    /// Both servers.
    pub ports: Arc<dyn DdlPorts>,
    /// Decodes merged tables as one; `None` if the project merges none.
    pub merged: Option<MergedSource>,
    /// Which tables are followed, and where they go.
    pub selection: FollowedSelection,
    /// What the user decided about statements.
    pub decisions: Vec<DdlDecision>,
    /// The project sends changes to a queue, and no rows.
    pub sends_only_changes: bool,
    /// `None` unless the project is a link of a replication group.
    pub(crate) group: Option<Arc<GroupLink>>,
}

/// Applies a project's changes. Runs until it is stopped.
///
/// Every run claims the destination before it reads the checkpoint, so that transactions left in flight by an earlier
/// run can no longer commit.
pub struct IncrSync {
    source: Arc<dyn Source>,
    sink: Arc<dyn Sink>,
    log_registry: Arc<LogRegistry>,
    settings: IncrSyncSettings,
    history: Option<Arc<HistorySettings>>,
    follow: Option<DdlReplicationSettings>,
    columns: Option<Arc<dyn ColumnChanges>>,
    follows_columns: bool,
    /// `incremental.ddl: follow` from a source that logs no DDL.
    follows_catalog: bool,
    /// With `follows_catalog`: the source, if it merges tables.
    merged: Option<MergedSource>,
    table_states: Option<Arc<TableStates>>,
    new_tables: Option<NewTableWatch>,
    keeper: Option<ObjectKeeper>,
    keeps_conflicts: bool,
    left_out: Option<Arc<FilterCounters>>,
    loops: Option<LoopCount>,
    reconciling: Option<Live<bool>>,
    cascades: Option<CascadeScope>,
    guard: Option<Arc<DestinationGuard>>,
    truncation: Option<Arc<Truncation>>,
    failure_memory: FailureMemory,
    /// Goes on over all runs.
    statistics: OnceLock<Arc<ApplyStatistics>>,
    interventions: UserInterventions,
    dialect: Option<Arc<dyn SqlDialect>>,
}

/// Returns how many transactions of the opposite direction loop prevention has filtered out since the component was
/// created.
pub type LoopCount = Arc<dyn Fn() -> u64 + Send + Sync>;

impl IncrSync {
    /// Applies the project's log, which is in the registry or found through it on another node.
    pub fn new(
        source: Arc<dyn Source>,
        sink: Arc<dyn Sink>,
        log_registry: Arc<LogRegistry>,
        settings: IncrSyncSettings,
    ) -> Self {
        Self {
            source,
            sink,
            log_registry,
            settings,
            history: None,
            follow: None,
            columns: None,
            follows_columns: false,
            follows_catalog: false,
            merged: None,
            table_states: None,
            new_tables: None,
            keeper: None,
            keeps_conflicts: false,
            left_out: None,
            loops: None,
            reconciling: None,
            cascades: None,
            guard: None,
            truncation: None,
            failure_memory: FailureMemory::default(),
            statistics: OnceLock::new(),
            interventions: UserInterventions::default(),
            dialect: None,
        }
    }

    /// The same, which has all tables repaired where the source has lost what follows, while that is wanted. Otherwise it stops there.
    #[must_use]
    pub(crate) fn reconciling(mut self, wanted: Option<Live<bool>>) -> Self {
        self.reconciling = wanted;
        self
    }

    /// The same with a schema history, on whose source its own must be built. Without one, definitions must not change.
    #[must_use]
    pub(crate) fn with_history(mut self, history: HistorySettings) -> Self {
        self.history = Some(Arc::new(history));
        self
    }

    /// The same with DDL statements carried over. Without that they stop it.
    #[must_use]
    pub(crate) fn following(mut self, follow: DdlReplicationSettings) -> Self {
        self.follow = Some(follow);
        self
    }

    /// The same for a source that logs no DDL. With `follows` it adds and drops columns at the destination; without, an added one
    /// stops it.
    #[must_use]
    pub fn comparing_columns(self, columns: Option<Arc<dyn ColumnChanges>>, follows: bool) -> Self {
        Self {
            columns,
            follows_columns: follows,
            ..self
        }
    }

    /// The same, which parks, copies and rebuilds single tables. With `follows_catalog` it does so after the schema changes that
    /// [`Self::comparing_columns`] reports.
    #[must_use]
    pub(crate) fn with_table_states(
        self,
        table_states: Option<Arc<TableStates>>,
        follows_catalog: bool,
    ) -> Self {
        Self {
            table_states,
            follows_catalog,
            ..self
        }
    }

    /// The same, which tells its source before each run what tables to merge.
    #[must_use]
    pub(crate) fn regrouping(self, merged: Option<MergedSource>) -> Self {
        Self { merged, ..self }
    }

    /// The same, which reports new tables that it does not replicate.
    #[must_use]
    pub(crate) fn watching(self, new_tables: Option<NewTableWatch>) -> Self {
        Self { new_tables, ..self }
    }

    /// The same, which keeps the source's counters and routines for an emergency cut-over.
    #[must_use]
    pub(crate) fn keeping(self, keeper: Option<ObjectKeeper>) -> Self {
        Self { keeper, ..self }
    }

    /// The same, whose conflict records stay when it is removed.
    #[must_use]
    pub(crate) fn keeping_conflicts(self, keeps_conflicts: bool) -> Self {
        Self {
            keeps_conflicts,
            ..self
        }
    }

    /// The same, which reproduces the actions of foreign keys that the source does not log, and stops at keys of which it cannot.
    #[must_use]
    pub fn cascading(mut self, scope: CascadeScope) -> Self {
        self.cascades = Some(scope);
        self
    }

    /// The same, which keeps to what users decided.
    #[must_use]
    pub fn after(self, interventions: UserInterventions) -> Self {
        Self {
            interventions,
            ..self
        }
    }

    /// The same, which finds out what change the destination refuses, and keeps its key in this SQL.
    #[must_use]
    pub fn diagnosing(self, dialect: Option<Arc<dyn SqlDialect>>) -> Self {
        Self { dialect, ..self }
    }

    /// The same, which stops at TRUNCATE of these tables and applies that of others. `None`: the source does not tell TRUNCATE
    /// from other DDL.
    #[must_use]
    pub fn truncating(mut self, tables: Option<Vec<TableName>>) -> Self {
        self.truncation = tables.map(|tables| Arc::new(Truncation::new(tables, &self.settings)));
        self
    }

    /// Has the checkpoint of every claim checked.
    pub(crate) fn guarded(mut self, guard: Arc<DestinationGuard>) -> Self {
        self.guard = Some(guard);
        self
    }

    /// Tells in its progress what the source leaves out.
    pub fn leaving_out(self, left_out: Option<Arc<FilterCounters>>) -> Self {
        Self { left_out, ..self }
    }

    /// Tells in its progress how many transactions of the other direction its source has left out.
    pub fn counting_loops(self, loops: LoopCount) -> Self {
        Self {
            loops: Some(loops),
            ..self
        }
    }

    /// What of the other direction was left out, behind a comma; empty if that is nothing.
    fn loop_words(&self) -> String {
        match self.loops.as_ref().map(|count| count()) {
            None | Some(0) => String::new(),
            Some(n) => format!(", {} of the other direction left out", counted(n, "transaction")),
        }
    }

    fn statistics(&self, context: &Context) -> &Arc<ApplyStatistics> {
        self.statistics
            .get_or_init(|| Arc::new(ApplyStatistics::of(context.id.to_string())))
    }

    /// Publishes the counts per table, if they have changed.
    fn publish_counts(&self, context: &Context, published: &mut u64) {
        let statistics = self.statistics(context);
        let commits = statistics.commits();
        if std::mem::replace(published, commits) == commits {
            return;
        }
        let tables = statistics.tables().into_iter().map(|(name, counts)| TableCounts {
            database: name.database,
            table: name.table,
            inserts: counts.inserts,
            updates: counts.updates,
            deletes: counts.deletes,
            ..TableCounts::default()
        });
        let tables = Arc::new(tables.collect());
        context
            .progress
            .update(|p| (p.tables, p.commits) = (tables, commits));
    }

    /// Publishes progress until dropped.
    async fn follow(
        &self,
        context: &Context,
        progress: watch::Receiver<ApplyProgress>,
        counters: Arc<ProgressCounters>,
        (marks, link): (Arc<PositionIndex>, Arc<CurrentLogHandle>),
        (list, tables): (Option<&TableList>, Option<&TableCoordinator>),
        caught_up: &mut bool,
    ) -> Result<(), Failure> {
        let (mut tick, mut published) = (tokio::time::interval(TICK), 0);
        // A switchover waits for the first lag of its reverse project while writes are stopped.
        let (mut first_lag, mut awaits_lag) = (progress.clone(), !*caught_up);
        loop {
            let lag_is_known = async { first_lag.wait_for(|p| p.source_time_us.is_some()).await.is_ok() };
            tokio::select! {
                _ = tick.tick() => {}
                _ = lag_is_known, if awaits_lag => awaits_lag = false,
            }
            self.publish_counts(context, &mut published);
            let now = progress.borrow().clone();
            let done = counters.read();
            let committed = now.committed();
            let Some(watermark) = now.watermark else { continue };
            let lag_ms = now
                .source_time_us
                .map(|t| u64::try_from(context.clock.now_ms().saturating_sub(t / 1_000)).unwrap_or_default());
            // A later run begins where the destination says, not where this one has come in memory.
            let of_copies = tables.and_then(TableCoordinator::needs_log_after);
            let needed = now.durable.map(|durable| match &of_copies {
                Some(earlier) if *earlier < durable.position => earlier.clone(),
                _ => durable.position,
            });
            if let Some((log_id, seq)) = needed.and_then(|needed| marks.passed(&needed)) {
                link.needs_from(log_id, seq).await?;
            }
            let has_work =
                (now.transactions_in_flight > 0 || now.streaming) && !list.is_some_and(TableList::in_ddl);
            // A transaction that is larger than memory advances while it is read.
            let streamed = if now.streaming { marks.batches() } else { 0 };
            context.progress.update(|p| {
                p.work = has_work.then_some(watermark.applied.wrapping_add(streamed));
                p.rows = done.rows;
                p.bytes = done.bytes;
                p.objects = done.transactions;
                let is_behind = |lag_ms: Option<u64>| lag_ms.is_some_and(|lag| lag > crate::BEHIND_MS);
                if is_behind(lag_ms) != is_behind(p.lag_ms) {
                    p.lag_crossed_at_ms = context.clock.now_ms();
                }
                p.lag_ms = lag_ms;
                p.source_time_ms = now.source_time_us.map_or(p.source_time_ms, |t| t / 1_000);
                p.writing_ms += now.busy_lanes.max(now.streaming.into()) as u64 * TICK.as_millis() as u64;
                p.position = watermark.position.to_string();
                p.detail = format!(
                    "{} in flight, lanes: {}, {}{}{}{}",
                    counted(now.transactions_in_flight, "transaction"),
                    now.lanes,
                    link.place(),
                    left_out_words(self.left_out.as_deref()),
                    self.loop_words(),
                    tables.map(TableCoordinator::describe).unwrap_or_default()
                );
                p.applied = Some(watermark.position.clone());
                p.committed = committed;
            });
            let within = lag_ms.is_some_and(|lag| u128::from(lag) <= self.settings.caught_up.as_millis());
            if within && !*caught_up {
                context.reporter.facts(ReportedFact::CaughtUp).await?;
                context.log.info(format!("caught up at {}", watermark.position));
                *caught_up = true;
            }
        }
    }
}

/// What was left out, behind a comma; empty if that is nothing.
pub(super) fn left_out_words(left_out: Option<&FilterCounters>) -> String {
    match left_out.map(|l| l.read().words()) {
        Some(words) if !words.is_empty() => format!(", {words}"),
        _ => String::new(),
    }
}

/// Tells the metadata what is durable at the destination, at once and then now and then, until dropped.
///
/// Each note is at or before the checkpoint of any later claim, so a Store that begins there misses
/// nothing. Without one it begins at the project's start, which is right, too. No note is made while a copy needs the log.
async fn note_applied(
    context: &Context,
    first: Position,
    progress: watch::Receiver<ApplyProgress>,
    pause: Duration,
) -> Result<(), Failure> {
    let mut noted = None;
    let mut durable = first;
    loop {
        if noted.as_ref() != Some(&durable) && !context.progress.read().0.holds_log {
            match context
                .reporter
                .facts(ReportedFact::Applied(durable.clone()))
                .await
            {
                Ok(()) => noted = Some(durable.clone()),
                // The next note says more.
                Err(failure) if failure.is_transient() => {
                    tracing::debug!(component = %context.id, "not noted yet: {failure}");
                }
                Err(failure) => return Err(failure),
            }
        }
        tokio::time::sleep(pause).await;
        if let Some(now) = progress.borrow().durable.clone() {
            durable = now.position;
        }
    }
}

fn table_map(pairs: &[TablePair], follows: bool) -> Arc<TableMap> {
    let tables = TableMap::new(pairs.iter().map(|p| p.source.clone()).collect());
    Arc::new(if follows {
        tables.following_definitions()
    } else {
        tables
    })
}

/// What one run of the engine is given.
struct Round {
    pairs: Arc<Vec<TablePair>>,
    claim: Arc<dyn Claim>,
    checkpoint: ApplyCheckpoint,
}

impl IncrSync {
    fn token(context: &Context) -> ClaimToken {
        ClaimToken {
            component: context.id.clone(),
            epoch: context.epoch,
        }
    }

    async fn claim(&self, context: &Context, pairs: Arc<Vec<TablePair>>) -> Result<Round, Failure> {
        let options = SinkOptions {
            tables: pairs.clone(),
            lanes: self.settings.config.lanes,
            conflicts: self.settings.conflicts.clone(),
        };
        context.progress.advance();
        let claim = self.sink.claim(Self::token(context), options).await?;
        if let Some(states) = &self.table_states {
            states.renew(context, claim.clone());
        }
        let restart = match &self.guard {
            Some(guard) => Box::pin(guard.admit(context, &*claim)).await?,
            None => None,
        };
        let start = restart.as_ref().unwrap_or(&self.settings.start);
        let mut checkpoint = resume_or_initialize(&*claim, start).await?;
        if checkpoint.watermark.position.ends_polling_cycle() {
            Box::pin(numbering::end_at_cycle(context, &*claim, &mut checkpoint)).await?;
        }
        if self.settings.source_awaits_apply {
            // These numbers may name other transactions by now.
            checkpoint.above = AppliedSet::default();
        }
        for number in &self.interventions.skipped {
            if !checkpoint.contains(*number) {
                context.log.warn(format!("transaction {number} is skipped"));
                checkpoint.above.insert(*number);
            }
        }
        context.progress.update(|p| p.work = None);
        context.log.info(format!(
            "claimed as {}.{}; continuing after transaction {} at {}",
            context.epoch,
            claim.number(),
            checkpoint.watermark.applied,
            checkpoint.watermark.position
        ));
        Ok(Round {
            pairs,
            claim,
            checkpoint,
        })
    }

    /// Where it stands, if it has settled there.
    ///
    /// The checkpoint is that of a claim, so no earlier owner adds to it; without transactions above the watermark it is
    /// one position of the log. Before the end of full import the copied rows are ahead of it, so it is not where they stand.
    fn settled<'c>(&self, settle: &SettleTarget, checkpoint: &'c ApplyCheckpoint) -> Option<&'c Position> {
        let at = &checkpoint.watermark.position;
        let far_enough = settle.behind.as_ref().is_none_or(|behind| at >= behind);
        let replays = !settle.is_log_end && self.safe_until().is_some_and(|end| *at < end);
        (checkpoint.above.is_empty() && far_enough && !replays).then_some(at)
    }

    /// Changes up to here may be at the destination already.
    fn safe_until(&self) -> Option<Position> {
        let replayed = || self.table_states.as_ref()?.replay_end();
        self.settings.safe_until.clone().or_else(replayed)
    }

    fn plan(&self, pairs: Arc<Vec<TablePair>>, stop_at: Option<Position>) -> SyncPlan {
        let tables = TableMap::new(pairs.iter().map(|p| p.source.clone()).collect());
        let skip_until: BTreeMap<u32, Position> = self
            .settings
            .snapshots
            .iter()
            .filter_map(|(name, position)| tables.find(name).map(|i| (i, position.clone())))
            .collect();
        let mut always_safe = self.settings.always_safe.among(&tables);
        let damaged = self
            .table_states
            .iter()
            .flat_map(|states| states.awaiting_repair());
        always_safe.extend(damaged.filter_map(|name| tables.find(&name)));
        SyncPlan {
            tables: pairs,
            foreign_keys: Vec::new(),
            skip_until,
            safe_until: self.safe_until(),
            always_safe,
            stop_at,
        }
    }

    fn feed(
        &self,
        context: &Context,
        tables: Arc<TableMap>,
        marks: Arc<PositionIndex>,
        link: Arc<CurrentLogHandle>,
    ) -> LogEventSource {
        LogEventSource {
            log_registry: self.log_registry.clone(),
            project: self
                .settings
                .log_project
                .clone()
                .unwrap_or_else(|| context.id.project().clone()),
            reader: context.id.project().clone(),
            source: self.source.clone(),
            tables,
            marks,
            link,
            log: context.log.clone(),
        }
    }

    /// Applies until the engine ends.
    async fn round(
        &self,
        context: &Context,
        synchronizer: &Synchronizer,
        round: Round,
        definitions: &SchemaOrigin,
        (coordinator, drain): (Option<&TableCoordinator>, &CancellationToken),
        caught_up: &mut bool,
    ) -> Result<Option<SyncEnd>, Failure> {
        let list = match definitions {
            SchemaOrigin::Replicated(_, list) => Some(&**list),
            SchemaOrigin::Catalog | SchemaOrigin::Manual(_) => None,
        };
        let tables = table_map(&round.pairs, definitions.tracks_ddl() || self.follows_catalog);
        let marks = Arc::new(PositionIndex::default());
        let link = Arc::new(CurrentLogHandle::default());
        let log = self.feed(context, tables.clone(), Arc::default(), Arc::default());
        let numbered = Box::pin(numbering::check(&round.checkpoint, &*self.source, &log));
        match context.cancel.run_until_cancelled(numbered).await {
            Some(checked) => checked?,
            None => return Ok(None),
        }
        let feed = self.feed(context, tables, marks.clone(), link.clone());
        let feed: Box<dyn oms_apply::EventSource> = match &self.table_states {
            Some(states) => states.watching_cascades(feed),
            None => Box::new(feed),
        };
        let progress = synchronizer.progress();
        let first = round.checkpoint.watermark.position.clone();
        let pause = match self.settings.source_awaits_apply {
            true => NOTE_AWAITED,
            false => NOTE_APPLIED,
        };
        let note = note_applied(context, first, progress.clone(), pause);
        let attend = async {
            match coordinator {
                Some(coordinator) => coordinator.attend(synchronizer.progress(), drain).await,
                None => std::future::pending().await,
            }
        };
        let follow = self.follow(
            context,
            progress,
            synchronizer.counters(),
            (marks, link),
            (list, coordinator),
            caught_up,
        );
        let claim = match &self.table_states {
            Some(states) => states.skipping_bad_values(round.claim, round.pairs),
            None => round.claim,
        };
        tokio::select! {
            end = synchronizer.run(&*claim, &*feed, round.checkpoint, &context.cancel) => end.map(Some),
            failed = follow => failed.map(|()| None),
            failed = note => failed.map(|()| None),
            failed = attend => failed.map(|()| None),
        }
    }
}

impl IncrSync {
    async fn synchronize_across_upgrade(&self, context: &Context) -> Result<RunCompletion, Failure> {
        // A history that began in memory is stored as soon as the cluster is upgraded.
        if let Some(history) = self
            .history
            .as_ref()
            .filter(|h| h.reader.is_some() && self.follow.is_none() && !h.is_stored.now())
        {
            let upgraded = async {
                while !history.is_stored.now() {
                    tokio::time::sleep(TICK).await;
                }
            };
            tokio::select! {
                end = Box::pin(self.synchronize(context)) => return end,
                () = upgraded => {}
            }
        }
        self.synchronize(context).await
    }
}

#[async_trait]
impl Behavior for IncrSync {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let watching = async {
            match &self.new_tables {
                Some(new_tables) => new_tables.run(context).await,
                None => std::future::pending().await,
            }
        };
        let keeping = async {
            match &self.keeper {
                Some(keeper) => keeper.run(context).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            end = Box::pin(self.synchronize_across_upgrade(context)) => end,
            never = watching => match never {},
            never = keeping => match never {},
        }
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        let tables: Vec<TableName> = self
            .settings
            .tables
            .iter()
            .map(|m| m.destination.clone())
            .collect();
        if let Some(states) = &self.table_states {
            Box::pin(states.remove(context)).await?;
        }
        self.sink.drop_lookup_indexes(&tables).await?;
        match self.keeps_conflicts {
            true => self.sink.forget_except_conflicts(&context.id).await,
            false => self.sink.forget(&context.id).await,
        }
    }

    fn keeps(&self, context: &Context) -> String {
        self.sink.keeps(&context.id)
    }
}
