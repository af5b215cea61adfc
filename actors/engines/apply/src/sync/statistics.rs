//! Per-table counts of committed changes.

use std::{collections::BTreeMap, sync::Arc};

use oms_core::{RowOp, TableName, TablePair};
use parking_lot::{Mutex, MutexGuard};

use super::config::SyncConfig;

/// Committed changes of one table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeCounts {
    /// Rows that came.
    pub inserts: u64,
    /// Rows that changed.
    pub updates: u64,
    /// Rows that went.
    pub deletes: u64,
}

/// Counts of the changes that one component's engines have committed. May be read at any time.
#[derive(Debug, Default)]
pub struct ApplyStatistics {
    /// Names the component in traces.
    pub component: String,
    counted: Mutex<CommittedCounts>,
}

#[derive(Debug, Default)]
struct CommittedCounts {
    commits: u64,
    tables: BTreeMap<TableName, ChangeCounts>,
}

impl ApplyStatistics {
    /// Empty statistics of a component.
    pub fn of(component: String) -> Self {
        Self {
            component,
            ..Self::default()
        }
    }

    fn counted(&self) -> MutexGuard<'_, CommittedCounts> {
        self.counted.lock()
    }

    /// Transactions with rows that were committed at the destination.
    pub fn commits(&self) -> u64 {
        self.counted().commits
    }

    /// The source tables that have had changes.
    pub fn tables(&self) -> BTreeMap<TableName, ChangeCounts> {
        self.counted().tables.clone()
    }
}

/// Counts of the changes in a lane's open transaction.
pub(super) struct UncommittedCounts {
    pub(super) statistics: Arc<ApplyStatistics>,
    tables: Arc<Vec<TablePair>>,
    open: BTreeMap<u32, ChangeCounts>,
}

impl UncommittedCounts {
    pub(super) fn new(statistics: Arc<ApplyStatistics>, tables: Arc<Vec<TablePair>>) -> Self {
        Self {
            statistics,
            tables,
            open: BTreeMap::new(),
        }
    }

    /// An action of a foreign key is not counted: how many rows it changes is not known.
    pub(super) fn add(&mut self, ops: &[RowOp], config: &SyncConfig) {
        for op in ops.iter().filter(|op| !op.cascades || config.resolves_conflicts) {
            let counts = self.open.entry(op.table).or_default();
            match (&op.before, &op.after) {
                (None, _) => counts.inserts += 1,
                (_, None) => counts.deletes += 1,
                _ => counts.updates += 1,
            }
        }
    }

    pub(super) fn roll_back(&mut self) {
        self.open.clear();
    }

    pub(super) fn commit(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let mut counted = self.statistics.counted();
        counted.commits += 1;
        for (table, counts) in std::mem::take(&mut self.open) {
            let Some(pair) = self.tables.get(table as usize) else {
                continue;
            };
            let total = counted.tables.entry(pair.source.name.clone()).or_default();
            total.inserts += counts.inserts;
            total.updates += counts.updates;
            total.deletes += counts.deletes;
        }
    }
}
