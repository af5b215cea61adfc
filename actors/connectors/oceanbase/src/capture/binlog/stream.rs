//! Reads one binlog dump from the Binlog Service.
//!
//! The service numbers a tenant's transactions without gaps, and starts again under the same UUID when its log is recreated.
//! So a dump is requested by file and offset, and each transaction must have the number after the last one, beginning with
//! that of the position. Any other number means another log, and fails the capture. A dump from a bare offset may begin
//! inside a transaction, so it skips the events before its first GTID.

use std::{
    collections::VecDeque,
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

use bytes::Bytes;
use mysql_async::ServerError;
use oms_core::{
    BinlogPosition, CapturedRecord, Failure, GtidState, MysqlGtidSet, Position, RecordFlags, codes,
};
use oms_mysql_family::{
    capture::{BinlogDump, CaptureOptions, DumpPacket, LogFollower},
    connection::{Endpoint, Flavor, Side, failure},
};
use uuid::Uuid;

use super::service;

pub(super) const HEADER_BYTES: usize = 19;
/// Where an event's header has its size.
const SIZE_OFFSET: usize = 9;
const ROTATE: u8 = 4;
const FORMAT_DESCRIPTION: u8 = 15;
const HEARTBEAT: u8 = 27;
const GTID: u8 = 33;
/// `ER_MASTER_FATAL_ERROR_READING_BINLOG`.
const CANNOT_READ: u16 = 1236;
/// The service sends a heartbeat every second.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// A transaction, as its GTID event identifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GtidTransaction {
    tenant: Uuid,
    /// The service numbers a tenant's transactions from 1, without gaps.
    number: u64,
    /// Seconds and microseconds of its commit SCN, where MySQL has its logical clock.
    pub(super) commit_time: [u8; 16],
    /// The size of the event in its file.
    size: u32,
}

impl GtidTransaction {
    fn from_event(event: &[u8]) -> Option<Self> {
        let (tenant, rest) = event.get(HEADER_BYTES + 1..)?.split_first_chunk::<16>()?;
        let (number, rest) = rest.split_first_chunk::<8>()?;
        Some(Self {
            tenant: Uuid::from_bytes(*tenant),
            number: u64::from_le_bytes(*number),
            commit_time: *rest.get(1..)?.first_chunk()?,
            size: u32::from_le_bytes(*event.get(SIZE_OFFSET..)?.first_chunk()?),
        })
    }

    /// The offset at which it begins, given the place after its GTID event.
    pub(super) fn start(&self, place: &BinlogPosition) -> u64 {
        place.offset.saturating_sub(u64::from(self.size))
    }

    /// The GTIDs of all transactions before it.
    pub(super) fn preceding(&self) -> GtidState {
        gtids_below(self.tenant, self.number)
    }
}

/// An upper bound for the commit SCN of the transaction that a record begins; `None` for other records.
pub(super) fn commit_scn(record: &CapturedRecord) -> Option<u64> {
    if !record.flags.has(RecordFlags::TXN_FIRST) {
        return None;
    }
    let time = GtidTransaction::from_event(&record.payload)?.commit_time;
    let seconds = u64::from_le_bytes(*time.first_chunk()?);
    let micros = u64::from_le_bytes(*time.last_chunk()?);
    let second = u64::try_from(record.source_time_us / 1_000_000).ok()?;

    // Without the commit time in the event, only its second is known.
    let micros = if seconds == second {
        micros.min(999_999)
    } else {
        999_999
    };
    Some((second * 1_000_000 + micros) * 1_000 + 999)
}

/// The next result of a binlog dump.
#[derive(Debug)]
pub(super) enum DumpItem {
    Record(CapturedRecord),
    /// The service has sent all that it has converted, and no transaction is open.
    Idle,
}

/// The records of a binlog dump. A position has a file and offset, by which it is requested, and the GTIDs, by which it
/// is verified.
///
/// A dump by GTID could not be trusted: a recreated log has the same UUID, and its numbers mean other transactions.
#[derive(Debug)]
pub(super) struct DumpStream {
    dump: BinlogDump,
    follower: LogFollower,
    ready: VecDeque<CapturedRecord>,
    /// The last transaction that has ended; `None` before the first of a dump that may have begun within one.
    ended: Option<(Uuid, u64)>,
    /// The last one that has begun.
    begun: Option<GtidTransaction>,
}

impl DumpStream {
    /// Starts after a position that an earlier stream has returned.
    pub(super) async fn after(endpoint: &Endpoint, position: &Position) -> Result<Self, Failure> {
        let binlog = match position {
            Position::Binlog(binlog) if matches!(binlog.gtid, GtidState::Mysql(_)) => binlog,
            _ => {
                let message = format!("{position} is no position of the Binlog Service");
                return Err(Failure::new(codes::src::SERVER_CHANGED, message));
            }
        };
        let mut stream = Self::open_at_offset(endpoint, binlog).await?;
        // The set is empty before the log's first transaction.
        stream.ended = last_of(&binlog.gtid);
        Ok(stream)
    }

    /// Starts with the first transaction that begins at this offset or later.
    pub(super) async fn open_at_offset(
        endpoint: &Endpoint,
        binlog: &BinlogPosition,
    ) -> Result<Self, Failure> {
        let from = BinlogPosition {
            gtid: GtidState::None,
            ..binlog.clone()
        };
        let options = CaptureOptions {
            // No two dumps share a number.
            server_id: RandomState::new().hash_one(()) as u32 | 1,
            ..CaptureOptions::default()
        };
        let dump = BinlogDump::start(endpoint, Flavor::OceanBase, &options, &from).await;
        Ok(Self {
            dump: dump.map_err(service::explain_refusal)?,
            follower: LogFollower::new(from),
            ready: VecDeque::new(),
            ended: None,
            begun: None,
        })
    }

    /// The transaction of the last record.
    pub(super) fn transaction(&self) -> Option<GtidTransaction> {
        self.begun
    }

    /// The file and offset after the last record.
    pub(super) fn place(&self) -> &BinlogPosition {
        self.follower.place()
    }

    /// Waits for what comes next. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<DumpItem, Failure> {
        loop {
            if let Some(record) = self.ready.pop_front() {
                return self.with_gtids(record).map(DumpItem::Record);
            }

            let event = self.event().await?;
            match event.get(4).copied().unwrap_or_default() {
                // A heartbeat names its file by a path on the service's machine, and has no timestamp.
                HEARTBEAT if self.follower.is_between_transactions() => return Ok(DumpItem::Idle),
                HEARTBEAT => continue,
                GTID | ROTATE | FORMAT_DESCRIPTION => {}
                _ if self.ended.is_none() && self.begun.is_none() => continue,
                _ => {}
            }
            // The time 0 would apply only to the artificial events of a connection.
            self.follower.accept(event, 0, &mut self.ready)?;
        }
    }

    async fn event(&mut self) -> Result<Bytes, Failure> {
        let lost = |why: String| Failure::new(codes::src::UNREACHABLE, format!("the Binlog Service: {why}"));
        match self.dump.next(READ_TIMEOUT).await {
            Ok(Some(DumpPacket::Event(event))) => Ok(event),
            Ok(Some(DumpPacket::Error(error))) => Err(dump_failure(error, self.follower.place())),
            Ok(Some(DumpPacket::End)) => Err(lost("it ended the dump".to_owned())),
            Ok(None) => {
                Err(lost(format!("nothing came for {} s", READ_TIMEOUT.as_secs())).lasting_for(READ_TIMEOUT))
            }
            Err(error) => Err(lost(error.to_string())),
        }
    }

    /// Checks that a transaction is the next one, and gives its position the GTIDs.
    fn with_gtids(&mut self, mut record: CapturedRecord) -> Result<CapturedRecord, Failure> {
        if record.flags.has(RecordFlags::TXN_FIRST) {
            let named =
                GtidTransaction::from_event(&record.payload).filter(|_| record.payload.get(4) == Some(&GTID));
            let follows = |next: &GtidTransaction| {
                let last = (next.tenant, next.number.wrapping_sub(1));
                self.ended.is_none_or(|ended| ended == last)
            };
            let Some(next) = named.filter(follows) else {
                return Err(self.other_log_failure(named));
            };
            self.begun = Some(next);
        }

        if let (Some(Position::Binlog(binlog)), Some(last)) = (&mut record.position, self.begun) {
            self.ended = Some((last.tenant, last.number));
            std::sync::Arc::make_mut(binlog).gtid = gtids_below(last.tenant, last.number.saturating_add(1));
        }
        Ok(record)
    }

    fn other_log_failure(&self, found: Option<GtidTransaction>) -> Failure {
        let name = |(tenant, number): (Uuid, u64)| format!("{tenant}:{number}");
        let message = format!(
            "in {} transaction {} is followed by {}: the Binlog Service has another log than before, because it was created \
             again or another instance answers",
            self.follower.place().file,
            self.ended.map(name).unwrap_or_default(),
            found.map_or("one without a GTID".to_owned(), |transaction| name((
                transaction.tenant,
                transaction.number
            ))),
        );
        Failure::new(codes::src::SERVER_CHANGED, message)
    }
}

fn gtids_below(tenant: Uuid, number: u64) -> GtidState {
    let mut set = MysqlGtidSet::default();
    set.insert_interval(&tenant.to_string(), "", 1, number);
    GtidState::Mysql(set)
}

fn last_of(state: &GtidState) -> Option<(Uuid, u64)> {
    let GtidState::Mysql(set) = state else { return None };
    let (tenant, _, intervals) = set.iter().next()?;
    Some((tenant.parse().ok()?, intervals.last()?.1.checked_sub(1)?))
}

fn dump_failure(error: ServerError, binlog: &BinlogPosition) -> Failure {
    if error.code != CANNOT_READ {
        return service::explain_refusal(failure(mysql_async::Error::Server(error), Side::Source));
    }
    // If the file is not gone, no event begins at the offset.
    let is_gone = ["open", "find"].iter().any(|word| error.message.contains(word));
    let code = if is_gone {
        codes::src::LOG_PURGED
    } else {
        codes::src::SERVER_CHANGED
    };
    let message = format!("wanted {binlog}; the Binlog Service says: {}", error.message);
    Failure::new(code, message)
}
