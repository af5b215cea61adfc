//! Configuration of a full import.

use std::{collections::BTreeSet, time::Duration};

use oms_core::{Backoff, RetryPolicy, TableName};

use super::ImportTuning;

/// The policy for rows that are at the destination before the import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExistingPolicy {
    /// A table that holds rows when its import begins fails with `OMS-IMPORT-0001`.
    Stop,
    /// Rows that are there stay; rows of the source with one of their keys are counted and not
    /// written. Tables without a key cannot do this and behave as with `Stop`.
    Ignore,
}

/// The sizes, limits and policies of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportConfig {
    /// Workers and limits at the beginning; [`super::Importer::tune`] changes them.
    pub tuning: ImportTuning,
    /// Most rows of a chunk.
    pub chunk_rows: u64,
    /// Bytes of rows that a chunk should have; the number of rows follows from those seen.
    pub chunk_bytes: u64,
    /// Bytes that are read at once. Rows in memory are at most two such batches per worker.
    pub batch_bytes: usize,
    /// The policy for rows that the destination already has.
    pub existing: ExistingPolicy,
    /// Whether a table that holds rows is refused when its import begins. Set to false when the user
    /// resumes in spite of `OMS-IMPORT-0001`: keys are then replaced, tables without a key emptied.
    pub check_empty: bool,
    /// Tables that foreign keys change are copied by chunks where the source cannot report the position of a snapshot, instead of
    /// failing.
    pub optional_snapshots: bool,
    /// Conflicting rows of a table above which it fails with `OMS-IMPORT-0004`.
    pub max_conflicts: u64,
    /// Chunks with conflicts that are listed per table.
    pub listed_conflicts: usize,
    /// Whether empty tables are loaded whole, by the destination's direct load.
    pub direct_load: super::DirectLoadPolicy,
    /// The tables that are rebuilt after the import if DDL has changed them. A cascade set of these that meets such DDL ends as
    /// [waiting](super::TableState::Waiting), without a failure, and the caller must have it copied.
    pub rebuildable: BTreeSet<TableName>,
    /// Repetition of transient failures.
    pub retry: RetryPolicy,
}

impl Default for ImportConfig {
    fn default() -> Self {
        Self {
            tuning: ImportTuning::default(),
            chunk_rows: 20_000,
            chunk_bytes: 8 << 20,
            batch_bytes: 1 << 20,
            existing: ExistingPolicy::Stop,
            check_empty: true,
            optional_snapshots: false,
            max_conflicts: 10_000,
            listed_conflicts: 100,
            direct_load: super::DirectLoadPolicy::Off,
            rebuildable: BTreeSet::new(),
            retry: RetryPolicy {
                backoff: Backoff::new(Duration::from_millis(100), Duration::from_secs(10)),
                window: Duration::from_secs(3_600),
            },
        }
    }
}
