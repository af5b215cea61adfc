//! A proxy that hits chosen statements on unencrypted connections with a fault.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::Mutex,
    task::JoinSet,
    time::sleep,
};

const COM_QUERY: u8 = 0x03;
const COM_BINLOG_DUMP: u8 = 0x12;
const COM_STMT_PREPARE: u8 = 0x16;
const COM_STMT_EXECUTE: u8 = 0x17;
const COM_STMT_CLOSE: u8 = 0x19;
const COM_STMT_BULK_EXECUTE: u8 = 0xfa;

/// A slow statement or answer is divided into so many steps.
const SLOW_STEPS: u32 = 9;

/// The protocol of the server behind a [`FaultProxy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireProtocol {
    /// MySQL's, which MariaDB and OceanBase speak too.
    Mysql,
    /// PostgreSQL's.
    Postgres,
}

/// What happens to a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementFault {
    /// It is refused with an error that is known to pass.
    PassingError,
    /// It is refused with an error that may or may not pass.
    UnknownError,
    /// Its connection is closed before it reaches the server.
    Reset,
    /// The server executes it, and its connection is closed in place of the answer.
    LostAnswer,
    /// The server executes it, and no byte passes its connection any more. Neither end is told.
    Silence,
    /// It takes the proxy's slow time, during which the server keeps its session.
    SlowStatement,
    /// Its answer trickles in for the proxy's slow time, during which the server ends its session as idle.
    SlowAnswer,
}

impl StatementFault {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::PassingError,
        Self::UnknownError,
        Self::Reset,
        Self::LostAnswer,
        Self::Silence,
        Self::SlowStatement,
        Self::SlowAnswer,
    ];
}

/// Chooses the fault of a statement, given its text.
type ChooseFault = Arc<dyn Fn(&str) -> Option<StatementFault> + Send + Sync>;

/// Ends with its connections when it is dropped.
#[derive(Debug)]
pub struct FaultProxy {
    /// Where it listens.
    pub port: u16,
    _acceptor: JoinSet<()>,
}

impl FaultProxy {
    /// Longer than the servers wait for a session, and than omsnode waits before it checks one.
    pub const SLOW_TIME: Duration = Duration::from_secs(45);

    /// Starts a proxy to a local port. `choose` gets the text of every statement.
    pub async fn to(
        server: u16,
        protocol: WireProtocol,
        choose: impl Fn(&str) -> Option<StatementFault> + Send + Sync + 'static,
    ) -> io::Result<Self> {
        Self::with_slow_time(server, protocol, Self::SLOW_TIME, choose).await
    }

    /// As [`Self::to`], with another duration of slow statements and answers.
    pub async fn with_slow_time(
        server: u16,
        protocol: WireProtocol,
        slow_time: Duration,
        choose: impl Fn(&str) -> Option<StatementFault> + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let choose: ChooseFault = Arc::new(choose);

        let mut acceptor = JoinSet::new();
        acceptor.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(serve(client, server, protocol, slow_time, choose.clone()));
            }
        });
        Ok(Self {
            port,
            _acceptor: acceptor,
        })
    }
}

/// One request of a client.
struct Request {
    bytes: Vec<u8>,
    /// `None` if it is no statement.
    text: Option<String>,
}

/// The way of answers to a client.
struct ClientEnd {
    socket: Mutex<OwnedWriteHalf>,
    is_next_answer_slow: AtomicBool,
    slow_time: Duration,
}

impl ClientEnd {
    async fn send(&self, mut bytes: &[u8]) -> io::Result<()> {
        let mut socket = self.socket.lock().await;
        if self.is_next_answer_slow.swap(false, Ordering::Relaxed) {
            for _ in 0..SLOW_STEPS {
                let Some((byte, rest)) = bytes.split_first() else {
                    break;
                };
                socket.write_u8(*byte).await?;
                bytes = rest;
                sleep(self.slow_time / SLOW_STEPS).await;
            }
        }
        socket.write_all(bytes).await
    }
}

async fn serve(
    client: TcpStream,
    server: u16,
    protocol: WireProtocol,
    slow_time: Duration,
    choose: ChooseFault,
) -> io::Result<()> {
    let server = TcpStream::connect(("127.0.0.1", server)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let to_client = ClientEnd {
        socket: Mutex::new(to_client),
        is_next_answer_slow: AtomicBool::new(false),
        slow_time,
    };

    let requests = pass_requests(&mut from_client, &mut to_server, &to_client, protocol, &choose);
    let (fault, request) = tokio::select! {
        hit = requests => hit?,
        ended = pass_answers(&mut from_server, &to_client) => return ended,
    };
    if fault == StatementFault::Reset {
        return Ok(());
    }

    to_server.write_all(&request.bytes).await?;
    match fault {
        StatementFault::Silence => std::future::pending().await,
        _ => from_server.read_u8().await.map(drop),
    }
}

async fn pass_answers(from_server: &mut OwnedReadHalf, to_client: &ClientEnd) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 16];
    while let length @ 1.. = from_server.read(&mut buffer).await? {
        to_client.send(&buffer[..length]).await?;
    }
    Ok(())
}

/// Passes requests on until one is hit by a fault that ends the connection.
async fn pass_requests(
    from_client: &mut OwnedReadHalf,
    to_server: &mut OwnedWriteHalf,
    to_client: &ClientEnd,
    protocol: WireProtocol,
    choose: &ChooseFault,
) -> io::Result<(StatementFault, Request)> {
    let mut from_client = tokio::io::BufReader::new(from_client);
    if protocol == WireProtocol::Postgres {
        let startup = postgres_body(&mut from_client).await?;
        to_server.write_all(&startup).await?;
    }

    let mut prepared = String::new();
    loop {
        let request = match protocol {
            WireProtocol::Mysql => mysql_request(&mut from_client, &mut prepared).await?,
            WireProtocol::Postgres => postgres_request(&mut from_client, &mut prepared).await?,
        };
        match (request.text.as_deref().and_then(|text| choose(text)), protocol) {
            (None, _) => to_server.write_all(&request.bytes).await?,
            (
                Some(fault @ (StatementFault::PassingError | StatementFault::UnknownError)),
                WireProtocol::Mysql,
            ) => {
                to_client.send(&mysql_error(fault)).await?;
            }
            (Some(fault @ (StatementFault::PassingError | StatementFault::UnknownError)), _) => {
                to_server.write_all(&postgres_failing_query(fault)).await?;
            }
            (Some(StatementFault::SlowStatement), _) => {
                keep_session_busy(to_server, protocol, to_client.slow_time).await?;
                to_server.write_all(&request.bytes).await?;
            }
            (Some(StatementFault::SlowAnswer), _) => {
                to_client.is_next_answer_slow.store(true, Ordering::Relaxed);
                to_server.write_all(&request.bytes).await?;
            }
            (Some(fault), _) => return Ok((fault, request)),
        }
    }
}

/// Sends messages that have no effect and no answer: the closing of an unknown statement, or a Flush.
async fn keep_session_busy(
    to_server: &mut OwnedWriteHalf,
    protocol: WireProtocol,
    slow_time: Duration,
) -> io::Result<()> {
    let message: &[u8] = match protocol {
        WireProtocol::Mysql => &[5, 0, 0, 0, COM_STMT_CLOSE, 0xff, 0xff, 0xff, 0x7e],
        WireProtocol::Postgres => &[b'H', 0, 0, 0, 4],
    };
    for _ in 0..SLOW_STEPS {
        to_server.write_all(message).await?;
        sleep(slow_time / SLOW_STEPS).await;
    }
    Ok(())
}

/// An execution counts as that of the statement that was prepared last.
async fn mysql_request(client: &mut (impl AsyncRead + Unpin), prepared: &mut String) -> io::Result<Request> {
    let mut bytes = vec![0; 4];
    client.read_exact(&mut bytes).await?;
    let length = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]);
    bytes.resize(4 + length as usize, 0);
    client.read_exact(&mut bytes[4..]).await?;

    // A command has the sequence number 0.
    let text = match &bytes[3..] {
        [0, COM_QUERY, sql @ ..] => Some(String::from_utf8_lossy(sql).into_owned()),
        [0, COM_STMT_PREPARE, sql @ ..] => {
            *prepared = String::from_utf8_lossy(sql).into_owned();
            Some(format!("prepare {prepared}"))
        }
        [0, COM_STMT_EXECUTE | COM_STMT_BULK_EXECUTE, ..] => Some(format!("execute {prepared}")),
        [0, COM_BINLOG_DUMP, ..] => Some("binlog dump".to_owned()),
        _ => None,
    };
    Ok(Request { bytes, text })
}

fn mysql_error(fault: StatementFault) -> Vec<u8> {
    let (number, message): (u16, &str) = match fault {
        StatementFault::PassingError => (4225, "Partition entry not exists"),
        _ => (9999, "Injected"),
    };
    let body = [&[0xff][..], &number.to_le_bytes(), b"#HY000", message.as_bytes()].concat();
    [&[body.len() as u8, 0, 0, 1][..], &body].concat()
}

/// A simple query, the messages of the extended protocol up to their Sync, or any other message.
async fn postgres_request(
    client: &mut (impl AsyncRead + Unpin),
    prepared: &mut String,
) -> io::Result<Request> {
    let mut bytes = Vec::new();
    let mut text = None;
    loop {
        let tag = client.read_u8().await?;
        let body = postgres_body(client).await?;
        let mut strings = body[4..].split(|byte| *byte == 0).map(String::from_utf8_lossy);
        match tag {
            b'Q' => text = strings.next().map(Into::into),
            b'P' => {
                *prepared = strings.nth(1).unwrap_or_default().into_owned();
                text = Some(format!("prepare {prepared}"));
            }
            b'B' => text = Some(format!("execute {prepared}")),
            _ => {}
        }

        bytes.push(tag);
        bytes.extend(body);
        if !b"PBDEC".contains(&tag) {
            return Ok(Request { bytes, text });
        }
    }
}

/// A message's length and content.
async fn postgres_body(client: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = client.read_u32().await?;
    let mut body = length.to_be_bytes().to_vec();
    body.resize((length as usize).max(4), 0);
    client.read_exact(&mut body[4..]).await?;
    Ok(body)
}

/// The server itself raises the error, so that it aborts the transaction as any other.
fn postgres_failing_query(fault: StatementFault) -> Vec<u8> {
    let state = match fault {
        StatementFault::PassingError => "40001",
        _ => "58030",
    };
    let query = format!("DO $$BEGIN RAISE 'Injected' USING ERRCODE = '{state}'; END$$\0");
    [
        &b"Q"[..],
        &(query.len() as u32 + 4).to_be_bytes(),
        query.as_bytes(),
    ]
    .concat()
}
