//! Supervises a task that runs beside its component's main work, by the rules that hold for components.

use std::{sync::Arc, time::Duration};

use oms_core::Failure;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    error_streak::ErrorStreak,
    policy::{RestartCounter, RestartDecision, RestartPolicy},
    watchdog::Watchdog,
};
use crate::{Context, Progress};

const WATCHDOG_INTERVAL: Duration = Duration::from_secs(1);

/// Restarts a task after transient errors and stalls, and keeps its errors for the project's health.
pub(crate) struct TaskSupervisor {
    /// The component's context, with the task's own progress.
    pub(crate) context: Context,
    policy: RestartPolicy,
    errors: Mutex<ErrorStreak>,
    restarts: Mutex<RestartCounter>,
    watchdog: Mutex<Watchdog>,
}

impl TaskSupervisor {
    pub(crate) fn new(component: &Context) -> Self {
        let policy = RestartPolicy::default();
        Self {
            context: Context {
                progress: Arc::default(),
                ..component.clone()
            },
            policy,
            errors: Mutex::new(ErrorStreak::new(policy.healthy_after)),
            restarts: Mutex::default(),
            watchdog: Mutex::new(Watchdog::new(policy.stall_limit)),
        }
    }

    /// The task's progress, with the error that it is retrying.
    pub(crate) fn progress(&self) -> Progress {
        let (mut progress, errors) = (self.context.progress.read().0, self.errors.lock());
        if progress.retrying.is_none() {
            (progress.retrying, progress.retried_at_ms) =
                (errors.retrying(&progress), errors.retried_at_ms(&progress));
        }
        progress
    }

    /// Runs one attempt. `None`: it has failed, and the next one is due.
    ///
    /// # Errors
    /// An error that is not transient, or the last one when the task is given up.
    pub(crate) async fn attempt<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<Option<T>, Failure> {
        let (context, began) = (&self.context, Instant::now());
        self.errors.lock().begin_run(context.progress.read().0);
        let unknown_errors = self.restarts.lock().unknown_errors.clone();
        let ended = tokio::select! {
            ended = unknown_errors.scope(work) => ended,
            stall = self.stalled() => Err(stall),
        };
        context.progress.update(|p| (p.work, p.retrying) = (None, None));
        let failure = match ended {
            Err(failure) if unknown_errors.sync_scope(|| failure.is_transient()) => failure,
            ended => return ended.map(Some),
        };
        context.connection_limit.note(&failure);
        let progress = context.progress.read().0;
        self.errors
            .lock()
            .note(&failure, &progress, context.clock.now_ms());
        let RestartDecision::Restart(pause) =
            self.restarts
                .lock()
                .decide(&self.policy, began, &progress, &failure)
        else {
            return Err(failure);
        };
        context
            .log
            .warn(format!("the copy of single tables is tried again: {failure}"));
        tokio::time::sleep(pause).await;
        Ok(None)
    }

    async fn stalled(&self) -> Failure {
        loop {
            if let Some(stall) = self.watchdog.lock().check(self.context.progress.read().0.work) {
                return stall;
            }
            tokio::time::sleep(WATCHDOG_INTERVAL).await;
        }
    }
}
