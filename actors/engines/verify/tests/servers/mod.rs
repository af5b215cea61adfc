//! Verification against real servers.

mod digests;
mod key_layouts;
