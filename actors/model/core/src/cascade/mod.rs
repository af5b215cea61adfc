//! Foreign keys with CASCADE and SET NULL. `node/docs/design/foreign-keys.md` says how their actions are reproduced.

mod collator;
mod graph;
mod rule;

pub use collator::Collator;
pub use graph::{CascadeEdge, CascadeGraph, ParentChange};
pub use rule::{Cascade, CascadeAction};
