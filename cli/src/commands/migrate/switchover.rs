//! `omsnode migrate --switch-over`: takes the verified migration through its switchover.

use clap::Args;
use oms_proto::v1::{
    DecideSwitchoverRequest, Project, StartSwitchoverRequest, SwitchStepKind, SwitchStepState, Switchover,
    SwitchoverDecision, SwitchoverState,
};

use super::{plan::PROJECT, project::get_project};
use crate::{
    client::Context,
    commands::project::{
        SwitchoverGoal, SwitchoverWatch, follow_switchover, print_switchover_plan,
    },
    confirm::confirm,
    error::CliError,
    exit::Exit,
};

#[derive(Args, Debug)]
pub(super) struct SwitchoverArgs {
    /// After the verdict "equal", switch over. It asks whether writes have stopped; --yes says that they have
    #[arg(long, group = "switch", conflicts_with_all = ["no_incremental", "release"])]
    pub(super) switch_over: bool,
    /// After a switchover, switch back. The URLs stay as they are; the options below then take the new database as the source
    #[arg(long, group = "switch", conflicts_with_all = ["no_incremental", "release"])]
    pub(super) switch_back: bool,
    /// Set the source's whole server read-only instead of asking
    #[arg(long, requires = "switch")]
    set_read_only: bool,
    /// Create the applications' accounts at the destination
    #[arg(long, requires = "switch")]
    move_accounts: bool,
    /// Replicate nothing back to the source afterwards. The reason is recorded
    #[arg(long, requires = "switch", value_name = "REASON", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    no_reverse: Option<String>,
    /// An item of the switchover that you have done, or whose difference you accept; may be repeated
    #[arg(long, requires = "switch", value_name = "ITEM")]
    accept: Vec<String>,
}

/// The project's switchover, unless it was cancelled.
pub(super) fn switchover_of(project: &Project) -> Option<&Switchover> {
    project
        .switchovers
        .last()
        .filter(|s| s.state() != SwitchoverState::Canceled)
}

async fn decide(
    context: &Context,
    id: &str,
    decision: SwitchoverDecision,
    item: &str,
) -> Result<(), CliError> {
    let step = match decision {
        SwitchoverDecision::Confirm => SwitchStepKind::WritesStopped,
        _ => SwitchStepKind::Unspecified,
    };
    let request = DecideSwitchoverRequest {
        project: id.to_owned(),
        decision: decision as i32,
        step: step as i32,
        item: item.to_owned(),
        ..DecideSwitchoverRequest::default()
    };
    let decided = context.projects().await?.decide_switchover(request).await;
    decided.map(drop).map_err(context.failed())
}

/// Begins the switchover if its dry run finds nothing missing, and says whether it has.
async fn begin(context: &Context, id: &str, arguments: &SwitchoverArgs) -> Result<bool, CliError> {
    let request = |dry_run: bool| StartSwitchoverRequest {
        project: id.to_owned(),
        set_read_only: arguments.set_read_only,
        without_way_back: arguments.no_reverse.clone().unwrap_or_default(),
        move_accounts: arguments.move_accounts,
        dry_run,
        ..StartSwitchoverRequest::default()
    };
    let mut client = context.projects().await?;
    let plan = client.start_switchover(request(true)).await;
    let plan = plan.map_err(context.failed())?.into_inner();
    match context.out.is_json() {
        true => context.out.json_line(&plan)?,
        false => print_switchover_plan(context, &plan, false)?,
    }
    if plan.missing.is_empty() {
        client
            .start_switchover(request(false))
            .await
            .map_err(context.failed())?;
    }
    Ok(plan.missing.is_empty())
}

/// Completes the items that the arguments accept, and says whether there were any. Otherwise names the open ones.
async fn accept_items(
    context: &Context,
    id: &str,
    accepted: &[String],
    switchover: &Switchover,
) -> Result<bool, CliError> {
    let open = switchover.items.iter().filter(|item| item.needs_user());
    let (accepted, open): (Vec<_>, Vec<_>) = open.partition(|item| accepted.contains(&item.name));
    for item in &accepted {
        decide(context, id, SwitchoverDecision::Complete, &item.name).await?;
    }
    if !accepted.is_empty() {
        return Ok(true);
    }
    for item in open {
        let text = format!("{}: {}\n{}", item.name, item.error, item.statement);
        context.out.warning(text.trim_end())?;
    }
    let writes = if switchover.awaits_items {
        "writes may go on"
    } else {
        "writes must stay stopped"
    };
    context.out.warning(&format!(
        "{writes}; do or accept each item, and repeat the command with --accept ITEM"
    ))?;
    Ok(false)
}

/// Refuses an option that the switchover under way began without. With `--set-read-only --yes`, nobody would stop the writers.
fn refuse_new_options(arguments: &SwitchoverArgs, switchover: &Switchover) -> Result<(), CliError> {
    let mut steps = switchover.steps.iter();
    let has_reverse =
        steps.any(|s| s.kind() == SwitchStepKind::WayBack && s.state() != SwitchStepState::Skipped);
    let option = if arguments.set_read_only && !switchover.set_read_only {
        "--set-read-only"
    } else if arguments.move_accounts && !switchover.move_accounts {
        "--move-accounts"
    } else if arguments.no_reverse.is_some() && has_reverse {
        "--no-reverse"
    } else {
        return Ok(());
    };
    Err(CliError::Usage(format!(
        "the switchover under way began without {option}; leave that out. To cancel it, run `omsnode start` in the data \
         directory, and `omsnode project switchover cancel migration`"
    )))
}

/// Begins or resumes the switchover. `Exit::Ok` only when it is done.
pub(super) async fn switch_over(
    context: &Context,
    id: &str,
    arguments: &SwitchoverArgs,
) -> Result<Exit, CliError> {
    let project = get_project(context, id).await?;
    if let Some(switchover) = switchover_of(&project) {
        refuse_new_options(arguments, switchover)?;
    }
    match switchover_of(&project).map(|switchover| switchover.current_step()) {
        None if !begin(context, id, arguments).await? => return Ok(Exit::Failure),
        // Its cause may have been removed.
        Some(Some(step)) if step.state() == SwitchStepState::Failed => {
            decide(context, id, SwitchoverDecision::Retry, "").await?;
        }
        _ => {}
    }
    let (mut has_confirmed, mut watch) = (false, SwitchoverWatch::default());
    loop {
        let exit = follow_switchover(context, id.to_owned(), Some(SwitchoverGoal::Done), &mut watch).await?;
        let project = get_project(context, id).await?;
        let Some(switchover) = switchover_of(&project).filter(|_| exit == Exit::NeedsUser) else {
            return Ok(exit);
        };
        let Some(step) = switchover.current_step().filter(|step| step.state() == SwitchStepState::NeedsUser)
        else {
            continue;
        };
        if step.kind() != SwitchStepKind::WritesStopped || switchover.awaits_items {
            if !accept_items(context, id, &arguments.accept, switchover).await? {
                return Ok(exit);
            }
        } else if std::mem::replace(&mut has_confirmed, true) {
            // The source was written again. Confirming until it is briefly idle would strand that writer.
            context
                .out
                .warning("writes have not stopped; stop that writer, and repeat the command")?;
            return Ok(exit);
        } else {
            let end = if arguments.switch_back {
                "new database"
            } else {
                "source"
            };
            let message =
                format!("Stop everything that writes to the {end}; later writes there are not replicated");
            confirm(context, &message, PROJECT).await?;
            decide(context, id, SwitchoverDecision::Confirm, "").await?;
        }
    }
}
