//! A link to a server with an adjustable round-trip time.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};

const BUFFER_BYTES: usize = 64 << 10;
const PIECES_UNDER_WAY: usize = 1_024;

/// A loopback port that leads to another one and delays its answers, until it is dropped.
///
/// A cluster's links wait on the runtime's timer, which adds up to a millisecond in each direction even without a delay.
#[derive(Debug)]
pub struct DelayedLink {
    /// The port that clients connect to.
    pub port: u16,
    milliseconds: Arc<AtomicU64>,
    _listener: JoinSet<()>,
}

impl DelayedLink {
    /// Opens a link without a delay. `hides_seekdb` replaces that name in all answers, so that the server passes for a cluster.
    pub async fn to(server: u16, hides_seekdb: bool) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let milliseconds = Arc::new(AtomicU64::new(0));
        let delay = milliseconds.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(forward(client, server, delay.clone(), hides_seekdb));
            }
        });
        Ok(Self {
            port,
            milliseconds,
            _listener: task,
        })
    }

    /// Sets the delay of later answers.
    pub fn set_round_trip(&self, milliseconds: u64) {
        self.milliseconds.store(milliseconds, Ordering::Relaxed);
    }
}

async fn forward(
    client: TcpStream,
    server: u16,
    milliseconds: Arc<AtomicU64>,
    hides_seekdb: bool,
) -> io::Result<()> {
    let server = TcpStream::connect(("127.0.0.1", server)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let (sender, mut pieces) = mpsc::channel::<(Instant, Vec<u8>)>(PIECES_UNDER_WAY);
    let ask = async move {
        let mut buffered = tokio::io::BufReader::with_capacity(BUFFER_BYTES, &mut from_client);
        tokio::io::copy_buf(&mut buffered, &mut to_server).await?;
        to_server.shutdown().await
    };
    let receive = async move {
        loop {
            let mut piece = Vec::with_capacity(BUFFER_BYTES);
            let length = from_server.read_buf(&mut piece).await?;
            while hides_seekdb
                && let Some(at) = piece
                    .windows(6)
                    .position(|word| word.eq_ignore_ascii_case(b"seekdb"))
            {
                piece.splice(at..at + 6, *b"tenant");
            }
            let due = Instant::now() + Duration::from_millis(milliseconds.load(Ordering::Relaxed));
            if length == 0 || sender.send((due, piece)).await.is_err() {
                return Ok::<(), io::Error>(());
            }
        }
    };
    let answer = async move {
        while let Some((due, piece)) = pieces.recv().await {
            if let Some(left) = due.checked_duration_since(Instant::now()) {
                spawn_blocking(move || std::thread::sleep(left)).await?;
            }
            to_client.write_all(&piece).await?;
        }
        to_client.shutdown().await
    };
    tokio::try_join!(ask, receive, answer).map(drop)
}
