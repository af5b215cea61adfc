//! The end of a life: a switchover, and a restore of the metadata from before it.

use anyhow::{Context, bail};
use oms_proto::v1::{ProjectState, SwitchStepKind, SwitchStepState, SwitchoverState};
use oms_testbed::ProjectClient;
use rand::Rng;

use super::{
    judge::{check_claim, check_destination, content},
    project::{Deadline, Life},
    stops::NoWayOut,
};

impl Life<'_> {
    pub(super) async fn switch_over(&mut self, with_reverse: bool) -> anyhow::Result<()> {
        Box::pin(self.verify_equal()).await?;
        let options = if with_reverse {
            ""
        } else {
            " --no-reverse unwanted"
        };
        self.command(&format!("project switchover start life{options}"))
            .await?;
        self.write().await?;
        let deadline = Deadline::new();
        loop {
            let mut project = self.project().await?;
            let switchover = project.switchovers.pop().context("the switchover is gone")?;
            if switchover.state() == SwitchoverState::Done {
                break;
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
                self.command("project switchover confirm life writes-stopped")
                    .await?;
                if self.timing.random_bool(0.3) {
                    self.trace.add("the node is killed");
                    self.kill_node()?;
                }
            }
            deadline.retry("the switchover").await?;
        }
        self.check_equal("done").await?;
        self.is_switched_over = true;
        self.write().await?;
        if with_reverse {
            let reverse = ProjectClient {
                name: "life (reverse)".to_owned(),
            };
            reverse.wait_caught_up(&self.node).await?;
            let production = content(&mut self.destination.database()?.client().await?).await?;
            check_claim("caught up in reverse", &production, self.source.mysql()?).await?;
        }
        Ok(())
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
