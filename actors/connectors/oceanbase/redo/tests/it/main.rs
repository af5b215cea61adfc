//! The reader without a server.
#![allow(clippy::unwrap_used, reason = "tests")]

mod recorded;
mod workload;
