//! Builds the data sources and the project spec from the arguments of `omsnode migrate`.

use oms_proto::v1::{
    Connection, DatabaseSelection, DdlSynchronization, IncrementalOptions, ProjectSpec, Steps,
    TableErrorPolicy,
};

use super::MigrateArgs;
use crate::{client::Context, connection::ConnectionArgs, error::CliError, password::endpoint_password};

/// The name of the one project.
pub(super) const PROJECT: &str = "migration";

/// The source or the destination of a migration: a data source named after its role.
pub(super) struct MigrationEndpoint {
    pub(super) name: &'static str,
    pub(super) connection: Connection,
    pub(super) password: String,
}

/// The two data sources and the project spec of `omsnode migrate`.
pub(super) struct MigrationPlan {
    pub(super) ends: [MigrationEndpoint; 2],
    pub(super) spec: ProjectSpec,
    /// The mechanism that makes the source retain its log for the migration, also while no command runs.
    pub(super) keeps_log: Option<&'static str>,
    /// The schema that moves because the arguments name none.
    pub(super) assumed_schema: Option<&'static str>,
}

impl MigrationPlan {
    /// The plan with the options that the arguments choose.
    pub(super) async fn from_arguments(arguments: &MigrateArgs, context: &Context) -> Result<Self, CliError> {
        let urls = [&arguments.source, &arguments.destination].map(|url| url.as_deref().unwrap_or_default());
        let mut plan = Self::between(urls, &arguments.database, !arguments.no_incremental, context).await?;
        let has_options = arguments.follow_ddl || arguments.park_tables || arguments.set_replica_identity;
        plan.spec.incremental = has_options.then(|| {
            let mut options = IncrementalOptions {
                set_replica_identity: arguments.set_replica_identity,
                ..IncrementalOptions::default()
            };
            if arguments.follow_ddl {
                options.set_ddl(DdlSynchronization::Follow);
            }
            if arguments.park_tables {
                options.set_on_table_error(TableErrorPolicy::Park);
            }
            options
        });
        plan.spec.overwrite_production = arguments.overwrite_production;
        if let Some(steps) = &mut plan.spec.steps {
            // A switchover verifies by itself. A later run without one adds the step.
            steps.verification = !arguments.switchover.switch_over;
        }
        Ok(plan)
    }

    /// Names the servers and databases, without accounts.
    pub(super) fn route(&self) -> String {
        let servers = self
            .ends
            .iter()
            .map(|end| format!("{}:{}", end.connection.host, end.connection.port));
        let databases = self.spec.databases.iter().map(|database| database.name.clone());

        servers.chain(databases).collect::<Vec<_>>().join(" ")
    }

    /// Checks the URLs of source and destination, then asks for the passwords that they lack.
    pub(super) async fn between(
        [source, destination]: [&str; 2],
        databases: &[String],
        incremental: bool,
        context: &Context,
    ) -> Result<Self, CliError> {
        let read = |name: &str, url: &str| {
            let read = ConnectionArgs::default().connection(Some(url));
            read.map_err(|error| CliError::Usage(format!("the {name}: {error}")))
        };
        let mut source = read("source", source)?;
        let mut destination = read("destination", destination)?;
        let mut names = databases.to_vec();
        let usual_schema = source.0.kind().conventions().schema;
        let assumed_schema = usual_schema.filter(|_| names.is_empty());
        match usual_schema {
            None => names.push(std::mem::take(&mut source.0.database)),
            Some(schema) if names.is_empty() => names.push(schema.to_owned()),
            Some(_) => {}
        }
        names.retain(|name| !name.is_empty());
        names.sort();
        names.dedup();
        let rename_to = std::mem::take(&mut destination.0.database);
        if names.is_empty() {
            let message = "name what moves: end the source's URL with /DATABASE, or give --database";
            return Err(CliError::Usage(message.to_owned()));
        }
        if names.len() > 1 && !rename_to.is_empty() {
            let message = "the destination's URL names one database, but several move: leave it out, and they keep their names";
            return Err(CliError::Usage(message.to_owned()));
        }
        let databases = names.into_iter().map(|name| DatabaseSelection {
            // The default schema stands for its database, whose name says more.
            rename_to: match rename_to.is_empty() && Some(name.as_str()) == usual_schema {
                true => source.0.database.clone(),
                false => rename_to.clone(),
            },
            name,
            ..DatabaseSelection::default()
        });
        let spec = ProjectSpec {
            name: PROJECT.to_owned(),
            source: "source".to_owned(),
            destination: "destination".to_owned(),
            steps: Some(Steps {
                schema: true,
                full: true,
                incremental,
                verification: true,
            }),
            databases: databases.collect(),
            ..ProjectSpec::default()
        };
        let ends = [
            MigrationEndpoint::new("source", source, context).await?,
            MigrationEndpoint::new("destination", destination, context).await?,
        ];
        // Only PostgreSQL has schemas, and only it has slots.
        let slot = usual_schema.is_some().then_some("a replication slot");
        let is_hbase = ends[0].connection.kind().conventions().zookeeper;
        let keeps_log = slot.or(is_hbase.then_some("a replication peer"));
        Ok(Self {
            ends,
            spec,
            keeps_log: keeps_log.filter(|_| incremental),
            assumed_schema,
        })
    }
}

impl MigrationEndpoint {
    async fn new(
        name: &'static str,
        (connection, password): (Connection, Option<String>),
        context: &Context,
    ) -> Result<Self, CliError> {
        let password = match password {
            Some(password) => password,
            // HBase takes a user's name alone.
            None if connection.kind().conventions().zookeeper => String::new(),
            None => endpoint_password(name, context).await?,
        };
        Ok(Self {
            name,
            connection,
            password,
        })
    }
}
