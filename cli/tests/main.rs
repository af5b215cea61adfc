//! Integration tests of the command line.
#![allow(clippy::unwrap_used, reason = "tests")]

#[path = "../fuzz/any_spec.rs"]
mod any_spec;
mod changes;
mod cluster;
mod commands;
mod examples;
#[allow(dead_code)]
mod fake;
mod preview;
mod quoted_commands;
mod reference;
mod spec_fuzz;
mod watching;
