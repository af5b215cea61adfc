//! Compatibility with each release: its stored data opens and its projects continue. The latest one's interfaces are still served.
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

use releases::{LATEST, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11, Release};
