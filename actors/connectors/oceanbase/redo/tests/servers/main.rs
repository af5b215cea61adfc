//! The reader against real servers.
#![allow(clippy::unwrap_used, reason = "tests")]

mod ce;
#[path = "../it/logged_versions.rs"]
mod logged_versions;
mod seekdb;
mod tenant;
mod versions;
#[path = "../it/workload.rs"]
mod workload;
