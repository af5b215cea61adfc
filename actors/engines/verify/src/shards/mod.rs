//! Comparing chunks on other nodes (`node/docs/design/shards.md`).

mod coordinator;
mod protocol;
mod service;

pub(crate) use coordinator::{RunShards, WorkerShard, request_shards, shared_chunk_rows};
pub use coordinator::{VerifyShardEvent, VerifyShards};
pub use protocol::ReadFingerprint;
pub use service::{PairLoader, VerifyShard};
