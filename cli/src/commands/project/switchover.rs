//! `omsnode project switchover`: making the destination the database that applications use.

use clap::{
    Subcommand,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser as _},
};
use oms_proto::v1::{
    ChangeVerification, DecideSwitchoverRequest, ErrorInfo, GetProjectRequest, Project, ProjectRequest,
    ProjectState, StartSwitchoverRequest, StepKind, SwitchStep, SwitchStepKind, SwitchStepState, Switchover,
    SwitchoverDecision, SwitchoverPlan, SwitchoverState,
};
use tokio_stream::StreamExt as _;

use super::lifecycle::name_of;
use crate::{
    client::Context,
    confirm::confirm,
    error::CliError,
    exit::Exit,
    output::{Table, TimeFormatter, amount, duration_ms, timestamp},
    timeout::Timeout,
};

#[derive(Subcommand, Debug)]
pub(crate) enum SwitchoverCommand {
    /// Begin the switchover of a project with incremental synchronization
    #[command(
        after_help = "Look first:   omsnode project switchover start shop --dry-run\nThen:         omsnode project switchover start shop --watch\nWhen the applications have stopped writing: omsnode project switchover confirm shop writes-stopped"
    )]
    Start {
        /// The project's name or id
        name: String,
        /// Set the source read-only instead of waiting for a confirmation that writes have stopped; a cancellation undoes it
        #[arg(long)]
        set_read_only: bool,
        /// With --set-read-only: wait for `confirm NAME writes-stopped` before the source is set read-only
        #[arg(long, requires = "set_read_only")]
        ask_before_stop: bool,
        /// Compare all rows while writes are stopped, instead of beforehand. Also finds writes that were kept out of the logs
        #[arg(long)]
        verify_at_rest: bool,
        /// How long the destination may take to have what is in the source's log now
        #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..=86_400))]
        max_lag: u32,
        /// Make no project that brings changes of the destination back to the source afterwards. The reason is recorded for ever
        #[arg(long, visible_alias = "no-reverse", value_name = "REASON", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        without_way_back: Option<String>,
        /// Create the accounts that have privileges on what moves at the destination, with their passwords and these privileges
        #[arg(long)]
        move_accounts: bool,
        /// Only show what would be done, what is missing, and how long writes would be stopped
        #[arg(long)]
        dry_run: bool,
        /// Watch it until it is done, or waits for you
        #[arg(short, long, conflicts_with = "dry_run")]
        watch: bool,
        #[command(flatten)]
        timeout: Timeout,
    },
    /// Show the last switchover of a project with its sub-steps
    Show {
        /// The project's name or id
        name: String,
        /// Show all switchovers of the project, the oldest first
        #[arg(long)]
        all: bool,
        /// Watch it until it is done, or waits for you
        #[arg(short, long, conflicts_with = "all")]
        watch: bool,
        #[command(flatten)]
        timeout: Timeout,
    },
    /// Confirm that nobody writes to the source any more
    Confirm {
        /// The project's name or id
        name: String,
        /// What is confirmed: writes-stopped
        #[arg(value_parser = step_parser())]
        step: SwitchStepKind,
    },
    /// Try the sub-step that failed again, or the items that the destination has refused
    Retry {
        /// The project's name or id
        name: String,
    },
    /// Leave out the present sub-step. What it would have proven stays unproven, and that is recorded for ever
    #[command(
        after_help = "Example: omsnode project switchover skip shop verified --reason \"verified an hour ago, window is closing\""
    )]
    Skip {
        /// The project's name or id
        name: String,
        /// The sub-step
        #[arg(value_parser = step_parser())]
        step: SwitchStepKind,
        /// Why
        #[arg(long)]
        reason: String,
    },
    /// Say that an item, which only you could do, is done
    Complete {
        /// The project's name or id
        name: String,
        /// The item as `show` names it, for example trigger/shop.audit
        item: String,
    },
    /// Go back to how it was before the switchover; possible until forward synchronization has stopped for good
    Cancel {
        /// The project's name or id
        name: String,
    },
}

/// The sub-steps by their names on the command line, in their order.
const SUB_STEPS: [&str; 8] = [
    "precheck",
    "prepared",
    "writes-stopped",
    "drained",
    "verified",
    "forward-stopped",
    "objects",
    "way-back",
];

/// A sub-step's name on the command line.
fn shown(kind: SwitchStepKind) -> String {
    kind.name().replace('_', "-")
}

fn step_parser() -> impl clap::builder::TypedValueParser<Value = SwitchStepKind> {
    let values =
        SUB_STEPS.map(|name| PossibleValue::new(name).aliases((name == "way-back").then_some("reverse")));
    PossibleValuesParser::new(values).map(|name| match name.as_str() {
        "reverse" => SwitchStepKind::WayBack,
        name => SwitchStepKind::from_name(&name.replace('-', "_")).unwrap_or_default(),
    })
}

pub(super) async fn run(context: &Context, command: SwitchoverCommand) -> Result<Exit, CliError> {
    use SwitchoverCommand as C;
    use SwitchoverDecision as D;
    let decision = |project: String, decision: D| DecideSwitchoverRequest {
        project,
        decision: decision as i32,
        ..Default::default()
    };
    let request = match command {
        C::Start {
            name,
            set_read_only,
            ask_before_stop,
            verify_at_rest,
            max_lag,
            without_way_back,
            move_accounts,
            dry_run,
            watch,
            timeout,
        } => {
            let request = StartSwitchoverRequest {
                project: name,
                set_read_only,
                max_lag_seconds: max_lag,
                dry_run,
                without_way_back: without_way_back.unwrap_or_default(),
                move_accounts,
                verify_at_rest,
                ask_before_stop,
            };
            return start(context, request, watch.then_some(timeout)).await;
        }
        C::Show {
            name,
            watch: true,
            timeout,
            ..
        } => return timeout.limit(&name, follow(context, name.clone())).await,
        C::Show { name, all, .. } => return show(context, name, all).await,
        C::Confirm { name, step } => DecideSwitchoverRequest {
            step: step as i32,
            ..decision(name, D::Confirm)
        },
        C::Retry { name } => decision(name, D::Retry),
        C::Skip { name, step, reason } => {
            let what = format!(
                "The sub-step {} of the switchover of project {name} will be skipped: what it would have proven stays \
                 unproven, and changes can be lost by that",
                shown(step)
            );
            confirm(context, &what, &name).await?;
            DecideSwitchoverRequest {
                step: step as i32,
                reason,
                ..decision(name, D::Skip)
            }
        }
        C::Complete { name, item } => DecideSwitchoverRequest {
            item,
            ..decision(name, D::Complete)
        },
        C::Cancel { name } => decision(name, D::Cancel),
    };
    let mut client = context.projects().await?;
    let project = client
        .decide_switchover(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    let words = project
        .switchovers
        .last()
        .map(|s| words(name_of(&project), s))
        .unwrap_or_default();
    context.out.done(&project.switchovers.last(), &words)?;
    Ok(Exit::Ok)
}

async fn start(
    context: &Context,
    request: StartSwitchoverRequest,
    watch: Option<Timeout>,
) -> Result<Exit, CliError> {
    let (name, dry_run) = (request.project.clone(), request.dry_run);
    let mut client = context.projects().await?;
    let plan = client
        .start_switchover(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    if let Some(timeout) = watch {
        return timeout.limit(&name, follow(context, name.clone())).await;
    }
    if context.out.is_json() {
        context.out.json(&plan)?;
    } else if dry_run {
        print_plan(context, &plan)?;
    } else if let Some(switchover) = &plan.switchover {
        context.out.line(&words(&name, switchover))?;
    }
    Ok(if dry_run && !plan.missing.is_empty() {
        Exit::Failure
    } else {
        Exit::Ok
    })
}

fn print_plan(context: &Context, plan: &SwitchoverPlan) -> Result<(), CliError> {
    let mut table = Table::new(&["SUB-STEP", "WRITES", "ESTIMATE", "FROM"]);
    let steps = plan.switchover.as_ref().map(|s| s.steps.as_slice());
    for step in steps.unwrap_or_default() {
        let estimate = plan.estimates.iter().find(|e| e.step == step.kind);
        let ms = estimate.map(|e| e.ms).filter(|ms| *ms > 0);
        table.row([
            shown(step.kind()),
            if matches!(step.kind(), SwitchStepKind::Precheck | SwitchStepKind::Prepared) {
                "allowed".to_owned()
            } else {
                "stopped".to_owned()
            },
            ms.map(duration_ms).unwrap_or_default(),
            estimate.map(|e| e.basis.clone()).unwrap_or_default(),
        ]);
    }
    context.out.table(&table)?;
    print_untracked(context, plan.change_verification.as_ref())?;
    for change in &plan.source_changes {
        context.out.line(&format!("at the source: {change}"))?;
    }
    context.out.line(&format!(
        "writes would be stopped for about {}, and for the time that people take; {} would be created",
        duration_ms(plan.write_stop_ms),
        amount(plan.deferred_objects, "constraint"),
    ))?;
    if plan.missing.is_empty() {
        context.out.line("nothing is missing; nothing was begun")
    } else {
        for missing in &plan.missing {
            context.out.line(&format!("missing: {missing}"))?;
        }
        Ok(())
    }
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

fn present(switchover: &Switchover) -> Option<&SwitchStep> {
    let over = |s: &&SwitchStep| matches!(s.state(), SwitchStepState::Done | SwitchStepState::Skipped);
    switchover.steps.iter().find(|s| !over(s))
}

/// Where it stands and what it waits for, in one line.
fn words(name: &str, switchover: &Switchover) -> String {
    let head = format!("switchover {} of project {name}", switchover.number);
    match switchover.state() {
        SwitchoverState::Done => format!(
            "{head} is done: writes were stopped for {}{}",
            duration_ms(switchover.write_stop_ms),
            match switchover.skips.len() {
                0 => String::new(),
                n => format!("; skipped by name: {}", amount(n as u64, "sub-step")),
            }
        ),
        SwitchoverState::Canceled => format!("{head} was cancelled"),
        SwitchoverState::Cancelling => format!("{head} is being undone at the source"),
        SwitchoverState::Running | SwitchoverState::Unspecified => match present(switchover) {
            Some(step) => format!(
                "{head} is at {} ({}){}",
                shown(step.kind()),
                step.state().name(),
                wants(name, switchover, step)
            ),
            None => format!("{head} ends"),
        },
    }
}

/// What the user is to do.
fn wants(name: &str, switchover: &Switchover, step: &SwitchStep) -> String {
    // Reverse projects have a space and parentheses in their names.
    let name = match name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c)) {
        true => name.to_owned(),
        false => format!("'{}'", name.replace('\'', r"'\''")),
    };
    match (step.state(), step.kind()) {
        (SwitchStepState::NeedsUser, SwitchStepKind::WritesStopped) if switchover.set_read_only => {
            format!(": `omsnode project switchover confirm {name} writes-stopped` sets the source read-only")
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

async fn show(context: &Context, name: String, all: bool) -> Result<Exit, CliError> {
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
fn step_error(project: &Project) -> Option<&ErrorInfo> {
    let mut steps = project.steps.iter();
    steps
        .find(|s| s.kind() == StepKind::TransferAppSwitch)?
        .error
        .as_ref()
}

/// Names the failures that hold the switchover up and belong to none of its sub-steps.
fn note_failures(context: &Context, project: &Project) -> Result<(), CliError> {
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

fn print(context: &Context, name: &str, switchover: &Switchover) -> Result<(), CliError> {
    let human = TimeFormatter::now();
    context.out.line(&words(name, switchover))?;
    let mut table = Table::new(&["SUB-STEP", "STATE", "BEGUN", "TOOK", "REMARKS"]);
    for step in &switchover.steps {
        table.row([
            shown(step.kind()),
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
    print_untracked(context, switchover.change_verification.as_ref())?;
    if !switchover.items.is_empty() {
        let mut table = Table::new(&["ITEM", "COMPLETED", "WHAT"]);
        for item in &switchover.items {
            let completed = match item.completed_at_ms {
                0 => "no".to_owned(),
                at => human.ago(at),
            };
            table.row([item.name.clone(), completed, item.what.clone()]);
        }
        context.out.table(&table)?;
    }
    for item in switchover.items.iter().filter(|i| i.completed_at_ms == 0) {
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
            shown(skip.step()),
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

/// Follows until it has ended, failed or waits for the user.
async fn follow(context: &Context, name: String) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let request = ProjectRequest { project: name };
    let mut stream = client
        .watch_project(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    let mut logged = 0i64;
    let mut at_that = 0usize;
    while let Some(snapshot) = stream.next().await {
        let Some(project) = snapshot.map_err(context.failed())?.project else {
            continue;
        };
        let Some(switchover) = project.switchovers.last() else {
            return Err(CliError::Usage(format!(
                "project {} has no switchover",
                name_of(&project)
            )));
        };
        // Lines of one moment come in order, and the oldest may be forgotten.
        let new = switchover.log.iter().filter(|l| l.at_ms > logged);
        let same = switchover.log.iter().filter(|l| l.at_ms == logged).skip(at_that);
        for line in same.chain(new) {
            if context.out.is_json() {
                context.out.json_line(line)?;
            } else {
                context
                    .out
                    .line(&format!("{} {}", timestamp(line.at_ms), line.text))?;
            }
        }
        logged = switchover.log.iter().map(|l| l.at_ms).max().unwrap_or(logged);
        at_that = switchover.log.iter().filter(|l| l.at_ms == logged).count();
        if let Some(exit) = ended(&project, switchover) {
            context
                .out
                .done(switchover, &words(name_of(&project), switchover))?;
            note_failures(context, &project)?;
            return Ok(exit);
        }
    }
    Err(CliError::Usage("the project is gone".to_owned()))
}

/// How following ends, if it does now.
fn ended(project: &Project, switchover: &Switchover) -> Option<Exit> {
    if project.state() == ProjectState::Failed && switchover.state() != SwitchoverState::Cancelling {
        return Some(Exit::Failure);
    }
    match switchover.state() {
        SwitchoverState::Done | SwitchoverState::Canceled => Some(Exit::Ok),
        SwitchoverState::Cancelling => step_error(project).map(|_| Exit::Failure),
        SwitchoverState::Running | SwitchoverState::Unspecified => match present(switchover)?.state() {
            SwitchStepState::Failed => Some(Exit::Failure),
            SwitchStepState::NeedsUser => Some(Exit::Ok),
            _ => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_sub_step_has_a_name() {
        let mut names: Vec<String> = SwitchStepKind::NAMES
            .iter()
            .map(|n| shown(SwitchStepKind::from_name(n).unwrap_or_default()))
            .collect();
        let mut listed = SUB_STEPS;
        names.sort();
        listed.sort_unstable();
        assert_eq!(names, listed);
    }
}
