//! Spreads a component's workers evenly over its own node and its shards.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::{Backoff, Shards};

/// The coordinator's own node. No node has this id.
const LOCAL_NODE: u64 = 0;
/// How long a shard gets no work after a failure.
const FAILURE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(300));

/// Counts the workers on each node, and remembers the shards that failed.
#[derive(Debug)]
pub struct ShardBalancer {
    shards: Arc<dyn Shards>,
    nodes: Mutex<BTreeMap<u64, NodeUse>>,
}

#[derive(Debug, Default)]
struct NodeUse {
    workers: usize,
    failures: u32,
    avoided_until: Option<Instant>,
}

impl NodeUse {
    fn is_avoided(&self) -> bool {
        self.avoided_until.is_some_and(|until| Instant::now() < until)
    }
}

impl ShardBalancer {
    /// A balancer without workers.
    pub fn new(shards: Arc<dyn Shards>) -> Arc<Self> {
        Arc::new(Self {
            shards,
            nodes: Mutex::default(),
        })
    }

    /// The shards that it balances over.
    pub fn shards(&self) -> &Arc<dyn Shards> {
        &self.shards
    }

    /// Adds a worker, on the coordinator's node.
    pub fn add_worker(self: &Arc<Self>) -> WorkerPlacement {
        self.nodes().entry(LOCAL_NODE).or_default().workers += 1;
        WorkerPlacement {
            balancer: self.clone(),
            node: LOCAL_NODE,
        }
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeMap<u64, NodeUse>> {
        self.nodes.lock()
    }
}

/// The node on which one worker's chunks are processed. It counts there until it is dropped.
#[derive(Debug)]
pub struct WorkerPlacement {
    balancer: Arc<ShardBalancer>,
    node: u64,
}

impl WorkerPlacement {
    /// The shard for the next chunk; `None` for the coordinator's node. The worker moves only if its shard is gone or avoided,
    /// or if another node has at least two workers fewer.
    pub fn choose(&mut self) -> Option<u64> {
        let assigned = self.balancer.shards.nodes();
        let mut nodes = self.balancer.nodes();
        let others = |node: u64| {
            let workers = nodes.get(&node).map_or(0, |n| n.workers);
            workers.saturating_sub(usize::from(node == self.node))
        };
        let best = std::iter::once(LOCAL_NODE)
            .chain(assigned)
            .filter(|node| !nodes.get(node).is_some_and(NodeUse::is_avoided))
            .min_by_key(|node| (others(*node), *node != self.node))
            .unwrap_or(LOCAL_NODE);
        move_worker(&mut nodes, &mut self.node, best);
        (best != LOCAL_NODE).then_some(best)
    }

    /// Counts the worker on the coordinator's node, for work that no shard can do.
    pub fn make_local(&mut self) {
        move_worker(&mut self.balancer.nodes(), &mut self.node, LOCAL_NODE);
    }

    /// Notes that its shard has completed a chunk.
    pub fn note_success(&self) {
        self.balancer.nodes().entry(self.node).or_default().failures = 0;
    }

    /// Notes that its shard has failed: all workers avoid it for a growing time, and this one becomes local.
    pub fn note_failure(&mut self) {
        let mut nodes = self.balancer.nodes();
        let shard = nodes.entry(self.node).or_default();
        if self.node != LOCAL_NODE && !shard.is_avoided() {
            shard.avoided_until = Some(Instant::now() + FAILURE_BACKOFF.pause(shard.failures));
            shard.failures = shard.failures.saturating_add(1);
        }
        move_worker(&mut nodes, &mut self.node, LOCAL_NODE);
    }
}

fn move_worker(nodes: &mut BTreeMap<u64, NodeUse>, current: &mut u64, to: u64) {
    let former = nodes.entry(std::mem::replace(current, to)).or_default();
    former.workers = former.workers.saturating_sub(1);
    nodes.entry(to).or_default().workers += 1;
}

impl Drop for WorkerPlacement {
    fn drop(&mut self) {
        if let Some(node) = self.balancer.nodes().get_mut(&self.node) {
            node.workers = node.workers.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;

    use super::*;
    use crate::{Failure, ShardSession};

    #[derive(Debug, Default)]
    struct ListedShards(Mutex<Vec<u64>>);

    #[async_trait]
    impl Shards for ListedShards {
        async fn request(&self) {}

        fn nodes(&self) -> Vec<u64> {
            self.0.lock().clone()
        }

        async fn open(&self, _: u64) -> Result<ShardSession, Failure> {
            Ok(ShardSession::pair().0)
        }
    }

    fn round(workers: &mut [WorkerPlacement]) -> Vec<u64> {
        workers
            .iter_mut()
            .map(|w| w.choose().unwrap_or(LOCAL_NODE))
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn workers_spread_stay_and_avoid_a_failed_shard() {
        let shards = Arc::new(ListedShards::default());
        let balancer = ShardBalancer::new(shards.clone());
        let mut workers: Vec<_> = (0..4).map(|_| balancer.add_worker()).collect();
        assert_eq!(round(&mut workers), [0, 0, 0, 0]);
        *shards.0.lock() = vec![2, 3];
        assert_eq!(round(&mut workers), [2, 3, 0, 0]);
        assert_eq!(round(&mut workers), [2, 3, 0, 0]);
        workers[0].note_failure();
        assert_eq!(round(&mut workers), [3, 3, 0, 0]);
        tokio::time::advance(Duration::from_secs(3)).await;
        assert_eq!(round(&mut workers), [2, 3, 0, 0]);
        shards.0.lock().clear();
        assert_eq!(round(&mut workers), [0, 0, 0, 0]);
    }
}
