//! The settings that can be changed while an import runs.

use std::time::Duration;

/// The number of chunks that are copied concurrently; each has a connection to both sides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportWorkers {
    /// A fixed number; at least one.
    Fixed(usize),
    /// As many as make it faster, at most this many, and fewer when a database is overloaded ([`crate::AdaptiveConcurrency`]).
    Auto(usize),
}

/// The limits under which an import works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImportTuning {
    /// Workers.
    pub workers: ImportWorkers,
    /// Rows per second over all workers.
    pub rows_per_second: Option<u64>,
    /// Bytes per second over all workers.
    pub bytes_per_second: Option<u64>,
    /// The maximum lag of the destination's replicas at which a chunk begins. `None`: it is not checked.
    pub replica_lag: Option<Duration>,
}

impl Default for ImportTuning {
    fn default() -> Self {
        Self {
            workers: ImportWorkers::Auto(16),
            rows_per_second: None,
            bytes_per_second: None,
            replica_lag: None,
        }
    }
}

impl ImportTuning {
    /// Most rows and bytes of a chunk: not more than a second's worth, so that a transaction does not stand open while
    /// its worker waits for its turn.
    pub(crate) fn bound_chunk(&self, rows: u64, bytes: u64) -> (u64, u64) {
        let bound = |most: u64, limit: Option<u64>| limit.map_or(most, |limit| most.min(limit.max(1)));
        (
            bound(rows, self.rows_per_second),
            bound(bytes, self.bytes_per_second),
        )
    }
}
