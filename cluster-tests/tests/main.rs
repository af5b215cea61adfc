//! End-to-end tests: real nodes between real servers.
#![allow(clippy::unwrap_used, reason = "tests")]

mod active_active;
mod apply;
mod cluster;
mod cluster_upgrade;
mod copy;
mod ddl;
mod faults;
mod growth;
mod hbase;
mod kafka;
mod migration;
mod oceanbase;
mod operations;
mod postgres;
mod queues;
mod released;
mod schema;
mod selection;
mod sources;
mod switchover;
mod testbed;
mod tidb;
mod usage;
mod values;
mod wording;
