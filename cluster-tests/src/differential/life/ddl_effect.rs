//! What the workload's DDL does to existing rows. It shares no code with the product.

use oms_testbed::NamedRow;

use super::NAME;

/// A statement that gives rows another table or other columns.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DdlEffect {
    RenameTable { old: String, new: String },
    Alter { table: String, column: ColumnChange },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ColumnChange {
    Add { name: String, value: &'static str },
    Rename { old: String, new: String },
    Drop(String),
}

impl DdlEffect {
    /// `None` if the rows stay as they are, or go.
    pub(super) fn of(statement: &str) -> Option<Self> {
        // OceanBase reprints some statements with quoted and qualified names.
        let plain = statement.replace('`', "").replace(&format!("{NAME}."), "");
        let tokens: Vec<&str> = plain.split_whitespace().collect();

        match tokens.as_slice() {
            ["RENAME", "TABLE", old, "TO", new] => Some(Self::RenameTable {
                old: (*old).to_owned(),
                new: (*new).to_owned(),
            }),
            ["ALTER", "TABLE", "/*", _, "*/", table, clause @ ..]
            | ["ALTER", "TABLE", table, clause @ ..] => Some(Self::Alter {
                table: (*table).to_owned(),
                column: ColumnChange::of(clause)?,
            }),
            _ => None,
        }
    }
}

impl ColumnChange {
    fn of(clause: &[&str]) -> Option<Self> {
        let add = |name: &str, value| Self::Add {
            name: name.to_owned(),
            value,
        };

        match clause {
            ["ADD", "COLUMN", name, "INT", "NOT", "NULL", "DEFAULT", "0", ..] => Some(add(name, "0")),
            // A consumer cannot compute a default.
            ["ADD", "COLUMN", _, _, "NOT", "NULL", ..] => None,
            ["ADD", "COLUMN", name, ..] => Some(add(name, "NULL")),
            ["CHANGE", old, new, ..] => Some(Self::Rename {
                old: (*old).to_owned(),
                new: (*new).to_owned(),
            }),
            ["DROP", "COLUMN", name] => Some(Self::Drop((*name).to_owned())),
            _ => None,
        }
    }

    pub(super) fn apply(&self, row: &mut NamedRow) {
        match self {
            Self::Add { name, value } => {
                row.entry(name.clone()).or_insert_with(|| (*value).to_owned());
            }
            Self::Rename { old, new } => {
                if let Some(value) = row.remove(old) {
                    row.insert(new.clone(), value);
                }
            }
            Self::Drop(name) => drop(row.remove(name)),
        }
    }
}
