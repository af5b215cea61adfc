//! Applies the state transitions that the leader proposes while sites join or leave a replication group.
//!
//! The state machine computes the due move again, and accepts a proposal only for that step and the group's present version.
//! A stale or repeated proposal is therefore refused. A move creates its links and changes the phase atomically, so a new
//! leader never finds half of one. If a handover fails, the join returns to its first phase and the held links continue.

use std::sync::Arc;

use oms_proto::{
    meta::{AdvanceGroup, CreateProject, GroupRecord, GroupStep, ProjectRecord, SiteJoin, SiteJoinPhase},
    v1::{ProjectState, SiteState},
};
use oms_types::{ProjectId, codes};

use super::{GroupMove, LinkEnds, donor_of, group_id, history, sites_in, touches, unknown_group};
use crate::{
    MetaState,
    state::{CommandResult, project_id, refuse},
};

impl MetaState {
    pub(crate) fn advance_group(&mut self, now: i64, command: &AdvanceGroup) -> CommandResult {
        let Some(group) = self.groups.get(&command.group) else {
            return unknown_group(&command.group);
        };
        let mut group = GroupRecord::clone(group);
        let is_proposed =
            |due: &GroupMove| due.step == command.step() && group.version == command.expected_version;
        let Some(due) = self.group_move(&group).filter(is_proposed) else {
            return refuse(codes::api::CONFLICT, "the group has changed");
        };

        if command.error.is_some() {
            if due.step == GroupStep::HandOver {
                group.join.get_or_insert_default().set_phase(SiteJoinPhase::Copy);
                group.version = group.version.saturating_add(1);
                self.update_holds(now, &group)?;
            }
            group.error.clone_from(&command.error);
            self.groups.insert(command.group.clone(), Arc::new(group));
            return Ok(command.expected_version);
        }

        if due.created.len() != command.links.len() {
            return refuse(codes::api::INTERNAL, "the move has other links than are due");
        }
        self.atomically(|state| {
            for (ends, link) in due.created.iter().zip(&command.links) {
                state.create_link(now, &group, ends, link)?;
            }
            state.take_step(now, group, due.step)
        })
    }

    fn take_step(&mut self, now: i64, mut group: GroupRecord, step: GroupStep) -> CommandResult {
        let id = group_id(&group).to_owned();
        let leaving = sites_in(&group, SiteState::Leaving);
        let enter = |group: &mut GroupRecord, phase: SiteJoinPhase| {
            group.join.get_or_insert_default().set_phase(phase)
        };

        match step {
            GroupStep::Unspecified => return refuse(codes::api::INTERNAL, "the step is not named"),
            GroupStep::BeginJoin => {
                group.join = Some(SiteJoin {
                    sites: sites_in(&group, SiteState::Joining),
                    donor: donor_of(&group).unwrap_or_default(),
                    phase: SiteJoinPhase::Copy as i32,
                });
            }
            GroupStep::HoldDonor => enter(&mut group, SiteJoinPhase::Hold),
            GroupStep::HandOver => {
                self.hand_over(now, &group)?;
                enter(&mut group, SiteJoinPhase::Handover);
            }
            GroupStep::StartCatchUp => enter(&mut group, SiteJoinPhase::CatchUp),
            GroupStep::StartScan => enter(&mut group, SiteJoinPhase::Scan),
            GroupStep::Activate => activate_joined_sites(&mut group, now),
            GroupStep::ReleaseSites => {
                self.release_links(now, &id, &leaving, false)?;
            }
            GroupStep::RemoveSites => {
                let removed: Vec<&ProjectRecord> =
                    self.links(&id).filter(|link| touches(link, &leaving)).collect();
                history::note_removed(&mut group, &removed);
                for link in self.link_ids(&id, |link| touches(link, &leaving)) {
                    self.delete_project(now, &link)?;
                }
                let sites = &mut group.public.get_or_insert_default().sites;
                sites.retain(|site| site.state() != SiteState::Leaving);
            }
            GroupStep::RemoveGroup => {
                for link in self.link_ids(&id, |_| true) {
                    self.delete_project(now, &link)?;
                }
                self.groups.remove(&id);
                return Ok(0);
            }
        }

        self.update_holds(now, &group)?;
        self.store_group(group)
    }

    /// Creates a link and starts it.
    fn create_link(
        &mut self,
        now: i64,
        group: &GroupRecord,
        ends: &LinkEnds,
        link: &ProjectRecord,
    ) -> CommandResult {
        let id = project_id(link);
        // The link's writes would otherwise be replicated again.
        let is_of_family = id
            .parse::<ProjectId>()
            .is_ok_and(|parsed| parsed.family() == group_id(group));
        if !is_of_family || link.source_id != ends.source || link.destination_id != ends.destination {
            return refuse(codes::api::INTERNAL, format!("{id} is not a link that is due"));
        }

        let mut record = link.clone();
        if let (Some(project), Some(group)) = (record.public.as_mut(), &group.public) {
            project.group.clone_from(&group.id);
            project.owner.clone_from(&group.owner);
            project.department.clone_from(&group.department);
        }
        self.create_project(now, &CreateProject { record: Some(record) })?;

        if let Some(project) = self.project_mut(id).and_then(|record| record.public.as_mut()) {
            project.set_state(ProjectState::Running);
            project.started_at_ms = now;
        }
        Ok(0)
    }
}

/// Ends the join, and makes its sites active.
fn activate_joined_sites(group: &mut GroupRecord, now: i64) {
    let joined = group.join.take().unwrap_or_default().sites;
    for site in &mut group.public.get_or_insert_default().sites {
        if joined.contains(&site.data_source) {
            site.set_state(SiteState::Active);
        }
    }
    for site in joined {
        history::note_active(group, site, now);
    }
}
