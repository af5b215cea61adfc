//! The two ways to capture a tenant's changes: its Binlog Service, and polling.

pub(crate) mod binlog;
pub(crate) mod polling;
