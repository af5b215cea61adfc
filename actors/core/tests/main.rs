//! Rules that all components share.
#![allow(clippy::unwrap_used, reason = "tests")]

mod conflict_rule;
