//! Lowers a component's concurrency when a server has refused its connections.

use std::time::Duration;

use oms_core::Failure;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A run that begins this long after the last refusal has all of its workers again.
const RECOVERY_TIME: Duration = Duration::from_secs(600);

/// The recent runs of a component that have failed at a server's connection limit.
#[derive(Debug, Default)]
pub struct ConnectionLimit(Mutex<Option<Refusals>>);

#[derive(Clone, Copy, Debug)]
struct Refusals {
    count: u32,
    last: Instant,
}

impl ConnectionLimit {
    /// Notes the failure of a run.
    pub(crate) fn note(&self, failure: &Failure) {
        if failure.is_connection_limit() {
            let count = self.recent_refusals().saturating_add(1);
            let last = Instant::now();
            *self.0.lock() = Some(Refusals { count, last });
        }
    }

    /// The workers for the next run. Each refusal halves them, which also leaves connections to the other components.
    pub(crate) fn workers(&self, wanted: usize) -> usize {
        wanted.checked_shr(self.recent_refusals()).unwrap_or(0).max(1)
    }

    fn recent_refusals(&self) -> u32 {
        let recent = self
            .0
            .lock()
            .filter(|refusals| refusals.last.elapsed() < RECOVERY_TIME);
        recent.map_or(0, |refusals| refusals.count)
    }
}

#[cfg(test)]
mod tests {
    use oms_core::codes;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_refusal_halves_the_workers_for_a_while() {
        let limit = ConnectionLimit::default();
        let workers = ["1213", "1226", "53300", "1040", "1203"].map(|code| {
            limit.note(&Failure::new(codes::dst::TRANSIENT, "").with_server_error(code, ""));
            limit.workers(8)
        });
        assert_eq!(workers, [8, 4, 2, 1, 1]);

        tokio::time::advance(RECOVERY_TIME).await;
        assert_eq!(limit.workers(8), 8);
    }
}
