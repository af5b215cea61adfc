//! User decisions on a switchover: complete items, confirm, retry, skip and cancel.

use oms_proto::{
    meta::{DecideSwitchover, ProjectRecord},
    v1::{
        ComponentState, DecideSwitchoverRequest, ProjectState, StepKind, StepState, SwitchStep,
        SwitchStepKind, SwitchStepState, Switchover, SwitchoverDecision, SwitchoverSkip, SwitchoverState,
        TrafficState,
    },
};
use oms_types::{ComponentKind, codes};

use super::{
    MAX_SKIPS, MAX_TEXT,
    advance::{begin, renew},
    clears_alert, current_step, current_step_mut, deadline, emergency, end_switchover_component, end_workers,
    note, open_items, prepared, source_watch, step_label, traffic, under_way_mut, worker,
};
use crate::{
    project::{bump, changes::restart, expiry::requeue},
    replay::OldRule,
    state::{CommandResult, MetaState, refuse},
};

/// The line of the switchover's log about a requested cancellation.
fn cancellation_line(request: &DecideSwitchoverRequest, level: u32) -> String {
    let reason: String = request.reason.trim().chars().take(MAX_TEXT).collect();

    match reason.is_empty() || OldRule::NoCancelReason.holds_at(level) {
        true => "cancelled by the user".to_owned(),
        false => format!("cancelled: {reason}"),
    }
}

fn refuse_wrong_state(message: impl Into<String>) -> CommandResult {
    refuse(codes::api::WRONG_STATE, message)
}

impl MetaState {
    pub(crate) fn decide_switchover(&mut self, now: i64, c: &DecideSwitchover) -> CommandResult {
        let Some(request) = &c.request else {
            return refuse(codes::api::INVALID_ARGUMENT, "the decision is missing");
        };
        let level = self.feature_level();
        let Some(record) = self.project_mut(&request.project) else {
            return refuse(
                codes::api::NOT_FOUND,
                format!("project {} does not exist", request.project),
            );
        };
        if clears_alert(request.decision()) {
            source_watch::clear(record, now, request.decision())?;
            return bump(record, now);
        }
        if request.decision() == SwitchoverDecision::ReleaseTraffic {
            traffic::release(record, now)?;
            return bump(record, now);
        }

        let state = record
            .public
            .as_ref()
            .map_or(ProjectState::Unspecified, |p| p.state());
        let works = matches!(
            state,
            ProjectState::Running | ProjectState::Suspend | ProjectState::Failed
        );
        let restarts = !OldRule::CancelOnlyWhileRunning.holds_at(level)
            && worker(record, ComponentKind::Switchover).is_some_and(|c| c.state() == ComponentState::Failed);
        let Some(switchover) = under_way_mut(record).filter(|_| works) else {
            return refuse_wrong_state("no switchover is under way");
        };
        deadline::admit(switchover, request)?;

        match request.decision() {
            SwitchoverDecision::Unspecified
            | SwitchoverDecision::ReleaseTraffic
            | SwitchoverDecision::ClearAlert
            | SwitchoverDecision::StopWatching => {
                return refuse(codes::api::INVALID_ARGUMENT, "the decision is not named");
            }
            SwitchoverDecision::Complete => complete(switchover, now, &request.item)?,
            SwitchoverDecision::Defer => open_items::defer(switchover, now, &request.item)?,
            SwitchoverDecision::Skip => skip(record, now, request, level)?,
            SwitchoverDecision::Cancel if restarts => {
                cancel(record, now, &cancellation_line(request, level))?;
                restart_failed(record, now);
                0
            }
            _ if switchover.state() == SwitchoverState::Cancelling => {
                return refuse_wrong_state("the switchover is being cancelled");
            }
            SwitchoverDecision::HoldTraffic => traffic::hold(switchover, now),
            SwitchoverDecision::Confirm
                if switchover.awaits_items && request.step() == SwitchStepKind::WritesStopped =>
            {
                open_items::confirm(switchover, now);
                0
            }
            SwitchoverDecision::Retry if switchover.awaits_items => {
                open_items::retry(record, now);
                0
            }
            SwitchoverDecision::Confirm
                if !OldRule::NoEarlyConfirmation.holds_at(level) && is_early(switchover, request.step()) =>
            {
                if switchover.confirmed_at_ms == 0 {
                    switchover.confirmed_at_ms = now.max(1);
                    note(
                        switchover,
                        now,
                        "the user confirmed writes-stopped, which follows when prepared is done",
                    );
                }
                0
            }
            SwitchoverDecision::Confirm => confirm(switchover, now, request.step())?,
            SwitchoverDecision::Prepare => prepared::repeat(record, now)?,
            SwitchoverDecision::Retry => retry(record, now)?,
            SwitchoverDecision::Cancel => cancel(record, now, &cancellation_line(request, level))?,
        };
        open_items::release(record, now);
        deadline::replace(record, request, c.reserved_ms);
        deadline::start(record, now);
        bump(record, now)
    }
}

fn complete(switchover: &mut Switchover, now: i64, name: &str) -> CommandResult {
    let mut items = switchover.items.iter_mut().chain(&mut switchover.planned_items);
    let Some(item) = items.find(|i| i.name == name) else {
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
    use {SwitchStepKind as K, SwitchStepState as S};
    let will_ask = !switchover.set_read_only || switchover.ask_before_stop;
    let at = current_step(switchover).map(|s| (s.kind(), s.state()));
    confirmed == K::WritesStopped
        && will_ask
        && matches!(
            at,
            Some((K::Prepared, S::Waiting | S::Running) | (K::WritesStopped, S::Waiting))
        )
}

fn confirm(switchover: &mut Switchover, now: i64, kind: SwitchStepKind) -> CommandResult {
    if kind != SwitchStepKind::WritesStopped {
        return refuse(codes::api::INVALID_ARGUMENT, "only writes-stopped is confirmed");
    }
    use SwitchStepState as S;
    let was_asked =
        switchover.set_read_only && current_step(switchover).is_some_and(|s| s.state() == S::NeedsUser);
    match current_step_mut(switchover) {
        Some(step) if step.kind() == kind && matches!(step.state(), S::NeedsUser | S::Failed) => {
            step.set_state(S::Running);
            step.attempt = step.attempt.saturating_add(1);
            step.error = None;
        }
        Some(step) => {
            let (kind, state) = (step_label(step.kind()), step.state().name().to_owned());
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

fn retry(record: &mut ProjectRecord, now: i64) -> CommandResult {
    let Some(switchover) = under_way_mut(record) else {
        return refuse_wrong_state("no switchover is under way");
    };
    // A statement that a server has refused may work now, for example after a GRANT.
    let refused = |s: &SwitchStep| {
        s.kind() == SwitchStepKind::Objects
            && s.state() == SwitchStepState::NeedsUser
            && switchover.moves_programs
            && !switchover.programs_activated
    };
    let Some(step) = current_step(switchover).filter(|s| s.state() == SwitchStepState::Failed || refused(s))
    else {
        return refuse_wrong_state("no sub-step has failed");
    };
    let kind = step.kind();
    if refused(step) {
        switchover.programs_created = false;
    }
    note(switchover, now, format!("{}: tried again", step_label(kind)));
    begin(record, now);
    Ok(0)
}

fn skip(
    record: &mut ProjectRecord,
    now: i64,
    request: &DecideSwitchoverRequest,
    level: u32,
) -> CommandResult {
    let (kind, reason) = (request.step(), request.reason.trim());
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
    let skipped = |switchover: &mut Switchover, error: String| {
        switchover.skips.push(SwitchoverSkip {
            step: kind as i32,
            reason: reason.to_owned(),
            at_ms: now,
            error,
        });
        let message = format!("{} was skipped by the user: {reason}", step_label(kind));
        note(switchover, now, message);
    };
    if switchover.state() == SwitchoverState::Cancelling {
        if kind != SwitchStepKind::WritesStopped {
            return refuse_wrong_state(
                "the switchover is being cancelled; only the undoing of writes-stopped can be skipped",
            );
        }
        skipped(switchover, "the source was left as it is".to_owned());
        canceled(record, now);
        return Ok(0);
    }
    let Some(step) = current_step(switchover) else {
        return refuse_wrong_state("all sub-steps are over");
    };
    if step.kind() != kind {
        let at = step_label(step.kind());
        return refuse_wrong_state(format!("the switchover is at {at}, not at {}", step_label(kind)));
    }
    if step.state() == SwitchStepState::Waiting {
        return refuse_wrong_state("the sub-step has not begun");
    }
    let error = step
        .error
        .as_ref()
        .map(|e| format!("{} {}", e.code, e.message))
        .unwrap_or_default();
    let looks = step
        .error
        .as_ref()
        .is_some_and(|e| e.code == codes::switchover::SOURCE_WRITTEN.as_str());
    let has_waited = !OldRule::NoWaitForTransactions.holds_at(level)
        && step
            .error
            .as_ref()
            .is_some_and(|e| e.code == codes::switchover::OPEN_TRANSACTIONS.as_str());
    // In these sub-steps only the check of the source's log, or the wait for its transactions, can be skipped.
    let unchecked = match kind {
        SwitchStepKind::ForwardStopped if switchover.forward_stopped => {
            return refuse_wrong_state(
                "forward synchronization is being stopped for good, which cannot be skipped",
            );
        }
        SwitchStepKind::ForwardStopped => true,
        SwitchStepKind::Objects => looks,
        SwitchStepKind::WritesStopped => has_waited,
        _ => false,
    };
    skipped(switchover, error);
    open_items::undo_hold(switchover);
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
    let is_emergency = switchover.emergency;
    if !unchecked {
        end_workers(record);
    }
    if is_emergency {
        emergency::resume_without_source(record, now);
    }
    Ok(0)
}

/// `reason` is the line for the switchover's log.
pub(super) fn cancel(record: &mut ProjectRecord, now: i64, reason: &str) -> CommandResult {
    let settles = record.settle;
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
    if settles {
        note(switchover, now, "undone: incremental synchronization goes on");
    }
    let (undoes, is_emergency) = (switchover.source_writes.is_some(), switchover.emergency);
    if undoes {
        switchover.set_state(SwitchoverState::Cancelling);
    }
    end_workers(record);
    if settles {
        restart(record, now, false, "");
    }
    if is_emergency {
        emergency::restart_components(record, ComponentKind::Store, now);
    }
    if !undoes {
        canceled(record, now);
    }
    Ok(0)
}

/// Lets the switchover's failed component run again, without resuming the project.
pub(super) fn restart_failed(record: &mut ProjectRecord, now: i64) {
    renew(record, ComponentKind::Switchover, now);
    let steps = record.public.iter_mut().flat_map(|p| &mut p.steps);
    for step in steps.filter(|s| s.kind() == StepKind::TransferAppSwitch) {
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

/// The project is as it was before the switchover.
pub(super) fn canceled(record: &mut ProjectRecord, now: i64) {
    if let Some(switchover) = under_way_mut(record) {
        switchover.set_state(SwitchoverState::Canceled);
        switchover.finished_at_ms = now;
    }
    end_switchover_component(record);
    requeue(record);
    if let Some(project) = record.public.as_mut() {
        project.steps.retain(|s| s.kind() != StepKind::TransferAppSwitch);
    }
}
