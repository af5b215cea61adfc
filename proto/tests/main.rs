//! Integration tests of the protobuf contracts.
#![allow(clippy::unwrap_used, reason = "tests")]

mod connection_settings;
mod json_shape;
mod levels;
