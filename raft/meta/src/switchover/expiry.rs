//! Returns a switchover to an earlier sub-step when its verification expires.

use oms_proto::{
    meta::ProjectRecord,
    v1::{SwitchStep, SwitchStepKind as Kind, SwitchStepState as State, SwitchoverState},
};

use super::{current_step, note, step_mut, under_way_mut, withdraw_confirmation};
use crate::project::changes::{settle_sync, settled};

/// Reopens the sub-steps that relied on the expired verification. Before the write stop that is `prepared`. During it the
/// drain is repeated, and `verified` compares all rows.
///
/// The caller has stopped the verification's component, and the forward direction has not ended.
pub(crate) fn repeat_expired_steps(record: &mut ProjectRecord, now: i64, reason: &str) {
    let Some(switchover) =
        under_way_mut(record).filter(|switchover| switchover.state() == SwitchoverState::Running)
    else {
        return;
    };
    if switchover.emergency {
        return;
    }
    let is_before_stop = match current_step(switchover).map(|step| (step.kind(), step.state())) {
        None | Some((Kind::Precheck, _)) => return,
        Some((Kind::Prepared, _) | (Kind::WritesStopped, State::Waiting | State::NeedsUser)) => true,
        Some(_) => false,
    };

    super::open_items::undo_hold(switchover);
    switchover.expirations = switchover.expirations.saturating_add(1);
    switchover.change_verification = None;
    switchover.drained_position.clear();
    note(switchover, now, format!("the verification has expired: {reason}"));
    withdraw_confirmation(switchover, now);

    if let Some(prepared) = step_mut(switchover, Kind::Prepared).filter(|step| step.state() != State::Skipped)
    {
        if is_before_stop {
            reopen(prepared);
        } else {
            "expired; all rows are compared while writes are stopped".clone_into(&mut prepared.summary);
        }
    }
    for step in &mut switchover.steps {
        match step.kind() {
            Kind::WritesStopped if is_before_stop => {
                reopen(step);
                // A second attempt would set the source read-only without asking.
                if switchover.set_read_only {
                    step.attempt = 0;
                }
            }
            Kind::Drained | Kind::Verified | Kind::ForwardStopped => reopen(step),
            _ => {}
        }
    }

    // The destination may no longer be where incremental synchronization settled.
    if settled(record).is_some() {
        let stop_position = record.settle_behind.clone();
        settle_sync(record, now, &stop_position);
    }
}

/// Lets a sub-step wait again. It keeps its count of attempts, so that reports of earlier ones stay stale.
pub(super) fn reopen(step: &mut SwitchStep) {
    *step = SwitchStep {
        kind: step.kind,
        state: State::Waiting as i32,
        attempt: step.attempt,
        ..Default::default()
    };
}
