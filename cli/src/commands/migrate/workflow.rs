//! Takes a migration from its present state to the one that the arguments ask for: a verdict, a switchover or a switch back.

use std::path::Path;

use oms_proto::v1::{NextStep, Project, ProjectSpec, SwitchoverState};

use super::{
    MigrateArgs,
    chain::{ProjectChain, has_switched_over},
    options,
    plan::MigrationPlan,
    project::{self, follow_args},
    reconcile,
    report::{print_report, print_warnings},
    verification,
};
use crate::{
    client::Context,
    commands::{
        assess::blockers,
        project::{SwitchoverDriver, explain_prechecks, handover, switchover_of},
    },
    error::CliError,
    exit::Exit,
    watch::{WatchCondition, follow, follow_resumed},
};

const DIFFERENCES_ADVICE: &str = "`omsnode project diff migration --values` shows the rows; after you have corrected them, the same command \
    compares only these again. To use `omsnode project repair`, first run `omsnode migrate --cancel-switchover`";

/// One run of `omsnode migrate` with URLs.
pub(super) struct Workflow<'a> {
    pub(super) context: &'a Context,
    pub(super) arguments: &'a MigrateArgs,
    pub(super) driver: &'a mut SwitchoverDriver,
    /// No node ran before, so nobody has been keeping a switchover prepared.
    pub(super) has_started_node: bool,
}

impl Workflow<'_> {
    pub(super) async fn run(mut self, plan: MigrationPlan) -> Result<Exit, CliError> {
        let route = plan.route();
        let first = Box::pin(project::open(self.context, plan, self.arguments)).await?;
        if self.arguments.release {
            return Box::pin(project::release_all(self.context)).await;
        }

        let exit = match has_switched_over(&first) {
            true => Box::pin(self.after_switchover(&first, &route)).await?,
            false => Box::pin(self.before_switchover(first, &route)).await?,
        };
        if exit != Exit::Ok || !self.arguments.keep_running {
            return Ok(exit);
        }
        Box::pin(self.keep_running()).await
    }

    /// Migrates, and then verifies or switches over.
    async fn before_switchover(&mut self, mut first: Project, route: &str) -> Result<Exit, CliError> {
        let context = self.context;
        let switches = self.must_drive(&first, self.arguments.switchover.switch_over, "--switch-over")?;
        if !switches && switchover_of(&first).is_some() {
            if self.arguments.keep_running {
                project::start(context, &first.id, self.arguments).await?;
                return Ok(Exit::Ok);
            }
            Box::pin(self.cancel_for_verdict(&first)).await?;
            first = context.project(&first.id).await?;
        }

        let specs: Vec<&ProjectSpec> = first.spec.iter().collect();
        options::apply(context, &first, &options::added(self.arguments, &specs)).await?;
        let first = project::start(context, &first.id, self.arguments).await?;

        let mut exit = Exit::Ok;
        if switchover_of(&first).is_none() {
            let ended = if switches {
                Box::pin(verification::leave_to_switchover(context, &first)).await
            } else {
                Box::pin(verification::verdict(context, &first)).await
            };
            exit = explain_prechecks(context, &first.id, ended).await?;
            print_warnings(context, &first.id).await?;
        }
        if exit == Exit::Ok && switches {
            self.repeat_blockers(route)?;
            exit = Box::pin(self.driver.run(context, &first.id)).await?;
            if exit == Exit::Failure
                && verification::has_found_differences(&context.project(&first.id).await?)
            {
                context.out.warning(DIFFERENCES_ADVICE)?;
                return Ok(Exit::Differences);
            }
            if exit != Exit::Ok || self.arguments.switchover.prepare {
                return Ok(exit);
            }
            if self.arguments.switchover.switch_back {
                return Box::pin(self.after_switchover(&first, route)).await;
            }
        }

        let mut tasks = Vec::new();
        if exit == Exit::Ok && !switches {
            let handover = handover::run(context, &first.id).await?;
            if !handover.failed.is_empty() {
                exit = Exit::NeedsUser;
            }
            tasks = handover.tasks;
        }

        print_report(context, &first.id, &tasks).await?;
        Ok(exit)
    }

    /// Runs reverse replication, and switches again if that is asked for.
    async fn after_switchover(&mut self, first: &Project, route: &str) -> Result<Exit, CliError> {
        let context = self.context;
        let wanted = &self.arguments.switchover;
        let chain = ProjectChain::load(context).await?;

        // An interrupted command may have left the traffic of a finished switchover held.
        let held = chain.needing(&[NextStep::MoveTraffic, NextStep::RecoverWrites]);
        if let Some(project) = held.filter(|project| has_switched_over(project) && wanted.switches()) {
            Box::pin(self.driver.run(context, &project.id)).await?;
        }

        let Some((project, is_backward)) = chain.replicating() else {
            print_report(context, &first.id, &[]).await?;
            return Ok(Exit::Ok);
        };
        let switches = match is_backward {
            true => self.must_drive(project, wanted.switch_back, "--switch-back")?,
            false => self.must_drive(project, wanted.switch_over, "--switch-over")?,
        };
        // The report is that of the first switchover.
        if !switches && chain.projects.len() == 2 {
            print_report(context, &first.id, &[]).await?;
        }

        // An option that a reverse project cannot take must not keep anybody from switching back.
        let specs: Vec<&ProjectSpec> = first.spec.iter().chain(&project.spec).collect();
        match options::apply(context, project, &options::added(self.arguments, &specs)).await {
            Err(CliError::Usage(refusal)) => context.out.warning(&refusal)?,
            applied => applied?,
        }
        let project = project::start(context, &project.id, self.arguments).await?;

        let mut exit = Exit::Ok;
        if switchover_of(&project).is_none() || !switches {
            let reconciles = wanted.reconcile && switches;
            exit = match switches {
                true => Box::pin(reconcile::catch_up(context, &project, reconciles)).await?,
                false => follow_resumed(context, &project, &follow_args(WatchCondition::Monitoring)).await?,
            };
        }
        if exit != Exit::Ok || !switches {
            return Ok(exit);
        }

        if !is_backward {
            self.repeat_blockers(route)?;
        }
        Box::pin(self.driver.run(context, &project.id)).await
    }

    /// Whether this command takes the project's switchover on: if it is asked to, or if only the reverse project is left to start.
    ///
    /// # Errors
    /// If writes are stopped, and the command does not say what to do about that.
    fn must_drive(&self, project: &Project, is_asked: bool, flag: &str) -> Result<bool, CliError> {
        let Some(switchover) = switchover_of(project).filter(|_| !is_asked) else {
            return Ok(is_asked);
        };
        if switchover.is_in_write_stop() && switchover.state() == SwitchoverState::Running {
            return Err(under_way_error(flag));
        }

        Ok(switchover.is_destination_ready())
    }

    /// A project cannot be verified while its switchover waits. One that a running node has kept prepared is somebody's work.
    async fn cancel_for_verdict(&mut self, project: &Project) -> Result<(), CliError> {
        if !self.has_started_node && !verification::has_found_differences(project) {
            return Err(under_way_error("--switch-over"));
        }

        let text = "a switchover was left waiting; it is cancelled for this verification, and --switch-over begins a new one";
        self.context.out.warning(text)?;
        self.driver.cancel(self.context, project).await
    }

    fn repeat_blockers(&self, route: &str) -> Result<(), CliError> {
        blockers::repeat(Path::new(&self.arguments.data_dir), route, &self.context.out)
    }

    /// Follows whichever project replicates, also through the switchovers that other commands make.
    async fn keep_running(&self) -> Result<Exit, CliError> {
        let mut followed = String::new();

        loop {
            let chain = ProjectChain::load(self.context).await?;
            let Some((project, _)) = chain.replicating().filter(|(project, _)| project.id != followed) else {
                return Ok(Exit::Ok);
            };

            let exit = follow(
                self.context,
                &project.id,
                project.version,
                &follow_args(WatchCondition::Finished),
            )
            .await?;
            if exit != Exit::Ok {
                return Ok(exit);
            }
            followed.clone_from(&project.id);
        }
    }
}

fn under_way_error(flag: &str) -> CliError {
    CliError::Usage(format!(
        "a switchover is under way; go on with {flag}, or run `omsnode migrate --cancel-switchover`"
    ))
}
