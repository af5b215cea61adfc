//! Names the two databases of a project as the first project of its switchovers does, and says which one takes writes.

use oms_proto::v1::{
    Connection, ListDataSourcesRequest, ListProjectsRequest, Project, SwitchStepKind, Switchover,
    SwitchoverState, TrafficState,
};
use serde::Serialize;

use crate::{client::Context, error::CliError, output::Output};

/// A database, and its role in the first direction.
#[derive(Clone, Debug)]
pub(super) struct Database {
    /// `source` or `destination`.
    pub(super) role: &'static str,
    pub(super) connection: Connection,
}

impl Database {
    fn name(&self) -> String {
        format!(
            "the {} ({}:{})",
            self.role, self.connection.host, self.connection.port
        )
    }
}

/// The statement that lifts what `--set-read-only` has set.
#[cfg(feature = "daemon")]
fn writable_statement(connection: &Connection) -> Option<String> {
    oms_node::CONNECTORS.writable_statement(connection)
}

/// A client without the daemon has no connectors.
#[cfg(not(feature = "daemon"))]
fn writable_statement(_connection: &Connection) -> Option<String> {
    None
}

/// The ends of a project. A switchover moves the applications `from` the one `to` the other.
#[derive(Clone, Debug)]
pub(crate) struct Direction {
    pub(super) from: Database,
    pub(super) to: Database,
    /// The reverse project has begun a switchover of its own, so this project no longer says where traffic belongs.
    pub(super) is_superseded: bool,
}

/// The database that applications may write to.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Writable {
    /// `source` or `destination`; `None` in a write stop, or if the node does not answer.
    writable: Option<&'static str>,
    /// Makes the database that the switchover leaves writable again.
    statement: Option<String>,
    message: String,
}

impl Writable {
    /// A closed terminal must not change how the command ends, so errors are ignored.
    pub(crate) fn print(&self, out: &Output) {
        let _ = match out.is_json() {
            true => out.note(&serde_json::json!(self).to_string()),
            false => out.note(&self.message),
        };
    }
}

impl Direction {
    pub(crate) async fn of(context: &Context, project: &Project) -> Result<Self, CliError> {
        let request = ListProjectsRequest {
            with_sub_projects: true,
            ..ListProjectsRequest::default()
        };
        let listed = context.projects().await?.list_projects(request).await;
        let projects = listed.map_err(context.failed())?.into_inner().projects;
        let listed = context
            .data_sources()
            .await?
            .list_data_sources(ListDataSourcesRequest::default())
            .await;
        let data_sources = listed.map_err(context.failed())?.into_inner().data_sources;

        let forward_of = |project: &Project| projects.iter().find(|other| other.id == project.reverse_of);
        let ancestry =
            std::iter::successors(Some(project), |project| forward_of(project)).take(projects.len() + 1);
        let reversals = ancestry.filter(|project| !project.reverse_of.is_empty()).count();
        let (from_role, to_role) = match reversals % 2 {
            0 => ("source", "destination"),
            _ => ("destination", "source"),
        };

        let database = |role: &'static str, name: &str| {
            let found = data_sources.iter().find(|d| d.name == name || d.id == name);
            let connection = found.and_then(|d| d.connection.clone());
            connection
                .map(|connection| Database { role, connection })
                .ok_or_else(|| CliError::Usage(format!("the data source {name:?} is not visible to you")))
        };
        let spec = project.spec.clone().unwrap_or_default();
        Ok(Self {
            from: database(from_role, &spec.source)?,
            to: database(to_role, &spec.destination)?,
            is_superseded: projects
                .iter()
                .any(|other| other.reverse_of == project.id && !other.switchovers.is_empty()),
        })
    }

    /// The database that takes writes after the project's last switchover, if it has any.
    pub(crate) fn writable(&self, switchover: Option<&Switchover>) -> Writable {
        let Some(switchover) = switchover else {
            return Self::only(&self.from, "");
        };
        let is_frozen = switchover.source_writes.is_some_and(|before| !before.read_only);
        let held = match switchover.traffic() {
            TrafficState::Held => "; traffic may still be held: repeat the command with --traffic-command",
            _ => "",
        };

        if switchover.is_destination_ready() {
            let rule = if is_frozen {
                "is read-only"
            } else {
                "must not be written"
            };
            return Self::only(&self.to, &format!("; {} {rule}{held}", self.from.name()));
        }
        let is_undo_skipped = switchover.state() == SwitchoverState::Canceled
            && is_frozen
            && switchover
                .skips
                .iter()
                .any(|skip| skip.step() == SwitchStepKind::WritesStopped);
        if !switchover.is_in_write_stop() && !is_undo_skipped {
            return Self::only(&self.from, held);
        }

        let next = match switchover.state() {
            SwitchoverState::Running if switchover.forward_stopped => {
                "replication has ended, so the switchover can only be finished: repeat its command"
            }
            SwitchoverState::Running => "finish or cancel the switchover",
            _ => "the switchover is not undone",
        };
        self.neither(
            &format!("writes are stopped at both databases; {next}"),
            is_frozen,
        )
    }

    /// What is left to say when the node does not answer.
    pub(super) fn unknown(&self, may_be_frozen: bool) -> Writable {
        let state = "the switchover's state is not known; repeat the command, which finishes or undoes it";
        self.neither(state, may_be_frozen)
    }

    fn only(database: &Database, more: &str) -> Writable {
        Writable {
            writable: Some(database.role),
            statement: None,
            message: format!("the writable database is {}{more}", database.name()),
        }
    }

    fn neither(&self, state: &str, is_frozen: bool) -> Writable {
        let statement = writable_statement(&self.from.connection).filter(|_| is_frozen);
        let way_out = match &statement {
            Some(statement) => format!("run this at {}: {statement}", self.from.name()),
            None if is_frozen => format!("switch the read-only setting of {} off", self.from.name()),
            None => format!("use {}, which is not read-only", self.from.name()),
        };

        Writable {
            writable: None,
            statement,
            message: format!(
                "{state}. To give it up while no application has used {}, {way_out}",
                self.to.name()
            ),
        }
    }
}

#[cfg(all(test, feature = "daemon"))]
mod tests {
    use oms_proto::v1::{DataSourceKind, SourceWrites, SwitchStep, SwitchStepState};

    use super::*;

    #[test]
    fn every_state_names_the_writable_database_or_the_statement() {
        use {SwitchStepKind as K, SwitchStepState as Step, SwitchoverState as S};
        let database = |role| Database {
            role,
            connection: Connection {
                kind: DataSourceKind::Mysql as i32,
                ..Connection::default()
            },
        };
        let direction = Direction {
            from: database("source"),
            to: database("destination"),
            is_superseded: false,
        };

        for (state, kind, step, is_frozen, expected) in [
            (S::Running, K::Prepared, Step::Running, false, Some("source")),
            (
                S::Running,
                K::WritesStopped,
                Step::NeedsUser,
                false,
                Some("source"),
            ),
            (S::Running, K::WritesStopped, Step::Failed, false, Some("source")),
            (S::Running, K::WritesStopped, Step::Failed, true, None),
            (S::Running, K::Drained, Step::Running, false, None),
            (S::Running, K::Objects, Step::NeedsUser, true, None),
            (S::Running, K::Objects, Step::Done, true, Some("destination")),
            (S::Cancelling, K::Drained, Step::Running, true, None),
            (S::Canceled, K::Drained, Step::Running, true, Some("source")),
            (S::Done, K::Objects, Step::Skipped, false, Some("destination")),
        ] {
            let switchover = Switchover {
                state: state as i32,
                steps: vec![SwitchStep {
                    kind: kind as i32,
                    state: step as i32,
                    ..SwitchStep::default()
                }],
                source_writes: is_frozen.then(SourceWrites::default),
                ..Switchover::default()
            };

            let found = direction.writable(Some(&switchover));

            assert_eq!(found.writable, expected, "{state:?} {kind:?} {step:?}");
            assert_eq!(
                found.message.contains("SET GLOBAL read_only = OFF"),
                is_frozen && expected.is_none(),
                "{found:?}"
            );
        }
    }
}
