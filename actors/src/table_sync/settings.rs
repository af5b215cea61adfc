//! The project's connections and options for copying single tables.

use std::{collections::BTreeSet, sync::Arc};

use oms_apply::{CascadeScope, FailureMemory, ReselectScope, SyncConfig, extended_safe_mode};
use oms_connector::{ColumnChanges, Route, TableRebuilder};
use oms_copy::{ImportConfig, ImportTuning, SnapshotResume};
use oms_core::{
    Claim, ClaimToken, ComponentId, ComponentKind, ConflictRules, Epoch, Failure, Position, ProjectId,
    Shards, Sink, SinkOptions, Source, SqlDialect, TableMap, TableName, TablePair, codes,
};
use oms_plan::{NewTables, ProjectPlan, RemovalMessages, RouteRefusal, server_id};
use oms_proto::meta::ProjectRecord;
use oms_verify::ReadRateLimit;

use super::state::selection::TableSelection;
use crate::{
    Context, LiveOption, Metadata,
    change_log::{log_feed::LogEventSource, log_registry::LogRegistry},
};

/// Opens the source with its present definitions and the project's filters, merging nothing. Each copy needs its own: a standby is only as
/// recent as the primary was when the first reader was opened. Given a position, a source that supports it shows its rows as of then.
pub(crate) type CopySourceFactory =
    Box<dyn Fn(Option<&Position>) -> Result<Arc<dyn Source>, Failure> + Send + Sync>;

/// The connections and options for copying single tables.
pub(crate) struct TableSyncSettings {
    pub(crate) metadata: Metadata,
    pub(crate) project: ProjectId,
    pub(crate) plan: ProjectPlan,
    /// The name under which copy sets claim the destination.
    pub(crate) claimant: ComponentId,
    pub(crate) log_registry: Arc<LogRegistry>,
    /// The project whose change log it reads.
    pub(crate) log_project: ProjectId,
    pub(crate) source: CopySourceFactory,
    /// `None` unless the source logs no DDL.
    pub(crate) catalog: Option<Arc<dyn ColumnChanges>>,
    /// The sink of the main stream.
    pub(crate) sink: Arc<dyn Sink>,
    /// The sink that copy sets claim, as the `claimant`.
    pub(crate) copy_sink: Arc<dyn Sink>,
    /// The sink for repairs if the destination is a queue.
    pub(crate) topics: Option<Arc<oms_publish::TopicSink>>,
    /// `None` for a queue.
    pub(crate) route: Option<Arc<dyn Route>>,
    /// `None` if the destination's tables cannot be replaced.
    pub(crate) rebuilder: Option<Arc<dyn TableRebuilder>>,
    pub(crate) import: ImportConfig,
    pub(crate) resume: SnapshotResume,
    pub(crate) tuning: LiveOption<ImportTuning>,
    /// Limits the reads of a comparison.
    pub(crate) read_limit: LiveOption<ReadRateLimit>,
    pub(crate) shards: Option<Arc<dyn Shards>>,
    /// Names the source and destination servers. A shard may be built before or after a failover, and works only with the same ones.
    pub(crate) servers: String,
    /// Rows may be read from a standby.
    pub(crate) may_lag: bool,
    pub(crate) apply: SyncConfig,
    /// Shared by successive catch-up workers.
    pub(crate) failure_memory: FailureMemory,
    pub(crate) cascades: CascadeScope,
    /// The source and the destination are the same database product.
    pub(crate) is_same_product: bool,
    pub(crate) always_safe: SafeModeTables,
    pub(crate) conflicts: Option<ConflictRules>,
    /// The first changes may be in the destination's tables already (`incremental.start_at`).
    pub(crate) replays_onto_backup: bool,
    /// Several tables may have one destination.
    pub(crate) merges: bool,
    /// An error of one table parks it.
    pub(crate) parks: bool,
    /// A change with a value that the destination cannot hold is skipped, and its key is written in this SQL.
    pub(crate) skips_bad_values: Option<Arc<dyn SqlDialect>>,
    /// The most bytes that are rebuilt without asking, or why none are.
    pub(crate) automatic_rebuild: Result<u64, RouteRefusal>,
    /// Tables with a filter or a choice of columns. These name columns, so after a change they may no longer hide what they should.
    pub(crate) filtered: BTreeSet<TableName>,
    /// The tables that are sent to a queue again unasked, unless a statement may have renamed something.
    pub(crate) resendable: BTreeSet<TableName>,
    /// To a queue: the messages that its format has for an emptied table.
    pub(crate) removals: RemovalMessages,
    /// `None` unless DDL is replicated.
    pub(crate) new_tables: Option<NewTables>,
}

impl TableSyncSettings {
    /// Reads this node's copy of the project's record.
    pub(crate) fn with_project<T>(&self, read: impl FnOnce(&ProjectRecord) -> T) -> Result<T, Failure> {
        let state = self.metadata.state()?;
        let record = state.project(self.project.as_str());
        record
            .map(read)
            .ok_or_else(|| Failure::new(codes::apply::FENCED, "the project was deleted"))
    }

    /// The selection as this node's copy of the project's record has it now.
    pub(super) fn selection(&self) -> Result<TableSelection<'_>, Failure> {
        self.with_project(|project| {
            TableSelection::from_project(project, self.new_tables.as_ref(), self.merges)
        })
    }

    /// Asks the source where its log ends now.
    pub(super) async fn source_log_end(&self) -> Result<Position, Failure> {
        let source = (self.source)(None)?;
        source.current_position().await
    }

    pub(crate) fn token(&self, epoch: Epoch) -> ClaimToken {
        ClaimToken {
            component: self.claimant.clone(),
            epoch,
        }
    }

    /// Claims the destination for a copy set.
    pub(crate) async fn claim(
        &self,
        epoch: Epoch,
        tables: Arc<Vec<TablePair>>,
        lanes: u32,
    ) -> Result<Arc<dyn Claim>, Failure> {
        self.copy_sink
            .claim(self.token(epoch), SinkOptions { tables, lanes })
            .await
    }

    /// The project's change log, decoded for these tables.
    pub(crate) fn change_log(
        &self,
        context: &Context,
        source: Arc<dyn Source>,
        tables: Arc<TableMap>,
    ) -> LogEventSource {
        LogEventSource {
            log_registry: self.log_registry.clone(),
            project: self.log_project.clone(),
            reader: self.project.clone(),
            source,
            tables,
            positions: Arc::default(),
            current_log: Arc::default(),
            log: context.log.clone(),
        }
    }

    /// The end of safe mode, with the extensions of the main stream and of copy sets.
    pub(crate) async fn safe_until(
        &self,
        mut planned: Option<Position>,
    ) -> Result<Option<Position>, Failure> {
        if self.apply.reselect != ReselectScope::Tables {
            return Ok(planned);
        }

        let main_stream = ComponentId::new(self.project.clone(), ComponentKind::IncrSync);
        for writer in [&main_stream, &self.claimant] {
            let Some(records) = self.sink.records(writer) else {
                continue;
            };
            let extended = extended_safe_mode(&*records).await?;
            if extended > planned {
                planned = extended;
            }
        }
        Ok(planned)
    }

    /// Whether the destination is a queue.
    pub(crate) fn publishes(&self) -> bool {
        self.sink.announces()
    }

    pub(crate) fn rebuilder(&self) -> Result<&dyn TableRebuilder, Failure> {
        let message = "tables of this destination cannot be replaced; alter the table there and recopy it";
        self.rebuilder
            .as_deref()
            .ok_or_else(|| Failure::new(codes::apply::TABLE_NOT_STREAMING, message))
    }
}

/// The name under which copies claim the destination, so that they have their own checkpoint and chunk checkpoints. It belongs to
/// the project's replication topology, so that loop prevention and a switchover recognize these writes.
pub fn copy_component(project: &ProjectId) -> Result<ComponentId, Failure> {
    let own = format!("t{:06x}", server_id(project.as_str()) & 0xff_ffff);
    let project = project.reverse(&own).or_else(|_| ProjectId::from_suffix(&own));
    let project = project.map_err(|e| Failure::new(codes::apply::INTERNAL, e.to_string()))?;
    Ok(ComponentId::new(project, ComponentKind::IncrSync))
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
    /// The tables' indexes in the map.
    pub(crate) fn among(&self, tables: &TableMap) -> BTreeSet<u32> {
        match self {
            Self::All => (0..).zip(tables.iter()).map(|(index, _)| index).collect(),
            Self::Listed(names) => names.iter().filter_map(|name| tables.find(name)).collect(),
        }
    }
}
