//! A proxy that counts the requests to one Kafka broker.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// The number of the request ListOffsets, with which a request's bytes begin.
const LIST_OFFSETS: [u8; 2] = 2u16.to_be_bytes();

#[derive(Debug, Default)]
struct RequestCounts {
    all: AtomicU64,
    list_offsets: AtomicU64,
}

/// Ends with its connections when it is dropped.
#[derive(Debug)]
pub struct KafkaRequestCounter {
    /// Where it listens.
    pub port: u16,
    counts: Arc<RequestCounts>,
    _acceptor: JoinSet<()>,
}

impl KafkaRequestCounter {
    /// Starts a proxy to a broker's plain listener on this machine. Answers name the proxy in place of the broker.
    pub async fn to(broker: u16) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let counts: Arc<RequestCounts> = Arc::default();

        let counted = counts.clone();
        let mut acceptor = JoinSet::new();
        acceptor.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(forward(client, broker, port, counted.clone()));
            }
        });
        Ok(Self {
            port,
            counts,
            _acceptor: acceptor,
        })
    }

    /// The requests so far.
    pub fn requests(&self) -> u64 {
        self.counts.all.load(Ordering::Relaxed)
    }

    /// The requests for offsets so far.
    pub fn offset_requests(&self) -> u64 {
        self.counts.list_offsets.load(Ordering::Relaxed)
    }
}

async fn forward(
    mut client: TcpStream,
    broker: u16,
    proxy: u16,
    counts: Arc<RequestCounts>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", broker)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();

    let count = |request: &mut [u8]| {
        counts.all.fetch_add(1, Ordering::Relaxed);
        if request.starts_with(&LIST_OFFSETS) {
            counts.list_offsets.fetch_add(1, Ordering::Relaxed);
        }
    };

    let broker = encoded_address(broker);
    let proxy = encoded_address(proxy);
    let redirect = |answer: &mut [u8]| {
        while let Some(at) = answer.windows(broker.len()).position(|bytes| bytes == broker) {
            answer[at..at + proxy.len()].copy_from_slice(&proxy);
        }
    };

    tokio::select! {
        ended = pass_frames(from_client, to_server, count) => ended,
        ended = pass_frames(from_server, to_client, redirect) => ended,
    }
}

/// A host and its port, as they follow each other in every answer that names a broker.
fn encoded_address(port: u16) -> Vec<u8> {
    [b"127.0.0.1".as_slice(), &u32::from(port).to_be_bytes()].concat()
}

async fn pass_frames(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    visit: impl Fn(&mut [u8]),
) -> io::Result<()> {
    loop {
        let length = from.read_u32().await?;
        let mut frame = length.to_be_bytes().to_vec();
        frame.resize(4 + length as usize, 0);
        from.read_exact(&mut frame[4..]).await?;

        visit(&mut frame[4..]);
        to.write_all(&frame).await?;
    }
}
