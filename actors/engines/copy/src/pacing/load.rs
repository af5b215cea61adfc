//! Throughput, latency and error measurements that import workers report for adaptive concurrency.

use std::{
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
    time::Duration,
};

/// The workers' measurements and the current concurrency level. Read and written without locks.
#[derive(Debug, Default)]
pub(crate) struct WorkerLoad {
    /// Workers with this number and higher ones leave after their chunk.
    pub(crate) level: AtomicUsize,
    /// Bytes that were written, plus an overhead for each row.
    pub(crate) done: AtomicU64,
    /// Transient failures.
    pub(crate) troubles: AtomicU64,
    /// The longest time that a batch took since the last sample, in microseconds.
    pub(crate) slowest_us: AtomicU64,
}

/// The cost of a row in addition to its bytes.
const ROW_OVERHEAD_BYTES: u64 = 64;

impl WorkerLoad {
    pub(crate) fn record_write(&self, rows: u64, bytes: u64, took: Duration) {
        self.done
            .fetch_add(bytes + rows * ROW_OVERHEAD_BYTES, Ordering::Relaxed);
        let took = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.slowest_us.fetch_max(took, Ordering::Relaxed);
    }
}
