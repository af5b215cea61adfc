//! Incremental synchronization: applies the change log to the destination.

mod apply_loop;
mod apply_run;
mod catch_up;
mod conflict_alerts;
mod conflicts;
mod ddl;
mod destination_log;
pub(crate) mod kept_objects;
mod lost_changes;
mod numbering;
pub(super) mod progress;
pub(crate) mod settings;
mod tables;
mod topology;
pub(crate) mod truncation;

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use oms_apply::{ApplyStatistics, CascadeScope, FailureMemory};
use oms_connector::ColumnChanges;
use oms_core::{Failure, LoopFilter, Sink, Source, SqlDialect, TableMap, TableName, TablePair};
use oms_plan::{DdlPolicy, ProjectRole};
use oms_transform::{FilterCounters, MergedSource};
use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::settings::{IncrSyncSettings, SettleTarget, UserInterventions};
pub(crate) use self::topology::ProjectTopology;
pub use self::{conflict_alerts::CONFLICT_ALERT_MS, topology::HISTORY_SPILL_DIR};
use self::{kept_objects::ObjectKeeper, truncation::Truncation};
use crate::{
    Behavior, Context, LiveOption, RunCompletion,
    change_log::{continuity::find_reset, log_registry::LogRegistry},
    definitions::{HistorySettings, new_tables::NewTableWatch, settings::DdlReplicationSettings},
    destination::DestinationGuard,
    table_sync::TableStates,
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
    pub(crate) table_states: Option<Arc<TableStates>>,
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
    pub(crate) follow: Option<DdlReplicationSettings>,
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
    /// What the last run has left after a transient error.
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
            table_states: None,
            topology: None,
            keeper: None,
            guard: None,
        }
    }

    fn follows_catalog(&self) -> bool {
        self.schema.policy == DdlPolicy::FollowCatalog
    }
}

#[async_trait]
impl Behavior for IncrSync {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let watching = async {
            match &self.schema.new_tables {
                Some(new_tables) => new_tables.run(context).await,
                None => std::future::pending().await,
            }
        };
        let keeping = async {
            match &self.keeper {
                Some(keeper) => {
                    keeper
                        .run(
                            context,
                            self.table_states
                                .as_ref()
                                .map_or(&tokio::sync::Notify::new(), |states| &states.schema_changed),
                        )
                        .await
                }
                None => std::future::pending().await,
            }
        };
        let end = tokio::select! {
            end = Box::pin(self.synchronize(context)) => end,
            never = watching => match never {},
            never = keeping => match never {},
        };
        // Positions of a log that was reset cause other errors, whose remedies would delete rows.
        let committed = context.progress.read().0.committed;
        match (end, committed) {
            (Err(failure), Some(at)) if !failure.is_transient() && !failure.is_fenced() => {
                Err(find_reset(&*self.source, &at.watermark.position)
                    .await
                    .unwrap_or(failure))
            }
            (end, _) => end,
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
        match self.role == ProjectRole::Link {
            true => self.sink.forget_except_conflicts(&context.id).await,
            false => self.sink.forget(&context.id).await,
        }
    }

    fn keeps(&self, context: &Context) -> String {
        self.sink.keeps(&context.id)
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
