//! Spreads a component's workers evenly over its own node and its shards.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::{Backoff, Failure, Shards};

/// The coordinator's own node. No node has this id.
const LOCAL_NODE: u64 = 0;
/// How long a shard gets no work after a failure.
const FAILURE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(300));

/// The interval at which the size of the work is checked.
const SIZE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A change in a shard's state, for the component's log.
#[derive(Debug)]
pub enum ShardEvent<'a> {
    /// The shard on this node has finished its first chunk, or its first since it failed.
    Working(u64),
    /// A chunk of the shard on this node is taken back.
    Failed(u64, &'a Failure),
}

/// The shards that a component may use.
#[derive(Clone, derive_more::Debug)]
#[debug("{:?}", self.shards)]
pub struct ShardAccess {
    /// The shards.
    pub shards: Arc<dyn Shards>,
    /// Receives their events. Must not block.
    pub listener: Arc<dyn Fn(ShardEvent<'_>) + Send + Sync>,
}

/// Counts the workers on each node, and remembers the shards that failed.
#[derive(Debug)]
pub struct ShardPool {
    access: ShardAccess,
    nodes: Mutex<BTreeMap<u64, NodeUse>>,
}

#[derive(Debug, Default)]
struct NodeUse {
    workers: usize,
    failures: u32,
    /// The last chunk succeeded.
    is_working: bool,
    avoided_until: Option<Instant>,
}

impl NodeUse {
    fn is_avoided(&self) -> bool {
        self.avoided_until.is_some_and(|until| Instant::now() < until)
    }
}

impl ShardPool {
    /// A pool without workers.
    pub fn new(access: ShardAccess) -> Arc<Self> {
        Arc::new(Self {
            access,
            nodes: Mutex::default(),
        })
    }

    /// Asks for shards once the work is known to be large.
    pub async fn request_when(&self, is_large: impl Fn() -> bool) {
        while !is_large() {
            tokio::time::sleep(SIZE_CHECK_INTERVAL).await;
        }
        self.shards().request().await;
    }

    /// The shards that it balances over.
    pub fn shards(&self) -> &Arc<dyn Shards> {
        &self.access.shards
    }

    /// Adds a worker, on the coordinator's node.
    pub fn add_worker(self: &Arc<Self>) -> PoolWorker {
        self.nodes().entry(LOCAL_NODE).or_default().workers += 1;
        PoolWorker {
            pool: self.clone(),
            node: LOCAL_NODE,
        }
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeMap<u64, NodeUse>> {
        self.nodes.lock()
    }
}

/// The node on which one worker's chunks are processed. It counts there until it is dropped.
#[derive(Debug)]
pub struct PoolWorker {
    pool: Arc<ShardPool>,
    node: u64,
}

impl PoolWorker {
    /// The shard for the next chunk; `None` for the coordinator's node. The worker moves only if its shard is gone or avoided,
    /// or if another node has at least two workers fewer.
    pub fn choose(&mut self) -> Option<u64> {
        let assigned = self.pool.shards().nodes();
        let mut nodes = self.pool.nodes();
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
        move_worker(&mut self.pool.nodes(), &mut self.node, LOCAL_NODE);
    }

    /// Notes that its shard has completed a chunk.
    pub fn note_success(&self) {
        let mut nodes = self.pool.nodes();
        let shard = nodes.entry(self.node).or_default();
        shard.failures = 0;
        if !std::mem::replace(&mut shard.is_working, true) {
            (self.pool.access.listener)(ShardEvent::Working(self.node));
        }
    }

    /// Notes that its shard has refused a chunk, and can still take others.
    pub fn note_refusal(&self, failure: &Failure) {
        (self.pool.access.listener)(ShardEvent::Failed(self.node, failure));
    }

    /// Notes that its shard has failed: all workers avoid it for a growing time, and this one becomes local.
    pub fn note_failure(&mut self, failure: &Failure) {
        self.note_refusal(failure);
        let mut nodes = self.pool.nodes();
        let shard = nodes.entry(self.node).or_default();
        shard.is_working = false;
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

impl Drop for PoolWorker {
    fn drop(&mut self) {
        if let Some(node) = self.pool.nodes().get_mut(&self.node) {
            node.workers = node.workers.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;

    use super::*;
    use crate::{ShardSession, codes};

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

    fn round(workers: &mut [PoolWorker]) -> Vec<u64> {
        workers
            .iter_mut()
            .map(|w| w.choose().unwrap_or(LOCAL_NODE))
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn workers_spread_stay_and_avoid_a_failed_shard() {
        let shards = Arc::new(ListedShards::default());
        let pool = ShardPool::new(ShardAccess {
            shards: shards.clone(),
            listener: Arc::new(|_| ()),
        });
        let mut workers: Vec<_> = (0..4).map(|_| pool.add_worker()).collect();
        assert_eq!(round(&mut workers), [0, 0, 0, 0]);
        *shards.0.lock() = vec![2, 3];
        assert_eq!(round(&mut workers), [2, 3, 0, 0]);
        assert_eq!(round(&mut workers), [2, 3, 0, 0]);
        workers[0].note_failure(&Failure::new(codes::cluster::SHARD_UNAVAILABLE, "gone"));
        assert_eq!(round(&mut workers), [3, 3, 0, 0]);
        tokio::time::advance(Duration::from_secs(3)).await;
        assert_eq!(round(&mut workers), [2, 3, 0, 0]);
        shards.0.lock().clear();
        assert_eq!(round(&mut workers), [0, 0, 0, 0]);
    }
}
