//! Verification, alone and against real servers.
#![allow(clippy::unwrap_used, reason = "tests")]

mod engine;
mod planted;
#[cfg(feature = "system-tests")]
mod servers;
mod shards;
mod tracking;
