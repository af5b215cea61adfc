//! A proxy that records the shapes of the statements that a server has executed without an error.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    sync::{Arc, Mutex},
};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use super::shape::shapes;

const COM_QUERY: u8 = 0x03;
const COM_STMT_PREPARE: u8 = 0x16;
const COM_STMT_EXECUTE: u8 = 0x17;
const OK: u8 = 0x00;
const ERROR: u8 = 0xff;
const HEADER: usize = 4;
/// A packet of this length is continued by the next.
const MAX_PAYLOAD: usize = 0xff_ffff;
const EXAMPLE_CHARACTERS: usize = 400;

/// Each shape, with the beginning of a statement that has it.
pub(super) type RecordedShapes = BTreeMap<String, String>;

/// Ends with its connections when it is dropped.
pub(super) struct StatementRecorder {
    pub(super) port: u16,
    recorded: Arc<Mutex<RecordedShapes>>,
    _acceptor: JoinSet<()>,
}

impl StatementRecorder {
    pub(super) async fn before(host: &str, port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let own_port = listener.local_addr().unwrap().port();
        let recorded: Arc<Mutex<RecordedShapes>> = Arc::default();

        let server = (host.to_owned(), port);
        let shared = recorded.clone();
        let mut acceptor = JoinSet::new();
        acceptor.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(serve(client, server.clone(), shared.clone()));
            }
        });

        Self {
            port: own_port,
            recorded,
            _acceptor: acceptor,
        }
    }

    /// The shapes so far. A statement counts once its connection has sent the next request, or has ended.
    pub(super) fn shapes(&self) -> RecordedShapes {
        self.recorded.lock().unwrap().clone()
    }
}

/// The state of the last request of a connection.
#[derive(Default)]
enum Request {
    #[default]
    Other,
    Prepare(String),
    Sent(String),
    /// Answered without an error so far.
    Answered(String),
}

#[derive(Default)]
struct Conversation {
    request: Request,
    prepared: HashMap<[u8; 4], String>,
    recorded: Arc<Mutex<RecordedShapes>>,
}

impl Conversation {
    fn note_request(&mut self, packet: &[u8]) {
        // A command has the sequence number 0.
        let [_, _, _, 0, command @ ..] = packet else {
            return;
        };
        self.record();

        let text = |sql| String::from_utf8_lossy(sql).into_owned();
        self.request = match command {
            [COM_QUERY, sql @ ..] => Request::Sent(text(sql)),
            [COM_STMT_PREPARE, sql @ ..] => Request::Prepare(text(sql)),
            [COM_STMT_EXECUTE, id @ ..] => Request::Sent(self.prepared[&id[..4]].clone()),
            _ => Request::Other,
        };
    }

    /// No row begins with the byte of an error.
    fn note_answer(&mut self, packet: &[u8]) {
        self.request = match (std::mem::take(&mut self.request), &packet[HEADER..]) {
            (Request::Prepare(sql), [OK, id @ ..]) => {
                self.prepared.insert(id[..4].try_into().unwrap(), sql);
                Request::Other
            }
            (_, [ERROR, ..]) | (Request::Other | Request::Prepare(_), _) => Request::Other,
            (Request::Sent(sql) | Request::Answered(sql), _) => Request::Answered(sql),
        };
    }

    fn record(&mut self) {
        let Request::Answered(sql) = std::mem::take(&mut self.request) else {
            return;
        };

        let found = shapes(&sql);
        let mut recorded = self.recorded.lock().unwrap();
        for shape in found {
            recorded
                .entry(shape)
                .or_insert_with(|| sql.chars().take(EXAMPLE_CHARACTERS).collect());
        }
    }
}

async fn serve(
    client: TcpStream,
    server: (String, u16),
    recorded: Arc<Mutex<RecordedShapes>>,
) -> io::Result<()> {
    let server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();

    let conversation = Mutex::new(Conversation {
        recorded,
        ..Conversation::default()
    });
    let requests = forward(from_client, to_server, |packet| {
        conversation.lock().unwrap().note_request(packet)
    });
    let answers = forward(from_server, to_client, |packet| {
        conversation.lock().unwrap().note_answer(packet)
    });
    let ended = tokio::select! {
        ended = requests => ended,
        ended = answers => ended,
    };

    conversation.lock().unwrap().record();
    ended
}

/// Passes messages on. `note` gets each before its receiver does, with the header of its first packet.
async fn forward(
    from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    note: impl Fn(&[u8]),
) -> io::Result<()> {
    let mut from = BufReader::new(from);
    let mut unsent = Vec::new();
    loop {
        let mut message = Vec::new();
        loop {
            let header = from.read_u32_le().await?;
            let mut payload = vec![0; header as usize & MAX_PAYLOAD];
            from.read_exact(&mut payload).await?;

            if message.is_empty() {
                message.extend(header.to_le_bytes());
            }
            message.extend(&payload);
            unsent.extend(header.to_le_bytes());
            unsent.extend(&payload);
            if payload.len() < MAX_PAYLOAD {
                break;
            }
        }

        note(&message);
        if from.buffer().is_empty() || unsent.len() > MAX_PAYLOAD {
            to.write_all(&std::mem::take(&mut unsent)).await?;
        }
    }
}
