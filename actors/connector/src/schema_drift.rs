//! The comparison of both ends' views, keys, checks and defaults at a switchover.

use oms_proto::v1::SwitchoverItem;

/// What [`crate::Route::schema_drift`] may do at the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriftAction {
    /// Nothing: it only reads.
    List,
    /// What is safe while changes are still applied there.
    BeforeWriteStop,
    /// Of that, only what concerns tables: replication has settled, and the last verification would report it.
    BeforeVerification,
    /// All that is left, when nothing is applied any more.
    AfterWriteStop,
}

/// The result of [`crate::Route::schema_drift`].
#[derive(Clone, Debug, Default)]
pub struct DriftReport {
    /// What was changed at the destination or, with [`DriftAction::List`], would be; one line each.
    pub changes: Vec<String>,
    /// All have `schema_difference`. Open ones are losses of behaviour; the others say what was done or left alone.
    pub items: Vec<SwitchoverItem>,
    /// Whether unique or foreign keys were changed.
    pub keys_changed: bool,
}
