//! The HBase replication peer that a project registers to receive WAL edits.
//!
//! To HBase it is a cluster whose znode is `PARENT-omsnode/PEER`, with an id and one region server. Its child `state` holds the
//! last barrier that has passed. A write to `PARENT-omsnode` requests a barrier.

mod queues;
mod registration;
mod state;

use std::sync::Arc;

use oms_core::{Failure, ProjectId};

pub(crate) use self::state::ReceiverGeneration;
use crate::connection::cluster::Cluster;

#[derive(Clone)]
pub(crate) struct ReplicationPeer {
    pub(crate) cluster: Arc<Cluster>,
    /// Without `-`, which separates the parts of a queue's name.
    pub(crate) id: String,
}

impl ReplicationPeer {
    pub(crate) fn new(cluster: Arc<Cluster>, project: &ProjectId) -> Self {
        Self {
            cluster,
            id: format!("omsnode_{}", project.as_str().replace('-', "_")),
        }
    }

    /// The znode of the cluster that it poses as.
    pub(crate) fn cluster_znode(&self) -> String {
        format!("{}/{}", barrier_znode(&self.cluster), self.id)
    }

    /// The znode in which HBase keeps it.
    fn peer_znode(&self) -> String {
        self.cluster.znode(&format!("replication/peers/{}", self.id))
    }

    /// The last barrier that was requested.
    pub(crate) async fn requested_barrier(&self) -> Result<u64, Failure> {
        let found = self
            .cluster
            .zookeeper()
            .await?
            .get(&barrier_znode(&self.cluster))
            .await?;
        Ok(found.map_or(0, |(_, stat)| stat.mzxid.unsigned_abs()))
    }
}

fn barrier_znode(cluster: &Cluster) -> String {
    format!("{}-omsnode", cluster.endpoint.parent)
}

/// Asks the peers of all projects for a barrier, and gives its number; 0 if there is no peer.
pub(crate) async fn request_barrier(cluster: &Cluster) -> Result<u64, Failure> {
    let written = cluster
        .zookeeper()
        .await?
        .set(&barrier_znode(cluster), &[], None)
        .await?;
    Ok(written.map_or(0, |stat| stat.mzxid.unsigned_abs()))
}
