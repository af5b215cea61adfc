//! Implements openraft's network traits on top of [`Peers`].

#![expect(clippy::result_large_err, reason = "the error is openraft's")]

use std::sync::Arc;
use std::time::Duration;

use oms_proto::raft as pb;
use oms_proto::raft::append_reply::Outcome as Appended;
use openraft::error::{
    InstallSnapshotError, NetworkError, RPCError, RaftError as OpenraftError, RemoteError, SnapshotMismatch,
    Unreachable,
};
use openraft::network::{RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{AnyError, SnapshotSegmentId};
use prost::Message as _;
use tokio::time::timeout;

use super::peers::{CallError, PeerMethod, Peers};
use super::transfer::AppendTransfer;
use crate::codec;
use crate::config::{NodeInfo, RaftConfig};
use crate::types::TypeConfig;

type RpcResult<T, E = OpenraftError<u64>> = Result<T, RPCError<u64, NodeInfo, E>>;

/// How long a call without an answer takes at least. Whoever answers at once with the end of the connection, such as a
/// program that has the address by now, would else be called without a pause.
const MIN_FAILED_CALL_TIME: Duration = Duration::from_millis(20);

/// Makes a [`PeerNetwork`] per target.
pub(crate) struct NetworkFactory(pub(crate) Arc<Peers>);

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, node: &NodeInfo) -> PeerNetwork {
        PeerNetwork {
            peers: Arc::clone(&self.0),
            target,
            node: node.clone(),
            transfer: None,
        }
    }
}

/// The Raft RPC client for one target node.
pub(crate) struct PeerNetwork {
    peers: Arc<Peers>,
    target: u64,
    node: NodeInfo,
    transfer: Option<AppendTransfer>,
}

impl PeerNetwork {
    async fn call<Q: prost::Message, A: prost::Message + Default, E: std::error::Error>(
        &self,
        method: PeerMethod,
        request: &Q,
        option: &RPCOption,
    ) -> RpcResult<A, E> {
        let outcome = self
            .peers
            .call(self.target, &self.node, method, request, option.hard_ttl())
            .await;
        for_openraft(outcome).await
    }

    /// Sends the log's first entry alone, which is the first membership and small. openraft takes no report of progress that
    /// names no entry, so an [`AppendTransfer`] cannot begin before it.
    async fn append_first(&self, mut request: pb::AppendRequest, option: &RPCOption) -> RpcResult<Appended> {
        request.entries.truncate(1);
        let matched = request.entries.first().and_then(|entry| entry.log_id);
        Ok(
            match outcome(self.call(PeerMethod::Append, &request, option).await?)? {
                Appended::Success(_) => Appended::Partial(pb::PartialSuccess { matched }),
                other => other,
            },
        )
    }

    /// Sends entries that may not arrive within openraft's deadline, which is the heartbeat interval whatever their size.
    ///
    /// The entries travel in an [`AppendTransfer`]. Until it is over, each call is a heartbeat that reports no
    /// progress, and openraft calls again. openraft takes an answer as proof that the follower followed when the call
    /// began, so what a transfer has stored is confirmed by a heartbeat after its last entry.
    async fn append_large(&mut self, request: pb::AppendRequest, option: &RPCOption) -> RpcResult<Appended> {
        let mut heartbeat = pb::AppendRequest {
            ballot: request.ballot,
            previous: request.previous,
            entries: Vec::new(),
            committed: request.committed,
        };
        self.transfer.take_if(|transfer| !transfer.begins(&request));
        let transfer = self.transfer.get_or_insert_with(|| {
            AppendTransfer::start(Arc::clone(&self.peers), self.target, self.node.clone(), request)
        });
        // The wait also keeps heartbeats on a fast link from following each other without a pause.
        if let Ok(answer) = timeout(option.hard_ttl() / 16, transfer.stored()).await {
            match answer {
                Ok(true) => heartbeat.previous = transfer.last(),
                // The heartbeat is refused, too, if the reason still holds.
                Ok(false) => self.transfer = None,
                Err(error) => {
                    self.transfer = None;
                    return for_openraft(Err(error)).await;
                }
            }
        }
        let matched = heartbeat.previous;
        let answer = self
            .call(PeerMethod::Append, &heartbeat, option)
            .await
            .and_then(outcome);
        match answer {
            Ok(Appended::Success(_)) => Ok(Appended::Partial(pb::PartialSuccess { matched })),
            // The link may be only slow.
            late @ Err(RPCError::Network(_)) => late,
            refusal => {
                self.transfer = None;
                refusal
            }
        }
    }
}

async fn for_openraft<A, E: std::error::Error>(outcome: Result<A, CallError>) -> RpcResult<A, E> {
    match outcome {
        Ok(answer) => Ok(answer),
        // openraft waits before it tries an unreachable node again.
        Err(error @ (CallError::NotSent(_) | CallError::Refused(_))) => {
            Err(RPCError::Unreachable(Unreachable::new(&error)))
        }
        // After this it does not, as long as there are entries to send.
        Err(error @ CallError::Lost(_)) => {
            tokio::time::sleep(MIN_FAILED_CALL_TIME).await;
            Err(RPCError::Network(NetworkError::new(&error)))
        }
    }
}

fn outcome(reply: pb::AppendReply) -> RpcResult<Appended> {
    reply.outcome.ok_or_else(|| malformed("no outcome"))
}

fn malformed<E: std::error::Error>(what: &str) -> RPCError<u64, NodeInfo, E> {
    RPCError::Network(NetworkError::from(AnyError::error(format!(
        "malformed answer: {what}"
    ))))
}

impl RaftNetwork<TypeConfig> for PeerNetwork {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<u64>> {
        let request = pb::AppendRequest {
            ballot: Some(codec::vote_to(&rpc.vote)),
            previous: rpc.prev_log_id.as_ref().map(codec::log_id_to),
            entries: rpc.entries.iter().map(codec::entry_to).collect(),
            committed: rpc.leader_commit.as_ref().map(codec::log_id_to),
        };
        let appended = match request.encoded_len() > RaftConfig::SMALL_BYTES {
            true if request.previous.is_none() => self.append_first(request, &option).await?,
            true => self.append_large(request, &option).await?,
            false => outcome(self.call(PeerMethod::Append, &request, &option).await?)?,
        };
        Ok(match appended {
            Appended::Success(_) => AppendEntriesResponse::Success,
            Appended::Partial(partial) => {
                AppendEntriesResponse::PartialSuccess(partial.matched.as_ref().map(codec::log_id_from))
            }
            Appended::Conflict(_) => AppendEntriesResponse::Conflict,
            Appended::Higher(ballot) => AppendEntriesResponse::HigherVote(codec::vote_from(&ballot)),
        })
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<u64>, OpenraftError<u64, InstallSnapshotError>> {
        let request = pb::SnapshotChunk {
            ballot: Some(codec::vote_to(&rpc.vote)),
            meta: Some(codec::snapshot_meta_to(&rpc.meta)),
            offset: rpc.offset,
            data: rpc.data.into(),
            done: rpc.done,
        };
        let reply: pb::SnapshotReply = self.call(PeerMethod::InstallSnapshot, &request, &option).await?;
        use pb::snapshot_reply::Outcome;
        match reply.outcome {
            Some(Outcome::Ballot(ballot)) => Ok(InstallSnapshotResponse {
                vote: codec::vote_from(&ballot),
            }),
            Some(Outcome::Mismatch(mismatch)) => {
                let mismatch = SnapshotMismatch {
                    expect: SnapshotSegmentId {
                        id: mismatch.expected_id,
                        offset: mismatch.expected_offset,
                    },
                    got: SnapshotSegmentId {
                        id: mismatch.got_id,
                        offset: mismatch.got_offset,
                    },
                };
                let error = OpenraftError::APIError(InstallSnapshotError::SnapshotMismatch(mismatch));
                Err(RPCError::RemoteError(RemoteError::new(self.target, error)))
            }
            None => Err(malformed("no outcome")),
        }
    }

    async fn vote(&mut self, rpc: VoteRequest<u64>, option: RPCOption) -> RpcResult<VoteResponse<u64>> {
        let request = pb::VoteRequest {
            ballot: Some(codec::vote_to(&rpc.vote)),
            last: rpc.last_log_id.as_ref().map(codec::log_id_to),
        };
        let reply: pb::VoteReply = self.call(PeerMethod::Vote, &request, &option).await?;
        let ballot = reply.ballot.ok_or_else(|| malformed("no ballot"))?;
        Ok(VoteResponse {
            vote: codec::vote_from(&ballot),
            vote_granted: reply.granted,
            last_log_id: reply.last.as_ref().map(codec::log_id_from),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::super::connect::TcpConnect;
    use super::*;
    use openraft::error::RPCError;
    use tokio::net::TcpListener;
    use tokio::time::Instant;

    fn node(address: &str) -> NodeInfo {
        NodeInfo {
            address: address.to_owned(),
            ..Default::default()
        }
    }

    /// Calls to a peer that closes every connection at once are paced.
    #[tokio::test]
    async fn who_ends_every_connection_is_not_called_without_a_pause() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let closing = tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                drop(connection);
            }
        });
        let config = RaftConfig::new("c", 1, node("127.0.0.1:1"));
        let peers = Arc::new(Peers::new(config, Arc::new(TcpConnect)));
        let mut network = NetworkFactory(peers).new_client(2, &node(&address)).await;
        for _ in 0..3 {
            let request = VoteRequest::new(openraft::Vote::new(1, 1), None);
            let begun = Instant::now();
            let answer = network
                .vote(request, RPCOption::new(Duration::from_secs(60)))
                .await;
            match answer.unwrap_err() {
                RPCError::Network(_) => assert!(begun.elapsed() >= MIN_FAILED_CALL_TIME),
                // This it does not repeat at once by itself.
                RPCError::Unreachable(_) => {}
                other => panic!("{other}"),
            }
        }
        closing.abort();
    }
}
