//! The leader's loop that fires and resolves alerts.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use oms_meta::{MetaState, operation};
use oms_proto::{
    Feature,
    meta::{AlertRecord, change_operations::Change},
    v1::ComponentState,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{conditions::AlertConditions, retained_logs::RetainedLogs};
use crate::api::Backend;

const EVERY: Duration = Duration::from_secs(2);

/// Runs until cancelled. A new leader keeps the alerts that fire, and times the other conditions anew.
pub(crate) async fn evaluate(backend: Backend, cancel: CancellationToken) {
    let mut since: BTreeMap<String, i64> = BTreeMap::new();
    let mut retained_logs = RetainedLogs::default();
    let evaluating = async {
        loop {
            tokio::time::sleep(EVERY).await;
            let state = backend
                .metadata
                .state()
                .ok()
                .filter(|state| state.supports(Feature::Operations));
            let Some(state) = state.filter(|_| backend.liveness.led(Instant::now()).is_some()) else {
                since.clear();
                continue;
            };
            let retained = retained_logs.measure(&backend, &state).await;
            let mut conditions = conditions(&backend, &state).await;
            conditions.of_retained_logs(&state, &retained);
            for change in changes(&state, conditions, &mut since, backend.metadata.now_ms()) {
                if let Err(failure) = backend.metadata.propose(operation(change)).await {
                    tracing::debug!("alerts are not up to date: {failure}");
                    break;
                }
            }
        }
    };
    cancel.run_until_cancelled(Box::pin(evaluating)).await;
}

async fn conditions(backend: &Backend, state: &MetaState) -> AlertConditions {
    let all = state
        .projects()
        .flat_map(|record| record.components.iter().map(move |component| (record, component)));
    let running = all.filter(|(_, component)| component.state() == ComponentState::Running);
    let components: Vec<_> =
        join_all(running.map(|(record, component)| backend.observer.component(record, component)))
            .await
            .into_iter()
            .flatten()
            .collect();
    let mut view = backend
        .liveness
        .view(state.nodes().map(|node| node.id), Instant::now());
    if let Some(own) = view.nodes.get_mut(&view.me) {
        own.load = Some(backend.monitor.load());
    }
    AlertConditions::of(state, &view, &components, backend.metadata.now_ms())
}

/// `since` has the time at which each condition was first seen.
fn changes(
    state: &MetaState,
    conditions: AlertConditions,
    since: &mut BTreeMap<String, i64>,
    now_ms: i64,
) -> Vec<Change> {
    let firing: BTreeMap<&str, u64> = state.firing_alerts().collect();
    let may_hold =
        |key: &str| conditions.is_unseen(key) || conditions.found.iter().any(|found| found.key == key);
    since.retain(|key, _| may_hold(key));
    let mut changes: Vec<Change> = firing
        .iter()
        .filter(|(key, _)| !may_hold(key))
        .map(|(_, id)| Change::ResolveAlert(*id))
        .collect();
    for found in conditions
        .found
        .into_iter()
        .filter(|found| !firing.contains_key(found.key.as_str()))
    {
        let began_ms = *since
            .entry(found.key.clone())
            .or_insert(found.since_ms.unwrap_or(now_ms));
        if now_ms >= began_ms.saturating_add_unsigned(found.after_ms) {
            changes.push(Change::FireAlert(AlertRecord {
                public: Some(found.alert),
                key: found.key,
            }));
        }
    }
    changes
}
