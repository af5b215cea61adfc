//! The supervisor actor of one component: starts its workers, restarts them or gives up, and answers status requests.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use oms_core::{Disposition, Failure, codes};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, SupervisionEvent};
use tokio::time::Instant;

use super::{
    error_streak::ErrorStreak,
    policy::{RestartCounter, RestartDecision},
    watchdog::Watchdog,
    worker::{TaskOutcome, Worker, WorkerTask},
};
use crate::{Behavior, ComponentObservation, Context, RestartPolicy, RunCompletion, RunState};

/// The interval between watchdog checks.
const WATCHDOG_INTERVAL: Duration = Duration::from_secs(10);

/// A message to a [`Supervisor`].
pub(super) enum SupervisorMessage {
    /// Stop; answered when the last worker has ended.
    Stop(RpcReplyPort<()>),
    /// Kill the worker, if there still is one.
    Abort,
    Observe(RpcReplyPort<ComponentObservation>),
    /// From its own timer: the pause before a restart is over.
    Restart,
    /// From its own timer: the watchdog looks.
    Watch,
}

/// State that the host shares with a supervisor and reads without sending it a message.
#[derive(Debug, Default)]
pub(super) struct SupervisorFlags {
    /// No worker runs, and none will.
    pub(super) ended: AtomicBool,
    /// A stop is nobody's decision about the component, so is not reported: it may run again under the same epoch.
    pub(super) silent: AtomicBool,
}

/// The supervisor of one component under one epoch.
pub(super) struct Supervisor {
    pub(super) behavior: Arc<dyn Behavior>,
    pub(super) context: Context,
    pub(super) policy: RestartPolicy,
    pub(super) flags: Arc<SupervisorFlags>,
}

/// The supervisor's state, named after what it waits for.
///
/// ```text
/// Confirming ──▶ Running ── done, stopped, given up ──▶ Reporting ──▶ Ended
///                 ▲   ├── error ────────────────────────────────┐
///                 │   ├── no progress ──▶ Stalled ──────────────┤
///                 │   └── fenced ──▶ Confirming ── still owner ─┤
///                 └────────────────── BackingOff ◀──────────────┘
/// any phase with a worker ── Abort ──▶ Aborting ──▶ Ended
/// ```
///
/// At most one worker exists at a time. The restart policy may give up instead of backing off. A component that is
/// assigned elsewhere, or stopped silently, ends without a report. See `node/docs/design/architecture.md`.
enum SupervisorPhase {
    /// The metadata's word that this node is the owner: at first, or after the run that began then was fenced.
    Confirming(Option<(Instant, Failure)>),
    /// The run that began then.
    Running(Instant),
    /// The end of the run that began then, which the watchdog has killed.
    Stalled(Instant, Failure),
    /// The end of the pause before a restart.
    BackingOff,
    /// The report of how the component has ended.
    Reporting(RunState),
    /// The end of a worker that did not stop in time.
    Aborting,
    Ended(RunState),
}

pub(super) struct SupervisorState {
    phase: SupervisorPhase,
    worker: Option<ActorRef<WorkerTask>>,
    restarts: RestartCounter,
    errors: ErrorStreak,
    watchdog: Watchdog,
    waiting: Vec<RpcReplyPort<()>>,
}

type HandlerResult = Result<(), ActorProcessingErr>;

impl Actor for Supervisor {
    type Msg = SupervisorMessage;
    type State = SupervisorState;
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ActorRef<SupervisorMessage>,
        (): (),
    ) -> Result<SupervisorState, ActorProcessingErr> {
        Ok(SupervisorState {
            phase: SupervisorPhase::Confirming(None),
            worker: None,
            restarts: RestartCounter::new(self.context.id.kind()),
            errors: ErrorStreak::new(self.policy.healthy_after),
            watchdog: Watchdog::new(self.policy.stall_limit),
            waiting: Vec::new(),
        })
    }

    async fn post_start(
        &self,
        myself: ActorRef<SupervisorMessage>,
        state: &mut SupervisorState,
    ) -> HandlerResult {
        myself.send_after(WATCHDOG_INTERVAL, || SupervisorMessage::Watch);
        self.spawn(
            &myself,
            state,
            SupervisorPhase::Confirming(None),
            WorkerTask::Confirm,
        )
        .await
    }

    async fn post_stop(&self, _: ActorRef<SupervisorMessage>, _: &mut SupervisorState) -> HandlerResult {
        // The worker is killed with the supervisor; this ends the tasks that the run has spawned.
        self.context.cancel.cancel();
        Ok(())
    }

    async fn handle(
        &self,
        myself: ActorRef<SupervisorMessage>,
        message: SupervisorMessage,
        state: &mut SupervisorState,
    ) -> HandlerResult {
        match (message, &state.phase) {
            (SupervisorMessage::Stop(port), phase) => {
                self.context.cancel.cancel();
                match phase {
                    SupervisorPhase::Ended(_) => drop(port.send(())),
                    SupervisorPhase::BackingOff => {
                        state.waiting.push(port);
                        self.finish(&myself, state, RunState::Stopped, String::new())
                            .await?;
                    }
                    _ => state.waiting.push(port),
                }
            }
            (SupervisorMessage::Abort, _) => {
                if let Some(worker) = &state.worker {
                    self.context
                        .log
                        .warn("did not stop in time; ended where it stood");
                    worker.kill();
                    state.phase = SupervisorPhase::Aborting;
                }
            }
            (SupervisorMessage::Observe(port), _) => drop(port.send(self.observe(state))),
            (SupervisorMessage::Restart, SupervisorPhase::BackingOff) => self.run(&myself, state).await?,
            (SupervisorMessage::Restart, _) | (SupervisorMessage::Watch, SupervisorPhase::Ended(_)) => {}
            (SupervisorMessage::Watch, _) => {
                self.watch(state);
                myself.send_after(WATCHDOG_INTERVAL, || SupervisorMessage::Watch);
            }
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<SupervisorMessage>,
        event: SupervisionEvent,
        state: &mut SupervisorState,
    ) -> HandlerResult {
        let ended = match event {
            SupervisionEvent::ActorTerminated(_, last, _) => Ok(last
                .and_then(|mut last| last.take::<Option<TaskOutcome>>().ok())
                .flatten()),
            // An error that is not the run's own is the text of a panic.
            SupervisionEvent::ActorFailed(_, error) => Err(error.downcast::<Failure>().map_or_else(
                |panic| Failure::new(codes::apply::CRASHED, format!("the worker crashed: {panic}")),
                |failure| *failure,
            )),
            _ => return Ok(()),
        };
        state.worker = None;
        self.worker_ended(&myself, state, ended).await
    }
}

impl Supervisor {
    async fn spawn(
        &self,
        myself: &ActorRef<SupervisorMessage>,
        state: &mut SupervisorState,
        phase: SupervisorPhase,
        task: WorkerTask,
    ) -> HandlerResult {
        let (worker, _) =
            Actor::spawn_linked(None, Worker(self.context.clone()), (), myself.get_cell()).await?;
        worker.send_message(task).map_err(|error| error.to_string())?;
        (state.worker, state.phase) = (Some(worker), phase);
        Ok(())
    }

    async fn run(&self, myself: &ActorRef<SupervisorMessage>, state: &mut SupervisorState) -> HandlerResult {
        if self.context.cancel.is_cancelled() {
            return self.finish(myself, state, RunState::Stopped, String::new()).await;
        }
        self.context
            .progress
            .update(|p| (p.work, p.retrying) = (None, None));
        state.watchdog.check(None);
        state.errors.begin_run(self.context.progress.read().0);
        let task = WorkerTask::Run(self.behavior.clone(), state.restarts.unknown_errors.clone());
        self.spawn(myself, state, SupervisorPhase::Running(Instant::now()), task)
            .await
    }

    /// `Ok(None)`: the worker was killed.
    async fn worker_ended(
        &self,
        myself: &ActorRef<SupervisorMessage>,
        state: &mut SupervisorState,
        ended: Result<Option<TaskOutcome>, Failure>,
    ) -> HandlerResult {
        let (last, summary) = match (
            std::mem::replace(&mut state.phase, SupervisorPhase::BackingOff),
            ended,
        ) {
            (SupervisorPhase::Reporting(last) | SupervisorPhase::Ended(last), _) => {
                self.end(state, last);
                return Ok(());
            }
            (SupervisorPhase::Aborting, _) => {
                self.end(state, RunState::Stopped);
                return Ok(());
            }
            (_, Ok(Some(TaskOutcome::Ran(RunCompletion::Done(summary))))) => (RunState::Completed, summary),
            (SupervisorPhase::Confirming(None), Ok(Some(TaskOutcome::Confirmed(true)))) => {
                return self.run(myself, state).await;
            }
            (SupervisorPhase::Confirming(Some((began, failure))), Ok(Some(TaskOutcome::Confirmed(true))))
            | (SupervisorPhase::Stalled(began, failure), _) => {
                return self.restart(myself, state, began, &failure).await;
            }
            (SupervisorPhase::Confirming(Some((_, fenced))), _) => (RunState::from(&fenced), String::new()),
            (SupervisorPhase::Confirming(None), Ok(Some(TaskOutcome::Confirmed(false)))) => (
                RunState::Failed(
                    codes::apply::FENCED,
                    "assigned elsewhere".to_owned(),
                    Box::default(),
                ),
                String::new(),
            ),
            // An earlier life of this very owner may have claimed late. Only the metadata knows whether there is a newer one.
            (SupervisorPhase::Running(began), Err(failure)) if failure.is_fenced() => {
                return self
                    .spawn(
                        myself,
                        state,
                        SupervisorPhase::Confirming(Some((began, failure))),
                        WorkerTask::Confirm,
                    )
                    .await;
            }
            (SupervisorPhase::Running(began), Err(failure)) => {
                return self.restart(myself, state, began, &failure).await;
            }
            (_, Err(failure)) => (RunState::from(&failure), String::new()),
            (_, Ok(_)) => (RunState::Stopped, String::new()),
        };
        self.finish(myself, state, last, summary).await
    }

    /// After a failed run: starts another after a pause, or gives up.
    async fn restart(
        &self,
        myself: &ActorRef<SupervisorMessage>,
        state: &mut SupervisorState,
        began: Instant,
        failure: &Failure,
    ) -> HandlerResult {
        if self.context.cancel.is_cancelled() {
            return self.finish(myself, state, RunState::Stopped, String::new()).await;
        }
        self.context.connection_limit.note(failure);
        let progress = self.context.progress.read().0;
        match state.restarts.decide(&self.policy, began, &progress, failure) {
            RestartDecision::GiveUp(code, text) => {
                self.finish(
                    myself,
                    state,
                    RunState::Failed(code, text, Box::new(failure.fields())),
                    String::new(),
                )
                .await
            }
            RestartDecision::Restart(pause) => {
                let now_ms = self.context.clock.now_ms();
                state.errors.note(failure, &progress, now_ms);
                self.context
                    .log
                    .warn(format!("{failure}; trying again in {} ms", pause.as_millis()));
                state.phase = SupervisorPhase::BackingOff;
                myself.send_after(pause, || SupervisorMessage::Restart);
                Ok(())
            }
        }
    }

    /// Logs how the component has ended, and reports it if it may.
    async fn finish(
        &self,
        myself: &ActorRef<SupervisorMessage>,
        state: &mut SupervisorState,
        last: RunState,
        summary: String,
    ) -> HandlerResult {
        let log = &self.context.log;
        let mut reports = true;
        match &last {
            RunState::Failed(code, message, _) if code.disposition() == Disposition::Fenced => {
                log.warn(format!("ended as fenced: {code} {message}"));
                reports = false;
            }
            RunState::Failed(code, message, _) => {
                state.errors.count_code(*code);
                log.error(format!("{code} {message}"));
            }
            RunState::Completed => log.info(format!("completed: {summary}")),
            RunState::Stopped | RunState::Running => {
                log.info("stopped");
                reports = !self.flags.silent.load(Ordering::Acquire);
            }
        }
        if !reports {
            self.end(state, last);
            return Ok(());
        }
        self.spawn(
            myself,
            state,
            SupervisorPhase::Reporting(last.clone()),
            WorkerTask::Report(last, summary),
        )
        .await
    }

    fn end(&self, state: &mut SupervisorState, last: RunState) {
        state.phase = SupervisorPhase::Ended(last);
        self.flags.ended.store(true, Ordering::Release);
        for port in state.waiting.drain(..) {
            // The requester may have given up.
            let _ = port.send(());
        }
    }

    fn watch(&self, state: &mut SupervisorState) {
        if let (SupervisorPhase::Running(began), Some(worker)) = (&state.phase, &state.worker)
            && let Some(stalled) = state.watchdog.check(self.context.progress.read().0.work)
        {
            worker.kill();
            state.phase = SupervisorPhase::Stalled(*began, stalled);
        }
    }

    fn observe(&self, state: &SupervisorState) -> ComponentObservation {
        let (mut progress, rows_per_second, bytes_per_second) = self.context.progress.read();
        let (run, trouble) = match &state.phase {
            SupervisorPhase::Ended(last) => {
                progress.retrying = None;
                progress.wait = None;
                (last.clone(), None)
            }
            _ => {
                if progress.retrying.is_none() {
                    progress.retried_at_ms =
                        progress.retried_at_ms.max(state.errors.retried_at_ms(&progress));
                }
                progress.retrying = progress
                    .retrying
                    .take()
                    .or_else(|| state.errors.retrying(&progress));
                (RunState::Running, state.errors.summary(&progress))
            }
        };
        ComponentObservation {
            state: run,
            progress,
            rows_per_second,
            bytes_per_second,
            retries: state.errors.count,
            last_retry: state.errors.last.clone(),
            errors: state.errors.by_code.clone(),
            trouble,
        }
    }
}
