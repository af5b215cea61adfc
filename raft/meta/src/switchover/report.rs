//! Applies the switchover component's reports to the state.

use oms_proto::{
    meta::{ProjectRecord, ReportSwitchover, report_switchover::Outcome as Said},
    v1::{ErrorInfo, SwitchStepKind, SwitchStepState, Switchover, SwitchoverState},
};
use oms_types::{ComponentKind, codes};

use super::{
    MAX_TEXT,
    advance::{note_end, renew},
    decide::canceled,
    end_workers, fails, note,
    prepared::verifies_changes,
    present, present_mut, shown, step_mut, under_way_mut, withdraw_confirmation,
};
use crate::{
    changes::restart,
    project::bump,
    state::{CommandResult, MetaState, refuse},
};

/// Items that a report may add.
const MAX_ITEMS: usize = 1_000;
/// Items and accounts that a report may add to a switchover that moves programs. Its component reports no more.
pub const MAX_PROGRAM_ITEMS: usize = 5_000;

impl MetaState {
    pub(crate) fn report_switchover(&mut self, now: i64, c: &ReportSwitchover) -> CommandResult {
        let reporter = match c.outcome {
            Some(Said::ChangeVerification(_) | Said::Prepared(_)) => ComponentKind::FullVerification,
            Some(Said::Captured(_)) => ComponentKind::Store,
            _ => ComponentKind::Switchover,
        };
        let record = self.owned(&c.project, reporter, c.epoch)?;
        match &c.outcome {
            Some(Said::Watched(found)) => return super::source_watch::report(record, now, found),
            Some(Said::Captured(end)) => return super::emergency::report_captured(record, now, end),
            _ => {}
        }
        let Some(switchover) = under_way_mut(record).filter(|s| s.number == c.number) else {
            return refuse(codes::api::CONFLICT, "this switchover is over");
        };
        let Some(said) = &c.outcome else {
            return refuse(codes::api::INVALID_ARGUMENT, "the report is empty");
        };
        if let Said::Undone(words) = said {
            if switchover.state() != SwitchoverState::Cancelling {
                return refuse(codes::api::CONFLICT, "nothing is to be undone");
            }
            note(switchover, now, format!("undone: {words}"));
            canceled(record, now);
            return bump(record, now);
        }
        if let Said::ChangeVerification(known) = said {
            if !verifies_changes(switchover) {
                return refuse(codes::api::CONFLICT, "all rows are compared at rest");
            }
            switchover.change_verification = Some(known.clone());
            let version = bump(record, now);
            if known.differing_rows > 0 {
                self.expire_by_differences(now, &c.project, false);
            }
            return version;
        }
        let is_present = switchover.state() == SwitchoverState::Running
            && present(switchover).is_some_and(|s| {
                s.kind() == c.step() && s.attempt == c.attempt && s.state() == SwitchStepState::Running
            });
        if !is_present {
            return refuse(codes::api::CONFLICT, "the switchover is not there any more");
        }
        match (said, c.step()) {
            (Said::Failed(error), kind) => failed(switchover, now, kind, error),
            (Said::Note(words), kind) => {
                let words: String = words.chars().take(4 * MAX_TEXT).collect();
                note_end(switchover, kind, now, &words);
            }
            (Said::Done(words), kind @ SwitchStepKind::Precheck) if switchover.moves_programs => {
                record_items(switchover, now, c);
                over(switchover, now, kind, words);
            }
            (Said::SchemaApplied(words), SwitchStepKind::Prepared) if switchover.compares_schemas => {
                switchover.schema_applied = true;
                record_items(switchover, now, c);
                note(switchover, now, format!("prepared: {words}"));
            }
            (Said::ProgramsCreated(words), SwitchStepKind::Objects) if switchover.moves_programs => {
                // A report that comes twice must not reopen what was completed since.
                if switchover.programs_created {
                    return refuse(codes::api::CONFLICT, "routines have been created");
                }
                switchover.programs_created = true;
                record_items(switchover, now, c);
                note(switchover, now, format!("objects: {words}"));
            }
            (Said::ProgramsActivated(words), SwitchStepKind::Objects) if switchover.programs_created => {
                if switchover.programs_activated {
                    return refuse(codes::api::CONFLICT, "routines have been activated");
                }
                switchover.programs_activated = true;
                record_items(switchover, now, c);
                note(switchover, now, format!("objects: {words}"));
            }
            (Said::Done(words), kind @ SwitchStepKind::Precheck) => {
                for item in c.items.iter().take(MAX_ITEMS) {
                    if !switchover.items.iter().any(|i| i.name == item.name) {
                        switchover.items.push(item.clone());
                    }
                }
                over(switchover, now, kind, words);
            }
            (Said::Done(words), kind @ SwitchStepKind::WayBack)
            | (Said::Prepared(words), kind @ SwitchStepKind::Prepared) => over(switchover, now, kind, words),
            (Said::Before(before), SwitchStepKind::WritesStopped) => {
                // The first is how it really was.
                if switchover.source_writes.is_none() {
                    switchover.source_writes = Some(*before);
                    note(
                        switchover,
                        now,
                        "the source's settings were noted, to be restored if it is cancelled",
                    );
                }
            }
            (Said::StoppedAt(position), kind @ SwitchStepKind::WritesStopped) if !position.is_empty() => {
                switchover.stop_position.clone_from(position);
                // An early confirmation has set it.
                if switchover.writes_stopped_at_ms == 0 {
                    switchover.writes_stopped_at_ms = now;
                }
                over(switchover, now, kind, "writes have stopped");
            }
            (
                Said::QuietUntil(position),
                SwitchStepKind::Drained | SwitchStepKind::ForwardStopped | SwitchStepKind::Objects,
            ) if !position.is_empty() => {
                if let Some(step) = present_mut(switchover) {
                    step.quiet_until.clone_from(position);
                }
                if c.step() == SwitchStepKind::Objects {
                    switchover.reverse_from.clone_from(&c.destination_end);
                }
            }
            (Said::Written(error), SwitchStepKind::Drained | SwitchStepKind::ForwardStopped)
                if !switchover.forward_stopped =>
            {
                back(record, now, error);
            }
            // Too late to bring it over: the user must know.
            (Said::Written(error), kind @ SwitchStepKind::Objects) => failed(switchover, now, kind, error),
            _ => {
                return refuse(
                    codes::api::INVALID_ARGUMENT,
                    "this cannot be said of that sub-step",
                );
            }
        }
        // Incremental synchronization orders changes by the keys that it read when it began.
        if c.keys_changed && !record.settle {
            restart(record, now, false, "");
        }
        bump(record, now)
    }
}

/// Takes the reported items in place of those of their names. What the user has completed stays completed.
fn record_items(switchover: &mut Switchover, now: i64, c: &ReportSwitchover) {
    for reported in c.items.iter().take(MAX_PROGRAM_ITEMS) {
        let mut item = reported.clone();
        item.completed_at_ms = if item.automatic { now } else { 0 };
        match switchover.items.iter_mut().find(|i| i.name == item.name) {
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
    if !c.accounts.is_empty() {
        switchover.accounts = c.accounts.iter().take(MAX_PROGRAM_ITEMS).cloned().collect();
    }
}

pub(super) fn bounded(error: &ErrorInfo) -> ErrorInfo {
    ErrorInfo {
        message: error.message.chars().take(4 * MAX_TEXT).collect(),
        ..error.clone()
    }
}

fn failed(switchover: &mut Switchover, now: i64, kind: SwitchStepKind, error: &ErrorInfo) {
    let error = bounded(error);
    note(
        switchover,
        now,
        format!("{}: {} {}", shown(kind), error.code, error.message),
    );
    withdraw_confirmation(switchover, now);
    if let Some(step) = present_mut(switchover) {
        fails(step, error);
    }
}

fn over(switchover: &mut Switchover, now: i64, kind: SwitchStepKind, words: &str) {
    if let Some(step) = step_mut(switchover, kind) {
        step.set_state(SwitchStepState::Done);
        step.finished_at_ms = now;
        step.error = None;
    }
    note_end(switchover, kind, now, words);
}

/// Writes have not stopped: synchronization goes on, and the switchover waits before the stop of writes.
fn back(record: &mut ProjectRecord, now: i64, error: &ErrorInfo) {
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
        // The way back may have been left out from the start.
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
            fails(step, error.clone());
        } else {
            step.set_state(SwitchStepState::Waiting);
        }
    }
    let follows = verifies_changes(switchover);
    end_workers(record);
    if follows {
        // It may have ended; it goes on from its checkpoint.
        renew(record, ComponentKind::FullVerification, now);
    }
    if record.settle {
        restart(record, now, false, "");
    }
}
