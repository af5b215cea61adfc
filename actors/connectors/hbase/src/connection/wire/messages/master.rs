//! Protobuf messages that describe tables, regions and servers, from the master, `hbase:meta` and ZooKeeper.

use bytes::Bytes;
use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct TableName {
    #[prost(string, required, tag = "1")]
    pub(crate) namespace: String,
    #[prost(string, required, tag = "2")]
    pub(crate) qualifier: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Attribute {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) name: Bytes,
    #[prost(bytes = "bytes", required, tag = "2")]
    pub(crate) value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct FamilySchema {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) name: Bytes,
    #[prost(message, repeated, tag = "2")]
    pub(crate) attributes: Vec<Attribute>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct TableSchema {
    #[prost(message, required, tag = "1")]
    pub(crate) name: TableName,
    #[prost(message, repeated, tag = "2")]
    pub(crate) attributes: Vec<Attribute>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) families: Vec<FamilySchema>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct TableDescriptorsRequest {
    #[prost(message, repeated, tag = "1")]
    pub(crate) names: Vec<TableName>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct TableDescriptorsResponse {
    #[prost(message, repeated, tag = "1")]
    pub(crate) tables: Vec<TableSchema>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Namespace {
    #[prost(string, required, tag = "1")]
    pub(crate) name: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct NamespacesResponse {
    #[prost(message, repeated, tag = "1")]
    pub(crate) namespaces: Vec<Namespace>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RegionInfo {
    #[prost(bytes = "bytes", required, tag = "3")]
    pub(crate) start_key: Bytes,
    #[prost(bytes = "bytes", required, tag = "4")]
    pub(crate) end_key: Bytes,
    #[prost(bool, required, tag = "5")]
    pub(crate) offline: bool,
    #[prost(bool, required, tag = "6")]
    pub(crate) split: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ServerName {
    #[prost(string, required, tag = "1")]
    pub(crate) host: String,
    #[prost(uint32, required, tag = "2")]
    pub(crate) port: u32,
    #[prost(uint64, required, tag = "3")]
    pub(crate) start_code: u64,
}

/// The value of the znodes `master` and `meta-region-server`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ServerZnode {
    #[prost(message, required, tag = "1")]
    pub(crate) server: ServerName,
}

/// A cluster's id or version.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Text {
    #[prost(string, required, tag = "1")]
    pub(crate) text: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RegionLoad {
    #[prost(message, required, tag = "1")]
    pub(crate) region: super::RegionSpecifier,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReplicationLoad {
    #[prost(string, required, tag = "1")]
    pub(crate) peer_id: String,
    #[prost(uint64, required, tag = "5")]
    pub(crate) lag_ms: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ServerLoad {
    #[prost(message, repeated, tag = "5")]
    pub(crate) regions: Vec<RegionLoad>,
    #[prost(message, repeated, tag = "10")]
    pub(crate) replication: Vec<ReplicationLoad>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LiveServer {
    #[prost(message, required, tag = "1")]
    pub(crate) name: ServerName,
    #[prost(message, required, tag = "2")]
    pub(crate) load: ServerLoad,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ClusterStatus {
    #[prost(message, required, tag = "1")]
    pub(crate) version: Text,
    #[prost(message, repeated, tag = "2")]
    pub(crate) servers: Vec<LiveServer>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ClusterStatusResponse {
    #[prost(message, required, tag = "1")]
    pub(crate) status: ClusterStatus,
}
