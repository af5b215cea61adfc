//! PostgreSQL and Greenplum as a source: catalogue, schema translation, snapshots by COPY, and capture by pgoutput.
//! `node/docs/design/postgresql.md` describes the design.

mod capture;
mod catalog;
mod connection;
mod connector;
mod database;
mod decoder;
mod dialect;
mod grants;
mod precheck;
mod route;
mod schema;
mod slot;
mod snapshot;
mod source;
mod sql;
mod types;
mod wal;

pub use connector::PostgresConnector;
pub use decoder::decode_any;
