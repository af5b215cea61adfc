//! Sends log entries in a background task when they may take longer than a heartbeat interval to arrive.

use std::sync::Arc;

use oms_proto::raft as pb;
use prost::Message as _;
use tokio::task::JoinHandle;

use super::peers::{CallError, PeerMethod, Peers};
use crate::config::{NodeInfo, RaftTimings};

/// One replication call in a task of its own, so that it outlives openraft's deadline. Dropping it ends the call.
pub(super) struct AppendTransfer {
    ballot: Option<pb::Ballot>,
    previous: Option<pb::LogId>,
    last: Option<pb::LogId>,
    call: JoinHandle<Result<pb::AppendReply, CallError>>,
    stored: bool,
}

impl AppendTransfer {
    pub(super) fn start(peers: Arc<Peers>, target: u64, node: NodeInfo, request: pb::AppendRequest) -> Self {
        let deadline = peers.timings().operation + RaftTimings::on_slowest_link(request.encoded_len());
        Self {
            ballot: request.ballot,
            previous: request.previous,
            last: request.entries.last().and_then(|entry| entry.log_id),
            stored: false,
            call: tokio::spawn(async move {
                peers
                    .call(target, &node, PeerMethod::Append, &request, deadline)
                    .await
            }),
        }
    }

    /// Whether the transfer carries the first entries of the request. The same ballot means the same leader, whose log
    /// only grows.
    pub(super) fn begins(&self, request: &pb::AppendRequest) -> bool {
        (self.ballot, self.previous) == (request.ballot, request.previous)
            && request.entries.iter().any(|entry| entry.log_id == self.last)
    }

    /// The last entry that it carries.
    pub(super) fn last(&self) -> Option<pb::LogId> {
        self.last
    }

    /// Waits for the answer: whether the follower has stored all entries. Cancel safe. After any other answer than `true` it must
    /// not be called again.
    pub(super) async fn stored(&mut self) -> Result<bool, CallError> {
        if !self.stored {
            let ended = (&mut self.call).await;
            let reply = ended.map_err(|error| CallError::Lost(error.to_string()))??;
            self.stored = matches!(reply.outcome, Some(pb::append_reply::Outcome::Success(_)));
        }
        Ok(self.stored)
    }
}

impl Drop for AppendTransfer {
    fn drop(&mut self) {
        self.call.abort();
    }
}
