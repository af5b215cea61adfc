//! Incremental synchronization: applies the change log to the destination.

mod apply_run;
mod columns;
mod conflicts;
mod destination_log;
pub(crate) mod kept_objects;
mod lost_changes;
mod numbering;
pub(super) mod progress;
mod rounds;
pub(crate) mod settings;
mod tables;
mod topology;
pub(crate) mod truncation;

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use oms_apply::{ApplyStatistics, CascadeScope, FailureMemory};
use oms_connector::ColumnChanges;
use oms_core::{Failure, Sink, Source, SqlDialect, TableMap, TableName, TablePair};
use oms_transform::{FilterCounters, MergedSource};

pub use self::settings::{IncrSyncSettings, SettleTarget, UserInterventions};
pub use self::topology::HISTORY_SPILL_DIR;
pub(crate) use self::topology::ProjectTopology;
use self::{kept_objects::ObjectKeeper, truncation::Truncation};
use crate::definitions::settings::DdlReplicationSettings;
use crate::{
    Behavior, Context, LiveOption, RunCompletion,
    change_log::{continuity::find_reset, log_registry::LogRegistry},
    definitions::{HistorySettings, new_tables::NewTableWatch},
    destination::DestinationGuard,
    table_sync::TableStates,
};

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
    topology: Option<Arc<ProjectTopology>>,
    left_out: Option<Arc<FilterCounters>>,
    loops: Option<LoopCount>,
    reconciling: Option<LiveOption<bool>>,
    cascades: Option<CascadeScope>,
    guard: Option<Arc<DestinationGuard>>,
    truncation: Option<Arc<Truncation>>,
    failure_memory: FailureMemory,
    /// Accumulated over all runs.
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
            topology: None,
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

    /// Repairs all tables when the source has lost changes, while `wanted` is true. Otherwise it stops at the gap.
    #[must_use]
    pub(crate) fn reconciling(mut self, wanted: Option<LiveOption<bool>>) -> Self {
        self.reconciling = wanted;
        self
    }

    /// Sets the schema history, on whose source its own must be built. Without one, definitions must not change.
    #[must_use]
    pub(crate) fn with_history(mut self, history: HistorySettings) -> Self {
        self.history = Some(Arc::new(history));
        self
    }

    /// Enables DDL replication. Without it, DDL stops the project.
    #[must_use]
    pub(crate) fn following(mut self, follow: DdlReplicationSettings) -> Self {
        self.follow = Some(follow);
        self
    }

    /// Detects column changes of a source that logs no DDL. With `follows` it adds and drops columns at the destination; without, an added one
    /// stops it.
    #[must_use]
    pub fn comparing_columns(self, columns: Option<Arc<dyn ColumnChanges>>, follows: bool) -> Self {
        Self {
            columns,
            follows_columns: follows,
            ..self
        }
    }

    /// Parks, copies and rebuilds single tables. With `follows_catalog` it does so after the schema changes that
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

    /// Updates the source's merged tables before each run.
    #[must_use]
    pub(crate) fn regrouping(self, merged: Option<MergedSource>) -> Self {
        Self { merged, ..self }
    }

    /// Reports new tables that are not replicated.
    #[must_use]
    pub(crate) fn watching(self, new_tables: Option<NewTableWatch>) -> Self {
        Self { new_tables, ..self }
    }

    /// Keeps the source's counters and routines for an emergency cut-over.
    #[must_use]
    pub(crate) fn with_object_keeper(self, keeper: Option<ObjectKeeper>) -> Self {
        Self { keeper, ..self }
    }

    /// Decides conflicts by versions while the project is a link of a topology.
    #[must_use]
    pub(crate) fn in_topology(self, topology: Option<ProjectTopology>) -> Self {
        Self {
            topology: topology.map(Arc::new),
            ..self
        }
    }

    /// Keeps the conflict records when the component is removed.
    #[must_use]
    pub(crate) fn keeping_conflicts(self, keeps_conflicts: bool) -> Self {
        Self {
            keeps_conflicts,
            ..self
        }
    }

    /// Reproduces the foreign key actions that the source does not log, and stops at keys where it cannot.
    #[must_use]
    pub fn cascading(mut self, scope: CascadeScope) -> Self {
        self.cascades = Some(scope);
        self
    }

    /// Applies the user's decisions about earlier stops.
    #[must_use]
    pub fn after(self, interventions: UserInterventions) -> Self {
        Self {
            interventions,
            ..self
        }
    }

    /// Identifies the change that the destination refuses, and records its key in this dialect.
    #[must_use]
    pub fn diagnosing(self, dialect: Option<Arc<dyn SqlDialect>>) -> Self {
        Self { dialect, ..self }
    }

    /// Stops at TRUNCATE of these tables and applies that of others. `None`: the source does not distinguish TRUNCATE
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

    /// Reports the source's filter counts in its progress.
    pub fn leaving_out(self, left_out: Option<Arc<FilterCounters>>) -> Self {
        Self { left_out, ..self }
    }

    /// Reports in its progress how many transactions loop prevention has filtered out.
    pub fn counting_loops(self, loops: LoopCount) -> Self {
        Self {
            loops: Some(loops),
            ..self
        }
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
        match self.keeps_conflicts {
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
