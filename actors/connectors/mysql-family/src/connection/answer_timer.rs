//! Measures how long answers take to arrive and be read, and raises the server's limit when it has cut off a slow one.

use std::time::Duration;

use oms_session::{activity::Activity, limit::SilenceLimit};
use tokio::time::Instant;

/// Times each answer of a connection from its first byte to its last, or to the owner's last read.
///
/// The time before the first byte does not count: the server works then, and its limit does not run.
#[derive(Debug)]
pub(super) struct AnswerTimer {
    activity: Activity,
    /// `None` during a login.
    limit: Option<SilenceLimit>,
    began: Option<Instant>,
    /// When the owner last asked for more of the answer.
    last_read: Option<Instant>,
    /// How long the last answer took. The server may have ended the session meanwhile, which only the next request shows.
    previous: Duration,
}

impl AnswerTimer {
    pub(super) fn new(activity: Activity) -> Self {
        Self {
            activity,
            limit: None,
            began: None,
            last_read: None,
            previous: Duration::ZERO,
        }
    }

    pub(super) fn set_limit(&mut self, limit: SilenceLimit) {
        self.limit = Some(limit);
    }

    /// A request either sends a statement, or reads more of its answer.
    pub(super) fn begin_request(&mut self, sends_statement: bool) {
        if sends_statement {
            self.activity.take_first();
            self.began = None;
            self.last_read = None;
            return;
        }

        let now = Instant::now();
        self.began = self.began.or_else(|| self.activity.take_first()).or(Some(now));
        self.last_read = Some(now);
    }

    pub(super) fn note_answered(&mut self) {
        // A request without an answer, such as closing a statement, does not show that the session lives.
        let Some(took) = self.took() else { return };
        self.previous = took;

        if let Some(limit) = &self.limit {
            limit.note_work(took);
        }
    }

    pub(super) fn note_closed(&mut self) {
        let previous = std::mem::take(&mut self.previous);
        let took = self.took().unwrap_or_default().max(previous);

        if let Some(limit) = self.limit.take() {
            limit.note_interrupted(took);
        }
    }

    fn took(&mut self) -> Option<Duration> {
        let began = self.began.take().or_else(|| self.activity.take_first())?;
        let ended = self.activity.last().max(self.last_read)?;
        Some(ended.saturating_duration_since(began))
    }
}
