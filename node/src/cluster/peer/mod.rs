//! The peer service: all RPCs between nodes other than Raft's.

mod change_log;
mod channels;
mod elsewhere;
mod heartbeat;
mod join;
mod link;
pub(crate) mod observe;
mod remote_log;
mod seal;
mod shard_session;
mod stand;
#[cfg(test)]
mod stream_tests;

use std::pin::Pin;

use futures::Stream;
use oms_proto::peer::{
    HeartbeatRequest, HeartbeatResponse, JoinRequest, JoinResponse, MeasureLinkRequest, MeasureLinkResponse,
    ObserveRequest, ObserveResponse, OpenShardSessionRequest, OpenShardSessionResponse, ReadChangeLogRequest,
    ReadChangeLogResponse, StandForElectionRequest, StandForElectionResponse,
    peer_service_server::{PeerService, PeerServiceServer},
};
use tonic::{Request, Response, Status, Streaming, codec::CompressionEncoding};

use crate::api::{Backend, status};

pub(crate) use channels::PeerChannels;
pub(crate) use elsewhere::RemoteComponents;
pub(crate) use link::measure_link;
pub(crate) use observe::observe;
pub(crate) use seal::{JOIN_VERSION, TokenSecret, fresh_nonce};
pub(crate) use shard_session::PeerShardTransport;

/// The service, which compresses what it sends to those who understand it.
pub(crate) fn service(backend: Backend) -> PeerServiceServer<PeerApi> {
    PeerServiceServer::new(PeerApi(backend)).send_compressed(CompressionEncoding::Zstd)
}

/// The server side of the peer service.
#[derive(Clone)]
pub(crate) struct PeerApi(pub(crate) Backend);

#[tonic::async_trait]
impl PeerService for PeerApi {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let answer = join::join(&self.0, request.into_inner()).await;
        answer.map(Response::new).map_err(status)
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        heartbeat::heartbeat(&self.0, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn stand_for_election(
        &self,
        request: Request<StandForElectionRequest>,
    ) -> Result<Response<StandForElectionResponse>, Status> {
        let answer = stand::stand(&self.0, request.into_inner()).await;
        answer.map(Response::new).map_err(status)
    }

    async fn observe(&self, request: Request<ObserveRequest>) -> Result<Response<ObserveResponse>, Status> {
        Ok(Response::new(observe(&self.0, request.get_ref()).await))
    }

    async fn measure_link(
        &self,
        request: Request<MeasureLinkRequest>,
    ) -> Result<Response<MeasureLinkResponse>, Status> {
        measure_link(&self.0, request.into_inner())
            .await
            .map(Response::new)
            .map_err(status)
    }

    type OpenShardSessionStream =
        Pin<Box<dyn Stream<Item = Result<OpenShardSessionResponse, Status>> + Send>>;

    async fn open_shard_session(
        &self,
        request: Request<Streaming<OpenShardSessionRequest>>,
    ) -> Result<Response<Self::OpenShardSessionStream>, Status> {
        let accepted = shard_session::accept(&self.0, request.into_inner()).await;
        accepted.map(Response::new)
    }

    type ReadChangeLogStream = Pin<Box<dyn Stream<Item = Result<ReadChangeLogResponse, Status>> + Send>>;

    async fn read_change_log(
        &self,
        request: Request<Streaming<ReadChangeLogRequest>>,
    ) -> Result<Response<Self::ReadChangeLogStream>, Status> {
        change_log::read(&self.0, request).await
    }
}
