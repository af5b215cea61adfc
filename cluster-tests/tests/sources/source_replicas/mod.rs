//! Sources with real replicas: the primary is replaced, and a standby is read.

mod failover;
pub(crate) mod replica_set;
mod standby;
