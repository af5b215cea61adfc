//! HBase as a source: its native RPC protocol, a replication peer, and the tables that OBKV expects.
//!
//! `node/docs/design/hbase-source.md` explains why the destination ends up with the cells that are visible in HBase.

mod capture;
mod cluster;
mod connector;
mod database;
mod destination_precheck;
mod family;
mod peer;
mod precheck;
mod record;
mod route;
mod schema;
mod snapshot;
mod source;
mod wire;

pub use connector::HbaseConnector;
