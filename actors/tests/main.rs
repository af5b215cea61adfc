//! The supervisor and the components, with doubles in place of databases.
#![allow(clippy::unwrap_used, reason = "tests")]

mod bed;
mod host;
mod store_begins;
mod two_hosts;
