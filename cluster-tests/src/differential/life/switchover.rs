//! The last phase of the life-cycle test: a switchover, then switching back or a restore of older metadata.

use anyhow::{Context, bail};
use oms_proto::v1::{ProjectState, SwitchStepKind, SwitchStepState, SwitchoverState};
use oms_testbed::ProjectClient;
use rand::RngExt;

use super::{
    NAME,
    judge::{check_claim, check_destination, content},
    operation::DdlMode,
    project::{Deadline, LifeCycleRun},
    stops::NoWayOut,
};

pub(super) const REVERSE: &str = "life (reverse)";

pub(super) fn named(name: &str) -> ProjectClient {
    ProjectClient {
        name: name.to_owned(),
    }
}

impl LifeCycleRun<'_> {
    pub(super) async fn switch_over(&mut self, with_reverse: bool) -> anyhow::Result<()> {
        for _ in 0..2 {
            if self.ddl == DdlMode::Follow {
                self.catch_up().await?;
                self.change_constraints().await?;
            }
        }
        Box::pin(self.verify_equal()).await?;
        let options = if with_reverse {
            ""
        } else {
            " --no-reverse unwanted"
        };
        Box::pin(self.run_switchover(NAME, options)).await?;
        self.check_equal("done").await?;
        self.check_catalogs().await?;
        self.is_switched_over = true;
        self.write().await?;
        if with_reverse {
            self.check_reverse().await?;
        }
        Ok(())
    }

    pub(super) async fn check_reverse(&mut self) -> anyhow::Result<()> {
        named(REVERSE).wait_caught_up(&self.node).await?;
        let production = content(&mut self.destination.database()?.client().await?).await?;
        check_claim("caught up in reverse", &production, self.source.mysql()?).await
    }

    /// Ends with the application at the source again, whose writes reach the destination. Nothing may follow.
    pub(super) async fn switch_over_and_back(&mut self) -> anyhow::Result<()> {
        Box::pin(self.switch_over(true)).await?;
        if self.ddl == DdlMode::Follow {
            self.change_constraints().await?;
            self.check_reverse().await?;
        }
        let reverse = named(REVERSE).get(&self.node).await?.id;
        Box::pin(self.run_switchover(&reverse, "")).await?;
        let production = content(&mut self.destination.database()?.client().await?).await?;
        check_claim("switched back", &production, self.source.mysql()?).await?;
        self.check_catalogs().await?;
        self.is_switched_over = false;
        self.write().await?;
        self.is_switched_over = true;
        named("life (forward)").wait_caught_up(&self.node).await?;
        self.check_equal("caught up after switching back").await
    }

    /// Takes a switchover of this project to its end, with writes until they must stop.
    async fn run_switchover(&mut self, name: &str, options: &str) -> anyhow::Result<()> {
        self.command(&format!("project switchover start {name}{options}"))
            .await?;
        self.write().await?;
        let deadline = Deadline::new();
        loop {
            self.start_node().await?;
            let mut project = Box::pin(named(name).get(&self.node)).await?;
            let switchover = project.switchovers.pop().context("the switchover is gone")?;
            if switchover.state() == SwitchoverState::Done {
                return Ok(());
            }
            let in_state = |state: SwitchStepState| switchover.steps.iter().find(|s| s.state() == state);
            if let Some(error) = project
                .error
                .or_else(|| in_state(SwitchStepState::Failed)?.error.clone())
            {
                let stop = format!("{} {}", error.code, error.message);
                if self.no_restores {
                    self.stops.push(error.code);
                    return Err(NoWayOut(stop).into());
                }
                bail!("unjustified stop in the switchover: {stop}");
            }
            if in_state(SwitchStepState::NeedsUser).is_some_and(|s| s.kind() == SwitchStepKind::WritesStopped)
            {
                self.write().await?;
                self.command(&format!("project switchover confirm {name} writes-stopped"))
                    .await?;
                if self.timing.random_bool(0.3) {
                    self.trace.add("the node is killed");
                    self.kill_node()?;
                }
            }
            deadline.retry("the switchover").await?;
        }
    }

    /// The old database is cleared out, and the project returns from a backup. No command may let it touch production.
    pub(super) async fn restore_after_switchover(&mut self) -> anyhow::Result<()> {
        self.restore_metadata().await?;
        let tables = self.source_tables().await?;
        for table in tables {
            self.at_source(&format!("DELETE FROM {}", table.name)).await?;
        }
        let production = content(&mut self.destination.database()?.client().await?).await?;
        for command in [
            "project show life",
            "project resume life",
            "project recopy life --all",
        ] {
            self.attempt(command).await?;
            let deadline = Deadline::new();
            loop {
                let project = self.project().await?;
                check_destination("done with the switchover", &production, self.destination).await?;
                if project.state() != ProjectState::Running {
                    self.trace
                        .add(format!("{:?}: {:?}", project.state(), project.error));
                    self.stops.extend(project.error.map(|error| error.code));
                    break;
                }
                deadline.retry("the restored project to end").await?;
            }
        }
        self.command("project release life --force --watch").await?;
        check_destination("released", &production, self.destination).await
    }
}
