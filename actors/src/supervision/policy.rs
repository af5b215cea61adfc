//! The restart policy: when to restart a failed component, and when to give up.

use std::time::Duration;

use oms_core::{Backoff, ComponentKind, ErrorCode, Failure, Retry, RetryPolicy, UnknownErrors, codes};
use tokio::time::Instant;

use crate::Progress;

/// A crashed component never stands still for a second.
const MAX_PAUSE_AFTER_CRASH: Duration = Duration::from_millis(800);

/// A refused login is retried this often and this long: slowly, because servers may lock an account after failed logins.
const LOGIN_PAUSE: Duration = Duration::from_secs(30);
const LOGIN_WINDOW: Duration = Duration::from_secs(600);

/// Whether a database has refused the account, as between the change of its password and that of the data source.
pub(super) fn is_refused_login(failure: &Failure) -> bool {
    let is_denied = [codes::src::ACCESS_DENIED, codes::dst::ACCESS_DENIED].contains(&failure.code());
    // The numbers of the MySQL family and PostgreSQL for a wrong password.
    is_denied && (failure.is_server_error(1045) || failure.is_server_error("28P01"))
}

/// The back-off and the limits for restarting a component.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestartPolicy {
    /// The pauses after errors in a row.
    pub backoff: Backoff,
    /// Give up when errors have followed each other for this long.
    pub window: Duration,
    /// A run that lasted this long is healthy even without progress, and resets all counts. Longer than an attempt to connect
    /// takes to fail.
    pub healthy_after: Duration,
    /// Give up after this many crashes (panics) in a row.
    pub crashes: u32,
    /// Restart a component that has had work and no progress for this long. Doubles with each such restart.
    pub stall_limit: Duration,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            backoff: Backoff::new(Duration::from_millis(200), Duration::from_secs(3)),
            window: Duration::from_secs(3_600),
            healthy_after: Duration::from_secs(20),
            crashes: 5,
            stall_limit: Duration::from_secs(600),
        }
    }
}

impl RestartPolicy {
    fn retry(&self) -> Retry {
        Retry::new(RetryPolicy {
            backoff: self.backoff,
            window: self.window,
        })
    }
}

/// The action to take after a failed run.
#[derive(Debug)]
pub(super) enum RestartDecision {
    /// Another run after this pause.
    Restart(Duration),
    /// The component fails with this error.
    GiveUp(ErrorCode, String),
}

/// Counts the consecutive failed runs of one component.
#[derive(Debug, Default)]
pub(super) struct RestartCounter {
    retry: Option<Retry>,
    crashes: u32,
    /// The scope of the component's runs.
    pub(super) unknown_errors: UnknownErrors,
    furthest: FurthestProgress,
    /// `None` if a refused login is final.
    logins: Option<Retry>,
}

/// The furthest point at which a run has failed. A run that only repeats the work of its predecessor does not pass it.
#[derive(Debug, Default)]
struct FurthestProgress {
    position: String,
    objects: u64,
    rows: u64,
}

impl FurthestProgress {
    /// Returns whether `progress` is further.
    fn advance(&mut self, progress: &Progress) -> bool {
        // Endless work also counts the rows that it reads again.
        let rows = if progress.total_rows > 0 { progress.rows } else { 0 };
        let is_further =
            progress.position != self.position || progress.objects > self.objects || rows > self.rows;

        self.position.clone_from(&progress.position);
        self.objects = self.objects.max(progress.objects);
        self.rows = self.rows.max(rows);
        is_further
    }
}

impl RestartCounter {
    pub(super) fn new(kind: ComponentKind) -> Self {
        // A user waits for the outcome of these two.
        let is_attended = matches!(kind, ComponentKind::Precheck | ComponentKind::Switchover);
        let logins = RetryPolicy {
            backoff: Backoff::new(LOGIN_PAUSE, LOGIN_PAUSE),
            window: LOGIN_WINDOW,
        };
        Self {
            logins: (!is_attended).then(|| Retry::new(logins)),
            ..Self::default()
        }
    }

    /// Decides about a run that began at `began`. A fenced one comes here only if this node is still the owner.
    pub(super) fn decide(
        &mut self,
        policy: &RestartPolicy,
        began: Instant,
        progress: &Progress,
        failure: &Failure,
    ) -> RestartDecision {
        if began.elapsed() >= policy.healthy_after {
            (self.retry, self.crashes) = (None, 0);
            self.logins.iter_mut().for_each(Retry::reset);
        }

        if is_refused_login(failure)
            && let Some(pause) = self.logins.as_mut().and_then(Retry::next_pause)
        {
            return RestartDecision::Restart(pause);
        }

        let has_progressed = self.furthest.advance(progress);
        let is_transient = self.unknown_errors.sync_scope(|| {
            if has_progressed {
                UnknownErrors::note_progress();
            }
            failure.is_transient()
        });

        let code = failure.code();
        let has_crashed = code == codes::apply::CRASHED;
        self.crashes += u32::from(has_crashed);
        if has_crashed && self.crashes >= policy.crashes {
            return RestartDecision::GiveUp(
                code,
                format!("{}; {} times in a row", failure.text(), self.crashes),
            );
        }
        if !(has_crashed || is_transient || failure.is_fenced()) {
            return RestartDecision::GiveUp(code, failure.text());
        }
        let retry = self.retry.get_or_insert_with(|| policy.retry());
        // A statement may run for hours at another site.
        if code == codes::apply::DDL_AWAITED {
            retry.extend();
        }
        match retry.next_pause() {
            Some(pause) if has_crashed => RestartDecision::Restart(pause.min(MAX_PAUSE_AFTER_CRASH)),
            Some(pause) => RestartDecision::Restart(pause),
            None => RestartDecision::GiveUp(
                code,
                format!("{}; gave up after {:?}", failure.text(), policy.window),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pauses that unclassified errors get, of at most 100, if a run ends with so many rows copied.
    async fn pauses(rows_of_run: impl Fn(u64) -> u64) -> Vec<Duration> {
        let mut counter = RestartCounter::default();
        let mut pauses = Vec::new();
        for run in 0..100 {
            let failure = Failure::new(codes::dst::STATEMENT_FAILED, "error 10018").unclassified(true);
            let progress = Progress {
                rows: rows_of_run(run),
                total_rows: 1_000,
                ..Progress::default()
            };
            let decision = counter.decide(&RestartPolicy::default(), Instant::now(), &progress, &failure);
            let RestartDecision::Restart(pause) = decision else {
                break;
            };
            tokio::time::sleep(pause).await;
            pauses.push(pause);
        }
        pauses
    }

    #[tokio::test(start_paused = true)]
    async fn an_unclassified_error_is_retried_for_about_a_minute() {
        assert_eq!(pauses(|_| 0).await.iter().sum::<Duration>().as_secs(), 63);
    }

    #[tokio::test(start_paused = true)]
    async fn progress_resets_the_count_and_repeated_work_does_not() {
        assert_eq!(pauses(|run| run).await.len(), 100);
        assert_eq!(pauses(|run| 500 - run % 2).await.len(), 24);
    }

    async fn seconds_of_retries(kind: ComponentKind, server_error: &str) -> u64 {
        let mut counter = RestartCounter::new(kind);
        let failure = Failure::new(codes::dst::ACCESS_DENIED, "").with_server_error(server_error, "");
        let begun = Instant::now();
        while let RestartDecision::Restart(pause) = counter.decide(
            &RestartPolicy::default(),
            Instant::now(),
            &Progress::default(),
            &failure,
        ) {
            assert_eq!(pause, LOGIN_PAUSE);
            tokio::time::sleep(pause).await;
        }
        begun.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_wrong_password_is_retried_slowly_for_ten_minutes() {
        assert_eq!(seconds_of_retries(ComponentKind::IncrSync, "1045").await, 600);
        assert_eq!(seconds_of_retries(ComponentKind::Store, "28P01").await, 600);
        assert_eq!(seconds_of_retries(ComponentKind::Switchover, "1045").await, 0);
        assert_eq!(seconds_of_retries(ComponentKind::IncrSync, "3118").await, 0);
    }
}
