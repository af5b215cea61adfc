//! The public gRPC services and their shared state.
//!
//! Any node answers any call; [`forward`] fetches data that only another node has.

mod access;
mod admin;
mod capture_method;
mod catalog;
mod component;
mod data_source;
mod forward;
mod grants;
mod group_checks;
mod monitoring;
mod node;
mod ocp;
mod operations;
mod project;
mod token;

use std::{sync::Arc, time::Duration};

use access::AccessApi;
use admin::AdminApi;
use component::ComponentApi;
use data_source::DataSourceApi;
use forward::ForwardTarget;
use monitoring::MonitoringApi;
use node::NodeApi;
use ocp::OcpApi;
use oms_actors::{ComponentHost, LogRegistry, MetadataStore as _};
use oms_connector::DataSource;
use oms_core::Failure;
use oms_meta::{MetaState, VisibilityScope};
use oms_proto::{
    status_of,
    v1::{
        access_service_server::AccessServiceServer, admin_service_server::AdminServiceServer,
        component_service_server::ComponentServiceServer,
        data_source_service_server::DataSourceServiceServer, group_service_server::GroupServiceServer,
        monitoring_service_server::MonitoringServiceServer, node_service_server::NodeServiceServer,
        ocp_service_server::OcpServiceServer, operations_service_server::OperationsServiceServer,
        project_service_server::ProjectServiceServer, token_service_server::TokenServiceServer,
    },
};
use operations::OperationsApi;
pub(crate) use project::copy_check::copyable;
use project::{GroupApi, ProjectApi};
pub(crate) use project::{admits, advance_groups};
use token::TokenApi;
use tonic::{Request, Status, service::Routes};

use crate::{
    agent::observer::ComponentObserver,
    cluster::{lease::Lease, liveness::LivenessTable, peer::PeerChannels},
    daemon::wiring::NodeMetadataStore,
    metadata::Metadata,
    observability::monitoring::NodeMonitor,
    security::{
        access::{Authenticator, Principal, guard},
        secrets::Vault,
    },
};

/// Largest message of the public API: spec files and statements of many objects.
pub(crate) const MAX_MESSAGE: usize = 64 << 20;
/// How long a change that only the leader can carry out waits for one.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The state that all services share. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Backend {
    pub(crate) metadata: Metadata,
    pub(crate) vault: Arc<Vault>,
    pub(crate) wiring: Arc<NodeMetadataStore>,
    pub(crate) host: Arc<ComponentHost>,
    pub(crate) observer: Arc<ComponentObserver>,
    pub(crate) cluster_id: String,
    pub(crate) lease: Arc<Lease>,
    /// The heartbeats that the leader has received; empty on other nodes.
    pub(crate) liveness: Arc<LivenessTable>,
    /// Connections for the calls of nodes among themselves.
    pub(crate) peers: Arc<PeerChannels>,
    /// The change logs of Stores that run here.
    pub(crate) log_registry: Arc<LogRegistry>,
    /// The shards that run here, and their supervisors.
    pub(crate) shards: Arc<oms_actors::ShardRegistry>,
    pub(crate) shard_host: Arc<ComponentHost>,
    pub(crate) authentication: Arc<Authenticator>,
    pub(crate) monitor: Arc<NodeMonitor>,
}

impl Backend {
    /// The latest state, with the projects and data sources that the caller sees. Handlers look these up nowhere else.
    async fn visible(&self) -> Result<Arc<MetaState>, Failure> {
        Ok(visible_to(&Principal::current()?, self.metadata.latest().await?))
    }

    /// Whether this node is cut off from the majority, so that its metadata may be stale.
    pub(crate) fn is_isolated(&self) -> bool {
        self.lease.is_lost(tokio::time::Instant::now())
    }

    /// The state of consensus as users see it. An isolated node has no leader, although a Raft leader never steps down by itself.
    pub(crate) fn consensus(&self) -> oms_raft::RaftMetrics {
        let mut metrics = self.metadata.metrics();
        if self.is_isolated() {
            metrics.status.leader = None;
        }
        metrics
    }

    /// The stored data source of this name or id.
    pub(crate) fn data_source(&self, state: &MetaState, id: &str) -> Result<DataSource, Failure> {
        self.wiring.data_source(state, id)
    }

    /// The leader, when it is another node and the call was not passed on already. Waits this long for one.
    async fn leader<T>(
        &self,
        request: &Request<T>,
        wait: Duration,
    ) -> Result<Option<ForwardTarget>, Failure> {
        if forward::is_forwarded(request) {
            return Ok(None);
        }
        let mut changes = self.metadata.watch();
        let known = changes.wait_for(|status| status.leader.is_some());
        let leader = match tokio::time::timeout(wait, known).await {
            Ok(Ok(status)) => status.leader,
            Ok(Err(_)) | Err(_) => None,
        };
        match leader {
            Some(id) if id != self.metadata.node_id() => self.peer(&*self.metadata.state()?, id).map(Some),
            _ => Ok(None),
        }
    }

    /// The forwarding target for a call that only the leader can carry out.
    ///
    /// # Errors
    /// `OMS-CLUSTER-0001` when there is no leader, or when the call was passed on to a node that is none.
    async fn leader_needed<T>(&self, request: &Request<T>) -> Result<Option<ForwardTarget>, Failure> {
        if let Some(peer) = self.leader(request, LEADER_WAIT_TIMEOUT).await? {
            return Ok(Some(peer));
        }
        if self.metadata.leader() == Some(self.metadata.node_id()) {
            return Ok(None);
        }
        Err(Failure::new(
            oms_core::codes::cluster::NO_LEADER,
            "the cluster has no leader that could do this; nothing was changed",
        ))
    }

    /// The node that a component is assigned to, when it is another one and the call was not passed on.
    fn owner<T>(
        &self,
        request: &Request<T>,
        state: &MetaState,
        node: u64,
    ) -> Result<Option<ForwardTarget>, Failure> {
        if forward::is_forwarded(request) || node == 0 || node == self.metadata.node_id() {
            return Ok(None);
        }
        self.peer(state, node).map(Some)
    }

    fn peer(&self, state: &MetaState, id: u64) -> Result<ForwardTarget, Failure> {
        ForwardTarget::find(&self.peers, self.metadata.node_id(), state, id)
    }
}

/// The state without what is outside a caller's scope.
pub(crate) fn visible_to(principal: &Principal, state: Arc<MetaState>) -> Arc<MetaState> {
    match principal.scope() {
        VisibilityScope::All => state,
        scope => Arc::new(state.within(&scope)),
    }
}

/// The public services, wrapped in authentication and authorization.
pub(crate) fn services(backend: &Backend) -> axum::Router {
    Routes::new(DataSourceServiceServer::new(DataSourceApi(backend.clone())))
        .add_service(
            ProjectServiceServer::new(ProjectApi(backend.clone()))
                .max_decoding_message_size(MAX_MESSAGE)
                .max_encoding_message_size(MAX_MESSAGE),
        )
        .add_service(GroupServiceServer::new(GroupApi(backend.clone())))
        .add_service(ComponentServiceServer::new(ComponentApi(backend.clone())))
        .add_service(NodeServiceServer::new(NodeApi(backend.clone())))
        .add_service(AdminServiceServer::new(AdminApi(backend.clone())))
        .add_service(TokenServiceServer::new(TokenApi(backend.clone())))
        .add_service(AccessServiceServer::new(AccessApi(backend.clone())))
        .add_service(MonitoringServiceServer::new(MonitoringApi(backend.clone())))
        .add_service(OperationsServiceServer::new(OperationsApi(backend.clone())))
        .add_service(OcpServiceServer::new(OcpApi(backend.clone())))
        .into_axum_router()
        .route_layer(axum::middleware::from_fn_with_state(backend.clone(), guard))
}

/// Converts a handler's result into a gRPC response.
fn answer<T>(outcome: Result<T, Failure>) -> Result<tonic::Response<T>, Status> {
    outcome.map(tonic::Response::new).map_err(status)
}

/// A failure as the caller sees it.
pub(crate) fn status(failure: Failure) -> Status {
    status_of(failure.code(), failure.detail())
}
