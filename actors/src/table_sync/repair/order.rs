//! Orders the repairs of tied children, so that their checkpoints outlast the snapshot.
//!
//! Repaired rows equal the source's at the copy set's checkpoint. The changes up to the next snapshot keep them equal, unless an
//! action reaches them through rows that are not repaired yet, or such a row moves among them.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{TableName, TableNameMapping, TablePair};

use super::table::Resumption;

/// Sorts the `repaired` tables so that each follows its ancestors. `unequal` has them, and the children that are copied after
/// them. `pairs` are all tables of the copy set, with the foreign keys whose actions are reproduced.
pub(crate) fn parents_first(
    repaired: Vec<TableNameMapping>,
    unequal: &BTreeSet<TableName>,
    pairs: &[TablePair],
    has_partial_rows: bool,
) -> Vec<(TableNameMapping, Resumption)> {
    let pairs: BTreeMap<_, _> = pairs.iter().map(|pair| (&pair.source.name, pair)).collect();
    let mut tables = Vec::new();
    for table in repaired {
        tables.push((ancestors(&table.source, &pairs), table));
    }
    // Outside a cycle, a table has more ancestors besides itself than any of them has.
    tables.sort_by_key(|(ancestors, table)| ancestors.len() - usize::from(ancestors.contains(&table.source)));

    let mut unequal = unequal.clone();
    let mut ordered = Vec::new();
    for (mut ancestors, table) in tables {
        let acts_on_itself = ancestors.remove(&table.source);
        if !ancestors.is_disjoint(&unequal) {
            ordered.push((table, Resumption::Never));
            continue;
        }

        unequal.remove(&table.source);
        // A cascading or partial update of a key moves the row's other values with it, even wrong ones.
        let moves_rows = has_partial_rows
            || pairs
                .get(&table.source)
                .is_none_or(|pair| has_cascading_key(pair));
        if acts_on_itself || moves_rows {
            ordered.push((table, Resumption::ByTable));
        } else {
            ordered.push((table, Resumption::ByChunk));
        }
    }
    ordered
}

/// The tables from which an action can reach this one. A table in a cycle is among its own.
fn ancestors(table: &TableName, pairs: &BTreeMap<&TableName, &TablePair>) -> BTreeSet<TableName> {
    let mut found = BTreeSet::new();
    let mut pending = vec![table];
    while let Some(child) = pending.pop() {
        let Some(pair) = pairs.get(child) else { continue };
        for key in &pair.source.cascades {
            if found.insert(key.parent.clone()) {
                pending.push(&key.parent);
            }
        }
    }
    found
}

/// Whether the update of a parent can change the key of a row.
fn has_cascading_key(pair: &TablePair) -> bool {
    let table = &pair.source;
    let row_key = pair.source_key().unwrap_or_default();
    table
        .cascades
        .iter()
        .filter(|key| key.on_update.is_some())
        .flat_map(|key| &key.columns)
        .any(|name| {
            table
                .column_index(name)
                .is_none_or(|column| row_key.contains(&column))
        })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use oms_core::{Cascade, CascadeAction, testing::TableShape};

    use super::{Resumption::*, *};

    /// A table with the key `id`, whose `column` refers to the parent.
    fn child(table: &str, column: &str, parent: &str) -> TablePair {
        let mut schema = TableShape::Keyed.schema(TableName::new("d", table));
        Arc::make_mut(&mut schema).cascades.push(Cascade {
            name: table.to_owned(),
            columns: vec![column.to_owned()],
            parent: TableName::new("d", parent),
            parent_columns: Vec::new(),
            on_delete: None,
            on_update: Some(CascadeAction::Cascade),
        });
        TablePair::by_name(schema.clone(), schema).unwrap()
    }

    #[test]
    fn checkpoints_are_kept_only_where_no_unrepaired_row_can_reach_them() {
        let pairs = [
            child("copied", "u", "users"),
            child("items", "u", "orders"),
            child("orders", "u", "users"),
            child("profiles", "id", "users"),
            child("leaves", "u", "tree"),
            child("tree", "u", "tree"),
            child("hens", "u", "eggs"),
            child("eggs", "u", "hens"),
            child("below_copied", "u", "copied"),
        ];
        let unequal = pairs.iter().map(|pair| pair.source.name.clone()).collect();
        let repaired = pairs[1..].iter().map(|pair| TableNameMapping {
            source: pair.source.name.clone(),
            destination: pair.destination.name.clone(),
        });

        let ordered = parents_first(repaired.clone().collect(), &unequal, &pairs, false);
        let found: Vec<_> = ordered
            .iter()
            .map(|(table, kept)| (table.source.table.as_str(), *kept))
            .collect();
        let expected = [
            ("tree", ByTable),
            ("orders", ByChunk),
            ("profiles", ByTable),
            ("leaves", ByChunk),
            ("hens", Never),
            ("eggs", Never),
            ("items", ByChunk),
            ("below_copied", Never),
        ];
        assert_eq!(found, expected);

        let with_partial_rows = parents_first(repaired.collect(), &unequal, &pairs, true);
        assert!(with_partial_rows.iter().all(|(_, kept)| *kept != ByChunk));
    }
}
