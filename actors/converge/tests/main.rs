//! Anti-entropy against a model of sites and links.
#![allow(clippy::unwrap_used, reason = "tests")]

mod histories;
mod keyless;
mod model;
mod scenarios;
