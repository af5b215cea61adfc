//! A slow link to one server.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::links::{LinkEnd, Links};
use super::proxy;

/// A port that leads to another one of this machine at 5 Mbit/s with a round trip of 150 ms, until it is dropped.
#[derive(Debug)]
pub struct SlowLink {
    port: u16,
    links: Arc<Links>,
    _proxy: JoinSet<()>,
}

impl SlowLink {
    /// The rate of each direction of each connection.
    pub const BYTES_PER_SECOND: u64 = 625_000;
    /// The delay of each direction.
    pub const DELAY: Duration = Duration::from_millis(75);

    /// Opens a link to a port on the loopback device.
    pub async fn to(port: u16) -> std::io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let front = listener.local_addr()?.port();
        let links = Arc::new(Links::default());
        links.shape(
            LinkEnd::Outside,
            LinkEnd::Source,
            Self::DELAY,
            Self::BYTES_PER_SECOND,
        );
        let mut proxy = JoinSet::new();
        let target = format!("127.0.0.1:{port}");
        proxy.spawn(proxy::serve(
            listener,
            LinkEnd::Source,
            target,
            Arc::clone(&links),
        ));
        Ok(Self {
            port: front,
            links,
            _proxy: proxy,
        })
    }

    /// Opens a link that is as fast as the machine, to be cut later.
    pub async fn without_delay(port: u16) -> std::io::Result<Self> {
        let link = Self::to(port).await?;
        link.links
            .shape(LinkEnd::Outside, LinkEnd::Source, Duration::ZERO, 0);
        Ok(link)
    }

    /// Breaks all connections. New ones get no answer until [`SlowLink::heal`].
    pub fn partition(&self) {
        self.links.cut(LinkEnd::Source, LinkEnd::Outside, true);
        self.links.cut(LinkEnd::Outside, LinkEnd::Source, true);
        self.links.reset(LinkEnd::Outside, LinkEnd::Source);
    }

    /// Ends a partition or a stall.
    pub fn heal(&self) {
        self.links.heal();
    }

    /// Where clients connect.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Nothing comes from the server any more, and nobody is told.
    pub fn stall(&self) {
        self.links.cut(LinkEnd::Source, LinkEnd::Outside, true);
    }
}
