//! Shards: actors on other nodes that process chunks for a component (`node/docs/design/shards.md`).

mod behavior;
mod component_shards;
mod registry;

pub(crate) use behavior::{ShardBehavior, ShardService};
pub(crate) use component_shards::{ComponentShards, logged_shards};
pub use registry::{ShardRegistry, ShardTransport};
