//! Compatibility with each release: its stored data opens, its projects continue, and its interfaces are still served.
//!
//! `fixtures/COMMIT` holds what that commit's binary wrote and printed; [`record`] made it. It is never changed: a new release gets a
//! folder of its own.

mod cluster;
mod command_line;
mod databases;
mod http;
mod migrate;
mod record;
mod releases;
mod routes;
mod servers;
mod stored;
mod topics;

use releases::{LATEST, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10, Release};
