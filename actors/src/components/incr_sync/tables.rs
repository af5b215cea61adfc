//! Loads the tables of each apply run, with the definitions that are valid at its start position.

use std::{collections::BTreeSet, sync::Arc};

use oms_apply::EventSource as _;
use oms_core::{
    Failure, LogEvent, Position, RecordReader, TableMap, TableName, TableNameMapping, TablePair, Watermark,
    codes,
};
use oms_transform::MergedTables;

use super::{IncrSync, table_map};
use crate::{
    Context,
    change_log::log_feed::LogEventSource,
    definitions::{
        CatalogTables, DdlReplicator, DdlReplicatorDeps, HistorySettings, SchemaHistory, StopPolicy,
        StopPolicyDeps, TableList, manual_ddl::ManualDdl, settings::DdlReplicationSettings,
    },
    pairs::load_pairs,
    table_sync::TableCoordinator,
};

/// Bytes of rows that are read at a time.
const BATCH_BYTES: usize = 1 << 20;

/// The origin of table definitions.
#[derive(Clone)]
pub(super) enum SchemaOrigin {
    /// The source's catalog: its log has no DDL, and describes its rows itself.
    Catalog,
    /// The schema history under `incremental.ddl: stop`.
    Manual(Arc<StopPolicy>),
    /// The schema history under `incremental.ddl: follow`.
    Replicated(Arc<DdlReplicator>, Arc<TableList>),
}

impl SchemaOrigin {
    /// The history that tracks the definitions.
    pub(super) fn history(&self) -> Option<&SchemaHistory> {
        match self {
            Self::Catalog => None,
            Self::Manual(policy) => Some(&policy.history),
            Self::Replicated(follower, _) => Some(&follower.history),
        }
    }

    /// Whether decoders must give the DDL of all tables.
    pub(super) fn tracks_ddl(&self) -> bool {
        !matches!(self, Self::Catalog)
    }
}

/// The start of the next run.
pub(super) struct RunStart {
    /// All rows up to here are applied. Only heartbeats lie between the checkpoint and this.
    pub(super) at: Position,
    pub(super) checkpoint: Watermark,
}

/// The tables of a run.
pub(super) struct RunTables {
    pub(super) pairs: Arc<Vec<TablePair>>,
    /// The position at which they change without DDL.
    pub(super) until: Option<Position>,
    /// Definitions to store once the run has claimed.
    pub(super) unsaved: Option<CatalogTables>,
}

/// The earliest of positions of one log.
fn earliest(positions: impl IntoIterator<Item = Position>) -> Option<Position> {
    positions.into_iter().reduce(|a, b| if b < a { b } else { a })
}

impl IncrSync {
    fn records(&self, context: &Context) -> Result<Arc<dyn RecordReader>, Failure> {
        let message = "this destination keeps no records, which the schema history needs";
        self.sink
            .records(&context.id)
            .ok_or_else(|| Failure::new(codes::apply::INTERNAL, message))
    }

    /// The log with all DDL and no rows.
    pub(super) fn ddl_log(&self, context: &Context) -> LogEventSource {
        let nothing = Arc::new(TableMap::default().following_definitions());
        self.feed(context, nothing, Arc::default(), Arc::default())
    }

    pub(super) fn detached(&self) -> BTreeSet<TableName> {
        self.table_states
            .as_ref()
            .map(|states| states.detached())
            .unwrap_or_default()
    }

    /// The project's tables. Without DDL in the log, the metadata records which were added and removed, and lists all that are merged.
    pub(super) fn listed_tables(&self) -> Result<Vec<TableNameMapping>, Failure> {
        match self.table_states.as_ref().filter(|_| self.follows_catalog()) {
            Some(states) => states.listed_tables(),
            None => Ok(self.settings.tables.clone()),
        }
    }

    /// Opens the table states and the schema history under a claim without tables, so that no earlier owner adds to it or to the checkpoint.
    pub(super) async fn open_definitions(
        &self,
        context: &Context,
        stops: &Arc<ManualDdl>,
        coordinator: &mut Option<TableCoordinator>,
    ) -> Result<(SchemaOrigin, RunStart), Failure> {
        let mut claimed = None;
        if let Some(states) = self.table_states.clone().filter(|_| coordinator.is_none()) {
            claimed = Some(self.claim(context, Arc::default()).await?);
            *coordinator = Some(Box::pin(TableCoordinator::open(states, context)).await?);
            self.renew_topics().await?;
            self.restore_topics().await?;
        }
        let start = |checkpoint: Watermark| RunStart {
            at: checkpoint.position.clone(),
            checkpoint,
        };
        let Some((settings, reader)) = self
            .schema
            .history
            .as_ref()
            .and_then(|h| Some((h.clone(), h.reader.clone()?)))
        else {
            let first = || Watermark {
                applied: 0,
                position: self.settings.start.clone(),
            };
            let applied = self.sink.applied(&context.id).await?;
            return Ok((
                SchemaOrigin::Catalog,
                start(applied.map_or_else(first, |c| c.watermark)),
            ));
        };
        let round = match claimed {
            Some(round) => round,
            None => self.claim(context, Arc::default()).await?,
        };
        let checkpoint = round.checkpoint.watermark;
        let history = Arc::new(
            SchemaHistory::open(
                self.records(context)?,
                round.claim,
                context.clock.clone(),
                &checkpoint.position,
            )
            .await?,
        );
        let parts = StopPolicyDeps {
            settings,
            reader,
            sink: self.sink.clone(),

            stops: stops.clone(),
            context: context.clone(),
        };
        let follows = self.schema.follow.is_some();
        let manual = match follows && !self.recovery.interventions.follows_late {
            true => None,
            false => StopPolicy::open(parts, history.clone(), &checkpoint, follows).await?,
        };
        let definitions = match (manual, &self.schema.follow) {
            (Some(history), _) => SchemaOrigin::Manual(Arc::new(history)),
            (None, Some(follow)) => self.replicate(context, follow, history, &checkpoint).await?,
            (None, None) => return Err(Failure::new(codes::apply::INTERNAL, "there is no schema history")),
        };
        Ok((definitions, start(checkpoint)))
    }

    async fn replicate(
        &self,
        context: &Context,
        follow: &DdlReplicationSettings,
        history: Arc<SchemaHistory>,
        checkpoint: &Watermark,
    ) -> Result<SchemaOrigin, Failure> {
        let source = self.source.clone();
        let parts = DdlReplicatorDeps {
            ports: follow.ports.clone(),
            seen: Arc::new(move |table| source.seen(table)),
            sink: self.sink.clone(),

            merged: follow.merged.clone(),
            selection: follow.selection.clone(),
            decisions: follow.decisions.clone(),
            start_rows: follow.start_rows.clone(),
            table_states: self.table_states.clone().map(|states| states as _),
            group: follow.group.clone(),

            log: context.log.clone(),
        };
        let follower = Arc::new(
            Box::pin(DdlReplicator::open(
                parts,
                history,
                &self.ddl_log(context),
                checkpoint,
            ))
            .await?,
        );
        if let Some(history) = &self.schema.history {
            history.source.set_logs_cascades(follower.logs_cascades());
        }
        let listed = self
            .schema
            .history
            .as_ref()
            .map_or(&self.settings.tables, |history| &history.tables);
        let list = TableList::new(follower.clone(), context.reporter.clone(), listed);
        Ok(SchemaOrigin::Replicated(follower, Arc::new(list)))
    }

    /// The tables of the next run. DDL replication that was turned on late begins here as soon as it can.
    pub(super) async fn run_tables(
        &self,
        context: &Context,
        definitions: &mut SchemaOrigin,
        start: &RunStart,
    ) -> Result<RunTables, Failure> {
        let (log, from) = (self.ddl_log(context), &start.checkpoint.position);
        if let SchemaOrigin::Manual(history) = definitions {
            let detached = self.detached();
            let waiting = history
                .stand_at(&start.at, &log, &start.checkpoint, &detached)
                .await?;
            let mut tables = self.settings.tables.clone();
            tables.retain(|table| !waiting.contains_key(&table.source) && !detached.contains(&table.source));
            let pairs = self.pair_recorded(history, &tables).await?;
            match &self.schema.follow {
                Some(follow) if history.hand_over(follow, &log, from).await? => {
                    *definitions = self
                        .replicate(context, follow, history.history.clone(), &start.checkpoint)
                        .await?;
                }
                _ => {
                    return Ok(RunTables {
                        pairs,
                        until: earliest(waiting.into_values()),
                        unsaved: None,
                    });
                }
            }
        }
        let (until, pairs) = match (&*definitions, &self.schema.history) {
            (SchemaOrigin::Replicated(follower, _), _) => (
                follower.stand_at(&start.at, &log, from).await?,
                Box::pin(follower.pairs_at(&log, from)).await?,
            ),
            (_, Some(history)) => loop {
                if let Some(tables) = Box::pin(self.catalog_tables(context, history, start)).await? {
                    return Ok(tables);
                }
            },
            (_, None) => (None, self.pair(&self.settings.tables).await?),
        };
        Ok(RunTables {
            pairs,
            until,
            unsaved: None,
        })
    }

    async fn pair(&self, tables: &[TableNameMapping]) -> Result<Arc<Vec<TablePair>>, Failure> {
        load_pairs(&*self.source, &*self.sink, tables).await
    }

    /// Pairs the history's definitions. The user may have applied later statements already, or some merged tables may not have
    /// their statement yet: that does no harm unless such a table has rows before it.
    async fn pair_recorded(
        &self,
        history: &StopPolicy,
        tables: &[TableNameMapping],
    ) -> Result<Arc<Vec<TablePair>>, Failure> {
        let failure = match self.pair(tables).await {
            Err(failure) if !failure.is_transient() => failure,
            paired => return paired,
        };
        let Ok(changed) = history.changed_since().await else {
            return Err(failure);
        };
        let members = self
            .schema
            .history
            .as_ref()
            .map(|history| history.tables.as_slice())
            .unwrap_or_default();
        for member in members {
            if let Some(present) = changed.get(&member.source)
                && let Some(table) = tables
                    .iter()
                    .find(|table| table.destination == member.destination)
                && let Err(misfit) = self.pair(std::slice::from_ref(table)).await
            {
                history.refuse_rows(&member.source, present.clone(), &misfit);
            }
        }
        self.pair(tables)
            .await
            .map_err(|other| if other.is_transient() { other } else { failure })
    }

    /// The tables of a log that names or checksums the columns of its rows, so that a decoder notices a wrong definition. The
    /// stored definitions serve while the source is unreachable, and for rows with a column that was dropped since. `None`: a schema
    /// change was followed, and the tables must be read again.
    async fn catalog_tables(
        &self,
        context: &Context,
        history: &HistorySettings,
        start: &RunStart,
    ) -> Result<Option<RunTables>, Failure> {
        let (mut waiting, detached) = (history.joined.clone(), self.detached());
        waiting.retain(|_, joins| start.at < *joins);
        let is_present = |table: &&TableNameMapping| {
            !waiting.contains_key(&table.source) && !detached.contains(&table.source)
        };
        let mut tables: Vec<TableNameMapping> =
            self.listed_tables()?.iter().filter(is_present).cloned().collect();
        let members = if self.follows_catalog() {
            &tables
        } else {
            &history.tables
        };
        let names: Vec<TableName> = members
            .iter()
            .filter(is_present)
            .map(|table| table.source.clone())
            .collect();
        let mut until = earliest(waiting.into_values());
        if let Some(source) = &self.schema.merged {
            let merged = MergedTables::of(tables.iter().map(|table| (&table.source, &table.destination)));
            tables.retain(|table| !merged.is_hidden(&table.source));
            source.regroup(merged);
        }

        let stored = CatalogTables::load(&*self.records(context)?).await?;
        let present = CatalogTables::read(&history.source, &names).await;
        // Changes are looked for after the definitions are read: a later one shows in the log.
        if !present.as_ref().is_err_and(Failure::is_transient) && Box::pin(self.follow_catalog()).await? {
            return Ok(None);
        }
        let is_needed = |stored: &&CatalogTables| match &present {
            // Earlier rows may need the other changes in place, which come together with the dropped column.
            Ok(_) if self.follows_catalog() && !self.settings.publishes => false,
            Ok(present) => present.lacks_columns_of(stored),
            Err(failure) => failure.is_transient(),
        };
        if let Some(stored) = stored.as_ref().filter(is_needed) {
            stored.install(&history.source);
            match (self.pair(&tables).await, &present) {
                (Ok(pairs), Err(failure)) => {
                    context
                        .log
                        .warn(format!("going on with the stored definitions: {failure}"));
                    return Ok(Some(RunTables {
                        pairs,
                        until,
                        unsaved: None,
                    }));
                }
                (Ok(pairs), Ok(_)) => {
                    if let Some(end) = self
                        .last_fitting(context, &pairs, &start.checkpoint.position)
                        .await?
                    {
                        return Ok(Some(RunTables {
                            pairs,
                            until: earliest(until.into_iter().chain([end])),
                            unsaved: None,
                        }));
                    }
                }
                (Err(failure), _) if failure.is_transient() => return Err(failure),
                (Err(_), _) => {}
            }
        }
        if let Some(states) = &self.table_states {
            if Box::pin(states.alter_in_place(&start.at, self.safe_until())).await? {
                return Ok(None);
            }
            until = earliest(until.into_iter().chain(states.alteration_position()));
        }
        let pairing = async {
            let present = present?;
            present.install(&history.source);
            Ok(RunTables {
                pairs: self.pair(&tables).await?,
                until,
                unsaved: stored
                    .is_none_or(|stored| !stored.has_schemas_of(&present))
                    .then_some(present),
            })
        };
        match pairing.await {
            // A table may have changed since the catalog was compared.
            Err(_) if self.follows_catalog() && Box::pin(self.follow_catalog()).await? => Ok(None),
            Err(failure) => Err(Box::pin(self.cause_of(failure, &tables)).await),
            Ok(paired) => Ok(Some(paired)),
        }
    }

    /// The cause of definitions that do not fit. To the destination a renamed column looks like a missing one, and the log shows
    /// the renaming only to a run that has begun.
    pub(super) async fn cause_of(&self, failure: Failure, tables: &[TableNameMapping]) -> Failure {
        let Some(columns) = self.schema.columns.as_deref().filter(|_| !failure.is_transient()) else {
            return failure;
        };
        let names: Vec<_> = tables.iter().map(|table| table.source.clone()).collect();
        match columns.redefined(&names).await {
            Ok(Some((table, how))) => {
                Failure::new(codes::apply::DDL_NOT_FOLLOWED, format!("{table} {how}")).of_table(&table)
            }
            Err(unasked) if unasked.is_transient() => unasked,
            Ok(None) | Err(_) => failure,
        }
    }

    /// [`crate::table_sync::TableStates::follow_catalog`], if there are table states.
    pub(super) async fn follow_catalog(&self) -> Result<bool, Failure> {
        match &self.table_states {
            Some(states) => states.follow_catalog().await,
            None => Ok(false),
        }
    }

    /// The end of the last transaction after `from` that these definitions can decode.
    async fn last_fitting(
        &self,
        context: &Context,
        pairs: &[TablePair],
        from: &Position,
    ) -> Result<Option<Position>, Failure> {
        let (end, mut last) = (self.source.current_position().await?, None);
        let log = self.feed(context, table_map(pairs, false), Arc::default(), Arc::default());
        // Any other failure is met again by the run.
        let Ok(mut feed) = log.open(from).await else {
            return Ok(None);
        };
        while let Ok(Some(events)) = feed.next(BATCH_BYTES).await {
            for event in events {
                match event {
                    LogEvent::Commit { position, .. } if position <= end => last = Some(position),
                    LogEvent::Commit { position, .. } | LogEvent::Heartbeat { position, .. }
                        if position >= end =>
                    {
                        return Ok(last);
                    }
                    _ => {}
                }
            }
        }
        Ok(last)
    }
}
