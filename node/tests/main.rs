//! Nodes in one process.
#![allow(clippy::unwrap_used, reason = "tests")]

mod cluster;
