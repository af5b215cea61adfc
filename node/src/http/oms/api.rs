//! In-process clients of this node's gRPC services.

use std::convert::Infallible;

use axum::Router;
use http::{Request, Response, request::Parts};
use oms_proto::v1::{
    Component, GetProjectRequest, ListComponentsRequest, ListProjectsRequest, Project, ProjectRequest,
    ProjectSnapshot, StepProgress, component_service_client::ComponentServiceClient,
    data_source_service_client::DataSourceServiceClient, monitoring_service_client::MonitoringServiceClient,
    node_service_client::NodeServiceClient, operations_service_client::OperationsServiceClient,
    project_service_client::ProjectServiceClient,
};
use oms_telemetry::TRACEPARENT;
use tonic::{Status, body::Body};
use tower::{ServiceExt as _, util::BoxCloneSyncService};

use crate::{api::MAX_MESSAGE, security::access::Principal};

type Services = BoxCloneSyncService<Request<Body>, Response<axum::body::Body>, Infallible>;

/// An in-process client of the public API that acts as one caller.
pub(super) struct LocalApiClient(Services);

macro_rules! clients {
    ($($name:ident: $client:ident;)+) => {
        $(pub(super) fn $name(&self) -> $client<Services> {
            $client::new(self.0.clone()).max_decoding_message_size(MAX_MESSAGE)
        })+
    };
}

impl LocalApiClient {
    pub(super) fn new(services: Router, caller: Principal, head: &Parts) -> Self {
        let trace = head.headers.get(TRACEPARENT).cloned();
        Self(BoxCloneSyncService::new(services.map_request(
            move |mut request: Request<Body>| {
                request.extensions_mut().insert(caller.clone());
                request.headers_mut().extend(
                    trace
                        .clone()
                        .map(|value| (http::HeaderName::from_static(TRACEPARENT), value)),
                );
                request
            },
        )))
    }

    clients! {
        projects: ProjectServiceClient;
        data_sources: DataSourceServiceClient;
        components: ComponentServiceClient;
        nodes: NodeServiceClient;
        monitoring: MonitoringServiceClient;
        operations: OperationsServiceClient;
    }

    pub(super) async fn project(&self, project: &str) -> Result<Project, Status> {
        Ok(self
            .projects()
            .get_project(GetProjectRequest {
                project: project.to_owned(),
            })
            .await?
            .into_inner())
    }

    pub(super) async fn components_of(&self, project: &str) -> Result<Vec<Component>, Status> {
        Ok(self
            .components()
            .list_components(ListComponentsRequest {
                project: project.to_owned(),
            })
            .await?
            .into_inner()
            .components)
    }

    async fn first(&self, project: &str) -> Result<ProjectSnapshot, Status> {
        let mut stream = self
            .projects()
            .watch_project(ProjectRequest {
                project: project.to_owned(),
            })
            .await?
            .into_inner();
        Ok(stream.message().await?.unwrap_or_default())
    }

    /// A project with its progress, and the same of its reverse project.
    pub(super) async fn snapshot(&self, project: &str) -> Result<ProjectOverview, Status> {
        let ProjectSnapshot {
            project,
            progress,
            at_ms,
        } = self.first(project).await?;
        let project = project.unwrap_or_default();
        let request = ListProjectsRequest {
            with_sub_projects: true,
            ..Default::default()
        };
        let all = self
            .projects()
            .list_projects(request)
            .await?
            .into_inner()
            .projects;
        let reverse = match all.iter().find(|other| other.reverse_of == project.id) {
            Some(reverse) => Some(self.first(&reverse.id).await?),
            None => None,
        };
        Ok(ProjectOverview {
            project,
            progress,
            at_ms,
            reverse,
        })
    }
}

/// A project with its progress, and the snapshot of its reverse project.
pub(super) struct ProjectOverview {
    pub(super) project: Project,
    pub(super) progress: Vec<StepProgress>,
    pub(super) at_ms: i64,
    pub(super) reverse: Option<ProjectSnapshot>,
}
