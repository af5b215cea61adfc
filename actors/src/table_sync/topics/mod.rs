//! Keeps the topics of a queue right: reports the stale ones, repairs them, and creates them again.

pub(crate) mod cascade_watch;
pub(crate) mod message_keys;
pub(crate) mod ordering;
pub(crate) mod renewal;
pub(crate) mod repair;
pub(crate) mod stale;
