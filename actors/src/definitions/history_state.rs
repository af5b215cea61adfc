//! The in-memory state of the schema history: the source's definitions at the current position, and the replicated
//! tables.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{Failure, LoggedDdl, Position, TableName, TableSchema, Watermark, codes};
use oms_schema::{DdlSelection as _, DdlStatement, SchemaError, SchemaTracker, TableDefinition};

use super::{
    archive::SchemaSnapshot,
    entry::{DdlEntry, EntryState},
    selection::{CurrentSelection, FollowedSelection, TakenNames},
};

/// The source's table definitions at the current position. Pure: applies history entries and yields tables.
#[derive(Clone, Debug)]
pub(super) struct HistoryState {
    pub(super) snapshot: SchemaSnapshot,
    /// The last statement of the history.
    pub(super) last: Option<DdlEntry>,
    /// Selected tables that join after the current position, each with its join position.
    pub(super) waiting: BTreeMap<TableName, Position>,
    /// Tables that are not streaming. Their DDL is only tracked.
    pub(super) detached: BTreeSet<TableName>,
    /// See [`DdlSelection::original`]. They are read for one statement.
    pub(super) originals: BTreeMap<TableName, TableDefinition>,
}

/// The position of a logged statement relative to the entries of the schema history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum HistoryPlacement {
    /// The statement is in the history, and closed.
    Closed,
    /// The statement is the last of the history, and open.
    Open,
    /// The statement comes after all entries.
    New,
}

/// Whether an event at `position` had happened when definitions were read at `read_at`. An event that begins a transaction
/// has the position before itself, so it comes after a read at that same position.
///
/// # Errors
/// `OMS-APPLY-0009`.
pub(crate) fn is_before(
    position: &Position,
    begins_transaction: bool,
    read_at: &Position,
) -> Result<bool, Failure> {
    match position.partial_cmp(read_at) {
        Some(Ordering::Less) => Ok(true),
        Some(Ordering::Equal) => Ok(!begins_transaction),
        Some(Ordering::Greater) => Ok(false),
        None => Err(Failure::new(
            codes::apply::POSITION_NOT_COMPARABLE,
            format!("{position} with the place at which definitions were read, {read_at}"),
        )),
    }
}

impl HistoryState {
    pub(super) fn new(snapshot: SchemaSnapshot) -> Self {
        Self {
            snapshot,
            last: None,
            waiting: BTreeMap::new(),
            detached: BTreeSet::new(),
            originals: BTreeMap::new(),
        }
    }

    pub(super) fn tracker(&self) -> &SchemaTracker {
        &self.snapshot.tracker
    }

    /// The number of the next new statement.
    pub(super) fn next_number(&self) -> u64 {
        let latest = match &self.last {
            Some(last) => last.number.max(self.snapshot.number),
            None => self.snapshot.number,
        };
        latest + 1
    }

    /// Advances to a later entry, or to a later state of the last one.
    ///
    /// # Errors
    /// `OMS-APPLY-0013` when a closed entry does not fit the definitions.
    pub(super) fn advance(&mut self, entry: DdlEntry) -> Result<(), Failure> {
        if entry.state.is_closed() && entry.number > self.snapshot.number {
            if !entry.is_early {
                self.apply_entry(&entry)?;
            }
            self.snapshot.number = entry.number;
            if entry.state != EntryState::Passed && !entry.is_early {
                self.snapshot.valid_from.clone_from(&entry.checkpoint);
            }
        }

        self.last = Some(entry);
        Ok(())
    }

    /// Applies a closed entry to the definitions. After a failure they are unchanged.
    fn apply_entry(&mut self, entry: &DdlEntry) -> Result<(), Failure> {
        let is_tracked = match &entry.manual {
            Some(manual) => manual.tracked,
            None => entry.forgotten.is_empty(),
        };

        let mut tracker = self.snapshot.tracker.clone();
        if is_tracked {
            let statement = entry.parse().map_err(|error| damaged_entry(entry, &error))?;
            tracker
                .apply(&statement, &entry.context)
                .map_err(|error| damaged_entry(entry, &error))?;

            // A table that is recreated is known again.
            for name in created_tables(&statement) {
                self.clear_left_out(&name);
            }
        }
        for name in &entry.forgotten {
            tracker.forget(name);
        }
        self.snapshot.tracker = tracker;

        if let Some(manual) = &entry.manual {
            self.snapshot
                .catalog
                .retain(|name, _| !manual.redefined.contains(name));
        } else if entry.state == EntryState::Done {
            self.snapshot.unknown.extend(entry.forgotten.iter().cloned());
        }

        for (table, columns) in &entry.left_out {
            self.leave_out(table, columns);
        }
        for table in &entry.included {
            self.snapshot.excluded.remove(table);
        }
        Ok(())
    }

    /// Notes that the destination lacks these columns of a table. Without columns, the whole table is left out.
    fn leave_out(&mut self, table: &TableName, columns: &[String]) {
        if columns.is_empty() {
            self.snapshot.left_out_tables.insert(table.clone());
        }

        for column in columns {
            let left_out = (table.clone(), column.clone());
            if !self.snapshot.left_out_columns.contains(&left_out) {
                self.snapshot.left_out_columns.push(left_out);
            }
        }
    }

    /// Forgets what skipped statements have left out of a table.
    fn clear_left_out(&mut self, table: &TableName) {
        self.snapshot.left_out_tables.remove(table);
        self.snapshot.left_out_columns.retain(|(other, _)| other != table);
    }

    /// Whether the checkpoint has gone back without the history, to rows of earlier definitions.
    pub(super) fn is_ahead_of(&self, checkpoint: &Watermark) -> bool {
        let open = self.last.as_ref().filter(|last| !last.state.is_closed());
        let bound = open
            .and_then(|open| open.checkpoint.as_ref())
            .or(self.snapshot.valid_from.as_ref());

        bound.is_some_and(|bound| checkpoint.applied < bound.applied && checkpoint.position < bound.position)
    }

    /// Whether the definitions are those after the statement at this position.
    pub(super) fn has_closed(&self, position: &Position, in_transaction: bool) -> bool {
        matches!(self.place(position, in_transaction), Ok(HistoryPlacement::Closed))
    }

    /// Locates a statement relative to the history's entries.
    ///
    /// # Errors
    /// `OMS-APPLY-0009`.
    pub(super) fn place(
        &self,
        position: &Position,
        in_transaction: bool,
    ) -> Result<HistoryPlacement, Failure> {
        let Some(last) = &self.last else {
            return Ok(HistoryPlacement::New);
        };

        match last.compare(position, in_transaction) {
            Some(Ordering::Less) if last.state.is_closed() => Ok(HistoryPlacement::New),
            Some(Ordering::Less) => Err(Failure::new(
                codes::apply::DDL_STATE_DAMAGED,
                format!(
                    "statement {} of the history is not closed, and a later one comes at {position}",
                    last.number
                ),
            )),
            Some(Ordering::Equal) if !last.state.is_closed() => Ok(HistoryPlacement::Open),
            Some(_) => Ok(HistoryPlacement::Closed),
            None => Err(Failure::new(
                codes::apply::POSITION_NOT_COMPARABLE,
                format!(
                    "the statement at {position} with the last one of the history at {}",
                    last.position
                ),
            )),
        }
    }

    /// Whether the definitions that were read first include a statement already.
    ///
    /// # Errors
    /// `OMS-APPLY-0009`.
    pub(super) fn is_early(&self, ddl: &LoggedDdl) -> Result<bool, Failure> {
        is_before(&ddl.position, ddl.context.in_transaction, &self.snapshot.read_at)
    }

    /// Moves to a position. Tables that join after it are not replicated yet.
    ///
    /// # Errors
    /// `OMS-APPLY-0009`.
    pub(super) fn stand_at(
        &mut self,
        at: &Position,
        joined: &BTreeMap<TableName, Position>,
    ) -> Result<(), Failure> {
        let mut waiting = BTreeMap::new();
        for (table, joins) in joined {
            let order = at.partial_cmp(joins).ok_or_else(|| {
                Failure::new(
                    codes::apply::POSITION_NOT_COMPARABLE,
                    format!("{at} with the place at which {table} joined, {joins}"),
                )
            })?;
            if order == Ordering::Less {
                waiting.insert(table.clone(), joins.clone());
            }
        }

        self.waiting = waiting;
        Ok(())
    }

    /// Tables whose join position is reached, and that [`Self::admit_joined`] has not admitted yet.
    pub(super) fn pending_joins(
        &self,
        joined: &BTreeMap<TableName, Position>,
    ) -> BTreeMap<TableName, Position> {
        joined
            .iter()
            .filter(|(table, _)| !self.waiting.contains_key(*table))
            .filter(|(table, at)| self.snapshot.joined.get(*table) != Some(*at))
            .map(|(table, at)| (table.clone(), at.clone()))
            .collect()
    }

    /// Admits tables that have joined. What the history noted about them before that no longer applies.
    pub(super) fn admit_joined(&mut self, tables: BTreeMap<TableName, Position>) {
        for table in tables.keys() {
            self.snapshot.catalog.remove(table);
            self.clear_left_out(table);
        }
        self.snapshot.joined.extend(tables);
    }

    /// The tables that are replicated now, each with its name at the destination.
    pub(super) fn tables(&self, selection: &FollowedSelection) -> BTreeMap<TableName, TableName> {
        self.tables_among(selection, self.tracker().tables().map(|(name, _)| name))
    }

    /// The entries of [`Self::tables`] for these names.
    pub(super) fn tables_among(
        &self,
        selection: &FollowedSelection,
        names: impl IntoIterator<Item = TableName>,
    ) -> BTreeMap<TableName, TableName> {
        let none_taken = TakenNames::default();
        let now = self.selection(selection, &none_taken);
        let tracker = self.tracker();

        names
            .into_iter()
            .filter(|name| tracker.table(name).is_some() && tracker.online_base(name).is_none())
            .filter_map(|name| now.destination(&name).map(|to| (name, to)))
            .collect()
    }

    /// The tables among `names` that the last statement has dropped or renamed at both sides. Tables that the user has added
    /// are left out: the history takes them up again only while the selection names them.
    pub(super) fn just_dropped(&self, names: &[TableName]) -> BTreeSet<TableName> {
        let Some(last) = &self.last else {
            return BTreeSet::new();
        };
        let was_replicated = last.state == EntryState::Done && last.forgotten.is_empty();
        if !was_replicated || names.is_empty() {
            return BTreeSet::new();
        }

        let statement = last.logged();
        names
            .iter()
            .filter(|name| self.tracker().table(name).is_none() && statement.may_redefine(name))
            .filter(|name| !self.snapshot.excluded.contains(name) && !self.snapshot.joined.contains_key(name))
            .cloned()
            .collect()
    }

    /// The selection as it stands at the history's position.
    pub(super) fn selection<'a>(
        &'a self,
        selection: &'a FollowedSelection,
        taken: &'a TakenNames,
    ) -> CurrentSelection<'a> {
        CurrentSelection {
            selection,
            excluded: &self.snapshot.excluded,
            left_out: &self.snapshot.left_out_tables,
            waiting: &self.waiting,
            detached: &self.detached,
            originals: &self.originals,
            taken,
        }
    }

    /// The schema of a table's rows; `None` if the table is not tracked.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0002` for a column whose type no row can carry.
    pub(super) fn shape(
        &self,
        name: &TableName,
        default_collation: &dyn Fn(&str) -> String,
    ) -> Result<Option<Arc<TableSchema>>, Failure> {
        let tracker = &self.snapshot.tracker;
        let Some(definition) = tracker.table(name) else {
            return Ok(None);
        };

        let mut shape = definition.to_schema(name.clone(), default_collation)?;
        shape.cascades.retain(|key| tracker.is_live_parent(&key.parent));
        Ok(Some(Arc::new(shape)))
    }

    /// Columns of a table that the destination may lack.
    pub(super) fn left_out(&self, name: &TableName) -> Vec<String> {
        let columns = self.snapshot.left_out_columns.iter();
        columns
            .filter(|(table, _)| table == name)
            .map(|(_, column)| column.clone())
            .collect()
    }
}

fn damaged_entry(entry: &DdlEntry, error: &SchemaError) -> Failure {
    Failure::new(
        codes::apply::DDL_STATE_DAMAGED,
        format!("statement {} of the history: {error}", entry.number),
    )
}

/// The tables that a statement creates, unless they are temporary.
pub(super) fn created_tables(statement: &DdlStatement) -> Vec<TableName> {
    match statement {
        DdlStatement::CreateTable(create) if !create.temporary => vec![create.table.clone()],
        DdlStatement::CreateTableLike(create) if !create.temporary => vec![create.table.clone()],
        _ => Vec::new(),
    }
}

/// Strips the prefix of a two-phase ALTER. MariaDB can log a long ALTER twice: after `START ALTER n`, and then after
/// `COMMIT ALTER n` or `ROLLBACK ALTER n`. Only the committed one changes the table.
pub(super) fn without_phase(statement: &str) -> &str {
    phase(statement).map_or(statement, |(_, rest)| rest)
}

/// Whether a statement is the start or the rollback of a two-phase ALTER.
pub(super) fn only_announces(statement: &str) -> bool {
    phase(statement).is_some_and(|(verb, _)| verb != "COMMIT")
}

/// Splits `<verb> ALTER <number> <statement>` into the verb, in upper case, and the statement.
fn phase(statement: &str) -> Option<(String, &str)> {
    let text = statement.trim_start();
    let (verb, rest) = text.split_once(char::is_whitespace)?;
    let verb = verb.to_ascii_uppercase();
    if !matches!(verb.as_str(), "START" | "COMMIT" | "ROLLBACK") {
        return None;
    }

    let (word, rest) = rest.trim_start().split_once(char::is_whitespace)?;
    if !word.eq_ignore_ascii_case("ALTER") {
        return None;
    }

    let numbered = rest.trim_start();
    if !numbered.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let tail = numbered.trim_start_matches(|c: char| c.is_ascii_digit());
    Some((verb, tail.trim_start()))
}

/// Whether an entry has steps that a new owner must resume.
pub(super) fn is_under_way(entry: &DdlEntry) -> bool {
    matches!(entry.state, EntryState::Running | EntryState::Waiting) && !entry.steps.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_halves_of_an_alter() {
        assert_eq!(
            without_phase("COMMIT ALTER 12 alter table t add x int"),
            "alter table t add x int"
        );
        assert!(only_announces("START ALTER 12 alter table t add x int"));
        assert!(only_announces("rollback alter 3 alter table t"));
        assert!(!only_announces("ALTER TABLE t ADD x int"));
        assert_eq!(
            without_phase("ALTER TABLE t ADD x int"),
            "ALTER TABLE t ADD x int"
        );
    }
}
