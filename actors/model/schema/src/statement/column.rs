//! The syntax tree of columns and foreign keys in DDL statements.

use serde::{Deserialize, Serialize};

use crate::{CheckDefinition, ColumnDefinition, DefaultValue, ForeignKeyDefinition};

/// A column as written in a statement, before the server's defaults are applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnSpec {
    /// The declared attributes. `nullable` is the value of [`ColumnSpec::null`], or else true.
    pub column: ColumnDefinition,
    /// NULL or NOT NULL, if written.
    pub null: Option<bool>,
    /// The length of TEXT(n), which decides how large a TEXT it becomes.
    pub text_length: Option<u64>,
    /// BINARY after a character type: the binary collation of its character set.
    pub binary: bool,
    /// PRIMARY KEY or UNIQUE, if written.
    pub key: Option<ColumnKey>,
    /// Checks after the column.
    pub checks: Vec<CheckDefinition>,
    /// REFERENCES after the column. Its name is empty if there is none.
    pub references: Option<ForeignKeyDefinition>,
}

impl ColumnSpec {
    /// Whether adding the column gives existing rows another value than NULL.
    pub fn backfills(&self) -> bool {
        let has_default = !matches!(self.column.default, None | Some(DefaultValue::Null));
        has_default || !self.column.nullable || self.computes_backfill()
    }

    /// Whether the server computes the values of existing rows, so that the statement's text does not tell them.
    pub fn computes_backfill(&self) -> bool {
        let column = &self.column;
        let has_expression = matches!(
            column.default,
            Some(DefaultValue::Now(_) | DefaultValue::Expression(_))
        );
        has_expression || column.auto_increment || column.generated.is_some()
    }

    /// A column about which nothing but its type is said.
    pub fn new(column: ColumnDefinition) -> Self {
        Self {
            column,
            null: None,
            text_length: None,
            binary: false,
            key: None,
            checks: Vec::new(),
            references: None,
        }
    }
}

/// A key declared inline in a column definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ColumnKey {
    /// PRIMARY KEY.
    Primary,
    /// UNIQUE.
    Unique,
}

/// The position of an added or moved column.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ColumnPosition {
    /// Not said: a new column goes to the end, another stays.
    #[default]
    Unsaid,
    /// FIRST.
    First,
    /// AFTER a column.
    After(String),
}

/// A foreign key as it is written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKeySpec {
    /// The foreign key. Its name is empty if there is none.
    pub key: ForeignKeyDefinition,
    /// The name between FOREIGN KEY and the columns.
    pub index: Option<String>,
    /// IF NOT EXISTS (MariaDB).
    pub if_not_exists: bool,
}
