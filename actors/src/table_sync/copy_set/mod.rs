//! Decides which tables are copied together, and hands them back to the main stream.

pub(crate) mod addition;
pub(crate) mod formation;
pub(crate) mod join;
mod plan;
pub(crate) mod replay;
mod requested_copies;
pub(crate) mod requests;
pub(crate) mod ties;
