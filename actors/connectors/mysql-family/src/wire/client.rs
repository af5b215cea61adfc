//! A connection that executes statements.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use mysql_async::{Column, Error, IoError, Row, Value};
use mysql_common::{io::ParseBuf, proto::MyDeserialize, row::new_row};
use oms_core::Failure;

use super::{
    bytes_reader::{BytesReader, UnexpectedEnd},
    encryption::Stream,
    login::{self, ClientCapabilities},
    packet::PacketStream,
};
use crate::connection::{Endpoint, keepalive::Ping};

const FOUND_ROWS: u32 = 1 << 1;
const LOCAL_FILES: u32 = 1 << 7;
const MULTI_STATEMENTS: u32 = 1 << 16;
const MULTI_RESULTS: u32 = 1 << 17;
/// `MARIADB_CLIENT_STMT_BULK_OPERATIONS`.
const BULK_CAPABILITY: u32 = 1 << 2;

const COM_QUERY: u8 = 0x03;
const COM_PING: u8 = 0x0e;
const COM_STMT_PREPARE: u8 = 0x16;
const COM_STMT_EXECUTE: u8 = 0x17;
const COM_STMT_SEND_LONG_DATA: u8 = 0x18;
const COM_STMT_CLOSE: u8 = 0x19;
const COM_STMT_BULK_EXECUTE: u8 = 0xfa;
/// Types stand before the rows.
const BULK_WITH_TYPES: u16 = 128;

const MORE_RESULTS: u16 = 8;
/// `MYSQL_TYPE_VAR_STRING`.
const VAR_STRING: u8 = 253;

/// The longest answer: one row of a small result.
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// Parts in which long values are sent.
const LONG_DATA_CHUNK_BYTES: usize = 1 << 20;

/// The server's response to one statement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StatementOutcome {
    /// Rows found (not: changed) by it.
    pub(crate) affected: u64,
    pub(crate) warnings: u16,
    pub(crate) info: String,
}

/// Parameter rows for a prepared statement, in wire format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BulkParameters {
    /// Type and flags of each parameter.
    pub(crate) types: Vec<[u8; 2]>,
    /// Per row and parameter an indicator, and its value where there is one.
    pub(crate) rows: Vec<u8>,
    /// How many rows these are.
    pub(crate) count: u64,
}

/// A connection that executes statements, one round trip at a time.
///
/// The client returns the driver's error type. After an I/O error, or when a future was dropped, the connection is in
/// the middle of a response and must be dropped too, which rolls back its transaction.
#[derive(Debug)]
pub(crate) struct Client {
    packets: PacketStream<Stream>,
    /// The connection id of the handshake.
    pub(crate) id: u32,
    /// The statement that was prepared last, of which rows are sent again and again.
    prepared: Option<(Vec<u8>, u32)>,
    /// Everything that was asked is answered.
    resting: bool,
}

impl Drop for Client {
    /// Says so, where that needs no waiting: servers write a warning into their log when a connection just ends.
    fn drop(&mut self) {
        if self.resting {
            self.packets.quit();
        }
    }
}

impl Ping for Client {
    fn ping_if_idle(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            if self.resting {
                self.command(&[COM_PING], &[]).await?;
                self.read_outcome().await?;
            }
            Ok(())
        })
    }
}

/// An answer that is no row.
enum ResponseHead {
    Done {
        outcome: StatementOutcome,
        more: bool,
    },
    /// The server wants a file.
    File,
    /// Rows of so many columns follow.
    Rows(u64),
}

impl Client {
    /// Logs in. `None`: the server does not execute a statement for many rows at once.
    ///
    /// # Errors
    /// As [`login::open`].
    pub(crate) async fn open_for_bulk(
        endpoint: &Endpoint,
        within: Duration,
    ) -> Result<Option<Self>, Failure> {
        let wanted = ClientCapabilities {
            flags: FOUND_ROWS | LOCAL_FILES | MULTI_STATEMENTS | MULTI_RESULTS,
            mariadb: BULK_CAPABILITY,
        };
        let (packets, login) = login::open(endpoint, MAX_RESPONSE_BYTES, within, wanted).await?;
        let able = login.able;
        // A server that takes no files leaves that flag out.
        let needed = wanted.flags & !LOCAL_FILES;
        let is_able = able.flags & needed == needed && able.mariadb == BULK_CAPABILITY;
        Ok(is_able.then_some(Self {
            packets,
            id: login.connection_id,
            prepared: None,
            resting: true,
        }))
    }

    /// Executes statements that are sent together and appends what the server says of each. They end at the first that fails.
    /// One that loads a file is given `file`, in pieces of so many bytes; rows are read and forgotten.
    pub(crate) async fn run(
        &mut self,
        sql: &[u8],
        file: Option<(Bytes, usize)>,
        out: &mut Vec<StatementOutcome>,
    ) -> Result<(), Error> {
        self.command(&[COM_QUERY], sql).await?;
        loop {
            let more = match self.read_response_head().await? {
                ResponseHead::Done { outcome, more } => {
                    out.push(outcome);
                    more
                }
                ResponseHead::File => {
                    if let Some((text, most)) = &file {
                        for piece in text.chunks((*most).max(1)) {
                            self.packets.write(piece).await?;
                        }
                    }
                    self.packets.write(&[]).await?;
                    continue;
                }
                ResponseHead::Rows(columns) => {
                    out.push(StatementOutcome::default());
                    self.result(columns).await?.1
                }
            };
            if !more {
                return Ok(());
            }
        }
    }

    /// The rows of the last statement of a packet.
    pub(crate) async fn rows(&mut self, sql: &[u8]) -> Result<Vec<Row>, Error> {
        self.command(&[COM_QUERY], sql).await?;
        loop {
            let (rows, more) = match self.read_response_head().await? {
                ResponseHead::Rows(columns) => self.result(columns).await?,
                ResponseHead::Done { more, .. } => (Vec::new(), more),
                // There is none to give, and the server waits for it.
                ResponseHead::File => return Err(protocol_error()),
            };
            if !more {
                return Ok(rows);
            }
        }
    }

    /// Executes one statement with long values for its parameters.
    pub(crate) async fn execute(&mut self, sql: &[u8], values: &[Bytes]) -> Result<StatementOutcome, Error> {
        let id = self.prepare(sql).await?;
        for (at, value) in (0u16..).zip(values) {
            for piece in value.chunks(LONG_DATA_CHUNK_BYTES) {
                let mut head = vec![COM_STMT_SEND_LONG_DATA];
                head.extend(id.to_le_bytes());
                head.extend(at.to_le_bytes());
                // The server does not answer.
                self.command(&head, piece).await?;
            }
        }
        let mut command = vec![COM_STMT_EXECUTE];
        command.extend(id.to_le_bytes());
        command.push(0);
        command.extend(1u32.to_le_bytes());
        // None is NULL, and types follow.
        command.extend(vec![0; values.len().div_ceil(8)]);
        command.push(1);
        command.extend([VAR_STRING, 0].repeat(values.len()));
        self.command(&[], &command).await?;
        let outcome = self.read_outcome().await;
        self.close(id).await?;
        outcome
    }

    /// Executes one statement for all of these rows, which a packet of the server holds. It is kept prepared for the next.
    pub(crate) async fn execute_for(
        &mut self,
        sql: &[u8],
        rows: &BulkParameters,
    ) -> Result<StatementOutcome, Error> {
        let id = match &self.prepared {
            Some((known, id)) if known == sql => *id,
            _ => {
                if let Some((_, id)) = self.prepared.take() {
                    self.close(id).await?;
                }
                let id = self.prepare(sql).await?;
                self.prepared = Some((sql.to_vec(), id));
                id
            }
        };
        let mut head = vec![COM_STMT_BULK_EXECUTE];
        head.extend(id.to_le_bytes());
        head.extend(BULK_WITH_TYPES.to_le_bytes());
        head.extend(rows.types.iter().flatten());
        self.command(&head, &rows.rows).await?;
        self.read_outcome().await
    }

    async fn command(&mut self, head: &[u8], body: &[u8]) -> Result<(), Error> {
        self.resting = false;
        Ok(self.packets.command_with_head(head, body).await?)
    }

    async fn prepare(&mut self, sql: &[u8]) -> Result<u32, Error> {
        self.command(&[COM_STMT_PREPARE], sql).await?;
        let packet = self.read().await?;
        let mut r = BytesReader::new(packet.get(1..).unwrap_or_default());
        let (id, columns, parameters) = (r.u32(), r.u16(), r.u16());
        let (Ok(id), Ok(columns), Ok(parameters)) = (id, columns, parameters) else {
            return Err(protocol_error());
        };
        for described in [parameters, columns] {
            // Each description, and an end after them.
            for _ in 0..described.checked_add(1).filter(|n| *n > 1).unwrap_or_default() {
                self.read().await?;
            }
        }
        Ok(id)
    }

    /// The server does not answer.
    async fn close(&mut self, id: u32) -> Result<(), Error> {
        self.packets
            .command_with_head(&[COM_STMT_CLOSE], &id.to_le_bytes())
            .await?;
        self.resting = true;
        Ok(())
    }

    async fn read_outcome(&mut self) -> Result<StatementOutcome, Error> {
        match self.read_response_head().await? {
            ResponseHead::Done { outcome, .. } => Ok(outcome),
            _ => Err(protocol_error()),
        }
    }

    /// A packet that is no error.
    async fn read(&mut self) -> Result<Bytes, Error> {
        let packet = self.packets.read().await?;
        match packet.first() {
            Some(0xff) => {
                self.resting = true;
                Err(Error::Server(login::server_error(&packet)))
            }
            Some(_) => Ok(packet),
            None => Err(protocol_error()),
        }
    }

    async fn read_response_head(&mut self) -> Result<ResponseHead, Error> {
        let packet = self.read().await?;
        let mut r = BytesReader::new(&packet);
        match packet.first() {
            Some(0x00) => {
                let (outcome, more) = parse_outcome(r).map_err(|_| protocol_error())?;
                self.resting = !more;
                Ok(ResponseHead::Done { outcome, more })
            }
            Some(0xfb) => Ok(ResponseHead::File),
            _ => r.lenenc().map(ResponseHead::Rows).map_err(|_| protocol_error()),
        }
    }

    /// The rows of a result, and whether another answer follows.
    async fn result(&mut self, columns: u64) -> Result<(Vec<Row>, bool), Error> {
        let mut described = Vec::new();
        while let Some(packet) = self.until_end().await?.0 {
            described.push(Column::deserialize((), &mut ParseBuf(&packet))?);
        }
        if described.len() as u64 != columns {
            return Err(protocol_error());
        }
        let described: Arc<[Column]> = described.into();
        let mut rows = Vec::new();
        loop {
            let (packet, more) = self.until_end().await?;
            let Some(packet) = packet else {
                self.resting = !more;
                return Ok((rows, more));
            };
            let mut r = BytesReader::new(&packet);
            let mut values = Vec::with_capacity(described.len());
            for _ in described.iter() {
                if r.rest().first() == Some(&0xfb) {
                    let _ = r.u8();
                    values.push(Value::NULL);
                } else {
                    values.push(Value::Bytes(
                        r.lenenc_bytes().map_err(|_| protocol_error())?.to_vec(),
                    ));
                }
            }
            rows.push(new_row(values, described.clone()));
        }
    }

    /// The next packet of a list; `None` at its end, with whether another answer follows.
    async fn until_end(&mut self) -> Result<(Option<Bytes>, bool), Error> {
        let packet = self.read().await?;
        match packet.as_ref() {
            [0xfe, _, _, low, high] => Ok((None, u16::from_le_bytes([*low, *high]) & MORE_RESULTS != 0)),
            _ => Ok((Some(packet), false)),
        }
    }
}

/// Parses a statement's outcome, and whether another result follows.
fn parse_outcome(mut r: BytesReader<'_>) -> Result<(StatementOutcome, bool), UnexpectedEnd> {
    r.u8()?;
    let affected = r.lenenc()?;
    r.lenenc()?;
    let status = r.u16()?;
    let warnings = r.u16()?;
    // After its length.
    let info = r.lenenc_bytes().unwrap_or_default();
    let outcome = StatementOutcome {
        affected,
        warnings,
        info: String::from_utf8_lossy(info).into_owned(),
    };
    Ok((outcome, status & MORE_RESULTS != 0))
}

fn protocol_error() -> Error {
    Error::Io(IoError::Io(io::Error::new(
        io::ErrorKind::InvalidData,
        "the server's answer is not understood",
    )))
}
