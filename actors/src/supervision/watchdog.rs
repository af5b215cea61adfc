//! Detects a stalled run: one that has work but makes no progress.

use std::time::Duration;

use oms_core::{Failure, codes};
use tokio::time::Instant;

/// Watches [`Progress::work`](crate::Progress::work).
#[derive(Debug)]
pub(super) struct Watchdog {
    limit: Duration,
    /// The last value, and since when it stands.
    seen: Option<(u64, Instant)>,
}

impl Watchdog {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, seen: None }
    }

    /// The error of a run that has stalled. The next run gets twice as long, so a step that is only slow ends at last.
    pub(super) fn check(&mut self, work: Option<u64>) -> Option<Failure> {
        match (work, self.seen) {
            (Some(work), Some((seen, since))) if work == seen => {
                if since.elapsed() < self.limit {
                    return None;
                }
                let detail = format!("it had work and made no progress for {} s", self.limit.as_secs());
                *self = Self::new(self.limit.saturating_mul(2));
                Some(Failure::new(codes::apply::STALLED, detail))
            }
            _ => {
                self.seen = work.map(|work| (work, Instant::now()));
                None
            }
        }
    }
}
