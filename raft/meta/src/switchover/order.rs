//! Derives the next task of the switchover component from the project's record.
//!
//! The component keeps no progress of its own, so a new owner derives the same task and repeats it. Within `objects` the
//! order matters: constraints and programs are created, the user completes the items, the last check of the log records
//! where reverse replication begins, and only then are events enabled at the destination. So all that those events write is
//! replicated back.

use oms_proto::{
    meta::ProjectRecord,
    v1::{
        ComponentState, ProjectState, SourceWrites, StepKind, SwitchStep, SwitchStepKind, SwitchStepState,
        Switchover, SwitchoverState,
    },
};
use oms_types::ComponentKind;

use super::{current_step, is_quiet, prepared::schema_waits, under_way, worker};
use crate::project::changes::settled;

/// A task that the switchover component performs on the databases.
#[derive(Clone, Debug, PartialEq)]
pub enum SwitchoverWork {
    /// Check the destination's lag, and find the objects that only the user can migrate.
    Precheck,
    /// Apply the source's schema changes at the destination, and report the differences that remain.
    ApplySchema,
    /// Make sure that writes have stopped, and report the end of the source's log.
    StopWrites {
        /// Set the source read-only. Otherwise the user has stopped the writers.
        set_read_only: bool,
        /// The source's earlier write settings, if they were recorded.
        before: Option<SourceWrites>,
    },
    /// Check the source's log from the stop position to its end for changes of the project's tables.
    LookAtLog {
        /// The encoded position at which to begin.
        stop_position: String,
    },
    /// Raise the destination's counters and create programs there, with events disabled. Changes nothing at the source.
    CreatePrograms,
    /// Guard triggers and disable events at the source, then enable events at the destination.
    ActivatePrograms,
    /// Make sure that a reverse project replicates the destination's changes.
    WayBack,
    /// Allow writes at the source as before.
    Undo {
        /// The source's earlier write settings.
        before: SourceWrites,
    },
}

/// A switchover task, with the identifiers that its report must carry.
#[derive(Clone, Debug, PartialEq)]
pub struct SwitchoverOrder {
    /// The switchover's number.
    pub number: u32,
    /// The sub-step.
    pub step: SwitchStepKind,
    /// The sub-step's attempt.
    pub attempt: u32,
    /// The task.
    pub work: SwitchoverWork,
}

/// The current task of the switchover component, as a function of the record, so that every owner derives the same task
/// after an interruption. Every piece of work may be done again.
pub fn switchover_order(record: &ProjectRecord) -> Option<SwitchoverOrder> {
    let project = record.public.as_ref()?;
    let switchover = under_way(project)?;

    if switchover.state() == SwitchoverState::Cancelling {
        let step = switchover
            .steps
            .iter()
            .find(|step| step.kind() == SwitchStepKind::WritesStopped)?;
        let before = switchover.source_writes?;
        return Some(order(switchover, step, SwitchoverWork::Undo { before }));
    }

    let step = current_step(switchover).filter(|_| project.state() == ProjectState::Running)?;
    let runs = step.state() == SwitchStepState::Running;
    let check_log_if = |due: bool| {
        let due = due && !is_quiet(switchover, step);
        due.then(|| SwitchoverWork::LookAtLog {
            stop_position: switchover.stop_position.clone(),
        })
    };

    let work = match step.kind() {
        SwitchStepKind::Prepared if runs && schema_waits(switchover) => Some(SwitchoverWork::ApplySchema),
        SwitchStepKind::Unspecified | SwitchStepKind::Prepared | SwitchStepKind::Verified => None,
        SwitchStepKind::Precheck => runs.then_some(SwitchoverWork::Precheck),
        SwitchStepKind::WritesStopped => runs.then_some(SwitchoverWork::StopWrites {
            set_read_only: switchover.set_read_only,
            before: switchover.source_writes,
        }),
        SwitchStepKind::Drained => check_log_if(runs && settled(record).is_some()),
        SwitchStepKind::ForwardStopped => check_log_if(runs && !switchover.forward_stopped),
        SwitchStepKind::Objects if !runs || !constraints_are_created(record) => None,
        SwitchStepKind::Objects if programs_wait(switchover) => Some(SwitchoverWork::CreatePrograms),
        SwitchStepKind::Objects if !items_are_complete(switchover) => None,
        // After the check that records where reverse replication begins: what events write from now on comes back.
        SwitchStepKind::Objects => check_log_if(true)
            .or_else(|| activation_waits(switchover).then_some(SwitchoverWork::ActivatePrograms)),
        SwitchStepKind::WayBack => runs.then_some(SwitchoverWork::WayBack),
    }?;
    Some(order(switchover, step, work))
}

fn order(switchover: &Switchover, step: &SwitchStep, work: SwitchoverWork) -> SwitchoverOrder {
    SwitchoverOrder {
        number: switchover.number,
        step: step.kind(),
        attempt: step.attempt,
        work,
    }
}

/// Whether the project migrates the schema. Only then are constraints postponed until the switchover.
pub(super) fn has_schema(record: &ProjectRecord) -> bool {
    let project = record.public.as_ref();
    project.is_some_and(|project| {
        project
            .steps
            .iter()
            .any(|step| step.kind() == StepKind::StructTransfer)
    })
}

/// Whether foreign keys and checks that waited have been created.
pub(super) fn constraints_are_created(record: &ProjectRecord) -> bool {
    let is_completed = worker(record, ComponentKind::SchemaMigration)
        .is_some_and(|component| component.state() == ComponentState::Completed);
    is_completed || !has_schema(record)
}

/// Whether the user has done everything that only the user can do. An emergency cut-over lists that, and does not wait.
pub(super) fn items_are_complete(switchover: &Switchover) -> bool {
    switchover.emergency || switchover.items.iter().all(|item| item.completed_at_ms != 0)
}

/// Whether counters and programs are still to be brought to the destination.
pub(super) fn programs_wait(switchover: &Switchover) -> bool {
    switchover.moves_programs && !switchover.programs_created
}

/// Whether triggers and events are still to change sides.
pub(super) fn activation_waits(switchover: &Switchover) -> bool {
    switchover.moves_programs && !switchover.programs_activated
}
