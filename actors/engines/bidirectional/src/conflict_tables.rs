//! Collects the tables in which a link has recorded conflicts, for their alerts.

use std::collections::BTreeSet;

use oms_core::TableName;

/// The tables that have had conflicts since they were last taken.
#[derive(Debug, Default)]
pub struct ConflictTables {
    /// A write was discarded.
    pub discarded: BTreeSet<TableName>,
    /// A row was kept without its parent.
    pub has_orphans: bool,
}
