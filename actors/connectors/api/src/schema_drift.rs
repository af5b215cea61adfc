//! The comparison of both ends' views, keys, checks and defaults at a switchover.

use oms_proto::v1::SwitchoverItem;

/// The actions that [`crate::Route::schema_drift`] may take at the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriftAction {
    /// Nothing: it only reads.
    List,
    /// Only the changes that are safe while replication still writes to the destination.
    BeforeWriteStop,
    /// Like `BeforeWriteStop`, but only for tables: replication has caught up, and the last verification would report the drift.
    BeforeVerification,
    /// All that is left, when nothing is applied any more.
    AfterWriteStop,
}

/// The result of [`crate::Route::schema_drift`].
#[derive(Clone, Debug, Default)]
pub struct DriftReport {
    /// The changes made at the destination or, with [`DriftAction::List`], planned; one line each.
    pub changes: Vec<String>,
    /// All have `schema_difference`. Open ones are losses of behaviour; the others say what was done or left alone.
    pub items: Vec<SwitchoverItem>,
    /// Whether unique or foreign keys were changed.
    pub keys_changed: bool,
}
