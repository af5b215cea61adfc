//! Finds positions in a server's binary log, and checks that they can be read.

pub(super) mod continuity;
pub(super) mod expiry;
mod log_search;
pub(crate) mod managed_retention;
pub(super) mod named_position;
pub(crate) mod owned;
pub(super) mod place;
pub(super) mod start_time;
