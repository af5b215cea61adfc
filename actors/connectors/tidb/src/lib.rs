//! TiDB as a source: schemas, rows at a TSO, and changes from TiCDC through Kafka. TiDB as a destination of rows, for
//! reverse replication. `node/docs/design/tidb-source.md` describes the design.

mod capture;
mod changefeed;
mod connector;
mod continuity;
mod database;
mod decoder;
mod dialect;
mod entry;
mod message;
mod named_position;
mod other_writers;
mod precheck;
mod reader;
mod route;
mod schema;
mod source;
mod switchover;
mod tso;
mod value;

pub use connector::TidbConnector;
pub use decoder::decode_any;
