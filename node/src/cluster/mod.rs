//! The node as a member of its cluster, and the leader's loops.

pub(crate) mod backup;
pub(crate) mod controller;
pub(crate) mod disk_probe;
pub(crate) mod heartbeat;
pub(crate) mod join;
pub(crate) mod leadership;
pub(crate) mod lease;
pub(crate) mod liveness;
pub(crate) mod load;
pub(crate) mod membership;
pub(crate) mod peer;
pub(crate) mod primaries;
pub(crate) mod recovery;
