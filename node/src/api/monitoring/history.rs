//! Serves metrics history, merged from the files of all reachable nodes.

use std::time::Duration;

use futures::future::join_all;
use oms_core::{Failure, codes};
use oms_proto::v1::{GetHistoryRequest, History, NodeState};

use super::MonitoringApi;
use crate::{
    api::{project, visible_to},
    observability::monitoring::merge_history,
    security::access::Principal,
};

/// How long another node may take.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

impl MonitoringApi {
    /// Other nodes fill in the times at which this one was down.
    pub(super) async fn history(
        &self,
        is_forwarded: bool,
        mut r: GetHistoryRequest,
    ) -> Result<History, Failure> {
        let invalid = |message: &str| Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
        let (state, now_ms) = (
            visible_to(&Principal::current()?, self.0.metadata.state()?),
            self.0.metadata.now_ms(),
        );
        r.to_ms = if r.to_ms == 0 { now_ms } else { r.to_ms };
        r.from_ms = if r.from_ms == 0 {
            r.to_ms.saturating_sub(3_600_000)
        } else {
            r.from_ms
        };
        match (r.project.is_empty(), r.node) {
            (true, 0) | (false, 1..) => return invalid("name either a project or a node"),
            _ if r.from_ms > r.to_ms => return invalid("from_ms is after to_ms"),
            (true, id) if state.node(id).is_none() => {
                return Err(Failure::new(
                    codes::api::NOT_FOUND,
                    format!("node {id} does not exist"),
                ));
            }
            (true, _) => {}
            (false, _) => {
                r.project = project::find(&state, &r.project)?
                    .public
                    .as_ref()
                    .map(|p| p.id.clone())
                    .unwrap_or_default()
            }
        }
        let (monitor, asked) = (self.0.monitor.clone(), r.clone());
        let reading = tokio::task::spawn_blocking(move || monitor.history.read(&asked, now_ms));
        let mut history = reading
            .await
            .map_err(|e| Failure::new(codes::api::INTERNAL, e.to_string()))??;
        let others = state.nodes().filter(|n| {
            !is_forwarded && n.id != self.0.metadata.node_id() && n.state() != NodeState::Removed
        });
        let asking = others
            .filter_map(|node| self.0.peer(&state, node.id).ok())
            .map(|peer| {
                let request = peer.within(PEER_TIMEOUT, r.clone());
                async move { tokio::time::timeout(PEER_TIMEOUT, peer.monitoring().get_history(request)).await }
            });
        for other in join_all(asking).await.into_iter().flatten().flatten() {
            merge_history(&mut history, other.into_inner());
        }
        Ok(history)
    }
}
