//! Verification, alone and against real servers.
#![allow(clippy::unwrap_used, reason = "tests")]

mod engine;
mod planted;
mod servers;
mod shards;
mod tracking;
