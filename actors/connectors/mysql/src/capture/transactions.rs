//! Emits the rows of XA transactions, and rows after savepoints, at the position of their commit.
//!
//! Nothing is written to disk. Rows that do not fit into memory, and transactions that were prepared before the capture
//! began, are read from the source's log again, on a second connection.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use oms_core::{CapturedRecord, Failure, RecordFlags, codes};

use super::{
    event::{event_header::EventHeader, event_kind},
    log_stream::{FIRST_EVENT, LogStream},
    outcome::{OutcomeTracker, RecordAction, WithheldEvents, transaction_start},
};

/// Bytes in memory of the transaction that is read, and again of all prepared ones together.
const MEMORY_BUDGET_BYTES: usize = 16 << 20;
/// Prepared transactions whose place is remembered. Others are searched for.
const MAX_REMEMBERED_PREPARES: usize = 50_000;

/// The records of a log without the rows that were not committed.
pub(super) struct CommittedStream {
    log: LogStream,
    outcomes: OutcomeTracker,
    /// By XA id.
    prepared: HashMap<String, Box<WithheldEvents>>,
    prepared_bytes: usize,
    replay: Option<Box<WithheldReplay>>,
}

impl CommittedStream {
    pub(super) fn new(log: LogStream) -> Self {
        Self {
            log,
            outcomes: OutcomeTracker::new(MEMORY_BUDGET_BYTES),
            prepared: HashMap::new(),
            prepared_bytes: 0,
            replay: None,
        }
    }

    pub(super) fn log(&self) -> &LogStream {
        &self.log
    }

    /// The next record; waits for it. Not cancel safe.
    ///
    /// # Errors
    /// Those of the log; `OMS-SRC-0022` for an XA COMMIT whose prepared part is not in it.
    pub(super) async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        loop {
            if let Some(mut replay) = self.replay.take() {
                let Some(payload) = replay.next().await? else {
                    return Ok(replay.last);
                };
                let source_time_us = replay.last.source_time_us;
                self.replay = Some(replay);
                return Ok(CapturedRecord {
                    flags: RecordFlags::default(),
                    source_time_us,
                    position: None,
                    payload,
                });
            }
            let record = self.log.next().await?;
            let place = self.log.place();
            match self.outcomes.accept(&record, place).map_err(|e| e.at(place))? {
                RecordAction::Pass => return Ok(record),
                RecordAction::Withhold => {}
                RecordAction::Release(withheld) => {
                    self.replay =
                        Some(Box::pin(WithheldReplay::open(&self.log, withheld, false, record)).await?);
                }
                RecordAction::Prepare(xid, withheld) => {
                    self.remember(xid, withheld);
                    return Ok(record);
                }
                RecordAction::Rollback(xid) => {
                    self.take(&xid);
                    return Ok(record);
                }
                RecordAction::Commit(xid) => Box::pin(self.commit(&xid, record)).await?,
            }
        }
    }

    fn remember(&mut self, xid: String, mut withheld: Box<WithheldEvents>) {
        self.take(&xid);
        if self.prepared_bytes + withheld.bytes > MEMORY_BUDGET_BYTES {
            withheld.forget_events();
        }
        if self.prepared.len() < MAX_REMEMBERED_PREPARES {
            self.prepared_bytes += withheld.bytes;
            self.prepared.insert(xid, withheld);
        }
    }

    fn take(&mut self, xid: &str) -> Option<Box<WithheldEvents>> {
        let withheld = self.prepared.remove(xid)?;
        self.prepared_bytes -= withheld.bytes;
        Some(withheld)
    }

    async fn commit(&mut self, xid: &str, mut last: CapturedRecord) -> Result<(), Failure> {
        // To a decoder it is a transaction like any other, whether it has rows of the project or not.
        let timestamp = EventHeader::parse(&last.payload).map_or(0, |(header, _)| header.timestamp);
        last.payload = EventHeader::synthetic_event(event_kind::XID, timestamp, 0, &[0; 8]);
        let replay = async {
            let withheld = match self.take(xid) {
                Some(withheld) => withheld,
                None => self.search(xid).await?,
            };
            WithheldReplay::open(&self.log, withheld, true, last).await
        };
        let replay = replay
            .await
            .map_err(|failure| match failure.code() == codes::src::LOG_PURGED {
                true => Failure::new(
                    codes::src::XA_PREPARE_MISSING,
                    format!(
                        "XA transaction {xid} is committed at {}, but its changes cannot be read: {}",
                        self.log.place(),
                        failure.detail()
                    ),
                ),
                false => failure,
            })?;
        self.replay = Some(replay);
        Ok(())
    }

    /// Finds the last XA PREPARE of this id before the transaction that is read, file by file backwards. Others that are
    /// still open are remembered, so that a restart costs one search.
    async fn search(&mut self, xid: &str) -> Result<Box<WithheldEvents>, Failure> {
        tracing::info!("searching the source's log for the prepared XA transaction {xid}");
        let files = self.log.files_so_far().await?;
        let mut end = self.outcomes.offset();
        // XA transactions that end in a later file than they are prepared in.
        let mut ended = HashSet::new();
        for (file, _) in &files {
            let mut read = read_file(&self.log, file, end).await?;
            end = u64::MAX;
            read.open.retain(|id, _| !ended.contains(id));
            let found = read.open.remove(xid);
            for (id, withheld) in read.open {
                if !self.prepared.contains_key(&id) {
                    self.remember(id, withheld);
                }
            }
            if let Some(withheld) = found {
                return Ok(withheld);
            }
            ended.extend(read.ended);
        }
        let oldest = files.last().map_or("none", |(name, _)| name);
        Err(Failure::new(
            codes::src::LOG_PURGED,
            format!("its XA PREPARE is not in the log, whose oldest file is {oldest}"),
        ))
    }
}

/// The XA transactions that cross the ends of a file.
#[derive(Default)]
struct CrossingXaTransactions {
    /// Prepared in it and not ended.
    open: HashMap<String, Box<WithheldEvents>>,
    /// Ended in it and prepared before.
    ended: HashSet<String>,
}

/// Reads a file up to the transaction that begins at `end`.
async fn read_file(log: &LogStream, file: &str, end: u64) -> Result<CrossingXaTransactions, Failure> {
    let mut stream = log.open_second(file, FIRST_EVENT).await?;
    let mut outcomes = OutcomeTracker::new(0);
    let mut crossing = CrossingXaTransactions::default();
    loop {
        let record = stream.next().await?;
        let place = stream.place();
        let step = outcomes.accept(&record, place).map_err(|e| e.at(place))?;
        if place.file != file || outcomes.offset() >= end {
            return Ok(crossing);
        }
        match step {
            RecordAction::Prepare(xid, withheld) => drop(crossing.open.insert(xid, withheld)),
            RecordAction::Commit(xid) | RecordAction::Rollback(xid) => {
                if crossing.open.remove(&xid).is_none() {
                    crossing.ended.insert(xid);
                }
            }
            RecordAction::Pass | RecordAction::Withhold | RecordAction::Release(_) => {}
        }
    }
}

/// Gives what was withheld of a transaction.
struct WithheldReplay {
    withheld: Box<WithheldEvents>,
    events: ReplaySource,
    statements: bool,
    /// The record that commits.
    last: CapturedRecord,
}

enum ReplaySource {
    Memory(std::vec::IntoIter<(u64, Bytes)>),
    /// With the number of the record that was read last.
    Log(Box<LogStream>, u64),
}

impl WithheldReplay {
    async fn open(
        log: &LogStream,
        mut withheld: Box<WithheldEvents>,
        statements: bool,
        last: CapturedRecord,
    ) -> Result<Box<Self>, Failure> {
        let events = match withheld.events.take() {
            Some(events) => ReplaySource::Memory(events.into_iter()),
            None => ReplaySource::Log(Box::pin(reopen(log, &withheld)).await?, 0),
        };
        Ok(Box::new(Self {
            withheld,
            events,
            statements,
            last,
        }))
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            let next = match &mut self.events {
                ReplaySource::Memory(events) => events.next(),
                ReplaySource::Log(stream, number) => {
                    let record = stream.next().await?;
                    if record.flags.has(RecordFlags::TXN_ABORT) {
                        return Err(differs(&self.withheld));
                    }
                    if record.flags.has(RecordFlags::CONTEXT) {
                        continue;
                    }
                    *number += 1;
                    (!record.flags.has(RecordFlags::TXN_LAST)).then_some((*number, record.payload))
                }
            };
            match next {
                Some((number, event)) if !self.withheld.is_emitted(number, &event, self.statements) => {}
                next => return Ok(next.map(|(_, event)| event)),
            }
        }
    }
}

/// A stream after the first record of a transaction that was read before.
async fn reopen(log: &LogStream, withheld: &WithheldEvents) -> Result<Box<LogStream>, Failure> {
    let mut stream = Box::new(log.open_second(&withheld.file, withheld.offset).await?);
    loop {
        let record = stream.next().await?;
        if record.flags.has(RecordFlags::HEARTBEAT) || stream.place().file != withheld.file {
            return Err(differs(withheld));
        }
        if record.flags.has(RecordFlags::TXN_FIRST)
            && let Ok((first, _)) = EventHeader::parse(&record.payload)
            && transaction_start(&first, stream.place()) >= withheld.offset
        {
            return if first == withheld.first {
                Ok(stream)
            } else {
                Err(differs(withheld))
            };
        }
    }
}

fn differs(withheld: &WithheldEvents) -> Failure {
    Failure::new(
        codes::src::LOG_PURGED,
        format!(
            "the transaction at {}:{} is no longer there",
            withheld.file, withheld.offset
        ),
    )
}
