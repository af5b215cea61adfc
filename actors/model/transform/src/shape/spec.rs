//! The user's specification of a table's transform.

use crate::condition::{FilterRules, columns_read};

/// A table's transform: which rows, columns and changes are replicated, and under which column names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableTransform {
    /// Only rows for which this condition is true.
    pub filter: Option<String>,
    /// What the filter means.
    pub filter_rules: FilterRules,
    /// Only these columns; empty: all.
    pub columns: Vec<String>,
    /// All columns but these.
    pub omitted: Vec<String>,
    /// Names at the source and at the destination.
    pub renamed: Vec<(String, String)>,
    /// Columns that only the destination has.
    pub added: Vec<AddedColumn>,
    /// Which changes are applied.
    pub changes: ChangeKinds,
    /// DDL of the source is replicated: columns that are named here may have been dropped since.
    pub follows: bool,
}

/// A column that only the destination has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddedColumn {
    /// The column's name.
    pub name: String,
    /// The column's type as SQL.
    pub ty: String,
    /// The expression that computes its value.
    pub value: String,
}

/// Kinds of changes that are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeKinds {
    /// Rows that come.
    pub insert: bool,
    /// Rows that change.
    pub update: bool,
    /// Rows that go.
    pub delete: bool,
}

impl Default for ChangeKinds {
    fn default() -> Self {
        Self {
            insert: true,
            update: true,
            delete: true,
        }
    }
}

impl ChangeKinds {
    /// Whether every change is applied.
    pub fn is_all(self) -> bool {
        self == Self::default()
    }
}

impl TableTransform {
    /// Whether the transform chooses columns or changes their names.
    pub fn changes_columns(&self) -> bool {
        !(self.columns.is_empty()
            && self.omitted.is_empty()
            && self.renamed.is_empty()
            && self.added.is_empty())
    }

    /// Names of columns whose values decide which rows move, or what added columns hold.
    pub fn columns_read(&self) -> Vec<String> {
        let mut names = self.filter_columns();
        for added in &self.added {
            names.extend(columns_read(&added.value, FilterRules::Oms));
        }
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Names of the columns that the filter reads.
    pub fn filter_columns(&self) -> Vec<String> {
        let filter = self.filter.iter();
        filter
            .flat_map(|text| columns_read(text, self.filter_rules))
            .collect()
    }

    /// Whether rows come as they are, and all of them. Which changes are applied is another matter.
    pub fn is_plain(&self) -> bool {
        self.filter.is_none() && !self.changes_columns()
    }
}
