//! Change logs shared by several projects. The design is in `node/docs/design/change-log.md`.
//!
//! A shared log belongs to none of its readers. It is owned by a dedicated project whose only component is a Store.
//! That project starts with the first reader and is released with the last.

use std::sync::Arc;

use oms_proto::{
    meta::ProjectRecord,
    v1::{Project, ProjectSpec, ProjectState, Step, StepKind, StepState, Steps},
};
use oms_types::codes;

use crate::{
    project::{bump, release, resume, running_state, touch},
    state::{CommandResult, MetaState, project_id, project_name, refuse},
};

/// The project that keeps the shared log which its first reader names.
fn new_log_project(reader: &ProjectRecord, now: i64) -> ProjectRecord {
    let id = reader.log_project.clone();
    let spec = ProjectSpec {
        name: format!("change log {id}"),
        source: reader
            .public
            .as_ref()
            .and_then(|project| project.spec.as_ref())
            .map(|spec| spec.source.clone())
            .unwrap_or_default(),
        steps: Some(Steps {
            incremental: true,
            ..Default::default()
        }),
        ..Default::default()
    };

    let project = Project {
        id: id.clone(),
        spec: Some(spec),
        state: ProjectState::Init as i32,
        steps: vec![Step {
            kind: StepKind::TransferIncrLogPull as i32,
            state: StepState::Init as i32,
            ..Default::default()
        }],
        version: 1,
        created_at_ms: now,
        updated_at_ms: now,
        ..Default::default()
    };

    ProjectRecord {
        public: Some(project),
        source_id: reader.source_id.clone(),
        // A shared log writes nowhere; every record names two ends.
        destination_id: reader.source_id.clone(),
        keeps_log: true,
        ..Default::default()
    }
}

fn state_of(record: &ProjectRecord) -> ProjectState {
    record
        .public
        .as_ref()
        .map_or(ProjectState::Unspecified, Project::state)
}

impl MetaState {
    /// The projects that read, or are about to read, the change log that a project keeps: all that name it and are not released.
    pub fn log_readers<'s>(&'s self, log: &'s str) -> impl Iterator<Item = &'s ProjectRecord> {
        self.projects().filter(move |record| {
            !log.is_empty() && record.log_project == log && state_of(record) != ProjectState::Released
        })
    }

    /// Gives a new project that wants to share a log the one that its source has. If there is none, one is created under the
    /// id that the project names.
    pub(crate) fn find_log(&mut self, now: i64, record: &mut ProjectRecord) {
        if record.log_project.is_empty() {
            return;
        }

        let goes_on = |record: &ProjectRecord| {
            !matches!(state_of(record), ProjectState::Releasing | ProjectState::Released)
        };
        let known = self
            .projects()
            .find(|known| known.keeps_log && known.source_id == record.source_id && goes_on(known))
            .map(|record| project_id(record).to_owned());
        if let Some(known) = known {
            record.log_project = known;
            return;
        }

        let log = new_log_project(record, now);
        self.projects.insert(record.log_project.clone(), Arc::new(log));
    }

    /// Starts or resumes a shared log when one of its readers does.
    pub(crate) fn wake_log(&mut self, now: i64, reader: &str) {
        let Some(id) = self.projects.get(reader).map(|record| record.log_project.clone()) else {
            return;
        };
        let Some(log) = self.project_mut(&id) else {
            return;
        };

        match state_of(log) {
            ProjectState::Init => {
                if let Some(project) = log.public.as_mut() {
                    project.set_state(ProjectState::Running);
                    project.started_at_ms = now;
                }
            }
            ProjectState::Failed => {
                let error = log.public.as_ref().and_then(|project| project.error.clone());
                resume(log);
                // Readers that failed with the log resume with it.
                let failed: Vec<String> = self
                    .log_readers(&id)
                    .filter(|record| state_of(record) == ProjectState::Failed)
                    .filter(|record| {
                        record
                            .public
                            .as_ref()
                            .is_some_and(|project| project.error == error)
                    })
                    .map(|record| project_id(record).to_owned())
                    .collect();
                for reader in failed {
                    if let Some(record) = self.project_mut(&reader) {
                        resume(record);
                        // `bump` only refuses an empty record.
                        let _ = bump(record, now);
                    }
                }
            }
            _ => return,
        }

        if let Some(project) = self.project_mut(&id).and_then(|record| record.public.as_mut()) {
            let _ = touch(project, now);
        }
    }

    /// Fails the readers of a failed log with its error. A sub-project waits with its project.
    pub(crate) fn fail_readers(&mut self, now: i64, log: &str) {
        let Some(record) = self.projects.get(log).filter(|record| record.keeps_log) else {
            return;
        };
        let error = record.public.as_ref().and_then(|project| project.error.clone());
        if state_of(record) != ProjectState::Failed {
            return;
        }
        let readers: Vec<String> = self
            .log_readers(log)
            .map(|record| project_id(record).to_owned())
            .collect();
        for reader in readers {
            let Some(project) = self
                .project_mut(&reader)
                .and_then(|record| record.public.as_mut())
            else {
                continue;
            };
            if project.parent.is_empty() && project.state() == running_state(project) {
                project.set_state(ProjectState::Failed);
                project.error.clone_from(&error);
                let _ = touch(project, now);
            }
        }
    }

    /// Releases a log that has no readers any more.
    pub(crate) fn leave_log(&mut self, now: i64, log: &str) {
        if self.log_readers(log).next().is_some() {
            return;
        }
        let Some(record) = self.project_mut(log).filter(|record| record.keeps_log) else {
            return;
        };
        match state_of(record) {
            ProjectState::Init => {
                self.projects.remove(log);
            }
            ProjectState::Releasing | ProjectState::Released => {}
            _ => {
                release(record, false);
                let _ = bump(record, now);
            }
        }
    }

    /// Refuses a user's command on a project that only keeps a log.
    pub(crate) fn check_not_a_log(&self, id: &str) -> CommandResult {
        let Some(record) = self.projects.get(id).filter(|record| record.keeps_log) else {
            return Ok(0);
        };
        let readers: Vec<&str> = self.log_readers(id).map(project_name).collect();
        if readers.is_empty() && state_of(record) == ProjectState::Released {
            return Ok(0);
        }
        refuse(
            codes::api::WRONG_STATE,
            format!(
                "it keeps the change log that these projects read, and goes with the last of them: {}",
                readers.join(", ")
            ),
        )
    }
}
