//! The checks before the point of no return. They rule out what would lose writes after it, or make applications wait beyond the
//! deadline.

use std::time::Duration;

use oms_connector::PreparedTransactions;
use oms_core::{Failure, codes, listed};
use oms_meta::SwitchoverOrder;
use oms_proto::v1::TrafficState;
use tokio::time::Instant;

use super::Switchover;
use crate::{Context, switchover_ends::SwitchoverDatabases};

/// A server lists a session for a moment after its client has closed it.
const SESSION_GRACE: Duration = Duration::from_secs(1);
const SESSION_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Switchover {
    pub(super) async fn final_checks(
        &self,
        context: &Context,
        ends: &SwitchoverDatabases,
        order: &SwitchoverOrder,
    ) -> Result<(), Failure> {
        Box::pin(self.await_locks(context, ends, order)).await?;

        tokio::try_join!(
            Box::pin(refuse_prepared(context, ends)),
            Box::pin(self.refuse_writer_sessions(ends))
        )
        .map(drop)
    }

    /// Under held traffic, nobody has said that the writers have stopped, and an idle one shows in no log.
    async fn refuse_writer_sessions(&self, ends: &SwitchoverDatabases) -> Result<(), Failure> {
        let Some(switchover) = ends.scope.switchover() else {
            return Ok(());
        };
        if switchover.traffic() != TrafficState::Held || switchover.set_read_only {
            return Ok(());
        }

        let began = Instant::now();
        loop {
            let sessions = ends.writer_sessions().await?;
            if !sessions.hidden.is_empty() && !sessions.is_read_only {
                return Err(Failure::new(codes::switchover::WRITER_SESSIONS, sessions.hidden));
            }

            let clients = sessions.unaccepted(&switchover.accepted_sessions);
            let clients: Vec<String> = clients.map(ToString::to_string).collect();
            if clients.is_empty() {
                return Ok(());
            }
            if began.elapsed() >= SESSION_GRACE {
                return Err(Failure::new(codes::switchover::WRITER_SESSIONS, listed(&clients)));
            }
            tokio::time::sleep(SESSION_POLL_INTERVAL).await;
        }
    }
}

/// Refuses to end synchronization while prepared transactions of the source may still commit.
async fn refuse_prepared(context: &Context, ends: &SwitchoverDatabases) -> Result<(), Failure> {
    match ends.source.as_source()?.prepared_transactions().await? {
        PreparedTransactions::None => {}
        PreparedTransactions::Some(listed) => {
            return Err(Failure::new(codes::switchover::XA_PREPARED, listed));
        }
        PreparedTransactions::Hidden(why) => context.log.warn(why),
    }
    Ok(())
}
