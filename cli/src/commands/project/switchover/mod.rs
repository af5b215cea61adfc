//! `omsnode project switchover`: starts and controls the move of applications from the source to the destination.

pub(super) mod direction;
pub(super) mod driver;
mod route;
pub(super) mod traffic;
pub(super) mod view;
pub(super) mod watch;

use clap::{
    Subcommand,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser as _},
};
use oms_proto::v1::{DecideSwitchoverRequest, StartSwitchoverRequest, SwitchStepKind, SwitchoverDecision};

pub(super) use self::view::show;
use self::{
    direction::{Direction, EndNames, migration_of},
    driver::{DriverOptions, SwitchoverDriver},
    route::Route,
    traffic::WriteStopArgs,
    view::{print_plan, status_line},
    watch::{SwitchoverGoal, follow},
};
use super::{emergency, lifecycle::name_of};
use crate::{
    client::Context,
    confirm::confirm,
    error::CliError,
    exit::Exit,
    signals::{Hangup, ShutdownSignals},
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
        /// Set the source's whole server read-only instead of waiting for a confirmation that writes have stopped; a cancellation undoes it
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
        #[command(flatten)]
        write_stop: WriteStopArgs,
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
        /// Watch it, and exit with 0 only in this state: with 5 if it waits for you, and with 1 if it has failed or was cancelled
        #[arg(long, value_enum, conflicts_with = "all")]
        until: Option<SwitchoverGoal>,
        #[command(flatten)]
        timeout: Timeout,
    },
    /// Bring a switchover that has waited up to date before you stop writes: schemas, items and altered tables
    Prepare {
        /// The project's name or id
        name: String,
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
    /// Say that an item, which only you could do, is done, or accept the difference that it names
    #[command(visible_alias = "accept")]
    Complete {
        /// The project's name or id
        name: String,
        /// The item as `show` names it, for example trigger/shop.audit
        item: String,
        /// Further items
        more: Vec<String>,
    },
    /// Let writes stop although an item is open; the switchover then waits for it before it ends
    Defer {
        /// The project's name or id
        name: String,
        /// The item as `show` names it, for example sequence/public.invoice_number
        item: String,
    },
    /// Go back to how it was before the switchover; possible until forward synchronization has stopped for good
    Cancel {
        /// The project's name or id
        name: String,
    },
    /// Cut over although the source is dead: apply what was captured, move counters and routines, and end the project
    Emergency {
        /// The project's name or id
        name: String,
        #[command(flatten)]
        timeout: Timeout,
    },
    /// Clear the alert about writes at the old database after a switchover
    Clear {
        /// The name or id of the project, or of its reverse project
        name: String,
        /// Also end the watch for such writes, and drop its replication slot
        #[arg(long)]
        stop_watching: bool,
    },
}

impl SwitchoverCommand {
    /// Whether the command takes the switchover to its end, and the applications' traffic with it.
    pub(super) fn moves_traffic(&self) -> bool {
        matches!(self, Self::Start { write_stop, dry_run: false, .. } if write_stop.traffic_command.is_some())
    }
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
fn step_label(kind: SwitchStepKind) -> String {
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
            write_stop,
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
                emergency: false,
                max_write_stop_ms: write_stop.max_write_stop_ms(),
            };
            if dry_run {
                return Box::pin(preview(context, request, &write_stop)).await;
            }
            if write_stop.traffic_command.is_some() {
                return Box::pin(start_with_traffic(context, request, write_stop, timeout)).await;
            }
            return start(context, request, watch.then_some(timeout)).await;
        }
        C::Show {
            name,
            watch,
            until,
            timeout,
            ..
        } if watch || until.is_some() => {
            return timeout
                .limit(
                    &name,
                    follow(
                        context,
                        name.clone(),
                        until,
                        &mut watch::SwitchoverWatch::default(),
                    ),
                )
                .await;
        }
        C::Show { name, all, .. } => return show(context, name, all).await,
        C::Confirm { name, step } => DecideSwitchoverRequest {
            step: step as i32,
            ..decision(name, D::Confirm)
        },
        C::Prepare { name } => decision(name, D::Prepare),
        C::Retry { name } => decision(name, D::Retry),
        C::Skip { name, step, reason } => {
            let what = format!(
                "The sub-step {} of the switchover of project {name} will be skipped: what it would have proven stays \
                 unproven, and changes can be lost by that",
                step_label(step)
            );
            confirm(context, &what, &name).await?;
            DecideSwitchoverRequest {
                step: step as i32,
                reason,
                ..decision(name, D::Skip)
            }
        }
        C::Complete { name, mut item, more } => {
            for next in more {
                let request = DecideSwitchoverRequest {
                    item: std::mem::replace(&mut item, next),
                    ..decision(name.clone(), D::Complete)
                };
                let mut client = context.projects().await?;
                client
                    .decide_switchover(request)
                    .await
                    .map_err(context.failed())?;
            }
            DecideSwitchoverRequest {
                item,
                ..decision(name, D::Complete)
            }
        }
        C::Defer { name, item } => DecideSwitchoverRequest {
            item,
            ..decision(name, D::Defer)
        },
        C::Cancel { name } => decision(name, D::Cancel),
        C::Emergency { name, timeout } => return emergency::run(context, name, timeout).await,
        C::Clear { name, stop_watching } => decision(
            name,
            if stop_watching {
                D::StopWatching
            } else {
                D::ClearAlert
            },
        ),
    };
    let clears = matches!(request.decision(), D::ClearAlert | D::StopWatching);
    let mut client = context.projects().await?;
    let project = client
        .decide_switchover(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    let message = project
        .switchovers
        .last()
        .map(|s| match clears {
            true => format!(
                "the alert about the old database of project {} is cleared",
                name_of(&project)
            ),
            false => status_line(name_of(&project), s),
        })
        .unwrap_or_default();
    context.out.done(&project.switchovers.last(), &message)?;
    Ok(Exit::Ok)
}

pub(super) async fn start(
    context: &Context,
    request: StartSwitchoverRequest,
    watch: Option<Timeout>,
) -> Result<Exit, CliError> {
    let name = request.project.clone();
    let mut client = context.projects().await?;
    let plan = client
        .start_switchover(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    if let Some(timeout) = watch {
        return timeout
            .limit(
                &name,
                follow(
                    context,
                    name.clone(),
                    None,
                    &mut watch::SwitchoverWatch::default(),
                ),
            )
            .await;
    }
    if context.out.is_json() {
        context.out.json(&plan)?;
    } else if let Some(switchover) = &plan.switchover {
        context.out.line(&status_line(&name, switchover))?;
    }
    Ok(Exit::Ok)
}

/// Prints the plan of a dry run, and fails if something is missing.
async fn preview(
    context: &Context,
    request: StartSwitchoverRequest,
    write_stop: &WriteStopArgs,
) -> Result<Exit, CliError> {
    let plan = context.projects().await?.start_switchover(request.clone()).await;
    let mut plan = plan.map_err(context.failed())?.into_inner();

    let mut names = EndNames::default();
    if let Some(command) = &write_stop.traffic_command {
        let project = context.project(&request.project).await?.id;
        let direction = Direction::of(&migration_of(context, &project).await?, &project);
        let route = Route {
            project: &project,
            direction: &direction,
            command,
            accepted_sessions: &write_stop.accept_session,
            sets_read_only: request.set_read_only,
        };

        names = direction.names;
        match route.check(context).await {
            // The plan's lines are reworded when they are printed, and this message has been.
            Err(CliError::Api(refusal)) => plan
                .missing
                .push(names.apply(&format!("{} {}", refusal.code, refusal.message))),
            checked => checked?,
        }
    }

    if context.out.is_json() {
        context.out.json(&plan)?;
    } else {
        print_plan(context, &plan, write_stop.traffic_command.is_some(), names)?;
        if plan.missing.is_empty() {
            context.out.line("nothing is missing; nothing was begun")?;
        }
    }
    Ok(if plan.missing.is_empty() {
        Exit::Ok
    } else {
        Exit::Failure
    })
}

/// Takes the switchover to its end. However that ends, one database takes writes afterwards, or the output says how to get there.
async fn start_with_traffic(
    context: &Context,
    request: StartSwitchoverRequest,
    write_stop: WriteStopArgs,
    timeout: Timeout,
) -> Result<Exit, CliError> {
    let mut signals = ShutdownSignals::listen()?;
    let mut hangup = Hangup::listen()?;
    let name = request.project.clone();
    let mut driver = SwitchoverDriver::new(DriverOptions {
        request,
        traffic: write_stop.traffic_command,
        accepted_sessions: write_stop.accept_session,
        accepted: Vec::new(),
        is_migrate: false,
        only_prepares: false,
    });

    let ended = tokio::select! {
        ended = timeout.limit(&name, driver.run(context, &name)) => ended,
        () = signals.next() => Err(CliError::Interrupted),
        () = hangup.next() => Err(CliError::Interrupted),
    };

    let settled = tokio::select! {
        settled = Box::pin(driver.settle(context)) => settled,
        () = signals.next() => Err(CliError::Interrupted),
    };
    Box::pin(driver.report_writable(context, Some(&name))).await;
    driver.outcome(context, ended, settled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_sub_step_has_a_name() {
        let mut names: Vec<String> = SwitchStepKind::NAMES
            .iter()
            .map(|n| step_label(SwitchStepKind::from_name(n).unwrap_or_default()))
            .collect();
        let mut listed = SUB_STEPS;
        names.sort();
        listed.sort_unstable();
        assert_eq!(names, listed);
    }
}
