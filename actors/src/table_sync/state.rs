//! The states of a table, and all transitions between them.

use std::collections::BTreeSet;

use oms_core::{ErrorFields, Failure, Position, TableName};
use oms_plan::tied_tables;
use serde::{Deserialize, Serialize};

use super::record::TableStateRecord;

/// The method that brings a table's rows up to date. Later variants include the earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum CopyMode {
    /// Only its changes are applied. It is in the batch because cascades tie it to a repaired table.
    Changes,
    /// Rows that differ are overwritten.
    Repair,
    /// The table is emptied and copied. To a queue its rows are sent again.
    Recopy,
    /// A shadow table is copied and swapped in. To a queue a TRUNCATE message precedes its rows.
    Rebuild,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum TablePhase {
    Waiting,
    /// It is in the batch, which copies it or catches up.
    Copying,
    Parked(ParkCause),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ParkCause {
    pub(super) code: String,
    /// Without row values.
    pub(super) message: String,
    #[serde(default, skip_serializing_if = "ErrorFields::is_empty")]
    pub(super) fields: Box<ErrorFields>,
    /// Set if it is parked only because this parent is.
    pub(super) parent: Option<TableName>,
}

impl From<&Failure> for ParkCause {
    fn from(failure: &Failure) -> Self {
        Self {
            code: failure.code().as_str().to_owned(),
            message: failure.text(),
            fields: Box::new(failure.fields()),
            parent: None,
        }
    }
}

/// A table or view that is not streaming.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DetachedTable {
    pub(super) destination: TableName,
    pub(super) is_view: bool,
    pub(super) mode: CopyMode,
    pub(super) phase: TablePhase,
    /// Why it left, for people.
    pub(super) reason: String,
    pub(super) since_ms: i64,
    /// The project has no such table at the destination, so one of this name is somebody else's.
    pub(super) is_new: bool,
    /// The source has reported that it was dropped or renamed. Only then is a table dropped that the source does not show.
    pub(super) may_be_gone: bool,
    /// The user has asked for the copy, knowing the schema changes up to here.
    pub(super) requested_at: Option<Position>,
    /// It was added to the project, so rows at the destination are somebody else's.
    #[serde(default)]
    pub(super) must_be_empty: bool,
    /// The main stream applies its changes while it waits, so that none is skipped.
    #[serde(default)]
    pub(super) is_streamed: bool,
    /// To a queue: it has changed in its batch. That only sends its changes, and it then waits for this copy.
    #[serde(default)]
    pub(super) next_copy: Option<CopyMode>,
    /// It may hold what a filter hid under another name, so only a request copies it.
    #[serde(default)]
    pub(super) may_expose: bool,
}

impl DetachedTable {
    pub(super) fn waiting(destination: TableName, mode: CopyMode, reason: String, now_ms: i64) -> Self {
        Self {
            destination,
            is_view: false,
            mode,
            phase: TablePhase::Waiting,
            reason,
            since_ms: now_ms,
            is_new: false,
            may_be_gone: false,
            requested_at: None,
            must_be_empty: false,
            is_streamed: false,
            next_copy: None,
            may_expose: false,
        }
    }

    pub(super) fn is_parked(&self) -> bool {
        matches!(self.phase, TablePhase::Parked(_))
    }

    /// Whether the user's request took a schema change at this position into account.
    pub(super) fn was_requested_after(&self, change: &Position) -> bool {
        !self.is_parked() && !self.is_streamed && self.requested_at.as_ref().is_some_and(|at| change <= at)
    }
}

impl TableStateRecord {
    /// Takes a table out of the batch, with those tied to it. They are copied from the start.
    pub(super) fn restart(&mut self, name: &TableName) {
        let Some(batch) = &self.batch else { return };
        let mut group = BTreeSet::from([name.clone()]);
        group = tied_tables(group, &batch.ties);
        if self
            .tables
            .get(name)
            .is_some_and(|table| table.phase == TablePhase::Copying)
        {
            for name in &group {
                if let Some(table) = self
                    .tables
                    .get_mut(name)
                    .filter(|t| t.phase == TablePhase::Copying)
                {
                    (table.phase, table.next_copy) = (TablePhase::Waiting, None);
                }
            }
        }
        if self.in_phase(TablePhase::Copying).next().is_none() {
            self.batch = None;
        }
    }

    /// Gives a table this state in place of the one that it has.
    pub(super) fn detach(&mut self, name: &TableName, mut table: DetachedTable) {
        self.restart(name);
        (table.is_streamed, table.next_copy) = (false, None);
        if let Some(earlier) = self.tables.get(name) {
            table.must_be_empty |= earlier.must_be_empty && table.requested_at.is_none();
            table.since_ms = earlier.since_ms;
            table.may_be_gone |= earlier.may_be_gone;
            table.is_new |= earlier.is_new && table.requested_at.is_none();
        }
        self.tables.insert(name.clone(), table);
    }

    /// Lets a table wait for its rows to be sent to a queue again. If all its changes were sent so far, none will be skipped.
    pub(super) fn resend(&mut self, name: &TableName, mut table: DetachedTable) {
        let is_dropped = self
            .batch
            .as_ref()
            .is_some_and(|batch| batch.dropped.contains(name));
        match self.tables.get_mut(name) {
            Some(earlier) if earlier.phase == TablePhase::Copying && !is_dropped => {
                earlier.next_copy = earlier.next_copy.max(Some(table.mode.max(earlier.mode)));
                earlier.reason = table.reason;
            }
            Some(earlier) if earlier.is_streamed => {
                (earlier.mode, earlier.reason) = (earlier.mode.max(table.mode), table.reason);
            }
            Some(_) => self.detach(name, table),
            None => {
                table.is_streamed = true;
                self.tables.insert(name.clone(), table);
            }
        }
    }

    /// Ends the batch: its tables stream, or wait for their next copy.
    pub(super) fn end_batch(&mut self) {
        for name in std::mem::take(&mut self.repaired_next) {
            let table = self.tables.get_mut(&name);
            if let Some(table) = table.filter(|t| t.phase == TablePhase::Copying && t.next_copy.is_none()) {
                (table.next_copy, table.requested_at) = (Some(CopyMode::Repair), None);
                "its topic may have rows from before its rebuild".clone_into(&mut table.reason);
            }
        }
        self.tables
            .retain(|_, table| table.phase != TablePhase::Copying || table.next_copy.is_some());
        for table in self.tables.values_mut() {
            if let Some(mode) = table.next_copy.take() {
                (table.phase, table.mode, table.is_streamed) = (TablePhase::Waiting, mode, true);
                table.is_new = false;
            }
        }
        self.batch = None;
    }

    /// Forgets a table that is no longer selected.
    pub(super) fn remove(&mut self, name: &TableName) {
        // The others cannot go back once the swap may have begun.
        if self.batch.as_ref().is_none_or(|batch| batch.swap.is_none()) {
            self.restart(name);
        }
        self.tables.remove(name);
        self.incomplete.remove(name);
    }

    /// Lets the children that were parked with their parent wait again, once that is no longer parked.
    pub(super) fn release_children(&mut self) {
        loop {
            let is_parked = |name: &TableName| self.tables.get(name).is_some_and(DetachedTable::is_parked);
            let is_free = |table: &DetachedTable| match &table.phase {
                TablePhase::Parked(cause) => cause.parent.as_ref().is_some_and(|parent| !is_parked(parent)),
                TablePhase::Waiting | TablePhase::Copying => false,
            };
            let free = self
                .tables
                .iter()
                .find(|(_, table)| is_free(table))
                .map(|(name, _)| name.clone());
            match free.and_then(|name| self.tables.get_mut(&name)) {
                Some(table) => table.phase = TablePhase::Waiting,
                None => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{ContinuityProof, LsnPosition};

    use super::{super::record::CopyBatch, *};

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    fn in_phase(table: &str, phase: TablePhase) -> (TableName, DetachedTable) {
        let waiting = DetachedTable::waiting(name(table), CopyMode::Rebuild, String::new(), 0);
        (name(table), DetachedTable { phase, ..waiting })
    }

    fn waiting(record: &TableStateRecord) -> Vec<&str> {
        record
            .in_phase(TablePhase::Waiting)
            .map(|(name, _)| name.table.as_str())
            .collect()
    }

    #[test]
    fn a_table_leaves_its_batch_with_those_tied_to_it() {
        let from = LsnPosition {
            system: 1,
            lsn: 1,
            part: 0,
            proof: ContinuityProof::default(),
        };
        let mut record = TableStateRecord {
            tables: ["a", "b", "c", "large"]
                .map(|t| in_phase(t, TablePhase::Copying))
                .into(),
            batch: Some(CopyBatch {
                number: 1,
                from: from.into(),
                ties: vec![(name("c"), name("b")), (name("a"), name("b"))],
                dropped: BTreeSet::new(),
                hidden: BTreeSet::new(),
                swap: None,
            }),
            ..Default::default()
        };
        record.restart(&name("a"));
        assert_eq!(waiting(&record), ["a", "b", "c"]);
        assert!(record.batch.is_some());
        record.remove(&name("large"));
        assert_eq!(record.batch, None);
    }

    #[test]
    fn a_table_of_a_queue_leaves_the_stream_only_for_its_batch() {
        let resent = |mode| DetachedTable::waiting(name("a"), mode, String::new(), 0);
        let state =
            |record: &TableStateRecord| record.tables.values().map(|t| (t.is_streamed, t.mode)).next();
        let mut record = TableStateRecord::default();
        record.resend(&name("a"), resent(CopyMode::Recopy));
        assert_eq!(state(&record), Some((true, CopyMode::Recopy)));
        record.tables = [in_phase("a", TablePhase::Copying)].into();
        record.resend(&name("a"), resent(CopyMode::Recopy));
        assert!(waiting(&record).is_empty() && record.rebuilt().is_empty());
        record.end_batch();
        assert_eq!(state(&record), Some((true, CopyMode::Rebuild)));
        record.detach(&name("a"), resent(CopyMode::Recopy));
        record.resend(&name("a"), resent(CopyMode::Recopy));
        assert_eq!(state(&record), Some((false, CopyMode::Recopy)));
    }

    #[test]
    fn a_repair_follows_a_rebuild_without_a_truncate_message() {
        let mut record = TableStateRecord {
            tables: ["a", "b"].map(|t| in_phase(t, TablePhase::Copying)).into(),
            repaired_next: [name("a")].into(),
            ..Default::default()
        };
        record.end_batch();
        let states: Vec<_> = record.tables.values().map(|t| (t.is_streamed, t.mode)).collect();
        assert_eq!(states, [(true, CopyMode::Repair)]);
        assert!(waiting(&record) == ["a"] && record.repaired_next.is_empty());
    }

    #[test]
    fn descendants_stay_parked_as_long_as_their_ancestor() {
        let parked = |parent: Option<&str>| {
            TablePhase::Parked(ParkCause {
                code: String::new(),
                message: String::new(),
                fields: Box::default(),
                parent: parent.map(name),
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
