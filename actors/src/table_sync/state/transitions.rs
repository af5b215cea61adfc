//! The states of a table, and all transitions between them.
//!
//! ```text
//! streaming ──▶ Queued ───┐
//!     │           │       ├─▶ Preparing ──▶ Filling ──▶ CatchingUp ──▶ streaming
//!     │           ▼       │       │            │            │
//!     ├───────▶ Waiting ──┘       └────────────┴────────────┴─▶ Waiting, after DDL, a lost log or a prefill
//!     │           ▲
//!     └───────▶ Parked ◀── any state, after an error
//! ```

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{ErrorFields, Failure, Position, TableName};
use oms_plan::{mappings, qualified_name, requested_tables, tied_tables};
use oms_proto::meta::{ProjectRecord, Recopy};
use serde::{Deserialize, Serialize};

use super::{
    record::{CopySet, TableStateRecord},
    stored::StoredTable,
};

/// The method that brings a table's rows up to date. Later variants include the earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CopyMode {
    /// Only its changes are applied. It is in the copy set because cascades tie it to a repaired table.
    Changes,
    /// Rows that differ are overwritten.
    Repair,
    /// The rows are copied to a table that is not emptied. `full.on_existing_rows` says what becomes of its own.
    Import,
    /// The table is emptied and copied. To a queue its rows are sent again.
    Recopy,
    /// A shadow table is copied and swapped in. To a queue, deletes or a TRUNCATE message precede its rows.
    Rebuild,
}

/// The state of a table that is not simply streaming.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TablePhase {
    /// The table waits for a copy set, and the main stream applies its changes until then.
    Queued,
    /// The table waits for a copy set, and its changes are skipped.
    Waiting,
    /// The copy set keeps the table, empties it, or creates its shadow table. From here on the change log keeps its changes.
    Preparing,
    /// The copy set copies or compares the rows.
    Filling,
    /// The copy set applies the changes since its start.
    CatchingUp,
    /// Changes are skipped until a request or a schema change lets the table wait.
    Parked(ParkCause),
}

/// The history of a table's name at the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TableOrigin {
    /// The project has written the table.
    Replicated,
    /// The source has created the table, so one of this name at the destination is somebody else's.
    New,
    /// The user has added the table, so its rows at the destination are somebody else's.
    Added,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ParkCause {
    pub(crate) code: String,
    /// The error's text, without row values.
    pub(crate) message: String,
    #[serde(default, skip_serializing_if = "ErrorFields::is_empty")]
    pub(crate) fields: Box<ErrorFields>,
    /// Set if the table is parked only because this parent is.
    pub(crate) parent: Option<TableName>,
    /// The table is merged with others, and is copied once all have the same definition.
    #[serde(default)]
    pub(crate) awaits_equality: bool,
}

impl From<&Failure> for ParkCause {
    fn from(failure: &Failure) -> Self {
        Self {
            code: failure.code().as_str().to_owned(),
            message: failure.text(),
            fields: Box::new(failure.fields()),
            parent: None,
            awaits_equality: false,
        }
    }
}

/// A table or view that is not streaming.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredTable", into = "StoredTable")]
pub(crate) struct DetachedTable {
    pub(crate) destination: TableName,
    pub(crate) is_view: bool,
    pub(crate) mode: CopyMode,
    pub(crate) phase: TablePhase,
    /// Why the table left the main stream, for people.
    pub(crate) reason: String,
    pub(crate) since_ms: i64,
    pub(crate) origin: TableOrigin,
    /// The source has reported that it was dropped or renamed. Only then is a table dropped that the source does not show.
    pub(crate) may_be_gone: bool,
    /// The user has asked for the copy, knowing the schema changes up to here.
    pub(crate) requested_at: Option<Position>,
    /// Only for a queue: set if the table needs another copy while it is in a copy set. That copy set then sends only the
    /// table's changes, and the table waits for a copy in this mode afterwards.
    pub(crate) next_copy: Option<CopyMode>,
    /// A column that a filter hid may have been renamed, so that a copy would expose it. Only a request copies the table.
    pub(crate) may_expose: bool,
    /// An earlier copy set has copied the rows while the parents streamed, so the rows lack only the actions of foreign keys.
    pub(crate) is_prefilled: bool,
}

impl DetachedTable {
    pub(crate) fn waiting(destination: TableName, mode: CopyMode, reason: String, now_ms: i64) -> Self {
        Self {
            destination,
            is_view: false,
            mode,
            phase: TablePhase::Waiting,
            reason,
            since_ms: now_ms,
            origin: TableOrigin::Replicated,
            may_be_gone: false,
            requested_at: None,
            next_copy: None,
            may_expose: false,
            is_prefilled: false,
        }
    }

    /// The table with its changes applied by the main stream until its copy set begins.
    pub(crate) fn queued(self) -> Self {
        Self {
            phase: TablePhase::Queued,
            ..self
        }
    }

    /// The table with its changes skipped until its copy set begins.
    pub(crate) fn left_out(self) -> Self {
        Self {
            phase: TablePhase::Waiting,
            ..self
        }
    }

    pub(crate) fn parked(self, cause: ParkCause) -> Self {
        Self {
            phase: TablePhase::Parked(cause),
            ..self
        }
    }

    pub(crate) fn is_streamed(&self) -> bool {
        self.phase == TablePhase::Queued
    }

    pub(crate) fn awaits_copy_set(&self) -> bool {
        matches!(self.phase, TablePhase::Queued | TablePhase::Waiting)
    }

    pub(crate) fn is_in_copy_set(&self) -> bool {
        matches!(
            self.phase,
            TablePhase::Preparing | TablePhase::Filling | TablePhase::CatchingUp
        )
    }

    pub(crate) fn is_parked(&self) -> bool {
        matches!(self.phase, TablePhase::Parked(_))
    }

    /// The parent whose being parked is the only reason that this table is.
    pub(crate) fn parked_parent(&self) -> Option<&TableName> {
        match &self.phase {
            TablePhase::Parked(cause) => cause.parent.as_ref(),
            _ => None,
        }
    }

    /// Whether a copy set may have created a shadow table for it.
    pub(crate) fn may_have_shadow(&self) -> bool {
        self.mode == CopyMode::Rebuild && !self.is_view
    }

    /// Whether the copy set compares the rows, and writes those that differ.
    pub(crate) fn is_compared(&self) -> bool {
        (self.mode == CopyMode::Repair || self.is_prefilled) && self.next_copy.is_none()
    }

    /// Whether the copy set copies all rows.
    pub(crate) fn is_imported(&self) -> bool {
        self.mode > CopyMode::Repair && !self.is_prefilled && self.next_copy.is_none()
    }

    pub(crate) fn is_new(&self) -> bool {
        self.origin == TableOrigin::New
    }

    pub(crate) fn is_added(&self) -> bool {
        self.origin == TableOrigin::Added
    }

    /// Whether the user's request took a schema change at this position into account.
    pub(crate) fn was_requested_after(&self, change: &Position) -> bool {
        !self.is_parked() && !self.is_streamed() && self.requested_at.as_ref().is_some_and(|at| change <= at)
    }
}

impl TableStateRecord {
    /// Takes a table out of the copy set, with those tied to it. They are copied from the start.
    pub(crate) fn restart(&mut self, name: &TableName) {
        let Some(copy_set) = &self.copy_set else { return };

        if self.tables.get(name).is_some_and(DetachedTable::is_in_copy_set) {
            for tied in tied_tables(BTreeSet::from([name.clone()]), &copy_set.ties) {
                if let Some(table) = self.tables.get_mut(&tied)
                    && table.is_in_copy_set()
                {
                    table.phase = TablePhase::Waiting;
                    table.next_copy = None;
                    table.is_prefilled = false;
                }
            }
        }

        if self.members().next().is_none() {
            self.copy_set = None;
        }
    }

    /// Gives a table this state in place of the one that it has.
    pub(crate) fn detach(&mut self, name: &TableName, mut table: DetachedTable) {
        self.restart(name);

        table.next_copy = None;
        table.is_prefilled = false;
        if let Some(earlier) = self.tables.get(name) {
            // A request is the user's word that the destination's table may be overwritten.
            if table.origin == TableOrigin::Replicated && table.requested_at.is_none() {
                table.origin = earlier.origin;
            }
            table.since_ms = earlier.since_ms;
            table.may_be_gone |= earlier.may_be_gone;
        }

        self.is_aligned = false;
        self.tables.insert(name.clone(), table);
    }

    /// Begins a copy set of these tables, each in its mode.
    pub(crate) fn begin_copy_set(
        &mut self,
        copy_set: CopySet,
        modes: &BTreeMap<TableName, CopyMode>,
        publishes: bool,
    ) {
        self.first_copies.clear();
        for (name, mode) in modes {
            let Some(table) = self.tables.get_mut(name) else {
                continue;
            };
            table.phase = TablePhase::Preparing;
            table.mode = *mode;
            self.incomplete.remove(name);

            if publishes && table.is_new() {
                self.first_copies.insert(name.clone());
            }
            // From here on the project writes to the table or topic. A new table stays new: until the swap it has only a shadow table.
            if publishes || table.is_added() {
                table.origin = TableOrigin::Replicated;
            }
        }

        self.last_copy_set = copy_set.number;
        self.copy_set = if modes.is_empty() { None } else { Some(copy_set) };
    }

    /// The copy set of full import, whose state is in the metadata: all tables, or those of a recopy. Tables that have a
    /// request wait for incremental synchronization.
    pub(crate) fn of_import(project: &ProjectRecord) -> Self {
        let recopy = project.recopy.clone().unwrap_or(Recopy {
            prepared: true,
            ..Recopy::default()
        });
        let requested = requested_tables(project);

        let mut record = Self::default();
        for table in mappings(project) {
            let Some(mode) = import_mode(&recopy, &table.source) else {
                continue;
            };
            let mut state = DetachedTable::waiting(table.destination, mode, String::new(), 0);
            state.phase = if requested.contains(&table.source) {
                TablePhase::Waiting
            } else if recopy.prepared {
                TablePhase::Filling
            } else {
                TablePhase::Preparing
            };
            record.tables.insert(table.source, state);
        }
        record
    }

    /// Moves the tables of the copy set to another of its phases.
    pub(crate) fn advance(&mut self, phase: &TablePhase) {
        for table in self.tables.values_mut().filter(|table| table.is_in_copy_set()) {
            table.phase = phase.clone();
        }
    }

    /// Lets a table that has missed changes wait for `repair`, unless it is parked or has a copy of its own.
    pub(crate) fn miss_changes(&mut self, name: &TableName, repair: DetachedTable) {
        self.restart(name);
        let table = self.tables.entry(name.clone()).or_insert(repair);
        if table.is_streamed() {
            table.phase = TablePhase::Waiting;
        }
    }

    /// Forgets all positions, for a capture that begins again. The tables are copied from the start.
    ///
    /// Unless the user `recopies_all`, nothing may be deleted that could not be before: a table that is parked before its rebuild
    /// stays so, and rows that the destination had stay its own.
    pub(crate) fn restart_capture(&mut self, recopies_all: bool) {
        self.copy_set = None;
        self.is_aligned = false;
        self.altering.clear();
        self.seen_changes.clear();
        self.seen_views.clear();
        if recopies_all {
            self.kept.clear();
        }

        for table in self.tables.values_mut() {
            let awaits_consent = !recopies_all && table.is_parked() && table.mode == CopyMode::Rebuild;
            if !table.may_expose && !table.is_streamed() && !awaits_consent {
                table.phase = TablePhase::Waiting;
            }
            table.is_prefilled = false;
            table.requested_at = None;
            table.next_copy = None;
            if recopies_all {
                table.origin = TableOrigin::Replicated;
            }
        }
    }

    /// Lets the parked tables that are merged into this one wait again.
    pub(crate) fn release_merged(&mut self, destination: &TableName) {
        for table in self
            .tables
            .values_mut()
            .filter(|table| table.destination == *destination)
        {
            table.phase = TablePhase::Waiting;
        }
    }

    /// Lets a table wait for its rows to be sent to a queue again. If all its changes were sent so far, none will be skipped.
    pub(crate) fn resend(&mut self, name: &TableName, table: DetachedTable) {
        let is_dropped = self.drops(name);
        match self.tables.get_mut(name) {
            Some(earlier) if earlier.is_in_copy_set() && !is_dropped => {
                earlier.next_copy = earlier.next_copy.max(Some(table.mode.max(earlier.mode)));
                earlier.reason = table.reason;
            }
            Some(earlier) if earlier.is_streamed() => {
                earlier.mode = earlier.mode.max(table.mode);
                earlier.reason = table.reason;
            }
            Some(_) => self.detach(name, table),
            None => self.detach(name, table.queued()),
        }
    }

    /// Ends the copy set: its tables stream, or wait for their next copy.
    pub(crate) fn end_copy_set(&mut self) {
        self.is_aligned = false;
        if self.is_prefilling() {
            for table in self.tables.values_mut().filter(|table| table.is_in_copy_set()) {
                table.phase = TablePhase::Waiting;
                table.is_prefilled = true;
            }
        }

        self.tables
            .retain(|_, table| !table.is_in_copy_set() || table.next_copy.is_some());
        for table in self.tables.values_mut() {
            if let Some(mode) = table.next_copy.take() {
                table.phase = TablePhase::Queued;
                table.mode = mode;
            }
        }
        self.copy_set = None;
    }

    /// Forgets a table that is no longer selected.
    pub(crate) fn remove(&mut self, name: &TableName) {
        // The others cannot go back once the swap may have begun.
        if !self.is_swapping() {
            self.restart(name);
        }
        self.tables.remove(name);
        self.incomplete.remove(name);
    }

    /// Lets the children that were parked with their parent wait again, once that is no longer parked.
    pub(crate) fn release_children(&mut self) {
        while let Some(child) = self.next_released_child() {
            child.phase = TablePhase::Waiting;
        }
    }

    /// A table that was parked with its parent, which is no longer parked.
    fn next_released_child(&mut self) -> Option<&mut DetachedTable> {
        let (name, _) = self.tables.iter().find(|(_, table)| {
            table
                .parked_parent()
                .is_some_and(|parent| !self.has_parked(parent))
        })?;
        let name = name.clone();
        self.tables.get_mut(&name)
    }

    fn has_parked(&self, name: &TableName) -> bool {
        self.tables.get(name).is_some_and(DetachedTable::is_parked)
    }
}

/// The mode of a table in full import; `None` if a partial recopy leaves it out.
fn import_mode(recopy: &Recopy, table: &TableName) -> Option<CopyMode> {
    let name = qualified_name(table);
    if recopy.all || recopy.emptied.contains(&name) {
        Some(CopyMode::Recopy)
    } else if recopy.repaired.contains(&name) && (recopy.partial || !recopy.prepared) {
        Some(CopyMode::Repair)
    } else if recopy.partial {
        None
    } else {
        Some(CopyMode::Import)
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{ContinuityProof, LsnPosition};

    use super::*;

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    fn in_phase(table: &str, phase: TablePhase) -> (TableName, DetachedTable) {
        let waiting = DetachedTable::waiting(name(table), CopyMode::Rebuild, String::new(), 0);
        (name(table), DetachedTable { phase, ..waiting })
    }

    fn waiting(record: &TableStateRecord) -> Vec<&str> {
        record.waiting().map(|(name, _)| name.table.as_str()).collect()
    }

    #[test]
    fn only_a_recopy_of_all_releases_a_parked_rebuild_and_forgets_kept_rows() {
        let cause = ParkCause::from(&Failure::new(
            oms_core::codes::apply::TABLE_NOT_STREAMING,
            "dropped",
        ));
        let mut record = TableStateRecord {
            tables: [in_phase("parked", TablePhase::Parked(cause))].into(),
            kept: [name("kept")].into(),
            ..Default::default()
        };

        record.restart_capture(false);
        assert!(waiting(&record).is_empty() && !record.kept.is_empty());

        record.restart_capture(true);
        assert!(waiting(&record) == ["parked"] && record.kept.is_empty());
    }

    #[test]
    fn a_table_leaves_its_copy_set_with_those_tied_to_it() {
        let from = LsnPosition {
            system: 1,
            lsn: 1,
            part: 0,
            proof: ContinuityProof::default(),
        };
        let mut record = TableStateRecord {
            tables: ["a", "b", "c", "large"]
                .map(|t| in_phase(t, TablePhase::Filling))
                .into(),
            copy_set: Some(CopySet {
                number: 1,
                from: from.into(),
                ties: vec![(name("c"), name("b")), (name("a"), name("b"))],
                dropped: BTreeSet::new(),
                hidden: BTreeSet::new(),
                swap: None,
                prefills: false,
                definitions: Vec::new(),
                own_indexes: BTreeMap::new(),
            }),
            ..Default::default()
        };
        record.restart(&name("a"));
        assert_eq!(waiting(&record), ["a", "b", "c"]);
        assert!(record.copy_set.is_some());
        record.remove(&name("large"));
        assert_eq!(record.copy_set, None);
    }

    #[test]
    fn a_table_of_a_queue_leaves_the_stream_only_for_its_copy_set() {
        let resent = |mode| DetachedTable::waiting(name("a"), mode, String::new(), 0);
        let state =
            |record: &TableStateRecord| record.tables.values().map(|t| (t.is_streamed(), t.mode)).next();
        let mut record = TableStateRecord::default();
        record.resend(&name("a"), resent(CopyMode::Recopy));
        assert_eq!(state(&record), Some((true, CopyMode::Recopy)));
        record.tables = [in_phase("a", TablePhase::Filling)].into();
        record.resend(&name("a"), resent(CopyMode::Recopy));
        assert!(waiting(&record).is_empty() && record.rebuilt().is_empty());
        record.end_copy_set();
        assert_eq!(state(&record), Some((true, CopyMode::Rebuild)));
        record.detach(&name("a"), resent(CopyMode::Recopy));
        record.resend(&name("a"), resent(CopyMode::Recopy));
        assert_eq!(state(&record), Some((false, CopyMode::Recopy)));
    }

    #[test]
    fn descendants_stay_parked_as_long_as_their_ancestor() {
        let parked = |parent: Option<&str>| {
            TablePhase::Parked(ParkCause {
                code: String::new(),
                message: String::new(),
                fields: Box::default(),
                parent: parent.map(name),
                awaits_equality: false,
            })
        };
        let tables = [("a", Some("b")), ("b", Some("c")), ("c", None), ("other", None)];
        let mut record = TableStateRecord {
            tables: tables
                .map(|(table, parent)| in_phase(table, parked(parent)))
                .into(),
            ..Default::default()
        };
        record.release_children();
        assert!(waiting(&record).is_empty());
        let (c, requested) = in_phase("c", TablePhase::Waiting);
        record.detach(&c, requested);
        record.release_children();
        assert_eq!(waiting(&record), ["a", "b", "c"]);
    }
}
