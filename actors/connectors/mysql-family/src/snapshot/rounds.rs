//! The polling schedule used while waiting for a server to be quiescent.

use std::time::{Duration, Instant};

/// The time limit for taking a snapshot whose position can be determined.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Polls of a round, of which the last one may be settled by reading the log.
const POLLS_PER_ROUND: u32 = 250;
/// Longest pause between two polls of a round.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(4);

/// Schedules cycles of cheap polls of a server, until one finds it quiescent or the time limit is reached.
///
/// Polls are separated by random pauses, so that they hit every phase of a periodic load. The first cycle is a single
/// poll: if only other tables are busy, the log shows that this poll is sufficient.
#[derive(Debug)]
pub(super) struct PollSchedule {
    started: Instant,
    rounds: u32,
    state: u64,
}

impl PollSchedule {
    /// Begins now. Different connections pause differently.
    pub(super) fn begin(connection: u32) -> Self {
        Self {
            started: Instant::now(),
            rounds: 0,
            state: u64::from(connection),
        }
    }

    /// The number of polls in the next round; `None` when the time is over.
    pub(super) fn next(&mut self) -> Option<u32> {
        if self.started.elapsed() > TIMEOUT {
            return None;
        }
        self.rounds = self.rounds.saturating_add(1);
        Some(if self.rounds == 1 { 1 } else { POLLS_PER_ROUND })
    }

    /// The error message for when [`PollSchedule::next`] returned `None`.
    pub(super) fn failure_text(&self) -> String {
        format!(
            "within {} s, every snapshot met a transaction on these tables that was being committed; pause their \
             writers for some seconds, or add a key",
            self.started.elapsed().as_secs()
        )
    }

    /// Waits between two polls: up to 4 ms, at random.
    pub(super) async fn pause(&mut self) {
        tokio::time::sleep(self.next_pause(MAX_POLL_INTERVAL)).await;
    }

    fn next_pause(&mut self, longest: Duration) -> Duration {
        longest * u32::from(random_byte(&mut self.state)) / 255
    }
}

/// Knuth's MMIX generator: spread over connections and time is all that is asked of it.
pub(super) fn random_byte(state: &mut u64) -> u8 {
    *state = state
        .wrapping_mul(6_364_136_223_846_793_005)
        .wrapping_add(1_442_695_040_888_963_407);
    (*state >> 56) as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_round_is_one_look_and_pauses_are_spread() {
        let mut rounds = PollSchedule::begin(7);
        assert_eq!(
            [rounds.next(), rounds.next(), rounds.next()],
            [Some(1), Some(POLLS_PER_ROUND), Some(POLLS_PER_ROUND)]
        );
        let pauses: Vec<_> = (0..200).map(|_| rounds.next_pause(MAX_POLL_INTERVAL)).collect();
        assert!(pauses.iter().all(|p| *p <= MAX_POLL_INTERVAL));
        let quarter = |n: u32| pauses.iter().filter(|p| **p >= MAX_POLL_INTERVAL * n / 4).count();
        assert!(quarter(3) > 20 && quarter(1) < 180, "{pauses:?}");
    }
}
