//! Statements of a log: what they are read as, how a schema follows them, what they become for the
//! destination.

#[path = "../../fuzz/any_ddl.rs"]
mod any_ddl;
mod conversion;
mod property;
mod reading;
mod refusals;
mod sessions;
