//! Opens gRPC channels to other nodes.

use std::time::Duration;

use tonic::transport::{Channel, Endpoint};

use crate::config::NodeInfo;

/// Bytes that may be on their way to a caller before it has read any.
const STREAM_WINDOW: u32 = 8 << 20;

/// Opens gRPC channels to other nodes. A node supplies its own implementation, with encryption; [`TcpConnect`] is
/// unencrypted.
pub trait PeerConnector: Send + Sync + 'static {
    /// A channel that connects when it is first used, and again whenever the connection was lost. An
    /// error means that the address itself is unusable; the text says why.
    fn channel(&self, node: &NodeInfo) -> Result<Channel, String>;
}

/// The HTTP/2 endpoint for the node at an address. An error says why the text is no address.
pub fn endpoint(address: &str) -> Result<Endpoint, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| format!("\"{address}\" is not an address: {error}"))?;
    Ok(endpoint
        .tcp_nodelay(true)
        // The protocol's 64 KiB would hold a change log between regions to less than a megabyte a second.
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(2 * STREAM_WINDOW)
        .http2_keep_alive_interval(Duration::from_secs(5))
        .keep_alive_timeout(Duration::from_secs(5)))
}

/// Connects over unencrypted TCP.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpConnect;

impl PeerConnector for TcpConnect {
    fn channel(&self, node: &NodeInfo) -> Result<Channel, String> {
        let endpoint = endpoint(&node.address)?.connect_timeout(Duration::from_secs(3));
        Ok(endpoint.connect_lazy())
    }
}
