//! Moves the address of one end to the server of the other, and takes whatever the project then offers.

use anyhow::{Context as _, ensure};
use oms_proto::v1::{Project, ProjectState};
use oms_testbed::MovableAddress;
use rand::seq::SliceRandom as _;

use super::{
    NAME,
    judge::{check_claim, content},
    project::{Deadline, LifeCycleRun},
    stops::StopCause,
    switchover::{REVERSE, named},
};

const ADDRESS_MOVED: &str = "OMS-SRC-0042";

/// An end of the forward project.
#[derive(Clone, Copy)]
pub(super) enum End {
    Source,
    Destination,
}

impl LifeCycleRun<'_> {
    /// Registers both servers under addresses that can move, with an account that both accept.
    pub(super) async fn register_movable(&mut self) -> anyhow::Result<()> {
        let (source, destination) = (&*self.source.mysql()?, &*self.destination.database()?);
        let same_password = format!(
            "ALTER USER {} IDENTIFIED BY '{}'",
            destination.oms_user(),
            source.password()
        );
        destination.client().await?.query_drop(&same_password).await?;
        for (name, server) in [("src", source), ("dst", destination)] {
            let address = MovableAddress::start(server.port()).await?;
            Box::pin(
                self.node
                    .register_at(name, server, address.port(), source.password()),
            )
            .await?;
            self.addresses.push(address);
        }
        Ok(())
    }

    /// No offered action may change a row of the server that is then at both ends. The address moves back afterwards.
    pub(super) async fn move_address(&mut self, end: End) -> anyhow::Result<()> {
        if !self.is_switched_over {
            self.catch_up().await?;
        }
        let name = if self.is_switched_over { REVERSE } else { NAME };
        let ports = [self.source.mysql()?.port(), self.destination.database()?.port()];
        let at = end as usize;
        let at_destination = content(&mut self.destination.database()?.client().await?).await?;
        self.addresses[at].move_to(ports[1 - at]);
        self.write().await?;
        let expected = match end {
            End::Source if self.is_switched_over => {
                content(&mut self.destination.database()?.client().await?).await?
            }
            End::Source => at_destination,
            End::Destination => self.source.session().await?.content().await?,
        };
        let stopped = self.await_stop(name, false).await?;
        let mut actions = stopped.health.unwrap_or_default().actions;
        actions.shuffle(&mut self.timing);
        for action in &actions {
            self.take_action(action).await?;
            self.await_stop(name, true).await?;
            let server = match end {
                End::Source => self.destination.database()?,
                End::Destination => self.source.mysql()?,
            };
            check_claim(
                &format!("to {} after an address moved", action.id),
                &expected,
                server,
            )
            .await?;
        }
        let error = stopped.error.context("the stop has no error")?;
        ensure!(
            error.code == ADDRESS_MOVED,
            "the stop does not name the moved address: {error:?}"
        );
        self.addresses[at].move_to(ports[at]);
        self.causes.insert(StopCause::AddressMoved);
        if self.is_switched_over {
            self.command(&format!("project resume {}", stopped.id)).await?;
            self.check_reverse().await?;
        }
        Ok(())
    }

    /// Waits until the project has failed or, if that may be, has caught up.
    async fn await_stop(&mut self, name: &str, may_catch_up: bool) -> anyhow::Result<Project> {
        let deadline = Deadline::new();
        loop {
            let project = Box::pin(named(name).get(&self.node)).await?;
            let wait = format!("project wait {} --timeout 5s", project.id);
            if project.state() == ProjectState::Failed || (may_catch_up && self.attempt(&wait).await?.0 == 0)
            {
                return Ok(project);
            }
            deadline.retry("a stop after an address has moved").await?;
        }
    }
}
