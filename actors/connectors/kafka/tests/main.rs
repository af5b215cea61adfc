//! The Kafka sink against real brokers.
#![allow(clippy::unwrap_used, reason = "tests")]

mod delivery;
mod releases;
