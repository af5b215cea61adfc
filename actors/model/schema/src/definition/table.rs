//! Table definitions.

use oms_core::Interned;
use serde::{Deserialize, Serialize};

use super::{
    CheckDefinition, ColumnDefinition, ForeignKeyDefinition, IndexDefinition, IndexKind, Partitioning,
    PeriodDefinition, same_name,
};

/// The definition of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableDefinition {
    /// The table's name.
    pub name: String,
    /// Columns in order.
    pub columns: Interned<Vec<ColumnDefinition>>,
    /// Indexes in the server's order.
    pub indexes: Vec<IndexDefinition>,
    /// Foreign keys.
    pub foreign_keys: Vec<ForeignKeyDefinition>,
    /// Checks of the table.
    pub checks: Vec<CheckDefinition>,
    /// Periods (MariaDB).
    pub periods: Vec<PeriodDefinition>,
    /// Table options.
    pub options: TableOptions,
    /// WITH SYSTEM VERSIONING (MariaDB).
    pub system_versioned: bool,
    /// PARTITION BY.
    pub partitioning: Option<Partitioning>,
}

impl TableDefinition {
    /// The column of this name, compared without regard to case.
    pub fn column(&self, name: &str) -> Option<&ColumnDefinition> {
        self.columns.iter().find(|c| same_name(&c.name, name))
    }

    /// The primary key.
    pub fn primary_key(&self) -> Option<&IndexDefinition> {
        self.indexes.iter().find(|i| i.kind == IndexKind::Primary)
    }

    /// Whether the primary key or a unique key has exactly these whole columns, in any order.
    pub fn has_unique_key_on(&self, columns: &[String]) -> bool {
        let unique = self.indexes.iter().filter(|index| index.is_unique());
        unique.filter_map(IndexDefinition::whole_columns).any(|parts| {
            parts.len() == columns.len()
                && parts
                    .iter()
                    .all(|part| columns.iter().any(|column| same_name(part, column)))
        })
    }
}

/// Options of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableOptions {
    /// ENGINE.
    pub engine: Option<String>,
    /// DEFAULT CHARSET.
    pub charset: Option<String>,
    /// COLLATE.
    pub collation: Option<String>,
    /// AUTO_INCREMENT: the next value.
    pub auto_increment: Option<u64>,
    /// COMMENT; empty when there is none.
    pub comment: String,
    /// Options that say how the table is kept, as (name, value). They have no effect on values.
    pub storage: Vec<(String, String)>,
}
