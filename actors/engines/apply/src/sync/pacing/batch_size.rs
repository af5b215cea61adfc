//! Adapts the size of the batches that a lane commits.

use std::time::Duration;

use tokio::time::Instant;

use crate::{OverloadLevel, sync::SyncConfig};

/// Where the time is that of the network, smaller batches only get less done.
const MIN_SCALE: f64 = 0.125;
/// The most by which the rows of a batch grow to make up for a long round trip.
const MAX_SCALE: f64 = 16.0;
/// A batch grows beyond its usual size while it takes less than so many round trips.
const ROUND_TRIPS: u32 = 24;

/// The size limit of a lane's batches, adjusted to how long they take to write.
#[derive(Debug)]
pub(crate) struct BatchSize {
    most_rows: f64,
    most_bytes: f64,
    time: Duration,
    half_window: usize,
    /// The limit as a multiple of the configured size, from [`MIN_SCALE`] to 1; up to [`MAX_SCALE`] at a distant destination.
    share: f64,
    unbatched_until: Option<Instant>,
}

impl BatchSize {
    pub(crate) fn new(config: &SyncConfig, unbatched_until: Option<Instant>) -> Self {
        Self {
            most_rows: config.batch_rows.max(1) as f64,
            most_bytes: config.batch_bytes.max(1) as f64,
            time: config.batch_time,
            half_window: config.window / 2,
            share: 1.0,
            unbatched_until,
        }
    }

    fn share_of(&self, rows: usize, bytes: usize) -> f64 {
        f64::max(rows as f64 / self.most_rows, bytes as f64 / self.most_bytes)
    }

    pub(crate) fn is_reached(&self, rows: usize, bytes: usize) -> bool {
        let is_unbatched = self.unbatched_until.is_some_and(|until| Instant::now() < until);
        // Bytes do not grow: they bound the memory of statements.
        is_unbatched && rows > 0
            || self.share_of(rows, bytes) >= self.share
            || bytes as f64 >= self.most_bytes
    }

    /// Whether a grown batch must end so that the next one can be queued while it is written.
    pub(crate) fn fills_window(&self, rows: usize, transactions: usize) -> bool {
        rows as f64 >= self.most_rows && transactions >= self.half_window
    }

    /// Shrinks at once to what would have been in time, and grows to at most twice what was.
    pub(crate) fn written(&mut self, rows: usize, bytes: usize, took: Duration, delay: Option<Duration>) {
        let most = match delay {
            Some(delay) if took < delay.saturating_mul(ROUND_TRIPS) => MAX_SCALE,
            Some(_) => self.share.max(1.0),
            None => 1.0,
        };
        let fitting = self.share_of(rows, bytes) * self.time.div_duration_f64(took).min(2.0);
        self.share = if took > self.time {
            self.share.min(fitting).max(MIN_SCALE)
        } else {
            self.share.max(fitting).min(most)
        };
    }

    /// A source transaction that is larger than any batch may take as much longer.
    pub(crate) fn strain(&self, rows: usize, bytes: usize, took: Duration) -> OverloadLevel {
        OverloadLevel::of_batch(took.div_f64(self.share_of(rows, bytes).max(1.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_grow_until_the_round_trip_is_little_beside_them() {
        // The rows of the tenth full batch, at 10 µs a row.
        let rows_at = |delay_ms: Option<u64>| {
            let delay = delay_ms.map(Duration::from_millis);
            let mut size = BatchSize::new(&SyncConfig::default(), None);
            let mut rows = 0;
            for _ in 0..10 {
                rows = (1..=20_000).find(|rows| size.is_reached(*rows, 0)).unwrap();
                let took = Duration::from_micros(10 * rows as u64) + delay.unwrap_or_default();
                size.written(rows, 0, took, delay);
            }
            assert!(size.is_reached(1, 4 << 20), "bytes do not grow");
            assert!(size.fills_window(1_000, 2_048) && !size.fills_window(999, 2_048));
            rows
        };
        assert_eq!([None, Some(2), Some(30)].map(rows_at), [1_000, 8_000, 16_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn transactions_are_not_batched_until_the_time_has_passed() {
        let wait = Duration::from_secs(60);
        let size = BatchSize::new(&SyncConfig::default(), Some(Instant::now() + wait));
        assert!(size.is_reached(1, 10) && !size.is_reached(0, 0));
        tokio::time::sleep(wait).await;
        assert!(!size.is_reached(1, 10));
    }
}
