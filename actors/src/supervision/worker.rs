//! The worker actor under a supervisor: executes one task, then stops or fails.

use std::sync::Arc;

use oms_core::{Failure, Retry, TRACES, UnknownErrors};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tracing::{Instrument as _, field::Empty};

use crate::{Behavior, Context, RestartPolicy, RunCompletion, RunState};

/// A task for a worker. Everything that may wait runs in a worker, so that the supervisor stays responsive.
pub(super) enum WorkerTask {
    /// One run of the component.
    Run(Arc<dyn Behavior>, UnknownErrors),
    /// Asks the metadata whether this node still owns the component, by reporting that it runs.
    Confirm,
    /// Reports how the component has ended.
    Report(RunState, String),
}

/// The result of a task that ended without an error, which is its worker's final state.
#[derive(Debug)]
pub(super) enum TaskOutcome {
    /// The run has ended; a confirmation that was cancelled has `Stopped`.
    Ran(RunCompletion),
    /// Whether this node is the owner.
    Confirmed(bool),
    Reported,
}

/// Executes the one task that it is sent. An error or a panic in a run fails the actor; killing the actor drops the run
/// immediately.
pub(super) struct Worker(pub(super) Context);

impl Actor for Worker {
    type Msg = WorkerTask;
    type State = Option<TaskOutcome>;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<WorkerTask>, (): ()) -> Result<Self::State, ActorProcessingErr> {
        Ok(None)
    }

    async fn handle(
        &self,
        myself: ActorRef<WorkerTask>,
        task: WorkerTask,
        outcome: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        *outcome = Some(self.execute(task).await?);
        myself.stop(None);
        Ok(())
    }
}

impl Worker {
    async fn execute(&self, task: WorkerTask) -> Result<TaskOutcome, Failure> {
        let context = &self.0;
        Ok(match task {
            WorkerTask::Run(behavior, unknown_errors) => {
                let span = tracing::trace_span!(target: TRACES, parent: None, "step", component = %context.id, epoch = context.epoch.0, error = Empty);
                let run = unknown_errors.scope(behavior.run(context));
                let ended = run.instrument(span.clone()).await;
                TaskOutcome::Ran(ended.inspect_err(|failure| {
                    span.record("error", failure.code().as_str());
                })?)
            }
            WorkerTask::Confirm => {
                let accepted = context
                    .cancel
                    .run_until_cancelled(self.report(&RunState::Running, ""))
                    .await;
                accepted.map_or(TaskOutcome::Ran(RunCompletion::Stopped), TaskOutcome::Confirmed)
            }
            WorkerTask::Report(state, summary) => {
                self.report(&state, &summary).await;
                TaskOutcome::Reported
            }
        })
    }

    /// Reports a state until the metadata has taken it; false when a newer owner exists.
    async fn report(&self, state: &RunState, summary: &str) -> bool {
        let (context, mut retry) = (&self.0, Retry::forever(RestartPolicy::default().backoff));
        loop {
            match context.reporter.state(state, summary).await {
                Ok(()) => return true,
                Err(failure) if is_replaced_stop(state, &failure) => {
                    tracing::info!(component = %context.id, epoch = %context.epoch, "stopped; fenced by a newer epoch");
                    return false;
                }
                Err(failure) => {
                    let log = |f: &Failure| tracing::warn!(component = %context.id, "not reported yet: {f}");
                    if let Err(failure) = retry.pause(failure, log).await {
                        tracing::warn!(component = %context.id, epoch = %context.epoch, "not reported: {failure}");
                        return false;
                    }
                }
            }
        }
    }
}

/// Whether a report was refused as in every planned restart, which raises the epoch before the former run is stopped.
fn is_replaced_stop(state: &RunState, refusal: &Failure) -> bool {
    *state == RunState::Stopped && refusal.is_fenced()
}

#[cfg(test)]
mod tests {
    use oms_core::codes;

    use super::*;

    #[test]
    fn only_a_stop_is_expected_to_be_fenced() {
        let fenced = Failure::new(codes::apply::FENCED, "the epoch is 2, not 1");
        assert!(is_replaced_stop(&RunState::Stopped, &fenced));
        assert!(!is_replaced_stop(&RunState::Running, &fenced));
        assert!(!is_replaced_stop(&RunState::Completed, &fenced));
        let other = Failure::new(codes::api::INTERNAL, "the record is empty");
        assert!(!is_replaced_stop(&RunState::Stopped, &other));
    }
}
