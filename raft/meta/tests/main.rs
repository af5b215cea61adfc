//! Integration tests of the metadata state machine.
#![allow(clippy::unwrap_used, reason = "tests")]

mod anti_entropy;
mod bounded;
mod fixtures;
mod groups;
mod leadership;
mod life_cycle;
mod made;
mod membership;
mod objects;
mod operations;
mod recovery;
mod reverse;
mod scheduling;
mod shards;
mod shared_log;
mod simulation;
mod switchover;
mod voting;
