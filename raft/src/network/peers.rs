//! The gRPC client for peer nodes: request envelopes, deadlines, and classification of failures by whether the request
//! may have taken effect.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use oms_proto::raft as pb;
use oms_proto::raft::raft_service_client::RaftServiceClient;
use prost::Message;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::WIRE_VERSION;
use super::connect::PeerConnector;
use crate::codec;
use crate::config::{NodeInfo, RaftConfig, RaftTimings};

/// The RPC to call on a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerMethod {
    Append,
    Vote,
    InstallSnapshot,
    Forward,
}

/// A failed RPC, classified by whether it may have taken effect on the peer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// The request never left this node.
    #[error("not reachable: {0}")]
    NotSent(String),
    /// The request may have arrived and may have had its effect.
    #[error("no answer: {0}")]
    Lost(String),
    /// The other side is not the node or not of the cluster it was taken for, or does not know this
    /// version; nothing was done.
    #[error("refused: {0}")]
    Refused(String),
}

/// Consecutive unanswered calls after which a connection is reopened. Packets into a cut network can hold up a
/// connection for long after the cut has healed.
const MAX_MISSES: u32 = 5;

/// Identifies a connection: the member, and whether it is the one for large requests, which must not delay heartbeats.
type ConnectionId = (u64, bool);

/// Channels to other nodes, two per member.
pub(crate) struct Peers {
    config: RaftConfig,
    connect: Arc<dyn PeerConnector>,
    clients: Mutex<BTreeMap<ConnectionId, PeerConnection>>,
}

struct PeerConnection {
    node: NodeInfo,
    client: RaftServiceClient<Channel>,
    /// Calls without an answer since the last one with.
    misses: u32,
}

impl Peers {
    pub(crate) fn new(config: RaftConfig, connect: Arc<dyn PeerConnector>) -> Self {
        Self {
            config,
            connect,
            clients: Mutex::new(BTreeMap::new()),
        }
    }

    pub(super) fn timings(&self) -> &RaftTimings {
        &self.config.timings
    }

    fn client(&self, id: ConnectionId, node: &NodeInfo) -> Result<RaftServiceClient<Channel>, CallError> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(line) = clients.get(&id)
            && line.node == *node
            && line.misses < MAX_MISSES
        {
            return Ok(line.client.clone());
        }
        let channel = self.connect.channel(node).map_err(CallError::NotSent)?;
        let limit = self.config.max_message_bytes();
        let client = RaftServiceClient::new(channel)
            .max_decoding_message_size(limit)
            .max_encoding_message_size(limit);
        let line = PeerConnection {
            node: node.clone(),
            client: client.clone(),
            misses: 0,
        };
        clients.insert(id, line);
        Ok(client)
    }

    fn record_outcome(&self, id: ConnectionId, answered: bool) {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(line) = clients.get_mut(&id) else { return };
        line.misses = match answered {
            true => 0,
            false => line.misses.saturating_add(1),
        };
        // Large requests are too rare and wait too long to count their misses.
        let (member, large) = id;
        if !answered && (large || line.misses >= MAX_MISSES) {
            clients.remove(&(member, true));
        }
    }

    /// Drops a member's connections, so that the next call reconnects: a node that refuses one connection may accept a
    /// new one.
    fn renew(&self, id: u64) {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.retain(|(member, _), _| *member != id);
    }

    /// Calls a node and waits for its answer at most `deadline`.
    pub(crate) async fn call<Q: Message, A: Message + Default>(
        &self,
        id: u64,
        node: &NodeInfo,
        method: PeerMethod,
        request: &Q,
        deadline: Duration,
    ) -> Result<A, CallError> {
        let line = (id, request.encoded_len() > RaftConfig::SMALL_BYTES);
        let mut client = self.client(line, node)?;
        let mut envelope = tonic::Request::new(pb::PeerRequest {
            version: WIRE_VERSION,
            cluster_id: self.config.cluster_id.clone(),
            from: self.config.node_id,
            to: id,
            payload: request.encode_to_vec().into(),
        });
        envelope.set_timeout(deadline);
        let answer = async {
            match method {
                PeerMethod::Append => client.append(envelope).await,
                PeerMethod::Vote => client.vote(envelope).await,
                PeerMethod::InstallSnapshot => client.install_snapshot(envelope).await,
                PeerMethod::Forward => client.forward(envelope).await,
            }
        };
        let outcome = tokio::time::timeout(deadline, answer).await;
        self.record_outcome(line, outcome.is_ok());
        let reply = match outcome {
            Ok(Ok(reply)) => reply.into_inner(),
            Ok(Err(status)) => {
                let error = classify(&status);
                if matches!(error, CallError::Refused(_)) {
                    self.renew(id);
                }
                return Err(error);
            }
            Err(_) => {
                return Err(CallError::Lost(format!(
                    "nothing within {} ms",
                    deadline.as_millis()
                )));
            }
        };
        if reply.version != WIRE_VERSION {
            return Err(CallError::Lost(format!(
                "the answer has the unknown version {}",
                reply.version
            )));
        }
        codec::decode(&reply.payload).map_err(CallError::Lost)
    }
}

fn classify(status: &Status) -> CallError {
    let text = format!("{:?}: {}", status.code(), status.message());
    match status.code() {
        Code::FailedPrecondition
        | Code::InvalidArgument
        | Code::Unimplemented
        | Code::Unauthenticated
        | Code::PermissionDenied => CallError::Refused(text),
        _ if never_connected(status) => CallError::NotSent(text),
        _ => CallError::Lost(text),
    }
}

/// True only when the connection could not be made at all.
fn never_connected(status: &Status) -> bool {
    let mut cause: Option<&(dyn Error + 'static)> = status.source();
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}
