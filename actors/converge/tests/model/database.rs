//! A database whose tables have a key, a second unique key, and a foreign key to the table before.

use std::collections::BTreeMap;

use oms_converge::TableRule;

/// A table's index and a row's id.
pub(crate) type Key = (usize, u16);

/// A foreign key's referential action when the parent is deleted or changes its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Restrict,
    Cascade,
    SetNull,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Table {
    pub(crate) rule: TableRule,
    pub(crate) has_counter: bool,
    pub(crate) action: Action,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Row {
    /// Names the write that made the row. Flags and counters change without it.
    pub(crate) tag: u32,
    pub(crate) flag: bool,
    /// The column of `newest`.
    pub(crate) stamp: u8,
    pub(crate) unique: Option<u16>,
    pub(crate) parent: Option<u16>,
    pub(crate) counter: i64,
}

/// A row without its counter.
pub(crate) fn content(row: Option<Row>) -> Option<Row> {
    row.map(|row| Row { counter: 0, ..row })
}

/// An application's statement about one row.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    /// Inserts the row, or updates all columns but the counter.
    Put(Row),
    Toggle,
    Add(i64),
    Delete,
    ChangeKey(u16),
}

/// A logged change. Those that foreign keys make are not logged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    pub(crate) key: Key,
    pub(crate) before: Option<Row>,
    pub(crate) after: Option<Row>,
    /// In the delete of a key change, the new id.
    pub(crate) new_id: Option<u16>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Database {
    pub(crate) rows: BTreeMap<Key, Row>,
}

impl Database {
    pub(crate) fn get(&self, key: Key) -> Option<Row> {
        self.rows.get(&key).copied()
    }

    pub(crate) fn set(&mut self, key: Key, row: Option<Row>) {
        match row {
            Some(row) => self.rows.insert(key, row),
            None => self.rows.remove(&key),
        };
    }

    fn table(&self, table: usize) -> impl Iterator<Item = (&Key, &Row)> {
        self.rows.range((table, 0)..(table + 1, 0))
    }

    /// Another row with the unique value of `row`.
    pub(crate) fn collision(&self, key: Key, row: Option<Row>) -> Option<Key> {
        let unique = Some(row?.unique?);
        self.table(key.0)
            .find(|(other, row)| **other != key && row.unique == unique)
            .map(|(other, _)| *other)
    }

    pub(crate) fn children(&self, key: Key) -> Vec<Key> {
        self.table(key.0 + 1)
            .filter(|(_, row)| row.parent == Some(key.1))
            .map(|(child, _)| *child)
            .collect()
    }

    pub(crate) fn missing_parent(&self, key: Key, row: Option<Row>) -> Option<Key> {
        let id = row?.parent?;
        Some((key.0 - 1, id)).filter(|parent| !self.rows.contains_key(parent))
    }

    /// Runs the actions for a parent that is gone or has a new id, and adds the rows that they delete to `deleted`. Returns false if a
    /// key restricts it.
    pub(crate) fn cascade(
        &mut self,
        tables: &[Table],
        key: Key,
        new_id: Option<u16>,
        deleted: &mut Vec<(Key, Row)>,
    ) -> bool {
        let mut is_allowed = true;
        for child in self.children(key) {
            let row = self.rows[&child];
            match (tables[child.0].action, new_id) {
                (Action::Restrict, _) => is_allowed = false,
                (Action::SetNull, _) => self.set(child, Some(Row { parent: None, ..row })),
                (Action::Cascade, Some(_)) => self.set(
                    child,
                    Some(Row {
                        parent: new_id,
                        ..row
                    }),
                ),
                (Action::Cascade, None) => {
                    self.set(child, None);
                    deleted.push((child, row));
                    is_allowed &= self.cascade(tables, child, None, deleted);
                }
            }
        }
        is_allowed
    }

    /// Runs a statement. `None`: it finds no row or breaks a constraint, and its transaction must be rolled back.
    pub(crate) fn execute(
        &mut self,
        tables: &[Table],
        (key, operation): (Key, Operation),
        checks_keys: bool,
        cascaded: &mut Vec<(Key, Row)>,
    ) -> Option<Vec<Change>> {
        let before = self.get(key);
        let (after, new_id) = match operation {
            Operation::Put(row) => (
                Some(Row {
                    counter: before.unwrap_or(row).counter,
                    ..row
                }),
                None,
            ),
            Operation::Toggle => (
                Some(Row {
                    flag: !before?.flag,
                    ..before?
                }),
                None,
            ),
            Operation::Add(amount) => (
                Some(Row {
                    counter: before?.counter + amount,
                    ..before?
                }),
                None,
            ),
            Operation::Delete => (before.map(|_| None)?, None),
            Operation::ChangeKey(id) => (before.map(|_| None)?, Some(id)),
        };
        let has_new_parent = after.and_then(|row| row.parent) != before.and_then(|row| row.parent);
        let is_orphan = checks_keys && has_new_parent && self.missing_parent(key, after).is_some();
        if is_orphan
            || self.collision(key, after).is_some()
            || new_id.is_some_and(|id| self.get((key.0, id)).is_some())
        {
            return None;
        }
        self.set(key, after);
        let mut changes = vec![Change {
            key,
            before,
            after,
            new_id,
        }];
        if let Some(id) = new_id {
            self.set((key.0, id), before);
            changes.push(Change {
                key: (key.0, id),
                before: None,
                after: before,
                new_id: None,
            });
        }
        (after.is_some() || !checks_keys || self.cascade(tables, key, new_id, cascaded)).then_some(changes)
    }
}
