//! A destination, and the node that writes to it.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use oms_proto::v1::{ComponentState, ListComponentsRequest, ProjectSpec, ProjectState, Steps};
use tempfile::TempDir;
use tokio::time::sleep;

use super::{Bare, BenchServer, Content, DATABASE, Destination, Kept, Meter, ProcessUse, TABLES, Workload};
use oms_testbed::{OmsNode, ProjectClient};
use oms_testbed::{Role, Server, ServerKind};

/// The name of the node among the processes.
pub(super) const NODE: &str = "omsnode";

/// Between turns its project is paused and its server has ended, so that it takes nothing from the others.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) destination: Destination,
    /// What node and server used in each turn of omsnode.
    pub(super) used: Vec<ProcessUse>,
    server: Server,
    kept: Kept,
    node: OmsNode,
    project: ProjectClient,
    // Last, so that the node ends before its directory goes.
    _folder: TempDir,
}

impl Target {
    /// Moves what the source has now; every turn begins there.
    pub(super) async fn start(
        workload: Workload,
        destination: Destination,
        source: &Server,
        rows: u64,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut options =
            workload.settings(BenchServer::options_of(destination.kind, Role::Destination, rows));
        for (name, value) in destination.settings {
            options = options.set(name, value);
        }
        let mut server = BenchServer::start_with(destination.kind, options, progress).await?;
        let node = OmsNode::start(&folder.path().join("node")).await?;
        node.register("src", source).await?;
        node.register("dst", &server).await?;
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
            // It is stopped before it has counted the imported rows, and would begin each turn by scanning tables that it takes for tiny.
            let mut client = server.client().await?;
            client
                .run_all(&TABLES.map(|table| format!("ANALYZE TABLE {DATABASE}.{table}")))
                .await?;
            client.close().await?;
        }
        let kept = Kept::of(&mut server).await?;
        Ok(Self {
            destination,
            used: Vec::new(),
            server,
            kept,
            node,
            project,
            _folder: folder,
        })
    }

    /// A turn of omsnode; its seconds.
    pub(super) async fn drain(&mut self, wanted: &Content) -> anyhow::Result<f64> {
        self.kept.restore(&mut self.server).await?;
        let meter = Meter::start(&[
            (NODE, self.node.pid().context("the node has ended")?),
            (
                "destination of omsnode",
                self.server.pid().context("the destination has ended")?,
            ),
        ])?;
        let begun = Instant::now();
        self.project.resume(&self.node).await?.context("resuming")?;
        self.project.wait_caught_up(&self.node).await?;
        let seconds = begun.elapsed().as_secs_f64();
        self.used.extend(meter.stop()?);
        pause(&self.project, &self.node).await?;
        wanted.ensure_at(&self.server).await?;
        self.server.kill()?;
        Ok(seconds)
    }

    /// A turn of the ready statements; its seconds.
    pub(super) async fn replay(&mut self, bare: &Bare, wanted: &Content) -> anyhow::Result<f64> {
        self.kept.restore(&mut self.server).await?;
        let seconds = bare.run(&self.server, self.destination.rows_per_update).await?;
        wanted.ensure_at(&self.server).await?;
        self.server.kill()?;
        Ok(seconds)
    }
}

/// Stops the project's components and waits until they have ended.
async fn pause(project: &ProjectClient, node: &OmsNode) -> anyhow::Result<()> {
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
