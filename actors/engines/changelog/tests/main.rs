//! The integration tests of the change log on a real disk: its contract, crashes and a full disk.
#![allow(clippy::unwrap_used, reason = "tests")]

mod contract;
mod disk_full;
mod kill;
mod reclaim;
mod recovery;
