//! Applies the switchover component's reports to the state.
//!
//! Every report needs its component's present epoch. One about a sub-step also counts only while the sub-step runs in the
//! attempt that it names, so neither a former owner nor an earlier attempt can complete it. A write that is found before
//! `forward_stopped` returns the switchover to `writes-stopped` and discards the stop position and all that relied on it. A
//! write that is found later can no longer be replicated, so it fails `objects`.

use oms_proto::{
    meta::{ProjectRecord, ReportSwitchover, report_switchover::Outcome as ReportOutcome},
    v1::{ErrorInfo, SwitchStepKind, SwitchStepState, Switchover, SwitchoverState},
};
use oms_types::{ComponentKind, codes};

use super::{
    MAX_TEXT,
    advance::{note_end, renew},
    current_step, current_step_mut,
    decide::canceled,
    end_workers, fail_step, note,
    prepared::verifies_changes,
    step_label, step_mut, under_way_mut, withdraw_confirmation,
};
use crate::{
    project::{bump, changes::continue_sync},
    state::{CommandResult, MetaState, refuse},
};

/// The most items that a report may add.
const MAX_ITEMS: usize = 1_000;
/// Items and accounts that a report may add to a switchover that moves programs. Its component reports no more.
pub const MAX_PROGRAM_ITEMS: usize = 5_000;

impl MetaState {
    pub(crate) fn report_switchover(&mut self, now: i64, command: &ReportSwitchover) -> CommandResult {
        let reporter = match command.outcome {
            Some(ReportOutcome::ChangeVerification(_) | ReportOutcome::Prepared(_)) => {
                ComponentKind::FullVerification
            }
            Some(ReportOutcome::Captured(_)) => ComponentKind::Store,
            _ => ComponentKind::Switchover,
        };
        let record = self.owned_project(&command.project, reporter, command.epoch)?;

        // These reports belong to no sub-step's attempt, and check their own conditions.
        match &command.outcome {
            Some(ReportOutcome::Watched(found)) => return super::source_watch::report(record, now, found),
            Some(ReportOutcome::Captured(end)) => return super::emergency::report_captured(record, now, end),
            _ => {}
        }

        let Some(switchover) = under_way_mut(record).filter(|switchover| switchover.number == command.number)
        else {
            return refuse(codes::api::CONFLICT, "this switchover is over");
        };
        let Some(outcome) = &command.outcome else {
            return refuse(codes::api::INVALID_ARGUMENT, "the report is empty");
        };

        if let ReportOutcome::Undone(message) = outcome {
            if switchover.state() != SwitchoverState::Cancelling {
                return refuse(codes::api::CONFLICT, "nothing is to be undone");
            }
            note(switchover, now, format!("undone: {message}"));
            canceled(record, now);
            return bump(record, now);
        }

        if let ReportOutcome::ChangeVerification(progress) = outcome {
            if !verifies_changes(switchover) {
                return refuse(codes::api::CONFLICT, "all rows are compared at rest");
            }
            switchover.change_verification = Some(progress.clone());
            let version = bump(record, now);
            if progress.differing_rows > 0 {
                self.expire_by_differences(now, &command.project, false);
            }
            return version;
        }

        check_current_attempt(switchover, command)?;
        match (outcome, command.step()) {
            (ReportOutcome::Written(error), SwitchStepKind::Drained | SwitchStepKind::ForwardStopped)
                if !switchover.forward_stopped =>
            {
                undo_write_stop(record, now, error);
            }
            _ => {
                record_outcome(switchover, now, command, outcome)?;
            }
        }

        // Incremental synchronization orders changes by the keys that it read when it began.
        if command.keys_changed && !record.settle {
            continue_sync(record, now);
        }
        bump(record, now)
    }
}

/// Refuses a report unless its sub-step is the current one, and runs in the attempt that the report names.
fn check_current_attempt(switchover: &Switchover, command: &ReportSwitchover) -> CommandResult {
    let is_current = switchover.state() == SwitchoverState::Running
        && current_step(switchover).is_some_and(|step| {
            step.kind() == command.step()
                && step.attempt == command.attempt
                && step.state() == SwitchStepState::Running
        });
    if !is_current {
        return refuse(codes::api::CONFLICT, "the switchover is not there any more");
    }
    Ok(0)
}

/// Records what the component reports of the current sub-step.
fn record_outcome(
    switchover: &mut Switchover,
    now: i64,
    command: &ReportSwitchover,
    outcome: &ReportOutcome,
) -> CommandResult {
    match (outcome, command.step()) {
        (ReportOutcome::Failed(error), kind) => record_failure(switchover, now, kind, error),
        (ReportOutcome::Note(message), kind) => {
            let message: String = message.chars().take(4 * MAX_TEXT).collect();
            note_end(switchover, kind, now, &message);
        }

        (ReportOutcome::Done(message), kind @ SwitchStepKind::Precheck) => {
            if switchover.moves_programs {
                record_items(switchover, now, command);
            } else {
                add_new_items(switchover, command);
            }
            complete_step(switchover, now, kind, message);
        }
        (ReportOutcome::SchemaApplied(message), SwitchStepKind::Prepared) if switchover.compares_schemas => {
            switchover.schema_applied = true;
            record_items(switchover, now, command);
            note(switchover, now, format!("prepared: {message}"));
        }
        (ReportOutcome::Done(message), kind @ SwitchStepKind::WayBack)
        | (ReportOutcome::Prepared(message), kind @ SwitchStepKind::Prepared) => {
            complete_step(switchover, now, kind, message)
        }

        (ReportOutcome::Before(before), SwitchStepKind::WritesStopped) => {
            // Only the first report has the original settings: a later attempt may find the source read-only.
            if switchover.source_writes.is_none() {
                switchover.source_writes = Some(*before);
                note(
                    switchover,
                    now,
                    "the source's settings were noted, to be restored if it is cancelled",
                );
            }
        }
        (ReportOutcome::StoppedAt(position), kind @ SwitchStepKind::WritesStopped)
            if !position.is_empty() =>
        {
            switchover.stop_position.clone_from(position);
            // An early confirmation has set it.
            if switchover.writes_stopped_at_ms == 0 {
                switchover.writes_stopped_at_ms = now;
            }
            complete_step(switchover, now, kind, "writes have stopped");
        }
        (
            ReportOutcome::QuietUntil(position),
            SwitchStepKind::Drained | SwitchStepKind::ForwardStopped | SwitchStepKind::Objects,
        ) if !position.is_empty() => {
            if let Some(step) = current_step_mut(switchover) {
                step.quiet_until.clone_from(position);
            }
            if command.step() == SwitchStepKind::Objects {
                switchover.reverse_from.clone_from(&command.destination_end);
            }
        }

        (ReportOutcome::ProgramsCreated(message), SwitchStepKind::Objects) if switchover.moves_programs => {
            // A report that comes twice must not reopen what was completed since.
            if switchover.programs_created {
                return refuse(codes::api::CONFLICT, "routines have been created");
            }
            switchover.programs_created = true;
            record_items(switchover, now, command);
            note(switchover, now, format!("objects: {message}"));
        }
        (ReportOutcome::ProgramsActivated(message), SwitchStepKind::Objects)
            if switchover.programs_created =>
        {
            if switchover.programs_activated {
                return refuse(codes::api::CONFLICT, "routines have been activated");
            }
            switchover.programs_activated = true;
            record_items(switchover, now, command);
            note(switchover, now, format!("objects: {message}"));
        }
        // The write can no longer be replicated, so the user must learn of it.
        (ReportOutcome::Written(error), kind @ SwitchStepKind::Objects) => {
            record_failure(switchover, now, kind, error)
        }

        _ => {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "this cannot be said of that sub-step",
            );
        }
    }
    Ok(0)
}

/// Adds the reported items whose names are new.
fn add_new_items(switchover: &mut Switchover, command: &ReportSwitchover) {
    for item in command.items.iter().take(MAX_ITEMS) {
        if !switchover.items.iter().any(|known| known.name == item.name) {
            switchover.items.push(item.clone());
        }
    }
}

/// Adds the reported items, or replaces those of the same names. What the user has completed stays completed.
fn record_items(switchover: &mut Switchover, now: i64, command: &ReportSwitchover) {
    for reported in command.items.iter().take(MAX_PROGRAM_ITEMS) {
        let mut item = reported.clone();
        item.completed_at_ms = if item.automatic { now } else { 0 };
        match switchover.items.iter_mut().find(|known| known.name == item.name) {
            Some(known) if known.completed_at_ms != 0 && !known.automatic => known.program = item.program,
            // Only the comparison of the schemas knows what became of its items.
            Some(known) if known.schema_difference && !item.schema_difference => {}
            Some(known) => {
                item.deferred = known.deferred;
                *known = item;
            }
            None => switchover.items.push(item),
        }
    }
    if !command.accounts.is_empty() {
        switchover.accounts = command.accounts.iter().take(MAX_PROGRAM_ITEMS).cloned().collect();
    }
}

/// The error with its message cut to a bounded length.
pub(super) fn bounded(error: &ErrorInfo) -> ErrorInfo {
    ErrorInfo {
        message: error.message.chars().take(4 * MAX_TEXT).collect(),
        ..error.clone()
    }
}

fn record_failure(switchover: &mut Switchover, now: i64, kind: SwitchStepKind, error: &ErrorInfo) {
    let error = bounded(error);
    note(
        switchover,
        now,
        format!("{}: {} {}", step_label(kind), error.code, error.message),
    );
    withdraw_confirmation(switchover, now);
    if let Some(step) = current_step_mut(switchover) {
        fail_step(step, error);
    }
}

fn complete_step(switchover: &mut Switchover, now: i64, kind: SwitchStepKind, message: &str) {
    if let Some(step) = step_mut(switchover, kind) {
        step.set_state(SwitchStepState::Done);
        step.finished_at_ms = now;
        step.error = None;
    }
    note_end(switchover, kind, now, message);
}

/// Returns to a failed `writes-stopped`, because the source was written after the stop. Synchronization continues.
fn undo_write_stop(record: &mut ProjectRecord, now: i64, error: &ErrorInfo) {
    let Some(switchover) = under_way_mut(record) else {
        return;
    };
    let error = bounded(error);
    note(
        switchover,
        now,
        format!(
            "{} {}; back to writes-stopped, synchronization goes on",
            error.code, error.message
        ),
    );

    switchover.stop_position.clear();
    switchover.writes_stopped_at_ms = 0;
    switchover.drained_position.clear();
    for step in &mut switchover.steps {
        // Reverse replication may have been left out from the start.
        if matches!(
            step.kind(),
            SwitchStepKind::Precheck | SwitchStepKind::Prepared | SwitchStepKind::WayBack
        ) {
            continue;
        }
        step.finished_at_ms = 0;
        step.summary.clear();
        step.quiet_until.clear();
        step.unchecked = false;
        step.error = None;
        if step.kind() == SwitchStepKind::WritesStopped {
            fail_step(step, error.clone());
        } else {
            step.set_state(SwitchStepState::Waiting);
        }
    }

    let tracks_changes = verifies_changes(switchover);
    end_workers(record);
    if tracks_changes {
        // The verification may have ended; it resumes from its checkpoint.
        renew(record, ComponentKind::FullVerification, now);
    }
    if record.settle {
        continue_sync(record, now);
    }
}
