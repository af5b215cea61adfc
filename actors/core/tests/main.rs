//! The integration tests of `oms-core`.
#![allow(clippy::unwrap_used, reason = "tests")]

mod conflict_rule;
