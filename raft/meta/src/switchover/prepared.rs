//! The switchover sub-step `prepared`, and the verification that continues from there until writes have stopped.

use oms_proto::{
    meta::{Desired, ProjectRecord},
    v1::{ComponentState, SwitchStepKind, SwitchStepState, Switchover, SwitchoverState},
};
use oms_types::{ComponentKind, codes};

use super::{
    advance::renew, current_step, expiry::reopen, note, open_items, order::constraints_are_created, step_mut,
    under_way, under_way_mut, withdraw_confirmation, worker,
};
use crate::{
    component::is_live,
    state::{CommandResult, refuse},
};

/// The most attempts of the sub-step that are made without the user when the verification loses its place in a log.
const MAX_AUTOMATIC_ATTEMPTS: u32 = 3;
/// How long a cancelled switchover's verification can be continued. Older logs may take longer to read than the tables.
const MAX_UNTRACKED_MS: i64 = 24 * 3_600_000;

/// The task of a prepared switchover's verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerificationWork {
    /// Verify all rows under load, and the changed ones meanwhile.
    Prepare,
    /// Verify the rows that change.
    Follow,
    /// Verify what is left, and end.
    Conclude,
}

/// A verification task of a prepared switchover, with the identifiers that its report must carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationOrder {
    /// The switchover's number.
    pub number: u32,
    /// Identifies the checkpoint of tracked changes. It changes when the verification of all tables expires, which discards
    /// that checkpoint.
    pub tracking: u32,
    /// The attempt of the present sub-step.
    pub attempt: u32,
    /// The task.
    pub work: VerificationWork,
}

/// The current task of the verification. `None`: nothing, or to compare all rows at rest as in any other verification.
pub fn verification_order(record: &ProjectRecord) -> Option<VerificationOrder> {
    let switchover = under_way(record.public.as_ref()?).filter(|switchover| verifies_changes(switchover))?;
    let step = current_step(switchover)?;

    let runs = step.state() == SwitchStepState::Running;
    let work = match step.kind() {
        SwitchStepKind::Prepared
            if runs && !schema_waits(switchover) && !constraints_wait(record, switchover) =>
        {
            VerificationWork::Prepare
        }
        // A repeated preparation applies schema changes while the verification goes on.
        SwitchStepKind::Prepared if runs && is_following(record) => VerificationWork::Follow,
        SwitchStepKind::WritesStopped | SwitchStepKind::Drained => VerificationWork::Follow,
        SwitchStepKind::Verified if step.state() == SwitchStepState::Waiting => VerificationWork::Follow,
        SwitchStepKind::Verified => VerificationWork::Conclude,
        _ => return None,
    };

    Some(VerificationOrder {
        number: switchover.number,
        tracking: tracking(switchover),
        attempt: step.attempt,
        work,
    })
}

/// As [`VerificationOrder::tracking`].
fn tracking(switchover: &Switchover) -> u32 {
    let expirations = switchover
        .expirations
        .saturating_sub(switchover.table_expirations);

    match (switchover.continued_tracking, expirations) {
        (continued @ 1.., 0) => continued,
        _ => switchover.number ^ expirations.rotate_left(16),
    }
}

/// The tracking of the last switchover, if that was cancelled after its preparation and nothing has put the result in doubt.
/// The logs of both ends show what has changed since, as they do after a crash.
pub(super) fn tracking_to_continue(record: &ProjectRecord, now: i64) -> Option<u32> {
    let project = record.public.as_ref()?;
    let cancelled = project
        .switchovers
        .last()
        .filter(|last| last.state() == SwitchoverState::Canceled)?;
    let prepared = cancelled
        .steps
        .iter()
        .find(|step| step.kind() == SwitchStepKind::Prepared && step.state() == SwitchStepState::Done)?;

    let is_recent = now.saturating_sub(cancelled.finished_at_ms) < MAX_UNTRACKED_MS;
    let has_expired = project
        .verification_expiry
        .as_ref()
        .is_some_and(|expiry| expiry.at_ms >= prepared.finished_at_ms);
    // A later verification may have found differences that no log shows.
    let was_last_to_verify =
        worker(record, ComponentKind::FullVerification).is_some() && project.partial_verification.is_none();

    (is_recent && !has_expired && was_last_to_verify).then(|| tracking(cancelled))
}

/// Repeats the sub-step of a switchover that waits. A running verification is not restarted, so it keeps reading the logs,
/// and holding a replication slot, while schema changes are applied.
pub(super) fn repeat(record: &mut ProjectRecord, now: i64) -> CommandResult {
    let Some(switchover) = under_way_mut(record).filter(|switchover| switchover.is_prepared_and_waiting())
    else {
        return refuse(
            codes::api::WRONG_STATE,
            "only a prepared switchover that waits at writes-stopped can be prepared again",
        );
    };

    open_items::undo_hold(switchover);
    withdraw_confirmation(switchover, now);
    if let Some(stop) = step_mut(switchover, SwitchStepKind::WritesStopped) {
        reopen(stop);
    }
    // A second attempt would set the source read-only without asking.
    if switchover.set_read_only
        && let Some(stop) = step_mut(switchover, SwitchStepKind::WritesStopped)
    {
        stop.attempt = 0;
    }

    if let Some(prepared) = step_mut(switchover, SwitchStepKind::Prepared) {
        reopen(prepared);
        prepared.set_state(SwitchStepState::Running);
        prepared.attempt = prepared.attempt.saturating_add(1);
        prepared.started_at_ms = now;
    }
    switchover.schema_applied = false;
    note(switchover, now, "the preparation is brought up to date");

    record.verify_run = record.verify_run.saturating_add(1);
    if !is_following(record) {
        renew(record, ComponentKind::FullVerification, now);
    }
    Ok(0)
}

/// Whether the verification has yet to open the source's log. It takes a position, and then waits for the transactions that are
/// open; a slot that advanced meanwhile would pass that position.
pub fn opens_logs(record: &ProjectRecord) -> bool {
    let facts =
        worker(record, ComponentKind::FullVerification).and_then(|component| component.facts.as_ref());
    verification_order(record).is_some_and(|order| order.work == VerificationWork::Prepare)
        && !facts.is_some_and(|facts| facts.caught_up)
}

/// Whether a schema migration that works for the project's switchover does so before writes stop.
pub fn prepares_constraints(record: &ProjectRecord) -> bool {
    let step = record.public.as_ref().and_then(under_way).and_then(current_step);
    step.is_some_and(|step| step.kind() == SwitchStepKind::Prepared)
}

/// Whether the switchover has the sub-step `prepared`, and the user has not skipped it.
pub(super) fn verifies_changes(switchover: &Switchover) -> bool {
    let mut steps = switchover.steps.iter();
    steps.any(|step| step.kind() == SwitchStepKind::Prepared && step.state() != SwitchStepState::Skipped)
}

/// Whether the source's schema changes are still to be applied. They come before the postponed constraints, and before the
/// verification, which would give up on tables that their DDL alters.
pub(super) fn schema_waits(switchover: &Switchover) -> bool {
    switchover.compares_schemas && !switchover.schema_applied
}

/// Whether constraints are still to be created. They come first: their DDL would make the verification give up on their
/// tables.
pub(super) fn constraints_wait(record: &ProjectRecord, switchover: &Switchover) -> bool {
    switchover.prepares_constraints && !constraints_are_created(record)
}

/// Whether the verification is running and tracks changes, so that it can conclude without a restart.
pub(super) fn is_following(record: &ProjectRecord) -> bool {
    let verifies = record
        .public
        .as_ref()
        .and_then(under_way)
        .is_some_and(verifies_changes);
    verifies
        && worker(record, ComponentKind::FullVerification)
            .is_some_and(|component| is_live(component) && component.desired() == Desired::Run)
}

/// Whether the verification has lost its place in a log, and simply begins again.
pub(super) fn restarts_verification(record: &ProjectRecord, attempt: u32) -> bool {
    let failed = worker(record, ComponentKind::FullVerification)
        .filter(|component| component.state() == ComponentState::Failed);
    let error = failed.and_then(|component| component.error.as_ref());
    attempt < MAX_AUTOMATIC_ATTEMPTS
        && error.is_some_and(|error| error.code == codes::switchover::CHANGES_NOT_TRACKED.as_str())
}
