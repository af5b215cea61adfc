//! The two ways to capture a tenant's changes: its Binlog Service, and polling, to which the redo log names the changed keys.

pub(crate) mod binlog;
pub(crate) mod polling;
pub(crate) mod redo;
