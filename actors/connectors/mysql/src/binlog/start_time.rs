//! Finds the binary log position for a timestamp.
//!
//! MySQL 8.0 and later log each transaction's commit time. All other servers log the second in which the committing
//! statement began. Timestamps are therefore not monotonic: a long statement is logged after short ones that began
//! later. So the result is the *first transaction in log order* whose timestamp is not before the requested time: no
//! transaction with such a timestamp precedes it.
//!
//! Reading every file would take hours, so the first file to scan is found by binary search. The scan may start at a
//! file only if no earlier file holds such a timestamp. The file's own timestamp does not prove that, because the
//! statement that filled the previous file may have begun long before. Its first transactions do: if [`ENOUGH`] of
//! them, most of them short, are dated before the requested time, then all transactions before the file were committed
//! before that time.

use std::time::Duration;

use mysql_async::{Conn, Row, prelude::Queryable as _};
use oms_core::{
    BinlogPosition, CapturedRecord, CivilDateTime, ContinuityProof, Failure, GtidState, Position,
    RecordFlags, codes,
};

use super::{
    CaptureOptions,
    event_header::EventHeader,
    event_kind,
    log_stream::{FIRST_EVENT, LogStream},
    place::{files, gtid_mode, parse, start_position},
};
use crate::connection::{Endpoint, Flavor, ServerInfo, Side, connect, failure};

/// Transactions that tell when a file was begun.
const ENOUGH: u32 = 16;
/// Bytes that are read of a file to find them.
const PROBE_BYTES: usize = 64 << 20;
/// How soon the server says that its log ends: somebody waits for it.
const HEARTBEAT: Duration = Duration::from_millis(100);

/// The position in front of the first transaction that the log dates at this time, in microseconds since 1970, or later;
/// the end of the log if there is none.
///
/// # Errors
/// `OMS-SRC-0008` when the log does not reach back to the time, with the earliest that it does; those of a capture.
pub(crate) async fn position_at(
    endpoint: &Endpoint,
    options: &CaptureOptions,
    time_us: i64,
) -> Result<Position, Failure> {
    let mut conn = connect(endpoint, Side::Source).await?;
    let info = ServerInfo::probe(&mut conn, Side::Source).await?;
    // What is committed from now on lies behind it, whatever its date.
    let end = start_position(&mut conn, &info).await?;
    let names: Vec<String> = files(&mut conn)
        .await?
        .into_iter()
        .map(|(name, _)| name)
        .collect();
    let mut search = Search {
        endpoint,
        options: CaptureOptions {
            heartbeat: HEARTBEAT,
            own_writes: None,
            ..options.clone()
        },
        conn,
        info,
        end,
        time_us,
    };
    // All files before `low` may be passed over; the file `high` may not be begun with.
    let (mut low, mut high) = (0, names.len());
    while high.saturating_sub(low) > 1 {
        let middle = low.midpoint(high);
        let Some(name) = names.get(middle) else { break };
        if search.all_before_is_older(name).await? {
            low = middle;
        } else {
            high = middle;
        }
    }
    let Some(name) = names.get(low) else {
        return Ok(search.end);
    };
    if low == 0 {
        search.reaches_back(name).await?;
    }
    let found = search.first_in(name).await?;
    if let Err(e) = search.conn.disconnect().await {
        tracing::debug!(error = %e, "closing a connection");
    }
    Ok(found)
}

struct Search<'a> {
    endpoint: &'a Endpoint,
    options: CaptureOptions,
    conn: Conn,
    info: ServerInfo,
    end: Position,
    time_us: i64,
}

impl Search<'_> {
    /// The position at the beginning of a file, with the transactions before it.
    async fn beginning(&mut self, file: &str) -> Result<Position, Failure> {
        let at = |e| failure(e, Side::Source);
        let gtid = match self.info.flavor {
            Flavor::MariaDb => {
                let query = "SELECT BINLOG_GTID_POS(?, ?)";
                let text: Option<Option<String>> = self
                    .conn
                    .exec_first(query, (file, FIRST_EVENT))
                    .await
                    .map_err(at)?;
                match text.flatten() {
                    Some(text) => GtidState::MariaDb(parse(&text)?),
                    None => GtidState::None,
                }
            }
            _ if gtid_mode(&mut self.conn).await? => {
                // The name comes from the server, and is quoted all the same.
                let query = format!("SHOW BINLOG EVENTS IN '{}' LIMIT 3", file.replace('\'', "''"));
                let rows: Vec<Row> = self.conn.query(query).await.map_err(at)?;
                let previous = rows
                    .iter()
                    .find(|row| row.get::<String, _>(2).as_deref() == Some("Previous_gtids"));
                let text: String = previous.and_then(|row| row.get(5)).unwrap_or_default();
                GtidState::Mysql(parse(&text)?)
            }
            _ => GtidState::None,
        };
        Ok(Position::from(BinlogPosition {
            server: self.info.server.clone(),
            file: file.to_owned(),
            offset: FIRST_EVENT,
            gtid,
            proof: ContinuityProof::default(),
        }))
    }

    async fn read(&mut self, file: &str) -> Result<(Reading, Position), Failure> {
        let from = self.beginning(file).await?;
        let capture = LogStream::open(self.endpoint, &self.options, &from).await?;
        let reading = Reading {
            capture,
            end: self.end.clone(),
            described_us: None,
            bytes: 0,
        };
        Ok((reading, from))
    }

    /// Whether it is certain enough that everything before a file is dated before the wanted time.
    async fn all_before_is_older(&mut self, file: &str) -> Result<bool, Failure> {
        let (mut reading, _) = self.read(file).await?;
        for _ in 0..ENOUGH {
            let Some((last, _)) = reading.next().await? else {
                return Ok(false);
            };
            if last.source_time_us >= self.time_us || reading.bytes > PROBE_BYTES {
                return Ok(false);
            }
            // More than seconds: the moment of the commit itself.
            if last.source_time_us % 1_000_000 != 0 {
                return Ok(true);
            }
        }
        Ok(true)
    }

    /// Refuses a time from which on the log does not have everything, given its oldest file.
    async fn reaches_back(&mut self, file: &str) -> Result<(), Failure> {
        let (mut reading, from) = self.read(file).await?;
        let first = match reading.next().await? {
            Some((last, _)) => Some(last.source_time_us),
            None => None,
        };
        let begun = reading.described_us.unwrap_or_default();
        let is_first = matches!(&from, Position::Binlog(p) if p.file_number() == Some(1));
        // A server dates its very first file with its own beginning, later ones with the statement that filled the one before.
        let earliest = match first {
            Some(first) if !is_first => first.max(begun),
            _ => begun,
        };
        if earliest <= self.time_us {
            return Ok(());
        }
        Err(Failure::new(
            codes::src::LOG_PURGED,
            format!(
                "the log does not reach back to {}; the earliest time to start at is {}",
                text(self.time_us),
                text(earliest)
            ),
        ))
    }

    /// The position in front of the first transaction of the wanted date, from the beginning of a file on.
    async fn first_in(&mut self, file: &str) -> Result<Position, Failure> {
        let (mut reading, mut before) = self.read(file).await?;
        loop {
            match reading.next().await? {
                Some((last, _)) if last.source_time_us >= self.time_us => return Ok(before),
                Some((_, behind)) => before = behind,
                None => return Ok(self.end.clone()),
            }
        }
    }
}

/// Reads transactions up to where the log ended when the search began.
struct Reading {
    capture: LogStream,
    end: Position,
    /// The date of the last format description.
    described_us: Option<i64>,
    bytes: usize,
}

impl Reading {
    async fn next(&mut self) -> Result<Option<(CapturedRecord, Position)>, Failure> {
        loop {
            let record = self.capture.next().await?;
            self.bytes = self.bytes.saturating_add(record.payload.len());
            if let Some(position) = &record.position {
                let ended = match record.flags.has(RecordFlags::HEARTBEAT) {
                    true => *position >= self.end,
                    false => *position > self.end,
                };
                if ended {
                    return Ok(None);
                }
                if record.flags.has(RecordFlags::TXN_LAST) {
                    let behind = position.clone();
                    return Ok(Some((record, behind)));
                }
            }
            if let Ok((header, _)) = EventHeader::parse(&record.payload)
                && header.kind == event_kind::FORMAT_DESCRIPTION
                && header.timestamp != 0
                && self.described_us.is_none()
            {
                self.described_us = Some(i64::from(header.timestamp) * 1_000_000);
            }
        }
    }
}

/// A time as users write it. Part of a second counts as a whole one: starting there must be possible.
fn text(time_us: i64) -> String {
    let seconds = time_us.saturating_add(999_999).div_euclid(1_000_000);
    let Some(at) = CivilDateTime::from_epoch_micros(seconds.saturating_mul(1_000_000)) else {
        return format!("{seconds} s");
    };
    let date = at.date;
    format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}Z",
        date.year, date.month, date.day, at.hour, at.minute, at.second
    )
}
