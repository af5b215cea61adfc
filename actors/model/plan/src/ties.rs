//! The tables that must be copied together, because the source does not log the actions of their foreign keys.

use std::collections::BTreeSet;

use oms_core::{TableName, TableSchema};

/// A child table and its parent.
pub type CascadeTie = (TableName, TableName);

/// The ties of these tables to their parents.
pub fn cascade_ties<'t>(tables: impl IntoIterator<Item = &'t TableSchema>) -> Vec<CascadeTie> {
    let of_table = |table: &'t TableSchema| {
        table
            .cascades
            .iter()
            .map(|key| (table.name.clone(), key.parent.clone()))
    };
    tables.into_iter().flat_map(of_table).collect()
}

/// These tables and all that are tied to them, in either direction.
pub fn tied_tables(mut tables: BTreeSet<TableName>, ties: &[CascadeTie]) -> BTreeSet<TableName> {
    while let Some((child, parent)) = ties
        .iter()
        .find(|(a, b)| tables.contains(a) != tables.contains(b))
    {
        tables.extend([child.clone(), parent.clone()]);
    }
    tables
}

/// These tables and all whose rows an action on them can change.
pub fn with_descendants(mut tables: BTreeSet<TableName>, ties: &[CascadeTie]) -> BTreeSet<TableName> {
    while let Some((child, _)) = ties
        .iter()
        .find(|(child, parent)| tables.contains(parent) && !tables.contains(child))
    {
        tables.insert(child.clone());
    }
    tables
}
