//! The tables that must be copied together, because the source does not log the actions of their foreign keys.

use std::collections::{BTreeMap, BTreeSet};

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
pub fn tied_tables(tables: BTreeSet<TableName>, ties: &[CascadeTie]) -> BTreeSet<TableName> {
    reachable(
        tables,
        ties.iter()
            .flat_map(|(child, parent)| [(child, parent), (parent, child)]),
    )
}

/// These tables and all whose rows an action on them can change.
pub fn with_descendants(tables: BTreeSet<TableName>, ties: &[CascadeTie]) -> BTreeSet<TableName> {
    reachable(tables, ties.iter().map(|(child, parent)| (parent, child)))
}

/// These tables and all to which edges lead from them. Follows each edge once.
fn reachable<'e>(
    mut tables: BTreeSet<TableName>,
    edges: impl Iterator<Item = (&'e TableName, &'e TableName)>,
) -> BTreeSet<TableName> {
    let mut targets: BTreeMap<&TableName, Vec<&TableName>> = BTreeMap::new();
    for (from, to) in edges {
        targets.entry(from).or_default().push(to);
    }

    let mut open: Vec<&TableName> = targets
        .keys()
        .copied()
        .filter(|from| tables.contains(from))
        .collect();
    while let Some(from) = open.pop() {
        for to in targets.remove(from).into_iter().flatten() {
            tables.insert(to.clone());
            open.push(to);
        }
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(number: usize) -> TableName {
        TableName::new("d", number.to_string())
    }

    #[test]
    fn ties_lead_both_ways_and_actions_only_to_children() {
        let mut ties: Vec<CascadeTie> = (1..10_000).map(|n| (table(n), table(n - 1))).collect();
        ties.extend([(table(9_500), table(9_999)), (table(20_001), table(20_000))]);
        let start = BTreeSet::from([table(9_000)]);

        assert_eq!(
            tied_tables(start.clone(), &ties),
            (0..10_000).map(table).collect()
        );
        assert_eq!(
            with_descendants(start, &ties),
            (9_000..10_000).map(table).collect()
        );
    }
}
