//! The key-value store: its contract, and crashes.
#![allow(clippy::unwrap_used, reason = "tests")]

mod contract;
mod crash;
mod shadow_disk;
