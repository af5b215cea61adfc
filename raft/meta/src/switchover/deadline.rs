//! The deadline of a write stop: when its clock starts, what it forbids, and the cancellation when it passes.
//!
//! The clock starts once and is never reset. The leader proposes the cancellation, but `advance_switchover` also checks the
//! deadline before any transition, with the time in its command. A late transition therefore cancels the switchover instead
//! of stopping forward replication.

use oms_proto::{
    meta::{AdvanceSwitchover, ProjectRecord, command::Body},
    v1::{
        ComponentState, DecideSwitchoverRequest, ErrorInfo, SwitchStepKind, SwitchStepState, Switchover,
        SwitchoverDecision, TrafficState,
    },
};
use oms_types::{ComponentKind, codes};

use super::{MAX_TEXT, decide, open_items, step_label, under_way, under_way_mut, worker};
use crate::{
    MetaCommand,
    state::{CommandResult, MetaState, refuse},
};

const MAX_ACCEPTED_USERS: usize = 100;

/// Refuses a decision after which a deadline would run, or traffic be held, while the switchover waits for something else.
pub(super) fn admit(switchover: &Switchover, request: &DecideSwitchoverRequest) -> CommandResult {
    let has_deadline = switchover.max_write_stop_ms != 0 || request.max_write_stop_ms != 0;

    match request.decision() {
        SwitchoverDecision::HoldTraffic => require_ready(switchover).and_then(|_| require_logins(switchover)),
        SwitchoverDecision::Confirm if has_deadline || switchover.traffic() == TrafficState::Held => {
            require_ready(switchover)
        }
        SwitchoverDecision::Defer if has_deadline => refuse(
            codes::switchover::ITEMS_OPEN,
            "a write stop with a deadline cannot wait for an item; do or accept it before",
        ),
        _ => Ok(0),
    }
}

/// Refuses to hold traffic while an open item would make the applications fail at the destination.
fn require_logins(switchover: &Switchover) -> CommandResult {
    let open = open_items::name_list(switchover.items.iter().filter(|item| item.holds_up_traffic()));

    if !open.is_empty() {
        return refuse(
            codes::switchover::ITEMS_OPEN,
            format!("traffic is not held while applications would fail at the destination: {open}"),
        );
    }
    Ok(0)
}

/// Refuses to begin the write stop unless the switchover waits at `writes-stopped` without open items.
fn require_ready(switchover: &Switchover) -> CommandResult {
    let open = open_items::name_list(switchover.items.iter().filter(|item| item.needs_user()));
    if !open.is_empty() {
        let message = format!("the write stop does not begin while items are open: {open}");
        return refuse(codes::switchover::ITEMS_OPEN, message);
    }

    let is_asking = switchover.current_step().is_some_and(|step| {
        step.kind() == SwitchStepKind::WritesStopped
            && matches!(step.state(), SwitchStepState::NeedsUser | SwitchStepState::Failed)
    });
    if !is_asking {
        return refuse(
            codes::api::WRONG_STATE,
            "the switchover does not wait at writes-stopped; only there can the write stop begin",
        );
    }
    Ok(0)
}

/// Takes the settings of the write stop that a decision brings.
pub(super) fn replace(record: &mut ProjectRecord, request: &DecideSwitchoverRequest, reserved_ms: u64) {
    let Some(switchover) = under_way_mut(record) else {
        return;
    };

    let stops_writes = matches!(
        request.decision(),
        SwitchoverDecision::Confirm | SwitchoverDecision::HoldTraffic
    );
    if stops_writes && request.max_write_stop_ms != 0 {
        switchover.max_write_stop_ms = request.max_write_stop_ms;
    }
    if reserved_ms != 0 {
        switchover.reserved_ms = reserved_ms;
    }
    if !request.accepted_sessions.is_empty() {
        let users = request.accepted_sessions.iter().take(MAX_ACCEPTED_USERS);
        switchover.accepted_sessions = users.map(|user| user.chars().take(MAX_TEXT).collect()).collect();
    }
}

/// Starts the clock when the write stop has begun. It is never reset: applications keep waiting while a sub-step is repeated.
pub(super) fn start(record: &mut ProjectRecord, now: i64) {
    let Some(switchover) = under_way_mut(record) else {
        return;
    };

    let is_timed = switchover.max_write_stop_ms != 0 || switchover.traffic() == TrafficState::Held;
    if is_timed && switchover.write_stop_began_at_ms == 0 && switchover.is_in_write_stop() {
        switchover.write_stop_began_at_ms = now.max(1);
    }
}

fn deadline_ms(record: &ProjectRecord) -> Option<i64> {
    under_way(record.public.as_ref()?)?.deadline_ms()
}

pub(super) fn has_passed(record: &ProjectRecord, now: i64) -> bool {
    deadline_ms(record).is_some_and(|deadline| now >= deadline)
}

/// The command that cancels a switchover whose deadline has passed, also in a paused or failed project.
pub(crate) fn cancellation_at_deadline(record: &ProjectRecord, now: i64) -> Option<MetaCommand> {
    let project = record.public.as_ref().filter(|_| has_passed(record, now))?;

    Some(Body::AdvanceSwitchover(AdvanceSwitchover {
        project: project.id.clone(),
        expected_version: project.version,
        number: under_way(project)?.number,
    }))
}

/// Cancels the switchover, and records the deadline as the cause.
pub(super) fn cancel(record: &mut ProjectRecord, now: i64) -> CommandResult {
    let has_failed = worker(record, ComponentKind::Switchover)
        .is_some_and(|component| component.state() == ComponentState::Failed);
    let Some(switchover) = under_way_mut(record) else {
        return refuse(codes::api::CONFLICT, "no switchover is under way");
    };

    let code = codes::switchover::DEADLINE_PASSED.as_str();
    let step = switchover.current_step().map(|step| step_label(step.kind()));
    let mut message = format!(
        "the write stop was still at {} after {} ms",
        step.unwrap_or_default(),
        switchover
            .max_write_stop_ms
            .saturating_sub(switchover.reserved_ms)
    );
    if switchover.reserved_ms != 0 {
        let reserved_ms = switchover.reserved_ms;
        message.push_str(&format!(", and objects needs about {reserved_ms} ms"));
    }
    let reason = format!("cancelled at the deadline ({code})");
    switchover.cancel_cause = Some(ErrorInfo {
        code: code.to_owned(),
        message,
        failed_at_ms: now,
        fields: None,
    });

    decide::cancel(record, now, &reason)?;
    if has_failed {
        decide::restart_failed(record, now);
    }
    Ok(0)
}

impl MetaState {
    /// The earliest time at which a switchover is to be cancelled, in milliseconds since the epoch.
    pub fn next_deadline_ms(&self) -> Option<i64> {
        self.projects().filter_map(deadline_ms).min()
    }
}
