//! Raises a limit on silence that has ended long work, so that the retry does not meet the same limit.
//!
//! After a limit has ended work that had lasted some time, it is four times that time. Short work raises nothing: it gets
//! through between two outages, and a dead connection is still noticed early.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::silence::idle_timeout;

const FACTOR: u32 = 4;
const LONGEST_SERVER_LIMIT: Duration = Duration::from_secs(86_400);
/// A raised limit holds for this long beyond the time that it gives the work.
const RAISED_PERIOD: Duration = Duration::from_secs(600);

static RAISED: Mutex<BTreeMap<String, RaisedLimit>> = Mutex::new(BTreeMap::new());

struct RaisedLimit {
    limit: Duration,
    until: Instant,
}

/// How long one kind of connection to one address may be silent. Limits with equal keys are raised together.
#[derive(Clone, Debug)]
pub struct SilenceLimit {
    key: String,
    initial: Duration,
    longest: Duration,
}

impl SilenceLimit {
    /// How long the server waits for a session. No keepalive can be sent while a result is unread or on its way, so the server
    /// cannot tell a slow reader from a lost one.
    pub fn of_server(key: String) -> Self {
        Self {
            key,
            initial: idle_timeout(),
            longest: LONGEST_SERVER_LIMIT,
        }
    }

    /// How long omsnode waits for a server. It grows only to [`idle_timeout`], after which a server has ended its sessions.
    pub fn of_client(key: String, initial: Duration) -> Self {
        Self {
            key,
            initial,
            longest: idle_timeout().max(initial),
        }
    }

    /// The present limit.
    pub fn get(&self) -> Duration {
        self.raised().unwrap_or(self.initial)
    }

    /// The present limit, if it is raised.
    pub fn raised(&self) -> Option<Duration> {
        let mut raised = RAISED.lock();
        raised.retain(|_, raised| Instant::now() < raised.until);
        raised.get(&self.key).map(|raised| raised.limit)
    }

    /// Notes that a connection has ended during work that had lasted this long.
    pub fn note_interrupted(&self, worked: Duration) {
        if worked < self.initial {
            return;
        }

        let allowance = worked.saturating_mul(FACTOR).min(LONGEST_SERVER_LIMIT);
        let limit = allowance.max(self.get()).min(self.longest);
        tracing::info!(
            "a connection ended after {} s of work; such connections may now be silent for {} s",
            worked.as_secs(),
            limit.as_secs()
        );

        let until = Instant::now() + allowance.max(limit) + RAISED_PERIOD;
        RAISED
            .lock()
            .insert(self.key.clone(), RaisedLimit { limit, until });
    }

    /// Notes that work has lasted this long, which keeps the limit raised if it needed that.
    pub fn note_work(&self, worked: Duration) {
        if worked >= self.initial
            && let Some(raised) = RAISED.lock().get_mut(&self.key)
        {
            raised.until = raised.until.max(Instant::now() + raised.limit + RAISED_PERIOD);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_servers_limit_is_raised_while_readers_need_it() {
        let limit = SilenceLimit::of_server("slow".to_owned());
        limit.note_interrupted(Duration::from_secs(2));
        limit.note_work(MINUTE);
        assert_eq!(limit.get(), idle_timeout());

        limit.note_interrupted(MINUTE);
        assert_eq!(SilenceLimit::of_server("other".to_owned()).get(), idle_timeout());
        for _ in 0..30 {
            advance(MINUTE).await;
            limit.note_work(MINUTE);
        }
        assert_eq!(limit.get(), MINUTE * 4);

        advance(MINUTE * 15).await;
        assert_eq!(limit.get(), idle_timeout());
    }

    #[tokio::test(start_paused = true)]
    async fn a_clients_limit_stays_under_a_minute_and_outlasts_the_retry() {
        let initial = Duration::from_secs(5);
        let limit = SilenceLimit::of_client("log".to_owned(), initial);
        limit.note_interrupted(MINUTE * 60);

        advance(MINUTE * 200).await;
        assert_eq!(limit.get(), idle_timeout());

        advance(MINUTE * 60).await;
        assert_eq!(limit.get(), initial);
    }
}
