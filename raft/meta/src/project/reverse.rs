//! Reverse replication: projects that replicate changes from the destination back to the source. The design is in
//! `node/docs/design/reverse-and-loops.md`.

use oms_proto::{
    meta::{ProjectRecord, QualifiedName, SelectedObject},
    v1::{Project, ProjectState, StepKind},
};
use oms_types::{ErrorCode, ProjectId, codes};

use super::changes::is_under_way;
use crate::{
    replay::OldRule,
    state::{CommandResult, MetaState, project_name, refuse},
    steps_of,
    switchover::{creates_reverse_project, forward_stopped, under_way},
};

impl MetaState {
    /// The reverse projects of a project that are not released, by id.
    pub fn reverse_projects<'a>(&'a self, of: &'a str) -> impl Iterator<Item = &'a ProjectRecord> {
        self.projects().filter(move |r| {
            let project = r.public.as_ref();
            project.is_some_and(|p| p.reverse_of == of && p.state() != ProjectState::Released)
        })
    }

    /// The project that replicates this one's changes back, now or later: its reverse project, or its forward project
    /// while that has not stopped.
    pub fn opposite_project<'a>(&'a self, project: &'a Project) -> Option<&'a ProjectRecord> {
        let goes_on = |r: &&ProjectRecord| r.public.as_ref().is_some_and(|p| !forward_stopped(p));
        let forward = self.projects.get(&project.reverse_of).map(AsRef::as_ref);
        let forward = forward.filter(|r| {
            let state = r.public.as_ref().map(Project::state);
            !matches!(
                state,
                None | Some(ProjectState::Releasing | ProjectState::Released)
            )
        });
        self.reverse_projects(&project.id)
            .find(goes_on)
            .or_else(|| forward.filter(goes_on))
    }

    /// Why a record must not become a reverse project, if it wants to be one and must not.
    pub(crate) fn reverse_obstacle(&self, record: &ProjectRecord) -> Option<(ErrorCode, String)> {
        let project = record.public.as_ref()?;
        if project.reverse_of.is_empty() {
            return None;
        }
        let invalid = |message: String| Some((codes::api::INVALID_ARGUMENT, message));
        let wrong = |message: String| Some((codes::api::WRONG_STATE, message));
        let Some((forward, of)) = self
            .projects
            .get(&project.reverse_of)
            .and_then(|r| Some((r.as_ref(), r.public.as_ref()?)))
        else {
            return Some((
                codes::api::NOT_FOUND,
                format!("project {} does not exist", project.reverse_of),
            ));
        };
        let id = |p: &Project| p.id.parse::<ProjectId>().ok();
        let related = match (id(project), id(of)) {
            (Some(own), Some(of)) => own != of && own.family() == of.family(),
            _ => false,
        };
        if !related {
            return invalid(format!(
                "{:?} is not the id of a reverse project of {}: its writes would not be told from others",
                project.id, of.id
            ));
        }
        if record.source_id != forward.destination_id || record.destination_id != forward.source_id {
            return invalid(
                "a reverse project has its project's source and destination exchanged".to_owned(),
            );
        }
        let may_fold = !self.replays(OldRule::ExactReverseNames);
        if !record
            .selection
            .iter()
            .all(|o| is_reversed_table(o, &forward.selection, may_fold))
        {
            return invalid(
                "a reverse project moves its project's tables in the opposite direction, and no others"
                    .to_owned(),
            );
        }
        let alone = project.spec.as_ref().is_some_and(|spec| {
            steps_of(spec).iter().all(|s| {
                matches!(
                    s.kind(),
                    StepKind::TransferPrecheck | StepKind::TransferIncrLogPull | StepKind::IncrTransfer
                )
            })
        });
        if !alone {
            return invalid("a reverse project has the step `incremental` alone".to_owned());
        }
        if !of.parent.is_empty() {
            return wrong(format!(
                "it moves objects that were added to project {}",
                of.parent
            ));
        }
        if matches!(
            of.state(),
            ProjectState::Init | ProjectState::Releasing | ProjectState::Released
        ) {
            return wrong(format!(
                "project {:?} is {}; its changes can come back while it moves something",
                project_name(forward),
                of.state().name()
            ));
        }
        if forward_stopped(of) && record.log_start.is_empty() {
            return wrong(format!(
                "project {:?} has switched over: what was written at its destination since would be missed by a link that begins now",
                project_name(forward)
            ));
        }
        // The switchover's own reverse project begins after everything that the switchover has written.
        if under_way(of).is_some_and(|s| !creates_reverse_project(s, &record.log_start)) {
            return wrong(format!(
                "project {:?} is switching over; wait for that",
                project_name(forward)
            ));
        }
        if of.changes.last().is_some_and(is_under_way) {
            return wrong(format!(
                "objects are being added to project {:?}; wait for that",
                project_name(forward)
            ));
        }
        let counts = |r: &&ProjectRecord| !r.public.as_ref().is_some_and(forward_stopped);
        if let Some(other) = self.reverse_projects(&of.id).find(counts) {
            return Some((
                codes::api::ALREADY_EXISTS,
                format!(
                    "project {:?} has a reverse project already: {:?}",
                    project_name(forward),
                    project_name(other)
                ),
            ));
        }
        None
    }

    /// Refuses to add objects where a link in the other direction would not know of them.
    pub(crate) fn has_fixed_objects(&self, project: &Project) -> CommandResult {
        if !project.reverse_of.is_empty() {
            return refuse(
                codes::api::WRONG_STATE,
                format!(
                    "it brings changes of project {} back; its objects are those of that project",
                    project.reverse_of
                ),
            );
        }
        match self.reverse_projects(&project.id).next() {
            Some(reverse) => refuse(
                codes::api::WRONG_STATE,
                format!(
                    "its changes come back by project {:?}, which would not know of the objects; release that first",
                    project_name(reverse)
                ),
            ),
            None => Ok(0),
        }
    }
}

/// Whether the object is one of the tables with its names exchanged.
fn is_reversed_table(object: &SelectedObject, tables: &[SelectedObject], may_fold: bool) -> bool {
    // A destination that folds case has the tables under their names in lower case.
    let folded = |name: &QualifiedName| QualifiedName {
        database: name.database.to_lowercase(),
        table: name.table.to_lowercase(),
    };
    let is_read = |t: &SelectedObject| {
        t.destination == object.source || (may_fold && t.destination.as_ref().map(folded) == object.source)
    };
    !object.view
        && tables
            .iter()
            .any(|t| !t.view && t.source == object.destination && is_read(t))
}
