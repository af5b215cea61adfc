//! A PostgreSQL column as its catalog declares it, for messages that show PostgreSQL's own types.

use serde::{Deserialize, Serialize};

use crate::TableSchema;

/// The declaration of a PostgreSQL column. Persistent: add fields with defaults, and change none.
///
/// The column's values are those of its [`crate::ColumnType`] where that loses nothing but padding, and else the
/// server's text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct PostgresColumn {
    /// The column's type.
    pub ty: PostgresType,
    /// The expression of its default, with qualified names.
    pub default: Option<String>,
    /// The column's place in a primary key that is not among [`TableSchema::keys`], and the number of that key's columns.
    pub key_part: Option<(usize, usize)>,
    /// Whether the column's table has REPLICA IDENTITY FULL.
    pub logs_old_row: bool,
    /// Whether the column's table is partitioned.
    pub is_partitioned: bool,
}

/// A PostgreSQL type with its domains resolved. Of an array, the class, name and modifier are those of its elements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct PostgresType {
    /// Where the type comes from.
    pub class: PostgresTypeClass,
    /// `pg_type.typname`.
    pub name: String,
    /// `atttypmod`; of `money`, the digits after its point.
    pub modifier: i32,
    /// Whether the type is an array.
    pub is_array: bool,
    /// Whether the column is declared with a domain.
    pub is_domain: bool,
    /// Whether the array's elements are of a domain.
    pub has_domain_elements: bool,
}

/// The origin of a PostgreSQL type, which decides what its name means.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PostgresTypeClass {
    /// A type of `pg_catalog`.
    BuiltIn,
    /// A base type of another schema.
    Extension,
    /// An enum, with its labels in order.
    Enum(Vec<String>),
    /// Any other, such as a composite type.
    #[default]
    Other,
}

impl PostgresType {
    /// A type of `pg_catalog` that is no array.
    pub fn built_in(name: &str, modifier: i32) -> Self {
        Self {
            class: PostgresTypeClass::BuiltIn,
            name: name.to_owned(),
            modifier,
            ..Self::default()
        }
    }
}

impl TableSchema {
    /// The columns of a primary key that does not find rows during replication, such as a deferrable one. `None` if there is
    /// no such key, or a column of it is left out.
    pub fn declared_key(&self) -> Option<Vec<usize>> {
        let columns = self.columns.iter().enumerate();
        let mut parts: Vec<((usize, usize), usize)> = columns
            .filter_map(|(at, column)| Some((column.declared.postgres.as_ref()?.key_part?, at)))
            .collect();
        parts.sort_unstable();
        let ((_, count), _) = *parts.first()?;
        (count == parts.len()).then(|| parts.iter().map(|(_, at)| *at).collect())
    }
}
