//! Tells what has happened during a command from what was history when it began.

use std::{
    sync::atomic::{AtomicI64, Ordering},
    time::Instant,
};

/// The time up to which a command has nothing to report, on the daemon's clock, which may differ from ours.
#[derive(Debug)]
pub(crate) struct History {
    command_began: Instant,
    /// The time of the latest snapshot that the command has shown; 0 before the first.
    shown_until_ms: AtomicI64,
}

impl History {
    pub(super) fn new() -> Self {
        Self {
            command_began: Instant::now(),
            shown_until_ms: AtomicI64::new(0),
        }
    }

    /// Notes that a snapshot of this time is shown. Returns the time of the one before, or else that of the command's start.
    pub(crate) fn advance(&self, now_ms: i64) -> i64 {
        let elapsed_ms = i64::try_from(self.command_began.elapsed().as_millis()).unwrap_or(i64::MAX);

        match self.shown_until_ms.swap(now_ms, Ordering::Relaxed) {
            0 => now_ms.saturating_sub(elapsed_ms),
            shown_until_ms => shown_until_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_ends_at_the_start_of_the_command_and_then_at_what_it_has_shown() {
        let history = History::new();

        assert!((1..=600_000).contains(&history.advance(600_000)));
        assert_eq!(history.advance(900_000), 600_000);
    }
}
