//! Comparing chunks on other nodes (`node/docs/design/shards.md`).

mod coordinator;
mod protocol;
mod service;

pub use coordinator::VerifyShards;
pub(crate) use coordinator::{RunShards, WorkerShard, request_shards, shared_chunk_rows};
pub use protocol::ReadFingerprint;
pub use service::{PairLoader, VerifyShard};
