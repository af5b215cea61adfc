//! Integration tests of the daemon, with all nodes in one process.
#![allow(clippy::unwrap_used, reason = "tests")]

mod cluster;
