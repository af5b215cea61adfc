//! Reverse replication: projects that replicate changes from the destination back to the source. The design is in
//! `node/docs/design/reverse-and-loops.md`.
//!
//! A reverse project's id is of its project's family, so that each skips the other's writes and no change loops. It
//! replicates exactly that project's tables, or some of them, with the two ends exchanged. After a switchover it needs a
//! start position, because one that began now would miss what was written at the destination since.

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
    pub fn reverse_projects<'a>(&'a self, forward_id: &'a str) -> impl Iterator<Item = &'a ProjectRecord> {
        self.projects().filter(move |record| {
            let project = record.public.as_ref();
            project.is_some_and(|project| {
                project.reverse_of == forward_id && project.state() != ProjectState::Released
            })
        })
    }

    /// The project that replicates this one's changes back, now or later: its reverse project, or its forward project
    /// while that has not stopped.
    pub fn opposite_project<'a>(&'a self, project: &'a Project) -> Option<&'a ProjectRecord> {
        let goes_on = |record: &&ProjectRecord| {
            record
                .public
                .as_ref()
                .is_some_and(|project| !forward_stopped(project))
        };
        let forward = self.projects.get(&project.reverse_of).map(AsRef::as_ref);
        let forward = forward.filter(|record| {
            let state = record.public.as_ref().map(Project::state);
            !matches!(
                state,
                None | Some(ProjectState::Releasing | ProjectState::Released)
            )
        });
        self.reverse_projects(&project.id)
            .find(goes_on)
            .or_else(|| forward.filter(goes_on))
    }

    /// Why the record cannot become the reverse project that it asks to be. `None` also if it asks for none.
    pub(crate) fn reverse_obstacle(&self, record: &ProjectRecord) -> Option<(ErrorCode, String)> {
        let project = record.public.as_ref()?;
        if project.reverse_of.is_empty() {
            return None;
        }
        let Some((forward, forward_project)) = self
            .projects
            .get(&project.reverse_of)
            .and_then(|record| Some((record.as_ref(), record.public.as_ref()?)))
        else {
            return Some((
                codes::api::NOT_FOUND,
                format!("project {} does not exist", project.reverse_of),
            ));
        };

        let may_fold = !self.replays(OldRule::ExactReverseNames);
        if let Some(message) = reverse_mismatch(record, project, forward, forward_project, may_fold) {
            return Some((codes::api::INVALID_ARGUMENT, message));
        }
        if let Some(message) = forward_state_obstacle(record, forward, forward_project) {
            return Some((codes::api::WRONG_STATE, message));
        }

        let is_replicating = |record: &&ProjectRecord| !record.public.as_ref().is_some_and(forward_stopped);
        if let Some(other) = self.reverse_projects(&forward_project.id).find(is_replicating) {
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

    /// Refuses to add objects where a project in the other direction would not know of them.
    pub(crate) fn check_not_reversed(&self, project: &Project) -> CommandResult {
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

/// How a would-be reverse project fails to mirror its forward project, if it does.
fn reverse_mismatch(
    record: &ProjectRecord,
    project: &Project,
    forward: &ProjectRecord,
    forward_project: &Project,
    may_fold: bool,
) -> Option<String> {
    let id = |project: &Project| project.id.parse::<ProjectId>().ok();
    let is_same_family = match (id(project), id(forward_project)) {
        (Some(own), Some(other)) => own != other && own.family() == other.family(),
        _ => false,
    };
    if !is_same_family {
        return Some(format!(
            "{:?} is not the id of a reverse project of {}: its writes would not be told from others",
            project.id, forward_project.id
        ));
    }

    if record.source_id != forward.destination_id || record.destination_id != forward.source_id {
        return Some("a reverse project has its project's source and destination exchanged".to_owned());
    }
    if !record
        .selection
        .iter()
        .all(|object| is_reversed_table(object, &forward.selection, may_fold))
    {
        return Some(
            "a reverse project moves its project's tables in the opposite direction, and no others"
                .to_owned(),
        );
    }

    let is_incremental_only = project.spec.as_ref().is_some_and(|spec| {
        steps_of(spec).iter().all(|step| {
            matches!(
                step.kind(),
                StepKind::TransferPrecheck | StepKind::TransferIncrLogPull | StepKind::IncrTransfer
            )
        })
    });
    if !is_incremental_only {
        return Some("a reverse project has the step `incremental` alone".to_owned());
    }
    None
}

/// Why the state of the forward project allows no new reverse project now, if so.
fn forward_state_obstacle(
    record: &ProjectRecord,
    forward: &ProjectRecord,
    forward_project: &Project,
) -> Option<String> {
    if !forward_project.parent.is_empty() {
        return Some(format!(
            "it moves objects that were added to project {}",
            forward_project.parent
        ));
    }
    if matches!(
        forward_project.state(),
        ProjectState::Init | ProjectState::Releasing | ProjectState::Released
    ) {
        return Some(format!(
            "project {:?} is {}; its changes can come back while it moves something",
            project_name(forward),
            forward_project.state().name()
        ));
    }

    if forward_stopped(forward_project) && record.log_start.is_empty() {
        return Some(format!(
            "project {:?} has switched over: what was written at its destination since would be missed by a link that begins now",
            project_name(forward)
        ));
    }
    // The switchover's own reverse project begins after everything that the switchover has written.
    if under_way(forward_project)
        .is_some_and(|switchover| !creates_reverse_project(switchover, &record.log_start))
    {
        return Some(format!(
            "project {:?} is switching over; wait for that",
            project_name(forward)
        ));
    }

    if forward_project.changes.last().is_some_and(is_under_way) {
        return Some(format!(
            "objects are being added to project {:?}; wait for that",
            project_name(forward)
        ));
    }
    None
}

/// Whether the object is one of the tables with its names exchanged.
fn is_reversed_table(object: &SelectedObject, tables: &[SelectedObject], may_fold: bool) -> bool {
    // A destination that folds case has the tables under their names in lower case.
    let folded = |name: &QualifiedName| QualifiedName {
        database: name.database.to_lowercase(),
        table: name.table.to_lowercase(),
    };
    let is_read = |table: &SelectedObject| {
        table.destination == object.source
            || (may_fold && table.destination.as_ref().map(folded) == object.source)
    };
    !object.view
        && tables
            .iter()
            .any(|table| !table.view && table.source == object.destination && is_read(table))
}
