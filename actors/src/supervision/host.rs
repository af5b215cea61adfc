//! The components of one node, each under a supervisor.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use oms_core::{ComponentId, Epoch};
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef, SupervisionEvent};
use thiserror::Error;
use tokio_util::sync::CancellationToken;

use super::supervisor::{Supervisor, SupervisorFlags, SupervisorMessage};
use crate::{
    Behavior, Clock, ComponentLog, ComponentObservation, Context, ProgressCell, Reporter, RestartPolicy,
};

/// How long a component that is forgotten may take to stop.
const FORGET_GRACE: Duration = Duration::from_secs(10);

/// An error of the [`ComponentHost`].
#[derive(Debug, Error)]
pub enum HostError {
    /// The actor system did not start or answer.
    #[error("the component's actor does not answer: {0}")]
    Actor(String),
    /// Already running here under another epoch.
    #[error("{0} is running here under epoch {1}; stop it first")]
    Running(ComponentId, Epoch),
}

/// Root of the supervisors. One that fails takes its worker with it, and no other.
struct RootActor;

impl Actor for RootActor {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<()>,
        event: SupervisionEvent,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        // A supervisor fails only through a defect. Its component is then not listed, so the node agent starts it again.
        if let SupervisionEvent::ActorFailed(cell, error) = event {
            tracing::error!(actor = ?cell.get_name(), "a supervisor failed: {error}");
        }
        Ok(())
    }
}

struct HostedComponent {
    epoch: Epoch,
    flags: Arc<SupervisorFlags>,
    actor: ActorRef<SupervisorMessage>,
    context: Context,
}

/// Runs the components of one node.
///
/// At most one actor per component. Starting is refused while the component runs under another
/// epoch, so that two workers of one component never overlap on a node.
pub struct ComponentHost {
    root: ActorRef<()>,
    clock: Arc<dyn Clock>,
    policy: RestartPolicy,
    log_dir: Option<PathBuf>,
    entries: Mutex<BTreeMap<ComponentId, HostedComponent>>,
}

impl ComponentHost {
    /// Starts the root actor.
    pub async fn start(clock: Arc<dyn Clock>, policy: RestartPolicy) -> Result<Self, HostError> {
        let (root, _) = Actor::spawn(None, RootActor, ())
            .await
            .map_err(|e| HostError::Actor(e.to_string()))?;
        Ok(Self {
            root,
            clock,
            policy,
            log_dir: None,
            entries: Mutex::new(BTreeMap::new()),
        })
    }

    /// Keeps the logs of components in this directory.
    #[must_use]
    pub fn keeping_logs(self, dir: PathBuf) -> Self {
        Self {
            log_dir: Some(dir),
            ..self
        }
    }

    fn open_log(&self, id: &ComponentId) -> ComponentLog {
        match &self.log_dir {
            Some(dir) => ComponentLog::kept_in(dir, id.clone(), self.clock.clone()),
            None => ComponentLog::new(id.clone(), self.clock.clone()),
        }
    }

    /// Starts a component. Does nothing if it runs here under this epoch.
    pub async fn run(
        &self,
        id: ComponentId,
        epoch: Epoch,
        behavior: Arc<dyn Behavior>,
        reporter: Arc<dyn Reporter>,
    ) -> Result<(), HostError> {
        let log = match self.entries.lock().get(&id) {
            Some(entry) if alive(entry) && entry.epoch == epoch && !halted(entry) => return Ok(()),
            Some(entry) if alive(entry) && !entry.flags.ended.load(Ordering::Acquire) => {
                return Err(HostError::Running(id, entry.epoch));
            }
            // The log persists across restarts: what happened before is what users look for.
            Some(entry) => entry.context.log.clone(),
            None => Arc::new(self.open_log(&id)),
        };
        let context = Context {
            id: id.clone(),
            epoch,
            cancel: CancellationToken::new(),
            reporter,
            log,
            progress: Arc::new(ProgressCell::default()),
            connection_limit: Arc::default(),
            clock: self.clock.clone(),
        };
        context.log.info(format!("starting under epoch {epoch}"));
        let flags = Arc::new(SupervisorFlags::default());
        let supervisor = Supervisor {
            behavior,
            context: context.clone(),
            policy: self.policy,
            flags: flags.clone(),
        };
        let (actor, _) = Actor::spawn_linked(None, supervisor, (), self.root.get_cell())
            .await
            .map_err(|e| HostError::Actor(e.to_string()))?;
        let old = self.entries.lock().insert(
            id,
            HostedComponent {
                epoch,
                flags,
                actor,
                context,
            },
        );
        if let Some(old) = old {
            old.actor.stop(None);
        }
        Ok(())
    }

    /// Stops a component and waits until its worker has ended. Does nothing for one that is not here.
    pub async fn stop(&self, id: &ComponentId) -> Result<(), HostError> {
        let actor = self.entries.lock().get(id).map(|e| e.actor.clone());
        match actor {
            Some(actor) => {
                ractor::call!(actor, SupervisorMessage::Stop).map_err(|e| HostError::Actor(e.to_string()))
            }
            None => Ok(()),
        }
    }

    /// Stops a component, but a worker that has not ended after `grace` is ended where it stands: its future is
    /// dropped, which closes its connections, and a run that comes later fixes what it left.
    pub async fn stop_within(&self, id: &ComponentId, grace: Duration) -> Result<(), HostError> {
        let actor = self.entries.lock().get(id).map(|e| e.actor.clone());
        let Some(actor) = actor else { return Ok(()) };
        let stop = async {
            ractor::call!(actor, SupervisorMessage::Stop).map_err(|e| HostError::Actor(e.to_string()))
        };
        let mut stop = std::pin::pin!(stop);
        if let Ok(stopped) = tokio::time::timeout(grace, &mut stop).await {
            return stopped;
        }
        let _ = actor.send_message(SupervisorMessage::Abort);
        stop.await
    }

    /// Stops all components at once without reporting it, because this node may not run any for now. Their
    /// assignments stand, and [`ComponentHost::run`] starts them again under the same epochs. Returns when the
    /// last worker has ended, which those are made to that need longer than `grace`.
    pub async fn halt(&self, grace: Duration) {
        let ids: Vec<_> = {
            let entries = self.entries.lock();
            let running = entries
                .iter()
                .filter(|(_, e)| !e.flags.ended.load(Ordering::Acquire));
            running
                .map(|(id, e)| {
                    e.flags.silent.store(true, Ordering::Release);
                    e.context.log.warn("this node's lease has run out; stopping");
                    id.clone()
                })
                .collect()
        };
        futures::future::join_all(ids.iter().map(|id| self.stop_within(id, grace))).await;
    }

    /// As [`ComponentHost::halt`], for one component that is to be built again; `why` goes into its log.
    pub async fn interrupt(&self, id: &ComponentId, why: &str, grace: Duration) -> Result<(), HostError> {
        match self.entries.lock().get(id) {
            Some(entry) if !entry.flags.ended.load(Ordering::Acquire) => {
                entry.flags.silent.store(true, Ordering::Release);
                entry.context.log.info(why);
            }
            _ => return Ok(()),
        }
        self.stop_within(id, grace).await
    }

    /// Stops a component and forgets it.
    pub async fn forget(&self, id: &ComponentId) -> Result<(), HostError> {
        self.stop_within(id, FORGET_GRACE).await?;
        let entry = self.entries.lock().remove(id);
        if let Some(entry) = entry {
            entry.actor.stop(None);
        }
        Ok(())
    }

    /// Stops all components and waits for them.
    pub async fn shutdown(&self) {
        let ids: Vec<_> = self.entries.lock().keys().cloned().collect();
        futures::future::join_all(ids.iter().map(|id| self.stop(id))).await;
        self.root.stop(None);
    }

    /// A reading of a component that is here.
    pub async fn observe(&self, id: &ComponentId) -> Option<ComponentObservation> {
        let actor = self.entries.lock().get(id).map(|e| e.actor.clone())?;
        ractor::call!(actor, SupervisorMessage::Observe).ok()
    }

    /// The log of a component that is or was here, also before a restart.
    pub fn log(&self, id: &ComponentId) -> Option<Arc<ComponentLog>> {
        let open = self.entries.lock().get(id).map(|e| e.context.log.clone());
        open.or_else(|| Some(Arc::new(self.open_log(id))).filter(|log| !log.tail(1).0.is_empty()))
    }

    /// The components here with their epochs, those that have ended included, but not those that were
    /// halted and have not been started again, nor those whose supervisor has failed.
    pub fn list(&self) -> Vec<(ComponentId, Epoch)> {
        self.entries
            .lock()
            .iter()
            .filter(|(_, e)| alive(e) && !halted(e))
            .map(|(id, e)| (id.clone(), e.epoch))
            .collect()
    }
}

/// Ended only because this node had to stop everything.
fn halted(entry: &HostedComponent) -> bool {
    entry.flags.ended.load(Ordering::Acquire) && entry.flags.silent.load(Ordering::Acquire)
}

fn alive(entry: &HostedComponent) -> bool {
    !matches!(
        entry.actor.get_status(),
        ractor::ActorStatus::Stopping | ractor::ActorStatus::Stopped
    )
}
