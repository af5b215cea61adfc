//! Leader placement: preferred regions, and when and to which voter leadership is transferred.

use std::{cmp::Reverse, collections::BTreeMap};

use oms_proto::{meta::NodeRecord, v1::NodeState};
use oms_types::codes;

use super::{
    node::state_of,
    view::{ClusterView, RaftMembers},
};
use crate::{
    MetaState,
    state::{CommandResult, refuse},
};

/// The most regions that can be preferred.
const MAX_REGIONS: usize = 16;
/// The most characters in a region's name.
const MAX_NAME: usize = 500;

impl MetaState {
    /// Replaces the list of regions that the leader should be in.
    pub(crate) fn set_preferred_regions(&mut self, regions: &[String]) -> CommandResult {
        if regions.len() > MAX_REGIONS {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!("at most {MAX_REGIONS} regions can be preferred"),
            );
        }

        for (index, region) in regions.iter().enumerate() {
            if region.trim().is_empty() || region.chars().count() > MAX_NAME {
                return refuse(
                    codes::api::INVALID_ARGUMENT,
                    format!("the name of a region has 1 to {MAX_NAME} characters"),
                );
            }
            if regions.iter().take(index).any(|earlier| earlier == region) {
                return refuse(
                    codes::api::INVALID_ARGUMENT,
                    format!("region {region:?} is named twice"),
                );
            }
        }

        self.preferred_regions = regions.into();
        Ok(0)
    }
}

/// The thresholds for transferring leadership. All times are milliseconds of the leader's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeadershipPolicy {
    /// A leader stays at least this long before it yields to a more preferred region.
    pub residence_ms: u64,
    /// A voter must have been alive for this long before it is preferred for its region.
    pub steady_ms: u64,
    /// A leader that is cordoned, draining or removed stays at least this long: until every lease that an earlier
    /// leader may have given is over.
    pub leaving_ms: u64,
    /// After a handover that failed, nothing is tried for this long; twice as long after each further one.
    pub pause_ms: u64,
    /// The longest pause.
    pub longest_pause_ms: u64,
}

impl LeadershipPolicy {
    /// The times that fit a lease: 20 s, 10 s, 3 s, 10 s and 10 minutes with the default of 2,500 ms.
    pub fn of_lease(lease_ms: u64) -> Self {
        Self {
            residence_ms: lease_ms.saturating_mul(8),
            steady_ms: lease_ms.saturating_mul(4),
            leaving_ms: lease_ms.saturating_mul(6) / 5,
            pause_ms: lease_ms.saturating_mul(4),
            longest_pause_ms: lease_ms.saturating_mul(240),
        }
    }
}

/// How long the leader has led, and its recent attempts to transfer leadership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderTenure {
    /// How long it has led.
    pub led_ms: u64,
    /// How many handovers in a row failed.
    pub failures: u32,
    /// How long ago the last one was tried, if one was.
    pub tried_ms: Option<u64>,
}

/// The voters' replication progress and uninterrupted uptime, as the leader knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FollowerProgress {
    /// The end of the leader's log.
    pub last_log: u64,
    /// The last index that each member has stored.
    pub matched: BTreeMap<u64, u64>,
    /// For how long each has been alive without a break.
    pub steady_ms: BTreeMap<u64, u64>,
}

/// The most entries that a voter may lack and still count as caught up: it gets them while the leader waits.
const MAX_VOTER_LAG: u64 = 64;

/// The target and the reason of a leadership transfer that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandoverTarget {
    /// A voter that is alive and nearly caught up.
    pub to: u64,
    /// The reason, for the log.
    pub because: String,
}

/// A node's suitability as leader; lower is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LeaderRank {
    /// Active before cordoned before draining before removed.
    standing: u8,
    /// The place of its region in the list.
    region: usize,
}

fn rank(state: &MetaState, node: Option<&NodeRecord>) -> LeaderRank {
    let regions = state.preferred_regions();
    let standing = match node.map(state_of) {
        Some(NodeState::Active | NodeState::Unspecified) => 0,
        Some(NodeState::Cordoned) => 1,
        Some(NodeState::Draining) => 2,
        Some(NodeState::Removed) | None => 3,
    };
    let region = node.and_then(|node| regions.iter().position(|region| *region == node.region));
    LeaderRank {
        standing,
        region: region.unwrap_or(regions.len()),
    }
}

impl LeadershipPolicy {
    /// The voter to which the leader, `view.me`, should transfer leadership now, if any.
    ///
    /// That is the best voter that [`successor`] finds, if it is strictly better than the leader: its state is better
    /// (active, cordoned, draining, removed in this order), or as good and its region comes earlier in the list.
    /// This order depends only on states and regions, so while those stay the same, transfers never form a cycle.
    pub fn handover(
        &self,
        state: &MetaState,
        view: &ClusterView,
        members: &RaftMembers,
        followers: &FollowerProgress,
        tenure: LeaderTenure,
    ) -> Option<HandoverTarget> {
        if !members.voters.contains(&view.me) || self.pauses(tenure) {
            return None;
        }

        let leader_rank = rank(state, state.node(view.me));
        let is_steady = |node: &NodeRecord| {
            let is_leaving = rank(state, Some(node)).standing < leader_rank.standing;
            is_leaving
                || followers
                    .steady_ms
                    .get(&node.id)
                    .is_some_and(|ms| *ms >= self.steady_ms)
        };
        let node = best_successor(state, view, members, followers, is_steady)?;

        let target_rank = rank(state, Some(node));
        let is_leaving = target_rank.standing < leader_rank.standing;
        let residence = if is_leaving {
            self.leaving_ms
        } else {
            self.residence_ms
        };
        if target_rank >= leader_rank || tenure.led_ms < residence {
            return None;
        }

        let because = match (is_leaving, leader_rank.standing) {
            (true, 1) => format!("node {} is cordoned", view.me),
            (true, 2) => format!("node {} is drained", view.me),
            (true, _) => format!("node {} was removed", view.me),
            (false, _) => format!("region {:?} is preferred", node.region),
        };
        Some(HandoverTarget { to: node.id, because })
    }

    /// Whether the back-off after a failed transfer still lasts.
    fn pauses(&self, tenure: LeaderTenure) -> bool {
        let doubled = tenure.failures.saturating_sub(1).min(32);
        let pause = self
            .pause_ms
            .saturating_mul(1 << doubled)
            .min(self.longest_pause_ms);
        tenure.failures > 0 && tenure.tried_ms.is_some_and(|ago| ago < pause)
    }
}

/// The voter that should lead in place of `view.me`: one that is alive and nearly caught up. Voters rank by state, then by
/// region; among equals a witness comes last, and a longer log first.
pub fn successor(
    state: &MetaState,
    view: &ClusterView,
    members: &RaftMembers,
    followers: &FollowerProgress,
) -> Option<u64> {
    best_successor(state, view, members, followers, |_| true).map(|node| node.id)
}

fn best_successor<'a>(
    state: &'a MetaState,
    view: &ClusterView,
    members: &RaftMembers,
    followers: &FollowerProgress,
    fits: impl Fn(&NodeRecord) -> bool,
) -> Option<&'a NodeRecord> {
    let others = members.voters.iter().filter(|id| **id != view.me);
    others
        .filter(|id| view.is_alive(**id))
        .filter_map(|id| state.node(*id))
        .filter(|node| state_of(node) != NodeState::Removed && fits(node))
        .filter_map(|node| {
            let matched = followers.matched.get(&node.id).copied()?;
            (matched.saturating_add(MAX_VOTER_LAG) >= followers.last_log).then_some((node, matched))
        })
        .min_by_key(|(node, matched)| (rank(state, Some(node)), node.witness, Reverse(*matched), node.id))
        .map(|(node, _)| node)
}
