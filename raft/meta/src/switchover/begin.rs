//! Checks the preconditions of a switchover and starts it.

use oms_proto::{
    meta::{ProjectRecord, StartSwitchover},
    v1::{
        Project, ProjectState, Step, StepKind, StepState, SwitchStep, SwitchStepKind, SwitchStepState,
        Switchover, SwitchoverSkip, SwitchoverState,
    },
};
use oms_types::codes;

use super::{
    MAX_KEPT_SWITCHOVERS, MAX_TEXT, ORDER, emergency, forward_stopped, note, prepared::tracking_to_continue,
    step_label, under_way,
};
use crate::{
    capabilities_of, not_streaming,
    project::{
        bump,
        expiry::{is_reverification, requeue},
        partial_verification,
        steps::is_passed,
    },
    state::{CommandResult, MetaState, project_name, refuse},
};

/// The default limit on the destination's lag.
pub const DEFAULT_MAX_LAG_SECONDS: u32 = 15;
/// The highest limit that a request may set.
const MAX_LAG_LIMIT_SECONDS: u32 = 86_400;

/// All reasons why a project cannot switch over as requested; empty if it can.
pub fn switchover_missing(
    state: &MetaState,
    record: &ProjectRecord,
    wanted: &StartSwitchover,
) -> Vec<String> {
    let Some(project) = record.public.as_ref() else {
        return vec!["the project's record is empty".to_owned()];
    };
    if wanted.emergency {
        return emergency::missing(state, record, project);
    }

    let mut missing = Vec::new();
    if !project.parent.is_empty() {
        missing.push(format!(
            "it moves objects that were added to project {}",
            project.parent
        ));
    }
    if let Some(ongoing) = under_way(project) {
        missing.push(format!("switchover {} is under way", ongoing.number));
    } else if forward_stopped(project) {
        missing.push("the project has switched over".to_owned());
    } else {
        missing.extend(unmet_project_conditions(project));
    }

    let source = state.data_source(&record.source_id).map(capabilities_of);
    // Nodes below level 6 would refuse what is allowed here, and know nothing of what is refused.
    if let Some(source) = source
        .as_ref()
        .filter(|source| source.net_changes && wanted.way_back.is_none())
    {
        missing.push(format!(
            "the source is {}, which has no log; only projects from MySQL and MariaDB switch over",
            source.product
        ));
    }
    if wanted.way_back.is_some() {
        if let Some(source) = source.filter(|source| wanted.set_read_only && !source.write_freeze) {
            missing.push(format!("the source is {}, which is not set read-only: stop its writers, and confirm that they have stopped", source.product));
        }
        let other = state.opposite_project(project).filter(|record| {
            record
                .public
                .as_ref()
                .is_some_and(|project| under_way(project).is_some())
        });
        if let Some(other) = other {
            missing.push(format!(
                "project {:?}, which brings its changes back, is switching over itself",
                project_name(other)
            ));
        }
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

/// The reasons that lie in the project's own state, steps and tables.
fn unmet_project_conditions(project: &Project) -> Vec<String> {
    let mut missing = Vec::new();
    if project.state() != ProjectState::Running {
        missing.push(format!("the project is {}, not RUNNING", project.state().name()));
    }

    let unfinished = project
        .steps
        .iter()
        .find(|step| !is_passed(step.state()) && !is_reverification(project, step));
    if let Some(step) = unfinished {
        missing.push(format!(
            "the step {} is {}",
            step.kind().name(),
            step.state().name()
        ));
    }
    missing.extend(not_streaming(project));

    let has_incremental_sync = project
        .steps
        .iter()
        .any(|step| step.kind() == StepKind::IncrTransfer);
    if !has_incremental_sync {
        missing
            .push("the project has no incremental synchronization: it has no step INCR_TRANSFER".to_owned());
    }
    missing
}

/// A switchover as it begins.
pub fn planned_switchover(wanted: &StartSwitchover) -> Switchover {
    let waiting = |kind| SwitchStep {
        kind: kind as i32,
        state: SwitchStepState::Waiting as i32,
        ..Default::default()
    };

    let mut steps = ORDER.map(waiting).to_vec();
    if wanted.prepares {
        steps.insert(1, waiting(SwitchStepKind::Prepared));
    }
    if let Some(way_back) = &wanted.way_back {
        let mut step = waiting(SwitchStepKind::WayBack);
        if !way_back.left_out.is_empty() {
            step.set_state(SwitchStepState::Skipped);
            "left out by the user".clone_into(&mut step.summary);
        }
        steps.push(step);
    }

    Switchover {
        number: 1,
        state: SwitchoverState::Running as i32,
        set_read_only: wanted.set_read_only,
        moves_programs: wanted.moves_programs,
        move_accounts: wanted.move_accounts,
        ask_before_stop: wanted.ask_before_stop,
        compares_schemas: wanted.compares_schemas,
        watches_source: wanted.watches_source,
        max_write_stop_ms: wanted.max_write_stop_ms,
        prepares_constraints: wanted.prepares && wanted.prepares_constraints,
        max_lag_seconds: match wanted.max_lag_seconds {
            0 => DEFAULT_MAX_LAG_SECONDS,
            seconds => seconds,
        },
        steps,
        ..Default::default()
    }
}

impl MetaState {
    /// Starts a switchover. An emergency request converts the one that is under way, if there is one.
    pub(crate) fn start_switchover(&mut self, now: i64, command: &StartSwitchover) -> CommandResult {
        let record = self.existing_project(&command.project)?;
        check_limits(command)?;
        let missing = switchover_missing(self, record, command);
        if !missing.is_empty() {
            return refuse(codes::api::WRONG_STATE, missing.join("; "));
        }

        if command.emergency && record.public.as_ref().and_then(under_way).is_some() {
            return self.cut_over(now, &command.project);
        }

        let Some(record) = self.project_mut(&command.project) else {
            return refuse(codes::api::INTERNAL, "the project is gone");
        };
        let continued_tracking = tracking_to_continue(record, now).filter(|_| command.continues_verification);
        let Some(project) = record.public.as_mut() else {
            return refuse(codes::api::INTERNAL, "the project's record is empty");
        };
        let switchover = new_switchover(project, now, command, continued_tracking);
        add_switchover(project, now, switchover);
        partial_verification::discard(record);
        requeue(record);

        if command.emergency {
            self.cut_over(now, &command.project)
        } else {
            bump(record, now)
        }
    }
}

/// The user's reason for leaving out reverse replication; empty if it is not left out.
fn left_out_reason(command: &StartSwitchover) -> &str {
    command
        .way_back
        .as_ref()
        .map_or("", |way_back| way_back.left_out.as_str())
}

fn check_limits(command: &StartSwitchover) -> CommandResult {
    if command.max_lag_seconds > MAX_LAG_LIMIT_SECONDS {
        return refuse(
            codes::api::INVALID_ARGUMENT,
            format!("a lag of at most {MAX_LAG_LIMIT_SECONDS} seconds can be allowed"),
        );
    }
    if left_out_reason(command).chars().count() > MAX_TEXT {
        return refuse(
            codes::api::INVALID_ARGUMENT,
            format!("say why there is no reverse replication in at most {MAX_TEXT} characters"),
        );
    }
    Ok(0)
}

/// The project's next switchover, with its number and the first lines of its log.
fn new_switchover(
    project: &Project,
    now: i64,
    command: &StartSwitchover,
    continued_tracking: Option<u32>,
) -> Switchover {
    let mut switchover = Switchover {
        number: project
            .switchovers
            .last()
            .map_or(0, |switchover| switchover.number)
            .saturating_add(1),
        started_at_ms: now,
        continued_tracking: continued_tracking.unwrap_or_default(),
        ..planned_switchover(command)
    };
    note(&mut switchover, now, "begun");

    let left_out = left_out_reason(command);
    if !left_out.is_empty() {
        let kind = SwitchStepKind::WayBack;
        switchover.skips.push(SwitchoverSkip {
            step: kind as i32,
            reason: left_out.to_owned(),
            at_ms: now,
            error: String::new(),
        });
        let message = format!("{} was left out by the user: {left_out}", step_label(kind));
        note(&mut switchover, now, message);
    }
    switchover
}

/// Appends a switchover to the project's bounded history, and gives the project a running step for it.
fn add_switchover(project: &mut Project, now: i64, switchover: Switchover) {
    project.switchovers.push(switchover);
    let excess = project.switchovers.len().saturating_sub(MAX_KEPT_SWITCHOVERS);
    project.switchovers.drain(..excess);

    project
        .steps
        .retain(|step| step.kind() != StepKind::TransferAppSwitch);
    project.steps.push(Step {
        kind: StepKind::TransferAppSwitch as i32,
        state: StepState::Running as i32,
        started_at_ms: now,
        ..Default::default()
    });
}
