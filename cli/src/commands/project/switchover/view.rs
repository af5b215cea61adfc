//! Prints switchovers and their plans.

use oms_proto::v1::{
    ChangeVerification, ErrorInfo, GetProjectRequest, PrecheckStatus, Project, StepKind, SwitchStep,
    SwitchStepKind, SwitchStepState, Switchover, SwitchoverPlan, SwitchoverState, TrafficState,
};

use super::{direction::EndNames, step_label};
use crate::{
    client::Context,
    commands::project::{emergency, lifecycle::name_of},
    error::CliError,
    exit::Exit,
    output::{Table, TimeFormatter, amount, duration_ms, timestamp},
};

pub(super) fn print_plan(
    context: &Context,
    plan: &SwitchoverPlan,
    holds_traffic: bool,
    names: EndNames,
) -> Result<(), CliError> {
    let line = |text: &str| context.out.line(&names.apply(text));
    let stops_writes = |step: SwitchStepKind| match step {
        SwitchStepKind::Precheck | SwitchStepKind::Prepared => false,
        SwitchStepKind::WayBack => !holds_traffic,
        _ => true,
    };

    let mut table = Table::new(&["SUB-STEP", "WRITES", "ESTIMATE", "FROM"]);
    let steps = plan.switchover.as_ref().map(|s| s.steps.as_slice());
    for step in steps.unwrap_or_default() {
        let estimate = plan.estimates.iter().find(|e| e.step == step.kind);
        let ms = estimate.map(|e| e.ms).filter(|ms| *ms > 0);
        table.row([
            step_label(step.kind()),
            if stops_writes(step.kind()) {
                "stopped"
            } else {
                "allowed"
            }
            .to_owned(),
            ms.map(duration_ms).unwrap_or_default(),
            estimate.map(|e| names.apply(&e.basis)).unwrap_or_default(),
        ]);
    }
    context.out.table(&table)?;
    print_untracked(context, plan.change_verification.as_ref())?;
    for change in &plan.source_changes {
        line(&format!("at the source: {change}"))?;
    }
    for change in &plan.destination_changes {
        line(&format!("at the destination: {change}"))?;
    }
    for item in &plan.polling_cycles {
        line(&match item.status() {
            PrecheckStatus::Passed => format!("note: {}", item.message),
            _ => format!("warning: {}. {}", item.message, item.action),
        })?;
    }
    let items = plan.switchover.as_ref().map(|s| s.items.as_slice());
    for item in items.unwrap_or_default() {
        line(
            &if item.needs_user() || item.holds_up_traffic() && holds_traffic {
                format!("to decide before writes stop: {}: {}", item.name, item.error)
            } else if item.holds_up_traffic() {
                format!("warning: {}: {}", item.name, item.error)
            } else {
                format!("note: {}: {}", item.name, item.what)
            },
        )?;
    }
    if plan.deferred_objects > 0 {
        line(&format!(
            "{} would be created",
            amount(plan.deferred_objects, "constraint")
        ))?;
    }

    let held = plan.estimates.iter().filter(|e| stops_writes(e.step()));
    line(&match holds_traffic {
        true => format!(
            "traffic would be held for about {}, and for the time that the traffic command takes",
            duration_ms(held.map(|e| e.ms).sum())
        ),
        false => format!(
            "writes would be stopped for about {}, and for the time that people take",
            duration_ms(plan.write_stop_ms)
        ),
    })?;
    for missing in &plan.missing {
        line(&format!("missing: {missing}"))?;
    }
    Ok(())
}

/// The tables that make the write stop longer, and rows that will fail it.
fn print_untracked(context: &Context, known: Option<&ChangeVerification>) -> Result<(), CliError> {
    let Some(known) = known else { return Ok(()) };
    if !known.untracked.is_empty() {
        let mut table = Table::new(&["COMPARED IN THE WRITE STOP", "ROWS", "WHY"]);
        for untracked in &known.untracked {
            table.row([
                untracked.table.clone(),
                untracked.estimated_rows.to_string(),
                untracked.reason.clone(),
            ]);
        }
        context.out.table(&table)?;
    }
    let more = known
        .untracked_tables
        .saturating_sub(known.untracked.len() as u64);
    if more > 0 {
        context
            .out
            .line(&format!("and {}", amount(more, "smaller table")))?;
    }
    if known.differing_rows > 0 {
        let rows = amount(known.differing_rows, "row");
        context.out.line(&format!(
            "differing since the verification: {rows}; `verified` will fail unless that is corrected"
        ))?;
    }
    Ok(())
}

/// The switchover's state and what it waits for, in one line.
pub(super) fn status_line(name: &str, switchover: &Switchover) -> String {
    let head = format!("switchover {} of project {name}", switchover.number);
    match switchover.state() {
        SwitchoverState::Done if switchover.emergency => format!(
            "{head} is done without the source: {}",
            emergency::outcome(switchover)
        ),
        SwitchoverState::Done if switchover.traffic() == TrafficState::Held => {
            format!("{head} is done, but its traffic may still be held")
        }
        SwitchoverState::Done if switchover.traffic_held_ms != 0 => format!(
            "{head} is done: traffic was held for {}",
            duration_ms(switchover.traffic_held_ms)
        ),
        SwitchoverState::Done => format!(
            "{head} is done: writes were stopped for {}{}",
            duration_ms(switchover.write_stop_ms),
            match switchover.skips.len() {
                0 => String::new(),
                n => format!("; skipped by name: {}", amount(n as u64, "sub-step")),
            }
        ),
        SwitchoverState::Canceled if switchover.cancel_cause.is_some() => {
            format!("{head} was cancelled at its deadline")
        }
        SwitchoverState::Canceled => format!("{head} was cancelled"),
        SwitchoverState::Cancelling => format!("{head} is being undone at the source"),
        SwitchoverState::Running | SwitchoverState::Unspecified => match switchover.current_step() {
            Some(step) => format!(
                "{head} is at {} ({}){}",
                step_label(step.kind()),
                step.state().name(),
                user_instructions(name, switchover, step)
            ),
            None => format!("{head} ends"),
        },
    }
}

/// The instructions for the user.
fn user_instructions(name: &str, switchover: &Switchover, step: &SwitchStep) -> String {
    // Reverse projects have a space and parentheses in their names.
    let name = match name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c)) {
        true => name.to_owned(),
        false => format!("'{}'", name.replace('\'', r"'\''")),
    };
    match (step.state(), step.kind()) {
        (SwitchStepState::NeedsUser, _) if switchover.awaits_items => format!(
            ": do not stop writes yet. Do or accept each open item, then `omsnode project switchover accept {name} ITEM...`"
        ),
        (SwitchStepState::NeedsUser, SwitchStepKind::WritesStopped) if switchover.set_read_only => {
            format!(
                ": `omsnode project switchover confirm {name} writes-stopped` sets the source read-only, with all its databases"
            )
        }
        (SwitchStepState::NeedsUser, SwitchStepKind::WritesStopped) => format!(
            ": stop everything that writes to the source, then `omsnode project switchover confirm {name} writes-stopped`"
        ),
        (SwitchStepState::NeedsUser, _) => {
            let open: Vec<&str> = switchover
                .items
                .iter()
                .filter(|i| i.completed_at_ms == 0)
                .map(|i| i.name.as_str())
                .collect();
            format!(
                ": do what is left (`show` has the statements) and say so with `omsnode project switchover complete {name} ITEM`: {}",
                open.join(", ")
            )
        }
        (SwitchStepState::Failed, _) => step
            .error
            .as_ref()
            .map(|e| format!(": {} {}", e.code, e.message))
            .unwrap_or_default(),
        _ if switchover.confirmed_at_ms != 0 => {
            ": writes-stopped is confirmed and follows by itself".to_owned()
        }
        _ => String::new(),
    }
}

pub(crate) async fn show(context: &Context, name: String, all: bool) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let project = client
        .get_project(GetProjectRequest { project: name })
        .await
        .map_err(context.failed())?
        .into_inner();
    let Some(last) = project.switchovers.last() else {
        if context.out.is_json() && all {
            context.out.json(&project.switchovers)?;
        } else {
            return Err(CliError::Usage(format!(
                "project {} has no switchover; `omsnode project switchover start` begins one",
                name_of(&project)
            )));
        }
        return Ok(Exit::Ok);
    };
    match (context.out.is_json(), all) {
        (true, true) => context.out.json(&project.switchovers)?,
        (true, false) => context.out.json(last)?,
        (false, true) => {
            for switchover in &project.switchovers {
                print(context, name_of(&project), switchover)?;
            }
        }
        (false, false) => print(context, name_of(&project), last)?,
    }
    note_failures(context, &project)?;
    Ok(Exit::Ok)
}

/// The failure of the switchover's own component, as when the source refuses to be restored.
pub(super) fn step_error(project: &Project) -> Option<&ErrorInfo> {
    let mut steps = project.steps.iter();
    steps
        .find(|s| s.kind() == StepKind::TransferAppSwitch)?
        .error
        .as_ref()
}

/// Names the failures that hold the switchover up and belong to none of its sub-steps.
pub(super) fn note_failures(context: &Context, project: &Project) -> Result<(), CliError> {
    let own = step_error(project).filter(|e| project.error.as_ref() != Some(*e));
    for (subject, error) in [("project", project.error.as_ref()), ("switchover", own)] {
        if let Some(error) = error.filter(|_| !context.out.is_json()) {
            context.out.line(&format!(
                "the {subject} has failed: {} {}",
                error.code, error.message
            ))?;
        }
    }
    Ok(())
}

/// Names the items that hold up the write stop. `show` has their whole errors and their statements.
pub(super) fn note_open_items(context: &Context, switchover: &Switchover) -> Result<(), CliError> {
    if !switchover.awaits_items || context.out.is_json() {
        return Ok(());
    }
    let code = oms_types::codes::switchover::ITEMS_OPEN.as_str();
    for item in switchover.items.iter().filter(|i| i.needs_user() && !i.deferred) {
        let error: String = item.error.chars().take(200).collect();
        context
            .out
            .line(&format!("write-stop precheck: {code} {}: {error}", item.name))?;
    }
    Ok(())
}

fn print(context: &Context, name: &str, switchover: &Switchover) -> Result<(), CliError> {
    let human = TimeFormatter::now();
    context.out.line(&status_line(name, switchover))?;
    let mut table = Table::new(&["SUB-STEP", "STATE", "BEGUN", "TOOK", "REMARKS"]);
    for step in &switchover.steps {
        table.row([
            step_label(step.kind()),
            step.state().name().to_owned(),
            human.ago(step.started_at_ms),
            human.span(step.started_at_ms, step.finished_at_ms),
            match &step.error {
                Some(error) => format!("{} {}", error.code, error.message),
                None => step.summary.clone(),
            },
        ]);
    }
    context.out.table(&table)?;
    if let Some(positions) = &switchover.positions {
        for (subject, position) in [
            ("writes at the source stopped at", &positions.stop),
            (
                "the destination's own changes begin after",
                &positions.reverse_from,
            ),
            ("the old database is watched up to", &positions.watched),
        ] {
            if !position.is_empty() {
                context.out.line(&format!("{subject} {position}"))?;
            }
        }
    }
    print_untracked(context, switchover.change_verification.as_ref())?;
    if !switchover.items.is_empty() {
        let mut table = Table::new(&["ITEM", "COMPLETED", "WHAT"]);
        for item in &switchover.items {
            let completed = match item.completed_at_ms {
                _ if item.holds_up_traffic() => "no; holds up traffic".to_owned(),
                0 if item.deferred => "deferred".to_owned(),
                0 => "no".to_owned(),
                at => human.ago(at),
            };
            table.row([item.name.clone(), completed, item.what.clone()]);
        }
        context.out.table(&table)?;
    }
    for item in switchover
        .items
        .iter()
        .filter(|i| i.completed_at_ms == 0 || i.holds_up_traffic())
    {
        if !item.error.is_empty() {
            context.out.line(&format!("{}: {}", item.name, item.error))?;
        }
        for line in item.statement.lines() {
            context.out.line(&format!("    {line}"))?;
        }
    }
    for account in &switchover.accounts {
        let how = match switchover.move_accounts {
            true => "",
            false => " (not moved; `start --move-accounts` moves accounts)",
        };
        context.out.line(&format!("account {}{how}", account.name))?;
        for grant in &account.grants {
            context.out.line(&format!("    {grant};"))?;
        }
    }
    for skip in &switchover.skips {
        context.out.line(&format!(
            "skipped by name at {}: {}: {}",
            timestamp(skip.at_ms),
            step_label(skip.step()),
            skip.reason
        ))?;
    }
    for line in &switchover.log {
        context
            .out
            .line(&format!("{} {}", timestamp(line.at_ms), line.text))?;
    }
    Ok(())
}
