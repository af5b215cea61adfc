//! Counts and throttles the reads of a comparison.

use std::sync::Arc;

use futures::FutureExt as _;
use oms_core::{ProgressCounters, Throttle, ThrottleAmount};
use parking_lot::Mutex;

use crate::{ReadRateLimit, VerifyOptions, VerifyProgress};

/// A rate limit makes no chunk smaller than this, because each costs statements and a checkpoint.
const MIN_LIMITED_CHUNK_ROWS: u64 = 1_000;

/// A [`Throttle`] that counts into a verification's progress.
#[derive(Debug)]
pub struct ReadThrottle {
    throttle: Throttle,
    limit: Mutex<ReadRateLimit>,
    progress: Arc<VerifyProgress>,
}

impl From<Throttle> for ReadThrottle {
    fn from(throttle: Throttle) -> Self {
        Self {
            throttle,
            limit: Mutex::default(),
            progress: Arc::default(),
        }
    }
}

impl ReadThrottle {
    /// A throttle with these limits.
    pub fn new(limit: ReadRateLimit, progress: Arc<VerifyProgress>) -> Self {
        let new = Self {
            throttle: Throttle::unlimited(),
            limit: Mutex::default(),
            progress,
        };
        new.set(limit);
        // Uses up the first second's allowance, so that short comparisons keep to the rate too.
        new.throttle
            .pass(
                limit.rows_per_second.unwrap_or(0),
                limit.bytes_per_second.unwrap_or(0),
            )
            .now_or_never();
        new
    }

    /// Changes the limits.
    pub fn set(&self, limit: ReadRateLimit) {
        self.throttle.set(limit.rows_per_second, limit.bytes_per_second);
        *self.limit.lock() = limit;
    }

    /// The rows of the next chunk. The workers share one second's allowance, because an interruption loses their open chunks.
    pub(crate) fn chunk_rows(&self, options: &VerifyOptions) -> u64 {
        let allowed = self.limit.lock().rows_per_second.unwrap_or(u64::MAX);
        let share = allowed / options.workers.max(1) as u64;
        share.max(MIN_LIMITED_CHUNK_ROWS).min(options.chunk_rows.max(1))
    }

    /// The rows, bytes and chunks that were read.
    pub fn counters(&self) -> &ProgressCounters {
        &self.progress.counters
    }

    /// Counts a chunk that was compared.
    pub(crate) fn count_chunk(&self) {
        self.counters().add_transactions(1);
    }

    /// Counts a batch and waits until it fits the limits.
    pub async fn took(&self, rows: u64, bytes: u64) {
        self.pass(ThrottleAmount {
            rows,
            bytes,
            is_digested: false,
        })
        .await;
    }

    /// Like [`Self::took`], for rows whose checksums the servers computed.
    pub(crate) async fn digested(&self, rows: u64, bytes: u64) {
        self.pass(ThrottleAmount {
            rows,
            bytes,
            is_digested: true,
        })
        .await;
    }

    pub(crate) async fn pass(&self, amount: ThrottleAmount) {
        // Digested bytes never left the servers.
        self.counters()
            .add_rows(amount.rows, if amount.is_digested { 0 } else { amount.bytes });
        Box::pin(self.throttle.pass_amount(amount)).await;
    }
}
