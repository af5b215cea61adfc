//! Full import against a model of a database.
#![allow(clippy::unwrap_used, reason = "tests")]

mod cascade_copy;
mod importer;
mod merged_tables;
#[path = "../../apply/tests/model/mod.rs"]
mod model;
