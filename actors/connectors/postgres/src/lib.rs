//! PostgreSQL and Greenplum as a source: catalogue, schema translation, snapshots by COPY, and capture by pgoutput.
//! PostgreSQL as a destination of rows, for reverse replication.
//! `node/docs/design/postgresql.md` describes the design.

mod capture;
mod catalog;
mod column_changes;
mod connection;
mod connector;
mod database;
mod decoder;
mod destination;
mod dialect;
mod grants;
mod key_guard;
mod open_transactions;
mod precheck;
mod route;
mod schema;
mod sink;
mod slot;
mod snapshot;
mod source;
mod sql;
mod switchover;
mod types;
mod value_policy;
mod wal;
mod write_freeze;

pub use connector::PostgresConnector;
pub use decoder::decode_any;
