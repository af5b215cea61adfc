//! Every message format against golden messages and published examples.
#![allow(clippy::unwrap_used, reason = "tests")]

mod avro;
mod bed;
mod every_format;
mod examples;
mod golden_messages;
mod own_keys;
