//! User decisions on a switchover: complete items, confirm, retry, skip and cancel.
//!
//! A cancellation is refused once `forward_stopped` is set. Before that, it lets incremental synchronization continue from
//! its checkpoint under a new epoch. If the source's settings were recorded, the switchover stays `Cancelling` until the
//! component reports them restored, or the user skips that. A skipped sub-step proves nothing, so each skip is recorded with
//! its reason; skipping `forward-stopped` omits only its checks.

use oms_proto::{
    meta::{DecideSwitchover, ProjectRecord},
    v1::{
        ComponentState, DecideSwitchoverRequest, ProjectState, StepKind, StepState, SwitchStep,
        SwitchStepKind, SwitchStepState, Switchover, SwitchoverDecision, SwitchoverSkip, SwitchoverState,
        TrafficState,
    },
};
use oms_types::{ComponentKind, ErrorCode, codes};

use super::{
    MAX_SKIPS, MAX_TEXT,
    advance::{begin, renew},
    clears_alert, current_step, current_step_mut, deadline, emergency, end_switchover_component, end_workers,
    note, open_items, prepared, source_watch, step_label, traffic, under_way_mut, worker,
};
use crate::{
    project::{bump, changes::continue_sync, expiry::requeue},
    replay::OldRule,
    state::{CommandError, CommandResult, MetaState, refuse},
};

/// The line of the switchover's log about a requested cancellation.
fn cancellation_line(request: &DecideSwitchoverRequest, level: u32) -> String {
    let reason: String = request.reason.trim().chars().take(MAX_TEXT).collect();

    if reason.is_empty() || OldRule::NoCancelReason.holds_at(level) {
        "cancelled by the user".to_owned()
    } else {
        format!("cancelled: {reason}")
    }
}

fn refuse_wrong_state(message: impl Into<String>) -> CommandResult {
    refuse(codes::api::WRONG_STATE, message)
}

impl MetaState {
    pub(crate) fn decide_switchover(&mut self, now: i64, command: &DecideSwitchover) -> CommandResult {
        let Some(request) = &command.request else {
            return refuse(codes::api::INVALID_ARGUMENT, "the decision is missing");
        };
        let level = self.feature_level();
        let record = self.existing_project_mut(&request.project)?;

        // These decisions are also possible after the switchover has ended.
        if clears_alert(request.decision()) {
            source_watch::clear(record, now, request.decision())?;
            return bump(record, now);
        }
        if request.decision() == SwitchoverDecision::ReleaseTraffic {
            traffic::release(record, now)?;
            return bump(record, now);
        }

        apply_decision(record, now, request, level)?;

        // The decision may have closed the last open item, and so begin the write stop, which starts the deadline's clock.
        open_items::release(record, now);
        deadline::replace(record, request, command.reserved_ms);
        deadline::start(record, now);
        bump(record, now)
    }
}

/// Applies a decision on the switchover that is under way.
fn apply_decision(
    record: &mut ProjectRecord,
    now: i64,
    request: &DecideSwitchoverRequest,
    level: u32,
) -> CommandResult {
    let state = record
        .public
        .as_ref()
        .map_or(ProjectState::Unspecified, |project| project.state());
    let takes_decisions = matches!(
        state,
        ProjectState::Running | ProjectState::Suspend | ProjectState::Failed
    );
    let restarts_component = !OldRule::CancelOnlyWhileRunning.holds_at(level)
        && worker(record, ComponentKind::Switchover)
            .is_some_and(|component| component.state() == ComponentState::Failed);
    let Some(switchover) = under_way_mut(record).filter(|_| takes_decisions) else {
        return refuse_wrong_state("no switchover is under way");
    };
    deadline::admit(switchover, request)?;

    match request.decision() {
        SwitchoverDecision::Unspecified
        | SwitchoverDecision::ReleaseTraffic
        | SwitchoverDecision::ClearAlert
        | SwitchoverDecision::StopWatching => {
            refuse(codes::api::INVALID_ARGUMENT, "the decision is not named")
        }
        SwitchoverDecision::Complete => complete(switchover, now, &request.item),
        SwitchoverDecision::Defer => open_items::defer(switchover, now, &request.item),
        SwitchoverDecision::Skip => skip(record, now, request, level),
        SwitchoverDecision::Cancel if restarts_component => {
            cancel(record, now, &cancellation_line(request, level))?;
            restart_failed(record, now);
            Ok(0)
        }

        // Only the decisions above are possible during a cancellation.
        _ if switchover.state() == SwitchoverState::Cancelling => {
            refuse_wrong_state("the switchover is being cancelled")
        }

        SwitchoverDecision::HoldTraffic => Ok(traffic::hold(switchover, now)),
        SwitchoverDecision::Confirm
            if switchover.awaits_items && request.step() == SwitchStepKind::WritesStopped =>
        {
            open_items::confirm(switchover, now);
            Ok(0)
        }
        SwitchoverDecision::Confirm
            if !OldRule::NoEarlyConfirmation.holds_at(level) && is_early(switchover, request.step()) =>
        {
            confirm_early(switchover, now);
            Ok(0)
        }
        SwitchoverDecision::Confirm => confirm(switchover, now, request.step()),
        SwitchoverDecision::Retry if switchover.awaits_items => {
            open_items::retry(record, now);
            Ok(0)
        }
        SwitchoverDecision::Retry => retry(record, now),
        SwitchoverDecision::Prepare => prepared::repeat(record, now),
        SwitchoverDecision::Cancel => cancel(record, now, &cancellation_line(request, level)),
    }
}

/// Marks an item as completed by the user.
fn complete(switchover: &mut Switchover, now: i64, name: &str) -> CommandResult {
    let mut items = switchover.items.iter_mut().chain(&mut switchover.planned_items);
    let Some(item) = items.find(|item| item.name == name) else {
        return refuse(
            codes::api::NOT_FOUND,
            format!("{name:?} is not an item of this switchover"),
        );
    };
    if item.completed_at_ms == 0 || item.holds_up_traffic() {
        item.automatic &= !item.blocks_traffic;
        item.completed_at_ms = now;
        note(switchover, now, format!("{name} was completed by the user"));
    }
    Ok(0)
}

/// Whether a confirmation comes after the precheck, and before the switchover asks for it.
fn is_early(switchover: &Switchover, confirmed: SwitchStepKind) -> bool {
    use {SwitchStepKind as Kind, SwitchStepState as State};
    let will_ask = !switchover.set_read_only || switchover.ask_before_stop;
    let current = current_step(switchover).map(|step| (step.kind(), step.state()));
    confirmed == Kind::WritesStopped
        && will_ask
        && matches!(
            current,
            Some((Kind::Prepared, State::Waiting | State::Running) | (Kind::WritesStopped, State::Waiting))
        )
}

/// Keeps a confirmation until `writes-stopped` begins.
fn confirm_early(switchover: &mut Switchover, now: i64) {
    if switchover.confirmed_at_ms == 0 {
        switchover.confirmed_at_ms = now.max(1);
        note(
            switchover,
            now,
            "the user confirmed writes-stopped, which follows when prepared is done",
        );
    }
}

/// Lets a `writes-stopped` that waits or has failed run its next attempt.
fn confirm(switchover: &mut Switchover, now: i64, kind: SwitchStepKind) -> CommandResult {
    if kind != SwitchStepKind::WritesStopped {
        return refuse(codes::api::INVALID_ARGUMENT, "only writes-stopped is confirmed");
    }

    use SwitchStepState as State;
    let was_asked = switchover.set_read_only
        && current_step(switchover).is_some_and(|step| step.state() == State::NeedsUser);
    match current_step_mut(switchover) {
        Some(step) if step.kind() == kind && matches!(step.state(), State::NeedsUser | State::Failed) => {
            step.set_state(State::Running);
            step.attempt = step.attempt.saturating_add(1);
            step.error = None;
        }
        Some(step) => {
            let kind = step_label(step.kind());
            let state = step.state().name();
            return refuse_wrong_state(format!(
                "the switchover is at {kind}, which is {state}; a confirmation is not awaited"
            ));
        }
        None => return refuse_wrong_state("all sub-steps are over"),
    }

    if switchover.traffic() == TrafficState::Held {
        switchover.set_read_only = was_asked;
        note(switchover, now, "traffic is held");
        return Ok(0);
    }
    if was_asked {
        note(
            switchover,
            now,
            "the user confirmed that the source is to be set read-only",
        );
        return Ok(0);
    }

    // A user who confirms has stopped the writers in another way.
    switchover.set_read_only = false;
    note(
        switchover,
        now,
        "the user confirmed that writes at the source have stopped",
    );
    Ok(0)
}

/// Begins a failed sub-step again.
fn retry(record: &mut ProjectRecord, now: i64) -> CommandResult {
    let Some(switchover) = under_way_mut(record) else {
        return refuse_wrong_state("no switchover is under way");
    };

    // A statement that a server has refused may work now, for example after a GRANT.
    let may_retry_programs = |step: &SwitchStep| {
        step.kind() == SwitchStepKind::Objects
            && step.state() == SwitchStepState::NeedsUser
            && switchover.moves_programs
            && !switchover.programs_activated
    };
    let Some(step) = current_step(switchover)
        .filter(|step| step.state() == SwitchStepState::Failed || may_retry_programs(step))
    else {
        return refuse_wrong_state("no sub-step has failed");
    };

    let kind = step.kind();
    if may_retry_programs(step) {
        switchover.programs_created = false;
    }
    note(switchover, now, format!("{}: tried again", step_label(kind)));
    begin(record, now);
    Ok(0)
}

/// Skips the current sub-step or only its check, or the undoing of a cancelled switchover.
fn skip(
    record: &mut ProjectRecord,
    now: i64,
    request: &DecideSwitchoverRequest,
    level: u32,
) -> CommandResult {
    let kind = request.step();
    let reason = request.reason.trim();
    if reason.is_empty() || reason.chars().count() > MAX_TEXT {
        return refuse(
            codes::api::INVALID_ARGUMENT,
            format!("say why it is skipped, in at most {MAX_TEXT} characters"),
        );
    }
    let Some(switchover) = under_way_mut(record) else {
        return refuse_wrong_state("no switchover is under way");
    };
    if switchover.skips.len() >= MAX_SKIPS {
        return refuse_wrong_state(
            "too many sub-steps were skipped; cancel the switchover and begin another",
        );
    }

    if switchover.state() == SwitchoverState::Cancelling {
        if kind != SwitchStepKind::WritesStopped {
            return refuse_wrong_state(
                "the switchover is being cancelled; only the undoing of writes-stopped can be skipped",
            );
        }
        record_skip(
            switchover,
            now,
            kind,
            reason,
            "the source was left as it is".to_owned(),
        );
        canceled(record, now);
        return Ok(0);
    }

    let step = step_to_skip(switchover, kind)?;
    let skips_only_check = skips_only_check(step, level);
    let error = step
        .error
        .as_ref()
        .map(|error| format!("{} {}", error.code, error.message))
        .unwrap_or_default();

    record_skip(switchover, now, kind, reason, error);
    open_items::undo_hold(switchover);
    mark_skipped(switchover, now, kind, skips_only_check);

    let is_emergency = switchover.emergency;
    if !skips_only_check {
        end_workers(record);
    }
    if is_emergency {
        emergency::resume_without_source(record, now);
    }
    Ok(0)
}

/// The current sub-step, if it is of this kind and can be skipped now.
fn step_to_skip(switchover: &Switchover, kind: SwitchStepKind) -> Result<&SwitchStep, CommandError> {
    let problem = match current_step(switchover) {
        None => "all sub-steps are over".to_owned(),
        Some(step) if step.kind() != kind => {
            let current = step_label(step.kind());
            format!("the switchover is at {current}, not at {}", step_label(kind))
        }
        Some(step) if step.state() == SwitchStepState::Waiting => "the sub-step has not begun".to_owned(),
        Some(_) if kind == SwitchStepKind::ForwardStopped && switchover.forward_stopped => {
            "forward synchronization is being stopped for good, which cannot be skipped".to_owned()
        }
        Some(step) => return Ok(step),
    };
    Err((codes::api::WRONG_STATE, problem))
}

/// Whether a skip omits only the check of the source's log, or the wait for its transactions, and the sub-step goes on.
fn skips_only_check(step: &SwitchStep, level: u32) -> bool {
    let failed_with = |code: ErrorCode| {
        step.error
            .as_ref()
            .is_some_and(|error| error.code == code.as_str())
    };

    match step.kind() {
        SwitchStepKind::ForwardStopped => true,
        SwitchStepKind::Objects => failed_with(codes::switchover::SOURCE_WRITTEN),
        SwitchStepKind::WritesStopped => {
            !OldRule::NoWaitForTransactions.holds_at(level)
                && failed_with(codes::switchover::OPEN_TRANSACTIONS)
        }
        _ => false,
    }
}

/// Adds a skip to the switchover's list and to its log.
fn record_skip(switchover: &mut Switchover, now: i64, kind: SwitchStepKind, reason: &str, error: String) {
    switchover.skips.push(SwitchoverSkip {
        step: kind as i32,
        reason: reason.to_owned(),
        at_ms: now,
        error,
    });
    let message = format!("{} was skipped by the user: {reason}", step_label(kind));
    note(switchover, now, message);
}

/// Ends the current sub-step as skipped or, with `unchecked`, lets it run without its check.
fn mark_skipped(switchover: &mut Switchover, now: i64, kind: SwitchStepKind, unchecked: bool) {
    if let Some(step) = current_step_mut(switchover) {
        step.error = None;
        if unchecked {
            step.unchecked = true;
            step.set_state(SwitchStepState::Running);
        } else {
            step.set_state(SwitchStepState::Skipped);
            step.finished_at_ms = now;
            "skipped by the user".clone_into(&mut step.summary);
        }
    }

    if kind == SwitchStepKind::WritesStopped {
        switchover.writes_stopped_at_ms = now;
    }
    if kind == SwitchStepKind::Prepared {
        switchover.change_verification = None;
    }
}

/// Cancels the switchover, unless it has stopped forward replication. `reason` is the line for its log.
pub(super) fn cancel(record: &mut ProjectRecord, now: i64, reason: &str) -> CommandResult {
    let was_settling = record.settle;
    let Some(switchover) = under_way_mut(record) else {
        return refuse_wrong_state("no switchover is under way");
    };
    if switchover.forward_stopped {
        return refuse_wrong_state(
            "forward synchronization was stopped for good; the switchover can only go on: retry, complete or skip what \
             is left",
        );
    }

    open_items::undo_hold(switchover);
    note(switchover, now, reason);
    if was_settling {
        note(switchover, now, "undone: incremental synchronization goes on");
    }

    let is_emergency = switchover.emergency;
    let must_restore_source = switchover.source_writes.is_some();
    if must_restore_source {
        switchover.set_state(SwitchoverState::Cancelling);
    }

    end_workers(record);
    if was_settling {
        continue_sync(record, now);
    }
    if is_emergency {
        emergency::restart_components(record, ComponentKind::Store, now);
    }
    if !must_restore_source {
        canceled(record, now);
    }
    Ok(0)
}

/// Lets the switchover's failed component run again, without resuming the project.
pub(super) fn restart_failed(record: &mut ProjectRecord, now: i64) {
    renew(record, ComponentKind::Switchover, now);
    let steps = record.public.iter_mut().flat_map(|project| &mut project.steps);
    for step in steps.filter(|step| step.kind() == StepKind::TransferAppSwitch) {
        step.set_state(StepState::Running);
        step.error = None;
        step.finished_at_ms = 0;
    }
}

/// Abandons the switchover (which takes force) and the watch of a project that is released.
pub(crate) fn abandon(record: &mut ProjectRecord, now: i64, level: u32) {
    if record.public.as_ref().is_some_and(super::outlives_store) {
        source_watch::end(record, now, "the project was released");
        super::remove_store_again(record);
    }

    if let Some(switchover) = under_way_mut(record) {
        let has_frozen =
            !OldRule::CancelOnlyWhileRunning.holds_at(level) && switchover.source_writes.is_some();
        // Without a cancellation the applications may be at the destination, as when this record is from a backup.
        switchover.undone_by_release = has_frozen && switchover.state() == SwitchoverState::Cancelling;
        let stays_frozen = has_frozen && !switchover.undone_by_release;

        switchover.set_state(SwitchoverState::Canceled);
        switchover.finished_at_ms = now;
        note(switchover, now, "given up: the project was released by force");
        super::remove_store_again(record);
        if let Some(project) = record.public.as_mut().filter(|_| stays_frozen) {
            project
                .left_behind
                .push("switchover: the read-only setting and the disabled events of the source".to_owned());
        }
    }
}

/// Ends a cancellation: the project is as it was before the switchover.
pub(super) fn canceled(record: &mut ProjectRecord, now: i64) {
    if let Some(switchover) = under_way_mut(record) {
        switchover.set_state(SwitchoverState::Canceled);
        switchover.finished_at_ms = now;
    }
    end_switchover_component(record);
    requeue(record);
    if let Some(project) = record.public.as_mut() {
        project
            .steps
            .retain(|step| step.kind() != StepKind::TransferAppSwitch);
    }
}
