//! Runs the links on model databases.

#![allow(clippy::unwrap_used, reason = "tests")]

mod histories;
mod model;
mod scenarios;
