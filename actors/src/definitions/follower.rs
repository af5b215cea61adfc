//! Replicates DDL statements to the destination, each exactly once.

mod detached;
mod fallback;
mod in_group;
mod pairing;
mod reading;
mod rewind;
mod steps;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_apply::{AfterDdl, EventSource};
use oms_connector::{DdlPorts, SchemaEffect};
use oms_core::{Failure, LoggedDdl, Position, Sink, TableName, TableSchema, Watermark, codes, counted};
use oms_plan::DdlPolicy;
use oms_schema::{DdlStatement, DdlStep, StatementContext, TableDefinition};
use oms_transform::MergedSource;
use parking_lot::Mutex;

use super::{
    baseline::refreshed,
    decision::{Decision, Permissions, decide},
    destination_index::DestinationIndex,
    entry::{DdlDecision, DdlEntry, EntryState},
    followed::{HistoryPlacement, HistoryState, is_under_way, without_phase},
    group::GroupLink,
    history::SchemaHistory,
    replicated_tables::ReplicatedTables,
    selection::FollowedSelection,
    settings::StartRows,
    table_fallback::TableFallback,
    verdict::{DdlAction, DdlPlanner, DdlVerdict, is_about, shortened, unusable_key},
};
use crate::ComponentLog;

/// Converts a schema derived from DDL to the form in which the source reports that table.
pub(crate) type SchemaNormalizer = Arc<dyn Fn(TableSchema) -> Result<TableSchema, Failure> + Send + Sync>;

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
    parts: DdlReplicatorDeps,
    judge: DdlPlanner,
    pub(crate) history: Arc<SchemaHistory>,
    /// Locked before the history's state.
    tables: Mutex<ReplicatedTables>,
}

impl DdlReplicator {
    /// Finds out where the definitions stand, and finishes what an earlier owner left under way.
    ///
    /// Where nothing is recorded yet, definitions are read from the source now, and `log` is read from the checkpoint up to the
    /// place at which they were read: a statement about a selected table in between has it rebuilt, or stops.
    ///
    /// # Errors
    /// `OMS-APPLY-0011`, `-0012`, `-0013`, and those of both servers.
    pub(crate) async fn open(
        parts: DdlReplicatorDeps,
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
        let known = stored.as_ref().map(|state| &state.snapshot);
        let destination = refreshed(
            known.and_then(|s| s.queue_traits.clone()),
            parts.ports.destination(),
        )
        .await?;
        let mut options = parts.ports.options();
        options.renames.lower_case = destination.lower_case_names;
        let judge = DdlPlanner {
            facts: refreshed(known.and_then(|s| s.facts.clone()), parts.ports.facts()).await?,
            destinations: Mutex::new(DestinationIndex::new(
                parts.selection.clone(),
                destination.lower_case_names,
            )),
            destination,
            options,
            selection: parts.selection.clone(),
            announces: parts.sink.announces(),
        };
        let mut state = match stored {
            Some(state) => state,
            None => {
                let snapshot = reading::first(&parts, &judge, log, from).await?;
                history.begin(snapshot.clone()).await?;
                parts.log.info(format!(
                    "DDL of {} is replicated from {from}",
                    counted(snapshot.tracker.tables().count(), "table")
                ));
                HistoryState::new(snapshot)
            }
        };
        let (facts, traits) = (
            Some(judge.facts.clone()),
            judge.announces.then(|| judge.destination.clone()),
        );
        if state.snapshot.facts != facts || state.snapshot.queue_traits != traits {
            (state.snapshot.facts, state.snapshot.queue_traits) = (facts, traits);
            history.save(state.clone()).await?;
        }
        // A statement that is under way was judged where it stands.
        let open = state.last.clone().filter(is_under_way);
        state.stand_at(
            open.as_ref().map_or(from, |entry| &entry.position),
            &parts.selection.joined,
        )?;
        *history.state.lock() = state;
        let follower = Self {
            parts,
            judge,
            history,
            tables: Mutex::default(),
        };
        follower.note_detached();
        if let Some(mut entry) = open {
            if follower.is_about_removed(&entry) {
                "its tables were removed from the project, or are copied again"
                    .clone_into(&mut entry.outcome);
                follower.close(entry, EntryState::Passed).await?;
                return Ok(follower);
            }
            follower.parts.log.info(format!(
                "going on with statement {} at step {} of {}",
                entry.number,
                entry.done + 1,
                entry.steps.len()
            ));
            follower.resolve(entry, None).await?;
        }
        Ok(follower)
    }

    /// Whether a statement is about tables only that are no longer selected.
    fn is_about_removed(&self, entry: &DdlEntry) -> bool {
        entry
            .parse()
            .is_ok_and(|statement| !statement.objects().is_empty())
            && self.judge_entry(entry).concerned.is_empty()
    }

    /// Resumes after a position, with the tables that joined up to it. Returns where the next ones join: they are not among
    /// [`DdlReplicator::pairs`] before.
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
        let (new, mut unknown) = {
            let mut state = self.history.state.lock();
            state.stand_at(at, &self.parts.selection.joined)?;
            (
                state.pending_joins(&self.parts.selection.joined),
                state.snapshot.unknown.clone(),
            )
        };
        if !new.is_empty() || !unknown.is_empty() {
            let mut state = self.history.state.lock().clone();
            unknown.extend(new.keys().cloned());
            state.admit_joined(new);
            reading::complete(&self.parts, &mut state, unknown, log, from).await?;
            self.history.save(state).await?;
        }
        let state = self.history.state.lock();
        let mut next: Option<&Position> = None;
        for joins in state.waiting.values() {
            if next.is_none_or(|known| joins < known) {
                next = Some(joins);
            }
        }
        Ok(next.cloned())
    }

    /// Selected tables that are not followed yet.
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
        self.judge.facts.logs_cascades
    }

    /// The destinations of the tables among `names` that are replicated now.
    pub(super) fn tables_among(&self, names: &BTreeSet<TableName>) -> BTreeMap<TableName, TableName> {
        self.history
            .state
            .lock()
            .tables_among(&self.parts.selection, names.iter().cloned())
    }

    /// The tables that have begun or ceased to be replicated since the last call.
    pub(super) fn take_added_or_removed(&self) -> Result<BTreeSet<TableName>, Failure> {
        Ok(self.present_tables()?.take_added_or_removed())
    }

    /// The destination's databases in which a statement may be executed.
    fn destinations(&self) -> BTreeSet<String> {
        let (state, selection) = (self.history.state.lock(), &self.parts.selection);
        let tracked = state
            .tracker()
            .database_names()
            .filter_map(|name| selection.database(name));
        tracked
            .chain(selection.destinations().into_iter().map(str::to_owned))
            .collect()
    }

    async fn close(&self, entry: DdlEntry, state: EntryState) -> Result<(), Failure> {
        if state != EntryState::Passed {
            self.parts.log.info(format!(
                "statement {} is {}: {}",
                entry.number,
                match state {
                    EntryState::Skipped => "skipped",
                    _ => "done",
                },
                shortened(&entry.statement)
            ));
        }
        self.history.close(entry, state).await
    }

    /// Stops the project before the statement.
    async fn wait(&self, mut entry: DdlEntry, code: &str, reason: String) -> Failure {
        entry.state = EntryState::Waiting;
        entry.error_code = code.to_owned();
        entry.outcome.clone_from(&reason);
        let failure = Failure::new(
            codes::apply::DDL_UNDECIDED,
            format!(
                "statement {} of the source, ending at {}: {}: {code} {reason}",
                entry.number,
                entry.position,
                shortened(&entry.statement)
            ),
        )
        .at_position(&entry.position);
        match self.history.keep(&entry).await {
            Ok(()) => failure,
            Err(other) => other,
        }
    }

    /// Resumes an open entry: as the user decided, or with what is left of its steps.
    async fn resolve(&self, mut entry: DdlEntry, judged: Option<DdlVerdict>) -> Result<(), Failure> {
        let decision = self
            .parts
            .decisions
            .iter()
            .filter(|d| d.number == entry.number && d.decided_at_ms > entry.decided_at_ms)
            .max_by_key(|d| d.decided_at_ms);
        if let Some(decision) = decision {
            let verdict = match judged {
                Some(verdict) => verdict,
                None => self.judge_entry(&entry),
            };
            entry.after.clear();
            entry.decided_at_ms = decision.decided_at_ms;
            entry.forgotten = verdict.forgotten;
            if decision.statements.is_empty() && entry.error_code == codes::apply::DDL_AT_OTHER_SITE.as_str()
            {
                return Box::pin(self.skip_at_other_site(entry)).await;
            }
            // The colliding tables' rows would go into another table.
            let colliding = self.judge.colliding(&self.history.state.lock(), &entry);
            entry.left_out = colliding.into_iter().map(|name| (name, Vec::new())).collect();
            if decision.statements.is_empty() {
                let lacking = self.missing_columns(&entry, &verdict.concerned).await?;
                entry.left_out.extend(lacking);
                entry.outcome = left_out_summary(&entry);
                return self.close(entry, EntryState::Skipped).await;
            }
            entry.steps = decision.statements.iter().map(|s| DdlStep::of_user(s)).collect();
            (entry.done, entry.begun) = (0, false);
            entry.outcome = "as the user wrote it".to_owned();
        } else if let Some(verdict) = judged {
            if let Some(origin) = Box::pin(self.origin(&entry, &verdict)).await? {
                return Box::pin(self.track(entry, verdict, origin)).await;
            }
            let mut permissions = Permissions::new(DdlPolicy::FollowLog, self.judge.announces);
            let (mut code, mut effect) = (
                codes::schema::CONSTRUCT_NOT_SUPPORTED.to_string(),
                SchemaEffect::Alteration,
            );
            let (steps, notes) = match verdict.verdict {
                DdlAction::Pass(why) => {
                    effect = SchemaEffect::Nothing;
                    (Vec::new(), vec![why])
                }
                DdlAction::Refuse { code: cause, reason } => {
                    (code, effect) = (cause, SchemaEffect::Definition);
                    (Vec::new(), vec![reason])
                }
                DdlAction::Execute {
                    steps,
                    notes,
                    is_inexact,
                    after,
                } => {
                    entry.after = after;
                    if let Some(reason) = self.journal_obstacle(&entry, &verdict.concerned)? {
                        return Err(Box::pin(self.wait(
                            entry,
                            codes::apply::DDL_WITHOUT_JOURNAL_KEY.as_str(),
                            reason,
                        ))
                        .await);
                    }
                    if let Some(states) = self.parts.table_states.as_ref().filter(|_| is_inexact)
                        && states.rebuild_obstacle(&verdict.concerned).await?.is_none()
                    {
                        (effect, permissions.may_rebuild) = (SchemaEffect::Values, true);
                    }
                    (steps, notes)
                }
            };
            match decide(effect, permissions) {
                Decision::Skip => {
                    (entry.forgotten, entry.outcome) = (verdict.forgotten, notes.concat());
                    if !self.detached_concerned(&entry).is_empty() {
                        return Box::pin(self.announce_as_logged(entry, None)).await;
                    }
                    return self.close(entry, EntryState::Passed).await;
                }
                Decision::Execute | Decision::Announce => {
                    (entry.steps, entry.notes, entry.outcome) = (steps, notes, String::new())
                }
                // The table states know what else is permitted.
                _ => return Box::pin(self.refuse(entry, &code, notes.join("; "))).await,
            }
        }
        entry.state = EntryState::Running;
        entry.error_code.clear();
        self.execute(entry).await
    }

    fn judge_entry(&self, entry: &DdlEntry) -> DdlVerdict {
        let ddl = entry.logged().logged;
        self.judge.judge(&self.history.state.lock(), &ddl, &entry.context)
    }

    /// The columns that the destination lacks in the tables that a skipped statement was about.
    async fn missing_columns(
        &self,
        entry: &DdlEntry,
        concerned: &BTreeSet<TableName>,
    ) -> Result<Vec<(TableName, Vec<String>)>, Failure> {
        if self.judge.announces {
            return Ok(Vec::new());
        }
        let mut after = self.history.state.lock().clone();
        after.advance(DdlEntry {
            state: EntryState::Skipped,
            ..entry.clone()
        })?;
        let tables = after.tables_among(&self.parts.selection, concerned.iter().cloned());
        let collation = |charset: &str| self.judge.facts.traits.default_collation(charset);
        let mut all = Vec::new();
        for (from, to) in &tables {
            let Some(shape) = after.shape(from, &collation)? else {
                continue;
            };
            let Ok(shape) = self.parts.selection.choices.seen(shape) else {
                all.push((from.clone(), Vec::new()));
                continue;
            };
            if unusable_key(&shape).is_some() || self.lacks_journal_key(&shape)? {
                all.push((from.clone(), Vec::new()));
                continue;
            }
            let found = self.parts.sink.load_tables(std::slice::from_ref(to)).await?;
            match found.into_iter().next().flatten() {
                None => all.push((from.clone(), Vec::new())),
                Some(there) => {
                    let columns = shape.columns.iter().filter(|c| c.generated.is_none());
                    let lacking: Vec<String> = columns
                        .filter(|c| there.column_index(&c.name).is_none())
                        .map(|c| c.name.clone())
                        .collect();
                    if !lacking.is_empty() {
                        all.push((from.clone(), lacking));
                    }
                }
            }
        }
        Ok(all)
    }

    /// The context of a statement with what the source says of its time zone. It is kept with the entry, so that the history
    /// means the same when it is read again.
    async fn with_time_zone(
        &self,
        ddl: &LoggedDdl,
        mut context: StatementContext,
    ) -> Result<StatementContext, Failure> {
        if let Some(zone) = context.time_zone.clone()
            && zone != oms_core::DdlContext::UNKNOWN_ZONE
            && let Ok(statement) = DdlStatement::parse(without_phase(&ddl.statement), &context)
        {
            let facts = self
                .parts
                .ports
                .time_zone(&zone, &statement.local_times())
                .await?;
            facts.complete(&mut context);
        }
        Ok(context)
    }
}

fn left_out_summary(entry: &DdlEntry) -> String {
    let mut clauses = vec!["skipped by the user".to_owned()];
    for (table, columns) in &entry.left_out {
        clauses.push(if columns.is_empty() {
            format!(
                "{table} is no longer replicated: it is not at the destination, or its filter and columns do not fit it"
            )
        } else {
            format!(
                "columns of {table} that are not at the destination: {}",
                columns.join(", ")
            )
        });
    }
    for table in &entry.forgotten {
        clauses.push(format!(
            "what {table} is like now is not known; it is no longer replicated"
        ));
    }
    clauses.join("; ")
}

impl DdlReplicator {
    /// As [`oms_apply::DdlHandler::concerns`].
    pub(crate) fn concerns(&self, ddl: &LoggedDdl) -> bool {
        let state = self.history.state.lock();
        // The statement may have stopped the project before DDL replication was turned on.
        matches!(
            state.place(&ddl.position, ddl.context.in_transaction),
            Ok(HistoryPlacement::Open)
        ) || self.judge.concerns(state.tracker(), ddl)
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
        let originals = if self.parts.selection.is_reverse && !truncates {
            self.read_originals(&entry).await?
        } else {
            BTreeMap::new()
        };
        let verdict = self.judge_with(originals, ddl, &entry.context);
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
        Ok(state.is_early(ddl)?
            && DdlStatement::parse(without_phase(&ddl.statement), &self.judge.context(ddl))
                .is_ok_and(|statement| !is_about(&statement, &state.snapshot.born)))
    }

    /// The entry of a statement that is not closed: the open one, or a new one.
    async fn entry_for(&self, ddl: &LoggedDdl, checkpoint: &Watermark) -> Result<DdlEntry, Failure> {
        let context = self.with_time_zone(ddl, self.judge.context(ddl)).await?;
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

    /// The destination's definitions of a statement's tables and of their databases.
    async fn read_originals(
        &self,
        entry: &DdlEntry,
    ) -> Result<BTreeMap<TableName, TableDefinition>, Failure> {
        let mut originals = BTreeMap::new();
        for (_, to) in self.concerned(entry) {
            for name in [TableName::new(&to.database, ""), to] {
                let definition = self.parts.ports.definition(&name).await?;
                originals.extend(definition.map(|table| (name, table)));
            }
        }
        Ok(originals)
    }

    fn judge_with(
        &self,
        originals: BTreeMap<TableName, TableDefinition>,
        ddl: &LoggedDdl,
        context: &StatementContext,
    ) -> DdlVerdict {
        let mut state = self.history.state.lock();
        state.originals = originals;
        let verdict = self.judge.judge(&state, ddl, context);
        state.originals.clear();
        verdict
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

        if tables.is_redefined() || was_executed && !truncates && !concerned.is_empty() {
            return Ok(AfterDdl::Redefined);
        }
        Ok(AfterDdl::Continue)
    }
}
