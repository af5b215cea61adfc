//! The daemon's handle to the replicated metadata, and the Raft state machine that holds it.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
    time::Duration,
};

use oms_actors::{Clock, SystemClock};
use oms_core::{ErrorCode, Failure, codes};
use oms_meta::{
    FollowerProgress, MIN_RUNNING_LEVEL, MetaCommand, MetaState, RaftMembers, adds_source_filter, command_of,
    level_of,
};
use oms_proto::{Feature, meta::Reply, v1::NodeState};
use oms_raft::{
    HandoverGuard, NodeInfo, RaftError, RaftHandle, RaftMetrics, RaftStatus, RestoreError, StateMachine,
};
use prost::Message as _;
use tokio::sync::watch;

use crate::security::access::Principal;

/// The Raft state machine of the metadata. A command copies a record only while a reader holds a view of it.
#[derive(Default)]
pub(crate) struct MetaStateMachine {
    state: Arc<MetaState>,
    /// [`MetaState::with_former_defaults`] of `state`, computed for its first reader.
    upgraded: OnceLock<Option<Arc<MetaState>>>,
}

impl StateMachine for MetaStateMachine {
    type View = Arc<MetaState>;

    fn apply(&mut self, _index: u64, command: &[u8]) -> Vec<u8> {
        self.upgraded.take();
        Arc::make_mut(&mut self.state).apply_bytes(command)
    }

    fn snapshot(&self) -> Vec<u8> {
        self.state.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.upgraded.take();
        self.state = Arc::new(MetaState::restore(snapshot).map_err(|e| RestoreError(e.to_string()))?);
        Ok(())
    }

    fn view(&self) -> Arc<MetaState> {
        let upgraded = self
            .upgraded
            .get_or_init(|| self.state.with_former_defaults().map(Arc::new));
        upgraded.as_ref().unwrap_or(&self.state).clone()
    }
}

/// Reads and changes the metadata. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Metadata {
    raft: RaftHandle<MetaStateMachine>,
    clock: Arc<dyn Clock>,
}

impl Metadata {
    pub(crate) fn new(raft: RaftHandle<MetaStateMachine>) -> Self {
        Self {
            raft,
            clock: Arc::new(SystemClock),
        }
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    /// Proposes a command; returns the version of what it wrote, once it is committed and applied.
    ///
    /// # Errors
    /// A refusal of the state machine with its own code; `OMS-API-0009` when no leader can be reached,
    /// `OMS-CLUSTER-0020` for what a node of the cluster would not understand: that never reaches the log.
    pub(crate) async fn propose(&self, body: MetaCommand) -> Result<u64, Failure> {
        if adds_source_filter(&body) {
            let checked = self.check_level(Feature::SafeDefaults.level()).await;
            checked.map_err(|failure| failure.context("a row filter without `filter_rules: oms`"))?;
        }
        self.check_level(level_to_propose(&body)).await?;
        let applied = self
            .raft
            .propose(command_of(Principal::current_name(), self.now_ms(), body))
            .await
            .map_err(|e| failure_of(&e))?;
        let reply = Reply::decode(applied.reply.as_slice())
            .map_err(|e| Failure::new(codes::api::INTERNAL, format!("the reply cannot be decoded: {e}")))?;
        match reply.refusal {
            None => Ok(reply.object_version),
            Some(refusal) => {
                let code = ErrorCode::find(&refusal.code).unwrap_or(codes::api::INTERNAL);
                Err(Failure::new(code, refusal.message))
            }
        }
    }

    /// Refuses what not all nodes understand. An older leader would take it into the log all the same.
    async fn check_level(&self, needed: u32) -> Result<(), Failure> {
        if needed <= self.state()?.feature_level() {
            return Ok(());
        }
        // This replica may be late.
        require_level(&*self.latest().await?, needed)
    }

    /// The local state. May lag the leader's by the entries in flight.
    pub(crate) fn state(&self) -> Result<Arc<MetaState>, Failure> {
        self.raft.view().map_err(|e| failure_of(&e))
    }

    /// The state with everything that was committed before the call, and an entry of the log that it includes.
    pub(crate) async fn latest_at(&self) -> Result<(Arc<MetaState>, u64), Failure> {
        let index = self.raft.read_barrier().await.map_err(|e| failure_of(&e))?;
        Ok((self.state()?, index))
    }

    /// The state with everything that was committed before the call.
    pub(crate) async fn latest(&self) -> Result<Arc<MetaState>, Failure> {
        self.raft.read_barrier().await.map_err(|e| failure_of(&e))?;
        self.state()
    }

    /// Changes whenever the applied index or the leader changes.
    pub(crate) fn watch(&self) -> watch::Receiver<RaftStatus> {
        self.raft.watch()
    }

    pub(crate) fn node_id(&self) -> u64 {
        self.raft.node_id()
    }

    /// This node's Raft metrics: leader, term, indexes, and members with their addresses.
    pub(crate) fn metrics(&self) -> RaftMetrics {
        self.raft.metrics()
    }

    /// The leader, as far as this node knows.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.raft.watch().borrow().leader
    }

    /// Whether this node leads and no other has a vote, not even in a change that is under way.
    pub(crate) fn is_sole_voter(&self) -> bool {
        let metrics = self.raft.metrics();
        metrics.status.leader == Some(metrics.node_id)
            && metrics.voters.iter().eq([&metrics.node_id])
            && metrics.status.applied >= metrics.voters_at
    }

    /// The Raft voters and learners, as far as this node knows.
    pub(crate) fn members(&self) -> RaftMembers {
        let metrics = self.raft.metrics();
        let learners = metrics.members.keys().copied();
        let mut sets = metrics.voter_sets;
        RaftMembers {
            learners: learners.filter(|id| !metrics.voters.contains(id)).collect(),
            voters: sets.pop().unwrap_or_default(),
            former: sets,
        }
    }

    /// Asks a majority whether this node leads; true if it does. One round trip, on this node only.
    pub(crate) async fn confirm_leadership(&self, within: Duration) -> bool {
        self.raft.confirm_leadership(within).await
    }

    /// On the leader: how far the others' logs are. Who has been there for how long, the caller adds.
    pub(crate) fn followers(&self) -> FollowerProgress {
        let metrics = self.raft.metrics();
        FollowerProgress {
            last_log: metrics.last_log,
            matched: metrics.matched,
            ..FollowerProgress::default()
        }
    }

    /// Begins to hand leadership to a voter; see [`RaftHandle::begin_handover`].
    pub(crate) async fn begin_handover(&self, to: u64, within: Duration) -> Result<HandoverGuard, Failure> {
        let silence = self.raft.begin_handover(to, within).await;
        silence.map_err(|e| failure_of(&e))
    }

    /// Stands for election after a while; see [`RaftHandle::stand`].
    pub(crate) async fn stand(
        &self,
        leader: u64,
        term: u64,
        last_log: u64,
        after: Duration,
    ) -> Result<(), Failure> {
        let stood = self.raft.stand(leader, term, last_log, after).await;
        stood.map_err(|e| Failure::new(codes::cluster::MEMBERSHIP_REFUSED, e.to_string()))
    }

    /// Adds a node that receives everything and has no vote; returns when that is committed.
    pub(crate) async fn add_learner(&self, id: u64, node: NodeInfo) -> Result<(), Failure> {
        let added = self.raft.add_learner(id, node, false).await;
        added.map_err(|e| failure_of(&e))
    }

    /// Makes exactly these members the voters; others stay as learners.
    pub(crate) async fn change_voters(&self, voters: BTreeSet<u64>) -> Result<(), Failure> {
        let changed = self.raft.change_membership(voters, true).await;
        changed.map_err(|e| failure_of(&e))
    }

    /// Takes a learner out of consensus.
    pub(crate) async fn remove_learner(&self, id: u64) -> Result<(), Failure> {
        self.raft.remove_learner(id).await.map_err(|e| failure_of(&e))
    }

    /// Corrects what consensus knows about another member.
    pub(crate) async fn set_member(&self, id: u64, node: NodeInfo) -> Result<(), Failure> {
        self.raft.set_member(id, node).await.map_err(|e| failure_of(&e))
    }

    /// Corrects what consensus knows about this node, if it differs.
    pub(crate) async fn announce(&self) -> Result<bool, Failure> {
        self.raft.announce().await.map_err(|e| failure_of(&e))
    }
}

pub(crate) fn failure_of(error: &RaftError) -> Failure {
    let code = match error {
        // A retry here cannot succeed.
        RaftError::Stopped(_) | RaftError::TooLarge { .. } | RaftError::TooLargeForLeader(_) => error.code(),
        _ => codes::api::UNAVAILABLE,
    };
    Failure::new(code, error.to_string())
}

/// A node from before the previous release could misread anything but a change of the membership, which must be able to remove it.
fn level_to_propose(body: &MetaCommand) -> u32 {
    match body {
        MetaCommand::RegisterNode(_)
        | MetaCommand::AdmitNode(_)
        | MetaCommand::ChangeNode(_)
        | MetaCommand::RemoveNode(_) => level_of(body),
        _ => level_of(body).max(MIN_RUNNING_LEVEL),
    }
}

/// Fails with `OMS-CLUSTER-0020`, and names the nodes, if the cluster is below this level.
pub(crate) fn require_level(state: &MetaState, needed: u32) -> Result<(), Failure> {
    if needed <= state.feature_level() {
        return Ok(());
    }
    let old: Vec<String> = state
        .nodes()
        .filter(|n| n.state() != NodeState::Removed && n.feature_level < needed)
        .map(|n| format!("node {} (omsnode {}, level {})", n.id, n.version, n.feature_level))
        .collect();
    let message = format!(
        "this needs feature level {needed}, which these lack: {}",
        old.join(", ")
    );
    Err(Failure::new(codes::cluster::FEATURE_LEVEL, message))
}

#[cfg(test)]
mod tests {
    use oms_proto::{
        meta::{ProjectRecord, State, UpsertObjects},
        v1::{Project, SchemaObject},
    };

    use super::*;

    fn upsert(machine: &mut MetaStateMachine, table: &str) {
        let command = MetaCommand::UpsertObjects(UpsertObjects {
            project: "p".into(),
            objects: vec![SchemaObject {
                table: table.into(),
                ..Default::default()
            }],
            ..Default::default()
        });
        machine.apply(0, &command_of(String::new(), 0, command));
    }

    #[test]
    fn only_the_membership_changes_beside_a_node_before_the_previous_release() {
        assert_eq!(
            level_to_propose(&MetaCommand::RegisterNode(Default::default())),
            1
        );
        assert_eq!(level_to_propose(&MetaCommand::RemoveNode(Default::default())), 1);
        assert_eq!(
            level_to_propose(&MetaCommand::StartSwitchover(Default::default())),
            11
        );
    }

    #[test]
    fn only_a_new_filter_under_the_rules_of_the_source_waits_for_all_nodes() {
        let create = |table: &str| {
            let spec = format!(r#"{{"databases": [{{"name": "d", "tables": [{table}]}}]}}"#);
            let record = ProjectRecord {
                public: Some(Project {
                    spec: Some(serde_json::from_str(&spec).unwrap()),
                    ..Default::default()
                }),
                ..Default::default()
            };
            MetaCommand::CreateProject(oms_proto::meta::CreateProject { record: Some(record) })
        };

        assert!(adds_source_filter(&create(
            r#"{"name": "t", "filter": "id > 1"}"#
        )));
        assert!(!adds_source_filter(&create(r#"{"name": "t"}"#)));

        let of_oms = create(r#"{"name": "t", "filter": "id > 1", "filter_rules": "oms"}"#);
        assert!(!adds_source_filter(&of_oms));
        assert_eq!(level_to_propose(&of_oms), MIN_RUNNING_LEVEL);
    }

    #[test]
    fn a_command_that_is_too_large_is_not_retried() {
        for error in [
            RaftError::TooLarge { size: 2, limit: 1 },
            RaftError::TooLargeForLeader("2 bytes".into()),
        ] {
            let failure = failure_of(&error);
            assert_eq!(failure.code(), codes::cluster::METADATA_TOO_LARGE);
            assert!(!failure.is_transient());
        }
    }

    #[test]
    fn a_project_is_copied_only_for_a_reader() {
        let project = ProjectRecord {
            public: Some(Project {
                id: "p".into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let state = State {
            projects: vec![project],
            ..Default::default()
        };
        let mut machine = MetaStateMachine::default();
        machine.restore(&state.encode_to_vec()).unwrap();
        let address = std::ptr::from_ref(machine.view().project("p").unwrap());

        upsert(&mut machine, "a");
        let view = machine.view();
        assert!(std::ptr::eq(view.project("p").unwrap(), address));

        upsert(&mut machine, "b");
        assert_eq!(view.project("p").unwrap().objects.len(), 1);
        assert_eq!(machine.view().project("p").unwrap().objects.len(), 2);
    }
}
