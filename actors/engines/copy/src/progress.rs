//! Progress reporting of a full import.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use oms_core::{ErrorCode, ErrorFields, Failure, TableName, TablePair};
use parking_lot::Mutex;

/// Lines for the project's log that may wait to be taken.
const MAX_LOG_LINES: usize = 10_000;

/// The import state of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableState {
    /// Not begun in this run.
    Waiting,
    /// Being copied.
    Running,
    /// All of its rows are at the destination.
    Finished,
    /// The table's copy failed.
    Failed,
}

/// A table's import progress at one time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableProgress {
    /// The source table.
    pub table: TableName,
    /// The state of its import.
    pub state: TableState,
    /// Rows that are at the destination, those of earlier runs included.
    pub rows: u64,
    /// The rows' size in bytes.
    pub bytes: u64,
    /// The source's estimate of its rows.
    pub estimated_rows: u64,
}

/// The progress of all tables. Read at any time.
#[derive(Debug)]
pub struct ImportProgress {
    tables: Vec<TableGauges>,
    retrying: Mutex<Option<(ErrorCode, String, ErrorFields)>>,
    log_lines: Mutex<Vec<String>>,
    /// Calls that wait for the source.
    pub reading: InFlightCalls,
    /// Calls that wait for the destination.
    pub writing: InFlightCalls,
    /// Calls that may show no progress for long: the end of a direct load, the read of a topic, and deletes that add an index.
    pub(super) long_calls: InFlightCalls,
}

/// Counts the calls to one database that are in flight.
#[derive(Debug, Default)]
pub struct InFlightCalls(AtomicU64);

impl InFlightCalls {
    /// The number of calls in flight.
    pub fn now(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts a call until it ends or is dropped.
    pub(super) async fn during<T>(&self, call: impl Future<Output = T>) -> T {
        struct CallGuard<'a>(&'a AtomicU64);
        impl Drop for CallGuard<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::Relaxed);
            }
        }
        self.0.fetch_add(1, Ordering::Relaxed);
        let _counted = CallGuard(&self.0);
        call.await
    }
}

#[derive(Debug)]
struct TableGauges {
    table: TableName,
    estimated_rows: u64,
    rows: AtomicU64,
    bytes: AtomicU64,
    state: AtomicU8,
}

impl ImportProgress {
    pub(super) fn new(tables: &[TablePair]) -> Self {
        let gauges = |pair: &TablePair| TableGauges {
            table: pair.source.name.clone(),
            estimated_rows: pair.source.estimated_rows,
            rows: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            state: AtomicU8::new(0),
        };
        Self {
            tables: tables.iter().map(gauges).collect(),
            retrying: Mutex::default(),
            log_lines: Mutex::default(),
            reading: InFlightCalls::default(),
            writing: InFlightCalls::default(),
            long_calls: InFlightCalls::default(),
        }
    }

    /// All tables now, in the order of their numbers.
    pub fn read(&self) -> Vec<TableProgress> {
        self.tables
            .iter()
            .map(|t| TableProgress {
                table: t.table.clone(),
                state: match t.state.load(Ordering::Relaxed) {
                    0 => TableState::Waiting,
                    1 => TableState::Running,
                    2 => TableState::Finished,
                    _ => TableState::Failed,
                },
                rows: t.rows.load(Ordering::Relaxed),
                bytes: t.bytes.load(Ordering::Relaxed),
                estimated_rows: t.estimated_rows,
            })
            .collect()
    }

    /// The code, text and fields of the error after which the import tries again, until rows arrive.
    pub fn retrying(&self) -> Option<(ErrorCode, String, ErrorFields)> {
        self.retrying.lock().clone()
    }

    /// Takes the new lines for the project's log. They say how tables are copied, and why.
    pub fn take_log_lines(&self) -> Vec<String> {
        std::mem::take(&mut self.log_lines.lock())
    }

    pub(super) fn log(&self, line: String) {
        let mut lines = self.log_lines.lock();
        if lines.len() < MAX_LOG_LINES {
            lines.push(line);
        }
    }

    pub(super) fn retry(&self, failure: Option<&Failure>) {
        if let Some(failure) = failure {
            tracing::warn!(code = %failure.code(), "import waits and tries again: {failure}");
        }
        *self.retrying.lock() = failure.map(|f| (f.code(), f.text(), f.fields()));
    }

    pub(super) fn set(&self, table: usize, rows: u64, bytes: u64) {
        if let Some(t) = self.tables.get(table) {
            t.rows.store(rows, Ordering::Relaxed);
            t.bytes.store(bytes, Ordering::Relaxed);
        }
    }

    pub(super) fn add(&self, table: usize, rows: u64, bytes: u64) {
        self.retry(None);
        if let Some(t) = self.tables.get(table) {
            t.rows.fetch_add(rows, Ordering::Relaxed);
            t.bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    pub(super) fn enter(&self, table: usize, state: TableState) {
        if let Some(t) = self.tables.get(table) {
            let number = match state {
                TableState::Waiting => 0,
                TableState::Running => 1,
                TableState::Finished => 2,
                TableState::Failed => 3,
            };
            t.state.store(number, Ordering::Relaxed);
        }
    }
}
