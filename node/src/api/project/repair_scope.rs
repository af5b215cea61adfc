//! Decides what a repair by incremental synchronization does with the named tables, and with those that cascades tie to them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::TableName;
use oms_plan::qualified_name;
use oms_proto::{meta::TableRequest, v1::TableState};

type Tables = BTreeSet<TableName>;

/// The inputs that determine the scope of a repair.
pub(super) struct RepairScope {
    /// The named tables and all that are tied to them.
    pub(super) tied: Tables,
    /// Children and their parents, for the keys whose actions the source does not log.
    pub(super) ties: Vec<(TableName, TableName)>,
    /// The tables with a key.
    pub(super) keyed: Tables,
    /// The states of the tables that are not streaming.
    pub(super) states: BTreeMap<TableName, TableState>,
    /// The tables that were to receive only their changes during an earlier, unfinished repair.
    pub(super) followers: Tables,
    /// The repair deletes nothing, so it cannot make up for a skipped delete.
    pub(super) keeps_rows: bool,
}

impl RepairScope {
    pub(super) fn request(&self, named: &Tables) -> TableRequest {
        let state = |name: &TableName| self.states.get(name).copied();
        let is_applied = |name: &TableName| matches!(state(name), None | Some(TableState::Incomplete));
        let mut written = self.tied.clone();
        written.retain(|name| named.contains(name) || state(name) == Some(TableState::Incomplete));
        // The named tables' copy set begins again, so all its tables miss changes.
        let is_in_copy_set =
            |name: &TableName| matches!(state(name), Some(TableState::Copying | TableState::CatchingUp));
        if named.iter().any(is_in_copy_set) {
            written.extend(self.followers.intersection(&self.tied).cloned());
        }
        // Safe mode gets past the damage only in a table with a key.
        let mut left_out = written.clone();
        left_out.retain(|name| !is_applied(name) || !self.keyed.contains(name));
        // Descendants of the tables left out miss actions meanwhile. One that has a copy under way is left to that.
        while let Some((child, _)) = self
            .ties
            .iter()
            .find(|(child, parent)| left_out.contains(parent) && !left_out.contains(child))
        {
            left_out.insert(child.clone());
            if is_applied(child) || state(child) == Some(TableState::Parked) || self.followers.contains(child)
            {
                written.insert(child.clone());
            }
        }
        let is_tied = |name: &TableName| {
            self.ties
                .iter()
                .any(|(child, parent)| child == name || parent == name)
        };
        let mut streamed = &self.tied - &left_out;
        streamed.retain(is_applied);
        // A table that leaves at once also gets past a change that safe mode cannot apply.
        if !self.keeps_rows && !streamed.iter().any(is_tied) {
            streamed.clear();
        }
        TableRequest {
            repaired: written.intersection(&self.keyed).map(qualified_name).collect(),
            emptied: written.difference(&self.keyed).map(qualified_name).collect(),
            streamed: streamed.iter().map(qualified_name).collect(),
            ..Default::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    fn tables(names: &str) -> Tables {
        names.split(' ').map(name).collect()
    }

    /// `a` is the parent of `b`, and that of `c`, which has no key.
    fn chain(states: &[(&str, TableState)]) -> RepairScope {
        RepairScope {
            tied: tables("a b c"),
            ties: vec![(name("b"), name("a")), (name("c"), name("b"))],
            keyed: tables("a b alone"),
            states: states
                .iter()
                .map(|(table, state)| (name(table), *state))
                .collect(),
            followers: Tables::new(),
            keeps_rows: false,
        }
    }

    /// The repaired, emptied and streamed tables.
    fn planned(scope: &RepairScope, named: &str) -> [String; 3] {
        let request = scope.request(&tables(named));
        [request.repaired, request.emptied, request.streamed].map(|list| {
            list.into_iter()
                .map(|name| name.table)
                .collect::<Vec<_>>()
                .join(" ")
        })
    }

    #[test]
    fn a_repair_writes_only_the_named_tables_and_those_that_miss_changes() {
        assert_eq!(planned(&chain(&[]), "a"), ["a", "", "a b c"]);
        assert_eq!(planned(&chain(&[]), "b"), ["b", "", "a b c"]);
        assert_eq!(planned(&chain(&[]), "c"), ["", "c", "a b"]);
        let parked = chain(&[("b", TableState::Parked), ("c", TableState::Parked)]);
        assert_eq!(planned(&parked, "b"), ["b", "c", "a"]);
        assert_eq!(planned(&parked, "a"), ["a", "", "a"]);
        let incomplete = chain(&[("a", TableState::Incomplete)]);
        assert_eq!(planned(&incomplete, "b"), ["a b", "", "a b c"]);
    }

    #[test]
    fn a_second_repair_lists_the_tables_that_it_makes_miss_changes() {
        let during = |state: TableState| RepairScope {
            followers: tables("a c"),
            ..chain(&[("a", state), ("b", state), ("c", state)])
        };
        assert_eq!(planned(&during(TableState::Waiting), "b"), ["b", "c", ""]);
        assert_eq!(planned(&during(TableState::Copying), "b"), ["a b", "c", ""]);
    }

    #[test]
    fn a_table_without_ties_stays_in_the_stream_only_if_nothing_may_be_deleted() {
        let mut scope = chain(&[]);
        scope.tied = tables("alone");
        assert_eq!(planned(&scope, "alone"), ["alone", "", ""]);
        scope.keeps_rows = true;
        assert_eq!(planned(&scope, "alone"), ["alone", "", "alone"]);
    }
}
