//! The interface through which a component uses its shards on other nodes (`node/docs/design/shards.md`).

use std::fmt::Debug;

use async_trait::async_trait;
use bytes::Bytes;
use oms_types::codes;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::mpsc;

use crate::Failure;

/// Messages that may wait in each direction.
const MAX_QUEUED_MESSAGES: usize = 2;
/// Stays below gRPC's default limit.
const MAX_MESSAGE: usize = 4_000_000;

/// The shards of one component under one epoch, as their coordinator sees them.
#[async_trait]
pub trait Shards: Send + Sync + Debug {
    /// Asks the scheduler for shards. Returns when the request is recorded, which is never while the cluster has one node or
    /// lacks the feature. Cancel safe and idempotent.
    async fn request(&self);

    /// Whether the cluster could run shards now, even if none is placed yet. Does not block.
    fn are_possible(&self) -> bool {
        !self.nodes().is_empty()
    }

    /// The nodes that have a shard now. Does not block.
    fn nodes(&self) -> Vec<u64>;

    /// Opens a session with the shard on a node.
    ///
    /// # Errors
    /// `OMS-CLUSTER-0053` within a few seconds.
    async fn open(&self, node: u64) -> Result<ShardSession, Failure>;
}

/// One end of an ordered exchange of messages between a coordinator's worker and a shard.
///
/// The session closes when either end is dropped, or when the other node is silent for a few seconds. A message that is
/// sent just before may be lost.
#[derive(Debug)]
pub struct ShardSession {
    outgoing: mpsc::Sender<Bytes>,
    incoming: mpsc::Receiver<Bytes>,
}

fn closed() -> Failure {
    Failure::new(codes::cluster::SHARD_UNAVAILABLE, "the session has closed")
}

impl ShardSession {
    /// Both ends of a session within one process.
    pub fn pair() -> (Self, Self) {
        let (to_second, from_first) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let (to_first, from_second) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let first = Self {
            outgoing: to_second,
            incoming: from_second,
        };
        let second = Self {
            outgoing: to_first,
            incoming: from_first,
        };
        (first, second)
    }

    /// The session's channels, for the transport. No message is empty.
    pub fn into_channels(self) -> (mpsc::Sender<Bytes>, mpsc::Receiver<Bytes>) {
        (self.outgoing, self.incoming)
    }

    /// Sends a message as JSON.
    ///
    /// # Errors
    /// `OMS-CLUSTER-0053` if the session has closed, or the message takes more than 4 MB.
    pub async fn send<T: Serialize + Sync>(&self, message: &T) -> Result<(), Failure> {
        let bytes = serde_json::to_vec(message).ok();
        let Some(bytes) = bytes.filter(|bytes| bytes.len() <= MAX_MESSAGE) else {
            let detail = "a message is too large or cannot be encoded";
            return Err(Failure::new(codes::cluster::SHARD_UNAVAILABLE, detail));
        };
        self.outgoing.send(bytes.into()).await.map_err(|_| closed())
    }

    /// Waits for the next message. Cancel safe.
    ///
    /// # Errors
    /// `OMS-CLUSTER-0053` if the session has closed, or the message is no `T`.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> Result<T, Failure> {
        let bytes = self.incoming.recv().await.ok_or_else(closed)?;
        // The parser's error may quote values.
        serde_json::from_slice(&bytes)
            .map_err(|_| Failure::new(codes::cluster::SHARD_UNAVAILABLE, "a message cannot be decoded"))
    }

    /// A future that resolves when the session has closed. It keeps the session open until it is dropped.
    pub fn closing(&self) -> impl Future<Output = ()> + Send + use<> {
        let outgoing = self.outgoing.clone();
        async move { outgoing.closed().await }
    }
}
