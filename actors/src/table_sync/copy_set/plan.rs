//! Decides which of the waiting tables form a copy set, and in which modes. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, TableName, codes};
use oms_plan::{CascadeTie, tied_tables};

use crate::table_sync::state::{
    record::{CopySet, TableStateRecord},
    transitions::{CopyMode, DetachedTable},
};

/// The waiting tables, with what the source says about them.
pub(super) struct Candidates<'a> {
    pub(super) record: &'a TableStateRecord,
    /// The waiting tables that the source has, each with whether a key identifies its rows.
    pub(super) at_source: BTreeMap<TableName, bool>,
    /// The destination is a queue.
    pub(super) publishes: bool,
    /// Several tables may have one destination.
    pub(super) merges: bool,
}

/// What the destination says about the waiting tables.
#[derive(Debug, Default)]
pub(super) struct DestinationTables {
    /// The tables that it lacks.
    pub(super) missing: BTreeSet<TableName>,
    /// The added tables that keep their rows there, each with its mode.
    pub(super) kept: BTreeMap<TableName, CopyMode>,
}

/// The waiting tables that the source does not have.
#[derive(Debug, Default)]
pub(super) struct AbsentTables {
    /// Dropped at the source. The copy set drops them at the destination.
    pub(super) dropped: BTreeSet<TableName>,
    /// Created and dropped again before their first copy. They are forgotten.
    pub(super) never_copied: Vec<TableName>,
    /// Left to the main stream, which has yet to see what became of them.
    still_streaming: Vec<TableName>,
}

/// The next copy set, before anything of it is stored.
#[derive(Debug)]
pub(super) struct CopySetPlan {
    /// The tables of the copy set, each with its mode.
    pub(super) modes: BTreeMap<TableName, CopyMode>,
    /// See [`CopySet::ties`].
    pub(super) ties: Vec<CascadeTie>,
    /// See [`CopySet::hidden`].
    pub(super) hidden: BTreeSet<TableName>,
    /// See [`CopySet::prefills`].
    pub(super) prefills: bool,
    pub(super) absent: AbsentTables,
    /// The added tables that keep their rows at the destination.
    kept: BTreeSet<TableName>,
}

impl Candidates<'_> {
    /// The waiting tables that the source has.
    pub(super) fn present(&self) -> Vec<(&TableName, &DetachedTable)> {
        self.record
            .waiting_tables()
            .filter(|(name, _)| self.is_present(name))
            .collect()
    }

    fn is_present(&self, name: &TableName) -> bool {
        self.at_source.contains_key(name)
    }

    pub(super) fn has_key(&self, name: &TableName) -> bool {
        self.at_source.get(name) == Some(&true)
    }

    /// Checks that no copy deletes the destination's own rows unasked. A table without a key can only be repaired by emptying it.
    ///
    /// # Errors
    /// With [`Failure::table`] for the first table that would lose such rows.
    pub(super) fn check_own_rows(&self, with_own_rows: &BTreeSet<TableName>) -> Result<(), Failure> {
        for (name, table) in self.present() {
            let keeps_rows = with_own_rows.contains(name) || self.record.kept.contains(name);
            let is_emptied_unasked =
                table.mode == CopyMode::Recopy && table.requested_at.is_none() && !table.is_added();
            let why = if self.record.needs_unrequested_repair(table) && !self.has_key(name) {
                "has missed changes and has no key"
            } else if is_emptied_unasked && !(self.has_key(name) && self.record.kept.contains(name)) {
                "must be copied again"
            } else {
                continue;
            };

            if keeps_rows {
                let message = format!(
                    "{name} {why}; only `project recopy` copies it, because that deletes the destination's own rows"
                );
                return Err(Failure::new(codes::apply::TABLE_NOT_STREAMING, message).of_table(name));
            }
        }
        Ok(())
    }

    /// Plans a copy set of all waiting tables. `ties` are those of cascading foreign keys.
    ///
    /// # Errors
    /// With [`Failure::table`] for a table that the source lacks for no known reason.
    pub(super) fn plan(
        &self,
        destination: DestinationTables,
        mut ties: Vec<CascadeTie>,
    ) -> Result<CopySetPlan, Failure> {
        let absent = self.absent_tables()?;

        let merge_ties = self.merge_ties(&absent.dropped);
        let hidden = merge_ties.iter().map(|(name, _)| name.clone()).collect();
        ties.extend(merge_ties);

        let mut modes = BTreeMap::new();
        for (name, table) in self.present() {
            modes.insert(name.clone(), self.mode(name, table, &destination));
        }
        for name in &absent.dropped {
            modes.insert(name.clone(), CopyMode::Rebuild);
        }

        Ok(CopySetPlan {
            modes,
            ties,
            hidden,
            prefills: false,
            absent,
            kept: destination.kept.into_keys().collect(),
        })
    }

    fn absent_tables(&self) -> Result<AbsentTables, Failure> {
        let mut absent = AbsentTables::default();
        for (name, table) in self.record.waiting_tables() {
            if self.is_present(name) {
                continue;
            }

            if table.may_be_gone && table.is_new() {
                absent.never_copied.push(name.clone());
            } else if table.may_be_gone {
                absent.dropped.insert(name.clone());
            } else if table.is_streamed() {
                absent.still_streaming.push(name.clone());
            } else {
                return Err(Failure::new(codes::src::TABLE_MISSING, name.to_string()).of_table(name));
            }
        }
        Ok(absent)
    }

    /// Ties each merged table to the first one with its destination, which stands for all of them in the copy set. A dropped
    /// table is the first only if all are dropped.
    fn merge_ties(&self, dropped: &BTreeSet<TableName>) -> Vec<CascadeTie> {
        if !self.merges {
            return Vec::new();
        }

        let mut members = self.present();
        members.extend(
            self.record
                .waiting_tables()
                .filter(|(name, _)| dropped.contains(name)),
        );

        let mut leaders = BTreeMap::new();
        let mut ties = Vec::new();
        for (name, table) in members {
            let leader = *leaders.entry(&table.destination).or_insert(name);
            if leader != name {
                ties.push((name.clone(), leader.clone()));
            }
        }
        ties
    }

    /// The mode of a table that the source has.
    fn mode(&self, name: &TableName, table: &DetachedTable, destination: &DestinationTables) -> CopyMode {
        if destination.missing.contains(name) || self.leaves_stale_messages(name, table) {
            return CopyMode::Rebuild;
        }

        let wanted = destination.kept.get(name).copied().unwrap_or(table.mode);
        match wanted {
            CopyMode::Changes if !self.record.needs_unrequested_repair(table) => CopyMode::Changes,
            // Rows cannot be compared without a key.
            mode if !self.has_key(name) => mode.max(CopyMode::Recopy),
            CopyMode::Changes => CopyMode::Repair,
            CopyMode::Import | CopyMode::Recopy if self.record.kept.contains(name) => CopyMode::Repair,
            mode => mode,
        }
    }

    /// Whether consumers of a queue would keep stale rows if the table's rows were only sent again. They can match rows only by a
    /// key, and only if they have got all changes. Of an added table they have no rows.
    fn leaves_stale_messages(&self, name: &TableName, table: &DetachedTable) -> bool {
        let can_match_rows = self.has_key(name) && table.is_streamed();
        self.publishes && !table.is_added() && !can_match_rows
    }

    /// Narrows a plan to the long copies that can run while `parents` stay in the main stream. A later comparison by key makes
    /// up for the foreign key actions that they miss. `None` if the parents must join the copy set instead.
    pub(super) fn prefill(&self, mut plan: CopySetPlan, parents: BTreeSet<TableName>) -> Option<CopySetPlan> {
        let tied = tied_tables(parents, &plan.ties);
        plan.modes.retain(|name, mode| {
            let is_unfilled = self
                .record
                .tables
                .get(name)
                .is_some_and(|table| !table.is_prefilled);
            *mode >= CopyMode::Recopy && tied.contains(name) && self.has_key(name) && is_unfilled
        });
        if plan.modes.is_empty() || !plan.absent.dropped.is_empty() || !plan.hidden.is_empty() {
            return None;
        }

        plan.ties.clear();
        plan.prefills = true;
        Some(plan)
    }
}

impl CopySetPlan {
    /// The tables that get a shadow table.
    pub(super) fn rebuilt(&self) -> Vec<TableName> {
        self.modes
            .iter()
            .filter(|(name, mode)| **mode == CopyMode::Rebuild && !self.absent.dropped.contains(name))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// The tables that stay in place at the destination, and whose DDL was skipped while they were out of the main stream.
    pub(super) fn with_missed_ddl(&self, record: &TableStateRecord) -> Vec<TableName> {
        let mut tables = Vec::new();
        for (name, mode) in &self.modes {
            let was_left_out = record
                .tables
                .get(name)
                .is_some_and(|table| !table.is_streamed() && !table.is_added());
            if *mode != CopyMode::Rebuild && was_left_out {
                tables.push(name.clone());
            }
        }
        tables
    }

    /// Begins the planned copy set in the record.
    pub(super) fn begin(self, record: &mut TableStateRecord, copy_set: CopySet, publishes: bool) {
        for name in self
            .absent
            .never_copied
            .iter()
            .chain(&self.absent.still_streaming)
        {
            record.tables.remove(name);
        }

        let kept = self.kept.into_iter().filter(|name| self.modes.contains_key(name));
        record.kept.extend(kept);

        record.begin_copy_set(copy_set, &self.modes, publishes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table_sync::state::transitions::TableOrigin;

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    fn waiting(mode: CopyMode) -> DetachedTable {
        DetachedTable::waiting(name("destination"), mode, String::new(), 0)
    }

    fn gone() -> DetachedTable {
        DetachedTable {
            may_be_gone: true,
            ..waiting(CopyMode::Rebuild)
        }
    }

    fn record<const N: usize>(tables: [(&str, DetachedTable); N]) -> TableStateRecord {
        TableStateRecord {
            tables: tables.map(|(table, state)| (name(table), state)).into(),
            ..Default::default()
        }
    }

    fn candidates<'a>(record: &'a TableStateRecord, at_source: &[(&str, bool)]) -> Candidates<'a> {
        Candidates {
            record,
            at_source: at_source
                .iter()
                .map(|(table, has_key)| (name(table), *has_key))
                .collect(),
            publishes: false,
            merges: false,
        }
    }

    fn plan(candidates: &Candidates<'_>) -> CopySetPlan {
        candidates.plan(DestinationTables::default(), Vec::new()).unwrap()
    }

    #[test]
    fn a_table_that_has_missed_changes_is_repaired_or_without_a_key_recopied() {
        let record = record([
            ("streamed", waiting(CopyMode::Changes).queued()),
            ("keyed", waiting(CopyMode::Changes)),
            ("keyless", waiting(CopyMode::Changes)),
        ]);
        let at_source = [("streamed", true), ("keyed", true), ("keyless", false)];

        let modes = plan(&candidates(&record, &at_source)).modes;

        assert_eq!(modes[&name("streamed")], CopyMode::Changes);
        assert_eq!(modes[&name("keyed")], CopyMode::Repair);
        assert_eq!(modes[&name("keyless")], CopyMode::Recopy);
    }

    #[test]
    fn the_destinations_own_rows_are_not_deleted_unasked() {
        let record = record([("a", waiting(CopyMode::Changes))]);
        let with_own_rows = BTreeSet::from([name("a")]);

        let keyed = candidates(&record, &[("a", true)]).check_own_rows(&with_own_rows);
        let keyless = candidates(&record, &[("a", false)]).check_own_rows(&with_own_rows);

        assert!(keyed.is_ok());
        assert_eq!(keyless.unwrap_err().table(), Some(&name("a")));
    }

    #[test]
    fn a_table_with_own_rows_is_emptied_only_on_request() {
        let with_own_rows = BTreeSet::from([name("a")]);
        let check = |table: DetachedTable| {
            candidates(&record([("a", table)]), &[("a", true)]).check_own_rows(&with_own_rows)
        };
        let requested = DetachedTable {
            requested_at: Some(oms_core::testing::numbered_position(1)),
            ..waiting(CopyMode::Recopy)
        };

        assert!(check(waiting(CopyMode::Recopy)).is_err());
        assert!(check(requested).is_ok());
    }

    #[test]
    fn a_table_that_the_destination_lacks_is_rebuilt() {
        let record = record([("a", waiting(CopyMode::Repair))]);
        let destination = DestinationTables {
            missing: [name("a")].into(),
            ..Default::default()
        };

        let plan = candidates(&record, &[("a", true)])
            .plan(destination, Vec::new())
            .unwrap();

        assert_eq!(plan.rebuilt(), [name("a")]);
    }

    #[test]
    fn a_topic_is_rebuilt_once_it_has_missed_changes() {
        let record = record([
            ("streamed", waiting(CopyMode::Recopy).queued()),
            ("left_out", waiting(CopyMode::Recopy)),
        ]);
        let mut candidates = candidates(&record, &[("streamed", true), ("left_out", true)]);
        candidates.publishes = true;

        assert_eq!(plan(&candidates).rebuilt(), [name("left_out")]);
    }

    #[test]
    fn of_the_absent_tables_only_dropped_ones_are_in_the_copy_set() {
        let record = record([
            ("dropped", gone()),
            (
                "new",
                DetachedTable {
                    origin: TableOrigin::New,
                    ..gone()
                },
            ),
            ("streamed", waiting(CopyMode::Repair).queued()),
        ]);

        let plan = plan(&candidates(&record, &[]));

        assert_eq!(plan.modes, BTreeMap::from([(name("dropped"), CopyMode::Rebuild)]));
        assert_eq!(plan.absent.never_copied, [name("new")]);
        assert_eq!(plan.absent.still_streaming, [name("streamed")]);
        assert!(plan.rebuilt().is_empty());
    }

    #[test]
    fn a_table_that_is_absent_for_no_known_reason_is_an_error() {
        let record = record([("a", waiting(CopyMode::Recopy))]);

        let planned = candidates(&record, &[]).plan(DestinationTables::default(), Vec::new());

        assert_eq!(planned.unwrap_err().code(), codes::src::TABLE_MISSING);
    }

    #[test]
    fn a_table_that_exists_stands_for_those_merged_with_it() {
        let record = record([("a", gone()), ("b", waiting(CopyMode::Rebuild))]);
        let mut candidates = candidates(&record, &[("b", true)]);
        candidates.merges = true;

        let plan = plan(&candidates);

        assert_eq!(plan.hidden, BTreeSet::from([name("a")]));
        assert_eq!(plan.ties, [(name("a"), name("b"))]);
    }

    #[test]
    fn only_a_child_with_a_key_is_copied_without_its_parent() {
        let record = record([("child", waiting(CopyMode::Recopy))]);

        for has_key in [true, false] {
            let candidates = candidates(&record, &[("child", has_key)]);
            let ties = vec![(name("child"), name("parent"))];
            let plan = candidates.plan(DestinationTables::default(), ties).unwrap();

            let prefill = candidates.prefill(plan, [name("parent")].into());

            assert_eq!(prefill.is_some(), has_key);
        }
    }
}
