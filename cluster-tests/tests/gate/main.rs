//! Checks of the whole repository that need no server: its docs, its structure and its released interfaces.
#![allow(clippy::unwrap_used, reason = "tests")]

mod changed_tests;
mod console_calls;
mod docs;
#[allow(dead_code, reason = "the end-to-end tests use the constants")]
#[path = "../wording.rs"]
mod phrases;
mod released;
mod statement_shapes;
mod structure;
mod wording;
