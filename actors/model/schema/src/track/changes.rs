//! Finds the tables that differ between two versions of a tracker, and the tables that refer to others.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::TableName;

use super::{SchemaTracker, TrackedDatabase, shared_map::unshared_keys};

impl SchemaTracker {
    /// The tables that may have been created, changed or dropped since `earlier`, or have begun or ceased to be a tool's. Tables
    /// that this tracker still shares with that clone of it are not looked at.
    pub fn changed_since(&self, earlier: &Self) -> BTreeSet<TableName> {
        let mut changed = BTreeSet::new();
        for database in unshared_keys(&self.databases, &earlier.databases) {
            let tables = match (self.databases.get(database), earlier.databases.get(database)) {
                (Some(now), Some(then)) => now.changed_since(then),
                (Some(only), None) | (None, Some(only)) => only.tables.keys().map(String::as_str).collect(),
                (None, None) => continue,
            };
            changed.extend(tables.into_iter().map(|table| TableName::new(database, table)));
        }
        changed
    }

    /// Whether a foreign key to this table can act. With `foreign_key_checks` off a child is created before its parent, or
    /// outlives it; and after the swap of an online change it refers to the tool's old table, which nobody writes.
    pub fn is_live_parent(&self, parent: &TableName) -> bool {
        let may_exist = !self.follows(&parent.database) || self.table(parent).is_some();
        may_exist && self.online_base(parent).is_none()
    }

    /// The tables with a parent for which [`Self::is_live_parent`] may have changed since `earlier`.
    pub fn reparented_since(&self, earlier: &Self) -> Vec<TableName> {
        let mut databases = unshared_keys(&self.databases, &earlier.databases);
        databases.retain(|name| self.follows(name) != earlier.follows(name));

        let mut parents: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for name in self.changed_since(earlier) {
            if self.is_live_parent(&name) != earlier.is_live_parent(&name) {
                parents.entry(name.database).or_default().insert(name.table);
            }
        }

        if databases.is_empty() && parents.is_empty() {
            return Vec::new();
        }
        self.referring(|database, table| {
            databases.contains(database) || parents.get(database).is_some_and(|tables| tables.contains(table))
        })
    }

    /// The tables with a foreign key to this one, in the order of their names.
    pub(crate) fn children(&self, parent: &TableName) -> Vec<TableName> {
        self.referring(|database, table| table == parent.table && database == parent.database)
    }

    fn referring(&self, is_parent: impl Fn(&str, &str) -> bool) -> Vec<TableName> {
        let mut children = Vec::new();
        for (database, tracked) in self.databases.iter() {
            for (name, table) in tracked.tables.iter() {
                let mut keys = table.definition.foreign_keys.iter();
                if keys.any(|key| is_parent(key.database.as_deref().unwrap_or(database), &key.table)) {
                    children.push(TableName::new(database, name));
                }
            }
        }
        children
    }
}

impl TrackedDatabase {
    fn changed_since<'d>(&'d self, earlier: &'d Self) -> BTreeSet<&'d str> {
        let mut changed = unshared_keys(&self.tables, &earlier.tables);
        for name in self.online.keys().chain(earlier.online.keys()) {
            if self.online.get(name) != earlier.online.get(name) {
                changed.insert(name);
            }
        }
        changed
    }
}
