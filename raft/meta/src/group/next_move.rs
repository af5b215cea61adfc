//! Computes a replication group's next state transition from the state alone, so that any leader can continue a join or a leave.
//!
//! A join passes through copy, hold, handover, catch-up and scan; without other active sites, the copy leads straight to the
//! scan. Each move names the links that the leader must wait for before proposing it. A new leader repeats those waits with
//! later positions, which is always safe.

use oms_proto::{
    meta::{GroupRecord, GroupStep, ProjectRecord, SiteJoin, SiteJoinPhase},
    v1::{ProjectState, SiteState, StepKind},
};

use super::{donor_of, group_id, handover::is_copy, has_ended, sites_in, state_of, touches};
use crate::{MetaState, project::steps::is_passed};

/// One direction between two sites.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkEnds {
    /// The id of the data source that is read.
    pub source: String,
    /// The id of the data source that is written.
    pub destination: String,
    /// The link creates the tables and copies their rows.
    pub copies: bool,
}

/// A group's next step, and what the leader must do before it proposes that. Links are named by their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupMove {
    /// The step.
    pub step: GroupStep,
    /// Links that must have applied all that their sources have committed by now; in a handover, by the time the donor is held.
    pub awaited: Vec<String>,
    /// Links for which anti-entropy must have settled that, too.
    pub drained: Vec<String>,
    /// Links that are created.
    pub created: Vec<LinkEnds>,
}

impl GroupMove {
    fn from_step(step: GroupStep) -> Self {
        Self {
            step,
            ..Self::default()
        }
    }
}

fn has_passed(link: &ProjectRecord, kind: StepKind) -> bool {
    let mut steps = link.public.iter().flat_map(|project| &project.steps);
    steps.any(|step| step.kind() == kind && is_passed(step.state()))
}

/// The links from each source to each other destination.
fn mesh(sources: &[String], destinations: &[String], copies: bool) -> Vec<LinkEnds> {
    let mut links = Vec::new();
    for source in sources {
        for destination in destinations.iter().filter(|id| *id != source) {
            links.push(LinkEnds {
                source: source.clone(),
                destination: destination.clone(),
                copies,
            });
        }
    }
    links
}

impl MetaState {
    /// The move that is due, if any. Sites leave before others join.
    pub fn group_move(&self, group: &GroupRecord) -> Option<GroupMove> {
        let id = group_id(group);
        let is_released = |link: &ProjectRecord| state_of(link) == ProjectState::Released;
        if group.deleted {
            return self
                .links(id)
                .all(is_released)
                .then(|| GroupMove::from_step(GroupStep::RemoveGroup));
        }

        let leaving = sites_in(group, SiteState::Leaving);
        if !leaving.is_empty() {
            let links = || self.links(id).filter(|link| touches(link, &leaving));
            if links().all(has_ended) {
                return links()
                    .all(is_released)
                    .then(|| GroupMove::from_step(GroupStep::RemoveSites));
            }
            return (!group.paused).then(|| GroupMove {
                drained: self.link_ids(id, |link| leaving.contains(&link.source_id) && !has_ended(link)),
                ..GroupMove::from_step(GroupStep::ReleaseSites)
            });
        }

        if group.paused {
            return None;
        }
        if let Some(join) = &group.join {
            return self.join_move(group, join);
        }

        let joining = sites_in(group, SiteState::Joining);
        let donor = donor_of(group).filter(|_| !joining.is_empty())?;
        Some(GroupMove {
            created: mesh(&[donor], &joining, true),
            ..GroupMove::from_step(GroupStep::BeginJoin)
        })
    }

    fn join_move(&self, group: &GroupRecord, join: &SiteJoin) -> Option<GroupMove> {
        let id = group_id(group);
        let active = sites_in(group, SiteState::Active);
        let others: Vec<String> = active
            .iter()
            .filter(|site| **site != join.donor)
            .cloned()
            .collect();

        let is_incoming = |link: &ProjectRecord| join.sites.contains(&link.destination_id);
        let is_copy = |link: &ProjectRecord| is_copy(link, join);
        let all_passed = |is_selected: &dyn Fn(&ProjectRecord) -> bool, kind: StepKind| {
            self.links(id)
                .all(|link| !is_selected(link) || has_passed(link, kind))
        };

        match join.phase() {
            SiteJoinPhase::Unspecified => None,
            // The hold delays the active sites, so it begins only while all links keep up.
            SiteJoinPhase::Copy if !others.is_empty() => {
                all_passed(&is_copy, StepKind::IncrTransfer).then(|| GroupMove {
                    awaited: self.link_ids(id, |link| is_copy(link) || link.destination_id == join.donor),
                    ..GroupMove::from_step(GroupStep::HoldDonor)
                })
            }

            SiteJoinPhase::Hold => Some(GroupMove {
                awaited: self.link_ids(id, is_copy),
                created: mesh(&others, &join.sites, false),
                ..GroupMove::from_step(GroupStep::HandOver)
            }),
            SiteJoinPhase::Handover => self
                .has_relay_ended(group, join)
                .then(|| GroupMove::from_step(GroupStep::StartCatchUp)),

            // Safe mode must have ended before a joining site is read: at a polled site it removes rows without a journal entry.
            SiteJoinPhase::Copy | SiteJoinPhase::CatchUp => all_passed(&is_incoming, StepKind::IncrTransfer)
                .then(|| GroupMove {
                    awaited: self.link_ids(id, |link| !has_ended(link)),
                    created: mesh(
                        &join.sites,
                        &[active.as_slice(), join.sites.as_slice()].concat(),
                        false,
                    ),
                    ..GroupMove::from_step(GroupStep::StartScan)
                }),

            SiteJoinPhase::Scan => {
                let is_linked = all_passed(
                    &|link: &ProjectRecord| touches(link, &join.sites),
                    StepKind::IncrTransfer,
                );
                let is_scanned = join.sites.iter().all(|site| self.is_scanned(id, site));
                // The new links lack earlier history, so every site must have seen that before the new one is written.
                (is_linked && is_scanned).then(|| GroupMove {
                    awaited: self.link_ids(id, |link| !has_ended(link)),
                    ..GroupMove::from_step(GroupStep::Activate)
                })
            }
        }
    }
}
