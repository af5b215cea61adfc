//! Carries DDL statements over to the destination, each once.

mod steps;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use oms_apply::{AfterDdl, DdlHandler, EventSource};
use oms_connector::DdlPorts;
use oms_core::{
    Claim, Failure, LogEvent, LoggedDdl, Position, RecordReader, Sink, TableName, TablePair, TableSchema,
    Watermark, codes,
};
use oms_schema::{DdlStatement, Flavor, StatementContext};
use parking_lot::Mutex;

use super::{
    archive::{Archive, Snapshot},
    destination_tables::DestinationTables,
    entry::{DdlDecision, DdlEntry, EntryState, EntryStep},
    followed::{Followed, Place, is_before, is_under_way, without_phase},
    selection::FollowedSelection,
    verdict::{DdlVerdict, Judge, Verdict, is_about, shortened, unusable_key},
};
use crate::{Clock, ComponentLog, components::plural::counted};

/// Statements behind the saved definitions after which they are saved anew.
const SAVE_AFTER: u64 = 64;

/// How a source shows a table of a definition that did not come from it.
pub(crate) type Seen = Arc<dyn Fn(TableSchema) -> Result<TableSchema, Failure> + Send + Sync>;

/// What a follower works with.
pub(crate) struct Parts {
    pub(crate) ports: Arc<dyn DdlPorts>,
    /// How the source shows a table that its log defines.
    pub(crate) seen: Seen,
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) records: Arc<dyn RecordReader>,
    pub(crate) selection: FollowedSelection,
    pub(crate) decisions: Vec<DdlDecision>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) log: Arc<ComponentLog>,
}

/// A followed table as a run has it: its names at the source and at the destination, and all of its columns.
type Shape = (TableName, TableName, Arc<TableSchema>);

/// Follows the definitions of the source.
pub(crate) struct Follower {
    parts: Parts,
    judge: Judge,
    /// Under the present claim.
    claim: Mutex<Arc<dyn Claim>>,
    state: Mutex<Followed>,
    /// The tables of the present run.
    shapes: Mutex<Vec<Shape>>,
    found: DestinationTables,
}

impl Follower {
    /// Finds out where the definitions stand, and finishes what an earlier owner left under way.
    ///
    /// Where nothing is recorded yet, definitions are read from the source now, and `log` is read from `from` up to the
    /// place at which they were read: a statement about a selected table in between stops.
    ///
    /// # Errors
    /// `OMS-APPLY-0011`, `-0012`, `-0013`, and those of both servers.
    pub(crate) async fn open(
        parts: Parts,
        claim: Arc<dyn Claim>,
        log: &dyn EventSource,
        from: &Position,
    ) -> Result<Self, Failure> {
        let destination = parts.ports.destination().await?;
        let mut options = parts.ports.options();
        options.renames.lower_case = destination.lower_case_names;
        let judge = Judge {
            facts: parts.ports.facts().await?,
            destination,
            options,
            selection: parts.selection.clone(),
            announces: parts.sink.announces(),
        };
        let archive = Archive::new(parts.records.clone(), claim.record_writer()?);
        let snapshot = match archive.load().await? {
            Some(snapshot) => snapshot,
            None => {
                let snapshot = first(&parts, &judge, log, from).await?;
                archive.save(&snapshot).await?;
                parts.log.info(format!(
                    "DDL of {} is replicated from {from}",
                    counted(snapshot.tracker.tables().count(), "table")
                ));
                snapshot
            }
        };
        let mut state = Followed::new(snapshot);
        // With the last statement that is in them: the log may begin in front of it, and it is known by its place.
        for entry in archive.behind(state.snapshot.number.saturating_sub(1)).await? {
            state.advance(entry)?;
        }
        // A statement that is under way was judged where it stands.
        let open = state.last.clone().filter(is_under_way);
        state.stand_at(
            open.as_ref().map_or(from, |entry| &entry.position),
            &parts.selection,
        )?;
        let follower = Self {
            parts,
            judge,
            claim: Mutex::new(claim),
            state: Mutex::new(state),
            shapes: Mutex::default(),
            found: DestinationTables::default(),
        };
        if let Some(mut entry) = open {
            if follower.is_about_removed(&entry) {
                "its tables were removed from the project".clone_into(&mut entry.outcome);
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
        DdlStatement::parse(without_phase(&entry.statement), &entry.context)
            .is_ok_and(|statement| !statement.objects().is_empty())
            && self.judge_entry(entry).concerned.is_empty()
    }

    /// Goes on behind a place, with the tables that joined up to it. Gives where the next ones join: they are not among
    /// [`Follower::tables`] before.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0004` for a table that joined and whose definition is not known; those of both servers.
    pub(crate) async fn stand_at(&self, at: &Position) -> Result<Option<Position>, Failure> {
        let (new, unknown) = {
            let mut state = self.state.lock();
            state.stand_at(at, &self.parts.selection)?;
            let new = state.to_take_up(&self.parts.selection);
            let unknown = new.keys().filter(|name| state.tracker().table(name).is_none());
            let unknown: Vec<TableName> = unknown.cloned().collect();
            (new, unknown)
        };
        for name in &unknown {
            // Dropped meanwhile, or it could not be read when definitions were read first.
            if self.parts.ports.is_at_source(name).await? {
                return Err(Failure::new(
                    codes::schema::STATEMENT_NOT_UNDERSTOOD,
                    format!(
                        "{name} joined the project, which does not know its definition; remove it from the project"
                    ),
                ));
            }
        }
        if !new.is_empty() {
            let snapshot = {
                let mut state = self.state.lock();
                state.take_up(new);
                state.snapshot.clone()
            };
            self.archive()?.save(&snapshot).await?;
        }
        let state = self.state.lock();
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
        self.state.lock().waiting.keys().cloned().collect()
    }

    /// Works under a later claim from now on.
    pub(crate) fn renew(&self, claim: Arc<dyn Claim>) {
        *self.claim.lock() = claim;
    }

    fn archive(&self) -> Result<Archive, Failure> {
        let writer = self.claim.lock().record_writer()?;
        Ok(Archive::new(self.parts.records.clone(), writer))
    }

    /// The tables that are followed now, at the source and at the destination.
    pub(crate) fn tables(&self) -> BTreeMap<TableName, TableName> {
        self.state.lock().tables(&self.parts.selection)
    }

    fn shapes_now(&self) -> Result<Vec<Shape>, Failure> {
        let state = self.state.lock();
        let collation = |charset: &str| self.judge.facts.traits.default_collation(charset);
        let mut all = Vec::new();
        for (from, to) in state.tables(&self.parts.selection) {
            if let Some(shape) = state.shape(&from, &collation)? {
                all.push((from, to, shape));
            }
        }
        Ok(all)
    }

    /// The tables of the next run, with what the destination has of them.
    ///
    /// # Errors
    /// `OMS-DST-0009` names destination tables that are missing; those of [`TablePair::by_name`].
    pub(crate) async fn pairs(&self) -> Result<Arc<Vec<TablePair>>, Failure> {
        let missing = self.state.lock().missing(&self.parts.selection);
        let shapes = self.shapes_now()?;
        let targets: Vec<TableName> = shapes.iter().map(|(_, to, _)| to.clone()).collect();
        let found = if self.judge.announces {
            // What is told is told as it is.
            shapes
                .iter()
                .map(|(_, to, shape)| Arc::new(renamed(shape, to)))
                .collect()
        } else {
            self.found.load(&*self.parts.sink, &targets).await?
        };
        let mut pairs = Vec::with_capacity(shapes.len());
        for ((from, _, shape), destination) in shapes.iter().zip(found) {
            let left_out = self.state.lock().left_out(from);
            let seen = (self.parts.seen)(TableSchema::clone(shape))?;
            pairs.push(TablePair::by_name_without(
                Arc::new(seen),
                destination,
                &left_out,
            )?);
        }
        if !missing.is_empty() {
            tracing::debug!(?missing, "selected tables that are gone or no longer replicated");
        }
        *self.shapes.lock() = shapes;
        Ok(Arc::new(pairs))
    }

    /// Forgets what the destination had of the tables that the last statement was about, before and after it.
    fn forget_changed(&self, before: &Followed, concerned: &BTreeSet<TableName>) {
        let state = self.state.lock();
        if state.last.as_ref().is_none_or(|last| last.decided_at_ms != 0) {
            // What the user wrote may be about any table.
            self.found.forget_all();
            return;
        }
        let named = [before, &*state].map(|state| state.tables(&self.parts.selection));
        let changed = named
            .into_iter()
            .flatten()
            .filter(|(from, _)| concerned.contains(from));
        self.found.forget(&changed.map(|(_, to)| to).collect());
    }

    /// Writes an entry and goes on to it.
    async fn keep(&self, entry: &DdlEntry) -> Result<(), Failure> {
        self.archive()?.write(entry).await?;
        let mut state = self.state.lock();
        state.advance(entry.clone())
    }

    async fn close(&self, mut entry: DdlEntry, state: EntryState) -> Result<(), Failure> {
        entry.state = state;
        entry.ended_at_ms = self.parts.clock.now_ms();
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
        self.keep(&entry).await?;
        let (due, snapshot) = {
            let state = self.state.lock();
            (
                state.snapshot.number.is_multiple_of(SAVE_AFTER),
                state.snapshot.clone(),
            )
        };
        if due {
            self.archive()?.save(&snapshot).await?;
        }
        Ok(())
    }

    /// Stops the project in front of the statement.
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
        );
        match self.keep(&entry).await {
            Ok(()) => failure,
            Err(other) => other,
        }
    }

    /// Goes on with an open entry: as the user decided, or with what is left of its steps.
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
            entry.decided_at_ms = decision.decided_at_ms;
            entry.forgotten = verdict.forgotten;
            // Their rows would go into another table.
            let colliding = self.judge.colliding(&self.state.lock(), &entry);
            entry.left_out = colliding.into_iter().map(|name| (name, Vec::new())).collect();
            if decision.statements.is_empty() {
                let lacking = self.lacking(&entry, &verdict.concerned).await?;
                entry.left_out.extend(lacking);
                entry.outcome = left_out_words(&entry);
                return self.close(entry, EntryState::Skipped).await;
            }
            entry.steps = decision
                .statements
                .iter()
                .map(|s| EntryStep::of_user(s))
                .collect();
            (entry.done, entry.begun) = (0, false);
            entry.outcome = "as the user wrote it".to_owned();
        } else if let Some(verdict) = judged {
            match verdict.verdict {
                Verdict::Pass(why) => {
                    entry.forgotten = verdict.forgotten;
                    entry.outcome = why;
                    return self.close(entry, EntryState::Passed).await;
                }
                Verdict::Refuse { code, reason } => return Err(self.wait(entry, &code, reason).await),
                Verdict::Execute { steps, notes } => {
                    entry.steps = steps;
                    entry.notes = notes;
                    entry.outcome.clear();
                }
            }
        }
        entry.state = EntryState::Running;
        entry.error_code.clear();
        self.execute(entry).await
    }

    fn judge_entry(&self, entry: &DdlEntry) -> DdlVerdict {
        let ddl = logged(entry);
        let state = self.state.lock().clone();
        self.judge.judge(&state, &ddl, &entry.context)
    }

    /// What the destination lacks of the tables that a skipped statement was about.
    async fn lacking(
        &self,
        entry: &DdlEntry,
        concerned: &BTreeSet<TableName>,
    ) -> Result<Vec<(TableName, Vec<String>)>, Failure> {
        if self.judge.announces {
            return Ok(Vec::new());
        }
        let mut after = self.state.lock().clone();
        after.advance(DdlEntry {
            state: EntryState::Skipped,
            ..entry.clone()
        })?;
        let tables = after.tables(&self.parts.selection);
        let collation = |charset: &str| self.judge.facts.traits.default_collation(charset);
        let mut all = Vec::new();
        for (from, to) in tables.iter().filter(|(from, _)| concerned.contains(*from)) {
            let Some(shape) = after.shape(from, &collation)? else {
                continue;
            };
            let Ok(shape) = self.parts.selection.choices.seen(shape) else {
                all.push((from.clone(), Vec::new()));
                continue;
            };
            if unusable_key(&shape).is_some() {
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
        // OceanBase does not log the zone.
        if let Some(zone) = context.time_zone.clone()
            && context.flavor != Flavor::OceanBase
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

    fn entry(&self, number: u64, ddl: &LoggedDdl, context: StatementContext) -> DdlEntry {
        DdlEntry {
            number,
            position: ddl.position.clone(),
            in_transaction: ddl.context.in_transaction,
            source_time_us: ddl.source_time_us,
            database: ddl.database.clone(),
            statement: ddl.statement.clone(),
            context,
            state: EntryState::Waiting,
            outcome: String::new(),
            error_code: String::new(),
            notes: Vec::new(),
            steps: Vec::new(),
            done: 0,
            begun: false,
            forgotten: Vec::new(),
            left_out: Vec::new(),
            decided_at_ms: 0,
            started_at_ms: self.parts.clock.now_ms(),
            ended_at_ms: 0,
        }
    }
}

/// A table as messages have it: with what the source computes.
fn renamed(shape: &TableSchema, to: &TableName) -> TableSchema {
    let mut schema = shape.clone();
    schema.name = to.clone();
    for column in &mut schema.columns {
        column.generated = None;
    }
    schema
}

/// The statement of an entry as the log gave it.
fn logged(entry: &DdlEntry) -> LoggedDdl {
    LoggedDdl {
        database: entry.database.clone(),
        statement: entry.statement.clone(),
        position: entry.position.clone(),
        source_time_us: entry.source_time_us,
        // The session is in the entry's own context.
        context: oms_core::DdlContext {
            exact: true,
            in_transaction: entry.in_transaction,
            ..oms_core::DdlContext::default()
        },
    }
}

fn left_out_words(entry: &DdlEntry) -> String {
    let mut words = vec!["skipped by the user".to_owned()];
    for (table, columns) in &entry.left_out {
        words.push(if columns.is_empty() {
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
        words.push(format!(
            "what {table} is like now is not known; it is no longer replicated"
        ));
    }
    words.join("; ")
}

/// Reads the definitions for the first time.
async fn first(
    parts: &Parts,
    judge: &Judge,
    log: &dyn EventSource,
    from: &Position,
) -> Result<Snapshot, Failure> {
    let databases: Vec<String> = parts.selection.databases.keys().cloned().collect();
    let mut read = parts.ports.read_source(&databases).await?;
    let mut born = BTreeSet::new();
    let mut feed = log.open(from).await?;
    'log: loop {
        let Some(events) = feed.next(1 << 20).await? else {
            break;
        };
        for event in events {
            let reached = match event {
                LogEvent::Ddl(ddl) => {
                    if !is_before(&ddl.position, ddl.context.in_transaction, &read.read_at)? {
                        break 'log;
                    }
                    if judge.concerns(&read.tracker, &ddl) {
                        judge.before_reading(&read.tracker, &ddl, &mut born)?;
                    }
                    continue;
                }
                LogEvent::Commit { position, .. } | LogEvent::Heartbeat { position, .. } => position,
                LogEvent::Begin { .. } | LogEvent::Row(_) | LogEvent::Abort => continue,
            };
            if !is_before(&reached, true, &read.read_at)? {
                break 'log;
            }
        }
    }
    for name in &born {
        read.tracker.forget(name);
    }
    if let Some((name, reason)) = read
        .unreadable
        .iter()
        .find(|(name, _)| parts.selection.named.contains_key(name) && !parts.selection.removed.contains(name))
    {
        return Err(Failure::new(
            codes::schema::STATEMENT_NOT_UNDERSTOOD,
            format!("{name}: {reason}"),
        ));
    }
    let unselected = |name: &TableName| !parts.selection.named.contains_key(name);
    let excluded = read
        .tracker
        .tables()
        .map(|(name, _)| name)
        .chain(read.unreadable.iter().map(|(name, _)| name.clone()))
        .filter(unselected)
        .collect();
    Ok(Snapshot {
        version: Snapshot::VERSION,
        number: 0,
        tracker: read.tracker,
        read_at: read.read_at,
        born,
        excluded,
        left_out_columns: Vec::new(),
        left_out_tables: BTreeSet::new(),
        joined: BTreeMap::new(),
    })
}

#[async_trait]
impl DdlHandler for Follower {
    fn concerns(&self, ddl: &LoggedDdl) -> bool {
        self.judge.concerns(self.state.lock().tracker(), ddl)
    }

    async fn on_ddl(&self, ddl: &LoggedDdl, _behind: &Watermark) -> Result<AfterDdl, Failure> {
        let (place, early, before) = {
            let state = self.state.lock();
            let place = state.place(&ddl.position, ddl.context.in_transaction)?;
            let early = place == Place::New && state.is_early(ddl)?;
            (place, early, state.clone())
        };
        let context = self.judge.context(ddl);
        let skipped = early
            && DdlStatement::parse(without_phase(&ddl.statement), &context)
                .is_ok_and(|statement| !is_about(&statement, &before.snapshot.born));
        let entry = match (place, before.last.clone()) {
            (Place::Closed, _) => return Ok(AfterDdl::Continue),
            _ if skipped => return Ok(AfterDdl::Continue),
            (Place::Open, Some(open)) => DdlEntry {
                context: self.with_time_zone(ddl, context).await?,
                ..open
            },
            (Place::Open | Place::New, _) => {
                let context = self.with_time_zone(ddl, context).await?;
                self.entry(before.next_number(), ddl, context)
            }
        };
        let truncates = matches!(
            DdlStatement::parse(without_phase(&ddl.statement), &entry.context),
            Ok(DdlStatement::TruncateTable { .. })
        );
        let judged = self.judge.judge(&before, ddl, &entry.context);
        let touches = !judged.concerned.is_empty();
        let concerned = judged.concerned.clone();
        self.resolve(entry, Some(judged)).await?;
        self.forget_changed(&before, &concerned);
        let passed = self
            .state
            .lock()
            .last
            .as_ref()
            .is_some_and(|last| last.state == EntryState::Passed);
        let same = self.shapes_now()? == *self.shapes.lock();
        Ok(if same && (passed || truncates || !touches) {
            AfterDdl::Continue
        } else {
            AfterDdl::Redefined
        })
    }
}
