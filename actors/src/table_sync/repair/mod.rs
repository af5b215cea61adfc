//! Corrects a table by comparing it with the source.

pub(crate) mod order;
pub(crate) mod table;
pub(crate) mod tied;
