//! The fake daemon has no replication groups.

use oms_proto::v1::*;
use tonic::{Request, Response, Status};

use super::FakeDaemon;

#[tonic::async_trait]
impl group_service_server::GroupService for FakeDaemon {
    async fn list_groups(
        &self,
        _: Request<ListGroupsRequest>,
    ) -> Result<Response<ListGroupsResponse>, Status> {
        Ok(Response::new(ListGroupsResponse::default()))
    }

    async fn apply_group(
        &self,
        _: Request<ApplyGroupRequest>,
    ) -> Result<Response<ApplyGroupResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn get_group(&self, _: Request<GroupRequest>) -> Result<Response<Group>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn pause_group(&self, _: Request<GroupRequest>) -> Result<Response<Group>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn resume_group(&self, _: Request<GroupRequest>) -> Result<Response<Group>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn wait_group(&self, _: Request<GroupRequest>) -> Result<Response<Group>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn repair_group(
        &self,
        _: Request<RepairGroupRequest>,
    ) -> Result<Response<RepairGroupResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn delete_group(&self, _: Request<GroupRequest>) -> Result<Response<DeleteGroupResponse>, Status> {
        Err(Status::unimplemented(""))
    }
}
