//! Streams the records of one binary log dump connection, in log order.
//!
//! A stream starts only at a position that [`place::start`] has checked, and it never reconnects. Every error, silence or
//! end of the dump is a failure, after which the caller opens a new stream from a position that it has stored. Positions
//! lie between transactions, so a transaction that was cut off is read again from its beginning. The stream also fails
//! when its address has moved to another server, because the former primary's heartbeats would hide the new one's changes.
//!
//! The limits on silence are in `node/docs/design/connections.md`.

use std::{
    collections::VecDeque,
    hash::{BuildHasher as _, RandomState},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use mysql_async::ServerError;
use oms_core::{
    BinlogPosition, CapturedRecord, ContinuityProof, ErrorCode, Failure, GtidState, Position, RecordFlags,
    codes,
};
use oms_session::limit::SilenceLimit;
use tokio::time::Instant;

use super::{
    dump::{BinlogDump, CaptureOptions, DumpPacket},
    follower::LogFollower,
    login,
    position::place,
    unpacked::UnpackedTransaction,
};
use crate::{
    capture::event::{event_header::KIND_OFFSET, event_kind},
    connection::{Conn, Endpoint, ServerInfo, Side, clock_offset_us, connect, failure, lost, unless_lost},
};

/// `ER_MASTER_FATAL_ERROR_READING_BINLOG`. Only its text tells why the server cannot send its log.
pub(super) const CANNOT_READ_LOG: u16 = 1236;

/// MariaDB's `ER_SLAVE_SAME_ID`, which replaces [`CANNOT_READ_LOG`] when another reader has connected with our server id.
const SAME_SERVER_ID: u16 = 4052;

/// How long the server may search its log for the start position. It sends nothing during that search, so separate
/// connections check that it is still reachable.
const START_SILENCE: Duration = Duration::from_secs(300);

/// How long the first packet may take. Servers send it before they search within a file.
const FIRST_PACKET_SILENCE: Duration = Duration::from_secs(45);

/// How often the dump's server is compared with that of the pool, in microseconds.
const ADDRESS_CHECK_INTERVAL_US: u64 = 1_000_000;

/// The offset of the first event in a file.
pub(super) const FIRST_EVENT: u64 = 4;

/// The record stream of a dump connection. The records are those of [`LogFollower`], except that some compressed
/// transactions are emitted event by event ([`UnpackedTransaction`]).
#[derive(Debug)]
pub(super) struct LogStream {
    options: CaptureOptions,
    unpacked: Option<Box<UnpackedTransaction>>,
    dump: BinlogDump,
    follower: LogFollower,
    ready: VecDeque<CapturedRecord>,
    endpoint: Endpoint,
    /// The host and port, for messages.
    address: String,
    /// The identity of the server that sends the dump.
    identity: String,
    address_checked_us: i64,
    /// How long the server may be silent between transactions.
    silence: Duration,
    /// How long it may be silent inside a transaction, which a new connection would have to read from its beginning.
    transaction_silence: SilenceLimit,
    /// When the transaction that is being read began to arrive.
    transaction_began: Option<Instant>,
    /// A record other than context has arrived, so the server has found the start position.
    has_found_start: bool,
    has_received: bool,
    /// The dump began at the log's end, which the server would say only after a heartbeat interval.
    is_heartbeat_due: bool,
    /// The source's clock minus ours, in microseconds.
    clock_difference_us: i64,
}

impl LogStream {
    /// Starts after a position, as [`super::BinlogCapture::open`] describes.
    pub(super) async fn open(
        endpoint: &Endpoint,
        options: &CaptureOptions,
        from: &Position,
    ) -> Result<Self, Failure> {
        if options.server_id == 0 {
            // Server id 0 asks the server to end the dump at the end of the log.
            return Err(Failure::new(
                codes::src::STATEMENT_FAILED,
                "a capture needs a server id other than 0",
            ));
        }

        // The position is checked over a pooled session, so the dump must reach the same server as that session.
        let conn = connect(endpoint, Side::Source).await?;
        let same_server = CaptureOptions {
            identity: Some(conn.facts().identity.clone()),
            ..options.clone()
        };

        match Box::pin(Self::start(conn, endpoint, &same_server, from)).await {
            // The pooled session may be at a server that the address no longer leads to.
            Err(failure) if !failure.is_transient() => {
                endpoint.pool.refresh();
                let conn = connect(endpoint, Side::Source).await?;
                Box::pin(Self::start(conn, endpoint, options, from)).await
            }
            started => started,
        }
    }

    /// Checks the position over `conn`, and starts the dump over a new login.
    async fn start(
        mut conn: Conn,
        endpoint: &Endpoint,
        options: &CaptureOptions,
        from: &Position,
    ) -> Result<Self, Failure> {
        let queries = async {
            let info = ServerInfo::probe(&mut conn, Side::Source).await?;
            let start = place::start(&mut conn, &info, from).await?;
            let clock_difference_us = clock_difference(&mut conn).await?;
            let is_at_log_end = matches!(
                place::log_end(&mut conn, &info).await,
                Ok(Position::Binlog(end)) if end.file == start.file && end.offset == start.offset
            );
            Ok((info, start, clock_difference_us, is_at_log_end))
        };
        let (info, start, clock_difference_us, is_at_log_end) =
            unless_lost(endpoint, Side::Source, queries).await?;

        let dump = BinlogDump::start(endpoint, info.flavor, options, &start).await?;
        let identity = conn.facts().identity.clone();
        drop(conn);

        // A file and an offset mean something only at the server that they were taken from.
        let same_server = matches!(from, Position::Binlog(from) if from.server == start.server);
        let mut follower = LogFollower::new(start);
        if same_server {
            follower = follower.resumed();
        }

        let silence = (options.heartbeat * 4).max(Duration::from_secs(5));
        Ok(Self {
            options: options.clone(),
            unpacked: None,
            dump,
            ready: VecDeque::new(),
            endpoint: endpoint.clone(),
            address: format!("{}:{}", endpoint.host, endpoint.port),
            identity,
            address_checked_us: 0,
            silence,
            transaction_silence: SilenceLimit::of_client(format!("{} binlog", endpoint.place()), silence),
            transaction_began: None,
            has_found_start: false,
            has_received: false,
            is_heartbeat_due: is_at_log_end && same_server,
            clock_difference_us,
            follower,
        })
    }

    /// Opens a second stream at the same server, from the beginning of a transaction or a file. The protocol cannot
    /// request an offset above 4 GiB, so for such an offset the stream starts at the beginning of the file.
    pub(super) async fn open_second(&self, file: &str, offset: u64) -> Result<Self, Failure> {
        let from = Position::from(BinlogPosition {
            server: self.position().server.clone(),
            file: file.to_owned(),
            offset: u32::try_from(offset).map_or(FIRST_EVENT, u64::from),
            gtid: GtidState::None,
            proof: ContinuityProof::default(),
        });

        // A server ends the older of two dumps with the same server id.
        let random = RandomState::new().hash_one(self.options.server_id) as u32;
        let options = CaptureOptions {
            server_id: random | 0x8000_0000,
            ..self.options.clone()
        };
        Box::pin(Self::open(&self.endpoint, &options, &from)).await
    }

    /// Lists the names and sizes of the files up to the current one, the newest first.
    pub(super) async fn files_so_far(&self) -> Result<Vec<(String, u64)>, Failure> {
        let mut conn = connect(&self.endpoint, Side::Source).await?;
        let mut files = unless_lost(&self.endpoint, Side::Source, place::files(&mut conn)).await?;

        let current = files.iter().position(|(name, _)| *name == self.position().file);
        files.truncate(current.map_or(0, |index| index + 1));
        files.reverse();
        Ok(files)
    }

    pub(super) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The largest event that is accepted, in bytes.
    pub(super) fn max_event(&self) -> usize {
        self.options.max_event
    }

    /// The position after the last event that was received.
    pub(super) fn position(&self) -> &BinlogPosition {
        self.follower.place()
    }

    /// Waits for the next packet. An idle server sends heartbeats, so silence means that the connection is lost.
    async fn next_packet(&mut self) -> Result<DumpPacket, Failure> {
        if !self.has_found_start {
            return self.packet_before_start().await;
        }

        self.transaction_began = if self.follower.is_between_transactions() {
            None
        } else {
            self.transaction_began.or_else(|| Some(Instant::now()))
        };
        if let Some(began) = self.transaction_began {
            self.transaction_silence.note_work(began.elapsed());
        }

        if let Some(packet) = self.packet_within(self.silence).await? {
            return Ok(packet);
        }
        let Some(began) = self.transaction_began else {
            return Err(self.silence_failure(self.silence));
        };

        // Giving up inside a transaction loses what was read of it, so the limit there may be longer.
        let limit = self.transaction_silence.get();
        if let Some(packet) = self.packet_within(limit.saturating_sub(self.silence)).await? {
            return Ok(packet);
        }
        self.transaction_silence
            .note_interrupted(began.elapsed().saturating_sub(limit));
        Err(self.silence_failure(limit))
    }

    /// Waits for a packet while the server may still be searching for the start position, and sends no heartbeats.
    /// Separate connections tell an unreachable server from a busy one.
    async fn packet_before_start(&mut self) -> Result<DumpPacket, Failure> {
        let silence = if self.has_received {
            START_SILENCE
        } else {
            FIRST_PACKET_SILENCE
        };

        let endpoint = self.endpoint.clone();
        let packet = tokio::select! {
            biased;
            packet = self.packet_within(silence) => packet?,
            failure = lost(&endpoint, Side::Source, Instant::now()) => return Err(failure.context(endpoint.place())),
        };
        packet.ok_or_else(|| self.silence_failure(silence))
    }

    /// The next packet; `None` when no byte came for `silence`.
    async fn packet_within(&mut self, silence: Duration) -> Result<Option<DumpPacket>, Failure> {
        let packet = self.dump.next(silence).await;
        let packet = packet.map_err(|e| login::broken(e).context(&self.address))?;
        self.has_received |= packet.is_some();
        Ok(packet)
    }

    fn silence_failure(&self, silence: Duration) -> Failure {
        let detail = format!("{}: nothing came for {} s", self.address, silence.as_secs());
        Failure::new(codes::src::UNREACHABLE, detail).lasting_for(silence)
    }

    /// Fails if the address now leads to a new primary. The former one would go on sending heartbeats.
    fn check_address(&mut self, now_us: i64) -> Result<(), Failure> {
        if now_us.abs_diff(self.address_checked_us) < ADDRESS_CHECK_INTERVAL_US {
            return Ok(());
        }
        self.address_checked_us = now_us;

        if self.endpoint.has_moved_from(&self.identity) {
            let detail = format!(
                "{} leads to another server now, at which capture continues",
                self.address
            );
            return Err(Failure::new(codes::src::TRANSIENT, detail));
        }
        Ok(())
    }

    /// Converts the error with which the server ended the dump.
    fn dump_failure(&self, error: ServerError) -> Failure {
        let text = &error.message;
        if error.code == SAME_SERVER_ID {
            return Failure::new(
                codes::src::TRANSIENT,
                format!("{}: the server says: {text}", self.address),
            );
        }
        if error.code != CANNOT_READ_LOG {
            return failure(mysql_async::Error::Server(error), Side::Source).context(&self.address);
        }

        let position = self.follower.place();
        let wanted = match &position.gtid {
            GtidState::None => format!("wanted {}:{}", position.file, position.offset),
            _ => format!("wanted the changes after {position}"),
        };
        let detail = format!("{}: {wanted}; the server says: {text}", self.address);
        Failure::new(classify_read_error(text), detail)
    }

    /// Waits for the next record.
    pub(super) async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        loop {
            // An unpacked transaction takes the place of one record, so it comes before those that are ready.
            if let Some(unpacked) = &mut self.unpacked {
                match unpacked.next().map_err(|e| e.at(self.follower.place()))? {
                    Some(record) => return Ok(record),
                    None => self.unpacked = None,
                }
            }

            if let Some(record) = self.ready.pop_front() {
                self.unpacked = UnpackedTransaction::if_needed(&record, self.options.max_event);
                if self.unpacked.is_some() {
                    continue;
                }
                return Ok(record);
            }

            let packet = self.next_packet().await?;
            match packet {
                DumpPacket::Event(event) => self.accept_event(event)?,
                DumpPacket::Error(error) => return Err(self.dump_failure(error)),
                DumpPacket::End => {
                    return Err(Failure::new(
                        codes::src::UNREACHABLE,
                        format!("{}: the server ended the dump", self.address),
                    ));
                }
            }
        }
    }

    /// Passes an event to the follower, which queues its records in `ready`.
    #[inline]
    fn accept_event(&mut self, event: Bytes) -> Result<(), Failure> {
        let now_us = now_us() + self.clock_difference_us;
        self.check_address(now_us)?;

        let is_format_description = event.get(KIND_OFFSET) == Some(&event_kind::FORMAT_DESCRIPTION);
        self.follower.accept(event, now_us, &mut self.ready)?;
        self.has_found_start |= self
            .ready
            .back()
            .is_some_and(|record| !record.flags.has(RecordFlags::CONTEXT));

        // The format description shows that the server has accepted the start position.
        if is_format_description && std::mem::take(&mut self.is_heartbeat_due) {
            self.ready.push_back(self.follower.heartbeat_record(now_us));
        }
        Ok(())
    }
}

/// Chooses the error code for the message of a [`CANNOT_READ_LOG`].
fn classify_read_error(message: &str) -> ErrorCode {
    const UNKNOWN_GTIDS: &[&str] = &[
        "more gtids than",
        "not in the master's binlog",
        "not in the primary's binlog",
    ];
    const PURGED: &[&str] = &[
        "purged",
        "could not find first log",
        "could not find next log",
        "could not open log file",
        "missing",
        "binlog truncated",
    ];
    const CORRUPT: &[&str] = &[
        "corrupt",
        "bogus",
        "checksum",
        "event read",
        "impossible position",
    ];
    const REPLACED_OR_KILLED: &[&str] = &["uuid/server_id", "same server", "killed", "same uuid"];

    // Servers append to every reason which events they read last. That text does not indicate damage.
    let message = message.to_ascii_lowercase();
    let reason = message.split("; the first event ").next().unwrap_or_default();
    let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| reason.contains(phrase));

    if mentions(UNKNOWN_GTIDS) {
        codes::src::SERVER_CHANGED
    } else if mentions(PURGED) {
        codes::src::LOG_PURGED
    } else if mentions(CORRUPT) {
        codes::src::CORRUPT_EVENT
    } else if mentions(REPLACED_OR_KILLED) {
        codes::src::TRANSIENT
    } else {
        codes::src::STATEMENT_FAILED
    }
}

fn now_us() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

/// Measures how far the source's clock is ahead of ours, in microseconds.
async fn clock_difference(conn: &mut Conn) -> Result<i64, Failure> {
    let asked_us = now_us();
    let began = Instant::now();
    let text: Option<String> = conn
        .query_first("SELECT CAST(UNIX_TIMESTAMP(NOW(/*!50604 6 */)) * 1000000 AS CHAR)")
        .await
        .map_err(|e| failure(e, Side::Source))?;
    let source_us = text
        .as_deref()
        .and_then(|text| text.split('.').next()?.parse::<i64>().ok());
    Ok(source_us.map_or(0, |source_us| {
        clock_offset_us(source_us, asked_us, began.elapsed())
    }))
}
