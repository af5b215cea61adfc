//! Tracks the remaining work of an import and assigns tables to workers.

use std::{cmp::Reverse, collections::BTreeSet};

use oms_core::{ChunkEnds, ChunkRange, Failure, Position, TablePair};
use parking_lot::{Mutex, MutexGuard};

use super::{ChunkPlan, ConflictedChunk, ImportReport, TableReport};

/// The scheduling state of an import's tables. Kept across passes.
#[derive(Debug)]
pub(super) struct TableScheduler {
    tables: Mutex<TableQueue>,
    /// The chunk plan and the finder of chunk bounds, by table; made when a table is first worked on in a pass.
    pub(super) plans: Vec<tokio::sync::Mutex<Option<(ChunkPlan, ChunkEnds)>>>,
}

#[derive(Debug)]
struct ScheduledTable {
    /// Whether the table is copied in chunks, which several workers can do at once.
    keyed: bool,
    /// Whether a pass has given the table to a copy in one snapshot. Later passes keep that.
    is_grouped: bool,
    workers: usize,
    /// Nothing is left to take; the last worker on it finishes it.
    taken: bool,
    finished: bool,
    /// The tables that must still be copied before this one begins.
    follows: BTreeSet<usize>,
    /// The tables that wait for this one.
    followers: Vec<usize>,
    /// The columns in which chunks may hold only plain ASCII.
    ascii_columns: Vec<usize>,
    /// The rows that the next chunk should have.
    target_rows: u64,
    /// The estimated rows that are not copied yet.
    remaining: u64,
    report: TableReport,
}

impl ScheduledTable {
    fn new(pair: &TablePair, target_rows: u64) -> Self {
        Self {
            keyed: pair.key.is_some(),
            is_grouped: false,
            workers: 0,
            taken: false,
            finished: false,
            follows: BTreeSet::new(),
            followers: Vec::new(),
            ascii_columns: Vec::new(),
            target_rows,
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
        }
    }

    fn is_copied(&self) -> bool {
        self.finished && self.report.failure.is_none()
    }

    /// `None` unless one more worker can work on it now.
    fn priority(&self) -> Option<TablePriority> {
        let is_open = !self.taken && (self.keyed || self.workers == 0) && self.follows.is_empty();
        if !is_open {
            return None;
        }
        Some((self.workers, Reverse(self.remaining)))
    }

    /// Removes a worker. If that completes the table without a failure, returns the tables that waited for it.
    fn remove_worker(&mut self) -> Option<Vec<usize>> {
        self.workers = self.workers.saturating_sub(1);
        let was_last = self.taken && self.workers == 0 && !self.finished;
        if !was_last {
            return None;
        }

        self.finished = true;
        if self.report.failure.is_some() {
            return None;
        }
        Some(std::mem::take(&mut self.followers))
    }
}

/// A table's workers and remaining rows. The table with the smallest value is picked first.
type TablePriority = (usize, Reverse<u64>);

/// The tables, with an index of the open ones, so that assigning a chunk does not scan every table.
#[derive(Debug)]
struct TableQueue {
    all: Vec<ScheduledTable>,
    open: BTreeSet<(TablePriority, usize)>,
    workers: usize,
}

impl TableQueue {
    fn new(all: Vec<ScheduledTable>) -> Self {
        let mut open = BTreeSet::new();
        for (number, table) in all.iter().enumerate() {
            if let Some(priority) = table.priority() {
                open.insert((priority, number));
            }
        }

        Self {
            all,
            open,
            workers: 0,
        }
    }

    fn get(&self, number: usize) -> Option<&ScheduledTable> {
        self.all.get(number)
    }

    /// Changes a table and its place in the index.
    fn update<R>(&mut self, number: usize, change: impl FnOnce(&mut ScheduledTable) -> R) -> Option<R> {
        let table = self.all.get_mut(number)?;
        if let Some(priority) = table.priority() {
            self.open.remove(&(priority, number));
        }
        self.workers -= table.workers;

        let result = change(table);

        self.workers += table.workers;
        if let Some(priority) = table.priority() {
            self.open.insert((priority, number));
        }
        Some(result)
    }
}

impl TableScheduler {
    pub(super) fn new(tables: &[TablePair], target_rows: impl Fn(&TablePair) -> u64) -> Self {
        let scheduled = tables
            .iter()
            .map(|pair| ScheduledTable::new(pair, target_rows(pair)))
            .collect();
        Self {
            tables: Mutex::new(TableQueue::new(scheduled)),
            plans: tables.iter().map(|_| tokio::sync::Mutex::new(None)).collect(),
        }
    }

    fn tables(&self) -> MutexGuard<'_, TableQueue> {
        self.tables.lock()
    }

    /// Prepares a new pass. The chunk checkpoints will be read again, since the destination may have lost some.
    pub(super) async fn reset(&self) {
        for plan in &self.plans {
            *plan.lock().await = None;
        }

        let mut tables = self.tables();
        let mut all = std::mem::take(&mut tables.all);
        for table in &mut all {
            table.workers = 0;
            table.finished = false;
            table.follows.clear();
            table.followers.clear();
            table.ascii_columns.clear();
            table.taken = table.report.failure.is_some();
        }
        *tables = TableQueue::new(all);
    }

    /// Makes one worker copy these tables together: the worker that picks the first of them.
    pub(super) fn group(&self, members: &[usize]) {
        let mut tables = self.tables();
        let most_rows = members
            .iter()
            .filter_map(|number| tables.get(*number))
            .map(|table| table.remaining)
            .max()
            .unwrap_or(0);

        for (index, number) in members.iter().enumerate() {
            tables.update(*number, |table| {
                table.keyed = false;
                table.is_grouped = true;
                table.remaining = most_rows;
                if index > 0 {
                    table.taken = true;
                }
            });
        }
    }

    /// Whether this or an earlier pass has called [`Self::group`] for the table.
    pub(super) fn is_grouped(&self, table: usize) -> bool {
        self.tables().get(table).is_some_and(|table| table.is_grouped)
    }

    /// Assigns a worker to the open table with the fewest workers. Among equals, the one with the most remaining
    /// rows is picked.
    pub(super) fn pick(&self) -> Option<usize> {
        let mut tables = self.tables();
        let (_, number) = *tables.open.first()?;
        tables.update(number, |t| t.workers += 1);
        Some(number)
    }

    /// Whether [`TableScheduler::pick`] would find a table now.
    pub(super) fn has_more(&self) -> bool {
        !self.tables().open.is_empty()
    }

    /// The number of workers that are on a table.
    pub(super) fn workers(&self) -> usize {
        self.tables().workers
    }

    /// No chunk of the table is read until these tables are copied. Call it before the workers start.
    pub(super) fn hold(&self, table: usize, follows: &[usize]) {
        let mut tables = self.tables();
        for &parent in follows {
            if tables.update(parent, |t| t.followers.push(table)).is_some() {
                tables.update(table, |t| t.follows.insert(parent));
            }
        }
    }

    /// A chunk of the table fails with `OMS-IMPORT-0006` unless these columns are plain ASCII.
    pub(super) fn require_ascii(&self, table: usize, columns: &[usize]) {
        self.tables()
            .update(table, |t| t.ascii_columns = columns.to_vec());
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
        self.tables().update(table, |t| t.taken = true);
    }

    /// Removes a worker from the table, and returns whether the table is now finished.
    pub(super) fn leave(&self, table: usize) -> bool {
        let mut tables = self.tables();
        let released = tables.update(table, ScheduledTable::remove_worker);
        let Some(followers) = released.flatten() else {
            return false;
        };

        for follower in followers {
            tables.update(follower, |t| t.follows.remove(&table));
        }
        true
    }

    /// Marks the table as failed. Chunks in progress run to their end.
    pub(super) fn fail(&self, table: usize, failure: Failure) {
        self.tables().update(table, |t| {
            t.taken = true;
            t.report.failure.get_or_insert(failure);
        });
    }

    /// Restores a table's progress from earlier runs or passes.
    pub(super) fn restore(&self, table: usize, rows: u64, bytes: u64, snapshot: Option<Position>) {
        self.tables().update(table, |t| {
            t.report.rows = rows;
            t.report.bytes = bytes;
            t.report.snapshot = snapshot;
            t.remaining = t.remaining.saturating_sub(rows);
        });
    }

    /// Records the snapshot in which a complete table was read.
    pub(super) fn set_snapshot(&self, table: usize, snapshot: Position) {
        self.tables()
            .update(table, |t| t.report.snapshot = Some(snapshot));
    }

    /// Counts a committed chunk.
    pub(super) fn add(&self, table: usize, rows: u64, bytes: u64) {
        self.tables().update(table, |t| {
            t.report.rows += rows;
            t.report.bytes += bytes;
            t.remaining = t.remaining.saturating_sub(rows);
        });
    }

    /// Records a chunk's conflicting rows, and returns the table's total.
    pub(super) fn conflict(&self, table: usize, range: &ChunkRange, rows: u64, listed: usize) -> u64 {
        let mut tables = self.tables();
        let Some(scheduled) = tables.all.get_mut(table) else {
            return 0;
        };

        let report = &mut scheduled.report;
        report.conflicts += rows;
        if report.conflicted.len() < listed {
            report.conflicted.push(ConflictedChunk {
                range: range.clone(),
                rows,
            });
        }
        report.conflicts
    }

    pub(super) fn target_rows(&self, table: usize) -> u64 {
        self.tables().get(table).map_or(1, |t| t.target_rows)
    }

    pub(super) fn set_target_rows(&self, table: usize, rows: u64) {
        self.tables().update(table, |t| t.target_rows = rows);
    }

    pub(super) fn into_report(self) -> ImportReport {
        let tables = self.tables.into_inner().all;
        ImportReport {
            tables: tables.into_iter().map(|t| t.report).collect(),
        }
    }
}
