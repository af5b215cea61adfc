//! The handover phase of a join: joining sites switch from receiving other sites' writes through the donor to receiving
//! them directly.
//!
//! Each write of another site must reach a joining site once. Until the handover, the link from the donor relays the group's
//! own writes. Then every link to the donor settles at an exact position and anti-entropy stops, so the group writes nothing
//! at the donor, and the leader waits until the relay has applied all that the donor has logged. One command ends the relay
//! and starts each new link at the position where its source's link to the donor has settled. The links to the donor stay
//! held until the components that relayed have restarted.

use oms_proto::{
    meta::{GroupRecord, ProjectRecord, SiteJoin, SiteJoinPhase},
    v1::{ComponentState, SiteState},
};
use oms_types::{ComponentKind, codes};

use super::{group_id, has_ended, sites_in};
use crate::{
    MetaState,
    component::is_live,
    project::{
        bump,
        changes::{continue_sync, restart_component, settle_sync, settled},
    },
    state::{CommandResult, project_id, refuse},
};

/// The components that filter the group's own writes: the Store at a polled site, incremental synchronization at others.
const FILTERING_COMPONENTS: [ComponentKind; 2] = [ComponentKind::Store, ComponentKind::IncrSync];

/// Whether the link is from the donor to a joining site.
pub(super) fn is_copy(link: &ProjectRecord, join: &SiteJoin) -> bool {
    link.source_id == join.donor && join.sites.contains(&link.destination_id)
}

impl MetaState {
    /// Whether a link replicates the group's own writes too, so that its joining site is an exact replica of the donor.
    pub fn relays(&self, link: &ProjectRecord) -> bool {
        self.group_of(link).is_some_and(|group| {
            let is_before_handover =
                |join: &SiteJoin| is_copy(link, join) && join.phase() < SiteJoinPhase::Handover;
            group.join.as_ref().is_some_and(is_before_handover)
                && sites_in(group, SiteState::Active).len() > 1
        })
    }

    /// Whether the group writes nothing at the donor: the links to it have settled, and anti-entropy has stopped.
    pub fn is_donor_held(&self, group: &GroupRecord) -> bool {
        let Some(join) = &group.join else {
            return false;
        };
        self.links(group_id(group)).all(|link| {
            let anti_entropy = self.component(project_id(link), ComponentKind::AntiEntropy);
            let may_apply = link.destination_id == join.donor && !has_ended(link) && settled(link).is_none();
            !may_apply && !anti_entropy.is_some_and(|component| is_live(component) && !component.removed)
        })
    }

    /// Whether no component that relayed can still be running.
    pub(super) fn has_relay_ended(&self, group: &GroupRecord, join: &SiteJoin) -> bool {
        let mut copies = self.links(group_id(group)).filter(|link| is_copy(link, join));
        copies.all(|link| {
            let mut filters = FILTERING_COMPONENTS
                .iter()
                .filter_map(|kind| self.component(project_id(link), *kind));
            filters.all(|component| component.state() != ComponentState::Assigned)
        })
    }

    /// Makes the links to the donor settle during a handover, and continue at any other time.
    pub(super) fn update_holds(&mut self, now: i64, group: &GroupRecord) -> CommandResult {
        let is_holding =
            |join: &&SiteJoin| matches!(join.phase(), SiteJoinPhase::Hold | SiteJoinPhase::Handover);
        let donor = group.join.as_ref().filter(is_holding).map(|join| &join.donor);
        let is_outdated =
            |link: &ProjectRecord| !has_ended(link) && link.settle != (Some(&link.destination_id) == donor);
        for id in self.link_ids(group_id(group), is_outdated) {
            if let Some(link) = self.project_mut(&id) {
                if link.settle {
                    continue_sync(link, now);
                } else {
                    settle_sync(link, now, "");
                }
                bump(link, now)?;
            }
        }
        Ok(0)
    }

    /// Ends the relay. The new links to the joining sites start where the links to the donor have settled.
    pub(super) fn hand_over(&mut self, now: i64, group: &GroupRecord) -> CommandResult {
        let Some(join) = group.join.as_ref().filter(|_| self.is_donor_held(group)) else {
            return refuse(codes::api::CONFLICT, "the links to the donor have not settled");
        };

        let id = group_id(group);
        let starts: Vec<(String, String)> = self
            .links(id)
            .filter(|link| link.destination_id == join.donor)
            .filter_map(|link| Some((link.source_id.clone(), settled(link)?.clone())))
            .collect();

        for incoming in self.link_ids(id, |link| join.sites.contains(&link.destination_id)) {
            let Some(link) = self.project_mut(&incoming) else {
                continue;
            };
            if link.source_id == join.donor {
                for component in &mut link.components {
                    if FILTERING_COMPONENTS
                        .iter()
                        .any(|kind| component.kind == kind.as_str())
                    {
                        restart_component(component, now);
                    }
                }
            } else if let Some((_, start)) = starts.iter().find(|(site, _)| *site == link.source_id) {
                link.log_start.clone_from(start);
            } else {
                let message = format!("the source of {incoming} has no link to the donor");
                return refuse(codes::api::INTERNAL, message);
            }
            bump(link, now)?;
        }

        // A link takes turns with others at its destination only if the group had three sites when it started.
        let is_outgoing = |link: &ProjectRecord| link.source_id == join.donor && !is_copy(link, join);
        for outgoing in self.link_ids(id, is_outgoing) {
            if let Some(link) = self.project_mut(&outgoing) {
                continue_sync(link, now);
                bump(link, now)?;
            }
        }
        Ok(0)
    }
}
