//! The automatic state transitions of a switchover.

use oms_proto::{
    meta::{AdvanceSwitchover, ComponentRecord, Desired, ProjectRecord, command::Body},
    v1::{
        ComponentState, ErrorInfo, Project, ProjectState, StepKind, StepState, SwitchStep, SwitchStepKind,
        SwitchStepState, SwitchoverState, VerificationResult, VerifyScope,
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
        changes::{restart, settled},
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
    let project = record.public.as_ref()?;
    let switchover = under_way(project)
        .filter(|s| s.state() == SwitchoverState::Running && project.state() == ProjectState::Running)?;
    let Some(step) = current_step(switchover) else {
        return Some(SwitchoverTransition::Finish);
    };
    use SwitchStepKind as K;
    use SwitchStepState as S;
    match (step.kind(), step.state()) {
        (_, S::Waiting) => Some(SwitchoverTransition::Begin),
        (K::Prepared, S::Running) if constraints_wait(record, switchover) => failed_component(record)?
            .error
            .clone()
            .map(SwitchoverTransition::Fail),
        (K::Prepared, S::Running) if restarts_verification(record, step.attempt) => {
            Some(SwitchoverTransition::Begin)
        }
        // While all is well it does not end, and reports that the sub-step is done.
        (K::Prepared, S::Running) => verified(worker(record, ComponentKind::FullVerification)?, now)
            .filter(|next| matches!(next, SwitchoverTransition::Fail(_))),
        (K::Drained, S::Running) if switchover.emergency => {
            let end = settled(record).and(switchover.captured.as_ref())?;
            Some(SwitchoverTransition::Done(format!(
                "everything up to {} is applied",
                end.description
            )))
        }
        (K::Drained, S::Running) => {
            settled(record)?;
            is_quiet(switchover, step).then(|| {
                SwitchoverTransition::Done("everything up to the stop of writes is applied".to_owned())
            })
        }
        (K::Verified, S::Running) => verified(worker(record, ComponentKind::FullVerification)?, now),
        (K::ForwardStopped, S::Running) if !switchover.forward_stopped => {
            is_quiet(switchover, step).then_some(SwitchoverTransition::StopForward)
        }
        (K::ForwardStopped, S::Running) => {
            let of = |kind: ComponentKind| record.components.iter().find(move |c| c.kind == kind.as_str());
            let stopped = of(ComponentKind::IncrSync).is_none_or(|c| !is_live(c));
            let removed = of(ComponentKind::Store).is_none_or(|c| c.removed);
            (stopped && removed)
                .then(|| SwitchoverTransition::Done("nothing is captured or applied any more".to_owned()))
        }
        (K::Objects, S::NeedsUser) => {
            items_are_complete(switchover).then_some(SwitchoverTransition::ItemsComplete)
        }
        (K::Objects, S::Running) => {
            let failed = failed_component(record).and_then(|c| c.error.clone());
            if let Some(error) = failed {
                return Some(SwitchoverTransition::Fail(error));
            }
            if !constraints_are_created(record) || programs_wait(switchover) {
                return None;
            }
            let over = is_quiet(switchover, step) && !activation_waits(switchover);
            match (items_are_complete(switchover), over) {
                (false, _) => Some(SwitchoverTransition::AwaitItems),
                (true, false) => None,
                (true, true) => Some(SwitchoverTransition::Done(schema_summary(record))),
            }
        }
        _ => None,
    }
}

fn schema_summary(record: &ProjectRecord) -> String {
    let summary = worker(record, ComponentKind::SchemaMigration)
        .and_then(|c| c.facts.as_ref())
        .map(|f| f.summary.clone());
    summary.filter(|_| has_schema(record)).unwrap_or_default()
}

fn verified(component: &ComponentRecord, now: i64) -> Option<SwitchoverTransition> {
    let facts = component.facts.as_ref();
    let closing_summary = facts.map(|f| f.summary.clone()).unwrap_or_default();
    match component.state() {
        ComponentState::Completed => match facts.and_then(|f| f.verification) {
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
    worker(record, kind).filter(|c| runs && c.state() == ComponentState::Failed)
}

/// The command that brings a switchover closer to its end, if that is its turn, and the components that it needs now.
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
    let step = current_step(switchover)
        .filter(|s| s.state() == SwitchStepState::Running && switchover.state() == SwitchoverState::Running);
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
            let verifies = verification_order(record).is_some_and(|o| o.work != VerificationWork::Conclude);
            if verifies && switchover.state() == SwitchoverState::Running {
                needed.push(ComponentKind::FullVerification);
            }
        }
    }
    (command, needed)
}

/// A component that worked for a step works for the switchover next, from the beginning.
pub(super) fn renew(record: &mut ProjectRecord, kind: ComponentKind, now: i64) {
    for component in record.components.iter_mut().filter(|c| c.kind == kind.as_str()) {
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

/// The present sub-step begins, for the first time or again.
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
    let stops_by_itself = switchover.set_read_only && !switchover.ask_before_stop;
    let (set_read_only, stop) = (switchover.set_read_only, switchover.stop_position.clone());
    let (prepares_constraints, is_emergency) = (switchover.prepares_constraints, switchover.emergency);
    let is_confirmed = switchover.confirmed_at_ms != 0
        && current_step(switchover).is_some_and(|s| s.kind() == SwitchStepKind::WritesStopped);
    if is_confirmed {
        let confirmed_at_ms = std::mem::take(&mut switchover.confirmed_at_ms);
        if !set_read_only {
            switchover.writes_stopped_at_ms = confirmed_at_ms;
        }
    }
    let Some(step) = current_step_mut(switchover) else {
        return;
    };
    let kind = step.kind();
    // Who retries has been asked before.
    let goes_on = is_confirmed || stops_by_itself || set_read_only && step.attempt > 0;
    let asks = kind == SwitchStepKind::WritesStopped && !goes_on;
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
    let first = step.attempt == 1;
    match kind {
        // The Store's report says where to settle.
        SwitchStepKind::Drained if is_emergency => {}
        SwitchStepKind::Drained if !(record.settle && record.settle_behind == stop) => {
            restart(record, now, true, &stop);
        }
        SwitchStepKind::Prepared | SwitchStepKind::Verified => {
            record.verify_run = record.verify_run.saturating_add(1);
            record.set_verify_scope(VerifyScope::All);
            if kind == SwitchStepKind::Prepared || !is_following(record) {
                renew(record, ComponentKind::FullVerification, now);
            }
            if kind == SwitchStepKind::Prepared
                && prepares_constraints
                && (first || !constraints_are_created(record))
            {
                renew(record, ComponentKind::SchemaMigration, now);
            }
        }
        SwitchStepKind::Objects => {
            let failed = worker(record, ComponentKind::SchemaMigration)
                .is_some_and(|c| c.state() == ComponentState::Failed);
            if first || failed || is_emergency {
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
    let applies = record.public.as_mut().and_then(|p| {
        let of_kind = |s: &&mut oms_proto::v1::Step| s.kind() == StepKind::IncrTransfer;
        p.steps.iter_mut().find(of_kind)
    });
    if let Some(step) = applies {
        step.set_state(StepState::Finished);
        step.finished_at_ms = now;
        "ended by the switchover".clone_into(&mut step.summary);
    }
}

fn finish(record: &mut ProjectRecord, now: i64) {
    let mut message = String::new();
    if let Some(switchover) = under_way_mut(record) {
        switchover.set_state(SwitchoverState::Done);
        switchover.finished_at_ms = now;
        let stopped = now.saturating_sub(switchover.writes_stopped_at_ms);
        switchover.write_stop_ms = u64::try_from(stopped).unwrap_or_default();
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
    let drained = settled(record).cloned();
    let result: Option<VerificationResult> = worker(record, ComponentKind::FullVerification)
        .and_then(|c| c.facts.as_ref())
        .and_then(|f| f.verification);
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
        SwitchStepKind::Drained => switchover.drained_position = drained.unwrap_or_default(),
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

/// Records a sub-step's closing summary.
pub(super) fn note_end(
    switchover: &mut oms_proto::v1::Switchover,
    kind: SwitchStepKind,
    now: i64,
    message: &str,
) {
    if let Some(step) = step_mut(switchover, kind) {
        message.clone_into(&mut step.summary);
    }
    note(switchover, now, format!("{}: {message}", step_label(kind)));
}

impl MetaState {
    pub(crate) fn advance_switchover(&mut self, now: i64, c: &AdvanceSwitchover) -> CommandResult {
        let Some(record) = self.project_mut(&c.project) else {
            return refuse(
                codes::api::NOT_FOUND,
                format!("project {} does not exist", c.project),
            );
        };
        let current = record.public.as_ref().is_some_and(|p| {
            p.version == c.expected_version && under_way(p).is_some_and(|s| s.number == c.number)
        });
        // The deadline comes before any transition, so that a late one cannot pass the point of no return.
        if current && deadline::has_passed(record, now) {
            deadline::cancel(record, now)?;
            return bump(record, now);
        }

        let Some(next) = due_transition(record, now).filter(|_| current) else {
            return refuse(codes::api::CONFLICT, "the project has changed");
        };
        let differs =
            matches!(&next, SwitchoverTransition::Fail(e) if e.code == codes::switchover::DIFFERENT.as_str());
        // A component that fails with that code has found changed rows, which its results per table lack.
        let has_results = failed_component(record).is_none();
        match next {
            SwitchoverTransition::Begin => begin(record, now),
            SwitchoverTransition::Done(closing_summary) => complete_step(record, now, closing_summary),
            SwitchoverTransition::Fail(error) => {
                let failed = under_way_mut(record).and_then(|s| {
                    let kind = current_step(s)?.kind();
                    note(
                        s,
                        now,
                        format!("{}: {} {}", step_label(kind), error.code, error.message),
                    );
                    withdraw_confirmation(s, now);
                    current_step_mut(s)
                });
                if let Some(step) = failed {
                    fail_step(step, error);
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
        if differs {
            self.expire_by_differences(now, &c.project, has_results);
        }
        version
    }
}
