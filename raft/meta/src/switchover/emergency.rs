//! The emergency cut-over: a switchover that applies what was captured and does not use the source.
//!
//! Only `drained`, `forward-stopped` and `objects` remain of the sub-steps. The Store is restarted on the node where it last
//! captured, because other nodes lack that change log. It reports the log's end, and incremental synchronization settles
//! there, so the destination has each captured transaction once. What the source committed later is lost, and the
//! switchover's summary says so.

use oms_proto::{
    meta::{Desired, KeepObjects, ProjectRecord},
    v1::{
        CapturedEnd, ComponentState, Project, ProjectState, StepKind, StepState, SwitchStepKind,
        SwitchStepState, Switchover, SwitchoverState,
    },
};
use oms_types::{ComponentKind, codes};

use super::{
    current_step, end_workers, expiry::reopen, is_over, note, switched_over, under_way, under_way_mut,
};
use crate::{
    capabilities_of,
    cluster::node::is_removed,
    project::{
        bump,
        changes::{is_under_way, restart_component, settle_sync},
        resume,
        steps::is_passed,
        stops::forget_blocker,
    },
    state::{CommandResult, MetaState, refuse},
};

/// The emergency cut-over that is under way.
pub fn emergency_switchover(record: &ProjectRecord) -> Option<&Switchover> {
    under_way(record.public.as_ref()?)
        .filter(|switchover| switchover.emergency && switchover.state() == SwitchoverState::Running)
}

/// All reasons why a project cannot be cut over; empty if it can.
pub(super) fn missing(state: &MetaState, record: &ProjectRecord, project: &Project) -> Vec<String> {
    use {ProjectState as State, StepKind as Kind};

    let mut missing = Vec::new();
    if switched_over(project).is_some() {
        missing.push("the project has switched over".to_owned());
    } else if !project.parent.is_empty() || project.changes.last().is_some_and(is_under_way) {
        missing.push("objects are being added; end that first (`omsnode project objects abort`)".to_owned());
    } else if !matches!(project.state(), State::Running | State::Suspend | State::Failed) {
        missing.push(format!("the project is {}", project.state().name()));
    }
    if project.steps.iter().all(|step| step.kind() != Kind::IncrTransfer) {
        missing
            .push("the project has no incremental synchronization: it has no step INCR_TRANSFER".to_owned());
    }

    let mut components = record.components.iter();
    let store = components.find(|component| component.kind == ComponentKind::Store.as_str());
    let has_captured = store
        .and_then(|component| component.facts.as_ref())
        .is_some_and(|facts| !facts.store_start.is_empty());
    let unfinished = project.steps.iter().find(|step| match step.kind() {
        Kind::TransferPrecheck | Kind::StructTransfer | Kind::FullTransfer | Kind::IndexTransfer => {
            !is_passed(step.state())
        }
        Kind::TransferIncrLogPull => !has_captured,
        _ => false,
    });
    if let Some(step) = unfinished {
        let kind = step.kind().name();
        let step_state = step.state().name();
        missing.push(format!("the step {kind} is {step_state}, and needs the source"));
    }

    let destination = state.data_source(&record.destination_id).map(capabilities_of);
    if let Some(queue) = destination.filter(|destination| destination.messages) {
        missing.push(format!(
            "the destination is {}, which applications cannot be switched to",
            queue.product
        ));
    }
    missing
}

impl MetaState {
    /// Makes the switchover that is under way an emergency cut-over, or begins the open sub-steps of one again.
    pub(super) fn cut_over(&mut self, now: i64, id: &str) -> CommandResult {
        let components = self
            .projects
            .get(id)
            .into_iter()
            .flat_map(|record| &record.components);
        // A Store that cannot reach its source is moved to other nodes, which lack what it has captured.
        let log_node = components
            .filter(|component| component.kind == ComponentKind::Store.as_str())
            .find_map(|component| Some(component.facts.as_ref()?.captured_on))
            .filter(|node| self.node(*node).is_some_and(|node| !is_removed(node)));

        let Some(record) = self.project_mut(id) else {
            return refuse(codes::api::INTERNAL, "the project is gone");
        };
        let Some(switchover) = under_way_mut(record) else {
            return refuse(codes::api::INTERNAL, "no switchover is under way");
        };

        let drains = !switchover.forward_stopped;
        leave_source(switchover, now);
        resume_without_source(record, now);
        end_workers(record);
        // The switchover component may be waiting for the source.
        restart_components(record, ComponentKind::Switchover, now);

        if drains {
            serve_log(record, log_node, now);
        }
        bump(record, now)
    }

    /// Stores a copy of the source's objects for an emergency cut-over. Users see nothing of it, so the project keeps its
    /// version.
    pub(crate) fn keep_objects(&mut self, command: &KeepObjects) -> CommandResult {
        let record = self.owned_project(&command.project, ComponentKind::IncrSync, command.epoch)?;
        if !command.continues {
            record.kept_objects.clone_from(&command.objects);
            return Ok(0);
        }

        let both = record.kept_objects.as_mut().zip(command.objects.as_ref());
        let Some((kept, part)) = both.filter(|(kept, part)| kept.read_at_ms == part.read_at_ms) else {
            return refuse(
                codes::api::WRONG_STATE,
                "the objects continue another reading of the source",
            );
        };
        kept.constraints.extend_from_slice(&part.constraints);
        kept.items.clone_from(&part.items);
        Ok(0)
    }
}

/// Leaves out the sub-steps that need the source, and begins the others again.
fn leave_source(switchover: &mut Switchover, now: i64) {
    use SwitchStepKind as Kind;

    switchover.set_state(SwitchoverState::Running);
    switchover.emergency = true;
    switchover.moves_programs = true;
    // The accounts' passwords are at the source.
    switchover.move_accounts &= switchover.programs_created;
    switchover.watches_source = false;
    switchover.compares_schemas = false;

    super::open_items::undo_hold(switchover);
    switchover.confirmed_at_ms = 0;
    switchover.change_verification = None;
    if switchover.writes_stopped_at_ms == 0 {
        switchover.writes_stopped_at_ms = now;
    }

    let has_ended = switchover.forward_stopped;
    if !has_ended {
        switchover.captured = None;
    }
    for step in &mut switchover.steps {
        match step.kind() {
            Kind::Drained | Kind::ForwardStopped if !has_ended => reopen(step),
            _ if is_over(step) => {}
            Kind::Drained | Kind::ForwardStopped => {}
            Kind::Objects => reopen(step),
            _ => {
                step.set_state(SwitchStepState::Skipped);
                step.finished_at_ms = now;
                step.error = None;
                "left out: it needs the source".clone_into(&mut step.summary);
            }
        }
    }

    note(
        switchover,
        now,
        "emergency cut-over: the source is not used any more",
    );
}

/// Resumes a paused or failed project, without the steps that would wait for the source.
pub(super) fn resume_without_source(record: &mut ProjectRecord, now: i64) {
    let state = record.public.as_ref().map(Project::state);
    if matches!(state, Some(ProjectState::Suspend | ProjectState::Failed)) {
        forget_blocker(record);
        resume(record);
    }
    end_steps(record, now);
}

/// Restarts components, so that they are built from the current record.
pub(super) fn restart_components(record: &mut ProjectRecord, kind: ComponentKind, now: i64) {
    for component in record
        .components
        .iter_mut()
        .filter(|component| component.kind == kind.as_str())
    {
        restart_component(component, now);
    }
}

/// Ends the project's steps that need the source, and stops the verification.
fn end_steps(record: &mut ProjectRecord, now: i64) {
    let steps = record.public.iter_mut().flat_map(|project| &mut project.steps);
    for step in steps.filter(|step| !is_passed(step.state())) {
        match step.kind() {
            StepKind::TransferIncrLogPull => step.set_state(StepState::Finished),
            StepKind::FullVerifier => {
                step.set_state(StepState::Skipped);
                "skipped in the emergency cut-over".clone_into(&mut step.summary);
            }
            _ => continue,
        }
        step.finished_at_ms = now;
    }

    for component in &mut record.components {
        if component.kind == ComponentKind::FullVerification.as_str() {
            component.set_desired(Desired::Stop);
        }
    }
}

/// Starts the Store again, on the node that has its log.
fn serve_log(record: &mut ProjectRecord, log_node: Option<u64>, now: i64) {
    let stores = record.components.iter_mut();
    for store in stores.filter(|component| component.kind == ComponentKind::Store.as_str()) {
        store.node = log_node.unwrap_or(store.node);
        store.set_state(ComponentState::Assigned);
        store.set_desired(Desired::Run);
        store.error = None;
        store.avoid.clear();
        restart_component(store, now);
    }
}

/// Orders incremental synchronization to settle at the end of the change log.
pub(super) fn report_captured(record: &mut ProjectRecord, now: i64, end: &CapturedEnd) -> CommandResult {
    let drains = emergency_switchover(record)
        .and_then(current_step)
        .is_some_and(|step| step.kind() == SwitchStepKind::Drained);
    let Some(switchover) = under_way_mut(record).filter(|_| drains) else {
        return refuse(
            codes::api::CONFLICT,
            "no emergency cut-over applies the change log",
        );
    };

    if switchover.captured.as_ref() != Some(end) {
        switchover.captured = Some(end.clone());
        note(
            switchover,
            now,
            format!("the change log ends at {}", end.description),
        );
        settle_sync(record, now, &end.position);
    }
    bump(record, now)
}

/// The destination's final state, in one line.
pub(super) fn outcome(switchover: &Switchover) -> String {
    let is_drained = switchover
        .steps
        .iter()
        .any(|step| step.kind() == SwitchStepKind::Drained && step.state() == SwitchStepState::Done);
    let applied = match &switchover.captured {
        _ if !is_drained => "the captured changes were not all applied".to_owned(),
        Some(end) => format!("changes up to {} are applied", end.description),
        None => "changes up to the stop of writes are applied".to_owned(),
    };
    let left = switchover
        .items
        .iter()
        .filter(|item| item.completed_at_ms == 0)
        .count();
    format!(
        "emergency cut-over: {applied}; later commits of the source are lost; items left to the user: {left}"
    )
}
