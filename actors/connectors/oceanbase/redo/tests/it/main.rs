//! The reader without a server.
#![allow(clippy::unwrap_used, reason = "tests")]

mod logged_versions;
mod recorded;
mod workload;
