//! What a destination tells of how it bears what is written.

use std::time::Duration;

use async_trait::async_trait;

use crate::Failure;

/// Reads a destination's own signals. It writes nothing, connects when it is asked, and may be asked again after an
/// error or a call that was dropped.
#[async_trait]
pub trait PressureGauge: Send {
    /// One for each server; none where the destination has no such thing.
    async fn memstores(&mut self) -> Result<Vec<Memstore>, Failure>;

    /// The replicas that are connected to the destination. Logs in to each with the destination's account.
    async fn replicas(&mut self) -> Result<Vec<ReplicaLag>, Failure>;
}

/// The memory in which a server keeps what was written until it is flushed, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memstore {
    /// What it holds.
    pub used: u64,
    /// Above this the server flushes.
    pub flush_at: u64,
    /// The most it may hold. The server refuses writes a little before.
    pub limit: u64,
}

/// How far a replica is behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLag {
    /// `host:port`.
    pub address: String,
    /// Beyond a delay that is meant. `None`: it does not apply changes.
    pub lag: Option<Duration>,
}
