//! Source and destination connector of the MySQL family: MySQL, MariaDB and whatever speaks their
//! protocol.

pub mod capture;
pub mod catalog;
mod collator;
pub mod connection;
mod dialect;
pub mod precheck;
pub mod replicas;
pub mod sink;
pub mod snapshot;
mod source;
mod wire;

pub use collator::MysqlCollator;
pub use dialect::MysqlSql;
pub use source::MysqlSource;
