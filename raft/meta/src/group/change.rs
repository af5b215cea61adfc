//! Pauses, resumes and deletes a group, and resumes links after an outage.

use oms_proto::{
    meta::{ChangeGroup, GroupChange, GroupRecord, ProjectRecord, Recopy, StartRecopy, command::Body},
    v1::{ProjectState, StepState},
};
use oms_types::{Disposition, ErrorCode, codes};

use super::{group_id, state_of, unknown_group};
use crate::{
    MetaCommand, MetaState, capabilities_of,
    component::elapsed,
    project::{bump, resume, suspend},
    state::{CommandResult, project_id, refuse},
};

/// How long a link stays failed before it is tried again.
const RETRY_AFTER_MS: i64 = 5_000;

/// Whether a link has failed with a transient error, long enough ago to be tried again.
fn is_retried(link: &ProjectRecord, now: i64) -> bool {
    lasting_error(link, now).is_some_and(|code| code.disposition() == Disposition::Retry)
}

/// The code with which a link has failed, if that was long enough ago.
fn lasting_error(link: &ProjectRecord, now: i64) -> Option<ErrorCode> {
    let project = link
        .public
        .as_ref()
        .filter(|project| project.state() == ProjectState::Failed)?;
    let code = project
        .error
        .as_ref()
        .and_then(|error| ErrorCode::find(&error.code));
    let failed = project
        .steps
        .iter()
        .filter(|step| step.state() == StepState::Failed);
    let failed_at_ms = failed.map(|step| step.finished_at_ms).max().unwrap_or_default();
    code.filter(|_| elapsed(now, failed_at_ms, RETRY_AFTER_MS))
}

impl MetaState {
    /// The commands that resume links whose servers may be back.
    pub(crate) fn link_retries(&self, now: i64) -> Vec<MetaCommand> {
        let mut commands = Vec::new();
        for group in self.groups().filter(|group| !group.paused) {
            if self.links(group_id(group)).any(|link| is_retried(link, now)) {
                commands.push(Body::ChangeGroup(ChangeGroup {
                    group: group_id(group).to_owned(),
                    change: GroupChange::Retry as i32,
                }));
            }
            for link in self.links(group_id(group)) {
                commands.extend(self.capture_restart(link, now));
            }
        }
        commands
    }

    /// Restarts the capture of a polled site that was not read for longer than it keeps its changes. Anti-entropy then scans.
    ///
    /// A purged binary log is left to the user, who may be able to bring it back.
    fn capture_restart(&self, link: &ProjectRecord, now: i64) -> Option<MetaCommand> {
        let recopy = Recopy {
            all: true,
            capture_only: true,
            ..Recopy::default()
        };
        let is_due = lasting_error(link, now)? == codes::src::LOG_PURGED
            && capabilities_of(self.data_source(&link.source_id)?).net_changes
            && self.recopy_obstacle(link, &recopy).is_none();
        is_due.then(|| {
            Body::StartRecopy(StartRecopy {
                project: project_id(link).to_owned(),
                recopy: Some(recopy),
            })
        })
    }

    pub(crate) fn change_group(&mut self, now: i64, command: &ChangeGroup) -> CommandResult {
        let Some(group) = self.groups.get(&command.group) else {
            return unknown_group(&command.group);
        };
        let mut group = GroupRecord::clone(group);
        if group.deleted && command.change() != GroupChange::Delete {
            return refuse(codes::api::WRONG_STATE, "the group is being deleted");
        }

        match command.change() {
            GroupChange::Unspecified => {
                return refuse(codes::api::INVALID_ARGUMENT, "the change is not named");
            }
            GroupChange::Pause => {
                group.paused = true;
                let links = self.link_ids(&command.group, |link| state_of(link) == ProjectState::Running);
                self.change_links(now, &links, suspend)?;
            }
            GroupChange::Resume => {
                group.paused = false;
                let is_stopped = |link: &ProjectRecord| {
                    matches!(state_of(link), ProjectState::Suspend | ProjectState::Failed)
                };
                let links = self.link_ids(&command.group, is_stopped);
                self.change_links(now, &links, resume_link)?;
            }
            GroupChange::Delete => {
                let sites = group.public.iter().flat_map(|group| &group.sites);
                let sites: Vec<String> = sites.map(|site| site.data_source.clone()).collect();
                self.release_links(now, &command.group, &sites, group.deleted)?;
                group.deleted = true;
            }
            GroupChange::Retry => {
                let links = self.link_ids(&command.group, |link| !group.paused && is_retried(link, now));
                if links.is_empty() {
                    return refuse(codes::api::CONFLICT, "no link is to be tried again");
                }
                self.change_links(now, &links, resume_link)?;
                // The version stays, so that a wait of a join or a leave continues.
                return Ok(group.version);
            }
        }
        self.store_group(group)
    }

    fn change_links(&mut self, now: i64, links: &[String], change: fn(&mut ProjectRecord)) -> CommandResult {
        for id in links {
            if let Some(link) = self.project_mut(id) {
                change(link);
                bump(link, now)?;
            }
        }
        Ok(0)
    }
}

/// Resumes a link. Unlike a user's resumption of the link itself, this does not accept rows that its destination already
/// has.
fn resume_link(link: &mut ProjectRecord) {
    let accepted = link.existing_rows_accepted;
    resume(link);
    link.existing_rows_accepted = accepted;
}
