//! The behavior of a shard: serves the sessions that its coordinator opens.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Failure, ShardSession, UnknownErrors, codes};
use tokio::task::JoinSet;

use super::ShardRegistry;
use crate::{Behavior, Context, RunCompletion};

/// The work of one kind of shard.
#[async_trait]
pub(crate) trait ShardService: Send + Sync + 'static {
    /// Serves one session; many run at once. The future is dropped when the session closes or the shard stops. An error is only
    /// logged: the coordinator sees the session close, and does the work itself.
    async fn serve(&self, session: ShardSession) -> Result<(), Failure>;
}

/// A shard, run under a supervisor like any component. It stores nothing.
pub(crate) struct ShardBehavior {
    pub(crate) registry: Arc<ShardRegistry>,
    pub(crate) service: Arc<dyn ShardService>,
}

#[async_trait]
impl Behavior for ShardBehavior {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let mut sessions = self.registry.listen(&context.id, context.epoch);
        let mut served: JoinSet<Result<(), Failure>> = JoinSet::new();
        loop {
            tokio::select! {
                () = context.cancel.cancelled() => {
                    served.shutdown().await;
                    return Ok(RunCompletion::Stopped);
                }
                Some(session) = sessions.recv() => {
                    let (service, closing) = (self.service.clone(), session.closing());
                    served.spawn(UnknownErrors::inherit(async move {
                        tokio::select! {
                            biased;
                            () = closing => Ok(()),
                            ended = service.serve(session) => ended,
                        }
                    }));
                }
                Some(ended) = served.join_next() => match ended {
                    Ok(Ok(())) => {}
                    Ok(Err(failure)) => context.log.warn(format!("a session of the shard has ended: {failure}")),
                    Err(error) => {
                        return Err(Failure::new(codes::apply::CRASHED, format!("the shard crashed: {error}")));
                    }
                },
            }
        }
    }

    async fn remove(&self, _: &Context) -> Result<(), Failure> {
        Ok(())
    }
}
