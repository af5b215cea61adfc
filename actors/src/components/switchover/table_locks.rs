//! Gets past the locks of other sessions before the point of no return, and names those that the switchover waits for after it.

use std::time::Duration;

use oms_connector::LockWait;
use oms_core::{Failure, codes, listed};
use oms_meta::{SwitchoverOrder, SwitchoverWork};
use oms_proto::v1::{SwitchStepKind, SwitchStepState, TrafficState};
use tokio::time::{Instant, sleep};

use super::Switchover;
use crate::{Context, switchover_ends::SwitchoverDatabases, transaction_names::named};

/// How long held traffic, or a write stop with a deadline, waits for a lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(3);
/// Between two attempts, in which the other users of the tables go on.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Between two looks at a sub-step that may be waiting.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

impl Switchover {
    /// Returns when nobody locks the tables that the sub-step `objects` alters.
    ///
    /// # Errors
    /// `OMS-SWITCH-0020`, unless the user has stopped the applications with no limit.
    pub(super) async fn await_locks(
        &self,
        context: &Context,
        ends: &SwitchoverDatabases,
        order: &SwitchoverOrder,
    ) -> Result<(), Failure> {
        let is_limited = ends
            .scope
            .switchover()
            .is_some_and(|s| s.max_write_stop_ms != 0 || s.traffic() == TrafficState::Held);
        let objects = ends.server_objects()?;
        let began = Instant::now();

        let mut is_named = false;
        while let Some(wait) = objects.try_locks().await? {
            if is_limited && began.elapsed() >= LOCK_TIMEOUT {
                return Err(Failure::new(codes::switchover::TABLES_LOCKED, describe(&wait)));
            }
            if !std::mem::replace(&mut is_named, true) {
                self.note(context, order, format!("waiting: {}", describe(&wait)))
                    .await?;
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Names the holders of a lock that was taken after [`Self::await_locks`]. Runs beside the sub-steps' work.
    pub(super) async fn watch_lock_waits(&self, context: &Context) -> ! {
        let mut named_attempt = None;

        loop {
            sleep(WATCH_INTERVAL).await;
            let Some(order) = self
                .running_objects(context)
                .filter(|order| named_attempt.as_ref() != Some(order))
            else {
                continue;
            };
            // The sub-step's own work meets the same failures, and reports them.
            if let Ok(true) = Box::pin(self.name_lock_wait(context, &order)).await {
                named_attempt = Some(order);
            }
        }
    }

    /// The sub-step `objects`, if it runs and may use the source.
    fn running_objects(&self, context: &Context) -> Option<SwitchoverOrder> {
        let state = self.metadata.state().ok()?;
        let project = state.project(context.id.project().as_str())?.public.as_ref()?;
        let switchover = project.switchovers.last().filter(|last| !last.emergency)?;
        let step = switchover.current_step().filter(|step| {
            step.kind() == SwitchStepKind::Objects && step.state() == SwitchStepState::Running
        })?;

        // A report names only the sub-step and its attempt.
        Some(SwitchoverOrder {
            number: switchover.number,
            step: step.kind(),
            attempt: step.attempt,
            work: SwitchoverWork::CreatePrograms,
        })
    }

    /// Whether there was a wait to name.
    async fn name_lock_wait(&self, context: &Context, order: &SwitchoverOrder) -> Result<bool, Failure> {
        let Some(ends) = self.ends(&context.id).await? else {
            return Ok(false);
        };
        let Some(wait) = ends.server_objects()?.lock_wait().await? else {
            return Ok(false);
        };

        self.note(context, order, format!("waiting: {}", describe(&wait)))
            .await?;
        Ok(true)
    }
}

fn describe(wait: &LockWait) -> String {
    let tables: Vec<String> = wait.tables.iter().map(ToString::to_string).collect();
    let tables = match tables.len() {
        0 => "a table".to_owned(),
        1 => listed(&tables),
        _ => format!("one of {}", listed(&tables)),
    };
    let holders = match wait.holders.len() {
        0 => "a session that the server does not show".to_owned(),
        1 => named(&wait.holders),
        _ => format!("one of {}", named(&wait.holders)),
    };

    format!("at the {}, {tables} is locked by {holders}", wait.end)
}
