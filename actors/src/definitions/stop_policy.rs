//! The policy `ddl: stop`, under which the user applies DDL by hand.

mod statements;
mod truncates;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_apply::EventSource;
use oms_connector::SourceDefinitions;
use oms_core::{
    ComponentId, ComponentKind, Failure, Position, Sink, TableName, TableNameMapping, TableSchema, Watermark,
    codes, counted,
};
use parking_lot::Mutex;

use super::{
    archive::SchemaSnapshot,
    backlog::DdlBacklog,
    baseline::{Baseline, BaselineReader, CatalogTables, refreshed},
    history::SchemaHistory,
    history_source::{DecodeRefusal, HistorySource, RunTable},
    history_state::HistoryState,
    manual_ddl::{DdlPosition, ManualDdl},
    settings::DdlReplicationSettings,
};
use crate::Context;

/// The inputs of a project's schema history.
pub(crate) struct HistorySettings {
    pub(crate) source: Arc<HistorySource>,
    /// `None` if the log has no DDL, and describes its rows itself.
    pub(crate) reader: Option<BaselineReader>,
    /// The selected tables, with every one of those that are merged.
    pub(crate) tables: Vec<TableNameMapping>,
    /// Tables that were added or copied again, with the position up to which neither their rows nor their DDL count.
    pub(crate) joined: BTreeMap<TableName, Position>,
    /// The tables that the last import read, and the position at which it ended.
    pub(crate) imported: Option<(BTreeSet<TableName>, Position)>,
    /// The tables whose TRUNCATE is sent to a queue instead of stopping the project, each with the position of the consistent
    /// snapshot that it was copied in, if any.
    pub(crate) sent_truncates: BTreeMap<TableName, Option<Position>>,
}

/// The dependencies of a [`StopPolicy`].
pub(crate) struct StopPolicyDeps {
    pub(crate) settings: Arc<HistorySettings>,
    pub(crate) reader: BaselineReader,
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) stops: Arc<ManualDdl>,
    pub(crate) context: Context,
}

/// The selected tables at the start of a run, by what the history knows of them.
struct RunStart {
    /// Tables whose definitions the history has.
    known: BTreeMap<TableName, RunTable>,
    /// Tables whose definitions must be read.
    lacking: Vec<TableName>,
    /// Tables that join with this run, each with its join position. They are among the lacking ones.
    joining: BTreeMap<TableName, Position>,
    /// Tables that join later, each with its join position.
    waiting: BTreeMap<TableName, Position>,
}

/// Records the source's DDL as [`super::DdlReplicator`] does, and stops at statements about selected tables instead of
/// executing them.
pub(crate) struct StopPolicy {
    deps: StopPolicyDeps,
    pub(crate) history: Arc<SchemaHistory>,
    /// The tables of the present run.
    tables: Mutex<BTreeMap<TableName, RunTable>>,
}

impl StopPolicy {
    /// Loads the history or begins an empty one, and passes the statement that the user has confirmed.
    ///
    /// `None` if the history is DDL replication's, and that is still wanted (`follows`).
    pub(crate) async fn open(
        deps: StopPolicyDeps,
        history: Arc<SchemaHistory>,
        checkpoint: &Watermark,
        follows: bool,
    ) -> Result<Option<Self>, Failure> {
        match history.stored() {
            Some(state) if follows && !state.snapshot.manual => return Ok(None),
            Some(state) if state.snapshot.manual && !state.is_ahead_of(checkpoint) => {}
            Some(_) => history.begin(first_snapshot(checkpoint, None)).await?,
            None => {
                let last_confirmed = deps.stops.applied.last();
                let confirmed = last_confirmed.filter(|ddl| ddl.is_after(&checkpoint.position));
                history.begin(first_snapshot(checkpoint, confirmed)).await?;
            }
        }

        let policy = Self {
            deps,
            history,
            tables: Mutex::default(),
        };
        policy.refresh_facts().await?;
        policy.pass_confirmed().await?;
        Ok(Some(policy))
    }

    /// Reads the source's settings again, because it may have been upgraded.
    async fn refresh_facts(&self) -> Result<(), Failure> {
        let stored = self.history.state.lock().snapshot.facts.clone();
        let (Some(stored), Some(schema)) = (stored, &self.deps.reader.schema) else {
            return Ok(());
        };

        let facts = refreshed(Some(stored.clone()), schema.facts()).await?;
        if facts == stored {
            return Ok(());
        }

        let mut state = self.history.state.lock().clone();
        if stored.logs_cascades && !facts.logs_cascades {
            // The stored tables were read without their foreign keys.
            state.snapshot.catalog.clear();
        }
        state.snapshot.facts = Some(facts);
        self.history.save(state).await
    }

    /// Sets the definitions of the run from `at` on, and reads those that the history lacks. Gives the tables that join later.
    pub(crate) async fn stand_at(
        &self,
        at: &Position,
        log: &dyn EventSource,
        checkpoint: &Watermark,
        detached: &BTreeSet<TableName>,
    ) -> Result<BTreeMap<TableName, Position>, Failure> {
        let mut start = self.move_history_to(at, detached)?;

        if !start.lacking.is_empty() {
            let mut state = self.history.state.lock().clone();
            state.admit_joined(start.joining);

            let read = self
                .read(&mut state, &start.lacking, log, &checkpoint.position)
                .await?;
            start.known.extend(read);

            state.snapshot.valid_from = Some(checkpoint.clone());
            self.history.save(state).await?;
        }

        self.deps.settings.source.set_logs_cascades(self.logs_cascades());
        self.set_tables(start.known);
        Ok(start.waiting)
    }

    /// Moves the history to `at`, and looks up the selected tables that stream from there.
    fn move_history_to(&self, at: &Position, detached: &BTreeSet<TableName>) -> Result<RunStart, Failure> {
        let settings = &self.deps.settings;
        let mut state = self.history.state.lock();
        state.stand_at(at, &settings.joined)?;

        let mut start = RunStart {
            known: BTreeMap::new(),
            lacking: Vec::new(),
            joining: state.pending_joins(&settings.joined),
            waiting: state.waiting.clone(),
        };
        for table in &settings.tables {
            let name = &table.source;
            if start.waiting.contains_key(name) || detached.contains(name) {
                continue;
            }

            match schema_of(&state, name) {
                Some(schema) if !start.joining.contains_key(name) => {
                    start.known.insert(name.clone(), RunTable::decodable(schema));
                }
                _ => start.lacking.push(name.clone()),
            }
        }
        Ok(start)
    }

    /// Whether the source logs the actions of foreign keys, by its stored settings.
    fn logs_cascades(&self) -> bool {
        // Without the source's settings all tables are from its catalog, which omits foreign keys whose actions are logged.
        let state = self.history.state.lock();
        state
            .snapshot
            .facts
            .as_ref()
            .is_some_and(|facts| facts.logs_cascades)
    }

    /// Forgets tables that were copied again, so that the next run reads them.
    pub(crate) async fn take_back(&self, tables: &[TableName]) -> Result<(), Failure> {
        let mut state = self.history.state.lock().clone();
        for name in tables {
            state.snapshot.catalog.remove(name);
            state.snapshot.tracker.forget(name);
        }
        self.history.save(state).await
    }

    fn set_tables(&self, tables: BTreeMap<TableName, RunTable>) {
        self.deps.settings.source.set_tables(tables.clone());
        *self.tables.lock() = tables;
    }

    /// The baseline of the last full import, if it has these tables and is not older than `from`.
    async fn import_baseline(
        &self,
        names: &[TableName],
        from: &Position,
    ) -> Result<Option<Baseline>, Failure> {
        let import = ComponentId::new(self.deps.context.id.project().clone(), ComponentKind::FullImport);
        let Some(records) = self.deps.sink.records(&import) else {
            return Ok(None);
        };
        if self.deps.settings.imported.is_none() {
            return Ok(None);
        }
        let Some(baseline) = Baseline::load(&*records).await? else {
            return Ok(None);
        };

        let is_recent = *from <= baseline.read_at;
        let has_tables = names
            .iter()
            .all(|name| baseline.tables.schemas.contains_key(name));
        if is_recent && has_tables {
            Ok(Some(baseline))
        } else {
            Ok(None)
        }
    }

    /// Adds tables to the history as they were at `from`. Where that cannot be determined, the run gets one that refuses rows.
    async fn read(
        &self,
        state: &mut HistoryState,
        names: &[TableName],
        log: &dyn EventSource,
        from: &Position,
    ) -> Result<BTreeMap<TableName, RunTable>, Failure> {
        let baseline = match self.import_baseline(names, from).await? {
            Some(baseline) => {
                // The history did not begin late, so a confirmation is from before a restore of the destination.
                state.snapshot.confirmed = None;
                baseline
            }
            None => self.deps.reader.read(names, &self.deps.context.log).await?,
        };
        if let Some((facts, _)) = &baseline.parsed {
            state.snapshot.facts = Some(facts.clone());
        }

        let backlog = DdlBacklog::read(state, log, from, &baseline.read_at, names).await?;
        if let Some((_, read)) = &baseline.parsed {
            backlog.adopt(&mut state.snapshot.tracker, &read.tracker, names);
        }

        let mut tables = BTreeMap::new();
        for name in names {
            if let Some(read) = baseline.tables.schemas.get(name) {
                tables.insert(name.clone(), add_table(state, &backlog, name, read));
            }
        }
        Ok(tables)
    }

    /// The tables of the run whose columns or keys have changed at the source, with their present definitions.
    pub(crate) async fn changed_since(&self) -> Result<BTreeMap<TableName, Arc<TableSchema>>, Failure> {
        let tables = self.tables.lock().clone();
        let names: Vec<TableName> = tables.keys().cloned().collect();

        let mut present = CatalogTables::read(&self.deps.settings.source, &names)
            .await?
            .schemas;
        present.retain(|name, now| {
            tables
                .get(name)
                .is_some_and(|then| then.schema.columns != now.columns || then.schema.keys != now.keys)
        });
        Ok(present)
    }

    /// Gives the run a later definition of a table, and makes a row of it fail like `failure`.
    pub(crate) fn refuse_rows(&self, name: &TableName, schema: Arc<TableSchema>, failure: &Failure) {
        let refusal = DecodeRefusal {
            code: failure.code(),
            detail: format!(
                "rows of {name} were logged before its next DDL: {}",
                failure.detail()
            ),
        };

        let mut tables = self.tables.lock().clone();
        tables.insert(
            name.clone(),
            RunTable {
                schema,
                refusal: Some(refusal),
            },
        );
        self.set_tables(tables);
    }

    /// Forgets the table whose rows did not fit its definition, as after DDL that was not logged. The next run reads it again.
    pub(crate) async fn forget_misfit(&self, failure: &Failure) -> Result<(), Failure> {
        if failure.code() != codes::schema::DEFINITION_DIFFERS {
            return Ok(());
        }

        let tables = self.tables.lock().clone();
        let misfit = tables
            .iter()
            .find(|(_, table)| failure.is_about(&table.schema.name));
        let Some((name, table)) = misfit else {
            return Ok(());
        };
        if table.refusal.is_some() {
            return Ok(());
        }

        self.take_back(std::slice::from_ref(name)).await
    }

    /// Hands the history over to DDL replication, with the tables that are not selected. `false`: not before the next statement,
    /// because a selected table's definition is not fully known or the destination is ahead of it.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0004` for a selected table whose definition cannot be parsed.
    pub(crate) async fn hand_over(
        &self,
        replication: &DdlReplicationSettings,
        log: &dyn EventSource,
        from: &Position,
    ) -> Result<bool, Failure> {
        let mut state = self.history.state.lock().clone();
        let tables = self.tables.lock().clone();

        let confirmed = state.snapshot.confirmed.take();
        let is_destination_ahead = confirmed
            .is_some_and(|ddl| ddl.is_after(from) && !state.has_closed(&ddl.position, ddl.in_transaction));
        if is_destination_ahead || tables.values().any(|table| table.refusal.is_some()) {
            return Ok(false);
        }

        state.snapshot.facts = Some(replication.ports.facts().await?);
        let databases = replication
            .selection
            .source_databases(&*replication.ports)
            .await?;
        let read = replication.ports.read_source(&databases, None).await?;
        check_readable(&read, &tables)?;

        // Track the tables that the history lacks, except those that are created after `from`.
        let mut lacking = untracked_tables(&state, &read);
        let backlog = DdlBacklog::read(&state, log, from, &read.read_at, &lacking).await?;
        lacking.retain(|name| !backlog.creates(name));

        let snapshot = &mut state.snapshot;
        backlog.adopt(&mut snapshot.tracker, &read.tracker, &lacking);
        if tables.keys().any(|name| snapshot.tracker.table(name).is_none()) {
            return Ok(false);
        }

        let existing = snapshot.tracker.tables().map(|(name, _)| name).chain(lacking);
        snapshot.excluded = existing
            .filter(|name| !replication.selection.named.contains_key(name))
            .collect();
        snapshot.catalog.clear();
        snapshot.manual = false;
        self.history.save(state).await?;

        self.deps.settings.source.set_tables(BTreeMap::new());
        self.deps.context.log.info(format!(
            "DDL of {} is replicated from {from}",
            counted(tables.len(), "table")
        ));
        Ok(true)
    }
}

/// The empty history with which the policy begins.
fn first_snapshot(checkpoint: &Watermark, confirmed: Option<&DdlPosition>) -> SchemaSnapshot {
    SchemaSnapshot {
        manual: true,
        confirmed: confirmed.cloned(),
        ..SchemaSnapshot::empty(&checkpoint.position)
    }
}

/// Adds a table that was read after the `backlog` to the history, if its definition before the backlog can be derived.
/// Returns the definition for the run.
fn add_table(
    state: &mut HistoryState,
    backlog: &DdlBacklog,
    name: &TableName,
    read: &Arc<TableSchema>,
) -> RunTable {
    let refusal = backlog.refusal(name);
    let earlier = match refusal {
        None => Some(read.clone()),
        Some(_) => backlog.undo(name, read).map(Arc::new),
    };
    if let Some(schema) = earlier {
        state.snapshot.catalog.insert(name.clone(), schema);
    }

    match schema_of(state, name) {
        Some(schema) => RunTable::decodable(schema),
        None => RunTable {
            schema: read.clone(),
            refusal,
        },
    }
}

/// Fails if the definition of one of the run's tables could not be parsed.
fn check_readable(read: &SourceDefinitions, tables: &BTreeMap<TableName, RunTable>) -> Result<(), Failure> {
    match read.unreadable.iter().find(|(name, _)| tables.contains_key(name)) {
        Some((name, reason)) => Err(Failure::new(
            codes::schema::STATEMENT_NOT_UNDERSTOOD,
            format!("{name}: {reason}"),
        )),
        None => Ok(()),
    }
}

/// The source's tables, parsed or not, that the history's tracker lacks.
fn untracked_tables(state: &HistoryState, read: &SourceDefinitions) -> Vec<TableName> {
    let parsed = read.tracker.tables().map(|(name, _)| name);
    let unreadable = read.unreadable.iter().map(|(name, _)| name.clone());
    parsed
        .chain(unreadable)
        .filter(|name| state.tracker().table(name).is_none())
        .collect()
}

/// A table at the history's position.
fn schema_of(state: &HistoryState, name: &TableName) -> Option<Arc<TableSchema>> {
    state
        .snapshot
        .catalog
        .get(name)
        .cloned()
        .or_else(|| tracked_schema(state, name))
}

fn tracked_schema(state: &HistoryState, name: &TableName) -> Option<Arc<TableSchema>> {
    let traits = &state.snapshot.facts.as_ref()?.traits;
    state
        .shape(name, &|charset| traits.default_collation(charset))
        .ok()?
}
