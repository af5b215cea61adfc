//! Retries transient import failures with back-off.

use oms_core::Failure;
use tokio::time::{Instant, sleep};

use super::{ImportProgress, RetryPolicy};

/// The retry state of one operation. The retry window starts at its first failure.
pub(super) struct RetryState {
    policy: RetryPolicy,
    running: Option<(Instant, u32)>,
}

impl RetryState {
    pub(super) fn new(policy: &RetryPolicy) -> Self {
        Self {
            policy: policy.clone(),
            running: None,
        }
    }

    /// Resets the state after a success.
    pub(super) fn reset(&mut self) {
        self.running = None;
    }

    /// Waits before the next try, or returns the failure if it must not be retried.
    pub(super) async fn pause(&mut self, failure: Failure, progress: &ImportProgress) -> Result<(), Failure> {
        let (begun, earlier) = self.running.unwrap_or_else(|| (Instant::now(), 0));
        let delay = self.policy.backoff.pause(earlier);
        if !failure.is_transient() || begun.elapsed() >= self.policy.window {
            return Err(failure);
        }
        tracing::warn!(code = %failure.code(), delay_ms = delay.as_millis() as u64, "import waits and tries again: {failure}");
        progress.retry(Some(&failure));
        sleep(delay).await;
        self.running = Some((begun, earlier.saturating_add(1)));
        Ok(())
    }
}
