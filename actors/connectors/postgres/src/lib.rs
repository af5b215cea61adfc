//! PostgreSQL and Greenplum as a source: catalogue, schema translation, snapshots by COPY, and capture by pgoutput.
//! PostgreSQL as a destination of rows, for reverse replication.
//! `node/docs/design/postgresql.md` describes the design.

mod capture;
mod catalog;
mod connection;
mod connector;
mod database;
mod destination;
mod dialect;
mod grants;
mod precheck;
mod route;
mod schema;
mod sink;
mod snapshot;
mod source;
mod sql;
mod switchover;
mod types;

pub use capture::decoder::decode_any;
pub use connector::PostgresConnector;
