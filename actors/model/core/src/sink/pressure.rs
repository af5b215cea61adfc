//! Load signals of a destination, used for back-pressure: memstore usage and replica lag.

use std::time::Duration;

use async_trait::async_trait;

use crate::Failure;

/// Reads a destination's load signals. It writes nothing, connects on demand, and may be called again after an error or
/// a dropped call.
#[async_trait]
pub trait PressureGauge: Send {
    /// Returns the memstore usage of each server. Empty if the destination has no memstores.
    async fn memstores(&mut self) -> Result<Vec<Memstore>, Failure>;

    /// Returns the lag of the replicas connected to the destination. Logs in to each with the destination's account.
    async fn replicas(&mut self) -> Result<Vec<ReplicaLag>, Failure>;
}

/// The usage, in bytes, of the memory in which a server buffers writes until they are flushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memstore {
    /// The memory in use.
    pub used: u64,
    /// Above this the server flushes.
    pub flush_at: u64,
    /// The most it may hold. The server refuses writes a little before.
    pub limit: u64,
}

/// The replication lag of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLag {
    /// `host:port`.
    pub address: String,
    /// The lag beyond the replica's configured delay. `None`: the replica is not applying changes.
    pub lag: Option<Duration>,
}
