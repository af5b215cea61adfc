//! TiDB as a source: schemas, rows at a TSO, and changes from TiCDC through Kafka. TiDB as a destination of rows, for
//! reverse replication. `node/docs/design/tidb-source.md` describes the design.

mod capture;
mod connector;
mod database;
mod precheck;
mod route;
mod schema;
mod sink;
mod snapshot;
mod source;
mod switchover;
mod tso;

pub use capture::decoder::decode_any;
pub use connector::TidbConnector;
