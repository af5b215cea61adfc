//! Protobuf messages that manage replication peers and carry WAL entries.

use bytes::Bytes;
use prost::Message;

use super::TableName;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct PeerTable {
    #[prost(message, required, tag = "1")]
    pub(crate) name: TableName,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct PeerConfig {
    #[prost(string, required, tag = "1")]
    pub(crate) cluster_key: String,
    #[prost(message, repeated, tag = "5")]
    pub(crate) tables: Vec<PeerTable>,
    #[prost(bool, optional, tag = "8")]
    pub(crate) replicate_all: Option<bool>,
}

/// 0 is enabled.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PeerState {
    #[prost(int32, required, tag = "1")]
    pub(crate) state: i32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct AddPeerRequest {
    #[prost(string, required, tag = "1")]
    pub(crate) peer_id: String,
    #[prost(message, required, tag = "2")]
    pub(crate) config: PeerConfig,
    #[prost(message, required, tag = "3")]
    pub(crate) state: PeerState,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RemovePeerRequest {
    #[prost(string, required, tag = "1")]
    pub(crate) peer_id: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct WalKey {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) encoded_region: Bytes,
    #[prost(string, required, tag = "2")]
    pub(crate) table: String,
    #[prost(uint64, required, tag = "3")]
    pub(crate) sequence: u64,
    #[prost(uint64, required, tag = "4")]
    pub(crate) write_time_ms: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct WalEntry {
    #[prost(message, required, tag = "1")]
    pub(crate) key: WalKey,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) inline_cells: Vec<Bytes>,
    #[prost(uint32, required, tag = "3")]
    pub(crate) cells: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReplicateRequest {
    #[prost(message, repeated, tag = "1")]
    pub(crate) entries: Vec<WalEntry>,
}
