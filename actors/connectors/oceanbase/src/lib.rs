//! OceanBase connector: what OceanBase needs beyond the MySQL family, as a destination and as a source.
//!
//! OceanBase speaks the MySQL protocol, so [`OceanBaseSink`] is `oms-mysql`'s sink with [`OceanBaseDialect`]: its
//! isolation level, limits and error numbers. Its changes are read from its Binlog Service where it has one; elsewhere
//! [`OceanBaseSource`] polls by comparing the snapshots at two SCNs.

mod binlog;
mod connector;
mod dialect;
mod other_writers;
mod precheck;
mod reader;
mod scn;
mod sink;
mod source;
mod tenant;

pub use connector::OceanBaseConnector;
pub use dialect::OceanBaseDialect;
pub use sink::OceanBaseSink;
pub use source::OceanBaseSource;
