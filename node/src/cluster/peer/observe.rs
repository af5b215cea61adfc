//! Reports the current status of this node's components to other nodes.

use oms_actors::ComponentHost;
use oms_core::{ComponentId, Epoch};
use oms_proto::{
    peer::{AppliedPosition, ComponentTables, ObserveRequest, ObserveResponse},
    v1::Component,
};

use crate::{agent::observer::step_progress, api::Backend};

pub(crate) async fn observe(backend: &Backend, request: &ObserveRequest) -> ObserveResponse {
    let mut response = ObserveResponse {
        load: Some(backend.monitor.load()),
        ..ObserveResponse::default()
    };
    for (id, epoch) in backend.host.list() {
        if request.components.is_empty() || request.components.contains(&id.to_string()) {
            show(&backend.host, &id, epoch, request.with_tables, &mut response).await;
        }
    }
    response
}

async fn show(
    host: &ComponentHost,
    id: &ComponentId,
    epoch: Epoch,
    with_tables: bool,
    into: &mut ObserveResponse,
) {
    let Some(observation) = host.observe(id).await else {
        return;
    };
    if let Some(applied) = &observation.progress.applied {
        into.applied.push(AppliedPosition {
            component: id.to_string(),
            position: applied.encode(),
        });
    }
    if with_tables && !observation.progress.tables.is_empty() {
        into.tables.push(ComponentTables {
            component: id.to_string(),
            epoch: epoch.0,
            tables: observation.progress.tables.to_vec(),
        });
    }
    into.components.push(Component {
        id: id.to_string(),
        project: id.project().to_string(),
        kind: id.kind().as_str().to_owned(),
        epoch: epoch.0,
        progress: Some(step_progress(&observation)),
        retries: observation.retries,
        last_retry: observation.last_retry.unwrap_or_default(),
        ..Default::default()
    });
}
