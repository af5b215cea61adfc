//! openraft's type configuration, and aliases of its generic types.

use std::fmt;
use std::io::Cursor;

use serde::{Deserialize, Serialize};

use crate::config::NodeInfo;

/// An encoded command, the payload of a log entry.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, derive_more::Debug)]
// Commands may hold sealed secrets and user data; only their size is ever printed.
#[debug("Command({} bytes)", self.0.len())]
pub(crate) struct Command(pub(crate) Vec<u8>);

/// The state machine's reply to a command.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, derive_more::Debug)]
#[debug("Reply({} bytes)", self.0.len())]
pub(crate) struct Reply(pub(crate) Vec<u8>);

impl fmt::Display for NodeInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}/{})", self.address, self.region, self.zone)
    }
}

openraft::declare_raft_types!(
    pub(crate) TypeConfig:
        D = Command,
        R = Reply,
        NodeId = u64,
        Node = NodeInfo,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = Cursor<Vec<u8>>,
        AsyncRuntime = openraft::TokioRuntime,
);

pub(crate) type LogId = openraft::LogId<u64>;
pub(crate) type Vote = openraft::Vote<u64>;
pub(crate) type Entry = openraft::Entry<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, NodeInfo>;
pub(crate) type StoredMembership = openraft::StoredMembership<u64, NodeInfo>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<u64, NodeInfo>;
pub(crate) type Snapshot = openraft::Snapshot<TypeConfig>;
pub(crate) type StorageError = openraft::StorageError<u64>;
pub(crate) type StorageIOError = openraft::StorageIOError<u64>;
pub(crate) type Raft = openraft::Raft<TypeConfig>;
