//! Verification against real servers.

mod digests;
