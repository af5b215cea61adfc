//! The leader's loop that fires and resolves alerts.

use std::{collections::BTreeMap, time::Duration};

use oms_meta::{MetaState, operation};
use oms_proto::meta::{AlertRecord, ProjectRecord, UpdateAlerts, change_operations::Change};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{conditions::AlertConditions, retained_logs::RetainedLogs};
use crate::{api::Backend, observability::health};

const EVALUATION_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between updates of the messages of firing alerts: each is a write to the metadata.
const MESSAGE_UPDATE_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until cancelled. A new leader keeps the alerts that fire, and restarts the timers of the other conditions.
pub(crate) async fn evaluate(backend: Backend, cancel: CancellationToken) {
    let mut since: BTreeMap<String, i64> = BTreeMap::new();
    let mut retained_logs = RetainedLogs::default();
    let mut updated = Instant::now();
    let evaluating = async {
        loop {
            tokio::time::sleep(EVALUATION_INTERVAL).await;
            let state = backend.metadata.state().ok();
            let Some(state) = state.filter(|_| backend.liveness.time_as_leader(Instant::now()).is_some())
            else {
                since.clear();
                continue;
            };
            let retained = retained_logs.measure(&backend, &state).await;
            let mut conditions = conditions(&backend, &state).await;
            conditions.of_retained_logs(&state, &retained);
            let mut update = None;
            if updated.elapsed() >= MESSAGE_UPDATE_INTERVAL {
                updated = Instant::now();
                update = message_update(&state, &conditions);
            }
            let mut due = changes(&state, conditions, &mut since, backend.metadata.now_ms());
            due.extend(update);
            for change in due {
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
    let records: Vec<&ProjectRecord> = state.projects().collect();
    let progress = health::observe(&backend.observer, &records).await;
    let mut view = backend
        .liveness
        .view(state.nodes().map(|node| node.id), Instant::now());
    if let Some(own) = view.nodes.get_mut(&view.me) {
        own.load = Some(backend.monitor.load());
    }
    AlertConditions::evaluate(state, &view, &progress, backend.metadata.now_ms())
}

/// Brings the messages of firing alerts up to date, if any differs.
fn message_update(state: &MetaState, conditions: &AlertConditions) -> Option<Change> {
    // One key may be found more than once; the first is the one that fired.
    let mut by_key: BTreeMap<&str, &str> = BTreeMap::new();
    for found in &conditions.found {
        by_key
            .entry(found.key.as_str())
            .or_insert(found.alert.message.as_str());
    }
    let messages: Vec<_> = by_key
        .into_iter()
        .filter_map(|(key, message)| state.alert_update(key, message))
        .collect();
    (!messages.is_empty()).then_some(Change::UpdateAlerts(UpdateAlerts { messages }))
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
