//! Statements other than the DDL of tables, databases and views.

use std::collections::BTreeSet;

use oms_core::TableName;
use serde::{Deserialize, Serialize};

/// A statement of which only the kind is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherStatement {
    /// The kind of statement.
    pub kind: OtherStatementKind,
    /// The statement's first words, upper case: `CREATE TRIGGER`, `GRANT`.
    pub words: String,
    /// A summary of the trigger that it creates, if any.
    pub trigger: Option<TriggerSummary>,
}

/// A summary of a CREATE TRIGGER. Online schema change tools use triggers to keep their copy of a table up to date.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerSummary {
    /// The table whose changes call it.
    pub table: TableName,
    /// Every name and word of what it does.
    pub names: BTreeSet<String>,
}

/// The kind of an [`OtherStatement`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OtherStatementKind {
    /// Users, roles and privileges.
    Account,
    /// Functions, procedures, packages and libraries.
    Routine,
    /// Triggers.
    Trigger,
    /// Events.
    Event,
    /// Servers, tablespaces, log file groups, plugins, components, resource groups, spatial
    /// reference systems: things of the server and not of a database.
    Server,
    /// Settings.
    Setting,
    /// ANALYZE, OPTIMIZE, REPAIR, CHECK, FLUSH and their like: contents stay.
    Maintenance,
    /// BEGIN, COMMIT, XA and their like.
    Transaction,
    /// Changes of rows in the form of a statement.
    Rows,
    /// Reading and describing: nothing changes.
    Query,
}
