//! Moves rows from and to the MySQL family: MySQL, MariaDB, OceanBase and TiDB.
//!
//! | Module | Holds | Serves |
//! |---|---|---|
//! | [`connection`] | Sessions, and the meaning of each server's errors | all |
//! | [`catalog`], [`snapshot`] | Table definitions, and reads of rows | all |
//! | [`sink`] | Fenced writes and checkpoints; OceanBase's direct load | all, by a [`sink::Dialect`] |
//! | [`capture`] | The binary log | MySQL, MariaDB and OceanBase's Binlog Service |
//!
//! `oms-oceanbase` and `oms-tidb` add the capture and the dialect of their servers. Schema migration, prechecks and the switchover
//! of the whole family are in `oms-mysql-family-control`.

pub mod capture;
pub mod catalog;
mod collator;
mod comparisons;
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
