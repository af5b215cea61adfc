//! An in-memory source with tables, a log and injected faults.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{
    BinlogPosition, Capture, CapturedRecord, ContinuityProof, Failure, GtidState, LogDecoder, LogEvent,
    LoggedDdl, Position, RecordFlags, RowChange, SnapshotReader, Source, SourceExtensions, TableMap,
    TableName, TableSchema, codes,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::{
    Fault, MemoryTable,
    reader::{MemoryReader, MemorySnapshot, SharedSnapshots},
    records::{self, MemoryCapture, MemoryDecoder},
};
use crate::{EventFeed, EventSource};

/// A database in memory whose transactions are kept as a log. Clones are the same database.
///
/// The source's log is read through [`EventSource`], or as records, one for each event.
#[derive(Clone, Debug)]
pub struct MemorySource {
    shared: Arc<SharedSource>,
}

#[derive(Debug)]
struct SharedSource {
    state: Mutex<SourceState>,
    grown: Notify,
}

#[derive(Debug)]
struct SourceState {
    names: Vec<TableName>,
    tables: HashMap<TableName, MemoryTable>,
    /// One entry per commit or other event between transactions.
    log: Vec<Vec<LogEvent>>,
    /// Entries that captures can no longer read.
    purged: usize,
    closed: bool,
    reads: u64,
    faults: Vec<Fault>,
    snapshots: Option<SharedSnapshots>,
    hides_position: bool,
    /// Definitions that are given in place of the tables' own.
    declared: HashMap<TableName, TableSchema>,
}

/// How long captures wait before they say that nothing happened.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const SERVER: &str = "memory";

/// The position after so many entries of the log.
fn position(entries: usize) -> Position {
    Position::from(BinlogPosition {
        server: SERVER.into(),
        file: "log.000001".into(),
        offset: entries as u64,
        gtid: GtidState::None,
        proof: ContinuityProof::default(),
    })
}

fn entries(position: &Position) -> usize {
    match position {
        Position::Binlog(p) => usize::try_from(p.offset).unwrap_or(usize::MAX),
        _ => 0,
    }
}

impl MemorySource {
    /// An empty database with these tables, numbered in this order.
    pub fn new(tables: impl IntoIterator<Item = Arc<TableSchema>>) -> Self {
        let tables: Vec<_> = tables.into_iter().collect();
        Self {
            shared: Arc::new(SharedSource {
                state: Mutex::new(SourceState {
                    names: tables.iter().map(|t| t.name.clone()).collect(),
                    tables: tables
                        .into_iter()
                        .map(|t| (t.name.clone(), MemoryTable::new(t)))
                        .collect(),
                    log: Vec::new(),
                    purged: 0,
                    closed: false,
                    reads: 0,
                    faults: Vec::new(),
                    snapshots: None,
                    hides_position: false,
                    declared: HashMap::new(),
                }),
                grown: Notify::new(),
            }),
        }
    }

    fn state(&self) -> MutexGuard<'_, SourceState> {
        self.shared.state.lock()
    }

    /// Adds an empty table after the others, or empties the table of this name and gives it this definition. Returns
    /// its number. Nothing is logged.
    pub fn create_table(&self, schema: Arc<TableSchema>) -> u32 {
        let mut state = self.state();
        let name = schema.name.clone();
        state.tables.insert(name.clone(), MemoryTable::new(schema));
        let number = state.names.iter().position(|n| *n == name).unwrap_or_else(|| {
            state.names.push(name);
            state.names.len() - 1
        });
        u32::try_from(number).unwrap_or(u32::MAX)
    }

    /// Gives this definition for the table of its name. Rows keep their columns, as for a query that names the former ones.
    pub fn declare(&self, schema: TableSchema) {
        self.state().declared.insert(schema.name.clone(), schema);
    }

    /// Whether new consistent snapshots fail with `OMS-IMPORT-0002`.
    pub fn hide_position(&self, hides: bool) {
        self.state().hides_position = hides;
    }

    /// Lets readers read tables without a key in ranges. Snapshots that were shared before expire.
    pub fn renew_shared_snapshots(&self) {
        let shared = self.state().snapshots.get_or_insert_default().clone();
        shared.lock().fill(None);
    }

    /// Makes everything that the log holds now unreadable for captures.
    pub fn purge(&self) {
        let mut state = self.state();
        state.purged = state.log.len();
    }

    /// Commits a transaction. Changes that the tables refuse (a taken key, a missing row) are left
    /// out; gives those that happened.
    pub fn commit(&self, changes: Vec<RowChange>) -> Vec<RowChange> {
        let mut state = self.state();
        let mut done = Vec::new();
        for change in changes {
            let Some(name) = state.names.get(change.table as usize).cloned() else {
                continue;
            };
            let Some(table) = state.tables.get_mut(&name) else {
                continue;
            };
            let removed = match &change.before {
                None => None,
                Some(before) => match table.find(before).and_then(|id| table.remove(id)) {
                    // The log carries the row as it was.
                    Some(row) => Some(row),
                    None => continue,
                },
            };
            if let Some(after) = &change.after {
                if table.rivals(after).is_empty() {
                    table.add(after.clone());
                } else {
                    if let Some(row) = removed {
                        table.add(row);
                    }
                    continue;
                }
            }
            done.push(RowChange {
                before: removed,
                ..change
            });
        }
        let mut events = vec![LogEvent::Begin { id: None }];
        events.extend(done.iter().cloned().map(LogEvent::Row));
        events.push(LogEvent::Commit {
            position: position(state.log.len() + 1),
            source_time_us: state.log.len() as i64 * 1_000,
        });
        state.log.push(events);
        drop(state);
        self.shared.grown.notify_waiters();
        done
    }

    /// Logs a transaction that did not happen: what [`MemorySource::commit`] would have logged, with
    /// an abort at its end.
    pub fn abort(&self, changes: Vec<RowChange>) {
        let tables = self.state().tables.clone();
        self.commit(changes);
        let mut state = self.state();
        state.tables = tables;
        if let Some(end) = state.log.last_mut().and_then(|entry| entry.last_mut()) {
            *end = LogEvent::Abort;
        }
    }

    /// Logs that nothing happened.
    pub fn heartbeat(&self) {
        let mut state = self.state();
        let event = LogEvent::Heartbeat {
            position: position(state.log.len() + 1),
            source_time_us: state.log.len() as i64 * 1_000,
        };
        state.log.push(vec![event]);
        drop(state);
        self.shared.grown.notify_waiters();
    }

    /// Logs a statement.
    pub fn ddl(&self, database: &str, statement: &str) {
        let mut state = self.state();
        let event = LogEvent::Ddl(Box::new(LoggedDdl {
            database: database.into(),
            statement: statement.into(),
            position: position(state.log.len() + 1),
            source_time_us: state.log.len() as i64 * 1_000,
            context: Default::default(),
        }));
        state.log.push(vec![event]);
        drop(state);
        self.shared.grown.notify_waiters();
    }

    /// Feeds end where the log ends, instead of waiting for more.
    pub fn close(&self) {
        self.state().closed = true;
        self.shared.grown.notify_waiters();
    }

    /// The position at which the log begins.
    pub fn start(&self) -> Position {
        position(0)
    }

    /// The position of the end of the log.
    pub fn end(&self) -> Position {
        position(self.state().log.len())
    }

    /// A copy of a table.
    pub fn table(&self, name: &TableName) -> Option<MemoryTable> {
        self.state().tables.get(name).cloned()
    }

    /// Makes reading of rows fail: [`Fault::at_step`] counts calls of readers.
    pub fn set_faults(&self, faults: Vec<Fault>) {
        self.state().faults = faults;
    }
}

impl MemorySource {
    /// Entry `number` of the log as records, once it is there. `None`: nothing came for a while.
    pub(super) async fn entry(&self, number: usize) -> Option<Vec<CapturedRecord>> {
        loop {
            let grown = self.shared.grown.notified();
            {
                let state = self.state();
                if let Some(entry) = state.log.get(number) {
                    return Some(records::encode(&state.names, entry));
                }
            }
            tokio::time::timeout(HEARTBEAT_INTERVAL, grown).await.ok()?;
        }
    }

    /// The heartbeat record of a capture that is idle after this many entries.
    pub(super) fn alive(&self, number: usize) -> CapturedRecord {
        CapturedRecord {
            flags: RecordFlags::HEARTBEAT,
            source_time_us: number as i64 * 1_000,
            position: Some(position(number)),
            payload: Bytes::new(),
        }
    }
}

#[async_trait]
impl EventSource for MemorySource {
    async fn open(&self, from: &Position) -> Result<Box<dyn EventFeed>, Failure> {
        Ok(Box::new(MemoryFeed {
            source: self.clone(),
            next: entries(from),
            within: 0,
        }))
    }
}

struct MemoryFeed {
    source: MemorySource,
    next: usize,
    /// Events of the entry that were given already.
    within: usize,
}

#[async_trait]
impl EventFeed for MemoryFeed {
    async fn next(&mut self, max_bytes: usize) -> Result<Option<Vec<LogEvent>>, Failure> {
        loop {
            let grown = self.source.shared.grown.notified();
            {
                let state = self.source.state();
                let mut events = Vec::new();
                let mut bytes = 0;
                while let Some(entry) = state.log.get(self.next) {
                    let Some(event) = entry.get(self.within) else {
                        self.next += 1;
                        self.within = 0;
                        continue;
                    };
                    if let LogEvent::Row(change) = event {
                        let rows = change.before.iter().chain(&change.after);
                        bytes += rows.map(oms_core::Row::size).sum::<usize>();
                        if bytes > max_bytes && !events.is_empty() {
                            break;
                        }
                    }
                    events.push(event.clone());
                    self.within += 1;
                    if matches!(event, LogEvent::Ddl(_)) {
                        break;
                    }
                }
                if !events.is_empty() {
                    return Ok(Some(events));
                }
                if state.closed {
                    return Ok(None);
                }
            }
            grown.await;
        }
    }
}

#[async_trait]
impl Source for MemorySource {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        let state = self.state();
        let (mut found, mut missing) = (Vec::new(), Vec::new());
        for name in names {
            match state.tables.get(name) {
                Some(table) => {
                    let declared = state.declared.get(name).cloned();
                    found.push(declared.unwrap_or_else(|| (**table.schema()).clone()));
                }
                None => missing.push(name.to_string()),
            }
        }
        if missing.is_empty() {
            Ok(found)
        } else {
            Err(Failure::new(codes::src::TABLE_MISSING, missing.join(", ")))
        }
    }

    async fn current_position(&self) -> Result<Position, Failure> {
        Ok(self.end())
    }

    async fn check_position(&self, position: &Position) -> Result<(), Failure> {
        let Position::Binlog(p) = position else {
            return Err(Failure::new(codes::src::SERVER_CHANGED, position.to_string()));
        };
        if p.server != SERVER {
            return Err(Failure::new(codes::src::SERVER_CHANGED, p.server.clone()));
        }
        let state = self.state();
        if !(state.purged..=state.log.len()).contains(&entries(position)) {
            let there = format!("the log goes from {} to {}", state.purged, state.log.len());
            return Err(Failure::new(
                codes::src::LOG_PURGED,
                format!("{position}: {there}"),
            ));
        }
        Ok(())
    }

    async fn open_capture(&self, from: &Position) -> Result<Box<dyn Capture>, Failure> {
        self.check_position(from).await?;
        Ok(Box::new(MemoryCapture::new(self.clone(), entries(from))))
    }

    fn decoder(&self, tables: Arc<TableMap>, _from: &Position) -> Result<Box<dyn LogDecoder>, Failure> {
        Ok(Box::new(MemoryDecoder::new(tables)))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        let (look, gate) = (self.clone(), self.clone());
        let mut reader = MemoryReader::new(Box::new(move || {
            let state = look.state();
            MemorySnapshot {
                tables: state.tables.clone(),
                position: (!state.hides_position).then(|| position(state.log.len())),
            }
        }));
        reader.shared = self.state().snapshots.clone();
        Ok(Box::new(reader.with_gate(Box::new(move || {
            let mut state = gate.state();
            let step = state.reads;
            state.reads += 1;
            match state.faults.iter().find(|f| f.at_step == step) {
                Some(fault) => Err(fault.failure()),
                None => Ok(()),
            }
        }))))
    }

    fn extensions(&self) -> SourceExtensions<'_> {
        SourceExtensions::default()
    }
}
