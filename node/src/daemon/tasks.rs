//! Supervision of the node's background tasks.

use std::{panic::AssertUnwindSafe, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use oms_core::{Failure, codes};
use tokio::time::{Instant, sleep};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::ending::FatalErrorSignal;

/// Pause before the first restart; doubles with each failure in a row.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
/// The longest pause. A run that lasts longer resets the backoff.
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// The named background tasks of a node. Each must return when its token is cancelled; a failure restarts it or ends the node.
pub(super) struct TaskSupervisor {
    tracker: TaskTracker,
    cancel: CancellationToken,
    ending: FatalErrorSignal,
}

impl TaskSupervisor {
    pub(super) fn new(cancel: CancellationToken, ending: FatalErrorSignal) -> Self {
        Self {
            tracker: TaskTracker::new(),
            cancel,
            ending,
        }
    }

    /// Starts a loop that the node cannot work without. If it panics or returns, the node ends, so that others take over.
    pub(super) fn critical<F>(&mut self, name: &'static str, start: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let task = start(self.cancel.clone()).boxed();
        self.end_node_on_failure(run_loop(name, task, self.cancel.clone()));
    }

    /// Starts a task that may complete. If it panics, the node ends.
    pub(super) fn once<F>(&mut self, name: &'static str, start: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.end_node_on_failure(catch_panic(name, start(self.cancel.clone()).boxed()));
    }

    /// Starts a loop whose failure is no reason to interrupt replication. It is restarted with a new clone of `input`.
    pub(super) fn restarting<I, F>(
        &mut self,
        name: &'static str,
        input: I,
        start: fn(I, CancellationToken) -> F,
    ) where
        I: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let cancel = self.cancel.clone();
        self.tracker.spawn(async move {
            let mut backoff = MIN_BACKOFF;
            while !cancel.is_cancelled() {
                let begun = Instant::now();
                let task = start(input.clone(), cancel.clone()).boxed();
                let Err(failure) = run_loop(name, task, cancel.clone()).await else {
                    return;
                };
                if begun.elapsed() > MAX_BACKOFF {
                    backoff = MIN_BACKOFF;
                }
                tracing::error!("{failure}; restarting it in {} s", backoff.as_secs());
                cancel.run_until_cancelled(sleep(backoff)).await;
                backoff = (backoff * 2).min(MAX_BACKOFF);
            }
        });
    }

    /// Waits until all tasks have returned.
    pub(super) async fn join(self) {
        self.tracker.close();
        self.tracker.wait().await;
    }

    fn end_node_on_failure(&self, task: impl Future<Output = Result<(), Failure>> + Send + 'static) {
        let ending = self.ending.clone();
        self.tracker.spawn(async move {
            if let Err(failure) = task.await {
                ending.raise(&failure);
            }
        });
    }
}

async fn run_loop(
    name: &str,
    task: BoxFuture<'static, ()>,
    cancel: CancellationToken,
) -> Result<(), Failure> {
    catch_panic(name, task).await?;
    match cancel.is_cancelled() {
        true => Ok(()),
        false => Err(Failure::new(
            codes::cluster::TASK_FAILED,
            format!("the task {name:?} ended unexpectedly"),
        )),
    }
}

async fn catch_panic(name: &str, task: BoxFuture<'static, ()>) -> Result<(), Failure> {
    AssertUnwindSafe(task).catch_unwind().await.map_err(|panic| {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
        let detail = format!("the task {name:?} panicked: {}", message.unwrap_or("no message"));
        Failure::new(codes::cluster::TASK_FAILED, detail)
    })
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;

    use super::*;

    fn tasks() -> TaskSupervisor {
        TaskSupervisor::new(CancellationToken::new(), FatalErrorSignal::default())
    }

    #[tokio::test]
    async fn a_critical_loop_that_returns_ends_the_node() {
        let mut tasks = tasks();
        tasks.critical("agent", |_| async {});
        assert_eq!(tasks.ending.reason().await.0, codes::cluster::TASK_FAILED);
    }

    #[tokio::test(start_paused = true)]
    async fn other_loops_are_restarted_and_a_shutdown_is_no_failure() {
        let (mut tasks, begun) = (tasks(), Instant::now());
        let (runs, mut seen) = watch::channel(0);
        tasks.critical("agent", CancellationToken::cancelled_owned);
        tasks.once("warning", |_| async {});
        tasks.restarting("sampler", runs, |runs, cancel| async move {
            runs.send_modify(|n| *n += 1);
            let run = *runs.borrow();
            match run {
                1 | 2 => panic!("injected"),
                3 => {}
                _ => cancel.cancelled().await,
            }
        });
        seen.wait_for(|n| *n == 4).await.unwrap();
        assert_eq!(begun.elapsed().as_secs(), 1 + 2 + 4);

        let ending = tasks.ending.clone();
        tasks.cancel.cancel();
        tasks.join().await;
        assert_eq!(ending.reason().now_or_never(), None);
        assert_eq!(*seen.borrow(), 4);
    }
}
