//! The connectors of MySQL and MariaDB, and all that servers of their family need besides moving rows: catalogue, prechecks,
//! schema migration, DDL replication and switchover. `oms-mysql-family` moves the rows.
//!
//! Another server that speaks their protocol and SQL implements [`MysqlFamilyMember`] and calls [`open`]; it then has
//! routes to and from all others.

mod application;
mod catalog;
mod database;
mod ddl;
mod family_destination;
mod grants;
mod hidden_tables;
mod member;
mod mysql;
mod precheck;
mod rehearsal;
mod route;
mod routines;
mod schema;
mod schema_check;
mod schema_drift;
mod server;
mod site;
mod switchover;
mod traits;
mod waiting_request;

pub use database::open;
pub use family_destination::{ForeignSource, MysqlFamilyDestination};
pub use grants::grants;
pub use member::{MysqlFamilyMember, is_system_database, user_databases};
pub use mysql::{MARIADB, MYSQL, MysqlConnector};
pub use schema::{RouteSchema, api_object};
