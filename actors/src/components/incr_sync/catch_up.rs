//! Decides when incremental synchronization has caught up. No I/O.

use std::time::Duration;

/// Apply that has had no work for this long has reached the end of the change log.
const IDLE_MS: i64 = 1_000;

/// Judges the samples of one apply run.
pub(super) struct CatchUpRule {
    max_lag_ms: i64,
    /// The component's start, if its source is polled.
    polled_since_ms: Option<i64>,
    idle: Option<IdlePeriod>,
}

/// A time without work, at one applied position.
struct IdlePeriod {
    since_ms: i64,
    applied_ms: i64,
}

impl CatchUpRule {
    pub(super) fn new(max_lag: Duration, polled_since_ms: Option<i64>) -> Self {
        Self {
            max_lag_ms: i64::try_from(max_lag.as_millis()).unwrap_or(i64::MAX),
            polled_since_ms,
            idle: None,
        }
    }

    /// Takes a sample, in which the source's changes are applied up to its time `applied_ms`.
    ///
    /// The lag of a polled source is never below the duration of a cycle, which grows with the tables. So it has also caught
    /// up once apply waits for the next cycle, after one that reached the component's start.
    pub(super) fn is_met(&mut self, now_ms: i64, applied_ms: i64, is_busy: bool) -> bool {
        let allowed_until_ms = applied_ms.saturating_add(self.max_lag_ms);
        if now_ms <= allowed_until_ms {
            return true;
        }

        let has_new_cycle = self
            .polled_since_ms
            .is_some_and(|start| start <= allowed_until_ms);
        if is_busy || !has_new_cycle {
            self.idle = None;
            return false;
        }

        self.idle.take_if(|idle| idle.applied_ms != applied_ms);
        let idle = self.idle.get_or_insert(IdlePeriod {
            since_ms: now_ms,
            applied_ms,
        });
        now_ms.saturating_sub(idle.since_ms) >= IDLE_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The time of the first sample that has caught up. A sample is its time and the applied time in seconds, and whether apply is busy.
    fn caught_up_at(polled_since_ms: Option<i64>, samples: &[(i64, i64, bool)]) -> Option<i64> {
        let mut rule = CatchUpRule::new(Duration::from_secs(10), polled_since_ms);
        let first = samples
            .iter()
            .find(|(now, applied, is_busy)| rule.is_met(now * 1_000, applied * 1_000, *is_busy));
        first.map(|sample| sample.0)
    }

    #[test]
    fn only_a_polled_source_catches_up_above_the_allowed_lag() {
        let samples = [(124, 100, false), (125, 100, false), (140, 130, true)];

        assert_eq!(caught_up_at(Some(100_000), &samples), Some(125));
        assert_eq!(caught_up_at(None, &samples), Some(140));
    }

    #[test]
    fn an_old_cycle_or_a_backlog_has_not_caught_up() {
        let old_cycle = [(101, 50, false), (200, 50, false)];
        let backlog = [(900, 100, false), (902, 160, false), (904, 220, false)];
        let large_cycle = [(900, 100, false), (902, 100, true), (904, 100, false)];

        for samples in [&old_cycle[..], &backlog, &large_cycle] {
            assert_eq!(caught_up_at(Some(100_000), samples), None, "{samples:?}");
        }
    }
}
