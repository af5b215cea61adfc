//! HBase as a source: its native RPC protocol, a replication peer, and the tables that OBKV expects.
//!
//! `node/docs/design/hbase-source.md` explains why the destination ends up with the cells that are visible in HBase.

mod capture;
mod connection;
mod connector;
mod database;
mod family;
mod precheck;
mod route;
mod schema;
mod snapshot;
mod source;

pub use connector::HbaseConnector;
