//! The destination server and the node of an incremental apply benchmark.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use oms_proto::v1::{
    ComponentState, Connection, CreateDataSourceRequest, ListComponentsRequest, ProjectSpec, ProjectState,
    Steps, TlsMode,
};
use tempfile::TempDir;
use tokio::time::sleep;

use super::bare::{self, ReadyStatements};
use super::{
    BenchServer, DATABASE, DatabaseChecksums, Destination, ProcessUse, SavedDataDirectory, UsageMeter,
    Workload,
};
use crate::options::BenchOptions;
use oms_testbed::{DelayedLink, OmsNode, ProjectClient};
use oms_testbed::{Role, Server, ServerKind, data_source_kind};

/// The name of the node among the processes.
pub(super) const NODE: &str = "omsnode";
/// The node's warning about a restored destination.
const RESTORE_WARNING: &str = "the destination went back";
/// The node's idle time before that warning (`RECHECK_DELAY` of its destination guard). Only the reset between turns causes it.
const RESTORE_WAIT: Duration = Duration::from_secs(2);

/// Between turns the target's project is paused and its server has ended, so that it takes nothing from the others.
#[derive(Debug)]
pub(super) struct ApplyTarget {
    pub(super) destination: Destination,
    /// The resource usage of node and server in each turn of omsnode.
    pub(super) used: Vec<ProcessUse>,
    /// For an application's last turn: the seconds from `resume` until the first change was visible.
    pub(super) start_seconds: f64,
    server: Server,
    link: Option<DelayedLink>,
    kept: SavedDataDirectory,
    node: OmsNode,
    project: ProjectClient,
    // Last, so that the node ends before its directory goes.
    _folder: TempDir,
}

impl ApplyTarget {
    /// Moves what the source has now; every turn begins there. `program`: another binary than the one under test.
    pub(super) async fn start(
        workload: Workload,
        destination: Destination,
        source: &Server,
        bench: &BenchOptions,
        program: Option<&Path>,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut options = workload.settings(BenchServer::options_of(
            destination.kind,
            Role::Destination,
            bench.rows,
        ));
        for (name, value) in destination.settings {
            options = options.set(name, value);
        }
        let mut server = BenchServer::start_with(destination.kind, options, progress).await?;
        let program = program.map(Path::to_string_lossy);
        let environment: Vec<(&str, &str)> = program.iter().map(|path| ("OMSNODE_BIN", &**path)).collect();
        let node = OmsNode::start_with(&folder.path().join("node"), &environment).await?;
        node.register("src", source).await?;
        let link = match workload.is_application {
            true => Some(DelayedLink::to(server.port(), bench.as_cluster).await?),
            false => None,
        };
        let request = CreateDataSourceRequest {
            name: "dst".to_owned(),
            connection: Some(Connection {
                kind: data_source_kind(server.kind()) as i32,
                host: server.host().to_owned(),
                port: u32::from(link.as_ref().map_or(server.port(), |link| link.port)),
                user: server.oms_user().to_owned(),
                tls: TlsMode::Disable as i32,
                ..Default::default()
            }),
            password: server.password().to_owned(),
            ..Default::default()
        };
        node.data_sources().await?.create_data_source(request).await?;
        let project = ProjectClient {
            name: destination.name.to_lowercase().replace(' ', "-"),
        };
        let spec = ProjectSpec {
            steps: Some(Steps {
                schema: true,
                full: true,
                incremental: true,
                verification: false,
            }),
            ..project.spec(&[DATABASE])
        };
        node.launch(spec).await?;
        project.wait_caught_up(&node).await?;
        pause(&project, &node).await?;
        if destination.kind == ServerKind::MariaDb {
            // MariaDB is stopped before it has counted the imported rows, and would begin each turn by scanning tables
            // that it takes for tiny.
            let mut client = server.client().await?;
            for table in workload.tables() {
                client
                    .query_drop(&format!("ANALYZE TABLE {DATABASE}.{table}"))
                    .await?;
            }
            client.close().await?;
        }
        let kept = SavedDataDirectory::save(&mut server, workload).await?;
        Ok(Self {
            destination,
            used: Vec::new(),
            start_seconds: 0.0,
            server,
            link,
            kept,
            node,
            project,
            _folder: folder,
        })
    }

    /// Sets the round trip between the node and the destination of an application.
    pub(super) fn set_round_trip(&self, milliseconds: u64) {
        if let Some(link) = &self.link {
            link.set_round_trip(milliseconds);
        }
    }

    /// A turn of omsnode; its seconds.
    pub(super) async fn drain(&mut self, wanted: &DatabaseChecksums) -> anyhow::Result<f64> {
        self.kept.restore(&mut self.server).await?;
        let meter = UsageMeter::start(&[
            (NODE, self.node.pid().context("the node has ended")?),
            (
                "destination of omsnode",
                self.server.pid().context("the destination has ended")?,
            ),
        ])?;
        let warnings = self.restore_warnings();
        let begun = Instant::now();
        self.project.resume(&self.node).await?.context("resuming")?;
        if self.link.is_some() {
            first_purchase(&self.server).await?;
        }
        let start = begun.elapsed();
        self.project.wait_caught_up(&self.node).await?;
        let total = begun.elapsed();
        self.used.extend(meter.stop()?);
        let wait = match self.restore_warnings() > warnings {
            true => RESTORE_WAIT,
            false => Duration::ZERO,
        };
        self.start_seconds = start.saturating_sub(wait).as_secs_f64();
        pause(&self.project, &self.node).await?;
        wanted.ensure_at(&self.server).await?;
        self.server.kill()?;
        Ok(total.saturating_sub(wait).as_secs_f64())
    }

    fn restore_warnings(&self) -> usize {
        self.node.log().matches(RESTORE_WARNING).count()
    }

    /// A turn of the ready statements; its seconds.
    pub(super) async fn replay(
        &mut self,
        statements: &ReadyStatements,
        wanted: &DatabaseChecksums,
    ) -> anyhow::Result<f64> {
        self.kept.restore(&mut self.server).await?;
        let seconds = bare::run(&self.server, statements).await?;
        wanted.ensure_at(&self.server).await?;
        self.server.kill()?;
        Ok(seconds)
    }
}

/// Waits until the destination shows a purchase of the backlog.
async fn first_purchase(server: &Server) -> anyhow::Result<()> {
    let mut client = server.client().await?;
    let sql = format!("SELECT COUNT(*) FROM {DATABASE}.article WHERE shipped > 0");
    let deadline = Instant::now() + Duration::from_secs(120);
    while client.query_count(&sql).await? == 0 {
        ensure!(Instant::now() < deadline, "nothing is applied");
        sleep(Duration::from_millis(5)).await;
    }
    Ok(client.close().await?)
}

/// Stops the project's components and waits until they have ended.
pub(crate) async fn pause(project: &ProjectClient, node: &OmsNode) -> anyhow::Result<()> {
    let answer = project.pause(node).await?;
    answer.context("pausing")?;
    let waited = project.wait(node, "a pause", |p| p.state() == ProjectState::Suspend);
    waited.await?;
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let mut client = node.components().await?;
        let all = client.list_components(ListComponentsRequest::default()).await?;
        let running = all
            .into_inner()
            .components
            .iter()
            .any(|c| c.kind == "incr-sync" && c.state() == ComponentState::Running);
        if !running {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "incr-sync does not end");
        sleep(Duration::from_millis(20)).await;
    }
}
