//! The peer's state in ZooKeeper, which passes from one receiver to the next.

use oms_core::{Failure, PeerPosition, codes};
use zookeeper_client::Stat;

use super::ReplicationPeer;
use crate::connection::wire::messages::PeerState;

/// A receiver's exclusive right to receive edits, valid until the next receiver takes over.
pub(crate) struct ReceiverGeneration {
    /// Greater than that of every receiver before.
    pub(crate) number: u64,
    /// The last barrier that has passed. No earlier receiver can pass another.
    pub(crate) barrier: u64,
    /// When the peer was added, in milliseconds since 1970.
    pub(crate) added_at_ms: i64,
    version: i32,
}

impl ReplicationPeer {
    pub(super) fn state_znode(&self) -> String {
        format!("{}/state", self.cluster_znode())
    }

    fn lost_failure(&self, how: &str) -> Failure {
        Failure::new(codes::hbase::PEER_LOST, format!("the peer {} {how}", self.id))
    }

    /// The last barrier that has passed; at first the time at which the peer was added.
    async fn state(&self) -> Result<(u64, Stat), Failure> {
        let zookeeper = self.cluster.zookeeper().await?;
        zookeeper.sync(&self.cluster_znode()).await?;
        let (Some((value, stat)), Some(_)) = (
            zookeeper.get(&self.state_znode()).await?,
            zookeeper.get(&self.peer_znode()).await?,
        ) else {
            return Err(self.lost_failure("was removed"));
        };
        let barrier = match value.is_empty() {
            true => Some(stat.czxid.unsigned_abs()),
            false => std::str::from_utf8(&value)
                .ok()
                .and_then(|text| text.parse().ok()),
        };
        Ok((
            barrier.ok_or_else(|| self.lost_failure("has a state that omsnode did not write"))?,
            stat,
        ))
    }

    /// The position before all that the peer is sent.
    pub(crate) async fn start(&self) -> Result<PeerPosition, Failure> {
        Ok(PeerPosition {
            cluster: self.cluster.id().await?,
            barrier: self.state().await?.1.czxid.unsigned_abs(),
            generation: 0,
            record: 0,
        })
    }

    /// Whether the peer has been there ever since the position.
    pub(crate) async fn check(&self, position: &PeerPosition) -> Result<(), Failure> {
        let cluster = self.cluster.id().await?;
        if cluster != position.cluster {
            let message = format!("the cluster's id is {cluster}, not {}", position.cluster);
            return Err(Failure::new(codes::src::SERVER_CHANGED, message));
        }
        match self.start().await?.barrier <= position.barrier {
            true => Ok(()),
            false => Err(self.lost_failure("was removed, and added again")),
        }
    }

    /// Refuses a ZooKeeper that went back to before a receiver gave the position: its queues are of that time, too.
    pub(crate) async fn check_continuity(&self, position: &PeerPosition) -> Result<(), Failure> {
        if position.generation == 0 || self.cluster.id().await? != position.cluster {
            return Ok(());
        }
        let (barrier, stat) = self.state().await?;
        if barrier >= position.barrier && stat.mzxid.unsigned_abs() >= position.generation {
            return Ok(());
        }
        let message = format!(
            "the state of the peer {} in ZooKeeper is older than {position}",
            self.id
        );
        Err(Failure::new(codes::src::LOG_DIVERGED, message))
    }

    pub(crate) async fn is_enabled(&self) -> Result<bool, Failure> {
        let path = format!("{}/peer-state", self.peer_znode());
        let state: Option<PeerState> = self.cluster.zookeeper().await?.message(&path).await?;
        Ok(state == Some(PeerState::default()))
    }

    /// Fences all earlier receivers.
    pub(crate) async fn take_over(&self) -> Result<ReceiverGeneration, Failure> {
        let (barrier, stat) = self.state().await?;
        let mut generation = ReceiverGeneration {
            number: 0,
            barrier,
            added_at_ms: stat.ctime,
            version: stat.version,
        };
        generation.number = self.record_barrier(&mut generation, barrier).await?;
        Ok(generation)
    }

    /// Notes that a barrier has passed, and gives the number of that write.
    pub(crate) async fn record_barrier(
        &self,
        generation: &mut ReceiverGeneration,
        barrier: u64,
    ) -> Result<u64, Failure> {
        let (zookeeper, value) = (self.cluster.zookeeper().await?, barrier.to_string());
        let written = zookeeper
            .set(&self.state_znode(), value.as_bytes(), Some(generation.version))
            .await?;
        let stat =
            written.ok_or_else(|| Failure::new(codes::src::TRANSIENT, "another receiver has taken over"))?;
        (generation.barrier, generation.version) = (barrier, stat.version);
        Ok(stat.mzxid.unsigned_abs())
    }
}
