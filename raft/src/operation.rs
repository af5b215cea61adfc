//! Runs leader-only operations (proposals, read index, membership changes), forwarding them to the leader if necessary.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use oms_proto::raft as pb;
use openraft::error::{CheckIsLeaderError, ClientWriteError, RaftError as OpenraftError};
use openraft::{ChangeMembers, LogIdOptionExt, ServerState};
use tokio::sync::RwLock;
use tokio::time::Instant;

use crate::codec;
use crate::config::{NodeInfo, RaftConfig};
use crate::error::{RaftError, RaftResult};
use crate::network::{CallError, PeerMethod, Peers};
use crate::storage::LastIndex;
use crate::types::{Command, Raft};

/// How often an operation may be handed on: once to the node taken for the leader, and a few times more
/// while leadership moves.
const MAX_HOPS: u32 = 3;

/// A committed and applied command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedCommand {
    /// The command's index in the log.
    pub index: u64,
    /// The state machine's reply.
    pub reply: Vec<u8>,
}

/// An operation that only the leader can perform.
#[derive(Clone)]
pub(crate) enum LeaderOperation {
    Propose(Vec<u8>),
    ReadIndex,
    AddLearner { id: u64, node: NodeInfo, blocking: bool },
    SetMember { id: u64, node: NodeInfo },
    ChangeVoters { voters: BTreeSet<u64>, retain: bool },
    RemoveLearner(u64),
}

/// The outcome of an operation on the node that attempted it.
enum AttemptOutcome {
    Done(AppliedCommand),
    /// Nothing was done: this node is not the leader. The leader, as far as it knows.
    NotLeader(Option<(u64, NodeInfo)>),
    Failed(RaftError),
}

/// Runs leader-only operations: locally if this node is the leader, otherwise by forwarding them.
pub(crate) struct OperationSubmitter {
    raft: Raft,
    peers: Arc<Peers>,
    last_index: LastIndex,
    config: RaftConfig,
    /// Held by every operation that this node carries out as the leader; closed while it hands over.
    gate: Arc<RwLock<()>>,
}

impl OperationSubmitter {
    pub(crate) fn new(raft: Raft, peers: Arc<Peers>, last_index: LastIndex, config: RaftConfig) -> Self {
        Self {
            raft,
            peers,
            last_index,
            config,
            gate: Arc::default(),
        }
    }

    /// The lock that closes this leader to operations; see [`crate::HandoverGuard`].
    pub(crate) fn gate(&self) -> Arc<RwLock<()>> {
        Arc::clone(&self.gate)
    }

    /// Does an operation wherever the leader is, waiting for one until the deadline.
    ///
    /// The operation is tried again only while it is certain that nothing was proposed. For a read index the returned
    /// reply is empty.
    pub(crate) async fn submit(
        &self,
        operation: LeaderOperation,
        timeout: Duration,
    ) -> RaftResult<AppliedCommand> {
        self.check_size(&operation)?;
        let deadline = Instant::now() + timeout;
        let mut metrics = self.raft.metrics();
        loop {
            metrics.mark_unchanged();
            let quorum_missing = match self.attempt(&operation, 0, deadline).await {
                AttemptOutcome::Done(applied) => return Ok(applied),
                AttemptOutcome::Failed(RaftError::NoQuorum) => true,
                AttemptOutcome::Failed(error) => return Err(error),
                AttemptOutcome::NotLeader(_) => false,
            };
            // Woken by any change; the pause covers changes on other nodes that this one cannot see.
            let pause = self
                .config
                .timings
                .heartbeat
                .min(deadline.saturating_duration_since(Instant::now()));
            if quorum_missing {
                // The attempt itself has changed the metrics, so waiting for them would spin.
                tokio::time::sleep(pause).await;
            } else if let Ok(Err(_)) = tokio::time::timeout(pause, metrics.changed()).await {
                return Err(RaftError::Stopped("it was shut down".to_owned()));
            }
            // Not tried once more at the very end: a proposal cut off at once would leave its outcome open.
            if Instant::now() >= deadline {
                return Err(if quorum_missing {
                    RaftError::NoQuorum
                } else {
                    RaftError::NoLeader {
                        waited_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
                    }
                });
            }
        }
    }

    /// Answers an operation that another node handed over.
    pub(crate) async fn answer(&self, request: pb::ForwardRequest, timeout: Duration) -> pb::ForwardReply {
        let hops = request.hops;
        let deadline = Instant::now() + timeout;
        let outcome = match LeaderOperation::from_wire(request) {
            Err(what) => forward_error(pb::forward_error::Kind::Refused, what),
            Ok(operation) => match self.check_size(&operation) {
                Err(error) => failure_to_wire(&error),
                Ok(()) => match self.attempt(&operation, hops, deadline).await {
                    AttemptOutcome::Done(applied) if matches!(operation, LeaderOperation::ReadIndex) => {
                        pb::forward_reply::Outcome::ReadIndex(applied.index)
                    }
                    AttemptOutcome::Done(AppliedCommand { index, reply }) => {
                        pb::forward_reply::Outcome::Applied(pb::Applied {
                            index,
                            reply: reply.into(),
                        })
                    }
                    AttemptOutcome::NotLeader(_) => {
                        forward_error(pb::forward_error::Kind::NotLeader, "not the leader".to_owned())
                    }
                    AttemptOutcome::Failed(error) => failure_to_wire(&error),
                },
            },
        };
        pb::ForwardReply {
            outcome: Some(outcome),
        }
    }

    fn check_size(&self, operation: &LeaderOperation) -> RaftResult<()> {
        match operation {
            LeaderOperation::Propose(command) if command.len() > self.config.max_command_bytes => {
                Err(RaftError::TooLarge {
                    size: command.len(),
                    limit: self.config.max_command_bytes,
                })
            }
            _ => Ok(()),
        }
    }

    async fn attempt(&self, operation: &LeaderOperation, hops: u32, deadline: Instant) -> AttemptOutcome {
        match self.attempt_locally(operation, deadline).await {
            AttemptOutcome::NotLeader(Some((leader, node)))
                if leader != self.config.node_id && hops < MAX_HOPS =>
            {
                self.forward(operation, leader, &node, hops + 1, deadline).await
            }
            other => other,
        }
    }

    /// Tries the operation on this node alone.
    async fn attempt_locally(&self, operation: &LeaderOperation, deadline: Instant) -> AttemptOutcome {
        // Whatever is said before anything is handed in is certain.
        {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow();
            if let Err(fatal) = &metrics.running_state {
                return AttemptOutcome::Failed(RaftError::Stopped(fatal.to_string()));
            }
            if metrics.state != ServerState::Leader {
                let known = metrics.current_leader.and_then(|leader| {
                    let node = metrics.membership_config.membership().get_node(&leader)?;
                    Some((leader, node.clone()))
                });
                return AttemptOutcome::NotLeader(known);
            }
        }
        // A leader that is about to hand over accepts nothing; soon there is a new leader, or it resumes.
        let Ok(_open) = self.gate.try_read() else {
            return AttemptOutcome::NotLeader(None);
        };
        let attempt = async {
            match operation.clone() {
                LeaderOperation::Propose(command) => {
                    from_write(self.raft.client_write(Command(command)).await)
                }
                LeaderOperation::ReadIndex => from_read(self.raft.get_read_log_id().await, &self.last_index),
                LeaderOperation::AddLearner { id, node, blocking } => {
                    from_write(self.raft.add_learner(id, node, blocking).await)
                }
                LeaderOperation::SetMember { id, node } => {
                    let change = ChangeMembers::SetNodes([(id, node)].into());
                    from_write(self.raft.change_membership(change, true).await)
                }
                LeaderOperation::ChangeVoters { voters, retain } => {
                    from_write(self.raft.change_membership(voters, retain).await)
                }
                LeaderOperation::RemoveLearner(id) => {
                    let change = ChangeMembers::RemoveNodes([id].into());
                    from_write(self.raft.change_membership(change, false).await)
                }
            }
        };
        match tokio::time::timeout_at(deadline, attempt).await {
            Ok(attempt) => attempt,
            Err(_) if matches!(operation, LeaderOperation::ReadIndex) => {
                AttemptOutcome::Failed(RaftError::NoQuorum)
            }
            Err(_) => AttemptOutcome::Failed(RaftError::Indeterminate(
                "no majority confirmed it in time".to_owned(),
            )),
        }
    }

    async fn forward(
        &self,
        operation: &LeaderOperation,
        leader: u64,
        node: &NodeInfo,
        hops: u32,
        deadline: Instant,
    ) -> AttemptOutcome {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let request = operation.to_wire(hops);
        match self
            .peers
            .call::<_, pb::ForwardReply>(leader, node, PeerMethod::Forward, &request, remaining)
            .await
        {
            Ok(reply) => from_wire(reply),
            // A read may be asked again whatever happened to the question.
            Err(CallError::NotSent(_)) => AttemptOutcome::NotLeader(None),
            Err(CallError::Lost(_)) if matches!(operation, LeaderOperation::ReadIndex) => {
                AttemptOutcome::NotLeader(None)
            }
            Err(CallError::Lost(what)) => AttemptOutcome::Failed(RaftError::Indeterminate(what)),
            Err(CallError::Refused(what)) => AttemptOutcome::Failed(RaftError::WrongPeer(what)),
        }
    }
}

type WriteResult = Result<
    openraft::raft::ClientWriteResponse<crate::types::TypeConfig>,
    OpenraftError<u64, ClientWriteError<u64, NodeInfo>>,
>;

fn from_write(result: WriteResult) -> AttemptOutcome {
    match result {
        Ok(response) => AttemptOutcome::Done(AppliedCommand {
            index: response.log_id.index,
            reply: response.data.0,
        }),
        Err(OpenraftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
            AttemptOutcome::NotLeader(to.leader_id.zip(to.leader_node))
        }
        Err(OpenraftError::APIError(ClientWriteError::ChangeMembershipError(error))) => {
            AttemptOutcome::Failed(RaftError::Membership(error.to_string()))
        }
        // Whatever was handed in may already be in the log; only a node that never took it in knows better.
        Err(OpenraftError::Fatal(fatal)) => AttemptOutcome::Failed(RaftError::Indeterminate(format!(
            "consensus stopped on the node that proposed it: {fatal}"
        ))),
    }
}

type ReadResult = Result<
    (Option<crate::types::LogId>, Option<crate::types::LogId>),
    OpenraftError<u64, CheckIsLeaderError<u64, NodeInfo>>,
>;

/// The outcome of a read index request: the index that a linearizable read must wait for.
///
/// openraft answers with the last index it knows to be committed. A leader that was restarted and leads
/// its old term again may not know yet how far that was; the end of its log is never too early.
fn from_read(result: ReadResult, last_index: &LastIndex) -> AttemptOutcome {
    match result {
        Ok((read, _)) => {
            let index = read.index().unwrap_or(0).max(last_index.get());
            AttemptOutcome::Done(AppliedCommand {
                index,
                reply: Vec::new(),
            })
        }
        Err(OpenraftError::APIError(CheckIsLeaderError::ForwardToLeader(to))) => {
            AttemptOutcome::NotLeader(to.leader_id.zip(to.leader_node))
        }
        Err(OpenraftError::APIError(CheckIsLeaderError::QuorumNotEnough(_))) => {
            AttemptOutcome::Failed(RaftError::NoQuorum)
        }
        Err(OpenraftError::Fatal(fatal)) => AttemptOutcome::Failed(RaftError::Stopped(fatal.to_string())),
    }
}

impl LeaderOperation {
    fn to_wire(&self, hops: u32) -> pb::ForwardRequest {
        use pb::forward_request::Operation as Wire;
        let operation = match self {
            Self::Propose(command) => Wire::Propose(command.clone().into()),
            Self::ReadIndex => Wire::ReadIndex(pb::Blank {}),
            Self::AddLearner { id, node, blocking } => Wire::AddLearner(pb::AddLearner {
                member: Some(codec::member_to(*id, node)),
                blocking: *blocking,
            }),
            Self::SetMember { id, node } => Wire::SetMember(codec::member_to(*id, node)),
            Self::ChangeVoters { voters, retain } => Wire::ChangeVoters(pb::ChangeVoters {
                voters: voters.iter().copied().collect(),
                retain: *retain,
            }),
            Self::RemoveLearner(id) => Wire::RemoveLearner(*id),
        };
        pb::ForwardRequest {
            hops,
            operation: Some(operation),
        }
    }

    fn from_wire(request: pb::ForwardRequest) -> Result<Self, codec::DecodeError> {
        use pb::forward_request::Operation as Wire;
        Ok(match codec::required(request.operation, "operation")? {
            Wire::Propose(command) => Self::Propose(command.into()),
            Wire::ReadIndex(_) => Self::ReadIndex,
            Wire::AddLearner(add) => {
                let (id, node) = codec::member_from(codec::required(add.member, "member")?);
                Self::AddLearner {
                    id,
                    node,
                    blocking: add.blocking,
                }
            }
            Wire::SetMember(member) => {
                let (id, node) = codec::member_from(member);
                Self::SetMember { id, node }
            }
            Wire::ChangeVoters(change) => Self::ChangeVoters {
                voters: change.voters.into_iter().collect(),
                retain: change.retain,
            },
            Wire::RemoveLearner(id) => Self::RemoveLearner(id),
        })
    }
}

fn forward_error(kind: pb::forward_error::Kind, message: String) -> pb::forward_reply::Outcome {
    pb::forward_reply::Outcome::Error(pb::ForwardError {
        kind: kind.into(),
        message,
    })
}

fn failure_to_wire(error: &RaftError) -> pb::forward_reply::Outcome {
    use pb::forward_error::Kind;
    let (kind, message) = match error {
        RaftError::Membership(what) => (Kind::Refused, what.clone()),
        RaftError::NoQuorum => (Kind::NoQuorum, error.to_string()),
        RaftError::TooLarge { .. } | RaftError::TooLargeForLeader(_) => (Kind::TooLarge, error.to_string()),
        RaftError::Indeterminate(what) => (Kind::Indeterminate, what.clone()),
        // Everything else says that nothing was proposed here.
        other => (Kind::NotLeader, other.to_string()),
    };
    forward_error(kind, message)
}

fn from_wire(reply: pb::ForwardReply) -> AttemptOutcome {
    use pb::forward_error::Kind;
    let error = match reply.outcome {
        Some(pb::forward_reply::Outcome::Applied(applied)) => {
            return AttemptOutcome::Done(AppliedCommand {
                index: applied.index,
                reply: applied.reply.into(),
            });
        }
        Some(pb::forward_reply::Outcome::ReadIndex(index)) => {
            return AttemptOutcome::Done(AppliedCommand {
                index,
                reply: Vec::new(),
            });
        }
        Some(pb::forward_reply::Outcome::Error(error)) => error,
        None => {
            return AttemptOutcome::Failed(RaftError::Indeterminate(
                "the leader's answer is empty".to_owned(),
            ));
        }
    };
    match error.kind() {
        Kind::NotLeader => AttemptOutcome::NotLeader(None),
        Kind::Refused => AttemptOutcome::Failed(RaftError::Membership(error.message)),
        Kind::NoQuorum => AttemptOutcome::Failed(RaftError::NoQuorum),
        Kind::TooLarge => AttemptOutcome::Failed(RaftError::TooLargeForLeader(error.message)),
        Kind::Indeterminate | Kind::Unspecified => {
            AttemptOutcome::Failed(RaftError::Indeterminate(error.message))
        }
    }
}
