//! Parsing and conversion against real servers.

mod cells;
mod cells_followed;
mod follow;
mod pairs;
mod type_changes;
