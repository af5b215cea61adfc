//! The node agent: a reconciliation loop that runs the components assigned to this node and stops all others.

pub(crate) mod guard;
pub(crate) mod leftovers;
pub(crate) mod observer;
pub(crate) mod removal;
mod reporter;
pub(crate) mod shards;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use oms_actors::{
    ComponentFactory, ComponentHost, ComponentLog, Context, PendingEnds, ProgressCell, Reporter as _,
    RunState, SystemClock,
};
use oms_core::{ComponentId, ComponentKind, Epoch, Failure};
use oms_meta::{MIN_RUNNING_LEVEL, MetaState};
use oms_proto::{
    meta::{ComponentRecord, DataSourceRecord, Desired, ProjectRecord},
    v1::{ComponentState, Connection},
};
use oms_types::ProjectId;
use tokio_util::sync::CancellationToken;

use self::{
    guard::StartPermission,
    removal::{ComponentRemoval, RemovalRunner},
    reporter::MetaReporter,
};
use crate::metadata::{Metadata, require_level};

/// How long a component may take to stop before it is aborted.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Reconciles the components on this node with the replicated state.
pub(crate) struct Agent {
    pub(crate) metadata: Metadata,
    pub(crate) host: Arc<ComponentHost>,
    pub(crate) factory: ComponentFactory,
    pub(crate) removals: RemovalRunner,
    pub(crate) permission: StartPermission,
}

/// A component that is assigned to this node, with its project.
struct DesiredComponent<'s> {
    project: &'s ProjectRecord,
    component: ComponentRecord,
}

/// A data source's login: its settings and its sealed secrets.
type Login = (Option<Connection>, [Vec<u8>; 3]);

fn login(record: &DataSourceRecord) -> Login {
    let secrets = [
        &record.sealed_password,
        &record.sealed_tls_key,
        &record.sealed_registry_password,
    ];
    (
        record
            .public
            .as_ref()
            .and_then(|public| public.connection.clone()),
        secrets.map(|secret| secret.to_vec()),
    )
}

/// Whether the cluster's feature level lets components run here.
fn is_supported(state: &MetaState, has_warned: &mut bool) -> bool {
    let checked = require_level(state, MIN_RUNNING_LEVEL);
    if let Err(failure) = &checked
        && !std::mem::replace(has_warned, true)
    {
        tracing::warn!("no component runs here until all nodes are upgraded: {failure}");
    }
    checked.is_ok()
}

impl Agent {
    /// Follows the state until cancelled. Level triggered: works from what is, not from what changed.
    ///
    /// Without the lease nothing is started or removed; what runs then is stopped by the guard.
    pub(crate) async fn run(self, cancel: CancellationToken) {
        let mut status = self.metadata.watch();
        let mut permission = self.permission.clone();
        let mut sources = BTreeMap::new();
        let mut ends = PendingEnds::default();
        let mut has_warned = false;
        loop {
            status.borrow_and_update();
            if permission.is_given() {
                match self.metadata.state() {
                    Ok(state) if !is_supported(&state, &mut has_warned) => {}
                    // A component that was interrupted may have completed meanwhile, which only a later state shows.
                    Ok(state) if self.interrupt_moved(&state, &mut sources).await => continue,
                    Ok(state) => {
                        ends.update(&self.factory.metadata, &state);
                        self.reconcile(&state).await;
                    }
                    Err(failure) => tracing::error!("the metadata cannot be read: {failure}"),
                }
            }
            tokio::select! {
                () = cancel.cancelled() => return,
                () = permission.changed() => {}
                changed = status.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(Duration::from_secs(2)) => {}
            }
        }
    }

    /// Stops the components with a data source that has changed since the last call, so that the next round builds them again;
    /// true if there were any. `known` is by data source.
    async fn interrupt_moved(&self, state: &MetaState, known: &mut BTreeMap<String, Login>) -> bool {
        let of = |record: &DataSourceRecord| Some((record.public.as_ref()?.id.clone(), login(record)));
        let before = std::mem::replace(known, state.data_sources().filter_map(of).collect());
        let has_changed = |id: &String| before.get(id).is_some_and(|old| known.get(id) != Some(old));
        let is_affected = |p: &ProjectRecord| has_changed(&p.source_id) || has_changed(&p.destination_id);
        let mut moved = self.host.list();
        moved.retain(|(id, _)| match id.kind() {
            // Anti-entropy uses every site of its group.
            ComponentKind::AntiEntropy => known.keys().any(has_changed),
            _ => state.project(id.project().as_str()).is_some_and(is_affected),
        });
        let interruptions = moved.iter().map(|(id, _)| async move {
            let why = "a data source has changed; starting again";
            if let Err(error) = self.host.interrupt(id, why, STOP_TIMEOUT).await {
                tracing::error!(component = %id, "{error}");
            }
        });
        futures::future::join_all(interruptions).await;
        !moved.is_empty()
    }

    async fn reconcile(&self, state: &MetaState) {
        let wanted = self.desired_components(state);
        // All at once: one that hangs must not hold up the others.
        let stops = self.host.list().into_iter().map(|(id, epoch)| {
            let wanted = wanted.get(&id);
            let keep =
                wanted.is_some_and(|w| w.component.epoch == epoch.0 && w.component.desired() == Desired::Run);
            let forget = wanted.is_none();
            async move {
                if !keep {
                    // Also for a component that has ended: stopping it is cheap and makes room for the next epoch.
                    if let Err(error) = self.host.stop_within(&id, STOP_TIMEOUT).await {
                        tracing::error!(component = %id, "{error}");
                    }
                }
                if forget {
                    let _ = self.host.forget(&id).await;
                }
            }
        });
        futures::future::join_all(stops).await;
        for (id, w) in wanted {
            let outcome = match w.component.desired() {
                Desired::Run => self.start(&id, &w).await,
                Desired::Stop => self.confirm_stopped(&id, &w).await,
                Desired::Remove => self.remove(&id, &w).await,
                Desired::Unspecified => Ok(()),
            };
            if let Err(failure) = outcome {
                tracing::warn!(component = %id, "{failure}");
            }
        }
    }

    fn desired_components<'s>(&self, state: &'s MetaState) -> BTreeMap<ComponentId, DesiredComponent<'s>> {
        let me = self.metadata.node_id();
        let mut wanted = BTreeMap::new();
        for project in state.projects() {
            let Some(id) = project
                .public
                .as_ref()
                .and_then(|p| p.id.parse::<ProjectId>().ok())
            else {
                continue;
            };
            for component in project.components.iter().filter(|c| c.node == me) {
                let Ok(kind) = component.kind.parse::<ComponentKind>() else {
                    continue;
                };
                let key = ComponentId::new(id.clone(), kind);
                wanted.insert(
                    key,
                    DesiredComponent {
                        project,
                        component: component.clone(),
                    },
                );
            }
        }
        wanted
    }

    fn reporter(&self, id: &ComponentId, component: &ComponentRecord) -> Arc<MetaReporter> {
        Arc::new(MetaReporter {
            metadata: self.metadata.clone(),
            id: id.clone(),
            epoch: Epoch(component.epoch),
        })
    }

    async fn start(&self, id: &ComponentId, w: &DesiredComponent<'_>) -> Result<(), Failure> {
        if !matches!(
            w.component.state(),
            ComponentState::Assigned | ComponentState::Running
        ) {
            return Ok(());
        }
        let here = self
            .host
            .list()
            .into_iter()
            .any(|(other, epoch)| other == *id && epoch.0 == w.component.epoch);
        if here || !self.permission.is_given() {
            return Ok(());
        }
        let reporter = self.reporter(id, &w.component);
        let behavior = self.factory.build(id, w.project, &w.component)?;
        if let Err(error) = self
            .host
            .run(id.clone(), Epoch(w.component.epoch), behavior, reporter)
            .await
        {
            tracing::warn!(component = %id, "not started yet: {error}");
        }
        Ok(())
    }

    /// The owner that was asked to stop says so, also when it was not running at all.
    async fn confirm_stopped(&self, id: &ComponentId, w: &DesiredComponent<'_>) -> Result<(), Failure> {
        if matches!(
            w.component.state(),
            ComponentState::Assigned | ComponentState::Running
        ) {
            self.host
                .stop_within(id, STOP_TIMEOUT)
                .await
                .map_err(|e| Failure::new(oms_core::codes::api::INTERNAL, e.to_string()))?;
            self.reporter(id, &w.component)
                .state(&RunState::Stopped, "")
                .await?;
        }
        Ok(())
    }

    async fn remove(&self, id: &ComponentId, w: &DesiredComponent<'_>) -> Result<(), Failure> {
        if w.component.removed || self.removals.is_busy(id) {
            return Ok(());
        }

        // An attempt may have ended since this round read its state. Nothing would wait for a second one, which
        // recreates the hidden tables for a moment.
        let state = self.metadata.state()?;
        let current = state.component(id.project().as_str(), id.kind());
        if current.is_none_or(|component| component.removed) {
            return Ok(());
        }

        self.host
            .stop_within(id, STOP_TIMEOUT)
            .await
            .map_err(|e| Failure::new(oms_core::codes::api::INTERNAL, e.to_string()))?;
        let clock = Arc::new(SystemClock);
        let log = self
            .host
            .log(id)
            .unwrap_or_else(|| Arc::new(ComponentLog::new(id.clone(), clock.clone())));
        let context = Context {
            id: id.clone(),
            epoch: Epoch(w.component.epoch),
            cancel: CancellationToken::new(),
            reporter: self.reporter(id, &w.component),
            log,
            progress: Arc::new(ProgressCell::default()),
            connection_limit: Arc::default(),
            clock,
        };
        self.removals.begin(ComponentRemoval {
            context,
            component: w.component.clone(),
            forced: w.project.release_forced,
            behavior: self.factory.build(id, w.project, &w.component),
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::meta::{NodeRecord, State};
    use prost::Message as _;

    use super::*;

    #[test]
    fn components_wait_for_a_node_before_the_previous_release() {
        for (feature_level, runs) in [(6, false), (10, false), (11, true), (12, true)] {
            let node = |id, feature_level| NodeRecord {
                id,
                feature_level,
                ..Default::default()
            };
            let state = State {
                version: oms_meta::VERSION,
                nodes: vec![node(1, 12), node(2, feature_level)],
                ..Default::default()
            };
            let state = MetaState::restore(&state.encode_to_vec()).unwrap();
            assert_eq!(is_supported(&state, &mut false), runs, "{feature_level}");
        }
    }
}
