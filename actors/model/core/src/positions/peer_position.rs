//! A position in the stream of edits that HBase sends to a replication peer.

use std::{cmp::Ordering, fmt};

use serde::{Deserialize, Serialize};

use crate::Position;

/// A position in an HBase replication stream. HBase exposes no position to a peer, so the receiver numbers what it
/// receives. Positions are ordered by their fields, in declaration order.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeerPosition {
    /// The id of the cluster.
    pub cluster: String,
    /// Every edit that was written before this barrier was requested is before the position.
    pub barrier: u64,
    /// The run of the receiver; a later one has a greater number.
    pub generation: u64,
    /// The record within that run.
    pub record: u64,
}

impl From<PeerPosition> for Position {
    fn from(at: PeerPosition) -> Self {
        Self::Peer(Box::new(at))
    }
}

impl PartialOrd for PeerPosition {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let order = |at: &Self| (at.barrier, at.generation, at.record);
        (self.cluster == other.cluster).then(|| order(self).cmp(&order(other)))
    }
}

impl fmt::Display for PeerPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "barrier {}, record {}.{}",
            self.barrier, self.generation, self.record
        )
    }
}
