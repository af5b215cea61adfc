//! Throttles reads to a rate limit shared by all workers.

use std::time::Duration;

use oms_core::ProgressCounters;
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};

use super::relay::{ReadAmount, ThrottleRequest, await_permit};
use crate::{ReadRateLimit, VerifyProgress};

/// Counts the rows and bytes read, and delays readers that exceed the rate limit.
#[derive(Debug)]
pub struct ReadThrottle {
    pacing: ReadRateLimit,
    /// When what was read so far is paid for.
    free_at: Mutex<Option<Instant>>,
    /// In a shard: leads to the coordinator's throttle, which replaces `pacing`.
    relay: Option<mpsc::Sender<ThrottleRequest>>,
    progress: std::sync::Arc<VerifyProgress>,
}

impl ReadThrottle {
    /// A throttle that counts into `progress`.
    pub fn new(pacing: ReadRateLimit, progress: std::sync::Arc<VerifyProgress>) -> Self {
        Self {
            pacing,
            free_at: Mutex::new(None),
            relay: None,
            progress,
        }
    }

    /// A shard's throttle, which asks for a permit after each read.
    pub(crate) fn relayed(relay: mpsc::Sender<ThrottleRequest>) -> Self {
        Self {
            relay: Some(relay),
            ..Self::new(ReadRateLimit::default(), std::sync::Arc::default())
        }
    }

    /// Counts a shard's read and waits until it fits the rate.
    pub(crate) async fn pass_relayed(&self, amount: ReadAmount) {
        match amount.is_digested {
            true => self.digested(amount.rows, amount.bytes).await,
            false => self.took(amount.rows, amount.bytes).await,
        }
    }

    fn counters(&self) -> &ProgressCounters {
        &self.progress.counters
    }

    /// Counts a chunk that was compared.
    pub(crate) fn count_chunk(&self) {
        self.counters().add_transactions(1);
    }

    /// Counts a batch and waits until it fits the rate.
    pub async fn took(&self, rows: u64, bytes: u64) {
        self.counters().add_rows(rows, bytes);
        self.wait(rows, bytes, false).await;
    }

    /// Counts rows that servers digested and waits until they, with about these bytes, fit the rate. The bytes are
    /// no bytes read: they never left the servers.
    pub(crate) async fn digested(&self, rows: u64, bytes: u64) {
        self.counters().add_rows(rows, 0);
        self.wait(rows, bytes, true).await;
    }

    async fn wait(&self, rows: u64, bytes: u64, is_digested: bool) {
        if let Some(relay) = &self.relay {
            let amount = ReadAmount {
                rows,
                bytes,
                is_digested,
            };
            return Box::pin(await_permit(relay, amount)).await;
        }
        let cost = |amount: u64, rate: Option<u64>| match rate {
            Some(rate) => Duration::from_secs_f64(amount as f64 / rate.max(1) as f64),
            None => Duration::ZERO,
        };
        let cost = cost(rows, self.pacing.rows_per_second).max(cost(bytes, self.pacing.bytes_per_second));
        if cost.is_zero() {
            return;
        }
        let until = {
            let mut free_at = self.free_at.lock();
            let now = Instant::now();
            let until = free_at.map_or(now, |at| at.max(now)) + cost;
            *free_at = Some(until);
            until
        };
        sleep_until(until).await;
    }
}
