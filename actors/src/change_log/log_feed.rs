//! Decodes change-log records into events for the apply engine.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use oms_apply::{EventFeed, EventSource};
use oms_changelog::{LogId, LogRecord, LogSeq};
use oms_core::{
    CapturedRecord, DecodeProgress, Failure, LogDecoder, LogEvent, Position, RecordFlags, Row, Source,
    TableMap,
};
use oms_types::ProjectId;
use parking_lot::Mutex;

use super::{
    failure_of,
    log_registry::LogRegistry,
    resuming_reader::{CurrentLogHandle, ResumingLogReader},
};
use crate::ComponentLog;

/// Records between two marks.
const RECORDS_PER_MARK: u64 = 2_000;

/// Opens feeds over the project's change log.
pub(crate) struct LogEventSource {
    pub(crate) log_registry: Arc<LogRegistry>,
    /// The project that owns the log, and its reader.
    pub(crate) project: ProjectId,
    pub(crate) reader: ProjectId,
    pub(crate) source: Arc<dyn Source>,
    pub(crate) tables: Arc<TableMap>,
    pub(crate) positions: Arc<PositionIndex>,
    pub(crate) current_log: Arc<CurrentLogHandle>,
    pub(crate) log: Arc<ComponentLog>,
}

/// A sampled index from source positions to change-log record numbers, which retention needs.
#[derive(Debug, Default)]
pub(crate) struct PositionIndex {
    marks: Mutex<VecDeque<(LogId, LogSeq, Position)>>,
    reads: AtomicU64,
}

impl PositionIndex {
    /// The number of reads from the change log.
    pub(crate) fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    fn push(&self, log_id: LogId, next: LogSeq, position: Position) {
        let mut marks = self.marks.lock();
        marks.push_back((log_id, next, position));
    }

    fn clear(&self) {
        self.marks.lock().clear();
    }

    /// The log and the number of the first record that is still needed when everything up to `applied`
    /// is at the destination; `None` when no further mark was passed.
    pub(crate) fn passed(&self, applied: &Position) -> Option<(LogId, LogSeq)> {
        let mut marks = self.marks.lock();
        let mut passed = None;
        while marks.front().is_some_and(|(_, _, position)| position <= applied) {
            passed = marks.pop_front().map(|(log_id, seq, _)| (log_id, seq));
        }
        passed
    }
}

#[async_trait]
impl EventSource for LogEventSource {
    async fn open(&self, from: &Position) -> Result<Box<dyn EventFeed>, Failure> {
        self.open_at(from, from.ends_polling_cycle()).await
    }

    fn database(&self) -> Option<Arc<dyn Source>> {
        Some(self.source.clone())
    }
}

impl LogEventSource {
    /// Unless `exact`, the feed begins with the polling cycle that the position lies in.
    pub(crate) async fn open_at(&self, from: &Position, exact: bool) -> Result<Box<dyn EventFeed>, Failure> {
        let decoder = self.source.decoder(self.tables.clone(), from)?;
        let reader = ResumingLogReader::open_needed(
            self.log_registry.clone(),
            self.project.clone(),
            &self.reader,
            from,
            exact,
            self.current_log.clone(),
            self.log.clone(),
        )
        .await?;
        self.positions.clear();
        Ok(Box::new(LogEventFeed {
            reader,
            decoder,
            positions: self.positions.clone(),
            since_mark: 0,
            waiting: VecDeque::new(),
            usual: 0,
            failure: None,
        }))
    }
}

struct LogEventFeed {
    reader: ResumingLogReader,
    decoder: Box<dyn LogDecoder>,
    positions: Arc<PositionIndex>,
    since_mark: u64,
    /// Records that were read and not decoded yet.
    waiting: VecDeque<LogRecord>,
    /// How many events to make room for.
    usual: usize,
    /// The decoder has failed after the events that were given last.
    failure: Option<Failure>,
}

impl LogEventFeed {
    /// Notes where a record ends, now and then.
    fn mark(&mut self, record: &CapturedRecord, next: LogSeq) {
        let Some(position) = &record.position else { return };
        self.since_mark += 1;
        if self.since_mark >= RECORDS_PER_MARK || record.flags.has(RecordFlags::HEARTBEAT) {
            self.since_mark = 0;
            // Records of one log only wait at a time: they were read together.
            if let Some((log_id, next)) = self.reader.lasting(next) {
                self.positions.push(log_id, next, position.clone());
            }
        }
    }

    /// Decodes records that wait, up to about so many bytes of rows or a DDL statement.
    fn decode(&mut self, events: &mut Vec<LogEvent>, max_bytes: usize) -> Result<(), Failure> {
        let mut bytes = 0;
        while let Some(logged) = self.waiting.front_mut() {
            let next = logged.seq.next();
            // Made where it is used: moving a record about costs as much as decoding a small one.
            let record = CapturedRecord {
                flags: logged.flags,
                source_time_us: logged.source_time_us,
                position: match &logged.position {
                    Some(position) => Some(position.decode().map_err(failure_of)?),
                    None => None,
                },
                payload: std::mem::take(&mut logged.payload),
            };
            let known = events.len();
            let decoded = self.decoder.decode_part(&record, events, max_bytes - bytes);
            if decoded.inspect_err(|_| events.truncate(known))? == DecodeProgress::More {
                // One record may hold a whole compressed transaction: it stays for the next call.
                logged.payload = record.payload;
                break;
            }
            self.waiting.pop_front();
            self.mark(&record, next);
            let new = events.get(known..).unwrap_or_default();
            bytes += new.iter().map(size).sum::<usize>();
            if bytes >= max_bytes || new.iter().any(|e| matches!(e, LogEvent::Ddl(_))) {
                break;
            }
        }
        Ok(())
    }
}

#[async_trait]
impl EventFeed for LogEventFeed {
    async fn next(&mut self, max_bytes: usize) -> Result<Option<Vec<LogEvent>>, Failure> {
        let mut events = Vec::with_capacity(self.usual);
        while events.is_empty() {
            if let Some(failure) = self.failure.take() {
                return Err(failure);
            }
            if self.waiting.is_empty() {
                self.waiting = self.reader.next_batch(max_bytes).await?.into();
            }
            self.failure = self.decode(&mut events, max_bytes).err();
        }
        self.positions.reads.fetch_add(1, Ordering::Relaxed);
        // With a margin: growing would move all of them.
        self.usual = events.len() + events.len() / 8;
        Ok(Some(events))
    }
}

/// Bytes of an event's rows.
fn size(event: &LogEvent) -> usize {
    match event {
        LogEvent::Row(change) => [&change.before, &change.after]
            .into_iter()
            .flatten()
            .map(Row::size)
            .sum(),
        LogEvent::Note(note) => note.len(),
        _ => 0,
    }
}
