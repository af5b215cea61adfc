//! Translates a Debezium connector's configuration and stored offset into a project spec.
//!
//! Each part takes the settings that it understands out of [`ConnectorSettings`]. Whatever is left at the end is reported, so no
//! setting is dropped unseen.

mod data_sources;
mod flatten;
mod messages;
mod offsets;
mod patterns;
mod remaining;
mod routing;
mod selection;
mod settings;
mod start;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use oms_proto::v1::{CatalogEntry, DdlSynchronization, IncrementalOptions, ProjectSpec, Steps};
use serde::Serialize;
use thiserror::Error;

pub(crate) use self::settings::ConnectorSettings;
use self::{routing::TopicRouting, selection::TableFilters};

/// The reason why no spec can be written.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub(crate) struct TakeoverError(pub(crate) String);

/// The tables and views of a source, by database or schema.
pub(crate) type SourceCatalog = BTreeMap<String, Vec<CatalogEntry>>;

/// A setting that the spec does not honour.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct SettingDifference {
    pub(crate) setting: String,
    /// The difference that consumers would notice.
    pub(crate) effect: String,
}

/// The connectors that can be replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConnectorKind {
    Mysql,
    MariaDb,
    Postgres,
}

/// The names that a spec uses.
#[derive(Clone, Debug, Default)]
pub(crate) struct SpecNames {
    pub(crate) project: Option<String>,
    pub(crate) source: Option<String>,
    pub(crate) destination: Option<String>,
}

/// A translation that lacks only the source's catalog.
pub(crate) struct Takeover {
    settings: ConnectorSettings,
    filters: TableFilters,
    routing: TopicRouting,
    spec: ProjectSpec,
    /// The commands that create the spec's data sources. They hold no secret.
    pub(crate) commands: Vec<String>,
}

impl Takeover {
    /// Translates all that does not depend on the tables. Without `offsets` the project begins with a snapshot.
    pub(crate) fn new(
        mut settings: ConnectorSettings,
        mut worker: Option<ConnectorSettings>,
        offsets: Option<&[u8]>,
        names: SpecNames,
    ) -> Result<Self, TakeoverError> {
        let kind = connector_kind(&mut settings)?;
        let name = settings.take("name")?;
        let prefix = topic_prefix(&mut settings)?;
        let offset = offsets
            .map(|bytes| offsets::find(bytes, name.as_deref(), &prefix))
            .transpose()?;
        let start_position = start::position(kind, &mut settings, offset.as_ref())?;
        let short: String = prefix.chars().take(25).collect();
        let source = names.source.unwrap_or_else(|| format!("{short}-source"));
        let destination = names.destination.unwrap_or_else(|| format!("{short}-kafka"));
        let mut kafka = messages::options(&mut settings, worker.as_mut(), &prefix)?;
        let dml = messages::operations(&mut settings, &mut kafka)?;
        let commands = vec![
            data_sources::database_command(kind, &mut settings, &source),
            data_sources::kafka_command(&mut settings, worker.as_mut(), &kafka.registry, &destination),
        ];
        let filters = TableFilters::new(kind, &mut settings)?;
        let routing = TopicRouting::new(&mut settings, &prefix, &mut kafka)?;
        remaining::report(kind, &mut settings);
        let spec = ProjectSpec {
            name: names.project.or(name).unwrap_or(prefix),
            source,
            destination,
            steps: Some(Steps {
                schema: true,
                full: offset.is_none(),
                incremental: true,
                verification: false,
            }),
            incremental: Some(IncrementalOptions {
                ddl: DdlSynchronization::Follow as i32,
                dml,
                ..IncrementalOptions::default()
            }),
            kafka: Some(kafka),
            start_position,
            ..ProjectSpec::default()
        };
        Ok(Self {
            settings,
            filters,
            routing,
            spec,
            commands,
        })
    }

    /// The data source whose catalog is needed.
    pub(crate) fn source(&self) -> &str {
        &self.spec.source
    }

    /// Whether the connector reads a database or schema.
    pub(crate) fn reads_database(&self, database: &str) -> bool {
        self.filters.reads_database(database)
    }

    /// Whether the catalog must have this table's columns.
    pub(crate) fn needs_columns(&self, database: &str, entry: &CatalogEntry) -> bool {
        self.filters.concerns_columns() && self.filters.reads_table(database, entry)
    }

    /// The spec, and the settings that it does not honour.
    pub(crate) fn finish(
        mut self,
        catalog: &SourceCatalog,
    ) -> Result<(ProjectSpec, Vec<SettingDifference>), TakeoverError> {
        let tables = self.filters.select(catalog, &mut self.settings, &mut self.spec)?;
        if let Some(kafka) = &mut self.spec.kafka {
            self.routing.apply(&tables, &mut self.settings, kafka);
        }
        Ok((self.spec, self.settings.into_differences()))
    }
}

fn connector_kind(settings: &mut ConnectorSettings) -> Result<ConnectorKind, TakeoverError> {
    if settings.take("debezium.source.connector.class")?.is_some() {
        return Err(TakeoverError("the configuration is Debezium Server's, and only Kafka Connect's is read; write a connector's from the `debezium.source.` settings, without that prefix".to_owned()));
    }
    let class = settings.take("connector.class")?.ok_or_else(|| {
        TakeoverError("the configuration has no `connector.class`, so it is not a connector's".to_owned())
    })?;
    // Kafka Connect also takes the simple name, with or without its suffix.
    match simple_name(&class).trim_end_matches("Connector") {
        "MySql" => Ok(ConnectorKind::Mysql),
        "MariaDb" => Ok(ConnectorKind::MariaDb),
        "Postgres" => Ok(ConnectorKind::Postgres),
        _ => Err(TakeoverError(format!(
            "{class} is not Debezium's connector for MySQL, MariaDB or PostgreSQL"
        ))),
    }
}

fn topic_prefix(settings: &mut ConnectorSettings) -> Result<String, TakeoverError> {
    let old = settings.take("database.server.name")?;
    if let Some(prefix) = settings.take("topic.prefix")? {
        return Ok(prefix);
    }
    settings.differs(
        "database.server.name",
        "this is a setting of Debezium 1; messages get the schemas and the `source` block of Debezium 3",
    );
    old.ok_or_else(|| TakeoverError("the configuration has no `topic.prefix`".to_owned()))
}

/// A Java class name without its package.
fn simple_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}
