//! The gRPC group service.

mod apply;
mod controller;
mod postponed;
mod repair;
mod wait;

use std::time::Duration;

use oms_core::{Failure, codes};
use oms_meta::{MetaCommand, MetaState, group_id};
use oms_proto::{
    meta::{ChangeGroup, GroupChange, GroupRecord},
    v1::{
        ApplyGroupRequest, ApplyGroupResponse, DeleteGroupResponse, Group, GroupLink, GroupRequest,
        ListGroupsRequest, ListGroupsResponse, Project, RepairGroupRequest, RepairGroupResponse,
        group_service_server::GroupService,
    },
};
use tonic::{Request, Response, Status};

pub(crate) use self::controller::advance_groups;
use crate::{
    api::{Backend, answer, status},
    observability::health,
};

/// The polling interval of a wait.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a deletion waits for the links to be released.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

/// The group service.
#[derive(Clone)]
pub(crate) struct GroupApi(pub(crate) Backend);

fn find_group<'s>(state: &'s MetaState, name: &str) -> Result<&'s GroupRecord, Failure> {
    state.group(name).ok_or_else(|| {
        Failure::new(
            codes::api::NOT_FOUND,
            format!("group {name:?} does not exist; `omsnode group list` shows all"),
        )
    })
}

/// The random end of a link's id.
fn link_suffix() -> String {
    uuid::Uuid::now_v7()
        .simple()
        .to_string()
        .chars()
        .rev()
        .take(7)
        .collect()
}

impl GroupApi {
    async fn get(&self, name: &str) -> Result<Group, Failure> {
        let state = self.0.visible().await?;
        Ok(self.with_health(&state, find_group(&state, name)?).await)
    }

    /// A group as the API shows it. Its links are in the order of its sites.
    async fn with_health(&self, state: &MetaState, record: &GroupRecord) -> Group {
        let mut group = record.public.clone().unwrap_or_default();
        for site in &mut group.sites {
            if let Some(data_source) = state
                .data_source(&site.data_source)
                .and_then(|r| r.public.as_ref())
            {
                site.region.clone_from(&data_source.region);
            }
        }
        let mut projects: Vec<Project> = state
            .links(group_id(record))
            .filter_map(|link| link.public.clone())
            .collect();
        Box::pin(health::attach(&self.0, state, &mut projects)).await;
        for project in projects {
            let spec = project.spec.unwrap_or_default();
            group.links.push(GroupLink {
                project: project.id,
                name: spec.name,
                source: spec.source,
                destination: spec.destination,
                health: project.health,
            });
        }
        let place = |name: &str| group.sites.iter().position(|site| site.name == name);
        group
            .links
            .sort_by_key(|link| (place(&link.source), place(&link.destination)));
        group.health = Some(health::group_health(state, record, &group.links));
        group
    }

    /// Returns the group's id.
    async fn change(&self, name: &str, change: GroupChange) -> Result<String, Failure> {
        let state = self.0.visible().await?;
        let id = group_id(find_group(&state, name)?).to_owned();
        let command = ChangeGroup {
            group: id.clone(),
            change: change as i32,
        };
        self.0.metadata.propose(MetaCommand::ChangeGroup(command)).await?;
        Ok(id)
    }

    async fn delete(&self, name: &str) -> Result<DeleteGroupResponse, Failure> {
        let id = self.change(name, GroupChange::Delete).await?;
        let deadline = tokio::time::Instant::now() + RELEASE_TIMEOUT;
        while self.0.metadata.state()?.group(&id).is_some() {
            if tokio::time::Instant::now() >= deadline {
                let message = "replication is ending, but not all links are released yet; the group is removed when they are. If a site \
                             is gone for good, run `omsnode group delete` again to give up what is left there";
                return Err(Failure::new(codes::api::WRONG_STATE, message));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(DeleteGroupResponse {})
    }
}

#[tonic::async_trait]
impl GroupService for GroupApi {
    async fn apply_group(
        &self,
        request: Request<ApplyGroupRequest>,
    ) -> Result<Response<ApplyGroupResponse>, Status> {
        Box::pin(self.apply(request.into_inner()))
            .await
            .map(Response::new)
    }

    async fn get_group(&self, request: Request<GroupRequest>) -> Result<Response<Group>, Status> {
        answer(self.get(&request.into_inner().group).await)
    }

    async fn list_groups(
        &self,
        _: Request<ListGroupsRequest>,
    ) -> Result<Response<ListGroupsResponse>, Status> {
        let state = self.0.visible().await.map_err(status)?;
        let mut answers = Vec::new();
        for record in state.groups() {
            answers.push(self.with_health(&state, record));
        }
        let groups = futures::future::join_all(answers).await;
        Ok(Response::new(ListGroupsResponse { groups }))
    }

    async fn pause_group(&self, request: Request<GroupRequest>) -> Result<Response<Group>, Status> {
        let changed = self.change(&request.into_inner().group, GroupChange::Pause).await;
        answer(self.get(&changed.map_err(status)?).await)
    }

    async fn resume_group(&self, request: Request<GroupRequest>) -> Result<Response<Group>, Status> {
        let changed = self
            .change(&request.into_inner().group, GroupChange::Resume)
            .await;
        answer(self.get(&changed.map_err(status)?).await)
    }

    async fn wait_group(&self, request: Request<GroupRequest>) -> Result<Response<Group>, Status> {
        let name = request.into_inner().group;
        Box::pin(wait::converged(&self.0, &name)).await?;
        answer(self.get(&name).await)
    }

    async fn repair_group(
        &self,
        request: Request<RepairGroupRequest>,
    ) -> Result<Response<RepairGroupResponse>, Status> {
        Box::pin(repair::repair(&self.0, request.into_inner())).await?;
        Ok(Response::new(RepairGroupResponse {}))
    }

    async fn delete_group(
        &self,
        request: Request<GroupRequest>,
    ) -> Result<Response<DeleteGroupResponse>, Status> {
        answer(self.delete(&request.into_inner().group).await)
    }
}
