//! The registry in which sessions find the shards of this node.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{ComponentId, Epoch, Failure, ShardSession, codes};
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};

/// How long a session waits for its shard. The coordinator may learn of an assignment before the shard's node does.
const SHARD_START_TIMEOUT: Duration = Duration::from_secs(3);
/// Sessions that may wait for a shard to take them.
const MAX_QUEUED_SESSIONS: usize = 16;

/// Opens sessions with shards on other nodes.
#[async_trait]
pub trait ShardTransport: Send + Sync + 'static {
    /// Opens a session with a component's shard on a node.
    ///
    /// # Errors
    /// `OMS-CLUSTER-0053` within a few seconds.
    async fn open(&self, node: u64, id: &ComponentId, epoch: Epoch) -> Result<ShardSession, Failure>;
}

/// The shards that run on this node, and access to those on other nodes.
pub struct ShardRegistry {
    pub(super) transport: Arc<dyn ShardTransport>,
    listeners: watch::Sender<BTreeMap<(ComponentId, Epoch), mpsc::Sender<ShardSession>>>,
}

impl ShardRegistry {
    /// An empty registry.
    pub fn new(transport: Arc<dyn ShardTransport>) -> Self {
        Self {
            transport,
            listeners: watch::Sender::default(),
        }
    }

    /// Opens a session with a shard of this node, and returns the coordinator's end.
    ///
    /// # Errors
    /// `OMS-CLUSTER-0053` if no shard of the component runs here under this epoch.
    pub async fn accept(&self, id: &ComponentId, epoch: Epoch) -> Result<ShardSession, Failure> {
        let key = (id.clone(), epoch);
        let mut listeners = self.listeners.subscribe();
        let connecting = async {
            loop {
                let listener = listeners.borrow_and_update().get(&key).cloned();
                let (coordinator, shard) = ShardSession::pair();
                if let Some(listener) = listener
                    && listener.send(shard).await.is_ok()
                {
                    return Some(coordinator);
                }
                listeners.changed().await.ok()?;
            }
        };
        timeout(SHARD_START_TIMEOUT, connecting)
            .await
            .ok()
            .flatten()
            .ok_or_else(|| {
                let detail = format!("no shard of {id} runs there under epoch {epoch}");
                Failure::new(codes::cluster::SHARD_UNAVAILABLE, detail)
            })
    }

    /// The sessions for a shard, until the receiver is dropped.
    pub(super) fn listen(&self, id: &ComponentId, epoch: Epoch) -> mpsc::Receiver<ShardSession> {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_SESSIONS);
        self.listeners.send_modify(|listeners| {
            listeners.retain(|_, listener| !listener.is_closed());
            listeners.insert((id.clone(), epoch), sender);
        });
        receiver
    }
}
