//! RocketMQ's remoting protocol: frames with a JSON header over TCP.

mod connection;
mod frame;
mod network;
mod signature;
pub(super) mod standard_json;

pub(crate) use frame::{Request, Response, code};
pub(crate) use network::ConnectionPool;
pub(crate) use standard_json::standard_json;
