//! Runs the apply engine in a loop, starting a new run whenever the tables or their definitions change.
//!
//! Each pass of [`IncrSync::apply`] takes these steps:
//! 1. Prepare the run: read its tables ([`super::tables`]).
//! 2. Claim the destination for them, and read the checkpoint ([`super::claim`]).
//! 3. Settle there, if that was ordered and is possible ([`super::settle`]).
//! 4. Plan the run, and run the engine ([`super::apply_run`]).
//! 5. Handle its failure ([`super::recovery`]), or decide where the next run starts.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use oms_apply::{SyncEnd, Synchronizer};
use oms_core::{Failure, Position};

use super::{GeneratedKeyCheck, IncrSync, conflicts::ConflictResolution, tables::RunStart};
use crate::{Context, RunCompletion, definitions::manual_ddl::ManualDdl, table_sync::TableCoordinator};

/// The interval between polls of the end of the source's log while settling.
const SETTLE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state that outlives single runs of the apply engine, even one that a table's error ended.
pub(super) struct ApplySession {
    pub(super) manual: Arc<ManualDdl>,
    pub(super) coordinator: Option<TableCoordinator>,
    /// The engine of the latest run, which the next one succeeds.
    pub(super) engine: Option<Arc<Synchronizer>>,
    pub(super) caught_up: bool,
    pub(super) resolution: ConflictResolution,
}

/// The outcome of a step that comes before the engine runs.
pub(super) enum Step<T> {
    /// The next step can begin with this.
    Ready(T),
    /// The set of tables has changed, so the run must be prepared again.
    TablesChanged,
    /// The component was stopped.
    Stopped,
}

/// The reason why the apply loop has ended without a failure.
enum LoopEnd {
    /// The component was stopped.
    Stopped,
    /// There is nothing to apply after this position.
    Finished(Position),
    /// A failure was handled. The loop must begin again from the destination's checkpoint.
    Restart,
}

impl IncrSync {
    /// Applies changes until the component is stopped, is done or fails.
    pub(super) async fn synchronize(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let mut session = ApplySession {
            manual: Arc::new(ManualDdl {
                applied: self.recovery.interventions.applied_ddl.clone(),
                reporter: context.reporter.clone(),
            }),
            coordinator: None,
            engine: None,
            caught_up: false,
            resolution: std::mem::take(&mut self.recovery.resolution.lock()),
        };

        let result = Box::pin(self.apply_while_keys_differ(context, &mut session)).await;

        if let Err(failure) = self.report_conflicts(context, &mut session.resolution).await {
            let message = format!("the last conflicts raise no alert: {failure}");
            context.log.warn(message);
        }
        if result.as_ref().is_err_and(Failure::is_transient) {
            *self.recovery.resolution.lock() = session.resolution;
        }
        result
    }

    /// Applies changes for as long as no two sites can generate the same key.
    async fn apply_while_keys_differ(
        &self,
        context: &Context,
        session: &mut ApplySession,
    ) -> Result<RunCompletion, Failure> {
        let Some(topology) = &self.topology else {
            return self.apply_until_done(context, session).await;
        };
        let keys = GeneratedKeyCheck {
            metadata: topology.metadata.clone(),
            project: topology.project.clone(),
        };

        let Some(checked) = context.cancel.run_until_cancelled(keys.check()).await else {
            return Ok(RunCompletion::Stopped);
        };
        checked?;

        tokio::select! {
            end = self.apply_until_done(context, session) => end,
            failure = keys.watch() => Err(failure),
        }
    }

    /// Restarts the apply loop after each failure that the project can get past.
    async fn apply_until_done(
        &self,
        context: &Context,
        session: &mut ApplySession,
    ) -> Result<RunCompletion, Failure> {
        loop {
            match Box::pin(self.apply(context, session)).await {
                Ok(LoopEnd::Stopped) => return Ok(RunCompletion::Stopped),
                Ok(LoopEnd::Finished(at)) => return Ok(RunCompletion::Done(format!("applied up to {at}"))),
                Ok(LoopEnd::Restart) => {}
                Err(failure) if session.coordinator.is_some() => {
                    Box::pin(self.recover(context, failure)).await?;
                }
                Err(failure) => {
                    if !self.has_outdated_pairs(&failure).await? {
                        return Err(failure);
                    }
                }
            }
        }
    }

    /// Runs the engine from the checkpoint, again and again, until it fails or is stopped.
    async fn apply(&self, context: &Context, session: &mut ApplySession) -> Result<LoopEnd, Failure> {
        let config = self.base_config();

        // Opening the definitions may wait for the change log.
        let opening = Box::pin(self.open_definitions(context, &session.manual, &mut session.coordinator));
        let Some(opened) = context.cancel.run_until_cancelled(opening).await else {
            return Ok(LoopEnd::Stopped);
        };
        let (mut origin, mut start) = opened?;

        // The first poll has no pause: the application's writes may be stopped, and one poll is usually enough.
        let mut settle_pause = Duration::ZERO;

        loop {
            let tables = match self.prepare_run(context, session, &mut origin, &start).await? {
                Step::Ready(tables) => tables,
                Step::TablesChanged => continue,
                Step::Stopped => return Ok(LoopEnd::Stopped),
            };

            let mut claimed = match self.claim_run(context, session, &origin, &start, tables).await? {
                Step::Ready(claimed) => claimed,
                Step::TablesChanged => continue,
                Step::Stopped => return Ok(LoopEnd::Stopped),
            };

            if let Some(at) = self.settled_position(session, &claimed.input.checkpoint)? {
                self.settle_until_stopped(context, &claimed.input, at).await?;
                return Ok(LoopEnd::Stopped);
            }

            let Some(plan) = self.plan_run(context, session, &mut claimed).await? else {
                return Ok(LoopEnd::Stopped);
            };
            let run = self.build_engine(context, session, &claimed, plan, &config);

            let running = self.run_engine(context, session, &origin, &run, claimed.input);
            let end = match running.await {
                Ok(end) => end,
                Err(failure) => {
                    self.handle_run_failure(context, session, &origin, &start, &run, failure)
                        .await?;
                    return Ok(LoopEnd::Restart);
                }
            };

            let deciding = self.next_start(context, end, start, claimed.until, &mut settle_pause);
            start = match deciding.await {
                ControlFlow::Continue(next) => next,
                ControlFlow::Break(end) => return Ok(end),
            };
        }
    }

    /// Decides where the next run starts, if there is one. The last run began at `start`, and its tables were valid up to
    /// `until`.
    async fn next_start(
        &self,
        context: &Context,
        end: SyncEnd,
        start: RunStart,
        until: Option<Position>,
        settle_pause: &mut Duration,
    ) -> ControlFlow<LoopEnd, RunStart> {
        match (end, until) {
            (SyncEnd::Cancelled, _) => ControlFlow::Break(LoopEnd::Stopped),
            (SyncEnd::Drained(checkpoint), _) => ControlFlow::Continue(RunStart::at_checkpoint(checkpoint)),
            (SyncEnd::Redefined(checkpoint), _) => {
                let message = format!("definitions changed at {}", checkpoint.position);
                context.log.info(message);
                ControlFlow::Continue(RunStart::at_checkpoint(checkpoint))
            }
            (SyncEnd::Reached(checkpoint), Some(until)) => {
                let message = format!("the tables are read again at {}", checkpoint.position);
                context.log.info(message);
                ControlFlow::Continue(RunStart {
                    at: until,
                    checkpoint,
                })
            }
            // The next claim shows whether the project can settle here.
            (SyncEnd::Reached(checkpoint), None) if self.settings.settle.is_some() => {
                let pause = std::mem::replace(settle_pause, SETTLE_POLL_INTERVAL);
                let next = RunStart {
                    at: start.at,
                    checkpoint,
                };
                tokio::select! {
                    () = context.cancel.cancelled() => ControlFlow::Break(LoopEnd::Stopped),
                    () = tokio::time::sleep(pause) => ControlFlow::Continue(next),
                }
            }
            (SyncEnd::Reached(checkpoint) | SyncEnd::FeedEnded(checkpoint), _) => {
                ControlFlow::Break(LoopEnd::Finished(checkpoint.position))
            }
        }
    }
}
