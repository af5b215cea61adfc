//! Finds and skips the changes that the destination refuses.

pub(crate) mod bad_values;
pub(crate) mod failed_change;
