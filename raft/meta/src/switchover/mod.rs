//! The switchover state machine: the order of sub-steps, and queries shared by its modules. The design is in
//! `node/docs/design/switchover.md`.
//!
//! ```text
//! Precheck ─▶ [Prepared] ─▶ WritesStopped ─▶ Drained ─▶ Verified ─▶ ForwardStopped ─▶ Objects ─▶ [WayBack]
//!                                 ▲             │                         │
//!                                 └─────────────┴─ the source was written ┘
//! ```
//!
//! Bracketed sub-steps are optional. Each must be done or skipped before the next begins. Once `forward_stopped` is set,
//! the switchover can neither return to `WritesStopped` nor be cancelled. Until then an expired verification repeats
//! `Prepared` or, during the write stop, `Drained`, and a deadline that passes cancels the switchover.
//!
//! No write is lost or repeated if no sub-step is skipped. `Drained` ends only when incremental synchronization has settled
//! at or after the stop position, and `forward_stopped` is set only when the source's log shows no later change of the
//! project's tables. From then on, capture and apply are never assigned to run again. The next action is a function of the
//! project's record, so any leader or owner can continue after a crash. Transitions name the record's version, and reports
//! name the epoch, sub-step and attempt, so stale ones are refused.

mod advance;
mod begin;
mod deadline;
mod decide;
mod emergency;
mod expiry;
mod migration;
mod open_items;
mod order;
mod prepared;
mod report;
mod source_watch;
mod traffic;

use oms_proto::{
    meta::{ComponentRecord, Desired, ProjectRecord},
    v1::{
        ErrorInfo, Project, ProjectState, StepKind, SwitchStep, SwitchStepKind, SwitchStepState, Switchover,
        SwitchoverLogLine, SwitchoverState,
    },
};
use oms_types::ComponentKind;

pub use begin::{DEFAULT_MAX_LAG_SECONDS, planned_switchover, switchover_missing};
pub use emergency::emergency_switchover;
pub use migration::MigrationProjects;
pub use order::{SwitchoverOrder, SwitchoverWork, switchover_order};
pub use prepared::{
    VerificationOrder, VerificationWork, opens_logs, prepares_constraints, verification_order,
};
pub use report::MAX_PROGRAM_ITEMS;
pub use source_watch::running_watch;

pub(crate) use advance::{failed_component, next_switch};
pub(crate) use deadline::cancellation_at_deadline;
pub(crate) use decide::abandon;
pub(crate) use expiry::repeat_expired_steps;
pub(crate) use source_watch::clears_alert;

/// The most switchovers that a project remembers.
const MAX_KEPT_SWITCHOVERS: usize = 20;
/// The most lines in a switchover's log.
const LOG_LINES: usize = 100;
/// The most characters in a reason to skip, and in other texts of users.
const MAX_TEXT: usize = 500;
/// The most skips in one switchover.
const MAX_SKIPS: usize = 50;

/// The sub-steps that every switchover has, in their order.
const ORDER: [SwitchStepKind; 6] = [
    SwitchStepKind::Precheck,
    SwitchStepKind::WritesStopped,
    SwitchStepKind::Drained,
    SwitchStepKind::Verified,
    SwitchStepKind::ForwardStopped,
    SwitchStepKind::Objects,
];

/// The switchover that has begun and not ended.
pub(crate) fn under_way(project: &Project) -> Option<&Switchover> {
    project.switchovers.last().filter(|switchover| {
        matches!(
            switchover.state(),
            SwitchoverState::Running | SwitchoverState::Cancelling
        )
    })
}

pub(crate) fn under_way_mut(record: &mut ProjectRecord) -> Option<&mut Switchover> {
    record
        .public
        .as_mut()?
        .switchovers
        .last_mut()
        .filter(|switchover| {
            matches!(
                switchover.state(),
                SwitchoverState::Running | SwitchoverState::Cancelling
            )
        })
}

/// Whether a cancelled switchover has yet to restore the source's settings.
pub(crate) fn is_cancelling(project: &Project) -> bool {
    under_way(project).is_some_and(|switchover| switchover.state() == SwitchoverState::Cancelling)
}

/// Whether a project's capture and application of changes have ended permanently.
pub(crate) fn forward_stopped(project: &Project) -> bool {
    project
        .switchovers
        .iter()
        .any(|switchover| switchover.forward_stopped)
}

/// The switchover that has ended a project's forward direction permanently and is done itself.
pub fn switched_over(project: &Project) -> Option<&Switchover> {
    project
        .switchovers
        .iter()
        .find(|switchover| switchover.forward_stopped && switchover.state() == SwitchoverState::Done)
}

/// Whether a switchover is about to create its reverse project, whose log begins here.
pub(crate) fn creates_reverse_project(switchover: &Switchover, log_start: &str) -> bool {
    let runs = current_step(switchover).is_some_and(|step| {
        step.kind() == SwitchStepKind::WayBack && step.state() == SwitchStepState::Running
    });
    runs && !log_start.is_empty() && switchover.reverse_from == log_start
}

/// Whether a sub-step is done or skipped.
fn is_over(step: &SwitchStep) -> bool {
    matches!(step.state(), SwitchStepState::Done | SwitchStepState::Skipped)
}

/// The first sub-step that is neither done nor skipped.
pub(crate) fn current_step(switchover: &Switchover) -> Option<&SwitchStep> {
    switchover.current_step()
}

fn current_step_mut(switchover: &mut Switchover) -> Option<&mut SwitchStep> {
    switchover.steps.iter_mut().find(|step| !is_over(step))
}

fn step_mut(switchover: &mut Switchover, kind: SwitchStepKind) -> Option<&mut SwitchStep> {
    switchover.steps.iter_mut().find(|step| step.kind() == kind)
}

/// A sub-step's name as the command line has it.
fn step_label(kind: SwitchStepKind) -> String {
    kind.name().replace('_', "-")
}

/// Appends a line to the switchover's bounded log.
fn note(switchover: &mut Switchover, at_ms: i64, text: impl Into<String>) {
    let text = text.into();
    switchover.log.push(SwitchoverLogLine { at_ms, text });
    let excess = switchover.log.len().saturating_sub(LOG_LINES);
    switchover.log.drain(..excess);
}

/// Drops an early confirmation: until a failure is fixed, applications may have been started again.
fn withdraw_confirmation(switchover: &mut Switchover, now: i64) {
    if std::mem::take(&mut switchover.confirmed_at_ms) != 0 {
        note(switchover, now, "writes-stopped must be confirmed again");
    }
}

/// The component of this kind, if it was last assigned or reset for a switchover.
fn worker(record: &ProjectRecord, kind: ComponentKind) -> Option<&ComponentRecord> {
    record
        .components
        .iter()
        .find(|component| component.kind == kind.as_str() && component.step() == StepKind::TransferAppSwitch)
}

/// Ends the verification and schema migration components that work for the switchover.
fn end_workers(record: &mut ProjectRecord) {
    let worker_kinds = [
        ComponentKind::FullVerification.as_str(),
        ComponentKind::SchemaMigration.as_str(),
    ];
    for component in &mut record.components {
        if component.step() == StepKind::TransferAppSwitch && worker_kinds.contains(&component.kind.as_str())
        {
            component.set_desired(Desired::Stop);
        }
    }
}

/// Stops the switchover's own component.
fn end_switchover_component(record: &mut ProjectRecord) {
    for component in &mut record.components {
        if component.kind == ComponentKind::Switchover.as_str() {
            component.set_desired(Desired::Stop);
        }
    }
}

/// Whether no changes at the source after the stop position are known, or the check does not apply.
fn is_quiet(switchover: &Switchover, step: &SwitchStep) -> bool {
    switchover.emergency
        || switchover.stop_position.is_empty()
        || step.unchecked
        || !step.quiet_until.is_empty()
}

fn fail_step(step: &mut SwitchStep, error: ErrorInfo) {
    step.set_state(SwitchStepState::Failed);
    step.error = Some(error);
}

/// Whether the Store must neither advance nor drop its replication slot.
pub fn keeps_slot(record: &ProjectRecord) -> bool {
    reads_from_stop(record)
        || prepared::opens_logs(record)
        || record.public.as_ref().is_some_and(outlives_store)
}

/// Whether the slot stays after the switchover: the watch reads it, or the source is dead.
fn outlives_store(project: &Project) -> bool {
    let is_emergency = switched_over(project).is_some_and(|switchover| switchover.emergency);
    running_watch(project).is_some() || is_emergency && project.state() == ProjectState::Finished
}

/// Whether a switchover of the project may still read the source's log from its stop position. That excludes the preparation
/// and the wait for the user, which may take hours: whatever is applied by then lies before a stop position that is read
/// later.
pub fn reads_from_stop(record: &ProjectRecord) -> bool {
    let before_stop = |step: &SwitchStep| match step.kind() {
        SwitchStepKind::Prepared => true,
        SwitchStepKind::WritesStopped => step.state() == SwitchStepState::NeedsUser,
        _ => false,
    };
    let switchover = record.public.as_ref().and_then(under_way);
    switchover.is_some_and(|switchover| !current_step(switchover).is_some_and(before_stop))
}

/// Orders a second removal of the Store, which drops its replication slot. The first one, during the switchover, has left
/// the slot for the last check of the log. Switchovers from below feature level 7 have no such source.
fn remove_store_again(record: &mut ProjectRecord) {
    let last = record
        .public
        .as_ref()
        .and_then(|project| project.switchovers.last());
    if !last.is_some_and(|switchover| switchover.forward_stopped && switchover.moves_programs) {
        return;
    }
    for store in record
        .components
        .iter_mut()
        .filter(|component| component.kind == ComponentKind::Store.as_str())
    {
        store.removed = false;
        store.epoch = store.epoch.saturating_add(1);
    }
}

impl crate::MetaState {
    /// Whether a switchover of the project, or the one that has created it as its reverse project, has stopped writes and not ended.
    pub fn is_in_write_stop(&self, id: &str) -> bool {
        let public = |id: &str| self.project(id)?.public.as_ref();
        let with_forward_project = public(id)
            .into_iter()
            .flat_map(|project| [Some(project), public(&project.reverse_of)]);
        with_forward_project
            .flatten()
            .filter_map(|project| project.switchovers.last())
            .any(|switchover| switchover.writes_stopped_at_ms != 0 && switchover.finished_at_ms == 0)
    }
}
