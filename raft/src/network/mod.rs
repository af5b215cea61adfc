//! Calls between nodes over gRPC.

mod client;
mod connect;
mod endpoint;
mod peers;
mod transfer;

pub(crate) use client::NetworkFactory;
pub use connect::{PeerConnector, TcpConnect, endpoint};
pub use endpoint::RaftEndpoint;
pub(crate) use peers::{CallError, PeerMethod, Peers};

/// Version of the payload encoding.
const WIRE_VERSION: u32 = 1;
