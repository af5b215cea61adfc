//! View definitions, and the mapping of source names to destination names.

use std::collections::BTreeMap;

use oms_core::TableName;
use serde::{Deserialize, Serialize};

/// The definition of a view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewDefinition {
    /// The view's name.
    pub name: String,
    /// ALGORITHM, upper case, if written.
    pub algorithm: Option<String>,
    /// DEFINER, as `user@host` without quotes, if written.
    pub definer: Option<String>,
    /// Whether the view runs with the caller's rights (SQL SECURITY INVOKER).
    pub invoker: bool,
    /// Column names, if they are listed.
    pub columns: Vec<String>,
    /// The query, as text.
    pub body: String,
    /// WITH CHECK OPTION.
    pub check: Option<ViewCheck>,
}

/// WITH CHECK OPTION.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ViewCheck {
    /// CASCADED.
    Cascaded,
    /// LOCAL.
    Local,
}

/// Maps source database and table names to destination names. Objects without an entry keep their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameMapping {
    /// Databases.
    pub databases: BTreeMap<String, String>,
    /// Tables and views; these go before the databases.
    pub tables: BTreeMap<TableName, TableName>,
    /// Whether names are created in lower case.
    pub lower_case: bool,
}

impl NameMapping {
    /// The destination's name of a database.
    pub fn database(&self, name: &str) -> String {
        self.fold(self.databases.get(name).map_or(name, String::as_str))
    }

    /// The destination's name of a table or view.
    pub fn table(&self, name: &TableName) -> TableName {
        match self.tables.get(name) {
            Some(to) => TableName::new(self.fold(&to.database), self.fold(&to.table)),
            None => TableName::new(self.database(&name.database), self.fold(&name.table)),
        }
    }

    fn fold(&self, name: &str) -> String {
        if self.lower_case {
            name.to_lowercase()
        } else {
            name.to_owned()
        }
    }
}

impl ViewDefinition {
    /// The statement that begins with `verb` and defines it under this name, for the quoted `definer`.
    pub fn to_sql(&self, verb: &str, name: impl std::fmt::Display, definer: Option<String>) -> String {
        let mut sql = verb.to_owned();
        if let Some(algorithm) = self.algorithm.as_deref().filter(|a| *a != "UNDEFINED") {
            sql.push_str(&format!(" ALGORITHM={algorithm}"));
        }
        if let Some(definer) = definer {
            sql.push_str(&format!(" DEFINER={definer}"));
        }
        if self.invoker {
            sql.push_str(" SQL SECURITY INVOKER");
        }
        sql.push_str(&format!(" VIEW {name}"));
        if !self.columns.is_empty() {
            let columns: Vec<String> = self
                .columns
                .iter()
                .map(|c| crate::syntax::identifier(c))
                .collect();
            sql.push_str(&format!(" ({})", columns.join(",")));
        }
        sql.push_str(&format!(" AS {}", self.body));
        sql.push_str(match self.check {
            Some(ViewCheck::Cascaded) => " WITH CASCADED CHECK OPTION",
            Some(ViewCheck::Local) => " WITH LOCAL CHECK OPTION",
            None => "",
        });
        sql
    }

    /// Whether both have the same query, but for what servers print in different ways. False does not prove that they differ.
    pub fn has_query_of(&self, other: &Self) -> bool {
        self.check == other.check && crate::comparable(&self.body) == crate::comparable(&other.body)
    }
}
