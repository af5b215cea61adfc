//! The requirements that a table must meet to be migrated. The precheck applies them to existing tables, and DDL
//! replication to the tables that a statement creates or alters.

use std::collections::BTreeMap;

use crate::{Column, ColumnType, TableName, TableSchema};

/// A problem with looking up destination rows by a row key column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyProblem {
    /// The column is generated, and the destination computes its own values.
    Generated,
    /// The column holds floating point numbers. This is no obstacle: their literals are exact.
    Float,
}

/// The columns of the row key that have a problem. One column may have several.
pub fn key_problems(table: &TableSchema) -> Vec<(&Column, KeyProblem)> {
    let mut found = Vec::new();
    let key = table.row_key_columns().unwrap_or_default();
    for column in key.into_iter().filter_map(|at| table.columns.get(at)) {
        if column.generated.is_some() {
            found.push((column, KeyProblem::Generated));
        }
        if matches!(column.ty, ColumnType::Float | ColumnType::Double) {
            found.push((column, KeyProblem::Float));
        }
    }
    found
}

/// A name as a server compares it: in lower case if the server `folds` case.
pub fn folded(name: &TableName, folds: bool) -> TableName {
    if folds {
        TableName::new(name.database.to_lowercase(), name.table.to_lowercase())
    } else {
        name.clone()
    }
}

/// An object's names at the source and at the destination.
pub type NamePair = (TableName, TableName);

/// Objects that become one at a destination which `folds` case or not, each with the one before it in `pairs`.
pub fn name_collisions<'a>(
    pairs: impl IntoIterator<Item = &'a NamePair>,
    folds: bool,
) -> Vec<(&'a NamePair, &'a NamePair)> {
    let mut seen = BTreeMap::new();
    let pairs = pairs.into_iter();
    pairs
        .filter_map(|pair| Some((seen.insert(folded(&pair.1, folds), pair)?, pair)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_differ_in_case_collide_only_where_case_is_folded() {
        let pair = |database, table| (TableName::new(database, table), TableName::new(database, table));
        let pairs = [pair("d", "t"), pair("d", "u"), pair("D", "T")];
        assert_eq!(name_collisions(&pairs, true), [(&pairs[0], &pairs[2])]);
        assert_eq!(name_collisions(&pairs, false), []);
    }
}
