//! Anti-entropy against a model of sites and links.
#![allow(clippy::unwrap_used, reason = "tests")]

mod histories;
mod model;
mod scenarios;
