//! Takes a switchover to its end for one command, and undoes or finishes its write stop when that command ends.
//!
//! The driver takes the steps that the node names, and keeps nothing that the next command needs.

use std::time::{Duration, Instant};

use oms_proto::v1::{
    DecideSwitchoverRequest, ErrorInfo, NextStep, Project, StartSwitchoverRequest, SwitchStepKind,
    SwitchStepState, Switchover, SwitchoverDecision, SwitchoverItem, SwitchoverPlan, SwitchoverState,
    TrafficState,
};
use oms_types::codes;

use super::{
    direction::{Direction, EndNames, Writable, migration_of},
    route::Route,
    traffic::{TIME_LIMIT, TrafficCommand},
    view::print_plan,
    watch::{SwitchoverGoal, SwitchoverWatch, exit_if_ended, print_end},
};
use crate::{
    client::Context, commands::project::lifecycle::name_of, confirm::confirm, error::CliError, exit::Exit,
};

/// How long a command that ends waits for a cancellation, or for the sub-steps after the point of no return.
const SETTLE_LIMIT: Duration = Duration::from_secs(120);
/// The node may be silent by the time that the closing line is due.
const REPORT_LIMIT: Duration = Duration::from_secs(15);
/// After this the route is checked again before traffic is held.
const ROUTE_VALIDITY: Duration = Duration::from_secs(60);

/// What the user has asked for.
pub(crate) struct DriverOptions {
    /// Its project is not used.
    pub(crate) request: StartSwitchoverRequest,
    pub(crate) traffic: Option<TrafficCommand>,
    /// The users whose sessions at the source do not keep the traffic from moving.
    pub(crate) accepted_sessions: Vec<String>,
    /// The items that the user has done or accepts.
    pub(crate) accepted: Vec<String>,
    /// `migrate` has its own options for items and for cancelling, and its own word to confirm.
    pub(crate) is_migrate: bool,
    /// The command ends when the switchover asks for the write stop.
    pub(crate) only_prepares: bool,
}

impl DriverOptions {
    fn route<'a>(&'a self, driven: &'a Driven) -> Option<Route<'a>> {
        Some(Route {
            project: &driven.id,
            direction: &driven.direction,
            command: self.traffic.as_ref()?,
            accepted_sessions: &self.accepted_sessions,
            sets_read_only: self.request.set_read_only,
        })
    }
}

/// The switchover that the command is working on.
struct Driven {
    id: String,
    direction: Direction,
    route_checked_at: Option<Instant>,
    /// The question was asked, or a request that begins the write stop was sent. That may still arrive.
    has_reached_stop: bool,
    /// This command has held the traffic.
    has_held_traffic: bool,
    /// Its traffic command has failed at that.
    has_hold_failed: bool,
    /// Traffic is to be sent to the writable database even if the node does not record it as held.
    owes_traffic: bool,
    /// Sending it has failed, and is left to the next command.
    has_traffic_failed: bool,
}

/// Drives switchovers, one at a time. [`Self::run`] may be dropped at any point; [`Self::settle`] must follow it.
pub(crate) struct SwitchoverDriver {
    options: DriverOptions,
    watch: SwitchoverWatch,
    driven: Option<Driven>,
}

/// The project's switchover, unless it was cancelled.
pub(crate) fn switchover_of(project: &Project) -> Option<&Switchover> {
    project
        .switchovers
        .last()
        .filter(|s| s.state() != SwitchoverState::Canceled)
}

fn has_failed_step(switchover: &Switchover) -> bool {
    switchover
        .current_step()
        .is_some_and(|step| step.state() == SwitchStepState::Failed)
}

fn exit_of(project: &Project, switchover: &Switchover) -> Option<Exit> {
    exit_if_ended(project, switchover, Some(SwitchoverGoal::Done))
}

async fn decide(context: &Context, request: DecideSwitchoverRequest) -> Result<(), CliError> {
    let decided = context.projects().await?.decide_switchover(request).await;

    decided.map(drop).map_err(context.failed())
}

fn decision(id: &str, decision: SwitchoverDecision) -> DecideSwitchoverRequest {
    DecideSwitchoverRequest {
        project: id.to_owned(),
        decision: decision as i32,
        ..DecideSwitchoverRequest::default()
    }
}

/// Has a switchover that has waited verify what has changed meanwhile, which would otherwise prolong the write stop.
async fn update_preparation(context: &Context, project: &Project) -> Result<(), CliError> {
    if !switchover_of(project).is_some_and(Switchover::is_prepared_and_waiting) {
        return Ok(());
    }

    match decide(context, decision(&project.id, SwitchoverDecision::Prepare)).await {
        // An older cluster refuses it, and verifies these changes in the write stop.
        Err(error) if !error.is_lost() => context
            .out
            .warning(&format!("the preparation is not brought up to date: {error}")),
        decided => decided,
    }
}

impl SwitchoverDriver {
    pub(crate) fn new(options: DriverOptions) -> Self {
        Self {
            options,
            watch: SwitchoverWatch::driving(),
            driven: None,
        }
    }

    /// Whether this command may have begun a write stop.
    #[cfg(feature = "daemon")]
    pub(crate) fn has_reached_stop(&self) -> bool {
        self.driven.as_ref().is_some_and(|driven| driven.has_reached_stop)
    }

    /// Begins or continues the project's switchover. `Exit::Ok` only when that is done, and traffic has moved, or
    /// when it is prepared and no more was asked for.
    pub(crate) async fn run(&mut self, context: &Context, name: &str) -> Result<Exit, CliError> {
        let mut project = context.project(name).await?;
        if switchover_of(&project).is_some_and(|switchover| self.brings_accounts(switchover)) {
            let request = DecideSwitchoverRequest {
                reason: "it begins again with --move-accounts".to_owned(),
                ..decision(&project.id, SwitchoverDecision::Cancel)
            };
            decide(context, request).await?;
            project = context.project(&project.id).await?;
        }

        let state = switchover_of(&project).map(Switchover::state);
        if let Some(switchover) = switchover_of(&project).filter(|s| s.state() == SwitchoverState::Running) {
            self.refuse_new_options(&project, switchover)?;
        }
        let is_superseded = self.take(context, &project).await?;

        match state {
            Some(SwitchoverState::Running) if switchover_of(&project).is_some_and(has_failed_step) => {
                // Its cause may have been removed.
                let request = DecideSwitchoverRequest {
                    accepted_sessions: self.options.accepted_sessions.clone(),
                    ..decision(&project.id, SwitchoverDecision::Retry)
                };
                decide(context, request).await?;
            }
            Some(SwitchoverState::Running) => update_preparation(context, &project).await?,
            Some(SwitchoverState::Done) if !is_superseded => {}
            _ => {
                // An interrupted command may have left the traffic of a cancelled switchover held.
                Box::pin(self.settle(context)).await?;
                if !Box::pin(self.begin(context, &project.id)).await? {
                    return Ok(Exit::Failure);
                }
            }
        }

        Box::pin(self.follow(context, &project.id, state != Some(SwitchoverState::Done))).await
    }

    /// Cancels the project's switchover, waits until that is undone, and gives the traffic back.
    #[cfg(feature = "daemon")]
    pub(crate) async fn cancel(&mut self, context: &Context, project: &Project) -> Result<(), CliError> {
        self.take(context, project).await?;

        if switchover_of(project).is_some_and(|s| s.state() == SwitchoverState::Running) {
            decide(context, decision(&project.id, SwitchoverDecision::Cancel)).await?;
        }
        Box::pin(self.settle(context)).await
    }

    /// Makes the project's switchover the driven one, and says whether a later one has superseded it.
    async fn take(&mut self, context: &Context, project: &Project) -> Result<bool, CliError> {
        let migration = migration_of(context, &project.id).await?;
        let direction = Direction::of(&migration, &project.id);
        let is_superseded = migration.switching_project != project.id;

        self.watch.names = direction.names;
        self.driven = Some(Driven {
            id: project.id.clone(),
            direction,
            route_checked_at: None,
            has_reached_stop: switchover_of(project).is_some_and(Switchover::is_in_write_stop),
            has_held_traffic: false,
            has_hold_failed: false,
            owes_traffic: false,
            has_traffic_failed: false,
        });
        Ok(is_superseded)
    }

    /// Whether the command adds `--move-accounts` for a switchover that waits for accounts, as its items advise.
    fn brings_accounts(&self, switchover: &Switchover) -> bool {
        let adds_option = self.options.request.move_accounts && !switchover.move_accounts;
        let lacks_accounts = switchover
            .items
            .iter()
            .any(|item| item.blocks_traffic && self.is_open(item));

        adds_option && lacks_accounts && switchover.is_prepared_and_waiting()
    }

    async fn check_route(&mut self, context: &Context) -> Result<(), CliError> {
        let Some(driven) = &mut self.driven else {
            return Ok(());
        };
        let is_due = driven
            .route_checked_at
            .is_none_or(|at| at.elapsed() > ROUTE_VALIDITY);

        if let Some(route) = self.options.route(driven).filter(|_| is_due) {
            Box::pin(route.check(context)).await?;
            driven.route_checked_at = Some(Instant::now());
        }
        Ok(())
    }

    /// Refuses an option that the switchover under way began without. With `--set-read-only --yes`, nobody would stop the writers.
    fn refuse_new_options(&self, project: &Project, switchover: &Switchover) -> Result<(), CliError> {
        let wanted = &self.options.request;
        let stops_by_itself = switchover.set_read_only && !switchover.ask_before_stop;
        let has_reached_stop = switchover.is_in_write_stop()
            || switchover.forward_stopped
            || has_failed_step(switchover)
                && switchover
                    .current_step()
                    .is_some_and(|step| step.kind() == SwitchStepKind::WritesStopped);
        if self.options.only_prepares && (stops_by_itself || has_reached_stop) {
            let message = "the switchover under way has reached its write stop, or will not wait before it; leave --prepare out";
            return Err(CliError::Usage(message.to_owned()));
        }

        let option = if wanted.set_read_only && !switchover.set_read_only {
            "--set-read-only"
        } else if wanted.move_accounts && !switchover.move_accounts {
            "--move-accounts"
        } else if !wanted.without_way_back.is_empty() && switchover.has_reverse() {
            "--no-reverse"
        } else if stops_by_itself && self.options.traffic.is_some() {
            "--traffic-command"
        } else if stops_by_itself && wanted.max_write_stop_ms != 0 && switchover.max_write_stop_ms == 0 {
            "--max-write-stop"
        } else {
            return Ok(());
        };

        let cancel = match self.options.is_migrate {
            true => "omsnode migrate --cancel-switchover".to_owned(),
            false => format!("omsnode project switchover cancel {}", project.id),
        };
        Err(CliError::Usage(format!(
            "the switchover under way began without {option}; leave that out, or first run `{cancel}`"
        )))
    }

    /// Begins the switchover if its dry run finds nothing missing, and says whether it has.
    async fn begin(&mut self, context: &Context, id: &str) -> Result<bool, CliError> {
        let wanted = self.options.request.clone();
        let request = |dry_run: bool| StartSwitchoverRequest {
            project: id.to_owned(),
            // Otherwise a node would stop writes after this command has ended.
            ask_before_stop: wanted.set_read_only,
            dry_run,
            ..wanted.clone()
        };
        let mut client = context.projects().await?;

        let plan = client.start_switchover(request(true)).await;
        let plan = plan.map_err(context.failed())?.into_inner();
        match context.out.is_json() {
            true => context.out.json_line(&plan)?,
            false => print_plan(context, &plan, self.options.traffic.is_some(), self.watch.names)?,
        }
        if !plan.missing.is_empty() {
            return Ok(false);
        }
        self.check_route(context).await?;
        self.announce_items(context, &plan)?;

        client
            .start_switchover(request(false))
            .await
            .map_err(context.failed())?;
        Ok(true)
    }

    /// Says before the verification, which may take a day, that `migrate` will end at these items.
    fn announce_items(&self, context: &Context, plan: &SwitchoverPlan) -> Result<(), CliError> {
        let items = plan.switchover.iter().flat_map(|switchover| &switchover.items);
        let open = items.filter(|item| self.is_open(item) && !self.options.accepted.contains(&item.name));
        let names: Vec<&str> = open.map(|item| item.name.as_str()).collect();
        if names.is_empty() || !self.options.is_migrate {
            return Ok(());
        }

        context.out.warning(&format!(
            "writes will not stop until these items are decided: {}. The rows are verified meanwhile; repeating the command with \
             --accept ITEM continues that verification",
            names.join(", ")
        ))
    }

    /// Answers the switchover's questions until it ends. `is_unfinished`: it was not done when the command began.
    async fn follow(&mut self, context: &Context, id: &str, is_unfinished: bool) -> Result<Exit, CliError> {
        let mut awaits_destination = self.options.traffic.is_some();
        let mut has_confirmed = false;

        loop {
            let needs_driver = |project: &Project, switchover: &Switchover| {
                awaits_destination && switchover.is_destination_ready()
                    || exit_of(project, switchover).is_some()
            };
            let (project, switchover) = self.watch.until(context, id, needs_driver).await?;

            if awaits_destination && switchover.is_destination_ready() {
                awaits_destination = false;
                if let Some(driven) = &mut self.driven {
                    driven.owes_traffic |= is_unfinished && switchover.traffic() != TrafficState::Released;
                }
                self.release_traffic(context, &switchover).await?;
                continue;
            }

            let is_held_up = self.options.traffic.is_some()
                && switchover.items.iter().any(SwitchoverItem::holds_up_traffic);
            match switchover.next_step() {
                NextStep::StopWrites if !is_held_up && self.options.only_prepares => {
                    let message = format!(
                        "switchover {} of project {} is prepared, and writes go on; repeat the command without --prepare to switch",
                        switchover.number,
                        name_of(&project)
                    );
                    context.out.done(&switchover, &message)?;
                    return Ok(Exit::Ok);
                }
                // The source was written again. Confirming until it is briefly idle would strand that writer.
                NextStep::StopWrites if has_confirmed => {
                    let text = "writes have not stopped; stop that writer, and repeat the command";
                    context.out.warning(text)?;
                    return Ok(Exit::NeedsUser);
                }
                NextStep::StopWrites if !is_held_up => {
                    has_confirmed = true;
                    self.check_route(context).await?;
                    Box::pin(self.stop_writes(context, &project, &switchover)).await?;
                }
                NextStep::StopWrites | NextStep::DecideItems => {
                    if !self.accept_items(context, &project, &switchover).await? {
                        return Ok(Exit::NeedsUser);
                    }
                }
                _ => {
                    let exit = exit_of(&project, &switchover).unwrap_or(Exit::Failure);
                    return end(context, &project, switchover, exit, self.watch.names);
                }
            }
        }
    }

    /// Whether the user must decide an item before this command can stop writes.
    fn is_open(&self, item: &SwitchoverItem) -> bool {
        item.needs_user() || item.holds_up_traffic() && self.options.traffic.is_some()
    }

    /// Completes the items that the user accepts, and says whether there were any. Otherwise names the open ones.
    async fn accept_items(
        &self,
        context: &Context,
        project: &Project,
        switchover: &Switchover,
    ) -> Result<bool, CliError> {
        let open = switchover.items.iter().filter(|item| self.is_open(item));
        let (accepted, open): (Vec<_>, Vec<_>) =
            open.partition(|item| self.options.accepted.contains(&item.name));
        for item in &accepted {
            let request = DecideSwitchoverRequest {
                item: item.name.clone(),
                ..decision(&project.id, SwitchoverDecision::Complete)
            };
            decide(context, request).await?;
        }
        if !accepted.is_empty() {
            return Ok(true);
        }

        // The closing lines of a watch would ask for the write stop, because only traffic waits for these items.
        let names = self.watch.names;
        let lists_items = self.options.is_migrate || switchover.next_step() == NextStep::StopWrites;
        if context.out.is_json() || !lists_items {
            print_end(context, project, switchover, names)?;
        }
        if lists_items {
            for item in open {
                let text = format!("{}: {}\n{}", item.name, names.apply(&item.error), item.statement);
                context.out.warning(text.trim_end())?;
            }
            context.out.warning(&match self.options.is_migrate {
                true => "do or accept each item, and repeat the command with --accept ITEM".to_owned(),
                false => format!(
                    "do each item, or run `omsnode project switchover accept {} ITEM`, and repeat the command",
                    project.id
                ),
            })?;
        }
        Ok(false)
    }

    /// Holds the traffic or asks the user, and confirms the write stop.
    async fn stop_writes(
        &mut self,
        context: &Context,
        project: &Project,
        switchover: &Switchover,
    ) -> Result<(), CliError> {
        let Some(driven) = &mut self.driven else {
            return Ok(());
        };
        let wanted = &self.options.request;
        let request = |kind| DecideSwitchoverRequest {
            step: SwitchStepKind::WritesStopped as i32,
            max_write_stop_ms: wanted.max_write_stop_ms,
            accepted_sessions: self.options.accepted_sessions.clone(),
            ..decision(&project.id, kind)
        };
        // A refusal has changed nothing, so the prepared switchover can stay for the next command.
        let is_refusal =
            |error: &CliError| matches!(error, CliError::Usage(_) | CliError::Api(_)) && !error.is_lost();
        driven.has_reached_stop = true;

        let role = driven.direction.from.role;
        let question = if wanted.ask_before_stop {
            Some(format!("Traffic will be held, and the {role} set read-only"))
        } else if self.options.traffic.is_none() && !switchover.set_read_only {
            Some(format!(
                "Stop everything that writes to the {role}; later writes there are not replicated"
            ))
        } else if switchover.set_read_only && !wanted.set_read_only {
            Some(format!(
                "The switchover under way sets the {role}'s whole server read-only"
            ))
        } else {
            None
        };
        if let Some(question) = question {
            let word = if self.options.is_migrate {
                "migration"
            } else {
                name_of(project)
            };
            let answer = confirm(context, &question, word).await;
            answer.inspect_err(|error| driven.has_reached_stop = !is_refusal(error))?;
        }

        if let Some(traffic) = &self.options.traffic {
            let recorded = decide(context, request(SwitchoverDecision::HoldTraffic)).await;
            recorded.inspect_err(|error| driven.has_reached_stop = !is_refusal(error))?;
            driven.has_held_traffic = true;
            driven.owes_traffic = true;

            let limit = TIME_LIMIT.max(Duration::from_millis(wanted.max_write_stop_ms));
            let is_cancelled = |_: &Project, switchover: &Switchover| {
                matches!(
                    switchover.state(),
                    SwitchoverState::Cancelling | SwitchoverState::Canceled
                )
            };
            tokio::select! {
                held = traffic.run("hold", &driven.direction.from.address, limit, &context.out) => {
                    driven.has_hold_failed = held.is_err();
                    held?;
                }
                cancelled = self.watch.until(context, &project.id, is_cancelled) => return cancelled.map(drop),
            }
        }

        let confirmed = decide(context, request(SwitchoverDecision::Confirm)).await;
        // The deadline may have passed just before, which the next snapshot reports.
        if confirmed.is_err() && switchover_of(&context.project(&project.id).await?).is_none() {
            return Ok(());
        }
        confirmed.inspect_err(|error| driven.has_reached_stop = !is_refusal(error))
    }

    /// Sends the traffic to the database that takes writes, if it is held and there is one.
    async fn release_traffic(&mut self, context: &Context, switchover: &Switchover) -> Result<(), CliError> {
        let (Some(driven), Some(traffic)) = (&mut self.driven, &self.options.traffic) else {
            return Ok(());
        };
        let Direction { from, to, names } = &driven.direction;
        let database = match switchover.next_step() {
            _ if driven.has_traffic_failed => return Ok(()),
            NextStep::MoveTraffic => to,
            NextStep::RestoreTraffic => from,
            NextStep::RecoverWrites => {
                driven.has_traffic_failed = true;
                return Err(written_error(*names));
            }
            _ if driven.owes_traffic && switchover.is_destination_ready() => to,
            _ if driven.owes_traffic && switchover.state() == SwitchoverState::Canceled => from,
            _ => return Ok(()),
        };

        // The traffic of an earlier command may have been held for long, and these records may be from a copy.
        if !driven.has_held_traffic {
            let writable = Writable::of(&migration_of(context, &driven.id).await?).writable;
            if writable.is_some_and(|role| role != database.role) {
                return Ok(());
            }

            if let Some(route) = self
                .options
                .route(driven)
                .filter(|_| switchover.next_step() == NextStep::MoveTraffic)
                && let Err(error) = route.refuse_writers(context).await
            {
                driven.has_traffic_failed = true;
                return Err(error);
            }
        }

        let moved = traffic
            .run(database.role, &database.address, TIME_LIMIT, &context.out)
            .await;
        driven.has_traffic_failed = moved.is_err();
        moved?;

        driven.owes_traffic = false;
        decide(context, decision(&driven.id, SwitchoverDecision::ReleaseTraffic)).await
    }

    /// Ends the write stop of the driven switchover: by cancelling it, or past the point of no return by waiting for it. Then
    /// releases the traffic. A switchover that has not stopped writes stays prepared.
    pub(crate) async fn settle(&mut self, context: &Context) -> Result<(), CliError> {
        let Some(driven) = &self.driven else {
            return Ok(());
        };
        let id = driven.id.clone();
        let Some(mut switchover) = context.project(&id).await?.switchovers.pop() else {
            return Ok(());
        };

        let may_stop_writes = driven.has_reached_stop && !has_failed_step(&switchover);
        let is_under_way = matches!(
            switchover.state(),
            SwitchoverState::Running | SwitchoverState::Cancelling
        );
        let must_settle =
            is_under_way && !switchover.emergency && (switchover.is_in_write_stop() || may_stop_writes);
        if must_settle {
            let request = DecideSwitchoverRequest {
                reason: cancel_reason(driven, &switchover),
                ..decision(&id, SwitchoverDecision::Cancel)
            };
            match decide(context, request).await {
                // It is past the point of no return, or being cancelled already.
                Err(error) if error.code() == Some(codes::api::WRONG_STATE.as_str()) => {}
                cancelled => cancelled?,
            }

            let is_settled = |_: &Project, switchover: &Switchover| {
                !switchover.is_in_write_stop() || switchover.next_step() != NextStep::Wait
            };
            match tokio::time::timeout(SETTLE_LIMIT, self.watch.until(context, &id, is_settled)).await {
                Ok(settled) => switchover = settled?.1,
                Err(_) => return Ok(()),
            }
        }

        self.release_traffic(context, &switchover).await
    }

    /// Prints the node's answer about the writable database of the named project's migration. Returns whether writes may be
    /// stopped.
    pub(crate) async fn report_writable(&self, context: &Context, name: Option<&str>) -> bool {
        let reading = async { migration_of(context, name?).await.ok() };
        if let Ok(Some(migration)) = tokio::time::timeout(REPORT_LIMIT, Box::pin(reading)).await {
            Writable::of(&migration).print(&context.out);
            return migration
                .switchover
                .as_ref()
                .is_some_and(Switchover::is_in_write_stop);
        }

        let may_be_stopped = self.driven.as_ref().is_some_and(|driven| driven.has_reached_stop);
        if may_be_stopped {
            Writable::unknown().print(&context.out);
        }
        may_be_stopped
    }

    /// Combines how the command's work has ended with the result of [`Self::settle`]. The first failure decides the exit code.
    pub(crate) fn outcome(
        &self,
        context: &Context,
        ended: Result<Exit, CliError>,
        settled: Result<(), CliError>,
    ) -> Result<Exit, CliError> {
        match (ended, settled) {
            (Ok(Exit::Ok), Err(error)) => Err(error),
            (ended, Err(error))
                if self
                    .driven
                    .as_ref()
                    .is_some_and(|driven| driven.has_traffic_failed) =>
            {
                context.out.error(&error);
                ended
            }
            (ended, _) => ended,
        }
    }
}

/// Why a command that ends cancels its switchover. Empty if the user has ended it.
fn cancel_reason(driven: &Driven, switchover: &Switchover) -> String {
    match switchover.current_step().and_then(|step| step.error.as_ref()) {
        Some(error) => format!("a sub-step has failed ({})", error.code),
        None if driven.has_hold_failed => format!(
            "`hold` has failed ({})",
            codes::switchover::TRAFFIC_COMMAND_FAILED
        ),
        None => String::new(),
    }
}

fn written_error(names: EndNames) -> CliError {
    CliError::Api(ErrorInfo {
        code: codes::switchover::SOURCE_WRITTEN.as_str().to_owned(),
        message: names.apply("the source was written after the switchover, and the destination lacks that, so traffic has not moved"),
        ..ErrorInfo::default()
    })
}

/// Prints how the switchover has ended. One that the node has cancelled is an error with the cause.
fn end(
    context: &Context,
    project: &Project,
    switchover: Switchover,
    exit: Exit,
    names: EndNames,
) -> Result<Exit, CliError> {
    if context.out.is_json() || switchover.cancel_cause.is_none() {
        print_end(context, project, &switchover, names)?;
    }

    switchover
        .cancel_cause
        .map_or(Ok(exit), |cause| Err(CliError::Api(cause)))
}
