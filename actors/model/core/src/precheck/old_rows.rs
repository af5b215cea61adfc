//! The columns that a project needs in the before image of an update or delete.

use serde::{Deserialize, Serialize};

use crate::{TableName, TableSchema};

/// The old values that the source's log must carry besides the row key. Persistent: add fields with defaults, and change none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OldRowNeeds {
    /// Whether the whole row is needed for all tables: for conflict rules, and for messages that cannot leave old values out.
    pub whole_rows: bool,
    /// The tables of which the whole row is needed.
    pub tables: Vec<TableName>,
    /// The columns that filters, added columns and the keys of messages read.
    pub columns: Vec<(TableName, Vec<String>)>,
    /// The rows become messages, which show the old values that there are.
    pub for_messages: bool,
}

impl OldRowNeeds {
    /// Whether no old value is ever used.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether old values of a table's row key do not suffice.
    pub fn exceeds_key(&self, table: &TableSchema) -> bool {
        let key = table.row_key_columns().unwrap_or_default();
        let is_key = |name: &String| table.column_index(name).is_some_and(|at| key.contains(&at));
        let mut read = self.columns.iter().filter(|(name, _)| *name == table.name);
        self.whole_rows
            || self.tables.contains(&table.name)
            || read.any(|(_, names)| !names.iter().all(is_key))
    }
}
