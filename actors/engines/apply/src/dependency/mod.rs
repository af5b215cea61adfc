//! Conflict detection: determines which transactions may be applied in parallel.

mod fold;
mod graph;
mod hash;
mod keys;
mod specs;

pub use graph::{DependencyGraph, LanePlacement};
pub use keys::{KeyExtractor, KeyLock, TransactionKeys};
pub use specs::ForeignKeyEdge;
