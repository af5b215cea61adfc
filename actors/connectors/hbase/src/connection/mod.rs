//! HBase's RPC protocol, and the client of a cluster.

pub(crate) mod cluster;
pub(crate) mod wire;
