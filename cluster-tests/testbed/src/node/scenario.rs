//! A source, a destination, a node and a project between them.

use anyhow::ensure;
use oms_proto::v1::{
    CaptureMethod, Connection, CreateDataSourceRequest, CreateProjectRequest, DataSourceKind, ProjectRequest,
    ProjectSpec, TlsMode, UpdateDataSourceRequest,
};
use tempfile::TempDir;

use super::{OmsNode, ProjectClient};
use crate::{Client, Server, ServerKind, ServerOptions, compare_tables};

/// The data source kind of a server kind.
pub fn data_source_kind(kind: ServerKind) -> DataSourceKind {
    match kind {
        ServerKind::MariaDb | ServerKind::MariaDb105 | ServerKind::MariaDb118 => DataSourceKind::Mariadb,
        ServerKind::Mysql57 | ServerKind::Mysql80 | ServerKind::Mysql84 | ServerKind::Mysql97 => {
            DataSourceKind::Mysql
        }
        ServerKind::SeekDb | ServerKind::SeekDb12 | ServerKind::ScratchTenant => DataSourceKind::Oceanbase,
    }
}

impl OmsNode {
    /// Registers a server as a data source.
    pub async fn register(&self, name: &str, server: &Server) -> anyhow::Result<()> {
        self.register_at(name, server, server.port(), server.password())
            .await
    }

    /// Makes a data source of OceanBase give net changes, where it would take the redo log's transactions.
    pub async fn use_polling(&self, name: &str) -> anyhow::Result<()> {
        let request = UpdateDataSourceRequest {
            name: name.to_owned(),
            capture: Some(CaptureMethod::Polling as i32),
            ..Default::default()
        };
        self.data_sources().await?.update_data_source(request).await?;
        Ok(())
    }

    /// As [`Self::register`], with another port and password.
    pub async fn register_at(
        &self,
        name: &str,
        server: &Server,
        port: u16,
        password: &str,
    ) -> anyhow::Result<()> {
        let request = CreateDataSourceRequest {
            name: name.to_owned(),
            connection: Some(Connection {
                kind: data_source_kind(server.kind()) as i32,
                host: server.host().to_owned(),
                port: u32::from(port),
                user: server.login(server.oms_user()),
                tls: TlsMode::Disable as i32,
                ..Default::default()
            }),
            password: password.to_owned(),
            ..Default::default()
        };
        self.data_sources().await?.create_data_source(request).await?;
        Ok(())
    }

    /// Creates and starts a project.
    pub async fn launch(&self, spec: ProjectSpec) -> anyhow::Result<()> {
        let project = spec.name.clone();
        let mut projects = self.projects().await?;
        projects
            .create_project(CreateProjectRequest { spec: Some(spec) })
            .await?;
        projects.start_project(ProjectRequest { project }).await?;
        Ok(())
    }
}

/// Everything one end-to-end test needs. Taken away when dropped.
#[derive(Debug)]
pub struct Scenario {
    /// Read from.
    pub source: Server,
    /// Written to.
    pub destination: Server,
    /// In between.
    pub node: OmsNode,
    /// The project.
    pub project: ProjectClient,
    // Last, so that the processes end before their directory goes.
    _folder: TempDir,
}

impl Scenario {
    /// Starts both servers and a node and registers the data sources `src` and `dst`.
    pub async fn start(source: ServerKind, destination: ServerKind) -> anyhow::Result<Self> {
        let options = ServerOptions::source().gtid(true);
        Self::start_with(source, options, destination, ServerOptions::destination()).await
    }

    /// As [`Scenario::start`], with options for the servers.
    pub async fn start_with(
        source: ServerKind,
        source_options: ServerOptions,
        destination: ServerKind,
        destination_options: ServerOptions,
    ) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let data = folder.path().join("node");
        let (source, destination, node) = tokio::join!(
            Box::pin(Server::start(source, source_options)),
            Box::pin(Server::start(destination, destination_options)),
            Box::pin(OmsNode::start(&data)),
        );
        let (source, destination, node) = (source?, destination?, node?);
        let project = ProjectClient {
            name: "test".to_owned(),
        };
        let scenario = Self {
            source,
            destination,
            node,
            project,
            _folder: folder,
        };
        scenario.register("src", &scenario.source).await?;
        scenario.register("dst", &scenario.destination).await?;
        Ok(scenario)
    }

    /// Registers a server as a data source.
    pub async fn register(&self, name: &str, server: &Server) -> anyhow::Result<()> {
        self.node.register(name, server).await
    }

    /// A spec that moves whole databases with all steps.
    pub fn spec(&self, databases: &[&str]) -> ProjectSpec {
        self.project.spec(databases)
    }

    /// Creates and starts the project.
    pub async fn launch(&self, spec: ProjectSpec) -> anyhow::Result<()> {
        self.node.launch(spec).await
    }

    /// Compares tables of both sides by the testbed's own judge, which shares no code with the product.
    pub async fn assert_equal(&self, database: &str, tables: &[&str]) -> anyhow::Result<u64> {
        let mut left: Client = self.source.client().await?;
        let mut right: Client = self.destination.client().await?;
        let mut rows = 0;
        for table in tables {
            let comparison =
                compare_tables((&mut left, database, table), (&mut right, database, table)).await?;
            ensure!(
                comparison.is_equal(),
                "{database}.{table} differs: {} and {} rows\n{}",
                comparison.left.rows,
                comparison.right.rows,
                comparison.differences.join("\n")
            );
            rows += comparison.left.rows;
        }
        Ok(rows)
    }
}
