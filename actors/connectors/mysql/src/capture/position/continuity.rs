//! Checks that a server's binary log is still the one that a position was read from. GTIDs and offsets cannot show
//! this, because a server that was restored or reset reuses them.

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
        BinlogDump, CaptureOptions, DumpPacket, LogFollower, event::event_kind, log_stream::FIRST_EVENT,
        login, sampler::TransactionSampler,
    },
    connection::{Conn, Endpoint, Flavor, ServerInfo, Side, failure},
};

/// `ER_MASTER_FATAL_ERROR_READING_BINLOG`.
const CANNOT_READ: u16 = 1236;
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// A server notices a closed dump only when it sends.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

fn diverged(at: &BinlogPosition, why: &str) -> Failure {
    Failure::new(
        codes::src::LOG_DIVERGED,
        format!("the log was read up to {at}, but {why}"),
    )
}

/// As [`oms_core::Source::check_continuity`].
pub(crate) async fn check_continuity(
    endpoint: &Endpoint,
    conn: &mut Conn,
    info: &ServerInfo,
    at: &BinlogPosition,
) -> Result<(), Failure> {
    let is_same = at.server == info.server;
    // A MariaDB that is restored under another host name repeats the GTIDs of its server id. No replica has that id.
    let is_clone = info.flavor == Flavor::MariaDb
        && !at.proof.is_none()
        && at
            .server
            .split_once('@')
            .is_some_and(|(id, _)| id.parse() == Ok(info.server_id));
    if !is_same && !is_clone {
        return Ok(());
    }
    let files = files(conn).await?;
    if let Some((_, size)) = files.iter().find(|(name, _)| *name == at.file) {
        if *size < at.offset {
            return Err(diverged(at, &format!("that file now ends at {size}")));
        }
        return check_proof(endpoint, info.flavor, at).await;
    }
    let Some((oldest, _)) = files.first() else {
        return Ok(());
    };
    let head = BinlogPosition {
        file: oldest.clone(),
        ..at.clone()
    };
    if is_same && head < *at || !starts_after(conn, oldest, &at.gtid).await? {
        return Err(diverged(
            at,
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
pub async fn check_proof(endpoint: &Endpoint, flavor: Flavor, at: &BinlogPosition) -> Result<(), Failure> {
    let Some(proof) = at.proof.0 else { return Ok(()) };
    // The protocol reaches only the first 4 GiB of a file.
    let last = proof
        .last
        .filter(|last| Some(last.file) == at.file_number() && u32::try_from(last.offset).is_ok());
    let offset = last.map_or(FIRST_EVENT, |last| last.offset);
    let differs = || diverged(at, &format!("that file now has other events at offset {offset}"));
    let mut probe = Box::pin(ProbeDump::open(endpoint, flavor, at, offset)).await?;
    let found = probe.file_proof().await?.ok_or_else(differs)?;
    // Nothing says that two instances of the Binlog Service date their files alike.
    if flavor != Flavor::OceanBase && proof.created.zip(found.created).is_some_and(|(a, b)| a != b) {
        return Err(diverged(at, "that file was created again"));
    }
    let Some(last) = last else { return Ok(()) };
    let mut sampler = TransactionSampler::new(last.file, last.offset);
    while sampler.sample.events < last.events {
        let record = probe.next().await?.ok_or_else(differs)?;
        if probe.follower.place().file != at.file {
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
    if let Position::Binlog(at) = &mut position
        && at.proof.is_none()
    {
        let mut probe = Box::pin(ProbeDump::open(endpoint, flavor, at, FIRST_EVENT)).await?;
        std::sync::Arc::make_mut(at).proof = ContinuityProof(probe.file_proof().await?);
    }
    Ok(position)
}

/// A short dump from an offset at which no event may begin any more.
struct ProbeDump {
    dump: BinlogDump,
    follower: LogFollower,
    ready: VecDeque<CapturedRecord>,
}

impl ProbeDump {
    async fn open(
        endpoint: &Endpoint,
        flavor: Flavor,
        at: &BinlogPosition,
        offset: u64,
    ) -> Result<Box<Self>, Failure> {
        let from = BinlogPosition {
            offset,
            gtid: GtidState::None,
            proof: ContinuityProof::default(),
            ..at.clone()
        };
        let options = CaptureOptions {
            // A server ends the older of two dumps with one number.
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
            if record.payload.get(4) == Some(&event_kind::FORMAT_DESCRIPTION) {
                return Ok(Some(self.follower.place().proof.0.unwrap_or_default()));
            }
        }
        Ok(None)
    }

    /// The next record that is no heartbeat. `None`: the bytes there are no transaction.
    async fn next(&mut self) -> Result<Option<CapturedRecord>, Failure> {
        let begun = Instant::now();
        while self.ready.is_empty() {
            match self.dump.next(READ_TIMEOUT).await.map_err(login::broken)? {
                Some(DumpPacket::Event(event))
                    if event
                        .get(4)
                        .is_some_and(|kind| event_kind::role(*kind) == event_kind::EventRole::Heartbeat) =>
                {
                    if begun.elapsed() > READ_TIMEOUT {
                        return Ok(None);
                    }
                }
                Some(DumpPacket::Event(event)) => {
                    if self.follower.accept(event, 0, &mut self.ready).is_err() {
                        return Ok(None);
                    }
                }
                Some(DumpPacket::Error(error)) if error.code == CANNOT_READ => {
                    // The file was purged since it was listed, or the dump was killed.
                    let passes = ["not find", "not open", "killed"]
                        .iter()
                        .any(|phrase| error.message.contains(phrase));
                    return match passes {
                        true => Err(Failure::new(codes::src::TRANSIENT, error.message)),
                        false => Ok(None),
                    };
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
