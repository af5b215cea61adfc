//! Tracks the errors that caused a component's restarts, for monitoring.

use std::{collections::BTreeMap, time::Duration};

use oms_core::{ErrorCode, Failure, codes};
use tokio::time::Instant;

use super::policy::is_refused_login;
use crate::{ErrorStreakSummary, Progress, RetriedError};

/// The errors after which a component was restarted.
#[derive(Debug)]
pub(super) struct ErrorStreak {
    healthy_after: Duration,
    pub(super) count: u64,
    /// With the one that ended the component.
    pub(super) by_code: BTreeMap<&'static str, u64>,
    /// The last of them, in full.
    pub(super) last: Option<String>,
    retrying: Option<RetriedError>,
    /// The wall-clock times of the first and the last of the errors without a recovery between them.
    times_ms: (i64, i64),
    /// For the errors without progress between them: when they began, when the newest came, and which it was.
    lasting: Option<(Instant, Instant, ErrorCode)>,
    /// When the present run began, and from where; none between two runs.
    run: Option<(Instant, Progress)>,
}

impl ErrorStreak {
    pub(super) fn new(healthy_after: Duration) -> Self {
        Self {
            healthy_after,
            count: 0,
            by_code: BTreeMap::new(),
            last: None,
            retrying: None,
            times_ms: (0, 0),
            lasting: None,
            run: None,
        }
    }

    pub(super) fn begin_run(&mut self, progress: Progress) {
        self.run = Some((Instant::now(), progress));
    }

    pub(super) fn count_code(&mut self, code: ErrorCode) {
        *self.by_code.entry(code.as_str()).or_default() += 1;
    }

    /// The run has ended with an error.
    pub(super) fn note(&mut self, error: &Failure, progress: &Progress, now_ms: i64) {
        let first_ms = self.retrying(progress).map_or(now_ms, |_| self.times_ms.0);
        self.times_ms = (first_ms, now_ms);
        if self.has_recovered(progress) {
            self.lasting = None;
        }
        let now = Instant::now();
        self.count += 1;
        self.count_code(error.code());
        self.last = Some(error.to_string());
        self.retrying = Some(error.into());
        self.run = None;
        // A stall moves no component: on another node the watchdog's limit would begin short again.
        // Nor do waiting for DDL and a wrong password, which no other node would end.
        let moves = ![codes::apply::STALLED, codes::apply::DDL_AWAITED].contains(&error.code())
            && !is_refused_login(error);
        self.lasting = moves.then(|| {
            let noticed_late = now.checked_sub(error.lasting()).unwrap_or(now);
            (
                self.lasting.map_or(noticed_late, |(since, ..)| since),
                now,
                error.code(),
            )
        });
    }

    /// The last error, unless the component works again.
    pub(super) fn retrying(&self, progress: &Progress) -> Option<RetriedError> {
        self.retrying.clone().filter(|_| !self.has_recovered(progress))
    }

    /// When the present errors began or, if the component works again, when the last one came.
    pub(super) fn retried_at_ms(&self, progress: &Progress) -> i64 {
        self.retrying(progress)
            .map_or(self.times_ms.1, |_| self.times_ms.0)
    }

    /// How long errors have lasted, unless the component works again. A single error has not lasted unless it says so: only its
    /// repetition shows that.
    pub(super) fn summary(&self, progress: &Progress) -> Option<ErrorStreakSummary> {
        let (since, newest, code) = self.lasting.filter(|_| !self.has_recovered(progress))?;
        Some(ErrorStreakSummary {
            lasting: newest.duration_since(since),
            code,
        })
    }

    /// Whether the present run shows that the component works again. After a stall, time does not while it has work.
    fn has_recovered(&self, progress: &Progress) -> bool {
        let stalled = self
            .retrying
            .as_ref()
            .is_some_and(|r| r.code == codes::apply::STALLED);
        self.run.as_ref().is_some_and(|(began, then)| {
            let moved = progress.rows != then.rows
                || progress.bytes != then.bytes
                || progress.objects != then.objects
                || progress.position != then.position
                || progress.applied != then.applied;
            moved || began.elapsed() >= self.healthy_after && !(stalled && progress.work.is_some())
        })
    }
}
