//! Incremental synchronization: applies the change log to the destination.

mod apply_loop;
mod apply_run;
mod catalog_tables;
mod catch_up;
mod claim;
mod conflict_alerts;
mod conflicts;
mod copies;
mod ddl;
mod destination_log;
mod generated_keys;
pub(crate) mod kept_objects;
mod kept_orphans;
mod lost_changes;
mod numbering;
pub(super) mod progress;
mod recovery;
mod schema_origin;
pub(crate) mod settings;
mod settle;
mod tables;
mod topology;
pub(crate) mod truncation;

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use oms_apply::{ApplyStatistics, CascadeScope, FailureMemory};
use oms_connector::ColumnChanges;
use oms_core::{Failure, LoopFilter, Position, Sink, Source, SqlDialect, TableMap, TableName, TablePair};
use oms_plan::{DdlPolicy, ProjectRole};
use oms_transform::{FilterCounters, MergedSource};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

pub use self::settings::{IncrSyncSettings, SettleTarget, UserInterventions};
pub use self::{conflict_alerts::CONFLICT_ALERT_MS, topology::HISTORY_SPILL_DIR};
pub(crate) use self::{generated_keys::GeneratedKeyCheck, topology::ProjectTopology};
use self::{kept_objects::ObjectKeeper, truncation::Truncation};
use crate::{
    Behavior, Context, LiveOption, RunCompletion,
    change_log::{
        continuity::find_reset,
        log_feed::{LogEventSource, PositionIndex},
        log_registry::LogRegistry,
        resuming_reader::CurrentLogHandle,
    },
    definitions::{HistorySettings, new_tables::NewTableWatch, settings::DdlReplicationSettings},
    destination::DestinationGuard,
    table_sync::TableSync,
};

/// Applies a project's changes. Runs until it is stopped.
///
/// Every run claims the destination before it reads the checkpoint, so that transactions left in flight by an earlier
/// run can no longer commit.
pub struct IncrSync {
    pub(crate) source: Arc<dyn Source>,
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) log_registry: Arc<LogRegistry>,
    pub(crate) settings: IncrSyncSettings,
    pub(crate) role: ProjectRole,
    pub(crate) schema: SchemaTracking,
    pub(crate) recovery: Recovery,
    pub(crate) counters: SyncCounters,
    pub(crate) cascades: CascadeScope,
    /// `None` if single tables cannot be copied.
    pub(crate) table_sync: Option<Arc<TableSync>>,
    /// `None` if nothing can replicate back to the source.
    pub(crate) topology: Option<Arc<ProjectTopology>>,
    /// `None` if there can be no emergency cut-over.
    pub(crate) keeper: Option<ObjectKeeper>,
    pub(crate) guard: Option<Arc<DestinationGuard>>,
}

/// The means by which schema changes are noticed and followed.
#[derive(Default)]
pub(crate) struct SchemaTracking {
    pub(crate) policy: DdlPolicy,
    /// Without a history, definitions must not change.
    pub(crate) history: Option<Arc<HistorySettings>>,
    /// Set under [`DdlPolicy::FollowLog`].
    pub(crate) replication: Option<DdlReplicationSettings>,
    /// The catalog of a source that logs no DDL.
    pub(crate) columns: Option<Arc<dyn ColumnChanges>>,
    /// Under [`DdlPolicy::FollowCatalog`]: the source, if it merges tables.
    pub(crate) merged: Option<MergedSource>,
    /// Set if the source logs TRUNCATE as a change of rows.
    pub(crate) truncation: Option<Arc<Truncation>>,
    pub(crate) new_tables: Option<NewTableWatch>,
}

/// The means by which a project gets past errors.
#[derive(Default)]
pub(crate) struct Recovery {
    pub(crate) interventions: UserInterventions,
    /// Formats the key of a refused change; `None` if the change cannot be identified.
    pub(crate) dialect: Option<Arc<dyn SqlDialect>>,
    /// Whether all tables are repaired after a gap in the log.
    pub(crate) reconciles: Option<LiveOption<bool>>,
    pub(crate) failure_memory: FailureMemory,
    /// The state of conflict resolution, kept for the restart after a transient error.
    pub(crate) resolution: Mutex<conflicts::ConflictResolution>,
}

/// The counters that accumulate over all runs.
#[derive(Default)]
pub(crate) struct SyncCounters {
    pub(crate) left_out: Option<Arc<FilterCounters>>,
    pub(crate) loops: Option<LoopFilter>,
    pub(crate) statistics: OnceLock<Arc<ApplyStatistics>>,
    /// When the counts of all tables were last published, and when the applied position was last noted.
    pub(crate) published_at: Mutex<Option<Instant>>,
    pub(crate) noted_at: Mutex<Option<Instant>>,
}

impl IncrSync {
    /// Applies the changes of fixed tables from the project's log, which the registry has or finds on another node.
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
            role: ProjectRole::Standalone,
            schema: SchemaTracking::default(),
            recovery: Recovery::default(),
            counters: SyncCounters::default(),
            cascades: CascadeScope::default(),
            table_sync: None,
            topology: None,
            keeper: None,
            guard: None,
        }
    }

    fn follows_catalog(&self) -> bool {
        self.schema.policy == DdlPolicy::FollowCatalog
    }

    /// The change log, decoded for these tables.
    fn feed(
        &self,
        context: &Context,
        tables: Arc<TableMap>,
        positions: Arc<PositionIndex>,
        current_log: Arc<CurrentLogHandle>,
    ) -> LogEventSource {
        let own_project = context.id.project();
        let log_project = self.settings.log_project.as_ref().unwrap_or(own_project);

        LogEventSource {
            log_registry: self.log_registry.clone(),
            project: log_project.clone(),
            reader: own_project.clone(),
            source: self.source.clone(),
            tables,
            positions,
            current_log,
            log: context.log.clone(),
        }
    }

    /// The change log with all DDL and no rows.
    fn ddl_log(&self, context: &Context) -> LogEventSource {
        let no_tables = Arc::new(TableMap::default().following_definitions());
        self.feed(context, no_tables, Arc::default(), Arc::default())
    }

    /// Watches the source for new tables, if the project does that, until dropped.
    async fn watch_new_tables(&self, context: &Context) -> ! {
        match &self.schema.new_tables {
            Some(new_tables) => new_tables.run(context).await,
            None => std::future::pending().await,
        }
    }

    /// Saves the source's objects for an emergency cut-over, if there can be one, until dropped.
    async fn keep_objects(&self, context: &Context) -> ! {
        let Some(keeper) = &self.keeper else {
            std::future::pending().await
        };

        let never_notified = Notify::new();
        let schema_changed = match &self.table_sync {
            Some(table_sync) => &table_sync.history.schema_changed,
            None => &never_notified,
        };
        keeper.run(context, schema_changed).await
    }

    /// Replaces a permanent failure by the reset of the source's log, if there was one. Positions of a log that was reset
    /// cause other errors, whose remedies would delete rows.
    async fn check_for_log_reset(&self, failure: Failure, committed: &Position) -> Failure {
        if failure.is_transient() || failure.is_fenced() {
            return failure;
        }
        find_reset(&*self.source, committed).await.unwrap_or(failure)
    }
}

#[async_trait]
impl Behavior for IncrSync {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let end = tokio::select! {
            end = Box::pin(self.synchronize(context)) => end,
            never = self.watch_new_tables(context) => match never {},
            never = self.keep_objects(context) => match never {},
        };

        let committed = context.progress.read().0.committed;
        match (end, committed) {
            (Err(failure), Some(at)) => Err(self.check_for_log_reset(failure, &at.watermark.position).await),
            (end, _) => end,
        }
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        if let Some(table_sync) = &self.table_sync {
            Box::pin(table_sync.remove(context)).await?;
        }

        let mappings = &self.settings.tables;
        let tables: Vec<TableName> = mappings.iter().map(|table| table.destination.clone()).collect();
        self.sink.drop_lookup_indexes(&tables).await?;

        if self.role == ProjectRole::Link {
            self.sink.forget_except_conflicts(&context.id).await
        } else {
            self.sink.forget(&context.id).await
        }
    }

    fn keeps(&self, context: &Context) -> String {
        self.sink.keeps(&context.id)
    }
}

/// The source's tables, numbered in the order of the pairs.
fn table_map(pairs: &[TablePair]) -> TableMap {
    TableMap::new(pairs.iter().map(|pair| pair.source.clone()).collect())
}
