//! Estimates the offset of a server's clock.

use std::time::Duration;

/// The server's clock minus ours, in microseconds. The server has read `server_us` at an unknown time of the round trip that
/// began at our `asked_us`, so this is the smallest offset that fits. A slow answer then does not pass for a wrong clock.
pub(crate) fn clock_offset_us(server_us: i64, asked_us: i64, round_trip: Duration) -> i64 {
    let round_trip_us = i64::try_from(round_trip.as_micros()).unwrap_or(i64::MAX);
    let greatest = server_us.saturating_sub(asked_us);
    let least = greatest.saturating_sub(round_trip_us);
    0.clamp(least, greatest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_offset_beyond_the_round_trip_counts() {
        let round_trip = Duration::from_micros(45);

        for server_us in [1_000, 1_020, 1_045] {
            assert_eq!(clock_offset_us(server_us, 1_000, round_trip), 0);
        }
        assert_eq!(clock_offset_us(1_145, 1_000, round_trip), 100);
        assert_eq!(clock_offset_us(900, 1_000, round_trip), -100);
    }
}
