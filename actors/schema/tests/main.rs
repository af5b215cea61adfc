//! The integration tests of `oms-schema`: parsing and conversion, with and without real servers.
#![allow(clippy::unwrap_used, reason = "tests")]

#[allow(dead_code)]
mod cells;
mod cells_followed;
mod cells_servers;
mod conversion;
mod conversions_page;
mod ddl;
mod follow_servers;
mod real_servers;
mod round_trip;
mod type_changes;
