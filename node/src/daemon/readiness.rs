//! Liveness and readiness checks, for HTTP probes and the gRPC health service.

use std::{pin::Pin, time::Duration};

use futures::{Stream, stream};
use oms_raft::RaftRole;
use tonic::{Request, Response, Status};
use tonic_health::pb::{
    HealthCheckRequest, HealthCheckResponse,
    health_check_response::ServingStatus,
    health_server::{Health, HealthServer},
};

use crate::metadata::Metadata;

/// How long a leader may take to confirm a read; also the polling interval of a watch.
const CHECK_PERIOD: Duration = Duration::from_secs(2);
/// Services that answer from this node's own state.
const LOCAL: [&str; 3] = [
    "oms.v1.NodeService",
    "oms.peer.v1.PeerService",
    "oms.raft.v1.RaftService",
];
/// Services that need a leader; the empty name is the node as a whole.
const REPLICATED: [&str; 11] = [
    "",
    "oms.v1.AccessService",
    "oms.v1.AdminService",
    "oms.v1.ComponentService",
    "oms.v1.DataSourceService",
    "oms.v1.GroupService",
    "oms.v1.MonitoringService",
    "oms.v1.OcpService",
    "oms.v1.OperationsService",
    "oms.v1.ProjectService",
    "oms.v1.TokenService",
];

/// False if only a restart helps.
pub(crate) fn is_live(metadata: &Metadata) -> bool {
    metadata.watch().borrow().role != RaftRole::Stopped
}

/// Whether a read that a majority confirms succeeds now.
pub(crate) async fn is_ready(metadata: &Metadata) -> bool {
    metadata.leader().is_some()
        && matches!(
            tokio::time::timeout(CHECK_PERIOD, metadata.latest()).await,
            Ok(Ok(_))
        )
}

pub(crate) fn service(metadata: Metadata) -> HealthServer<impl Health> {
    HealthServer::new(NodeHealth(metadata))
}

#[derive(Clone)]
struct NodeHealth(Metadata);

impl NodeHealth {
    async fn status(&self, service: &str) -> ServingStatus {
        let serves = match service {
            _ if LOCAL.contains(&service) => is_live(&self.0),
            _ if REPLICATED.contains(&service) => is_ready(&self.0).await,
            _ => return ServingStatus::ServiceUnknown,
        };
        if serves {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        }
    }
}

#[tonic::async_trait]
impl Health for NodeHealth {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        match self.status(&request.get_ref().service).await {
            ServingStatus::ServiceUnknown => Err(Status::not_found("there is no such service")),
            status => Ok(Response::new(HealthCheckResponse {
                status: status as i32,
            })),
        }
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let changes = stream::unfold(
            (self.clone(), request.into_inner().service, None),
            |(health, service, told)| async move {
                loop {
                    let status = health.status(&service).await;
                    if told != Some(status) {
                        return Some((
                            Ok(HealthCheckResponse {
                                status: status as i32,
                            }),
                            (health, service, Some(status)),
                        ));
                    }
                    tokio::time::sleep(CHECK_PERIOD).await;
                }
            },
        );
        Ok(Response::new(Box::pin(changes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_service_has_a_status() {
        for service in prost_reflect::DescriptorPool::decode(oms_proto::DESCRIPTORS)
            .unwrap()
            .services()
        {
            assert!(
                LOCAL
                    .iter()
                    .chain(&REPLICATED)
                    .any(|name| *name == service.full_name()),
                "{}",
                service.full_name()
            );
        }
    }
}
