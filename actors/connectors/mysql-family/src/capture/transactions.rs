//! Emits the rows of XA transactions, and rows after savepoints, at the position of their commit.
//!
//! [`OutcomeTracker`] withholds such rows, and this stream emits those that were not rolled back just before the record
//! that commits them. Only that record has a position, so a capture that stops during the replay reads the commit again.
//!
//! Nothing is written to disk, because the source's log still holds whatever a crash loses. Rows that do not fit into
//! memory, and XA transactions that were prepared before the capture began, are read again on a second connection. If the
//! log no longer has them the capture fails: it never emits a commit without its rows.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use oms_core::{CapturedRecord, Failure, RecordFlags, codes};

use super::{
    event::{event_header::EventHeader, event_kind},
    log_stream::{FIRST_EVENT, LogStream},
    outcome::{OutcomeTracker, RecordAction, WithheldEvents, transaction_start},
};

/// The memory for the withheld events of the current transaction. All prepared transactions together get as much again.
const MEMORY_BUDGET_BYTES: usize = 16 << 20;
/// How many prepared transactions are remembered. Others are searched for in the log when they commit.
const MAX_REMEMBERED_PREPARES: usize = 50_000;

/// The records of a log without the rows that were not committed.
pub(super) struct CommittedStream {
    log: LogStream,
    outcomes: OutcomeTracker,
    /// The prepared XA transactions, by XA id.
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

    /// Waits for the next record. Not cancel safe.
    ///
    /// # Errors
    /// Those of the log; `OMS-SRC-0022` for an XA COMMIT whose prepared part is not in it.
    pub(super) async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        loop {
            if let Some(mut replay) = self.replay.take() {
                let Some(payload) = replay.next().await? else {
                    return Ok(replay.commit_record);
                };
                let source_time_us = replay.commit_record.source_time_us;
                self.replay = Some(replay);
                return Ok(CapturedRecord {
                    flags: RecordFlags::default(),
                    source_time_us,
                    position: None,
                    payload,
                });
            }

            let record = self.log.next().await?;
            let position = self.log.position();
            match self
                .outcomes
                .accept(&record, position)
                .map_err(|e| e.at(position))?
            {
                RecordAction::Pass => return Ok(record),
                RecordAction::Withhold => {}
                RecordAction::Release(withheld) => {
                    self.replay =
                        Some(Box::pin(WithheldReplay::open(&self.log, withheld, false, record)).await?);
                }
                RecordAction::Prepare(xid, withheld) => {
                    self.remember_prepared(xid, withheld);
                    return Ok(record);
                }
                RecordAction::Rollback(xid) => {
                    self.take_prepared(&xid);
                    return Ok(record);
                }
                RecordAction::Commit(xid) => Box::pin(self.commit_prepared(&xid, record)).await?,
            }
        }
    }

    /// Keeps a prepared transaction until it ends: with its events if they fit into memory, or else only its location.
    fn remember_prepared(&mut self, xid: String, mut withheld: Box<WithheldEvents>) {
        self.take_prepared(&xid);
        if self.prepared_bytes + withheld.bytes > MEMORY_BUDGET_BYTES {
            withheld.forget_events();
        }
        if self.prepared.len() < MAX_REMEMBERED_PREPARES {
            self.prepared_bytes += withheld.bytes;
            self.prepared.insert(xid, withheld);
        }
    }

    fn take_prepared(&mut self, xid: &str) -> Option<Box<WithheldEvents>> {
        let withheld = self.prepared.remove(xid)?;
        self.prepared_bytes -= withheld.bytes;
        Some(withheld)
    }

    /// Starts the replay of a prepared transaction, given the record of its XA COMMIT.
    async fn commit_prepared(&mut self, xid: &str, mut commit_record: CapturedRecord) -> Result<(), Failure> {
        // With an XID event a decoder sees an ordinary transaction, whether it has rows of the project or not.
        let timestamp = EventHeader::parse(&commit_record.payload).map_or(0, |(header, _)| header.timestamp);
        commit_record.payload = EventHeader::synthetic_event(event_kind::XID, timestamp, 0, &[0; 8]);

        let opening = async {
            let withheld = match self.take_prepared(xid) {
                Some(withheld) => withheld,
                None => self.search_prepared(xid).await?,
            };
            WithheldReplay::open(&self.log, withheld, true, commit_record).await
        };
        let replay = opening
            .await
            .map_err(|failure| self.explain_missing_prepare(xid, failure))?;
        self.replay = Some(replay);
        Ok(())
    }

    /// Reports a purged log as a missing XA PREPARE, and leaves other failures as they are.
    fn explain_missing_prepare(&self, xid: &str, failure: Failure) -> Failure {
        if failure.code() != codes::src::LOG_PURGED {
            return failure;
        }
        Failure::new(
            codes::src::XA_PREPARE_MISSING,
            format!(
                "XA transaction {xid} is committed at {}, but its changes cannot be read: {}",
                self.log.position(),
                failure.detail()
            ),
        )
    }

    /// Finds the last XA PREPARE of this id before the current transaction, file by file backwards. Other prepared
    /// transactions that are still open are remembered, so that a restart costs one search.
    async fn search_prepared(&mut self, xid: &str) -> Result<Box<WithheldEvents>, Failure> {
        tracing::info!("searching the source's log for the prepared XA transaction {xid}");
        let files = self.log.files_so_far().await?;

        // The newest file is read up to the current transaction, and older ones to their end.
        let mut end = self.outcomes.transaction_offset();
        let mut ended_in_later_files = HashSet::new();
        for (file, _) in &files {
            let mut crossing = scan_file(&self.log, file, end).await?;
            end = u64::MAX;

            crossing.open.retain(|id, _| !ended_in_later_files.contains(id));
            let found = crossing.open.remove(xid);
            for (id, withheld) in crossing.open {
                if !self.prepared.contains_key(&id) {
                    self.remember_prepared(id, withheld);
                }
            }
            if let Some(withheld) = found {
                return Ok(withheld);
            }
            ended_in_later_files.extend(crossing.ended);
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
    /// Those that are prepared in the file, and do not end in it.
    open: HashMap<String, Box<WithheldEvents>>,
    /// Those that end in the file, and were prepared in an earlier one.
    ended: HashSet<String>,
}

/// Scans a file for XA transactions, up to the transaction that begins at the offset `end`.
async fn scan_file(log: &LogStream, file: &str, end: u64) -> Result<CrossingXaTransactions, Failure> {
    let mut stream = log.open_second(file, FIRST_EVENT).await?;
    // Without a memory budget the tracker keeps only the locations of transactions.
    let mut outcomes = OutcomeTracker::new(0);
    let mut crossing = CrossingXaTransactions::default();

    loop {
        let record = stream.next().await?;
        let position = stream.position();
        let action = outcomes.accept(&record, position).map_err(|e| e.at(position))?;
        if position.file != file || outcomes.transaction_offset() >= end {
            return Ok(crossing);
        }

        match action {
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

/// Emits the withheld events of a transaction that has committed.
struct WithheldReplay {
    withheld: Box<WithheldEvents>,
    events: ReplaySource,
    /// Statements are emitted too, because the commit is in another transaction than they were.
    with_statements: bool,
    /// The record to emit after the events.
    commit_record: CapturedRecord,
}

enum ReplaySource {
    Memory(std::vec::IntoIter<(u64, Bytes)>),
    /// A second stream, and the number within the transaction of the record that it read last.
    Log(Box<LogStream>, u64),
}

impl WithheldReplay {
    async fn open(
        log: &LogStream,
        mut withheld: Box<WithheldEvents>,
        with_statements: bool,
        commit_record: CapturedRecord,
    ) -> Result<Box<Self>, Failure> {
        let events = match withheld.events.take() {
            Some(events) => ReplaySource::Memory(events.into_iter()),
            None => ReplaySource::Log(Box::pin(reopen(log, &withheld)).await?, 0),
        };
        Ok(Box::new(Self {
            withheld,
            events,
            with_statements,
            commit_record,
        }))
    }

    /// The next event to emit; `None` after the last.
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            let next = match &mut self.events {
                ReplaySource::Memory(events) => events.next(),
                ReplaySource::Log(stream, number) => {
                    let record = stream.next().await?;
                    if record.flags.has(RecordFlags::TXN_ABORT) {
                        return Err(transaction_gone(&self.withheld));
                    }
                    if record.flags.has(RecordFlags::CONTEXT) {
                        continue;
                    }
                    *number += 1;
                    (!record.flags.has(RecordFlags::TXN_LAST)).then_some((*number, record.payload))
                }
            };

            let Some((number, event)) = next else {
                return Ok(None);
            };
            if self.withheld.is_emitted(number, &event, self.with_statements) {
                return Ok(Some(event));
            }
        }
    }
}

/// Opens a second stream just after the first record of a withheld transaction. Fails unless that record has the header
/// that it had when it was first read.
async fn reopen(log: &LogStream, withheld: &WithheldEvents) -> Result<Box<LogStream>, Failure> {
    let mut stream = Box::new(log.open_second(&withheld.file, withheld.offset).await?);
    loop {
        let record = stream.next().await?;
        if record.flags.has(RecordFlags::HEARTBEAT) || stream.position().file != withheld.file {
            return Err(transaction_gone(withheld));
        }

        if record.flags.has(RecordFlags::TXN_FIRST)
            && let Ok((first, _)) = EventHeader::parse(&record.payload)
            && transaction_start(&first, stream.position()) >= withheld.offset
        {
            return if first == withheld.first_header {
                Ok(stream)
            } else {
                Err(transaction_gone(withheld))
            };
        }
    }
}

fn transaction_gone(withheld: &WithheldEvents) -> Failure {
    Failure::new(
        codes::src::LOG_PURGED,
        format!(
            "the transaction at {}:{} is no longer there",
            withheld.file, withheld.offset
        ),
    )
}
