//! Selects the Raft voters and computes the next membership change.
//!
//! A change is proposed only while the present and the new voters both have a live majority, and an unfinished one is
//! completed before any other. Every other change must raise `VoterSetScore`, which does not depend on who leads, so
//! successive leaders never undo each other's choice. Only the leader may become the sole voter: another node may just have
//! been lost, and a change that only it can complete would block the cluster permanently. The design is in
//! `node/docs/design/placement.md`.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use oms_proto::{meta::NodeRecord, v1::NodeState};

use super::{
    node::{is_removed, state_of},
    view::{ClusterView, Liveness, RaftMembers},
};
use crate::MetaState;

/// The thresholds for changing voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterPolicy {
    /// A voter that has been lost for this long gives its vote to a learner, if one is there. Milliseconds.
    pub lost_ms: u64,
}

impl Default for VoterPolicy {
    fn default() -> Self {
        Self { lost_ms: 30_000 }
    }
}

/// The next Raft membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterChange {
    /// Replaces the voters in one step by an odd number of nodes. A node that loses its vote stays a learner.
    Voters {
        /// All voters after the change; each is a voter or a learner now.
        voters: BTreeSet<u64>,
        /// The reason, for the log.
        because: String,
    },
    /// A learner leaves consensus: its node was removed from the cluster.
    Forget {
        /// The learner.
        node: u64,
    },
}

/// The next change of voters, if one is due: [`VoterPolicy::change`] with the default policy.
pub fn voter_change(
    state: &MetaState,
    view: &ClusterView,
    members: &RaftMembers,
    _now_ms: i64,
) -> Option<VoterChange> {
    VoterPolicy::default().change(state, view, members)
}

/// Whether a node may vote: removed ones may not.
fn may_vote(node: &NodeRecord) -> bool {
    !is_removed(node)
}

/// Whether the node is draining. It keeps its vote until another node can take it: with one voter less, there would be one
/// copy less of what was acknowledged.
fn is_leaving(node: &NodeRecord) -> bool {
    state_of(node) == NodeState::Draining
}

/// The quality of a set of voters; higher is better, compared in the order of the fields. Says nothing about which node
/// leads, so that two leaders agree and every change is a gain.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct VoterSetScore {
    /// Members that must not vote.
    forbidden: Reverse<usize>,
    /// Distance from the number that there should be.
    missing: Reverse<usize>,
    /// Members that have been lost for long, or are leaving.
    lost: Reverse<usize>,
    regions: usize,
    most_in_region: Reverse<usize>,
    zones: usize,
    most_in_zone: Reverse<usize>,
    witnesses: usize,
}

impl VoterPolicy {
    /// The next change, if one is due.
    ///
    /// There should be one voter for fewer than three nodes that may vote, three for three or four, and five for more. They
    /// are spread evenly over regions and zones, witnesses first. Nothing changes while a voter's liveness is unknown.
    /// At most one change may be under way at a time: call again when it is done.
    pub fn change(
        &self,
        state: &MetaState,
        view: &ClusterView,
        members: &RaftMembers,
    ) -> Option<VoterChange> {
        let is_unknown = |id: &u64| view.liveness(*id) == Liveness::Unknown;
        if members.voters.is_empty() || members.voters.iter().any(is_unknown) {
            return None;
        }
        let has_majority =
            |set: &BTreeSet<u64>| set.iter().filter(|id| view.is_alive(**id)).count() > set.len() / 2;
        if !members.former.iter().chain([&members.voters]).all(has_majority) {
            return None;
        }

        // An earlier leader did not finish this change. Until it ends each set must agree, and losing a majority of the
        // smaller one would stop the cluster.
        if !members.former.is_empty() {
            return Some(VoterChange::Voters {
                voters: members.voters.clone(),
                because: "a change of voters that was begun is finished".to_owned(),
            });
        }

        let eligible = state
            .nodes()
            .filter(|node| may_vote(node) && (!is_leaving(node) || members.voters.contains(&node.id)))
            .count();
        let target = match eligible {
            0..=2 => 1,
            3 | 4 => 3,
            _ => 5,
        };

        let chosen = self.choose(state, view, members, target);
        let chosen = self.safe_step(state, view, members, chosen);
        let present_score = self.score(state, view, &members.voters, target);
        let is_better = !chosen.is_empty()
            && self.score(state, view, &chosen, target) > present_score
            && has_majority(&chosen);
        if is_better {
            let because = self.change_reason(state, view, members, &chosen);
            return Some(VoterChange::Voters {
                voters: chosen,
                because,
            });
        }

        let was_removed = |id: &&u64| state.node(**id).is_none_or(is_removed);
        let node = members.learners.iter().find(was_removed).copied()?;
        Some(VoterChange::Forget { node })
    }

    /// Returns `chosen`, or no voters if it would make another node than the leader the sole voter while a live voter could
    /// lead instead. A leader that is removed or draining then transfers leadership first.
    fn safe_step(
        &self,
        state: &MetaState,
        view: &ClusterView,
        members: &RaftMembers,
        chosen: BTreeSet<u64>,
    ) -> BTreeSet<u64> {
        if chosen.len() != 1 || members.voters.len() == 1 || chosen.contains(&view.me) {
            return chosen;
        }

        let leader = state.node(view.me);
        let is_better_leader = |node: &NodeRecord| {
            may_vote(node)
                && view.is_alive(node.id)
                && leader.is_none_or(|leader| !may_vote(leader) || is_leaving(leader) && !is_leaving(node))
        };

        let mut others = members.voters.iter().filter(|id| **id != view.me);
        let has_successor = others.any(|id| state.node(*id).is_some_and(is_better_leader));
        if has_successor { BTreeSet::new() } else { chosen }
    }

    fn long_lost(&self, view: &ClusterView, id: u64) -> bool {
        matches!(view.liveness(id), Liveness::Lost { for_ms } if for_ms >= self.lost_ms)
    }

    /// Picks an odd number of voters, at most `target`, each from the region and zone that have the fewest so far.
    fn choose(
        &self,
        state: &MetaState,
        view: &ClusterView,
        members: &RaftMembers,
        target: usize,
    ) -> BTreeSet<u64> {
        let mut pool: Vec<&NodeRecord> = state
            .nodes()
            .filter(|node| may_vote(node))
            .filter(|node| {
                members.voters.contains(&node.id)
                    || (members.learners.contains(&node.id) && view.is_alive(node.id) && !is_leaving(node))
            })
            .collect();
        let size = match pool.len().min(target) {
            even if even % 2 == 0 => even.saturating_sub(1),
            odd => odd,
        };

        let mut chosen: Vec<&NodeRecord> = Vec::new();
        while chosen.len() < size {
            let best = pool.iter().enumerate().min_by_key(|(_, node)| {
                let in_region = chosen.iter().filter(|voter| voter.region == node.region).count();
                let in_zone = chosen
                    .iter()
                    .filter(|voter| voter.region == node.region && voter.zone == node.zone)
                    .count();
                (
                    is_leaving(node) || self.long_lost(view, node.id),
                    // The leader keeps its vote, so that changing voters does not cost an election.
                    node.id != view.me,
                    self.long_lost(view, node.id),
                    in_region,
                    in_zone,
                    !node.witness,
                    !members.voters.contains(&node.id),
                    node.id,
                )
            });
            let Some((index, _)) = best else { break };
            chosen.push(pool.remove(index));
        }
        chosen.iter().map(|node| node.id).collect()
    }

    fn score(
        &self,
        state: &MetaState,
        view: &ClusterView,
        set: &BTreeSet<u64>,
        target: usize,
    ) -> VoterSetScore {
        let mut regions: BTreeMap<&str, usize> = BTreeMap::new();
        let mut zones: BTreeMap<(&str, &str), usize> = BTreeMap::new();
        let mut forbidden = 0;
        let mut lost = 0;
        let mut witnesses = 0;

        for id in set {
            let Some(node) = state.node(*id).filter(|node| may_vote(node)) else {
                forbidden += 1;
                continue;
            };
            lost += usize::from(self.long_lost(view, *id) || is_leaving(node));
            witnesses += usize::from(node.witness);
            *regions.entry(&node.region).or_default() += 1;
            *zones.entry((&node.region, &node.zone)).or_default() += 1;
        }

        VoterSetScore {
            forbidden: Reverse(forbidden),
            missing: Reverse(set.len().abs_diff(target)),
            lost: Reverse(lost),
            regions: regions.len(),
            most_in_region: Reverse(regions.values().copied().max().unwrap_or_default()),
            zones: zones.len(),
            most_in_zone: Reverse(zones.values().copied().max().unwrap_or_default()),
            witnesses,
        }
    }

    fn change_reason(
        &self,
        state: &MetaState,
        view: &ClusterView,
        members: &RaftMembers,
        chosen: &BTreeSet<u64>,
    ) -> String {
        let reasons = members.voters.difference(chosen).map(|id| {
            let why = match state.node(*id).map(state_of) {
                None | Some(NodeState::Removed) => "was removed",
                Some(NodeState::Draining) => "is drained",
                Some(_) if self.long_lost(view, *id) => "is down",
                Some(_) => "makes room for a better spread",
            };
            format!("node {id} {why}")
        });
        let gained = chosen
            .difference(&members.voters)
            .map(|id| format!("node {id} joins the voters"));
        reasons.chain(gained).collect::<Vec<_>>().join(", ")
    }
}
