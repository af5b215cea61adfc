//! OceanBase connector: what OceanBase needs beyond the MySQL family, as a destination and as a source.
//!
//! OceanBase speaks the MySQL protocol, so [`oceanbase_sink`] is `oms-mysql`'s sink with [`OceanBaseDialect`]: its
//! isolation level, limits and error numbers. Its changes are read from its Binlog Service where it has one; elsewhere
//! [`OceanBaseSource`] polls by comparing the snapshots at two SCNs, at the keys that the redo log names.

mod capture;
mod connection;
mod connector;
mod parameter;
mod precheck;
mod row_identity;
mod scn;
mod sink;
mod snapshot;
mod switchover;

pub use capture::{polling::OceanBaseSource, redo::RedoLogAccess};
pub use connector::OceanBaseConnector;
pub use sink::dialect::OceanBaseDialect;
pub use sink::oceanbase_sink;
