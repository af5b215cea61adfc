//! An implementation of the MySQL client protocol for tasks that the driver cannot do, or does slowly: reading the
//! binary log and writing many rows.

pub(crate) mod bytes_reader;
pub(crate) mod encryption;
pub(crate) mod login;
pub(crate) mod packet;

mod auth;
mod client;

pub(crate) use client::{BulkParameters, Client, StatementOutcome};
