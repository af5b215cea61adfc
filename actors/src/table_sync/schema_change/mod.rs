//! Decides what a schema change does to a table's state, and alters tables in place.

pub(crate) mod alter;
pub(crate) mod catalog;
pub(crate) mod ddl;
pub(crate) mod history;
pub(crate) mod in_place;
mod lost_changes;
pub(crate) mod merged;
pub(crate) mod policy;
