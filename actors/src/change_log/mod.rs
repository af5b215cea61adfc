//! Finds and reads a project's change log, on this node or another.

pub(crate) mod continuity;
pub(crate) mod followed_log;
pub(crate) mod log_feed;
pub(crate) mod log_registry;
pub(crate) mod other_nodes;
pub(crate) mod preview;
