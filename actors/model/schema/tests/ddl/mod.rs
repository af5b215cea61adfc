//! Tests of logged DDL statements: parsing, schema tracking and conversion.

#[path = "../../fuzz/any_ddl.rs"]
mod any_ddl;
mod conversion;
mod global_keys;
mod property;
mod reading;
mod refusals;
mod sessions;
