//! Source and destination connector of the MySQL family: MySQL, MariaDB and whatever speaks their
//! protocol.

pub mod binlog;
pub mod catalog;
pub mod connection;
mod dialect;
pub mod precheck;
pub mod replicas;
pub mod sink;
pub mod snapshot;
mod source;
mod wire;

pub use dialect::MysqlSql;
pub use source::MysqlSource;
