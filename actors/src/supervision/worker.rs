//! The actor under a supervisor: does one task and ends, or fails.

use std::sync::Arc;

use oms_core::{Failure, TRACES};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tracing::{Instrument as _, field::Empty};

use crate::{Behavior, Completion, Context, RestartPolicy, RunState};

/// What a worker does. Whatever waits is done here, so that the supervisor always answers.
pub(super) enum Task {
    /// One run of the component.
    Run(Arc<dyn Behavior>),
    /// Asks the metadata whether this node still owns the component, by reporting that it runs.
    Confirm,
    /// Reports how the component has ended.
    Report(RunState, String),
}

/// How a task has ended without an error: the last state of its worker.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The run has ended; a confirmation that was cancelled has `Stopped`.
    Ran(Completion),
    /// Whether this node is the owner.
    Confirmed(bool),
    Reported,
}

/// Does the one task that it is sent. A run's error fails the actor, as does a panic; killing it drops the run where it stands.
pub(super) struct Worker(pub(super) Context);

impl Actor for Worker {
    type Msg = Task;
    type State = Option<Outcome>;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Task>, (): ()) -> Result<Self::State, ActorProcessingErr> {
        Ok(None)
    }

    async fn handle(
        &self,
        myself: ActorRef<Task>,
        task: Task,
        outcome: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        *outcome = Some(self.carry_out(task).await?);
        myself.stop(None);
        Ok(())
    }
}

impl Worker {
    async fn carry_out(&self, task: Task) -> Result<Outcome, Failure> {
        let context = &self.0;
        Ok(match task {
            Task::Run(behavior) => {
                let span = tracing::trace_span!(target: TRACES, parent: None, "step", component = %context.id, epoch = context.epoch.0, error = Empty);
                let ended = behavior.run(context).instrument(span.clone()).await;
                Outcome::Ran(ended.inspect_err(|failure| {
                    span.record("error", failure.code().as_str());
                })?)
            }
            Task::Confirm => {
                let accepted = context
                    .cancel
                    .run_until_cancelled(self.report(&RunState::Running, ""))
                    .await;
                accepted.map_or(Outcome::Ran(Completion::Stopped), Outcome::Confirmed)
            }
            Task::Report(state, summary) => {
                self.report(&state, &summary).await;
                Outcome::Reported
            }
        })
    }

    /// Reports a state until the metadata has taken it; false when a newer owner exists.
    async fn report(&self, state: &RunState, summary: &str) -> bool {
        let (context, backoff) = (&self.0, RestartPolicy::default().backoff);
        let mut errors = 0u32;
        loop {
            match context.reporter.state(state, summary).await {
                Ok(()) => return true,
                Err(failure) if !failure.is_transient() => {
                    tracing::warn!(component = %context.id, epoch = %context.epoch, "not reported: {failure}");
                    return false;
                }
                Err(failure) => {
                    tracing::warn!(component = %context.id, "not reported yet: {failure}");
                    tokio::time::sleep(backoff.pause(errors)).await;
                    errors = errors.saturating_add(1);
                }
            }
        }
    }
}
