//! Streams the records of one binary log dump connection, in log order.

use std::{
    collections::VecDeque,
    hash::{BuildHasher as _, RandomState},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use mysql_async::ServerError;
use oms_core::{BinlogPosition, CapturedRecord, ContinuityProof, Failure, GtidState, Position, codes};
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
    capture::event::event_kind,
    connection::{Conn, Endpoint, ServerInfo, Side, connect, failure, lost, unless_lost},
};

/// The error that MariaDB returns instead of 1236 when another reader has come under our number: its
/// `ER_SLAVE_SAME_ID`.
const SAME_SERVER_ID: u16 = 4052;
/// How long the server may look for the start, which it does in silence. Meanwhile it is looked whether it can be
/// reached.
const START_SILENCE: Duration = Duration::from_secs(300);

/// How long the first packet may take. Servers send it before they look within a file.
const FIRST_PACKET_SILENCE: Duration = Duration::from_secs(45);

/// How often the dump's server is compared with that of the pool, in microseconds.
const ADDRESS_CHECK_INTERVAL_US: u64 = 1_000_000;

/// Where the events of a file begin.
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
    place: String,
    /// The identity of the server that sends the dump.
    identity: String,
    address_checked_us: i64,
    silence: Duration,
    /// The same inside a transaction, which a new connection would read from its beginning.
    transaction_silence: SilenceLimit,
    /// When the transaction that is being read began to arrive.
    transaction_began: Option<Instant>,
    started: bool,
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
            // A server takes 0 for a reader that wants to stop at the end of the log.
            return Err(Failure::new(
                codes::src::STATEMENT_FAILED,
                "a capture needs a server id other than 0",
            ));
        }
        let conn = connect(endpoint, Side::Source).await?;
        let same_server = CaptureOptions {
            identity: Some(conn.facts().identity.clone()),
            ..options.clone()
        };
        match Box::pin(Self::start(conn, endpoint, &same_server, from)).await {
            // The pooled session may be at a server that the address no longer leads to.
            Err(failure) if !failure.is_transient() => {
                endpoint.pool.refresh();
                Box::pin(Self::start(
                    connect(endpoint, Side::Source).await?,
                    endpoint,
                    options,
                    from,
                ))
                .await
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
        let asked = async {
            let info = ServerInfo::probe(&mut conn, Side::Source).await?;
            let start = place::start(&mut conn, &info, from).await?;
            let clock_difference_us = clock_difference(&mut conn).await?;
            let is_idle = matches!(place::log_end(&mut conn, &info).await, Ok(Position::Binlog(end)) if end.file == start.file && end.offset == start.offset);
            Ok((info, start, clock_difference_us, is_idle))
        };
        let (info, start, clock_difference_us, is_idle) = unless_lost(endpoint, Side::Source, asked).await?;
        let dump = BinlogDump::start(endpoint, info.flavor, options, &start).await?;
        let identity = conn.facts().identity.clone();
        drop(conn);
        let same_server = matches!(from, Position::Binlog(p) if p.server == start.server);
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
            place: format!("{}:{}", endpoint.host, endpoint.port),
            identity,
            address_checked_us: 0,
            silence,
            transaction_silence: SilenceLimit::of_client(format!("{} binlog", endpoint.place()), silence),
            transaction_began: None,
            started: false,
            has_received: false,
            is_heartbeat_due: is_idle && same_server,
            clock_difference_us,
            follower,
        })
    }

    /// A second connection to the same server, from the beginning of a transaction or a file. Beyond the 4 GiB that the
    /// protocol can ask for it starts at the beginning of the file.
    pub(super) async fn open_second(&self, file: &str, offset: u64) -> Result<Self, Failure> {
        let from = Position::from(BinlogPosition {
            server: self.place().server.clone(),
            file: file.to_owned(),
            offset: u32::try_from(offset).map_or(FIRST_EVENT, u64::from),
            gtid: GtidState::None,
            proof: ContinuityProof::default(),
        });
        // A server ends the older of two dumps with one number.
        let random = RandomState::new().hash_one(self.options.server_id) as u32;
        let options = CaptureOptions {
            server_id: random | 0x8000_0000,
            ..self.options.clone()
        };
        Box::pin(Self::open(&self.endpoint, &options, &from)).await
    }

    /// Names and sizes of the files up to the one that is read, the newest first.
    pub(super) async fn files_so_far(&self) -> Result<Vec<(String, u64)>, Failure> {
        let mut conn = connect(&self.endpoint, Side::Source).await?;
        let mut files = unless_lost(&self.endpoint, Side::Source, place::files(&mut conn)).await?;
        let known = files.iter().position(|(name, _)| *name == self.place().file);
        files.truncate(known.map_or(0, |at| at + 1));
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

    /// The place reached: after the last record.
    pub(super) fn place(&self) -> &BinlogPosition {
        self.follower.place()
    }

    /// The next packet. A server that is at the end of its log says so by heartbeats. Before the first record it
    /// may be looking for the start, silently: then a server that cannot be reached is distinguished from a busy one by
    /// logins beside this connection.
    async fn packet(&mut self) -> Result<DumpPacket, Failure> {
        if !self.started {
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
            return packet.ok_or_else(|| self.silent_for(silence));
        }

        self.transaction_began = match self.follower.is_between_transactions() {
            true => None,
            false => self.transaction_began.or_else(|| Some(Instant::now())),
        };
        if let Some(began) = self.transaction_began {
            self.transaction_silence.note_work(began.elapsed());
        }

        if let Some(packet) = self.packet_within(self.silence).await? {
            return Ok(packet);
        }
        let Some(began) = self.transaction_began else {
            return Err(self.silent_for(self.silence));
        };

        let limit = self.transaction_silence.get();
        if let Some(packet) = self.packet_within(limit.saturating_sub(self.silence)).await? {
            return Ok(packet);
        }
        self.transaction_silence
            .note_interrupted(began.elapsed().saturating_sub(limit));
        Err(self.silent_for(limit))
    }

    /// The next packet; `None` when no byte came for `silence`.
    async fn packet_within(&mut self, silence: Duration) -> Result<Option<DumpPacket>, Failure> {
        let packet = self.dump.next(silence).await;
        let packet = packet.map_err(|e| login::broken(e).context(&self.place))?;
        self.has_received |= packet.is_some();
        Ok(packet)
    }

    fn silent_for(&self, silence: Duration) -> Failure {
        let detail = format!("{}: nothing came for {} s", self.place, silence.as_secs());
        Failure::new(codes::src::UNREACHABLE, detail).lasting_for(silence)
    }

    /// Fails if the address leads to a successor by now. The former primary would go on sending heartbeats.
    fn check_address(&mut self, now_us: i64) -> Result<(), Failure> {
        if now_us.abs_diff(self.address_checked_us) < ADDRESS_CHECK_INTERVAL_US {
            return Ok(());
        }
        self.address_checked_us = now_us;

        if self.endpoint.has_moved_from(&self.identity) {
            let detail = format!(
                "{} leads to another server now, at which capture continues",
                self.place
            );
            return Err(Failure::new(codes::src::TRANSIENT, detail));
        }
        Ok(())
    }

    fn dump_failure(&self, error: ServerError) -> Failure {
        let text = error.message.clone();
        let lower = text.to_ascii_lowercase();
        // Servers append to every reason which events they read last. That text does not indicate damage.
        let lower = lower.split("; the first event ").next().unwrap_or_default();
        let at = self.follower.place();
        if error.code == SAME_SERVER_ID {
            return Failure::new(
                codes::src::TRANSIENT,
                format!("{}: the server says: {text}", self.place),
            );
        }
        if error.code != 1236 {
            return failure(mysql_async::Error::Server(error), Side::Source).context(&self.place);
        }
        let has = |phrase: &str| lower.contains(phrase);
        let wanted = match &at.gtid {
            GtidState::None => format!("wanted {}:{}", at.file, at.offset),
            _ => format!("wanted the changes after {at}"),
        };
        let code = if has("more gtids than")
            || has("not in the master's binlog")
            || has("not in the primary's binlog")
        {
            codes::src::SERVER_CHANGED
        } else if has("purged")
            || has("could not find first log")
            || has("could not find next log")
            || has("could not open log file")
            || has("missing")
            || has("binlog truncated")
        {
            codes::src::LOG_PURGED
        } else if has("corrupt")
            || has("bogus")
            || has("checksum")
            || has("event read")
            || has("impossible position")
        {
            codes::src::CORRUPT_EVENT
        } else if has("uuid/server_id") || has("same server") || has("killed") || has("same uuid") {
            codes::src::TRANSIENT
        } else {
            codes::src::STATEMENT_FAILED
        };
        Failure::new(code, format!("{}: {wanted}; the server says: {text}", self.place))
    }

    /// The next record; waits for it.
    pub(super) async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        loop {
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
            let packet = self.packet().await?;
            match packet {
                DumpPacket::Event(event) => {
                    let now_us = now_us() + self.clock_difference_us;
                    self.check_address(now_us)?;
                    let is_accepted = event.get(4) == Some(&event_kind::FORMAT_DESCRIPTION);
                    self.follower.accept(event, now_us, &mut self.ready)?;
                    let context = |r: &CapturedRecord| r.flags.has(oms_core::RecordFlags::CONTEXT);
                    self.started |= self.ready.back().is_some_and(|r| !context(r));
                    if is_accepted && std::mem::take(&mut self.is_heartbeat_due) {
                        self.ready.push_back(self.follower.heartbeat_record(now_us));
                    }
                }
                DumpPacket::Error(error) => return Err(self.dump_failure(error)),
                DumpPacket::End => {
                    return Err(Failure::new(
                        codes::src::UNREACHABLE,
                        format!("{}: the server ended the dump", self.place),
                    ));
                }
            }
        }
    }
}

fn now_us() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

/// How far the source's clock is ahead of ours.
async fn clock_difference(conn: &mut Conn) -> Result<i64, Failure> {
    let text: Option<String> = conn
        .query_first("SELECT CAST(UNIX_TIMESTAMP(NOW(/*!50604 6 */)) * 1000000 AS CHAR)")
        .await
        .map_err(|e| failure(e, Side::Source))?;
    let theirs = text
        .as_deref()
        .and_then(|t| t.split('.').next()?.parse::<i64>().ok());
    Ok(theirs.map_or(0, |t| t - now_us()))
}
