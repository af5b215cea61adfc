//! Incremental apply against a model of a database.
#![allow(clippy::unwrap_used, reason = "tests")]

mod lane_opening;
mod large_transaction;
mod linger;
mod locks;
mod model;
mod pace;
mod references;
mod source_contract;
mod synchronizer;
