//! Decides which tables are copied together, and hands them back to the main stream.

pub(crate) mod addition;
pub(crate) mod formation;
pub(crate) mod join;
pub(crate) mod lost_changes;
pub(crate) mod replay;
pub(crate) mod requests;
pub(crate) mod ties;
