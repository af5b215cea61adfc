//! The result of an import.

use std::collections::BTreeMap;

use oms_core::{ChunkRange, Failure, Position, TableName};

/// A chunk in which existing destination rows were kept because they had the keys of imported rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConflictedChunk {
    /// The chunk's keys.
    pub range: ChunkRange,
    /// Rows of the source that were not written.
    pub rows: u64,
}

/// The result for one table.
#[derive(Debug)]
pub struct TableReport {
    /// The source table.
    pub table: TableName,
    /// Rows read, those of earlier runs included.
    pub rows: u64,
    /// The rows' size in bytes.
    pub bytes: u64,
    /// For a table that was read in one snapshot (it has no key, or foreign keys change it): the position of that.
    pub snapshot: Option<Position>,
    /// Rows that were not written because their keys were taken (counted in this run only).
    pub conflicts: u64,
    /// The first chunks with such rows.
    pub conflicted: Vec<ConflictedChunk>,
    /// The failure that left the table incomplete.
    pub failure: Option<Failure>,
}

/// The results of all tables, in the order of their numbers.
#[derive(Debug)]
pub struct ImportReport {
    /// One per table.
    pub tables: Vec<TableReport>,
}

impl ImportReport {
    /// Whether every table is complete.
    pub fn is_complete(&self) -> bool {
        self.tables.iter().all(|t| t.failure.is_none())
    }

    /// Snapshot positions of tables, for [`crate::SyncPlan::skip_until`].
    pub fn snapshots(&self) -> BTreeMap<u32, Position> {
        (0u32..)
            .zip(&self.tables)
            .filter_map(|(number, t)| Some((number, t.snapshot.clone()?)))
            .collect()
    }
}
