//! Connection-level access control: the services that each kind of caller may reach.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::future::{Either, Ready, ready};
use http::{Request, Response};
use oms_core::{Failure, codes};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::body::Body;
use tower::{Layer, Service};

use super::{Caller, incoming::ConnectionOrigin};
use crate::api::status;

/// The shortest interval between two log lines about callers that cannot prove that they are nodes.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A layer that admits or rejects each call according to its kind of caller.
#[derive(Clone, Debug)]
pub(crate) struct AccessGate {
    known_clients_only: bool,
    /// Whether metrics and probes are for anyone all the same.
    open_metrics: bool,
    /// When such a caller was last logged.
    told: Arc<Mutex<Option<Instant>>>,
}

/// The audience of an RPC or HTTP route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallAudience {
    /// Calls that authenticate themselves or reveal nothing.
    Anyone,
    /// Nodes among themselves.
    Nodes,
    /// The public API.
    Clients,
    /// Metrics and probes.
    Metrics,
}

fn purpose(path: &str) -> CallAudience {
    match path {
        "/oms.peer.v1.PeerService/Join" => CallAudience::Anyone,
        "/metrics" | "/livez" | "/readyz" => CallAudience::Metrics,
        _ if path.starts_with("/grpc.health.v1.Health/") => CallAudience::Anyone,
        _ if path.starts_with("/oms.peer.") || path.starts_with("/oms.raft.") => CallAudience::Nodes,
        _ => CallAudience::Clients,
    }
}

impl AccessGate {
    /// `known_clients_only`: whether clients on other machines need credentials.
    pub(crate) fn new(known_clients_only: bool) -> Self {
        Self {
            known_clients_only,
            open_metrics: false,
            told: Arc::default(),
        }
    }

    /// Opens metrics and probes to anyone if `open_metrics`.
    pub(crate) fn with_open_metrics(self, open_metrics: bool) -> Self {
        Self { open_metrics, ..self }
    }

    /// Says in the log who wanted to be a node: its own log may not know why it is left alone.
    fn log_unproven_node(&self, path: &str, opened: Option<&ConnectionOrigin>) {
        let Some(from) = opened
            .and_then(|o| o.from)
            .filter(|_| purpose(path) == CallAudience::Nodes)
        else {
            return;
        };
        let mut told = self.told.lock();
        if told.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *told = Some(Instant::now());
            tracing::warn!(
                "{} calls like a node and does not prove that it is one: it may belong to another cluster",
                from.ip()
            );
        }
    }

    /// # Errors
    /// `OMS-CLUSTER-0034` for who would have to be a node, `OMS-API-0011` for an unknown client.
    fn check(&self, path: &str, caller: Caller) -> Result<(), Failure> {
        match (purpose(path), caller) {
            (CallAudience::Anyone, _) | (_, Caller::Node) => Ok(()),
            (CallAudience::Nodes, _) => Err(Failure::new(
                codes::cluster::NOT_A_NODE,
                "the caller did not prove that it is a node of this cluster",
            )),
            (CallAudience::Metrics, _) if self.open_metrics => Ok(()),
            (CallAudience::Clients | CallAudience::Metrics, Caller::Unauthenticated)
            | (CallAudience::Metrics, Caller::Web)
                if self.known_clients_only =>
            {
                Err(Failure::new(
                    codes::api::UNKNOWN_CLIENT,
                    "this node answers clients on other machines only if they have credentials, and browsers only under console.certificate",
                ))
            }
            (CallAudience::Clients | CallAudience::Metrics, _) => Ok(()),
        }
    }
}

impl<S> Layer<S> for AccessGate {
    type Service = GatedService<S>;

    fn layer(&self, services: S) -> GatedService<S> {
        GatedService {
            gate: self.clone(),
            services,
        }
    }
}

/// Services wrapped by an [`AccessGate`].
#[derive(Clone, Debug)]
pub(crate) struct GatedService<S> {
    gate: AccessGate,
    services: S,
}

impl<S> Service<Request<Body>> for GatedService<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<Ready<Result<S::Response, S::Error>>, S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.services.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let opened = request.extensions().get::<ConnectionOrigin>();
        let caller = opened.map_or(Caller::Unauthenticated, |o| o.by);
        let path = request.uri().path();
        match self.gate.check(path, caller) {
            Ok(()) => Either::Right(self.services.call(request)),
            Err(failure) => {
                self.gate.log_unproven_node(path, opened);
                let response = match crate::http::is_grpc(request.headers()) {
                    true => status(failure).into_http(),
                    false => crate::http::refusal(&failure).map(Body::new),
                };
                Either::Left(ready(Ok(response)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOIN: &str = "/oms.peer.v1.PeerService/Join";
    const BEAT: &str = "/oms.peer.v1.PeerService/Heartbeat";
    const VOTE: &str = "/oms.raft.v1.RaftService/Vote";
    const LIST: &str = "/oms.v1.ProjectService/ListProjects";
    const HEALTH: &str = "/grpc.health.v1.Health/Check";

    fn allowed(known_clients_only: bool, caller: Caller) -> Vec<&'static str> {
        let gate = AccessGate::new(known_clients_only);
        let all = [JOIN, BEAT, VOTE, LIST, HEALTH];
        all.into_iter()
            .filter(|path| gate.check(path, caller).is_ok())
            .collect()
    }

    #[test]
    fn everybody_gets_what_is_theirs() {
        for known in [true, false] {
            assert_eq!(allowed(known, Caller::Node), [JOIN, BEAT, VOTE, LIST, HEALTH]);
            assert_eq!(allowed(known, Caller::Client), [JOIN, LIST, HEALTH]);
            assert_eq!(allowed(known, Caller::Local), [JOIN, LIST, HEALTH]);
            assert_eq!(allowed(known, Caller::Web), [JOIN, LIST, HEALTH]);
        }
        assert_eq!(allowed(true, Caller::Unauthenticated), [JOIN, HEALTH]);
        assert_eq!(allowed(false, Caller::Unauthenticated), [JOIN, LIST, HEALTH]);
    }

    #[test]
    fn other_machines_get_metrics_only_if_told() {
        let (closed, open) = (
            AccessGate::new(true),
            AccessGate::new(true).with_open_metrics(true),
        );
        assert!(
            closed.check("/metrics", Caller::Local).is_ok()
                && closed.check("/metrics", Caller::Unauthenticated).is_err()
        );
        assert!(
            open.check("/readyz", Caller::Unauthenticated).is_ok()
                && open.check("/api/v2", Caller::Unauthenticated).is_err()
        );
    }

    #[test]
    fn every_service_between_nodes_is_one() {
        let files = <prost_types::FileDescriptorSet as prost::Message>::decode(oms_proto::DESCRIPTORS);
        for file in files.unwrap().file {
            for service in &file.service {
                let path = format!("/{}.{}/X", file.package(), service.name());
                let between =
                    file.package().starts_with("oms.peer") || file.package().starts_with("oms.raft");
                let expected = if between {
                    CallAudience::Nodes
                } else {
                    CallAudience::Clients
                };
                assert_eq!(purpose(&path), expected, "{path}");
            }
        }
    }
}
