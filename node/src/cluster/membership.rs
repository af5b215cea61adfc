//! The leader's loop that manages Raft membership: adds learners, chooses voters and drops removed nodes.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_core::Failure;
use oms_meta::{VoterChange, voter_change};
use oms_proto::v1::NodeState;
use oms_raft::NodeInfo;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{leadership::LeadershipBalancer, liveness::LivenessTable};
use crate::metadata::Metadata;

/// The interval between two checks for a due membership change.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Pause after a change that failed.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A learner that lacks more of the log than this is not made a voter yet: commits would wait for it.
const MAX_LEARNER_LAG: u64 = 1_000;

/// Makes consensus follow the nodes: who was admitted becomes a learner, voters are chosen among the members,
/// removed nodes leave. One change at a time, and only while this node leads.
///
/// Leadership itself comes first: whoever has to go hands it over before its vote goes.
pub(crate) async fn run(
    metadata: Metadata,
    liveness: Arc<LivenessTable>,
    mut leadership: LeadershipBalancer,
    cancel: CancellationToken,
) {
    loop {
        let status = metadata.watch().borrow().clone();
        let mut pause = POLL_INTERVAL;
        if liveness.observe(&status, Instant::now()) {
            let round = async {
                leadership.rebalance().await;
                step(&metadata, &liveness, &leadership).await
            };
            let change = tokio::select! {
                () = cancel.cancelled() => return,
                change = round => change,
            };
            if let Err(failure) = change {
                tracing::info!("the members were not changed: {failure}");
                pause = RETRY_DELAY;
            }
        } else {
            leadership.reset();
        }
        tokio::select! {
            () = cancel.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

async fn step(
    metadata: &Metadata,
    liveness: &LivenessTable,
    leadership: &LeadershipBalancer,
) -> Result<(), Failure> {
    let state = metadata.state()?;
    let metrics = metadata.metrics();
    let newcomer = state
        .nodes()
        .find(|n| n.state() != NodeState::Removed && !metrics.members.contains_key(&n.id));
    if let Some(node) = newcomer {
        tracing::info!(node = node.id, address = %node.address, "adding a learner");
        let info = NodeInfo {
            address: node.address.clone(),
            region: node.region.clone(),
            zone: node.zone.clone(),
        };
        return metadata.add_learner(node.id, info).await;
    }
    // A join that was repeated at another address: without a log the node knows no leader to notify. The next step adds it again.
    let moved = state.nodes().find(|n| {
        let is_elsewhere = metrics
            .members
            .get(&n.id)
            .is_some_and(|known| known.address != n.address);
        n.generation == 0 && is_elsewhere && !metrics.voters.contains(&n.id)
    });
    if let Some(node) = moved {
        tracing::info!(node = node.id, address = %node.address, "a learner has joined again at another address");
        return metadata.remove_learner(node.id).await;
    }
    let members = metadata.members();
    let view = liveness.view(metrics.members.keys().copied(), Instant::now());
    match voter_change(&state, &view, &members, metadata.now_ms()) {
        Some(VoterChange::Voters { voters, because }) => {
            let end = metrics.last_log;
            let late: BTreeSet<_> = voters
                .difference(&members.voters)
                .filter(|id| {
                    metrics
                        .matched
                        .get(id)
                        .is_none_or(|at| at + MAX_LEARNER_LAG < end)
                })
                .collect();
            if !late.is_empty() {
                tracing::debug!(?late, "voters wait until they have caught up");
                return Ok(());
            }
            if !voters.contains(&metadata.node_id()) && leadership.is_about_to_hand_over() {
                tracing::debug!(because, "the voters are changed by the next leader");
                return Ok(());
            }
            tracing::info!(?voters, because, "changing the voters");
            metadata.change_voters(voters).await
        }
        Some(VoterChange::Forget { node }) => {
            tracing::info!(node, "a removed node leaves consensus");
            metadata.remove_learner(node).await
        }
        None => Ok(()),
    }
}
