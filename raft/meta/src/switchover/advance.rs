//! The automatic state transitions of a switchover.
//!
//! The leader proposes a transition without naming it. The state machine computes it again from the record, and only if the
//! project's version and the switchover's number are those that the leader saw. A stale or repeated proposal therefore
//! changes nothing. The deadline is checked first, with the command's time, so a switchover either stops forward replication
//! in time or is cancelled, never both.

use oms_proto::{
    meta::{AdvanceSwitchover, ComponentRecord, Desired, ProjectRecord, command::Body},
    v1::{
        ComponentState, ErrorInfo, Project, ProjectState, StepKind, StepState, SwitchStep, SwitchStepKind,
        SwitchStepState, Switchover, SwitchoverState, VerificationResult, VerifyScope,
    },
};
use oms_types::{ComponentKind, codes};

use super::{
    current_step, current_step_mut, deadline, end_switchover_component, fail_step, is_quiet, note,
    open_items,
    order::{activation_waits, constraints_are_created, has_schema, items_are_complete, programs_wait},
    prepared::{
        VerificationWork, constraints_wait, is_following, restarts_verification, schema_waits,
        verification_order,
    },
    step_label, step_mut, under_way, under_way_mut, withdraw_confirmation, worker,
};
use crate::{
    MetaCommand,
    component::is_live,
    project::{
        bump,
        changes::{settle_sync, settled},
        expiry::end_reverification,
    },
    state::{CommandResult, MetaState, refuse},
};

/// The next transition of a switchover.
#[derive(Clone, Debug, PartialEq)]
enum SwitchoverTransition {
    /// The sub-step begins.
    Begin,
    /// The sub-step is done; one line about it.
    Done(String),
    /// The sub-step has failed.
    Fail(ErrorInfo),
    /// The user has items to complete.
    AwaitItems,
    /// The items are complete.
    ItemsComplete,
    /// Capture and application end permanently.
    StopForward,
    /// All sub-steps are over.
    Finish,
}

/// The transition that is due, if any. A function of the record: proposed by the controller, checked again when
/// applied.
fn due_transition(record: &ProjectRecord, now: i64) -> Option<SwitchoverTransition> {
    use {SwitchStepKind as Kind, SwitchStepState as State};

    let project = record.public.as_ref()?;
    let switchover = under_way(project).filter(|switchover| {
        switchover.state() == SwitchoverState::Running && project.state() == ProjectState::Running
    })?;
    let Some(step) = current_step(switchover) else {
        return Some(SwitchoverTransition::Finish);
    };

    match (step.kind(), step.state()) {
        (_, State::Waiting) => Some(SwitchoverTransition::Begin),
        (Kind::Prepared, State::Running) => due_in_prepared(record, switchover, step, now),
        (Kind::Drained, State::Running) => due_in_drained(record, switchover, step),
        (Kind::Verified, State::Running) => {
            verification_outcome(worker(record, ComponentKind::FullVerification)?, now)
        }
        (Kind::ForwardStopped, State::Running) => due_in_forward_stopped(record, switchover, step),
        (Kind::Objects, State::Running) => due_in_objects(record, switchover, step),
        (Kind::Objects, State::NeedsUser) => {
            items_are_complete(switchover).then_some(SwitchoverTransition::ItemsComplete)
        }
        _ => None,
    }
}

/// `prepared` only fails or restarts here. Its verification keeps running, and itself reports that the sub-step is done.
fn due_in_prepared(
    record: &ProjectRecord,
    switchover: &Switchover,
    step: &SwitchStep,
    now: i64,
) -> Option<SwitchoverTransition> {
    if constraints_wait(record, switchover) {
        return failed_component(record)?
            .error
            .clone()
            .map(SwitchoverTransition::Fail);
    }
    if restarts_verification(record, step.attempt) {
        return Some(SwitchoverTransition::Begin);
    }

    let verification = worker(record, ComponentKind::FullVerification)?;
    verification_outcome(verification, now).filter(|next| matches!(next, SwitchoverTransition::Fail(_)))
}

/// `drained` is done when incremental synchronization has settled, and the source's log shows no write after the stop.
fn due_in_drained(
    record: &ProjectRecord,
    switchover: &Switchover,
    step: &SwitchStep,
) -> Option<SwitchoverTransition> {
    settled(record)?;

    if switchover.emergency {
        let end = switchover.captured.as_ref()?;
        let summary = format!("everything up to {} is applied", end.description);
        return Some(SwitchoverTransition::Done(summary));
    }
    is_quiet(switchover, step)
        .then(|| SwitchoverTransition::Done("everything up to the stop of writes is applied".to_owned()))
}

/// `forward-stopped` passes the point of no return after another check of the log, and then waits for capture and apply to
/// end.
fn due_in_forward_stopped(
    record: &ProjectRecord,
    switchover: &Switchover,
    step: &SwitchStep,
) -> Option<SwitchoverTransition> {
    if !switchover.forward_stopped {
        return is_quiet(switchover, step).then_some(SwitchoverTransition::StopForward);
    }

    let find = |kind: ComponentKind| {
        record
            .components
            .iter()
            .find(move |component| component.kind == kind.as_str())
    };
    let has_apply_stopped = find(ComponentKind::IncrSync).is_none_or(|sync| !is_live(sync));
    let is_store_removed = find(ComponentKind::Store).is_none_or(|store| store.removed);
    (has_apply_stopped && is_store_removed)
        .then(|| SwitchoverTransition::Done("nothing is captured or applied any more".to_owned()))
}

/// `objects` waits for the constraints and programs, then for the user's items, and then for the last check of the log and
/// the activation of the programs.
fn due_in_objects(
    record: &ProjectRecord,
    switchover: &Switchover,
    step: &SwitchStep,
) -> Option<SwitchoverTransition> {
    if let Some(error) = failed_component(record).and_then(|component| component.error.clone()) {
        return Some(SwitchoverTransition::Fail(error));
    }
    if !constraints_are_created(record) || programs_wait(switchover) {
        return None;
    }
    if !items_are_complete(switchover) {
        return Some(SwitchoverTransition::AwaitItems);
    }

    let is_done = is_quiet(switchover, step) && !activation_waits(switchover);
    is_done.then(|| SwitchoverTransition::Done(schema_summary(record)))
}

fn schema_summary(record: &ProjectRecord) -> String {
    let summary = worker(record, ComponentKind::SchemaMigration)
        .and_then(|component| component.facts.as_ref())
        .map(|facts| facts.summary.clone());
    summary.filter(|_| has_schema(record)).unwrap_or_default()
}

/// The transition that the end of a verification causes. Only a consistent result completes the sub-step.
fn verification_outcome(component: &ComponentRecord, now: i64) -> Option<SwitchoverTransition> {
    let facts = component.facts.as_ref();
    let closing_summary = facts.map(|facts| facts.summary.clone()).unwrap_or_default();
    match component.state() {
        ComponentState::Completed => match facts.and_then(|facts| facts.verification) {
            Some(result) if result.consistent => Some(SwitchoverTransition::Done(closing_summary)),
            _ => Some(SwitchoverTransition::Fail(ErrorInfo {
                code: codes::switchover::DIFFERENT.as_str().to_owned(),
                message: closing_summary,
                failed_at_ms: now,
                fields: None,
            })),
        },
        ComponentState::Failed => component.error.clone().map(SwitchoverTransition::Fail),
        _ => None,
    }
}

/// The failed component of the current sub-step, if any.
pub(crate) fn failed_component(record: &ProjectRecord) -> Option<&ComponentRecord> {
    let switchover = under_way(record.public.as_ref()?)?;
    let step = current_step(switchover)?;
    let kind = match step.kind() {
        SwitchStepKind::Prepared if constraints_wait(record, switchover) => ComponentKind::SchemaMigration,
        SwitchStepKind::Prepared | SwitchStepKind::Verified => ComponentKind::FullVerification,
        SwitchStepKind::Objects => ComponentKind::SchemaMigration,
        _ => return None,
    };
    let runs = step.state() == SwitchStepState::Running;
    worker(record, kind).filter(|component| runs && component.state() == ComponentState::Failed)
}

/// The command that advances a switchover, if a transition is due, and the components that the switchover needs now.
pub(crate) fn next_switch(
    record: &ProjectRecord,
    project: &Project,
    now: i64,
) -> (Option<MetaCommand>, Vec<ComponentKind>) {
    let Some(switchover) = under_way(project) else {
        return (None, Vec::new());
    };

    let command = due_transition(record, now).map(|_| {
        Body::AdvanceSwitchover(AdvanceSwitchover {
            project: project.id.clone(),
            expected_version: project.version,
            number: switchover.number,
        })
    });

    let mut needed = vec![ComponentKind::Switchover];
    let step = current_step(switchover).filter(|step| {
        step.state() == SwitchStepState::Running && switchover.state() == SwitchoverState::Running
    });
    match step.map(SwitchStep::kind) {
        Some(SwitchStepKind::Verified) => needed.push(ComponentKind::FullVerification),
        Some(SwitchStepKind::Objects) if has_schema(record) && !constraints_are_created(record) => {
            needed.push(ComponentKind::SchemaMigration);
        }
        Some(SwitchStepKind::Prepared) if schema_waits(switchover) => {}
        Some(SwitchStepKind::Prepared) if constraints_wait(record, switchover) => {
            needed.push(ComponentKind::SchemaMigration);
        }
        _ => {
            let verifies =
                verification_order(record).is_some_and(|order| order.work != VerificationWork::Conclude);
            if verifies && switchover.state() == SwitchoverState::Running {
                needed.push(ComponentKind::FullVerification);
            }
        }
    }
    (command, needed)
}

/// Resets a component, so that its next assignment begins work for the switchover.
pub(super) fn renew(record: &mut ProjectRecord, kind: ComponentKind, now: i64) {
    for component in record
        .components
        .iter_mut()
        .filter(|component| component.kind == kind.as_str())
    {
        component.set_state(ComponentState::Stopped);
        component.set_desired(Desired::Stop);
        component.set_step(StepKind::TransferAppSwitch);
        component.error = None;
        component.facts = None;
        // A late report about former work would end the new one before it began.
        component.epoch = component.epoch.saturating_add(1);
        component.updated_at_ms = now;
    }
}

/// Begins the current sub-step, for the first time or again.
pub(super) fn begin(record: &mut ProjectRecord, now: i64) {
    let Some(switchover) = under_way_mut(record) else {
        return;
    };
    if open_items::hold(switchover, now) {
        return;
    }

    match current_step(switchover).map(SwitchStep::kind) {
        Some(SwitchStepKind::Prepared) => switchover.schema_applied = false,
        // An emergency cut-over lists the differences: nobody has accepted them.
        Some(SwitchStepKind::Drained) if !switchover.emergency => {
            open_items::accept_differences(switchover, now);
        }
        _ => {}
    }
    let is_confirmed = take_early_confirmation(switchover);
    let set_read_only = switchover.set_read_only;
    let stops_by_itself = set_read_only && !switchover.ask_before_stop;

    let Some(step) = current_step_mut(switchover) else {
        return;
    };
    // A user who retries has been asked before.
    let may_stop_writes = is_confirmed || stops_by_itself || (set_read_only && step.attempt > 0);
    let asks = step.kind() == SwitchStepKind::WritesStopped && !may_stop_writes;
    step.set_state(if asks {
        SwitchStepState::NeedsUser
    } else {
        SwitchStepState::Running
    });
    step.attempt = step.attempt.saturating_add(1);
    step.error = None;
    step.quiet_until.clear();
    if step.started_at_ms == 0 {
        step.started_at_ms = now;
    }

    let kind = step.kind();
    let is_first_attempt = step.attempt == 1;
    restart_step_components(record, kind, is_first_attempt, now);
}

/// Uses up a confirmation that came before `writes-stopped`, if that sub-step begins now. Returns whether there was one.
fn take_early_confirmation(switchover: &mut Switchover) -> bool {
    let is_confirmed = switchover.confirmed_at_ms != 0
        && current_step(switchover).is_some_and(|step| step.kind() == SwitchStepKind::WritesStopped);
    if is_confirmed {
        let confirmed_at_ms = std::mem::take(&mut switchover.confirmed_at_ms);
        // Without `set_read_only`, the user had stopped the writers before confirming.
        if !switchover.set_read_only {
            switchover.writes_stopped_at_ms = confirmed_at_ms;
        }
    }
    is_confirmed
}

/// Restarts the components that do the work of a sub-step that begins.
fn restart_step_components(
    record: &mut ProjectRecord,
    kind: SwitchStepKind,
    is_first_attempt: bool,
    now: i64,
) {
    let Some(switchover) = record.public.as_ref().and_then(under_way) else {
        return;
    };
    let stop_position = switchover.stop_position.clone();
    let prepares_constraints = switchover.prepares_constraints;
    let is_emergency = switchover.emergency;

    match kind {
        // The Store's report says where to settle.
        SwitchStepKind::Drained if is_emergency => {}
        SwitchStepKind::Drained if !(record.settle && record.settle_behind == stop_position) => {
            settle_sync(record, now, &stop_position);
        }
        SwitchStepKind::Prepared | SwitchStepKind::Verified => {
            record.verify_run = record.verify_run.saturating_add(1);
            record.set_verify_scope(VerifyScope::All);
            if kind == SwitchStepKind::Prepared || !is_following(record) {
                renew(record, ComponentKind::FullVerification, now);
            }
            if kind == SwitchStepKind::Prepared
                && prepares_constraints
                && (is_first_attempt || !constraints_are_created(record))
            {
                renew(record, ComponentKind::SchemaMigration, now);
            }
        }
        SwitchStepKind::Objects => {
            let has_failed = worker(record, ComponentKind::SchemaMigration)
                .is_some_and(|component| component.state() == ComponentState::Failed);
            if is_first_attempt || has_failed || is_emergency {
                renew(record, ComponentKind::SchemaMigration, now);
            }
        }
        _ => {}
    }
}

/// Ends capture and application permanently: commands that could restart them are refused from now on.
fn stop_forward(record: &mut ProjectRecord, now: i64) {
    if let Some(switchover) = under_way_mut(record) {
        switchover.forward_stopped = true;
        switchover.forward_stopped_at_ms = now;
        note(switchover, now, "capture and application of changes end for good");
    }

    for component in &mut record.components {
        if component.kind == ComponentKind::IncrSync.as_str() {
            // Incremental synchronization's state at the destination keeps fencing its former owners until the project
            // is released.
            component.set_desired(Desired::Stop);
        } else if component.kind == ComponentKind::Store.as_str() {
            component.set_desired(Desired::Remove);
        }
    }

    if let Some(project) = record.public.as_mut() {
        end_reverification(project, StepState::Skipped, "skipped in the switchover", now);
    }
    let sync_step = record.public.as_mut().and_then(|project| {
        let is_sync = |step: &&mut oms_proto::v1::Step| step.kind() == StepKind::IncrTransfer;
        project.steps.iter_mut().find(is_sync)
    });
    if let Some(step) = sync_step {
        step.set_state(StepState::Finished);
        step.finished_at_ms = now;
        "ended by the switchover".clone_into(&mut step.summary);
    }
}

/// Ends the switchover and its project, and begins the watch of the old source.
fn finish(record: &mut ProjectRecord, now: i64) {
    let mut message = String::new();
    if let Some(switchover) = under_way_mut(record) {
        switchover.set_state(SwitchoverState::Done);
        switchover.finished_at_ms = now;
        let stopped_ms = now.saturating_sub(switchover.writes_stopped_at_ms);
        switchover.write_stop_ms = u64::try_from(stopped_ms).unwrap_or_default();
        message = format!("writes were stopped for {} ms", switchover.write_stop_ms);
        if switchover.emergency {
            message = super::emergency::outcome(switchover);
        }
        if !switchover.skips.is_empty() {
            message.push_str(&format!("; {} sub-steps were skipped", switchover.skips.len()));
        }
        note(switchover, now, format!("done: {message}"));
    }

    if !super::source_watch::begin(record, now) {
        end_switchover_component(record);
    }
    super::remove_store_again(record);

    if let Some(project) = record.public.as_mut() {
        project.set_state(ProjectState::Finished);
        for step in &mut project.steps {
            if step.kind() == StepKind::TransferAppSwitch {
                step.set_state(StepState::Finished);
                step.finished_at_ms = now;
                step.error = None;
                step.summary.clone_from(&message);
            }
        }
    }
}

fn complete_step(record: &mut ProjectRecord, now: i64, message: String) {
    let settled_position = settled(record).cloned();
    let result: Option<VerificationResult> = worker(record, ComponentKind::FullVerification)
        .and_then(|component| component.facts.as_ref())
        .and_then(|facts| facts.verification);

    let Some(switchover) = under_way_mut(record) else {
        return;
    };
    let Some(step) = current_step_mut(switchover) else {
        return;
    };
    let kind = step.kind();
    step.set_state(SwitchStepState::Done);
    step.finished_at_ms = now;
    step.error = None;
    note_end(switchover, kind, now, &message);

    match kind {
        SwitchStepKind::Drained => switchover.drained_position = settled_position.unwrap_or_default(),
        SwitchStepKind::Verified => {
            if let Some(project) = record.public.as_mut() {
                project.verification = result;
                end_reverification(project, StepState::Finished, &message, now);
                project.verification_expiry = None;
            }
        }
        _ => {}
    }
}

fn fail_current_step(switchover: &mut Switchover, now: i64, error: ErrorInfo) {
    let Some(kind) = current_step(switchover).map(SwitchStep::kind) else {
        return;
    };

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

/// Records a sub-step's closing summary.
pub(super) fn note_end(switchover: &mut Switchover, kind: SwitchStepKind, now: i64, message: &str) {
    if let Some(step) = step_mut(switchover, kind) {
        message.clone_into(&mut step.summary);
    }
    note(switchover, now, format!("{}: {message}", step_label(kind)));
}

impl MetaState {
    pub(crate) fn advance_switchover(&mut self, now: i64, command: &AdvanceSwitchover) -> CommandResult {
        let record = self.existing_project_mut(&command.project)?;
        let is_current = record.public.as_ref().is_some_and(|project| {
            project.version == command.expected_version
                && under_way(project).is_some_and(|switchover| switchover.number == command.number)
        });

        // The deadline comes before any transition, so that a late one cannot pass the point of no return.
        if is_current && deadline::has_passed(record, now) {
            deadline::cancel(record, now)?;
            return bump(record, now);
        }

        let Some(next) = due_transition(record, now).filter(|_| is_current) else {
            return refuse(codes::api::CONFLICT, "the project has changed");
        };
        let found_differences = matches!(&next, SwitchoverTransition::Fail(error) if error.code == codes::switchover::DIFFERENT.as_str());
        // A component that fails with that code has found changed rows, which its results per table lack.
        let has_results = failed_component(record).is_none();

        match next {
            SwitchoverTransition::Begin => begin(record, now),
            SwitchoverTransition::Done(closing_summary) => complete_step(record, now, closing_summary),
            SwitchoverTransition::Fail(error) => {
                if let Some(switchover) = under_way_mut(record) {
                    fail_current_step(switchover, now, error);
                }
            }
            SwitchoverTransition::AwaitItems => {
                if let Some(step) = under_way_mut(record).and_then(current_step_mut) {
                    step.set_state(SwitchStepState::NeedsUser);
                    "items are left for the user to complete".clone_into(&mut step.summary);
                }
            }
            SwitchoverTransition::ItemsComplete => {
                if let Some(step) = under_way_mut(record).and_then(current_step_mut) {
                    step.set_state(SwitchStepState::Running);
                    step.summary.clear();
                }
            }
            SwitchoverTransition::StopForward => stop_forward(record, now),
            SwitchoverTransition::Finish => finish(record, now),
        }

        deadline::start(record, now);
        let version = bump(record, now);
        if found_differences {
            self.expire_by_differences(now, &command.project, has_results);
        }
        version
    }
}
