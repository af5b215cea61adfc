//! A project's selected tables and views, indexed by name.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::TableName;
use oms_plan::{NewTables, all_mappings, table_name};
use oms_proto::{meta::ProjectRecord, v1::ObjectState};

use super::{
    record::TableStateRecord,
    transitions::{DetachedTable, TableOrigin},
};

pub(crate) struct TableSelection<'a> {
    /// The tables whose rows move, with their destinations.
    pub(crate) listed: BTreeMap<TableName, TableName>,
    /// The destinations of all objects, also of views and of tables that are gone. `None` if the user has removed the object.
    named: BTreeMap<TableName, Option<TableName>>,
    new_tables: Option<&'a NewTables>,
    merges: bool,
}

impl<'a> TableSelection<'a> {
    pub(crate) fn from_project(
        project: &ProjectRecord,
        new_tables: Option<&'a NewTables>,
        merges: bool,
    ) -> Self {
        let listed = all_mappings(project)
            .into_iter()
            .map(|names| (names.source, names.destination))
            .collect();

        let mut named = BTreeMap::new();
        for object in &project.selection {
            if let Some(source) = &object.source {
                named.insert(table_name(source), object.destination.as_ref().map(table_name));
            }
        }
        for object in &project.objects {
            if object.state() == ObjectState::Removed && object.part.is_empty() {
                named.insert(TableName::new(&object.database, &object.table), None);
            }
        }

        Self {
            listed,
            named,
            new_tables,
            merges,
        }
    }

    /// The destination name of a table or view; `None` if it is not selected.
    pub(crate) fn destination(&self, name: &TableName) -> Option<TableName> {
        match self.named.get(name) {
            Some(destination) => destination.clone(),
            None => self.new_tables?.destination(name),
        }
    }

    pub(crate) fn selects(&self, name: &TableName) -> bool {
        self.destination(name).is_some()
    }

    /// The tables that are merged into one of these destinations.
    fn merged_into<'s>(
        &'s self,
        record: &'s TableStateRecord,
        destinations: &BTreeSet<&TableName>,
    ) -> BTreeMap<&'s TableName, &'s TableName> {
        if !self.merges {
            return BTreeMap::new();
        }

        let detached = record
            .tables
            .iter()
            .map(|(name, table)| (name, &table.destination));
        let all = self.listed.iter().chain(detached);
        all.filter(|(_, to)| destinations.contains(to)).collect()
    }

    /// These tables and those that are merged with them.
    pub(crate) fn with_merged_tables(
        &self,
        record: &TableStateRecord,
        tables: &BTreeSet<TableName>,
    ) -> BTreeSet<TableName> {
        let destinations: Vec<TableName> = tables.iter().filter_map(|name| self.destination(name)).collect();
        let members = self.merged_into(record, &destinations.iter().collect());
        members.into_keys().chain(tables).cloned().collect()
    }

    /// Gives these tables their states, and the same to those that are merged with them: their rows cannot be told apart.
    pub(crate) fn detach(&self, record: &mut TableStateRecord, mut tables: Vec<(TableName, DetachedTable)>) {
        let others = self.states_of_merged(record, &tables);

        // A new table that is merged with others has their table at the destination.
        for (_, table) in &mut tables {
            if table.is_new()
                && others
                    .iter()
                    .any(|(_, other)| other.destination == table.destination)
            {
                table.origin = TableOrigin::Replicated;
            }
        }

        for (name, table) in tables.into_iter().chain(others) {
            record.detach(&name, table);
        }
    }

    /// The other tables that are merged with these, each with a copy of the state.
    fn states_of_merged(
        &self,
        record: &TableStateRecord,
        tables: &[(TableName, DetachedTable)],
    ) -> Vec<(TableName, DetachedTable)> {
        let by_destination: BTreeMap<&TableName, &DetachedTable> = tables
            .iter()
            .map(|(_, table)| (&table.destination, table))
            .collect();
        let given: BTreeSet<&TableName> = tables.iter().map(|(name, _)| name).collect();
        let members = self.merged_into(record, &by_destination.keys().copied().collect());

        let mut others = Vec::new();
        for (name, destination) in members {
            if given.contains(name) {
                continue;
            }
            let Some(&state) = by_destination.get(destination) else {
                continue;
            };

            let mut table = state.clone();
            table.may_be_gone = false;
            if table.is_new() {
                table.origin = TableOrigin::Replicated;
            }
            others.push((name.clone(), table));
        }
        others
    }
}
