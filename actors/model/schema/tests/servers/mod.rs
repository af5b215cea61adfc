//! Parsing and conversion against real servers.

mod cells;
mod cells_followed;
mod follow;
mod layout;
mod pairs;
mod type_changes;
