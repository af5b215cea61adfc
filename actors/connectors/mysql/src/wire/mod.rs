//! The client protocol itself, where the driver has no way to do what is wanted, or a slow one: following the binary log, and
//! writing many rows.

pub(crate) mod bytes_reader;
pub(crate) mod encryption;
pub(crate) mod login;
pub(crate) mod packet;

mod auth;
mod client;

pub(crate) use client::{Client, Outcome, Parameters};
pub use encryption::tls_configuration;
