//! Checks that a server's binary log is still the one that a position was read from.
//!
//! GTIDs and offsets cannot show this, because a server that was restored or reset reuses them. So a position carries a
//! proof: the creation time of its file, and a checksum of its last transaction. A server never appends to a file after a
//! restart, so a restored file is either too short or was created again, and a short dump finds the difference. If the
//! file is gone, it counts as merely purged only if the position's GTIDs precede the oldest file. Another server, such as
//! a promoted replica, has other files and is judged by its GTIDs in [`super::place`].
//!
//! See `node/docs/design/source-continuity.md`.

use std::{
    collections::VecDeque,
    hash::{BuildHasher as _, RandomState},
    time::{Duration, Instant},
};

use oms_core::{
    BinlogPosition, BinlogProof, CapturedRecord, ContinuityProof, Failure, GtidState, MariaDbGtidPosition,
    MysqlGtidSet, Position, RecordFlags, codes,
};

use super::place::{files, files_text, parse, variable};
use crate::{
    capture::{
        BinlogDump, CaptureOptions, DumpPacket, LogFollower,
        event::{event_header::KIND_OFFSET, event_kind},
        log_stream::{CANNOT_READ_LOG, FIRST_EVENT},
        login,
        sampler::TransactionSampler,
    },
    connection::{Conn, Endpoint, Flavor, ServerInfo, Side, failure},
};

const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// A server notices a closed dump only when it sends.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

fn diverged(position: &BinlogPosition, why: &str) -> Failure {
    Failure::new(
        codes::src::LOG_DIVERGED,
        format!("the log was read up to {position}, but {why}"),
    )
}

/// Checks that the server's log continues the history of a position; see [`oms_core::Source::check_continuity`].
pub(crate) async fn check_continuity(
    endpoint: &Endpoint,
    conn: &mut Conn,
    info: &ServerInfo,
    position: &BinlogPosition,
) -> Result<(), Failure> {
    let is_same_server = position.server == info.server;
    // A MariaDB that is restored under another host name repeats the GTIDs of its server id. No replica has that id.
    let is_clone = info.flavor == Flavor::MariaDb
        && !position.proof.is_none()
        && position
            .server
            .split_once('@')
            .is_some_and(|(id, _)| id.parse() == Ok(info.server_id));
    if !is_same_server && !is_clone {
        return Ok(());
    }

    let files = files(conn).await?;
    if let Some((_, size)) = files.iter().find(|(name, _)| *name == position.file) {
        if *size < position.offset {
            return Err(diverged(position, &format!("that file now ends at {size}")));
        }
        return check_proof(endpoint, info.flavor, position).await;
    }

    // The position's file is gone. After a purge it precedes the oldest file; after a reset or restore it may not.
    let Some((oldest, _)) = files.first() else {
        return Ok(());
    };
    let in_oldest_file = BinlogPosition {
        file: oldest.clone(),
        ..position.clone()
    };
    if is_same_server && in_oldest_file < *position || !starts_after(conn, oldest, &position.gtid).await? {
        return Err(diverged(
            position,
            &format!("the server now has {}", files_text(&files)),
        ));
    }
    Ok(())
}

/// Whether all these transactions are before the oldest file, as they are if their own file was merely purged.
async fn starts_after(conn: &mut Conn, oldest: &str, read: &GtidState) -> Result<bool, Failure> {
    match read {
        GtidState::None => Ok(true),
        GtidState::Mysql(read) => {
            Ok(parse::<MysqlGtidSet>(&variable(conn, "gtid_purged").await?)?.is_superset(read))
        }
        GtidState::MariaDb(read) => {
            let asked = conn
                .exec_first("SELECT BINLOG_GTID_POS(?, ?)", (oldest, FIRST_EVENT))
                .await;
            let text: Option<Option<String>> = asked.map_err(|e| failure(e, Side::Source))?;
            Ok(parse::<MariaDbGtidPosition>(&text.flatten().unwrap_or_default())? >= *read)
        }
    }
}

/// Reads the head of a position's file and its last transaction there again, and compares them with its proof. The server must
/// have listed that file.
///
/// # Errors
/// `OMS-SRC-0035` when they differ; those of a dump.
pub async fn check_proof(
    endpoint: &Endpoint,
    flavor: Flavor,
    position: &BinlogPosition,
) -> Result<(), Failure> {
    let Some(proof) = position.proof.0 else {
        return Ok(());
    };

    // The protocol reaches only the first 4 GiB of a file.
    let last = proof
        .last
        .filter(|last| Some(last.file) == position.file_number() && u32::try_from(last.offset).is_ok());
    let offset = last.map_or(FIRST_EVENT, |last| last.offset);
    let differs = || {
        diverged(
            position,
            &format!("that file now has other events at offset {offset}"),
        )
    };

    let mut probe = Box::pin(ProbeDump::open(endpoint, flavor, position, offset)).await?;
    let found = probe.file_proof().await?.ok_or_else(differs)?;
    // Two instances of the Binlog Service may give the same file different creation times.
    if flavor != Flavor::OceanBase
        && proof
            .created
            .zip(found.created)
            .is_some_and(|(before, now)| before != now)
    {
        return Err(diverged(position, "that file was created again"));
    }

    let Some(last) = last else { return Ok(()) };
    let mut sampler = TransactionSampler::new(last.file, last.offset);
    while sampler.sample.events < last.events {
        let record = probe.next().await?.ok_or_else(differs)?;
        if probe.follower.place().file != position.file {
            break;
        }
        if !record.flags.has(RecordFlags::CONTEXT)
            && (!sampler.add(&record.payload) || record.flags.has(RecordFlags::TXN_LAST))
        {
            break;
        }
    }
    (sampler.sample == last).then_some(()).ok_or_else(differs)
}

/// Gives a start position the proof of its file, unless it has one.
pub(crate) async fn with_proof(
    endpoint: &Endpoint,
    flavor: Flavor,
    mut position: Position,
) -> Result<Position, Failure> {
    if let Position::Binlog(start) = &mut position
        && start.proof.is_none()
    {
        let mut probe = Box::pin(ProbeDump::open(endpoint, flavor, start, FIRST_EVENT)).await?;
        std::sync::Arc::make_mut(start).proof = ContinuityProof(probe.file_proof().await?);
    }
    Ok(position)
}

/// A short dump that reads a proof. If the log has diverged, its start offset may lie in the middle of an event.
struct ProbeDump {
    dump: BinlogDump,
    follower: LogFollower,
    ready: VecDeque<CapturedRecord>,
}

impl ProbeDump {
    async fn open(
        endpoint: &Endpoint,
        flavor: Flavor,
        position: &BinlogPosition,
        offset: u64,
    ) -> Result<Box<Self>, Failure> {
        let from = BinlogPosition {
            offset,
            gtid: GtidState::None,
            proof: ContinuityProof::default(),
            ..position.clone()
        };
        let options = CaptureOptions {
            // A server ends the older of two dumps with the same server id.
            server_id: RandomState::new().hash_one(()) as u32 | 0x8000_0000,
            heartbeat: HEARTBEAT_INTERVAL,
            ..CaptureOptions::default()
        };
        Ok(Box::new(Self {
            dump: BinlogDump::start(endpoint, flavor, &options, &from).await?,
            follower: LogFollower::new(from),
            ready: VecDeque::new(),
        }))
    }

    /// Reads up to the format description, which every dump begins with.
    async fn file_proof(&mut self) -> Result<Option<BinlogProof>, Failure> {
        while let Some(record) = self.next().await? {
            if record.payload.get(KIND_OFFSET) == Some(&event_kind::FORMAT_DESCRIPTION) {
                return Ok(Some(self.follower.place().proof.0.unwrap_or_default()));
            }
        }
        Ok(None)
    }

    /// The next record that is not a heartbeat. `None`: the log has no readable transaction there.
    async fn next(&mut self) -> Result<Option<CapturedRecord>, Failure> {
        let begun = Instant::now();
        while self.ready.is_empty() {
            match self.dump.next(READ_TIMEOUT).await.map_err(login::broken)? {
                Some(DumpPacket::Event(event)) if is_heartbeat(&event) => {
                    if begun.elapsed() > READ_TIMEOUT {
                        return Ok(None);
                    }
                }
                Some(DumpPacket::Event(event)) => {
                    if self.follower.accept(event, 0, &mut self.ready).is_err() {
                        return Ok(None);
                    }
                }

                Some(DumpPacket::Error(error)) if error.code == CANNOT_READ_LOG => {
                    if is_transient_read_error(&error.message) {
                        return Err(Failure::new(codes::src::TRANSIENT, error.message));
                    }
                    return Ok(None);
                }
                Some(DumpPacket::Error(error)) => {
                    return Err(failure(mysql_async::Error::Server(error), Side::Source));
                }
                Some(DumpPacket::End) | None => {
                    return Err(Failure::new(codes::src::UNREACHABLE, "the server ended the dump"));
                }
            }
        }
        Ok(self.ready.pop_front())
    }
}

fn is_heartbeat(event: &[u8]) -> bool {
    event
        .get(KIND_OFFSET)
        .is_some_and(|kind| event_kind::role(*kind) == event_kind::EventRole::Heartbeat)
}

/// Whether the file was purged since it was listed, or the dump was killed. Neither shows that the log has diverged.
fn is_transient_read_error(message: &str) -> bool {
    ["not find", "not open", "killed"]
        .iter()
        .any(|phrase| message.contains(phrase))
}
