//! The set of tables whose changes a capture must deliver.

use std::{fmt, sync::Arc};

use crate::TableName;

/// Decides from a table's name whether the table is replicated.
pub type TablePredicate = Arc<dyn Fn(&TableName) -> bool + Send + Sync>;

/// The tables whose changes a capture must deliver; one that reads a log may deliver others, too. Names are as the server writes them.
#[derive(Clone)]
pub enum CapturedTables {
    /// These. DDL on one of them may end the capture.
    These(Arc<[TableName]>),
    /// The selected tables that exist in some databases at the time; the log has the DDL statements, too.
    Selected {
        /// The databases.
        databases: Arc<[String]>,
        /// Which of their tables.
        selects: TablePredicate,
        /// Tables of other databases may be selected, too: a rule has a pattern for the database.
        has_other_databases: bool,
    },
}

/// Decides, table by table, whose rows a change log keeps. The answer may change while a capture runs.
pub trait LogScope: Send + Sync + fmt::Debug {
    /// Whether a reader of the log may need the rows of this table, named as the server writes it.
    fn keeps(&self, table: &TableName) -> bool;
}

impl LogScope for CapturedTables {
    fn keeps(&self, table: &TableName) -> bool {
        self.has(table)
    }
}

impl CapturedTables {
    /// A fixed list.
    pub fn these(tables: impl IntoIterator<Item = TableName>) -> Self {
        let mut tables: Vec<TableName> = tables.into_iter().collect();
        tables.sort();
        tables.dedup();
        Self::These(tables.into())
    }

    /// Whatever these databases have that is selected.
    pub fn selected(databases: impl IntoIterator<Item = String>, selects: TablePredicate) -> Self {
        let mut databases: Vec<String> = databases.into_iter().collect();
        databases.sort();
        databases.dedup();
        Self::Selected {
            databases: databases.into(),
            selects,
            has_other_databases: false,
        }
    }

    /// Sets whether the predicate also applies to the tables of all other user databases.
    #[must_use]
    pub fn with_other_databases(mut self, wanted: bool) -> Self {
        if let Self::Selected {
            has_other_databases, ..
        } = &mut self
        {
            *has_other_databases = wanted;
        }
        self
    }

    /// Whether tables outside of [`Self::databases`] may be followed.
    pub fn has_other_databases(&self) -> bool {
        matches!(
            self,
            Self::Selected {
                has_other_databases: true,
                ..
            }
        )
    }

    /// Whether DDL is replicated.
    pub fn has_ddl(&self) -> bool {
        matches!(self, Self::Selected { .. })
    }

    /// The databases that hold them.
    pub fn databases(&self) -> Vec<&str> {
        match self {
            Self::These(tables) => {
                let mut all: Vec<&str> = tables.iter().map(|t| t.database.as_str()).collect();
                all.dedup();
                all
            }
            Self::Selected { databases, .. } => databases.iter().map(String::as_str).collect(),
        }
    }

    /// Whether a table that is there is followed.
    pub fn has(&self, table: &TableName) -> bool {
        match self {
            Self::These(tables) => tables.binary_search(table).is_ok(),
            Self::Selected { selects, .. } => selects(table),
        }
    }
}

impl fmt::Debug for CapturedTables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::These(tables) => f.debug_tuple("These").field(tables).finish(),
            Self::Selected { databases, .. } => f
                .debug_struct("Selected")
                .field("databases", databases)
                .finish_non_exhaustive(),
        }
    }
}
