//! A coordinator's access to its shards, through the metadata and the node's transport.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{ComponentId, Epoch, Failure, ShardAccess, ShardEvent, ShardSession, Shards};
use oms_meta::{MetaCommand, MetaState, shards_of};
use oms_proto::{meta::RequestShards, v1::NodeState};

use super::ShardRegistry;
use crate::{ComponentLog, Metadata};

/// The pause before the request is considered again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The shards of a component that runs on this node.
#[derive(derive_more::Debug)]
#[debug("ComponentShards({id:?})")]
pub(crate) struct ComponentShards {
    pub(crate) metadata: Metadata,
    pub(crate) registry: Arc<ShardRegistry>,
    pub(crate) id: ComponentId,
    pub(crate) epoch: Epoch,
}

impl ComponentShards {
    /// `None` until the request is recorded.
    fn assigned(&self, state: &MetaState) -> Option<Vec<u64>> {
        let shards = shards_of(state.component(self.id.project().as_str(), self.id.kind())?)?;
        (shards.epoch == self.epoch.0).then(|| shards.nodes.clone())
    }
}

fn is_cluster(state: &MetaState) -> bool {
    let workers = state
        .nodes()
        .filter(|n| !n.witness && n.state() != NodeState::Removed);
    workers.count() > 1
}

#[async_trait]
impl Shards for ComponentShards {
    async fn request(&self) {
        loop {
            let is_due = match self.metadata.state() {
                Ok(state) if self.assigned(&state).is_some() => return,
                Ok(state) => is_cluster(&state),
                Err(_) => false,
            };
            if is_due {
                let request = MetaCommand::RequestShards(RequestShards {
                    project: self.id.project().to_string(),
                    kind: self.id.kind().as_str().to_owned(),
                    epoch: self.epoch.0,
                });
                match self.metadata.propose(request).await {
                    Ok(()) => return,
                    Err(failure) => tracing::debug!(component = %self.id, "no shards yet: {failure}"),
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    fn are_possible(&self) -> bool {
        self.metadata.state().is_ok_and(|state| is_cluster(&state))
    }

    fn nodes(&self) -> Vec<u64> {
        let state = self.metadata.state().ok();
        state.and_then(|state| self.assigned(&state)).unwrap_or_default()
    }

    async fn open(&self, node: u64) -> Result<ShardSession, Failure> {
        self.registry.transport.open(node, &self.id, self.epoch).await
    }
}

/// The shards with their events in a component's log. `activity` says what a node does.
pub(crate) fn logged_shards(
    shards: Arc<dyn Shards>,
    log: Arc<ComponentLog>,
    activity: &'static str,
) -> ShardAccess {
    let listener = Arc::new(move |event: ShardEvent<'_>| match event {
        ShardEvent::Working(node) => log.info(format!("node {node} {activity}")),
        ShardEvent::Failed(node, failure) => {
            log.warn(format!("a chunk is taken back from node {node}: {failure}"))
        }
    });
    ShardAccess { shards, listener }
}
