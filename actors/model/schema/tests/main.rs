//! The integration tests of `oms-schema`: parsing and conversion, with and without real servers.
#![allow(clippy::unwrap_used, reason = "tests")]

#[allow(dead_code)]
mod cells;
mod conversion;
mod conversions_page;
mod ddl;
mod round_trip;
#[cfg(feature = "system-tests")]
mod servers;
