//! Gives readers more time at a server that has cut off a slow one.
//!
//! No keepalive can be sent while a result is unread, so a server cannot tell a throttled reader from a lost one.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::silence::IDLE_TIMEOUT;

const LONGEST_TIMEOUT: Duration = Duration::from_secs(86_400);
/// A raised timeout holds for this long after the last slow read.
const RAISED_PERIOD: Duration = Duration::from_secs(600);

static RAISED: Mutex<BTreeMap<String, RaisedTimeout>> = Mutex::new(BTreeMap::new());

struct RaisedTimeout {
    timeout: Duration,
    until: Instant,
}

/// The timeout of the sessions of one kind at one address.
#[derive(Clone, Debug)]
pub struct ReadTimeout(String);

impl ReadTimeout {
    /// Sessions with equal keys share their timeout.
    pub fn new(key: String) -> Self {
        Self(key)
    }

    /// How long the server shall wait for a session that begins now.
    pub fn get(&self) -> Duration {
        let mut raised = RAISED.lock();
        raised.retain(|_, raised| Instant::now() < raised.until);
        raised.get(&self.0).map_or(IDLE_TIMEOUT, |raised| raised.timeout)
    }

    /// Notes that a result took this long to read, and that its session has been closed since.
    pub fn note_cut(&self, took: Duration) {
        if took < IDLE_TIMEOUT {
            return;
        }
        let timeout = (took * 4).max(self.get()).min(LONGEST_TIMEOUT);
        tracing::info!(
            "a result was open for {} s before its connection ended; the server will wait {} s for such readers",
            took.as_secs(),
            timeout.as_secs()
        );

        let until = Instant::now() + timeout + RAISED_PERIOD;
        RAISED
            .lock()
            .insert(self.0.clone(), RaisedTimeout { timeout, until });
    }

    /// Notes that a result took this long to read.
    pub fn note_read(&self, took: Duration) {
        if took >= IDLE_TIMEOUT
            && let Some(raised) = RAISED.lock().get_mut(&self.0)
        {
            raised.until = Instant::now() + raised.timeout + RAISED_PERIOD;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_timeout_is_raised_while_readers_need_it() {
        let timeout = ReadTimeout::new("slow".to_owned());
        let minute = Duration::from_secs(60);
        timeout.note_cut(Duration::from_secs(2));
        timeout.note_read(minute);
        assert_eq!(timeout.get(), IDLE_TIMEOUT);

        timeout.note_cut(minute);
        assert_eq!(ReadTimeout::new("other".to_owned()).get(), IDLE_TIMEOUT);
        for _ in 0..30 {
            advance(minute).await;
            timeout.note_read(minute);
        }
        assert_eq!(timeout.get(), minute * 4);

        advance(minute * 15).await;
        assert_eq!(timeout.get(), IDLE_TIMEOUT);
    }
}
