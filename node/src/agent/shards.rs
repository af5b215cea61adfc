//! Runs the shards that are assigned to this node, and stops all others.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_actors::{ComponentFactory, ComponentHost, ReportedFact, Reporter, RunState};
use oms_core::{ComponentId, Epoch, Failure};
use oms_meta::{MetaState, shards_of};
use oms_proto::{
    meta::{ComponentRecord, ProjectRecord},
    v1::Connection,
};
use tokio_util::sync::CancellationToken;

use super::guard::StartPermission;
use crate::metadata::Metadata;

/// How long a shard may take to stop before it is aborted.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest time between two rounds.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(2);

/// Reconciles the shards on this node with the replicated state.
pub(crate) struct ShardAgent {
    pub(crate) metadata: Metadata,
    /// Not the host of components, whose entries the API and the metrics show.
    pub(crate) host: Arc<ComponentHost>,
    pub(crate) factory: ComponentFactory,
    pub(crate) permission: StartPermission,
}

/// The connections of a project's source and destination.
type Connections = [Option<Connection>; 2];

fn connections_of(state: &MetaState, project: &ProjectRecord) -> Connections {
    [&project.source_id, &project.destination_id]
        .map(|id| state.data_source(id)?.public.as_ref()?.connection.clone())
}

/// Shards record nothing in the metadata: their coordinator reports for them.
struct NoReports;

#[async_trait]
impl Reporter for NoReports {
    async fn state(&self, _: &RunState, _: &str) -> Result<(), Failure> {
        Ok(())
    }

    async fn facts(&self, _: ReportedFact) -> Result<(), Failure> {
        Ok(())
    }

    async fn removed(&self) -> Result<(), Failure> {
        Ok(())
    }
}

impl ShardAgent {
    /// Follows the state until cancelled. Without the lease, no shard runs.
    pub(crate) async fn run(self, cancel: CancellationToken) {
        let mut status = self.metadata.watch();
        let mut permission = self.permission.clone();
        let mut built_with = BTreeMap::new();
        loop {
            status.borrow_and_update();
            let state = self.metadata.state().ok().filter(|_| permission.is_given());
            self.reconcile(state.as_deref(), &mut built_with).await;
            // While a view is held, the next command copies its project.
            drop(state);

            tokio::select! {
                () = cancel.cancelled() => break,
                () = permission.changed() => {}
                changed = status.changed() => if changed.is_err() { break },
                () = tokio::time::sleep(RECONCILE_INTERVAL) => {}
            }
        }
        self.host.shutdown().await;
    }

    /// A shard whose data sources have other connections than at the last round is built again.
    async fn reconcile(
        &self,
        state: Option<&MetaState>,
        built_with: &mut BTreeMap<ComponentId, Connections>,
    ) {
        let mut wanted = state.map(|state| self.desired_shards(state)).unwrap_or_default();
        let current = wanted
            .iter()
            .filter_map(|(id, (project, _))| Some((id.clone(), connections_of(state?, project))));
        let before = std::mem::replace(built_with, current.collect());
        for (id, epoch) in self.host.list() {
            let is_assigned = wanted
                .get(&id)
                .is_some_and(|(_, component)| component.epoch == epoch.0);
            if is_assigned && before.get(&id) == built_with.get(&id) {
                wanted.remove(&id);
                continue;
            }
            let stopped = self.host.stop_within(&id, STOP_TIMEOUT).await;
            if let Err(error) = stopped.and(self.host.forget(&id).await) {
                tracing::error!(component = %id, "a shard does not stop: {error}");
            }
        }
        for (id, (project, component)) in wanted {
            let behavior = match self.factory.build_shard(&id, project, component) {
                Ok(behavior) => behavior,
                Err(failure) => {
                    tracing::warn!(component = %id, "no shard can be built: {failure}");
                    continue;
                }
            };
            tracing::info!(component = %id, coordinator = component.node, "starting a shard");
            let starting = self
                .host
                .run(id.clone(), Epoch(component.epoch), behavior, Arc::new(NoReports));
            if let Err(error) = starting.await {
                tracing::warn!(component = %id, "a shard is not started yet: {error}");
            }
        }
    }

    fn desired_shards<'s>(
        &self,
        state: &'s MetaState,
    ) -> BTreeMap<ComponentId, (&'s ProjectRecord, &'s ComponentRecord)> {
        let me = self.metadata.node_id();
        let mut wanted = BTreeMap::new();
        for project in state.projects() {
            for component in &project.components {
                if shards_of(component).is_some_and(|shards| shards.nodes.contains(&me))
                    && let Some(public) = &project.public
                    && let (Ok(id), Ok(kind)) = (public.id.parse(), component.kind.parse())
                {
                    wanted.insert(ComponentId::new(id, kind), (project, component));
                }
            }
        }
        wanted
    }
}
