//! Verification against real servers.

mod corrections;
mod digests;
