//! Keeps a sub-project and its project in step: the one follows the other's commands, and passes its outcome back.

use std::sync::Arc;

use oms_proto::{
    meta::{ProjectChange, ProjectRecord},
    v1::{JoinPhase, ObjectChangeState, Project, ProjectState},
};

use super::{end, is_open};
use crate::{
    project::{release, resume, running_state, suspend, touch},
    state::MetaState,
};

impl MetaState {
    /// Pauses, resumes or ends a sub-project together with its project.
    pub(crate) fn follow_parent(&mut self, now: i64, id: &str, change: ProjectChange, force: bool) {
        let open = self.projects.get(id).and_then(|record| {
            let change = record
                .public
                .as_ref()?
                .changes
                .last()
                .filter(|change| is_open(change))?;
            Some((change.sub_project.clone(), change.state()))
        });
        if change == ProjectChange::Release && force {
            self.force_sub_projects(id);
        }
        let Some((sub, state)) = open else {
            return;
        };

        let sub_state = self
            .projects
            .get(&sub)
            .and_then(|record| record.public.as_ref())
            .map(Project::state);
        let mut ended = None;
        match (change, sub_state) {
            (ProjectChange::Pause, Some(ProjectState::Running | ProjectState::Finished)) => {
                self.change_sub_project(now, &sub, suspend);
            }
            (ProjectChange::Resume, _) if state == ObjectChangeState::Pending => self.begin_pending(now, id),
            (ProjectChange::Resume, Some(ProjectState::Suspend)) => {
                self.change_sub_project(now, &sub, resume)
            }
            (ProjectChange::Release, Some(ProjectState::Init)) => {
                self.projects.remove(&sub);
                ended = Some(ObjectChangeState::Canceled);
            }
            (ProjectChange::Release, _) => {
                self.change_sub_project(now, &sub, |record| release(record, force));
                ended = Some(ObjectChangeState::Aborted);
            }
            _ => {}
        }

        let change = self
            .project_mut(id)
            .and_then(|record| record.public.as_mut()?.changes.last_mut());
        if let (Some(to), Some(change)) = (ended, change) {
            end(change, to, now);
        }
    }

    /// Changes a sub-project's record, if it exists, and raises its version.
    pub(super) fn change_sub_project(&mut self, now: i64, id: &str, change: impl FnOnce(&mut ProjectRecord)) {
        if let Some(record) = self.project_mut(id) {
            change(record);
            if let Some(project) = record.public.as_mut() {
                // `touch` never refuses.
                let _ = touch(project, now);
            }
        }
    }

    /// Forces the release of the project's sub-projects that are being released.
    fn force_sub_projects(&mut self, parent: &str) {
        for record in self.projects.values_mut() {
            let is_releasing_child = record.public.as_ref().is_some_and(|project| {
                project.parent == parent && project.state() == ProjectState::Releasing
            });
            if is_releasing_child {
                Arc::make_mut(record).release_forced = true;
            }
        }
    }

    /// Starts the sub-project of a pending change.
    pub(super) fn begin_pending(&mut self, now: i64, id: &str) {
        let Some(project) = self.project_mut(id).and_then(|record| record.public.as_mut()) else {
            return;
        };
        let Some(change) = project.changes.last_mut() else {
            return;
        };
        change.set_state(ObjectChangeState::Running);
        let sub = change.sub_project.clone();
        project.set_state(running_state(project));
        self.change_sub_project(now, &sub, |record| {
            if let Some(sub_project) = record.public.as_mut() {
                sub_project.set_state(ProjectState::Running);
                sub_project.started_at_ms = now;
            }
        });
    }

    /// Copies a sub-project's outcome to its project's change.
    pub(crate) fn note_sub_project(&mut self, now: i64, id: &str) {
        let Some(sub) = self.projects.get(id).and_then(|record| record.public.as_ref()) else {
            return;
        };
        if sub.parent.is_empty() {
            return;
        }

        let state = sub.state();
        let error = sub.error.clone();
        let parent = sub.parent.clone();
        let Some(project) = self
            .project_mut(&parent)
            .and_then(|record| record.public.as_mut())
        else {
            return;
        };
        let Some(change) = project
            .changes
            .last_mut()
            .filter(|change| change.sub_project == id)
        else {
            return;
        };

        use ObjectChangeState as State;
        let to = match (state, change.state()) {
            (ProjectState::Failed, State::Running | State::Integrating) => State::Failed,
            (ProjectState::Running, State::Failed) if change.phase() == JoinPhase::Unspecified => {
                State::Running
            }
            (ProjectState::Running, State::Failed) => State::Integrating,
            _ => return,
        };
        change.set_state(to);
        change.error = error;
        // `touch` never refuses.
        let _ = touch(project, now);
    }
}
