//! Foreign keys with CASCADE and SET NULL. `node/docs/design/foreign-keys.md` says how their actions are reproduced.

mod graph;
mod rule;

pub use graph::{CascadeEdge, CascadeGraph, ParentChange};
pub use rule::{Cascade, CascadeAction};
