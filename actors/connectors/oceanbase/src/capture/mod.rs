//! The ways to capture a tenant's changes: from its Binlog Service ([`binlog`]), or by SCN ([`polling`]). The latter emits
//! net changes or the redo log's transactions, and gets its access to that log from [`redo`].

pub(crate) mod binlog;
pub(crate) mod polling;
pub(crate) mod redo;
