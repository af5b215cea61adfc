//! Describes a project and its reverse projects as one migration.

mod summary;
mod writable;

use oms_core::{Failure, codes};
use oms_meta::{MetaState, MigrationProjects};
use oms_proto::v1::{Migration, MigrationDatabase, MigrationProject, Project, Switchover};

use super::{ProjectApi, find, public};
use crate::CONNECTORS;

/// An end of the first direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Source,
    Destination,
}

impl End {
    /// The end that a project of this direction reads.
    fn read_by(is_backward: bool) -> Self {
        match is_backward {
            true => Self::Destination,
            false => Self::Source,
        }
    }

    fn other(self) -> Self {
        match self {
            Self::Source => Self::Destination,
            Self::Destination => Self::Source,
        }
    }
}

impl ProjectApi {
    pub(super) async fn migration(&self, name: &str) -> Result<Migration, Failure> {
        let state = self.0.visible().await?;
        let asked = public(find(&state, name)?)?;
        let marks = Box::pin(writable::read_marks(&self.0, &state, &asked)).await;

        // After the marks, so that a switchover of this cluster that has marked its tables meanwhile is known.
        let state = self.0.visible().await?;
        let asked = public(find(&state, &asked.id)?)?;
        let projects = state.migration_of(&asked);
        let answer = writable::decide(&projects, &marks);

        let mut migration = Migration {
            projects: projects.directed().map(listed).collect(),
            source: Some(database(&state, &projects, End::Source)?),
            destination: Some(database(&state, &projects, End::Destination)?),
            writable: answer.database() as i32,
            at_ms: self.0.metadata.now_ms(),
            ..Migration::default()
        };
        if let Some((project, switchover)) = projects.latest_switchover() {
            migration.switching_project.clone_from(&project.id);
            migration.switchover = Some(brief(&state, project, switchover));
            if writable::is_left_read_only(switchover) {
                migration.writable_statement = writable_statement(&state, project).unwrap_or_default();
            }
        }
        if let Some(project) = projects.replicating().next() {
            let health = self.with_health(&state, find(&state, &project.id)?).await?.health;
            migration.replicating_project.clone_from(&project.id);
            migration.lag_ms = health.and_then(|health| health.lag_ms);
        }

        migration.summary = Some(summary::of(&answer, &migration));
        Ok(migration)
    }
}

fn listed((project, is_backward): (&Project, bool)) -> MigrationProject {
    MigrationProject {
        id: project.id.clone(),
        name: project
            .spec
            .as_ref()
            .map(|spec| spec.name.clone())
            .unwrap_or_default(),
        is_backward,
    }
}

fn brief(state: &MetaState, project: &Project, switchover: &Switchover) -> Switchover {
    Switchover {
        items: Vec::new(),
        planned_items: Vec::new(),
        accounts: Vec::new(),
        log: Vec::new(),
        next_step: state.next_step(project) as i32,
        ..switchover.clone()
    }
}

/// A data source that was deleted after the release has no address.
fn database(
    state: &MetaState,
    projects: &MigrationProjects<'_>,
    end: End,
) -> Result<MigrationDatabase, Failure> {
    let (first, is_backward) = projects
        .directed()
        .next()
        .ok_or_else(|| Failure::new(codes::api::INTERNAL, "the migration has no project"))?;
    let record = find(state, &first.id)?;
    let id = match end == End::read_by(is_backward) {
        true => &record.source_id,
        false => &record.destination_id,
    };

    let data_source = state.data_source(id).and_then(|found| found.public.clone());
    let data_source = data_source.unwrap_or_default();
    let connection = data_source.connection.unwrap_or_default();
    Ok(MigrationDatabase {
        data_source: data_source.name,
        protocol: CONNECTORS.protocol(connection.kind()).name().to_owned(),
        host: connection.host,
        port: connection.port,
    })
}

/// The statement that lifts the read-only setting of the project's source.
fn writable_statement(state: &MetaState, project: &Project) -> Option<String> {
    let source = state.data_source(&state.project(&project.id)?.source_id)?;

    CONNECTORS.writable_statement(source.public.as_ref()?.connection.as_ref()?)
}
