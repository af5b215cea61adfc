//! Definitions of cascading foreign keys and their referential actions.

use serde::{Deserialize, Serialize};

use crate::TableName;

/// A foreign key with CASCADE or SET NULL, as its child table defines it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cascade {
    /// The constraint's name.
    pub name: String,
    /// The child's columns.
    pub columns: Vec<String>,
    /// The table referred to.
    pub parent: TableName,
    /// The parent's columns, in the order of `columns`; none: those of its primary key.
    pub parent_columns: Vec<String>,
    /// The ON DELETE action; `None`: the children are not changed.
    pub on_delete: Option<CascadeAction>,
    /// The ON UPDATE action; `None`: the children are not changed.
    pub on_update: Option<CascadeAction>,
}

/// The action of a foreign key on the children of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CascadeAction {
    /// Child rows are deleted with the parent, or get its new key.
    Cascade,
    /// The child rows' foreign key columns become NULL.
    SetNull,
}
