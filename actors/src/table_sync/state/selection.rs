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
    /// Also views, and tables that are gone. `None`: the user has removed it.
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
        let selected = project.selection.iter().filter_map(|object| {
            Some((
                table_name(object.source.as_ref()?),
                object.destination.as_ref().map(table_name),
            ))
        });
        let removed = project
            .objects
            .iter()
            .filter(|o| o.state() == ObjectState::Removed && o.part.is_empty());
        let removed = removed.map(|o| (TableName::new(&o.database, &o.table), None));
        Self {
            listed: all_mappings(project)
                .into_iter()
                .map(|m| (m.source, m.destination))
                .collect(),
            named: selected.chain(removed).collect(),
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

    /// The tables that are merged into one of these destinations.
    fn shards<'s>(
        &'s self,
        record: &'s TableStateRecord,
        destinations: &BTreeSet<&TableName>,
    ) -> BTreeMap<&'s TableName, &'s TableName> {
        let detached = record
            .tables
            .iter()
            .map(|(name, table)| (name, &table.destination));
        let all = self.listed.iter().chain(detached);
        all.filter(|(_, to)| self.merges && destinations.contains(to))
            .collect()
    }

    /// These tables and those that are merged with them.
    pub(crate) fn with_merged_tables(
        &self,
        record: &TableStateRecord,
        tables: &BTreeSet<TableName>,
    ) -> BTreeSet<TableName> {
        let destinations: Vec<TableName> = tables.iter().filter_map(|name| self.destination(name)).collect();
        let shards = self.shards(record, &destinations.iter().collect());
        shards.into_keys().chain(tables).cloned().collect()
    }

    /// Gives these tables their states, and the same to those that are merged with them: their rows cannot be told apart.
    pub(crate) fn detach(&self, record: &mut TableStateRecord, mut tables: Vec<(TableName, DetachedTable)>) {
        let leaders: BTreeMap<&TableName, &DetachedTable> =
            tables.iter().map(|(_, t)| (&t.destination, t)).collect();
        let shards = self.shards(record, &leaders.keys().copied().collect());
        let named: BTreeSet<&TableName> = tables.iter().map(|(name, _)| name).collect();
        let others = shards.iter().filter(|(name, _)| !named.contains(*name));
        let others: Vec<_> = others
            .filter_map(|(name, to)| {
                let mut table = DetachedTable {
                    may_be_gone: false,
                    ..DetachedTable::clone(leaders.get(to)?)
                };
                if table.is_new() {
                    table.origin = TableOrigin::Replicated;
                }
                Some((TableName::clone(name), table))
            })
            .collect();
        for (_, table) in &mut tables {
            // The destination's table is that of the others.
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
}
