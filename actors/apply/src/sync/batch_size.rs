//! Adapts the size of the batches that a lane commits.

use std::time::Duration;

use tokio::time::Instant;

use super::SyncConfig;
use crate::OverloadLevel;

/// Where the time is that of the network, smaller batches only get less done.
const LEAST: f64 = 0.125;

/// The size limit of a lane's batches, adjusted to how long they take to write.
#[derive(Debug)]
pub(super) struct BatchSize {
    most_rows: f64,
    most_bytes: f64,
    time: Duration,
    /// Of the most, from [`LEAST`] to 1.
    share: f64,
    unbatched_until: Option<Instant>,
}

impl BatchSize {
    pub(super) fn new(config: &SyncConfig, unbatched_until: Option<Instant>) -> Self {
        Self {
            most_rows: config.batch_rows.max(1) as f64,
            most_bytes: config.batch_bytes.max(1) as f64,
            time: config.batch_time,
            share: 1.0,
            unbatched_until,
        }
    }

    fn share_of(&self, rows: usize, bytes: usize) -> f64 {
        f64::max(rows as f64 / self.most_rows, bytes as f64 / self.most_bytes)
    }

    pub(super) fn is_reached(&self, rows: usize, bytes: usize) -> bool {
        let is_unbatched = self.unbatched_until.is_some_and(|until| Instant::now() < until);
        is_unbatched && rows > 0 || self.share_of(rows, bytes) >= self.share
    }

    /// Shrinks at once to what would have been in time, and grows to at most twice what was.
    pub(super) fn written(&mut self, rows: usize, bytes: usize, took: Duration) {
        let fitting = self.share_of(rows, bytes) * self.time.div_duration_f64(took).min(2.0);
        self.share = if took > self.time {
            self.share.min(fitting).max(LEAST)
        } else {
            self.share.max(fitting).min(1.0)
        };
    }

    /// A source transaction that is larger than any batch may take as much longer.
    pub(super) fn strain(&self, rows: usize, bytes: usize, took: Duration) -> OverloadLevel {
        OverloadLevel::of_batch(took.div_f64(self.share_of(rows, bytes).max(1.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn transactions_are_not_batched_until_the_time_has_passed() {
        let wait = Duration::from_secs(60);
        let size = BatchSize::new(&SyncConfig::default(), Some(Instant::now() + wait));
        assert!(size.is_reached(1, 10) && !size.is_reached(0, 0));
        tokio::time::sleep(wait).await;
        assert!(!size.is_reached(1, 10));
    }
}
