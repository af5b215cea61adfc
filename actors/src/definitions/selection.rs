//! The tables covered by DDL replication, and their names at the destination.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_connector::DdlPorts;
use oms_core::{Failure, Position, TableName, table_rules::folded};
use oms_schema::{DdlSelection, TableDefinition};
use oms_transform::TableTransforms;

/// Maps a table created after the project to its name at the destination, if it is selected.
pub type NewTables = Arc<dyn Fn(&TableName) -> Option<TableName> + Send + Sync>;

/// Maps a database that matches a pattern of the selection to its name at the destination.
pub type NewDatabases = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// The tables covered by DDL replication, and their names at the destination.
#[derive(Clone, derive_more::Debug)]
#[debug(
    "FollowedSelection(named: {named:?}, removed: {removed:?}, joined: {joined:?}, databases: {databases:?}, choices: {choices:?})"
)]
pub struct FollowedSelection {
    /// Tables and views that are selected, and their names at the destination.
    pub named: BTreeMap<TableName, TableName>,
    /// The tables that the user removed from the project.
    pub removed: BTreeSet<TableName>,
    /// The tables that were added while the project ran: changes and statements up to this position have been carried
    /// over by others.
    pub joined: BTreeMap<TableName, Position>,
    /// The selection rules for tables that did not exist when the project was created.
    pub new_tables: NewTables,
    /// Databases of which something is selected, and their names at the destination.
    pub databases: BTreeMap<String, String>,
    /// `None` unless a rule has a pattern for the database.
    pub new_databases: Option<NewDatabases>,
    /// Several tables may have one destination.
    pub merges: bool,
    /// The tables came from the destination.
    pub is_reverse: bool,
    /// Which rows and columns of them move.
    pub choices: TableTransforms,
}

impl FollowedSelection {
    /// The destination's name of an object by the spec, whether or not it is replicated now.
    pub(super) fn mapped(&self, name: &TableName) -> Option<TableName> {
        self.named.get(name).cloned().or_else(|| (self.new_tables)(name))
    }

    /// The destination's name of a database whose DDL is replicated.
    pub(super) fn database(&self, name: &str) -> Option<String> {
        let listed = self.databases.get(name).cloned();
        listed.or_else(|| self.new_databases.as_ref()?(name))
    }

    /// The source's databases whose DDL is replicated now.
    pub(super) async fn source_databases(&self, ports: &dyn DdlPorts) -> Result<Vec<String>, Failure> {
        let mut all: BTreeSet<String> = self.databases.keys().cloned().collect();
        if let Some(matches) = &self.new_databases {
            let present = ports.databases().await?.into_iter();
            all.extend(present.filter(|name| matches(name).is_some()));
        }
        Ok(Vec::from_iter(all))
    }

    /// The databases of the destination in which something is defined.
    pub(super) fn destinations(&self) -> Vec<&str> {
        let of_tables = self.named.values().map(|name| &*name.database);
        let all: BTreeSet<&str> = of_tables
            .chain(self.databases.values().map(String::as_str))
            .collect();
        all.into_iter().collect()
    }
}

/// The selection as it stands just before one DDL statement.
pub(super) struct CurrentSelection<'a> {
    pub(super) selection: &'a FollowedSelection,
    /// Tables that existed when definitions were read first and that no selection names.
    pub(super) excluded: &'a BTreeSet<TableName>,
    /// Tables that are no longer replicated, because what a skipped statement left of them is not known.
    pub(super) left_out: &'a BTreeSet<TableName>,
    /// Tables that join after the statement.
    pub(super) waiting: &'a BTreeMap<TableName, Position>,
    /// Tables that are not streaming.
    pub(super) detached: &'a BTreeSet<TableName>,
    pub(super) taken: &'a TakenNames,
    pub(super) originals: &'a BTreeMap<TableName, TableDefinition>,
}

/// The destination names that are already assigned to objects of the source.
#[derive(Default)]
pub(super) struct TakenNames {
    /// The source's name by the destination's, as the destination compares names.
    owners: BTreeMap<TableName, TableName>,
    folds: bool,
}

impl TakenNames {
    /// Indexes objects by their names at the source and at a destination that `folds` case or not.
    pub(super) fn new<'a>(pairs: impl Iterator<Item = (&'a TableName, &'a TableName)>, folds: bool) -> Self {
        let owners = pairs.map(|(from, to)| (folded(to, folds), from.clone()));
        Self {
            owners: owners.collect(),
            folds,
        }
    }

    fn owner(&self, to: &TableName) -> Option<&TableName> {
        self.owners.get(&folded(to, self.folds))
    }
}

impl DdlSelection for CurrentSelection<'_> {
    fn destination(&self, table: &TableName) -> Option<TableName> {
        let selection = self.selection;
        if selection.removed.contains(table)
            || self.left_out.contains(table)
            || self.waiting.contains_key(table)
            || self.detached.contains(table)
        {
            return None;
        }

        if let Some(to) = selection.named.get(table) {
            return Some(to.clone());
        }
        if self.excluded.contains(table) {
            return None;
        }
        (selection.new_tables)(table)
    }

    fn database(&self, name: &str) -> Option<String> {
        self.selection.database(name)
    }

    fn obstacle(&self, table: &TableName) -> Option<String> {
        if self.selection.merges {
            return None;
        }

        let to = self.destination(table)?;
        let other = self.taken.owner(&to).filter(|other| *other != table)?;
        Some(format!(
            "at the destination it would be {to}, which is {other} already"
        ))
    }

    fn original(&self, destination: &TableName) -> Option<&TableDefinition> {
        self.originals.get(destination)
    }

    fn is_chosen_alike(&self, one: &TableName, other: &TableName) -> bool {
        let choices = &self.selection.choices;
        choices.of(one) == choices.of(other)
    }
}
