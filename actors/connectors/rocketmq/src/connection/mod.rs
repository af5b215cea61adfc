//! RocketMQ's remoting protocol, and the client of a cluster.

pub(crate) mod cluster;
mod failure;
pub(crate) mod message;
mod remoting;
pub(crate) mod route;
