//! Replicates DDL statements to the destination, each exactly once.

mod detached;
mod fallback;
mod in_group;
mod pairing;
mod reading;
mod resolution;
mod rewind;
mod steps;
mod taken_names;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::BoxFuture;
use oms_apply::{AfterDdl, EventSource};
use oms_connector::DdlPorts;
use oms_core::{Failure, LoggedDdl, Position, Sink, TableName, TableSchema, Watermark, codes, counted};
use oms_schema::{DdlStatement, StatementContext, TableDefinition};
use oms_transform::MergedSource;
use parking_lot::Mutex;

use super::{
    baseline::refreshed,
    destination_index::DestinationIndex,
    entry::{DdlDecision, DdlEntry, EntryState},
    group::GroupLink,
    history::SchemaHistory,
    history_state::{HistoryPlacement, HistoryState, is_under_way, without_phase},
    replicated_tables::ReplicatedTables,
    selection::FollowedSelection,
    settings::StartRows,
    table_fallback::TableFallback,
    verdict::{DdlPlanner, DdlVerdict, is_about, shortened},
};
use crate::ComponentLog;

/// Converts a schema derived from DDL to the form in which the source reports that table.
pub(crate) type SchemaNormalizer =
    Arc<dyn Fn(TableSchema) -> BoxFuture<'static, Result<TableSchema, Failure>> + Send + Sync>;

/// The dependencies of a [`DdlReplicator`].
pub(crate) struct DdlReplicatorDeps {
    pub(crate) ports: Arc<dyn DdlPorts>,
    /// Normalizes a schema derived from DDL to the form that the source reports.
    pub(crate) seen: SchemaNormalizer,
    pub(crate) sink: Arc<dyn Sink>,
    /// `None` if the project merges no tables.
    pub(crate) merged: Option<MergedSource>,
    pub(crate) selection: FollowedSelection,
    pub(crate) decisions: Vec<DdlDecision>,
    pub(crate) start_rows: StartRows,
    /// `None` if single tables cannot be copied.
    pub(crate) table_states: Option<Arc<dyn TableFallback>>,
    /// `None` unless the project is a link of a replication group.
    pub(crate) group: Option<Arc<GroupLink>>,
    pub(crate) log: Arc<ComponentLog>,
}

/// Replicates the source's DDL and records it in the schema history.
pub(crate) struct DdlReplicator {
    deps: DdlReplicatorDeps,
    planner: DdlPlanner,
    pub(crate) history: Arc<SchemaHistory>,
    /// Locked before the history's state.
    tables: Mutex<ReplicatedTables>,
}

impl DdlReplicator {
    /// Loads the schema history, and finishes the statement that an earlier owner left in progress.
    ///
    /// If no history is stored yet, the source's definitions are read now, and `log` is read from the checkpoint up to the
    /// position at which they were read. A statement about a selected table in that range has the table rebuilt, or stops the
    /// project.
    ///
    /// # Errors
    /// `OMS-APPLY-0011`, `-0012`, `-0013`, and those of both servers.
    pub(crate) async fn open(
        deps: DdlReplicatorDeps,
        history: Arc<SchemaHistory>,
        log: &dyn EventSource,
        checkpoint: &Watermark,
    ) -> Result<Self, Failure> {
        let from = &checkpoint.position;
        let stored = history.stored();
        if stored.as_ref().is_some_and(|state| state.is_ahead_of(checkpoint)) {
            let message = format!("they hold DDL after the destination's checkpoint, {from}");
            return Err(Failure::new(codes::apply::DDL_STATE_DAMAGED, message));
        }

        let planner = new_planner(&deps, stored.as_ref()).await?;
        let mut state = match stored {
            Some(state) => state,
            None => begin_history(&deps, &planner, &history, log, from).await?,
        };
        save_server_settings(&planner, &history, &mut state).await?;

        // A statement in progress was judged with the tables that had joined at its own position.
        let in_progress = state.last.clone().filter(is_under_way);
        let position = in_progress.as_ref().map_or(from, |entry| &entry.position);
        state.stand_at(position, &deps.selection.joined)?;
        *history.state.lock() = state;

        let replicator = Self {
            deps,
            planner,
            history,
            tables: Mutex::default(),
        };
        replicator.note_detached();
        if let Some(entry) = in_progress {
            replicator.resume(entry).await?;
        }
        Ok(replicator)
    }

    /// Continues with a statement that an earlier owner left in progress.
    async fn resume(&self, mut entry: DdlEntry) -> Result<(), Failure> {
        if self.is_about_removed(&entry) {
            "its tables were removed from the project, or are copied again".clone_into(&mut entry.outcome);
            return self.close(entry, EntryState::Passed).await;
        }

        self.deps.log.info(format!(
            "going on with statement {} at step {} of {}",
            entry.number,
            entry.done + 1,
            entry.steps.len()
        ));
        self.resolve(entry, None).await
    }

    /// Whether a statement is only about tables that are no longer selected.
    fn is_about_removed(&self, entry: &DdlEntry) -> bool {
        let names_tables = entry
            .parse()
            .is_ok_and(|statement| !statement.objects().is_empty());
        names_tables && self.verdict_for_entry(entry).concerned.is_empty()
    }

    /// Resumes after a position, with the tables that have joined up to it. Returns the position at which the next ones join;
    /// until then they are not among [`DdlReplicator::pairs`].
    ///
    /// # Errors
    /// Those of reading the definitions that the history lacks, from the source and from `log`, which is applied up to `from`.
    pub(crate) async fn stand_at(
        &self,
        at: &Position,
        log: &dyn EventSource,
        from: &Position,
    ) -> Result<Option<Position>, Failure> {
        self.note_detached();
        let (joining, mut unknown) = {
            let mut state = self.history.state.lock();
            state.stand_at(at, &self.deps.selection.joined)?;
            let joining = state.pending_joins(&self.deps.selection.joined);
            (joining, state.snapshot.unknown.clone())
        };

        if !joining.is_empty() || !unknown.is_empty() {
            let mut state = self.history.state.lock().clone();
            unknown.extend(joining.keys().cloned());
            state.admit_joined(joining);
            reading::complete(&self.deps, &mut state, unknown, log, from).await?;
            self.history.save(state).await?;
        }

        Ok(self.next_join())
    }

    /// The earliest position at which a waiting table joins.
    fn next_join(&self) -> Option<Position> {
        let state = self.history.state.lock();
        let mut next: Option<&Position> = None;
        for position in state.waiting.values() {
            if next.is_none_or(|earliest| position < earliest) {
                next = Some(position);
            }
        }
        next.cloned()
    }

    /// Selected tables that are not replicated yet.
    pub(crate) fn waiting(&self) -> BTreeSet<TableName> {
        let state = self.history.state.lock();
        state
            .waiting
            .keys()
            .chain(&state.snapshot.unknown)
            .chain(&state.detached)
            .cloned()
            .collect()
    }

    /// As [`oms_core::Source::logs_cascades`].
    pub(crate) fn logs_cascades(&self) -> bool {
        self.planner.facts.logs_cascades
    }

    /// The destinations of the tables among `names` that are replicated now.
    pub(super) fn tables_among(&self, names: &BTreeSet<TableName>) -> BTreeMap<TableName, TableName> {
        self.history
            .state
            .lock()
            .tables_among(&self.deps.selection, names.iter().cloned())
    }

    /// The tables that have begun or ceased to be replicated since the last call.
    pub(super) fn take_added_or_removed(&self) -> Result<BTreeSet<TableName>, Failure> {
        Ok(self.present_tables()?.take_added_or_removed())
    }

    /// The destination's databases in which a statement may be executed.
    fn destinations(&self) -> BTreeSet<String> {
        let state = self.history.state.lock();
        let selection = &self.deps.selection;
        let tracked = state
            .tracker()
            .database_names()
            .filter_map(|name| selection.database(name));
        tracked
            .chain(selection.destinations().into_iter().map(str::to_owned))
            .collect()
    }

    /// Closes an entry in the history, and logs that unless nothing was to be done.
    async fn close(&self, entry: DdlEntry, state: EntryState) -> Result<(), Failure> {
        if state != EntryState::Passed {
            let result = if state == EntryState::Skipped {
                "skipped"
            } else {
                "done"
            };
            let statement = shortened(&entry.statement);
            self.deps
                .log
                .info(format!("statement {} is {result}: {statement}", entry.number));
        }
        self.history.close(entry, state).await
    }

    /// Stops the project before the statement.
    async fn wait(&self, mut entry: DdlEntry, code: &str, reason: String) -> Failure {
        entry.state = EntryState::Waiting;
        entry.error_code = code.to_owned();
        entry.outcome.clone_from(&reason);
        if let Err(failure) = self.history.keep(&entry).await {
            return failure;
        }

        let message = format!(
            "statement {} of the source, ending at {}: {}: {code} {reason}",
            entry.number,
            entry.position,
            shortened(&entry.statement)
        );
        Failure::new(codes::apply::DDL_UNDECIDED, message).at_position(&entry.position)
    }

    fn verdict_for_entry(&self, entry: &DdlEntry) -> DdlVerdict {
        let ddl = entry.logged().logged;
        self.planner
            .verdict_for(&self.history.state.lock(), &ddl, &entry.context)
    }

    /// A copy of the history's state as it would be if the entry were closed in this way.
    fn history_after(&self, entry: &DdlEntry, closed_as: EntryState) -> Result<HistoryState, Failure> {
        let mut after = self.history.state.lock().clone();
        after.advance(DdlEntry {
            state: closed_as,
            ..entry.clone()
        })?;
        Ok(after)
    }

    /// A table's schema in a state of the history, with the source's default collations.
    fn schema_in(&self, state: &HistoryState, name: &TableName) -> Result<Option<Arc<TableSchema>>, Failure> {
        state.shape(name, &|charset| {
            self.planner.facts.traits.default_collation(charset)
        })
    }

    /// Adds to a statement's context what the source knows about its time zone. The context is stored with the entry, so that
    /// the statement has the same meaning when the history is read again.
    async fn with_time_zone(
        &self,
        ddl: &LoggedDdl,
        mut context: StatementContext,
    ) -> Result<StatementContext, Failure> {
        if let Some(zone) = context.time_zone.clone()
            && zone != oms_core::DdlContext::UNKNOWN_ZONE
            && let Ok(statement) = DdlStatement::parse(without_phase(&ddl.statement), &context)
        {
            let facts = self.deps.ports.time_zone(&zone, &statement.local_times()).await?;
            facts.complete(&mut context);
        }
        Ok(context)
    }

    /// As [`oms_apply::DdlHandler::concerns`].
    pub(crate) fn concerns(&self, ddl: &LoggedDdl) -> bool {
        let state = self.history.state.lock();
        let place = state.place(&ddl.position, ddl.context.in_transaction);
        // An open statement may have stopped the project before DDL replication was turned on.
        matches!(place, Ok(HistoryPlacement::Open)) || self.planner.concerns(state.tracker(), ddl)
    }

    /// As [`oms_apply::DdlHandler::on_ddl`].
    pub(crate) async fn on_ddl(&self, ddl: &LoggedDdl, checkpoint: &Watermark) -> Result<AfterDdl, Failure> {
        let place = self
            .history
            .state
            .lock()
            .place(&ddl.position, ddl.context.in_transaction)?;
        if place == HistoryPlacement::Closed {
            return Ok(AfterDdl::Continue);
        }
        if place == HistoryPlacement::New && self.is_in_first_definitions(ddl)? {
            Box::pin(self.announce_early(ddl)).await?;
            return Ok(AfterDdl::Continue);
        }

        let entry = self.entry_for(ddl, checkpoint).await?;
        let statement = entry.parse();
        let truncates = matches!(statement, Ok(DdlStatement::TruncateTable { .. }));
        let verdict = self.verdict_for_logged(ddl, &entry, truncates).await?;
        let concerned = verdict.concerned.clone();

        let before = self.history.state.lock().tracker().clone();
        self.resolve(entry, Some(verdict)).await?;
        if let Ok(statement) = &statement {
            Box::pin(self.keep_baselines(statement, &before)).await?;
        }

        self.note_changed(&concerned, truncates)
    }

    /// Whether the definitions that were read first show the statement's effect already.
    fn is_in_first_definitions(&self, ddl: &LoggedDdl) -> Result<bool, Failure> {
        let state = self.history.state.lock();
        if !state.is_early(ddl)? {
            return Ok(false);
        }

        // The statements about tables that were created meanwhile are replayed.
        let statement = DdlStatement::parse(without_phase(&ddl.statement), &self.planner.context(ddl));
        Ok(statement.is_ok_and(|statement| !is_about(&statement, &state.snapshot.born)))
    }

    /// The entry of a statement that is not closed: the open one, or a new one.
    async fn entry_for(&self, ddl: &LoggedDdl, checkpoint: &Watermark) -> Result<DdlEntry, Failure> {
        let context = self.with_time_zone(ddl, self.planner.context(ddl)).await?;
        if let Some(open) = self.history.open_entry() {
            return Ok(DdlEntry {
                context,
                forgotten: Vec::new(),
                manual: None,
                ..open
            });
        }

        let number = self.history.state.lock().next_number();
        Ok(DdlEntry::new(
            number,
            ddl,
            context,
            Some(checkpoint),
            self.history.clock.now_ms(),
        ))
    }

    /// Judges a statement of the log. Reverse replication takes the destination's own definitions into account.
    async fn verdict_for_logged(
        &self,
        ddl: &LoggedDdl,
        entry: &DdlEntry,
        truncates: bool,
    ) -> Result<DdlVerdict, Failure> {
        let originals = if self.deps.selection.is_reverse && !truncates {
            self.read_originals(entry).await?
        } else {
            BTreeMap::new()
        };

        let mut state = self.history.state.lock();
        state.originals = originals;
        let verdict = self.planner.verdict_for(&state, ddl, &entry.context);
        state.originals.clear();
        Ok(verdict)
    }

    /// The destination's definitions of a statement's tables and of their databases.
    async fn read_originals(
        &self,
        entry: &DdlEntry,
    ) -> Result<BTreeMap<TableName, TableDefinition>, Failure> {
        let mut originals = BTreeMap::new();
        for (_, to) in self.concerned(entry) {
            for name in [TableName::new(&to.database, ""), to] {
                if let Some(definition) = self.deps.ports.definition(&name).await? {
                    originals.insert(name, definition);
                }
            }
        }
        Ok(originals)
    }

    /// Notes which tables the last statement may have changed at the destination, and says whether the run must end.
    fn note_changed(&self, concerned: &BTreeSet<TableName>, truncates: bool) -> Result<AfterDdl, Failure> {
        let mut tables = self.present_tables()?;
        let state = self.history.state.lock();
        let last = state.last.as_ref();

        let was_executed = last.is_none_or(|last| last.state != EntryState::Passed);
        if last.is_none_or(|last| last.decided_at_ms != 0) {
            // The user's own statements may be about any table.
            tables.outdate_all();
        } else {
            tables.outdate(concerned);
        }

        let may_have_redefined = was_executed && !truncates && !concerned.is_empty();
        if tables.is_redefined() || may_have_redefined {
            return Ok(AfterDdl::Redefined);
        }
        Ok(AfterDdl::Continue)
    }
}

/// Asks both servers for their settings, with the stored ones as a fallback.
async fn new_planner(deps: &DdlReplicatorDeps, stored: Option<&HistoryState>) -> Result<DdlPlanner, Failure> {
    let stored_traits = stored.and_then(|state| state.snapshot.queue_traits.clone());
    let destination = refreshed(stored_traits, deps.ports.destination()).await?;

    let mut options = deps.ports.options();
    options.renames.lower_case = destination.lower_case_names;

    let stored_facts = stored.and_then(|state| state.snapshot.facts.clone());
    let facts = refreshed(stored_facts, deps.ports.facts()).await?;

    let destinations = DestinationIndex::new(deps.selection.clone(), destination.lower_case_names);
    Ok(DdlPlanner {
        facts,
        destinations: Mutex::new(destinations),
        destination,
        options,
        selection: deps.selection.clone(),
        announces: deps.sink.announces(),
    })
}

/// Reads the source's definitions for the first time, and stores them as the beginning of the history.
async fn begin_history(
    deps: &DdlReplicatorDeps,
    planner: &DdlPlanner,
    history: &SchemaHistory,
    log: &dyn EventSource,
    from: &Position,
) -> Result<HistoryState, Failure> {
    let snapshot = reading::first(deps, planner, log, from).await?;
    history.begin(snapshot.clone()).await?;

    let tables = counted(snapshot.tracker.tables().count(), "table");
    deps.log
        .info(format!("DDL of {tables} is replicated from {from}"));
    Ok(HistoryState::new(snapshot))
}

/// Stores the settings of the source and of a queue, if they differ from the stored ones.
async fn save_server_settings(
    planner: &DdlPlanner,
    history: &SchemaHistory,
    state: &mut HistoryState,
) -> Result<(), Failure> {
    let facts = Some(planner.facts.clone());
    let queue_traits = planner.announces.then(|| planner.destination.clone());
    if state.snapshot.facts == facts && state.snapshot.queue_traits == queue_traits {
        return Ok(());
    }

    state.snapshot.facts = facts;
    state.snapshot.queue_traits = queue_traits;
    history.save(state.clone()).await
}
