//! Names the two databases of a project as its migration's first project does, and prints which one takes writes.

use oms_proto::v1::{Migration, MigrationDatabase, ProjectRequest, WritableDatabase};
use oms_types::swap_end_names;
use serde::Serialize;

use crate::{client::Context, error::CliError, output::Output};

/// Asks the node for the migration that a project belongs to.
pub(crate) async fn migration_of(context: &Context, project: &str) -> Result<Migration, CliError> {
    let request = ProjectRequest {
        project: project.to_owned(),
    };

    let found = context.projects().await?.get_migration(request).await;
    Ok(found.map_err(context.failed())?.into_inner())
}

/// A database, and its role in the first direction.
#[derive(Clone, Debug)]
pub(super) struct Database {
    /// `source` or `destination`.
    pub(super) role: &'static str,
    pub(super) address: MigrationDatabase,
}

/// The ends of a project. A switchover moves the applications `from` the one `to` the other.
#[derive(Clone, Debug)]
pub(super) struct Direction {
    pub(super) from: Database,
    pub(super) to: Database,
    pub(super) names: EndNames,
}

impl Direction {
    pub(super) fn of(migration: &Migration, project: &str) -> Self {
        let database = |role, address: &Option<MigrationDatabase>| Database {
            role,
            address: address.clone().unwrap_or_default(),
        };
        let source = database("source", &migration.source);
        let destination = database("destination", &migration.destination);

        let is_backward = migration
            .projects
            .iter()
            .any(|p| p.id == project && p.is_backward);
        let names = EndNames { is_backward };
        match is_backward {
            true => Self {
                from: destination,
                to: source,
                names,
            },
            false => Self {
                from: source,
                to: destination,
                names,
            },
        }
    }

    /// The migration's source and destination.
    pub(super) fn in_first_direction(&self) -> [&MigrationDatabase; 2] {
        match self.names.is_backward {
            true => [&self.to.address, &self.from.address],
            false => [&self.from.address, &self.to.address],
        }
    }
}

/// Rewords a project's messages so that "the source" always means the source of the first direction.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EndNames {
    is_backward: bool,
}

impl EndNames {
    pub(super) fn apply(self, text: &str) -> String {
        match self.is_backward {
            true => swap_end_names(text),
            false => text.to_owned(),
        }
    }
}

/// The node's answer about the database that applications may write to.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Writable {
    /// `source` or `destination`; `None` if it is not exactly one of them, or not known.
    pub(super) writable: Option<&'static str>,
    /// Makes the database that a cancellation has left read-only writable again.
    statement: Option<String>,
    message: String,
}

impl Writable {
    pub(crate) fn of(migration: &Migration) -> Self {
        Self {
            writable: match migration.writable() {
                WritableDatabase::Source => Some("source"),
                WritableDatabase::Destination => Some("destination"),
                _ => None,
            },
            statement: Some(migration.writable_statement.clone()).filter(|statement| !statement.is_empty()),
            message: migration.summary.clone().unwrap_or_default().en,
        }
    }

    /// For a node that does not answer in a write stop.
    pub(super) fn unknown() -> Self {
        Self {
            writable: None,
            statement: None,
            message: "it is unknown which database is writable. Change nothing by hand, because the node may still finish the \
                switchover; repeat the command, which finishes or undoes it"
                .to_owned(),
        }
    }

    /// A closed terminal must not change how the command ends, so errors are ignored.
    pub(crate) fn print(&self, out: &Output) {
        let _ = match out.is_json() {
            true => out.note(&serde_json::json!(self).to_string()),
            false => out.note(&self.message),
        };
    }
}
