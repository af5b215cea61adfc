//! Exponential back-off.

use std::time::Duration;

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
