//! Integration tests of the key-value engines.
#![allow(clippy::unwrap_used, reason = "tests")]

mod contract;
mod crash;
mod shadow_disk;
