//! Tracks the remaining work of an import and assigns tables to workers.

use oms_core::{ChunkEnds, ChunkRange, Failure, Position, TablePair};
use parking_lot::{Mutex, MutexGuard};

use super::{ChunkPlan, ConflictedChunk, ImportReport, TableReport};

/// The scheduling state of an import's tables. Kept across passes.
#[derive(Debug)]
pub(super) struct TableScheduler {
    tables: Mutex<Vec<ScheduledTable>>,
    /// The chunk plan and the finder of chunk bounds, by table; made when a table is first worked on in a pass.
    pub(super) plans: Vec<tokio::sync::Mutex<Option<(ChunkPlan, ChunkEnds)>>>,
}

#[derive(Debug)]
struct ScheduledTable {
    keyed: bool,
    workers: usize,
    /// Nothing is left to take; the last worker on it finishes it.
    taken: bool,
    finished: bool,
    /// The tables that must be copied before this one begins.
    follows: Vec<usize>,
    /// The columns in which chunks may hold only plain ASCII.
    ascii_columns: Vec<usize>,
    target_rows: u64,
    remaining: u64,
    report: TableReport,
}

impl ScheduledTable {
    fn is_copied(&self) -> bool {
        self.finished && self.report.failure.is_none()
    }

    /// Whether one more worker can work on it now.
    fn is_open(&self, all: &[ScheduledTable]) -> bool {
        let is_copied = |table: &usize| all.get(*table).is_none_or(ScheduledTable::is_copied);
        !self.taken && (self.keyed || self.workers == 0) && self.follows.iter().all(is_copied)
    }
}

impl TableScheduler {
    pub(super) fn new(tables: &[TablePair], target_rows: impl Fn(&TablePair) -> u64) -> Self {
        let table = |pair: &TablePair| ScheduledTable {
            keyed: pair.key.is_some(),
            workers: 0,
            taken: false,
            finished: false,
            follows: Vec::new(),
            ascii_columns: Vec::new(),
            target_rows: target_rows(pair),
            remaining: pair.source.estimated_rows,
            report: TableReport {
                table: pair.source.name.clone(),
                rows: 0,
                bytes: 0,
                snapshot: None,
                conflicts: 0,
                conflicted: Vec::new(),
                failure: None,
            },
        };
        Self {
            tables: Mutex::new(tables.iter().map(table).collect()),
            plans: tables.iter().map(|_| tokio::sync::Mutex::new(None)).collect(),
        }
    }

    fn tables(&self) -> MutexGuard<'_, Vec<ScheduledTable>> {
        self.tables.lock()
    }

    /// Before a new pass: nobody works, and all receipts are read again, since the destination may have lost some.
    pub(super) async fn reset(&self) {
        for plan in &self.plans {
            *plan.lock().await = None;
        }
        for table in self.tables().iter_mut() {
            table.workers = 0;
            table.finished = false;
            table.follows.clear();
            table.ascii_columns.clear();
            table.taken = table.report.failure.is_some();
        }
    }

    /// These tables are copied together, by the one worker that picks the first.
    pub(super) fn group(&self, members: &[usize]) {
        let mut tables = self.tables();
        let rows = members.iter().filter_map(|n| tables.get(*n)).map(|t| t.remaining);
        let rows = rows.fold(0, u64::max);
        for (at, number) in members.iter().enumerate() {
            if let Some(table) = tables.get_mut(*number) {
                table.keyed = false;
                table.taken |= at > 0;
                table.remaining = rows;
            }
        }
    }

    /// A table to work on: of those with work left the one with the fewest workers, then the one
    /// with the most rows to come.
    pub(super) fn pick(&self) -> Option<usize> {
        let mut tables = self.tables();
        let (number, _) = tables
            .iter()
            .enumerate()
            .filter(|(_, t)| t.is_open(&tables))
            .min_by_key(|(_, t)| (t.workers, std::cmp::Reverse(t.remaining)))?;
        tables.get_mut(number)?.workers += 1;
        Some(number)
    }

    /// Whether [`TableScheduler::pick`] would find a table now.
    pub(super) fn has_more(&self) -> bool {
        let tables = self.tables();
        tables.iter().any(|t| t.is_open(&tables))
    }

    /// The number of workers that are on a table.
    pub(super) fn workers(&self) -> usize {
        self.tables().iter().map(|t| t.workers).sum()
    }

    /// No chunk of the table is read until these tables are copied.
    pub(super) fn hold(&self, table: usize, follows: &[usize]) {
        if let Some(t) = self.tables().get_mut(table) {
            t.follows = follows.to_vec();
        }
    }

    /// A chunk of the table fails with `OMS-IMPORT-0006` unless these columns are plain ASCII.
    pub(super) fn require_ascii(&self, table: usize, columns: &[usize]) {
        if let Some(t) = self.tables().get_mut(table) {
            t.ascii_columns = columns.to_vec();
        }
    }

    pub(super) fn ascii_columns(&self, table: usize) -> Vec<usize> {
        self.tables()
            .get(table)
            .map(|t| t.ascii_columns.clone())
            .unwrap_or_default()
    }

    /// Whether every chunk of the table is written.
    pub(super) fn is_copied(&self, table: usize) -> bool {
        self.tables().get(table).is_some_and(ScheduledTable::is_copied)
    }

    pub(super) fn has_failed(&self, table: usize) -> bool {
        self.tables()
            .get(table)
            .is_some_and(|t| t.report.failure.is_some())
    }

    /// Marks that all chunks of the table are assigned.
    pub(super) fn exhaust(&self, table: usize) {
        if let Some(t) = self.tables().get_mut(table) {
            t.taken = true;
        }
    }

    /// Removes a worker from the table, and returns whether the table is now finished.
    pub(super) fn leave(&self, table: usize) -> bool {
        let mut tables = self.tables();
        let Some(t) = tables.get_mut(table) else {
            return false;
        };
        t.workers = t.workers.saturating_sub(1);
        if t.taken && t.workers == 0 && !t.finished {
            t.finished = true;
            return t.report.failure.is_none();
        }
        false
    }

    /// Marks the table as failed. Chunks in progress run to their end.
    pub(super) fn fail(&self, table: usize, failure: Failure) {
        if let Some(t) = self.tables().get_mut(table) {
            t.taken = true;
            t.report.failure.get_or_insert(failure);
        }
    }

    /// Restores a table's progress from earlier runs or passes.
    pub(super) fn restore(&self, table: usize, rows: u64, bytes: u64, snapshot: Option<Position>) {
        if let Some(t) = self.tables().get_mut(table) {
            t.report.rows = rows;
            t.report.bytes = bytes;
            t.report.snapshot = snapshot;
            t.remaining = t.remaining.saturating_sub(rows);
        }
    }

    /// The table is complete and was read in this snapshot.
    pub(super) fn set_snapshot(&self, table: usize, snapshot: Position) {
        if let Some(t) = self.tables().get_mut(table) {
            t.report.snapshot = Some(snapshot);
        }
    }

    /// Counts a committed chunk.
    pub(super) fn add(&self, table: usize, rows: u64, bytes: u64) {
        if let Some(t) = self.tables().get_mut(table) {
            t.report.rows += rows;
            t.report.bytes += bytes;
            t.remaining = t.remaining.saturating_sub(rows);
        }
    }

    /// Records a chunk's conflicting rows, and returns the table's total.
    pub(super) fn conflict(&self, table: usize, range: &ChunkRange, rows: u64, listed: usize) -> u64 {
        let mut tables = self.tables();
        let Some(t) = tables.get_mut(table) else {
            return 0;
        };
        t.report.conflicts += rows;
        if t.report.conflicted.len() < listed {
            t.report.conflicted.push(ConflictedChunk {
                range: range.clone(),
                rows,
            });
        }
        t.report.conflicts
    }

    pub(super) fn target_rows(&self, table: usize) -> u64 {
        self.tables().get(table).map_or(1, |t| t.target_rows)
    }

    pub(super) fn set_target_rows(&self, table: usize, rows: u64) {
        if let Some(t) = self.tables().get_mut(table) {
            t.target_rows = rows;
        }
    }

    pub(super) fn into_report(self) -> ImportReport {
        let tables = self.tables.into_inner();
        ImportReport {
            tables: tables.into_iter().map(|t| t.report).collect(),
        }
    }
}
