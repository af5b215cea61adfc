//! Rate limits in rows and bytes per second.

use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Notify, mpsc, oneshot},
    time::{Instant, sleep},
};

use crate::{Failure, ShardSession};

/// A token bucket that refills at a constant rate and holds one second's worth of tokens. A caller may overdraw it, and
/// then waits until the deficit is refilled. Pure: the caller passes the time.
#[derive(Clone, Debug)]
struct TokenBucket {
    rate: f64,
    level: f64,
    at: Duration,
}

impl TokenBucket {
    /// A full bucket.
    fn full(per_second: u64) -> Self {
        let rate = per_second.max(1) as f64;
        Self {
            rate,
            level: rate,
            at: Duration::ZERO,
        }
    }

    /// Takes an amount at a time (since any fixed instant); returns how long to wait before using it.
    fn take(&mut self, amount: u64, now: Duration) -> Duration {
        let passed = now.saturating_sub(self.at).as_secs_f64();
        self.at = self.at.max(now);
        self.level = (self.level + passed * self.rate).min(self.rate) - amount as f64;
        if self.level >= 0.0 {
            Duration::ZERO
        } else {
            Duration::from_secs_f64(-self.level / self.rate)
        }
    }
}

/// The row and byte rate limits, shared by all workers.
#[derive(Debug)]
pub struct Throttle {
    begun: Instant,
    buckets: Mutex<ThrottleBuckets>,
    /// Ends waits under former limits.
    changed: Notify,
    /// On a shard: the way to the coordinator's throttle.
    relay: Option<mpsc::Sender<ThrottleRequest>>,
}

#[derive(Debug, Default)]
struct ThrottleBuckets {
    limits: (Option<u64>, Option<u64>),
    rows: Option<TokenBucket>,
    bytes: Option<TokenBucket>,
}

impl Throttle {
    /// Without limits.
    pub fn unlimited() -> Self {
        Self {
            begun: Instant::now(),
            buckets: Mutex::default(),
            changed: Notify::new(),
            relay: None,
        }
    }

    /// A shard's throttle, which gets each permit from the coordinator's.
    pub fn relayed() -> (Self, ThrottleRelay) {
        let (relay, requests) = mpsc::channel(1);
        (
            Self {
                relay: Some(relay),
                ..Self::unlimited()
            },
            ThrottleRelay(requests),
        )
    }

    /// Changes the limits, and releases the workers that wait under the old ones.
    pub fn set(&self, rows: Option<u64>, bytes: Option<u64>) {
        let mut buckets = self.buckets.lock();
        if buckets.limits == (rows, bytes) {
            return;
        }
        *buckets = ThrottleBuckets {
            limits: (rows, bytes),
            rows: rows.map(TokenBucket::full),
            bytes: bytes.map(TokenBucket::full),
        };
        self.changed.notify_waiters();
    }

    /// Waits until so many rows and bytes fit the limits.
    pub async fn pass(&self, rows: u64, bytes: u64) {
        self.pass_amount(ThrottleAmount {
            rows,
            bytes,
            is_digested: false,
        })
        .await;
    }

    /// Waits until the amount fits the limits.
    pub async fn pass_amount(&self, amount: ThrottleAmount) {
        if let Some(relay) = &self.relay {
            let (permit, permitted) = oneshot::channel();

            if relay.send((amount, permit)).await.is_err() || permitted.await.is_err() {
                // The session has ended, and drops the caller.
                std::future::pending::<()>().await;
            }
            return;
        }
        let changed = self.changed.notified();
        let now = self.begun.elapsed();
        let wait = {
            let mut buckets = self.buckets.lock();
            let by_rows = buckets.rows.as_mut().map(|b| b.take(amount.rows, now));
            let by_bytes = buckets.bytes.as_mut().map(|b| b.take(amount.bytes, now));
            by_rows.max(by_bytes).unwrap_or_default()
        };
        if !wait.is_zero() {
            tokio::select! {
                () = sleep(wait) => {}
                () = changed => {}
            }
        }
    }
}

/// The size of one read or write.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ThrottleAmount {
    /// The number of rows.
    pub rows: u64,
    /// The bytes of those rows.
    pub bytes: u64,
    /// The servers computed checksums, and the bytes are an estimate.
    pub is_digested: bool,
}

type ThrottleRequest = (ThrottleAmount, oneshot::Sender<()>);

/// Carries the requests of a shard's throttle to the coordinator.
#[derive(Debug)]
pub struct ThrottleRelay(mpsc::Receiver<ThrottleRequest>);

impl ThrottleRelay {
    /// Runs `work`. Each of its requests is sent as a `report`, which the coordinator answers with `()`.
    ///
    /// # Errors
    /// Those of the session.
    pub async fn run<T, R: Serialize + Sync>(
        &mut self,
        session: &mut ShardSession,
        work: impl Future<Output = T>,
        report: impl Fn(ThrottleAmount) -> R,
    ) -> Result<T, Failure> {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                done = &mut work => return Ok(done),
                Some((amount, permit)) = self.0.recv() => {
                    session.send(&report(amount)).await?;
                    session.receive::<()>().await?;
                    let _ = permit.send(());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_new_limit_holds_at_once() {
        let throttle = Throttle::unlimited();
        throttle.pass(1_000_000, 1 << 40).await;
        throttle.set(Some(1), None);
        throttle.pass(1, 0).await;
        let begun = Instant::now();
        tokio::join!(throttle.pass(3_600, 0), async {
            sleep(Duration::from_secs(5)).await;
            throttle.set(Some(10), None);
        });
        assert_eq!(begun.elapsed(), Duration::from_secs(5));
        throttle.pass(30, 0).await;
        assert_eq!(begun.elapsed(), Duration::from_secs(7));
        // The same again changes nothing.
        throttle.set(Some(10), None);
        throttle.pass(10, 0).await;
        assert_eq!(begun.elapsed(), Duration::from_secs(8));
    }

    #[test]
    fn the_rate_holds_after_the_first_second() {
        let mut bucket = TokenBucket::full(100);
        let mut now = Duration::ZERO;
        for _ in 0..100 {
            now += bucket.take(30, now);
        }
        // 3000 at 100 per second, less the full bucket at the beginning.
        assert!((now.as_secs_f64() - 29.0).abs() < 0.01, "{now:?}");
        // An idle bucket holds no more than one second.
        now += Duration::from_secs(60);
        assert_eq!(bucket.take(100, now), Duration::ZERO);
        assert_eq!(bucket.take(100, now), Duration::from_secs(1));
    }
}
