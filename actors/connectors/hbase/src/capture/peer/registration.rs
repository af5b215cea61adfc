//! Registers and removes the replication peer.

use std::time::{Duration, Instant};

use oms_core::{Failure, TableName, codes};
use zookeeper_client::CreateMode;

use super::{ReplicationPeer, barrier_znode};
use crate::{
    connection::{
        cluster::with_magic,
        wire::messages::{AddPeerRequest, PeerConfig, PeerState, PeerTable, RemovePeerRequest, Text},
    },
    family::Family,
};

/// For how long region servers are waited for, and how often they are looked at.
const TIMEOUT_AND_POLL_INTERVAL: (Duration, Duration) = (Duration::from_secs(60), Duration::from_millis(100));

impl ReplicationPeer {
    /// When this has returned, HBase keeps every later edit of the families for the peer. Idempotent.
    pub(crate) async fn register(&self, families: &[TableName]) -> Result<(), Failure> {
        let zookeeper = self.cluster.zookeeper().await?;
        zookeeper.sync(&self.cluster_znode()).await?;
        if zookeeper.get(&self.state_znode()).await?.is_some() {
            return Ok(());
        }
        let id = with_magic(&Text {
            text: uuid::Uuid::new_v4().to_string(),
        });
        let home = self.cluster_znode();
        for (path, value) in [
            (barrier_znode(&self.cluster), &[][..]),
            (home.clone(), &[]),
            (format!("{home}/rs"), &[]),
            (format!("{home}/hbaseid"), &id),
        ] {
            zookeeper.create(&path, value, CreateMode::Persistent).await?;
        }
        if zookeeper.get(&self.peer_znode()).await?.is_none() {
            self.add(families).await?;
        }
        self.wait_for_servers(true).await?;
        zookeeper
            .create(&self.state_znode(), &[], CreateMode::Persistent)
            .await
    }

    async fn add(&self, families: &[TableName]) -> Result<(), Failure> {
        let mut config = PeerConfig {
            cluster_key: self.cluster_key(),
            ..PeerConfig::default()
        };
        if self.cluster.status().await?.major_version() < 2 {
            // Without a list of tables: its form differs between the releases of 1.x, and what a server does not understand
            // of it is not replicated. The receiver drops the edits of other tables.
            let znodes = [
                (self.peer_znode(), with_magic(&config)),
                (
                    format!("{}/peer-state", self.peer_znode()),
                    with_magic(&PeerState::default()),
                ),
                (format!("{}/tableCFs", self.peer_znode()), Vec::new()),
            ];
            // One by one, as HBase itself may: the client's transactions need ZooKeeper 3.5.
            let zookeeper = self.cluster.zookeeper().await?;
            for (path, value) in &znodes {
                zookeeper.create(path, value, CreateMode::Persistent).await?;
            }
            return Ok(());
        }
        config.replicate_all = Some(false);
        for name in families.iter().map(Family::table_of) {
            let table = PeerTable { name };
            if !config.tables.contains(&table) {
                config.tables.push(table);
            }
        }
        let request = AddPeerRequest {
            peer_id: self.id.clone(),
            config,
            state: PeerState::default(),
        };
        self.cluster.ask_master("AddReplicationPeer", &request).await
    }

    /// `hosts:port:path`; with a port after each host where they differ.
    fn cluster_key(&self) -> String {
        let quorum = &self.cluster.endpoint.quorum;
        let (hosts, ports): (Vec<&str>, Vec<&str>) = quorum.iter().filter_map(|s| s.rsplit_once(':')).unzip();
        match ports
            .first()
            .filter(|first| ports.iter().all(|port| port == *first))
        {
            Some(port) => format!("{}:{port}:{}", hosts.join(","), self.cluster_znode()),
            None => format!("{}:{}", quorum.join(","), self.cluster_znode()),
        }
    }

    /// Removes all that [`ReplicationPeer::register`] has made. Idempotent.
    pub(crate) async fn remove(&self) -> Result<(), Failure> {
        let zookeeper = self.cluster.zookeeper().await?;
        zookeeper.sync(&self.cluster_znode()).await?;
        zookeeper.delete(&self.state_znode()).await?;
        if zookeeper.get(&self.peer_znode()).await?.is_some() {
            if self.cluster.status().await?.major_version() < 2 {
                zookeeper.delete_tree(&self.peer_znode()).await?;
            } else {
                let request = RemovePeerRequest {
                    peer_id: self.id.clone(),
                };
                self.cluster
                    .ask_master::<()>("RemoveReplicationPeer", &request)
                    .await?;
            }
        }
        // A queue that is left would be taken for that of the next peer of this id.
        self.wait_for_servers(false).await?;
        zookeeper.delete_tree(&self.cluster_znode()).await?;
        zookeeper.delete(&barrier_znode(&self.cluster)).await
    }

    /// Waits until every region server with a log has a queue for the peer, or until none has.
    async fn wait_for_servers(&self, with_queue: bool) -> Result<(), Failure> {
        let (zookeeper, began) = (self.cluster.zookeeper().await?, Instant::now());
        loop {
            let mut late = Vec::new();
            for server in self
                .cluster
                .status()
                .await?
                .servers
                .iter()
                .filter(|s| s.has_log())
            {
                let queue =
                    self.cluster
                        .znode(&format!("replication/rs/{}/{}", server.name.znode(), self.id));
                if zookeeper.children(&queue).await?.is_empty() == with_queue {
                    late.push(server.name.address());
                }
            }
            let is_stored = zookeeper.get(&self.peer_znode()).await?.is_some();
            if late.is_empty() && is_stored == with_queue {
                return Ok(());
            }
            if began.elapsed() > TIMEOUT_AND_POLL_INTERVAL.0 {
                let what = if with_queue { "taken up" } else { "dropped" };
                let message = format!(
                    "HBase has not {what} the peer {}; see the logs of [{}]",
                    self.id,
                    late.join(", ")
                );
                return Err(Failure::new(codes::src::TRANSIENT, message));
            }
            tokio::time::sleep(TIMEOUT_AND_POLL_INTERVAL.1).await;
        }
    }
}
