//! Sources with real replicas: the primary is replaced, and a standby is read.

mod failover;
mod replica_set;
mod standby;
