//! The server on the node's port, with all its gRPC services and HTTP routes.

use std::{convert::Infallible, time::Duration};

use futures::Stream;
use oms_proto::DESCRIPTORS;
use oms_raft::RaftHandle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::{service::Routes, transport::Server};

use super::readiness;
use crate::{
    api::{self, Backend},
    cluster::peer,
    http,
    metadata::MetaStateMachine,
    security::trust::{AcceptedConnection, AccessGate},
};

/// How long a connection may be idle before it is pinged, and how long the answer may take.
const KEEPALIVE: Duration = Duration::from_secs(20);

/// Serves until cancelled.
pub(crate) fn serve(
    connections: impl Stream<Item = Result<AcceptedConnection, Infallible>> + Send + 'static,
    gate: AccessGate,
    backend: Backend,
    raft: &RaftHandle<MetaStateMachine>,
    cancel: CancellationToken,
) -> JoinHandle<Result<(), tonic::transport::Error>> {
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1();
    let api = api::services(&backend);
    let mut routes = Routes::from(
        api.clone()
            .merge(http::routes(&backend, api))
            .fallback(http::unknown),
    )
    .add_service(readiness::service(backend.metadata.clone()))
    .add_service(raft.service())
    .add_service(peer::service(backend.clone()));
    match reflection {
        Ok(service) => routes = routes.add_service(service),
        Err(error) => tracing::error!("reflection is not served: {error}"),
    }
    let routes = routes
        .into_axum_router()
        .layer(axum::middleware::from_fn_with_state(
            backend,
            http::admit_browsers,
        ));
    let router = Server::builder()
        .accept_http1(true)
        // Notices readers of change logs that are gone without a word: they hold back retention.
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .layer(gate)
        .add_routes(Routes::from(routes));
    tokio::spawn(async move {
        router
            .serve_with_incoming_shutdown(connections, cancel.cancelled_owned())
            .await
    })
}
