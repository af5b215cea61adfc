//! The leader's current view of node liveness, load and Raft membership. Never replicated.

use std::collections::{BTreeMap, BTreeSet};

use oms_proto::{peer::Trouble, v1::NodeLoad};

/// Whether a node is alive, as the leader sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Liveness {
    /// The node's heartbeats arrive.
    Alive,
    /// The node's lease has certainly run out.
    Lost {
        /// Since when, in milliseconds of the leader's monotonic clock.
        for_ms: u64,
    },
    /// The leader has not led long enough to know.
    #[default]
    Unknown,
}

/// A node as the leader sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeView {
    /// Whether the node is alive.
    pub liveness: Liveness,
    /// The node's reported load, if any.
    pub load: Option<NodeLoad>,
    /// The node's components that run, but keep failing.
    pub troubles: Vec<Trouble>,
}

/// All nodes as the leader sees them. A node that is missing here is [`Liveness::Unknown`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterView {
    /// The leader itself.
    pub me: u64,
    /// By id.
    pub nodes: BTreeMap<u64, NodeView>,
}

impl ClusterView {
    /// The liveness of a node.
    pub fn liveness(&self, node: u64) -> Liveness {
        self.nodes
            .get(&node)
            .map(|node| node.liveness)
            .unwrap_or_default()
    }

    /// Whether a node's heartbeats arrive.
    pub fn is_alive(&self, node: u64) -> bool {
        self.liveness(node) == Liveness::Alive
    }
}

/// The Raft voters and learners, according to the committed configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftMembers {
    /// Nodes with a vote. While a change is under way: those that are to vote when it is done.
    pub voters: BTreeSet<u64>,
    /// Further sets of voters of which each must agree by majority, as long as a change is under way: first the voters
    /// before it. Empty otherwise.
    pub former: Vec<BTreeSet<u64>>,
    /// Nodes that receive the log and have no vote. Each may become a voter, so the caller leaves out live nodes that lag
    /// far behind.
    pub learners: BTreeSet<u64>,
}
