//! A connection in logical replication mode, which tokio-postgres does not have.

use std::{io, time::Duration};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use oms_core::{Failure, codes};
use oms_session::{activity::Activity, silence::Watch};
use postgres_protocol::{
    authentication::{
        md5_hash,
        sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256},
    },
    message::frontend,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::{Instant, timeout_at},
};

use super::{
    Endpoint, Side,
    failure::{refused, unreachable},
    keepalive::{SESSION_IDENTITY, session_watch},
    session::settings,
    stream::{self, ByteStream},
};

/// Bytes that are read at once.
const READ_BYTES: usize = 256 << 10;
/// The server allocates no message that is longer.
const MAX_MESSAGE_BYTES: usize = 1 << 30;

/// How long a running replication may be silent, unless `wal_sender_timeout` is raised. A busy server answers at half of that.
const STREAM_SILENCE: Duration = Duration::from_secs(45);

/// A message of a running replication.
pub(crate) enum WalMessage {
    /// One message of the output plug-in, and the LSN of the record that it is about.
    Data(Bytes, u64),
    /// The server has sent all transactions that commit before `sent`.
    Keepalive { sent: u64, wants_reply: bool },
}

pub(crate) struct ReplicationConnection {
    stream: Box<dyn ByteStream>,
    read: BytesMut,
    /// `None` during the login, which has a deadline.
    watch: Option<Watch>,
    /// `None` if `wal_sender_timeout` is off.
    stream_silence: Option<Duration>,
    /// Since when [`Self::fill`] has waited, over all of its cancelled calls.
    waiting_since: Option<Instant>,
}

fn broken(error: io::Error) -> Failure {
    unreachable(Side::Source, format!("the replication connection broke: {error}"))
}

fn unexpected(what: impl std::fmt::Display) -> Failure {
    Failure::new(
        codes::src::UNKNOWN_EVENT,
        format!("the replication connection sent {what}"),
    )
}

impl ReplicationConnection {
    /// Logs in to a server of this `server_version_num`.
    pub(crate) async fn open(endpoint: &Endpoint, version: u32) -> Result<Self, Failure> {
        stream::in_time(endpoint, Side::Source, async {
            let mut connection = Self {
                stream: stream::open(endpoint, Side::Source).await?,
                read: BytesMut::new(),
                watch: None,
                stream_silence: None,
                waiting_since: None,
            };
            connection.log_in(endpoint).await?;
            // Older WAL senders take one statement at a time.
            for statement in settings(version) {
                connection.query(&statement).await?;
            }
            connection.start_watch(endpoint).await?;
            Ok(connection)
        })
        .await
    }

    async fn start_watch(&mut self, endpoint: &Endpoint) -> Result<(), Failure> {
        let query =
            format!("SELECT {SESSION_IDENTITY}, setting FROM pg_settings WHERE name = 'wal_sender_timeout'");
        let [server, id, sender_timeout_ms] = &self.query(&query).await?[..] else {
            return Err(unexpected("no row for its session"));
        };
        let id = id.parse().map_err(unexpected)?;
        let sender_timeout = Duration::from_millis(sender_timeout_ms.parse().map_err(unexpected)?);

        // Each read is watched by itself, so arriving bytes need not be noted.
        self.watch = Some(session_watch(
            endpoint,
            Side::Source,
            server.clone(),
            id,
            Activity::default(),
        ));
        self.stream_silence = (!sender_timeout.is_zero()).then(|| STREAM_SILENCE.max(sender_timeout * 3 / 4));
        Ok(())
    }

    async fn log_in(&mut self, endpoint: &Endpoint) -> Result<(), Failure> {
        let parameters = [
            ("user", endpoint.user.as_str()),
            ("database", &endpoint.database),
            ("replication", "database"),
            ("client_encoding", "UTF8"),
            ("application_name", "omsnode"),
        ];
        self.send(|out| frontend::startup_message(parameters, out))
            .await?;
        let password = endpoint.password.expose().as_bytes();
        let denied = |why: String| Failure::new(codes::src::ACCESS_DENIED, why);
        let mut scram: Option<ScramSha256> = None;
        loop {
            let (tag, mut body) = self.message().await?;
            match tag {
                b'R' => {}
                b'Z' => return Ok(()),
                _ => continue,
            }
            match (body.try_get_u32().map_err(unexpected)?, &mut scram) {
                (0, None) => {}
                (3, None) => self.send(|out| frontend::password_message(password, out)).await?,
                (5, None) => {
                    let salt = body.try_get_u32().map_err(unexpected)?.to_be_bytes();
                    let hash = md5_hash(endpoint.user.as_bytes(), password, salt);
                    self.send(|out| frontend::password_message(hash.as_bytes(), out))
                        .await?;
                }
                (10, None) => {
                    let first = scram
                        .insert(ScramSha256::new(password, ChannelBinding::unsupported()))
                        .message();
                    self.send(|out| frontend::sasl_initial_response(SCRAM_SHA_256, first, out))
                        .await?;
                }
                (11, Some(exchange)) => {
                    exchange.update(&body).map_err(|e| denied(e.to_string()))?;
                    self.send(|out| frontend::sasl_response(exchange.message(), out))
                        .await?;
                }
                (12, Some(exchange)) => {
                    exchange.finish(&body).map_err(|e| denied(e.to_string()))?;
                    scram = None;
                }
                (method, _) => {
                    return Err(denied(format!(
                        "the server asks for authentication method {method}; allow scram-sha-256 or md5 in pg_hba.conf"
                    )));
                }
            }
        }
    }

    /// Executes a command, and gives its last row with NULL as an empty text.
    pub(crate) async fn query(&mut self, command: &str) -> Result<Vec<String>, Failure> {
        self.send(|out| frontend::query(command, out)).await?;
        let mut row = Vec::new();
        loop {
            match self.message().await? {
                (b'Z', _) => return Ok(row),
                (b'D', mut body) => {
                    row.clear();
                    for _ in 0..body.try_get_u16().map_err(unexpected)? {
                        let length = usize::try_from(body.try_get_i32().map_err(unexpected)?).unwrap_or(0);
                        row.push(
                            String::from_utf8_lossy(&body.split_to(length.min(body.len()))).into_owned(),
                        );
                    }
                }
                _ => {}
            }
        }
    }

    /// Executes START_REPLICATION. From then on only [`ReplicationConnection::buffered`],
    /// [`ReplicationConnection::fill`] and [`ReplicationConnection::report`] may be called.
    pub(crate) async fn start(&mut self, command: &str) -> Result<(), Failure> {
        self.send(|out| frontend::query(command, out)).await?;
        match self.message().await? {
            (b'W', _) => Ok(()),
            (tag, _) => Err(unexpected(format_args!("message {tag} for START_REPLICATION"))),
        }
    }

    /// The next message that has been read whole.
    pub(crate) fn buffered(&mut self) -> Result<Option<WalMessage>, Failure> {
        let mut body = match self.take()? {
            None => return Ok(None),
            Some((b'd', body)) => body,
            Some((b'c' | b'C', _)) => {
                return Err(unreachable(Side::Source, "the server has ended the replication"));
            }
            Some((tag, _)) => return Err(unexpected(format_args!("message {tag}"))),
        };
        match body.try_get_u8().map_err(unexpected)? {
            // Two LSNs and the clock come first.
            b'w' if body.len() > 24 => {
                let data = body.split_off(24);
                Ok(Some(WalMessage::Data(
                    data,
                    body.try_get_u64().map_err(unexpected)?,
                )))
            }
            b'k' => {
                let sent = body.try_get_u64().map_err(unexpected)?;
                Ok(Some(WalMessage::Keepalive {
                    sent,
                    wants_reply: body.last() == Some(&1),
                }))
            }
            kind => Err(unexpected(format_args!("replication message {kind}"))),
        }
    }

    /// Waits for further bytes of a running replication. The caller must ask for replies meanwhile. Cancel safe.
    pub(crate) async fn fill(&mut self) -> Result<(), Failure> {
        let Some(limit) = self.stream_silence else {
            return self.read_more().await;
        };

        let since = *self.waiting_since.get_or_insert_with(Instant::now);
        let read = timeout_at(since + limit, self.read_more()).await;
        self.waiting_since = None;
        read.unwrap_or_else(|_| {
            let detail = format!("the replication connection was silent for {} s", limit.as_secs());
            Err(unreachable(Side::Source, detail))
        })
    }

    /// Waits for further bytes of a command's answer.
    async fn read_answer(&mut self) -> Result<(), Failure> {
        let Some(watch) = self.watch.clone() else {
            return self.read_more().await;
        };
        let answer = Box::pin(watch.answer(self.read_more())).await;
        answer.map_err(|silence| unreachable(Side::Source, silence.to_string()))?
    }

    async fn read_more(&mut self) -> Result<(), Failure> {
        if self.read.capacity() - self.read.len() < READ_BYTES / 16 {
            self.read.reserve(READ_BYTES);
        }
        match self.stream.read_buf(&mut self.read).await.map_err(broken)? {
            0 => Err(broken(io::ErrorKind::UnexpectedEof.into())),
            _ => Ok(()),
        }
    }

    /// Sends a standby status update. The slot advances to `flushed`; 0 leaves it where it is.
    pub(crate) async fn report(
        &mut self,
        received: u64,
        flushed: u64,
        wants_reply: bool,
    ) -> Result<(), Failure> {
        self.send(|out| {
            out.put_u8(b'd');
            out.put_u32(38);
            out.put_u8(b'r');
            // Written, flushed, applied, and the clock, which is only shown.
            [received, flushed, flushed, 0]
                .into_iter()
                .for_each(|field| out.put_u64(field));
            out.put_u8(wants_reply.into());
            Ok(())
        })
        .await
    }

    async fn send(&mut self, write: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> Result<(), Failure> {
        let mut out = BytesMut::new();
        write(&mut out).map_err(|e| Failure::new(codes::api::INVALID_ARGUMENT, e.to_string()))?;
        self.stream.write_all(&out).await.map_err(broken)?;
        self.stream.flush().await.map_err(broken)
    }

    async fn message(&mut self) -> Result<(u8, Bytes), Failure> {
        loop {
            match self.take()? {
                Some(message) => return Ok(message),
                None => self.read_answer().await?,
            }
        }
    }

    /// The next whole message that is neither a notice nor a parameter; an error is given as such.
    fn take(&mut self) -> Result<Option<(u8, Bytes)>, Failure> {
        while let Some(&[tag, a, b, c, d]) = self.read.first_chunk() {
            let length = u32::from_be_bytes([a, b, c, d]) as usize;
            if !(4..=MAX_MESSAGE_BYTES).contains(&length) {
                return Err(unexpected(format_args!("a message of {length} bytes")));
            }
            if self.read.len() <= length {
                self.read.reserve(length + 1 - self.read.len());
                break;
            }
            let body = self.read.split_to(length + 1).freeze().split_off(5);
            match tag {
                b'N' | b'S' => {}
                b'E' => {
                    let field = |code: u8| {
                        let text = body
                            .split(|byte| *byte == 0)
                            .find_map(|field| field.strip_prefix(&[code]));
                        String::from_utf8_lossy(text.unwrap_or_default())
                    };
                    return Err(refused(&field(b'C'), &field(b'M'), Side::Source));
                }
                _ => return Ok(Some((tag, body))),
            }
        }
        Ok(None)
    }
}
