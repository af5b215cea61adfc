//! Retries with exponential back-off.

use std::time::Duration;

use tokio::time::Instant;

use crate::Failure;

/// Pauses that double from one attempt to the next, up to a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
}

impl Backoff {
    /// Creates a back-off that grows from the first pause to the longest.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest }
    }

    /// The pause that follows so many earlier ones.
    pub fn pause(self, earlier: u32) -> Duration {
        self.first.saturating_mul(1 << earlier.min(31)).min(self.longest)
    }
}

/// When an operation is retried, and when it is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The pauses between attempts.
    pub backoff: Backoff,
    /// The operation is given up when it has failed for this long.
    pub window: Duration,
}

/// Counts the consecutive failures of one operation.
#[derive(Debug)]
pub struct Retry {
    policy: RetryPolicy,
    failures: u32,
    since: Option<Instant>,
}

impl Retry {
    /// An operation that has not failed yet.
    pub fn new(policy: RetryPolicy) -> Self {
        Self {
            policy,
            failures: 0,
            since: None,
        }
    }

    /// An operation that is never given up.
    pub fn forever(backoff: Backoff) -> Self {
        Self::new(RetryPolicy {
            backoff,
            window: Duration::MAX,
        })
    }

    /// Notes that the operation has made progress.
    pub fn reset(&mut self) {
        *self = Self::new(self.policy);
    }

    /// Starts the window again, and keeps the length of the pauses.
    pub fn extend(&mut self) {
        self.since = None;
    }

    /// Counts a failure, and returns the pause before the next attempt. `None`: give up.
    pub fn next_pause(&mut self) -> Option<Duration> {
        let pause = self.policy.backoff.pause(self.failures);
        self.failures = self.failures.saturating_add(1);
        (self.since.get_or_insert_with(Instant::now).elapsed() < self.policy.window).then_some(pause)
    }

    /// Reports a transient failure, and waits until the next attempt is due.
    ///
    /// # Errors
    /// The failure, if it is permanent or the operation is given up.
    pub async fn pause(&mut self, failure: Failure, report: impl FnOnce(&Failure)) -> Result<(), Failure> {
        let Some(pause) = self.next_pause().filter(|_| failure.is_transient()) else {
            return Err(failure);
        };
        report(&failure);
        tokio::time::sleep(pause).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit() {
        let backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(3));
        let pauses = [0, 1, 3, 4, u32::MAX].map(|earlier| backoff.pause(earlier).as_millis());
        assert_eq!(pauses, [200, 400, 1_600, 3_000, 3_000]);
    }
}
