//! The graph of cascading foreign keys, which determines the tables that a change can affect.

use std::collections::{BTreeMap, BTreeSet};

use super::CascadeAction;
use crate::{TableName, TablePair, TableSchema};

/// A [`super::Cascade`] between two numbered tables, with indexes of their source columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CascadeEdge {
    /// The referring table.
    pub child: u32,
    /// The child table's columns.
    pub columns: Vec<usize>,
    /// The table referred to.
    pub parent: u32,
    /// The parent table's columns, in the order of `columns`.
    pub parent_columns: Vec<usize>,
    /// As [`super::Cascade::on_delete`].
    pub on_delete: Option<CascadeAction>,
    /// As [`super::Cascade::on_update`].
    pub on_update: Option<CascadeAction>,
}

/// A delete or update of rows that foreign keys may reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParentChange<'c> {
    /// The parent rows are deleted.
    Delete,
    /// These columns get other values.
    Update(&'c [usize]),
}

impl CascadeEdge {
    /// The action on the children for a change of the parent, if any.
    pub fn action(&self, change: ParentChange<'_>) -> Option<CascadeAction> {
        match change {
            ParentChange::Delete => self.on_delete,
            ParentChange::Update(changed) => self
                .on_update
                .filter(|_| self.parent_columns.iter().any(|c| changed.contains(c))),
        }
    }

    /// Whether an action of this key may make `next`, a key that refers to its child, act too.
    fn triggers(&self, next: &Self) -> bool {
        let deletes = self.on_delete == Some(CascadeAction::Cascade);
        let updates = self.on_update.is_some() || self.on_delete == Some(CascadeAction::SetNull);
        (deletes && next.on_delete.is_some())
            || (updates && next.action(ParentChange::Update(&self.columns)).is_some())
    }
}

/// The cascading keys between the tables of a component. Pure.
#[derive(Clone, Debug, Default)]
pub struct CascadeGraph {
    /// By the number of the parent.
    edges: BTreeMap<u32, Vec<CascadeEdge>>,
}

impl CascadeGraph {
    /// Builds the graph of tables, given in the order of their numbers. A key whose parent or columns are not among them is omitted: whoever
    /// chooses the tables has to refuse such keys.
    pub fn of(tables: &[TablePair]) -> Self {
        if tables.iter().all(|pair| pair.source.cascades.is_empty()) {
            return Self::default();
        }
        let numbered = || (0u32..).zip(tables.iter().map(|pair| &*pair.source));
        let by_name: BTreeMap<&TableName, (u32, &TableSchema)> =
            numbered().map(|entry| (&entry.1.name, entry)).collect();
        let indexes = |table: &TableSchema, names: &[String]| -> Option<Vec<usize>> {
            names.iter().map(|name| table.column_index(name)).collect()
        };
        let mut edges: BTreeMap<u32, Vec<CascadeEdge>> = BTreeMap::new();
        for (child, table) in numbered() {
            for key in &table.cascades {
                if let Some((parent, referred)) = by_name.get(&key.parent)
                    && let Some(columns) = indexes(table, &key.columns)
                    && let Some(parent_columns) = match key.parent_columns.as_slice() {
                        [] => referred.row_key_columns(),
                        named => indexes(referred, named),
                    }
                    && parent_columns.len() == columns.len()
                {
                    edges.entry(*parent).or_default().push(CascadeEdge {
                        child,
                        columns,
                        parent: *parent,
                        parent_columns,
                        on_delete: key.on_delete,
                        on_update: key.on_update,
                    });
                }
            }
        }
        Self { edges }
    }

    /// Whether there is no such key.
    pub fn is_empty(&self) -> bool {
        self.edges.is_empty()
    }

    /// All keys.
    pub fn edges(&self) -> impl Iterator<Item = &CascadeEdge> {
        self.edges.values().flatten()
    }

    /// The keys that refer to a table.
    pub fn to(&self, parent: u32) -> &[CascadeEdge] {
        self.edges.get(&parent).map_or(&[], Vec::as_slice)
    }

    /// The tables that keys change, in groups: an action that reaches a table cascades to tables of its group only.
    /// Each group is ascending.
    pub fn groups(&self) -> Vec<Vec<u32>> {
        let mut neighbours: BTreeMap<u32, BTreeSet<u32>> = BTreeMap::new();
        for edge in self.edges() {
            neighbours.entry(edge.child).or_default();
            for next in self.to(edge.child).iter().filter(|next| edge.triggers(next)) {
                neighbours.entry(edge.child).or_default().insert(next.child);
                neighbours.entry(next.child).or_default().insert(edge.child);
            }
        }
        let mut groups = Vec::new();
        while let Some((first, near)) = neighbours.pop_first() {
            let mut group = vec![first];
            let mut open = Vec::from_iter(near);
            while let Some(table) = open.pop() {
                if let Some(near) = neighbours.remove(&table) {
                    group.push(table);
                    open.extend(near);
                }
            }
            group.sort_unstable();
            groups.push(group);
        }
        groups
    }

    /// Whether deletes have the same result in any order. Not so where SET NULL changes a column that another key reads.
    pub fn deletes_commute(&self) -> bool {
        if self
            .edges()
            .all(|edge| edge.on_delete != Some(CascadeAction::SetNull))
        {
            return true;
        }

        let mut readers: BTreeMap<(u32, usize), usize> = BTreeMap::new();
        for edge in self.edges() {
            let own = edge.columns.iter().map(|c| (edge.child, *c));
            for column in own.chain(edge.parent_columns.iter().map(|c| (edge.parent, *c))) {
                *readers.entry(column).or_default() += 1;
            }
        }
        self.edges()
            .filter(|edge| edge.on_delete == Some(CascadeAction::SetNull))
            .all(|edge| {
                edge.columns
                    .iter()
                    .all(|c| readers.get(&(edge.child, *c)) == Some(&1))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::{
        CascadeAction::{Cascade, SetNull},
        *,
    };

    /// Child, its column, parent, action on delete and on update.
    type Key = (u32, usize, u32, Option<CascadeAction>, Option<CascadeAction>);

    /// Column 0 of each table is its key.
    fn graph(keys: &[Key]) -> CascadeGraph {
        let mut graph = CascadeGraph::default();
        for &(child, column, parent, on_delete, on_update) in keys {
            graph.edges.entry(parent).or_default().push(CascadeEdge {
                child,
                columns: vec![column],
                parent,
                parent_columns: vec![0],
                on_delete,
                on_update,
            });
        }
        graph
    }

    #[test]
    fn tables_are_grouped_as_far_as_an_action_goes_on() {
        let deletes = graph(&[
            (1, 1, 0, Some(Cascade), None),
            (2, 1, 1, Some(SetNull), None),
            (3, 1, 2, Some(Cascade), None),
            (4, 1, 4, Some(Cascade), None),
        ]);
        assert_eq!(deletes.groups(), [vec![1, 2], vec![3], vec![4]]);
        let updates = graph(&[
            (1, 0, 0, None, Some(Cascade)),
            (2, 1, 1, None, Some(Cascade)),
            (3, 1, 2, None, Some(Cascade)),
        ]);
        assert_eq!(updates.groups(), [vec![1, 2], vec![3]]);
    }

    #[test]
    fn deletes_keep_their_order_where_set_null_changes_what_another_key_reads() {
        let apart = [(1, 1, 0, Some(SetNull), None), (1, 2, 2, Some(Cascade), None)];
        assert!(graph(&apart).deletes_commute());
        let shared = [(1, 1, 0, Some(SetNull), None), (1, 1, 2, Some(Cascade), None)];
        assert!(!graph(&shared).deletes_commute());
        let referred = [(1, 0, 0, Some(SetNull), None), (2, 1, 1, None, Some(Cascade))];
        assert!(!graph(&referred).deletes_commute());
    }
}
