//! The settings of incremental synchronization and of its DDL replication.

use std::time::Duration;

use oms_apply::SyncConfig;
use oms_core::{ConflictRules, Position, TableName, TableNameMapping};
use oms_types::ProjectId;

use crate::{definitions::manual_ddl::DdlPosition, table_sync::settings::SafeModeTables};

/// The tables, positions and options of incremental synchronization.
#[derive(Clone, Debug)]
pub struct IncrSyncSettings {
    /// The tables.
    pub tables: Vec<TableNameMapping>,
    /// The Store's start: the position of the first transaction that may be needed.
    pub start: Position,
    /// Changes up to here may be in the copied rows already.
    pub safe_until: Option<Position>,
    /// Tables that were copied in one consistent snapshot, and its position.
    pub snapshots: Vec<(TableName, Position)>,
    /// Lanes, commit order and sizes.
    pub config: SyncConfig,
    /// Replication has caught up when the lag is below this.
    pub caught_up: Duration,
    /// The component's start, if its source is polled.
    pub polled_since_ms: Option<i64>,
    /// Tables of which not all kinds of changes are applied: always in safe mode, because the rows that a change
    /// expects may not be there, and others may be.
    pub always_safe: SafeModeTables,
    /// If set: finish the transactions in flight, report the position reached, and apply nothing more.
    pub settle: Option<SettleTarget>,
    /// The project whose change log is read instead of the own one.
    pub log_project: Option<ProjectId>,
    /// The rules for rows that were changed at both ends.
    pub conflicts: Option<ConflictRules>,
    /// Changes become messages: they identify their transactions, and more of them are committed together.
    pub publishes: bool,
    /// The source sends no more until it hears that its changes are applied, and after the loss of a change log sends them again in
    /// other transactions. They may be applied twice.
    pub source_awaits_apply: bool,
}

/// Orders incremental synchronization to stop applying at an exact position: every change before it is at the
/// destination, and none after it.
#[derive(Clone, Debug, Default)]
pub struct SettleTarget {
    /// The position to reach before settling.
    pub position: Option<Position>,
    /// The change log ends at `position` for good. It settles there without the source, whatever tables are not streaming.
    pub is_log_end: bool,
}

/// The user's actions that got the project past earlier stops.
#[derive(Clone, Debug, Default)]
pub struct UserInterventions {
    /// Numbers of transactions that are left out.
    pub skipped: Vec<u64>,
    /// Statements that were applied by hand.
    pub applied_ddl: Vec<DdlPosition>,
    /// DDL replication was turned on after the start.
    pub follows_late: bool,
}
