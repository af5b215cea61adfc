//! Carries sessions between coordinators and shards over gRPC streams.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use oms_actors::ShardTransport;
use oms_core::{ComponentId, Epoch, Failure, ShardSession, codes};
use oms_proto::peer::{
    OpenShardSessionRequest, OpenShardSessionResponse, peer_service_client::PeerServiceClient,
};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{PeerApi, PeerChannels, PeerService};
use crate::{
    api::{Backend, status},
    metadata::Metadata,
};

/// Each end sends something at least this often.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A session whose other end is silent for so long is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Messages that wait for the connection.
const QUEUE_CAPACITY: usize = 2;

fn unavailable(detail: impl Into<String>) -> Failure {
    Failure::new(codes::cluster::SHARD_UNAVAILABLE, detail)
}

/// The coordinator's transport to shards on other nodes.
pub(crate) struct PeerShardTransport {
    pub(crate) metadata: Metadata,
    pub(crate) peers: Arc<PeerChannels>,
    pub(crate) cluster_id: String,
}

#[async_trait]
impl ShardTransport for PeerShardTransport {
    async fn open(&self, node: u64, id: &ComponentId, epoch: Epoch) -> Result<ShardSession, Failure> {
        let state = self.metadata.state().ok();
        let address = state.and_then(|state| state.node(node).map(|record| record.address.clone()));
        let address = address.ok_or_else(|| unavailable("the node's address is not known"))?;
        let channel = self
            .peers
            .dedicated(&address)
            .map_err(|f| unavailable(f.detail()))?;
        let first = OpenShardSessionRequest {
            cluster_id: self.cluster_id.clone(),
            component: id.to_string(),
            epoch: epoch.0,
            payload: Bytes::new(),
        };
        let (outgoing, payloads) = mpsc::channel(QUEUE_CAPACITY);
        let requests = futures::stream::iter([first]).chain(ReceiverStream::new(payloads).map(request));
        let mut client = PeerServiceClient::new(channel);
        let responses = timeout(IDLE_TIMEOUT, client.open_shard_session(requests))
            .await
            .map_err(|_| unavailable("the node does not answer"))?
            .map_err(|refusal| unavailable(refusal.message()))?
            .into_inner();
        let (coordinator, relayed) = ShardSession::pair();
        tokio::spawn(relay(
            relayed,
            responses,
            |response: OpenShardSessionResponse| response.payload,
            outgoing,
        ));
        Ok(coordinator)
    }
}

fn request(payload: Bytes) -> OpenShardSessionRequest {
    OpenShardSessionRequest {
        payload,
        ..OpenShardSessionRequest::default()
    }
}

/// The shard's side.
pub(super) async fn accept(
    backend: &Backend,
    mut requests: Streaming<OpenShardSessionRequest>,
) -> Result<<PeerApi as PeerService>::OpenShardSessionStream, Status> {
    let invalid = |message: &str| status(Failure::new(codes::api::INVALID_ARGUMENT, message));
    let Ok(Some(Ok(first))) = timeout(IDLE_TIMEOUT, requests.next()).await else {
        return Err(invalid("no message opens the session"));
    };
    if first.cluster_id != backend.cluster_id {
        let detail = "the coordinator belongs to another cluster";
        return Err(status(Failure::new(codes::cluster::WRONG_CLUSTER, detail)));
    }
    let Ok(id) = first.component.parse::<ComponentId>() else {
        return Err(invalid("the first message names no component"));
    };
    let session = backend
        .shards
        .accept(&id, Epoch(first.epoch))
        .await
        .map_err(status)?;
    let (outgoing, payloads) = mpsc::channel(QUEUE_CAPACITY);
    tokio::spawn(relay(
        session,
        requests,
        |request: OpenShardSessionRequest| request.payload,
        outgoing,
    ));
    let responses = ReceiverStream::new(payloads).map(|payload| OpenShardSessionResponse { payload });
    Ok(Box::pin(responses.map(Ok::<_, Status>)))
}

/// Passes messages both ways until either side ends or the other node is silent. An empty message only shows life.
async fn relay<M, S>(
    session: ShardSession,
    mut incoming: S,
    payload_of: fn(M) -> Bytes,
    outgoing: mpsc::Sender<Bytes>,
) where
    S: Stream<Item = Result<M, Status>> + Unpin,
{
    let (to_local, mut from_local) = session.into_channels();
    let sending = async {
        while let Some(payload) = timeout(KEEPALIVE_INTERVAL, from_local.recv())
            .await
            .unwrap_or(Some(Bytes::new()))
        {
            if outgoing.send(payload).await.is_err() {
                break;
            }
        }
    };
    let receiving = async {
        while let Ok(Some(Ok(message))) = timeout(IDLE_TIMEOUT, incoming.next()).await {
            let payload = payload_of(message);
            if !payload.is_empty() && to_local.send(payload).await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        () = sending => {}
        () = receiving => {}
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_session_with_a_silent_node_closes() {
        let (mut local, relayed) = ShardSession::pair();
        let (outgoing, mut sent) = mpsc::channel(64);
        let messages = [Bytes::new(), Bytes::from_static(b"7")].map(Ok::<_, Status>);
        let incoming = futures::stream::iter(messages).chain(futures::stream::pending());
        let begun = Instant::now();
        tokio::spawn(relay(relayed, incoming, std::convert::identity, outgoing));
        assert_eq!(local.receive::<u32>().await.unwrap(), 7);
        let closed = local.receive::<u32>().await.unwrap_err();
        assert_eq!(
            (closed.code(), begun.elapsed()),
            (codes::cluster::SHARD_UNAVAILABLE, IDLE_TIMEOUT)
        );
        assert_eq!(sent.recv().await, Some(Bytes::new()));
    }
}
