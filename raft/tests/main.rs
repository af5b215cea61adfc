//! Integration tests of the Raft layer on real storage.
#![allow(clippy::unwrap_used, reason = "tests")]

mod cluster;
mod growth;
mod handover;
mod memory;
mod recovery;
mod single;
mod slow_links;
mod testbed;
