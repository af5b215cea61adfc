//! The peer's replication queues: the WALs that region servers have yet to send.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use oms_core::Failure;

use super::ReplicationPeer;
use crate::connection::wire::RpcService;

/// The interval between polls of the queues.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// After this time a server without a new log is asked again: it drops a request that comes during a roll.
const ROLL_RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// A snapshot of a peer's replication queues.
#[derive(Default)]
pub(crate) struct ReplicationQueues {
    /// The names of their logs. A log stays until all its edits were answered, and keeps its name when it is handed on.
    logs: BTreeSet<String>,
    /// By server: the queue of its own logs.
    pub(crate) servers: BTreeMap<String, Vec<String>>,
    /// One of them was taken over from a dead server.
    pub(crate) has_recovered: bool,
}

impl ReplicationPeer {
    pub(crate) async fn queues(&self) -> Result<ReplicationQueues, Failure> {
        let (zookeeper, root) = (
            self.cluster.zookeeper().await?,
            self.cluster.znode("replication/rs"),
        );
        let version = async || -> Result<Option<i32>, Failure> {
            zookeeper.sync(&root).await?;
            Ok(zookeeper.get(&root).await?.map(|(_, stat)| stat.cversion))
        };
        loop {
            let (before, mut queues) = (version().await?, ReplicationQueues::default());
            for server in zookeeper.children(&root).await? {
                for queue in zookeeper.children(&format!("{root}/{server}")).await? {
                    if queue.split('-').next() != Some(&self.id) {
                        continue;
                    }
                    let logs = zookeeper.children(&format!("{root}/{server}/{queue}")).await?;
                    queues.logs.extend(logs.iter().cloned());
                    if queue == self.id {
                        queues.servers.insert(server.clone(), logs);
                    } else {
                        queues.has_recovered = true;
                    }
                }
            }
            // Else a queue may have moved to a server that was looked at already.
            if version().await? == before {
                return Ok(queues);
            }
        }
    }

    /// Returns when every edit that was logged before the call has been answered: has the region servers begin new logs, and waits
    /// until the old ones have left the queues.
    pub(crate) async fn drain(&self) -> Result<(), Failure> {
        let mut queues = self.queues().await?;
        let (old, mut rolled) = (queues.logs.clone(), None::<Instant>);
        while !queues.logs.is_disjoint(&old) {
            if rolled.is_none_or(|at| at.elapsed() > ROLL_RETRY_INTERVAL) {
                let live = self
                    .cluster
                    .zookeeper()
                    .await?
                    .children(&self.cluster.znode("rs"))
                    .await?;
                for (server, logs) in &queues.servers {
                    if live.contains(server) && logs.iter().all(|log| old.contains(log)) {
                        let address = server.split(',').take(2).collect::<Vec<_>>().join(":");
                        self.cluster
                            .call::<()>(&address, RpcService::Admin, "RollWALWriter", &())
                            .await?;
                    }
                }
                rolled = Some(Instant::now());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            queues = self.queues().await?;
        }
        Ok(())
    }
}
