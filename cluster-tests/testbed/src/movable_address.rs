//! An address that can be moved from one server to another, as a DNS name, a virtual IP or a proxy can.

use std::io;

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};

/// A port of 127.0.0.1 that leads to another. It is closed when dropped.
#[derive(Debug)]
pub struct MovableAddress {
    port: u16,
    target: watch::Sender<u16>,
    _listener: JoinSet<()>,
}

async fn forward(mut client: TcpStream, mut target: watch::Receiver<u16>) -> io::Result<()> {
    let port = *target.borrow_and_update();
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    tokio::select! {
        ended = copy_bidirectional(&mut client, &mut server) => ended.map(drop),
        _ = target.changed() => Ok(()),
    }
}

impl MovableAddress {
    /// Leads to this port.
    pub async fn start(port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (target, watched) = watch::channel(port);
        let (port, mut task) = (listener.local_addr()?.port(), JoinSet::new());
        task.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, watched.clone()));
            }
        });
        Ok(Self {
            port,
            target,
            _listener: task,
        })
    }

    /// The port that clients connect to.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Leads new connections to this port and keeps the open ones, as a DNS name does.
    pub fn repoint_to(&self, port: u16) {
        self.target.send_if_modified(|target| {
            *target = port;
            false
        });
    }

    /// Ends all connections, and leads new ones to this port.
    pub fn move_to(&self, port: u16) {
        self.target.send_replace(port);
    }
}
