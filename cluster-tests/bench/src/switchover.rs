//! Measures the write downtime of a switchover.

use std::time::Instant;

use anyhow::{Context, bail, ensure};
use oms_core::{CapturedTables, Source, TableName};
use oms_oceanbase::OceanBaseSource;
use oms_proto::v1::{
    DecideSwitchoverRequest, Project, ProjectRequest, ProjectSpec, StartSwitchoverRequest, StepKind,
    StepState, Steps, SwitchStepKind, SwitchStepState, Switchover, SwitchoverDecision, SwitchoverState,
};
use oms_testbed::{OmsNode, ProjectClient, Role, Server, ServerKind};

use super::{
    BenchOptions, BenchResult, BenchServer, BetterDirection, DatabaseChecksums, Measurements, RoundRobin,
    store_load::{self, StoreLoad, TABLES},
};

const LARGE: &str = "large";
const SMALL: &str = "a tenth of the rows";
/// Transactions a second, until writes stop.
const RATE: u32 = 200;
const MOST_MS: f64 = 1_000.0;
const MOST_MS_TO_OCEANBASE: f64 = 3_000.0;
const MOST_GROWTH: f64 = 1.5;

/// A store's tables are moved from MariaDB, and switched over with reverse replication under its load, which ends when the switchover
/// asks for it. Measured is the write stop as the switchover reports it, its part until traffic may move, and at OceanBase afterwards one polling cycle by itself. Every turn
/// ends with a comparison of all rows.
pub async fn switchover(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let cases = [
        ("MariaDB to MariaDB", ServerKind::MariaDb, false),
        ("MariaDB to OceanBase", ServerKind::SeekDb, false),
        ("compared at rest, to MariaDB", ServerKind::MariaDb, true),
    ];
    let source = BenchServer::start(ServerKind::MariaDb, Role::Source, options.rows, progress).await?;
    allow_all(&source).await?;
    let sizes = [
        (LARGE, "large", options.rows),
        (SMALL, "small", options.rows / 10),
    ];
    for (_, database, rows) in sizes {
        store_load::prepare(&source, database, rows).await?;
    }
    let mut results = Vec::new();
    for (name, kind, at_rest) in cases.into_iter().filter(|(name, ..)| options.wants(name)) {
        let settings = match kind {
            ServerKind::SeekDb => BenchServer::options_of(kind, Role::Destination, options.rows),
            // The destination needs a log, which the reverse project reads.
            _ => BenchServer::options(Role::Source, options.rows).durable(true),
        };
        let destination = BenchServer::start_with(kind, settings, progress).await?;
        allow_all(&destination).await?;
        let folder = tempfile::tempdir()?;
        let node = OmsNode::start(&folder.path().join("node")).await?;
        node.register("src", &source).await?;
        node.register("dst", &destination).await?;
        let case = SwitchoverCase {
            node,
            source: &source,
            destination,
            at_rest,
            is_polled: kind == ServerKind::SeekDb,
        };
        let (mut figures, mut cycles) = (Measurements::new(), Measurements::new());
        let mut until_ready = Measurements::new();
        for turn in RoundRobin::new(&[LARGE, SMALL], options.rounds).turns() {
            let (_, database, _) = sizes
                .iter()
                .find(|(name, ..)| *name == turn.name)
                .context("no such size")?;
            let (done, cycle_ms) = Box::pin(case.turn(database)).await?;
            let took = done
                .steps
                .iter()
                .map(|s| format!("{} {}", s.kind().name(), s.finished_at_ms - s.started_at_ms));
            let took = took.collect::<Vec<_>>().join(", ");
            progress(format!(
                "{name}, round {}: {}: {} ms ({took})",
                turn.round, turn.name, done.write_stop_ms
            ));
            figures.record(turn, done.write_stop_ms as f64);
            let objects = done.steps.iter().find(|s| s.kind() == SwitchStepKind::Objects);
            let ready_at_ms = objects.context("no sub-step objects")?.finished_at_ms;
            until_ready.record(turn, (ready_at_ms - done.writes_stopped_at_ms) as f64);
            if let Some(ms) = cycle_ms {
                cycles.record(turn, ms);
            }
        }
        let ours = figures.spread(LARGE).context("no rounds")?;
        let result = BenchResult::new(
            "switchover",
            name,
            "ms",
            BetterDirection::Lower,
            ours,
            options.rounds,
        );
        results.push(match at_rest {
            true => result.against(&figures, LARGE, SMALL, None),
            false => result
                .against(&figures, LARGE, SMALL, Some(MOST_GROWTH))
                .bounded(if case.is_polled {
                    MOST_MS_TO_OCEANBASE
                } else {
                    MOST_MS
                }),
        });
        for (part, times) in [
            ("until traffic may move", &until_ready),
            ("one polling cycle", &cycles),
        ] {
            let Some(time) = times.spread(LARGE) else { continue };
            let name = format!("{name}: {part}");
            let result = BenchResult::new(
                "switchover",
                &name,
                "ms",
                BetterDirection::Lower,
                time,
                options.rounds,
            );
            results.push(result.against(times, LARGE, SMALL, None));
        }
    }
    Ok(results)
}

/// Both ends are read and written.
pub(super) async fn allow_all(server: &Server) -> anyhow::Result<()> {
    let mut client = server.client().await?;
    client
        .query_drop(&format!(
            "GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'",
            server.oms_user()
        ))
        .await?;
    Ok(client.close().await?)
}

struct SwitchoverCase<'a> {
    node: OmsNode,
    source: &'a Server,
    destination: Server,
    at_rest: bool,
    is_polled: bool,
}

impl SwitchoverCase<'_> {
    /// The switchover, and the milliseconds of a polling cycle.
    async fn turn(&self, database: &str) -> anyhow::Result<(Switchover, Option<f64>)> {
        let project = ProjectClient {
            name: database.to_owned(),
        };
        let steps = Steps {
            schema: true,
            full: true,
            incremental: true,
            verification: false,
        };
        self.node
            .launch(ProjectSpec {
                steps: Some(steps),
                ..project.spec(&[database])
            })
            .await?;
        project
            .wait_step(&self.node, StepKind::IncrTransfer, &[StepState::Monitoring])
            .await?;
        let load = StoreLoad::start(self.source, database, RATE).await?;
        let stop_writes = async { load.stop().await.map(drop) };
        let done = switch_over(&self.node, &project, self.at_rest, stop_writes).await?;
        let whole = done.change_verification.iter().flat_map(|known| &known.untracked);
        let whole: Vec<_> = whole.map(|t| format!("{}: {}", t.table, t.reason)).collect();
        ensure!(self.at_rest || whole.is_empty(), "compared completely: {whole:?}");
        DatabaseChecksums::compute(self.source, database, &TABLES)
            .await?
            .ensure_at(&self.destination)
            .await?;
        let reverse = ProjectClient {
            name: format!("{database} (reverse)"),
        };
        reverse.pause(&self.node).await?.context("pausing")?;
        let mut projects = self.node.projects().await?;
        for name in [reverse.name, project.name] {
            let project = ProjectClient { name: name.clone() };
            project.release(&self.node).await?.context("releasing")?;
            project.wait_released(&self.node).await?;
            projects.delete_project(ProjectRequest { project: name }).await?;
        }
        let cycle_ms = match self.is_polled {
            true => Some(self.polling_cycle(database).await?),
            false => None,
        };
        let mut client = self.destination.client().await?;
        client.query_drop(&format!("DROP DATABASE {database}")).await?;
        client.close().await?;
        Ok((done, cycle_ms))
    }

    /// One cycle over the destination's tables, in which nothing has changed.
    async fn polling_cycle(&self, database: &str) -> anyhow::Result<f64> {
        let tables = CapturedTables::these(TABLES.map(|table| TableName::new(database, table)));
        let source = OceanBaseSource::new(BenchServer::endpoint(&self.destination), tables);
        let (from, began) = (source.current_position().await?, Instant::now());
        let mut capture = source.open_capture(&from).await?;
        loop {
            if capture.next().await?.position.is_some_and(|at| at > from) {
                break;
            }
        }
        Ok(began.elapsed().as_secs_f64() * 1e3)
    }
}

/// Runs a switchover to its end, and calls `stop_writes` when it asks for that.
pub(super) async fn switch_over(
    node: &OmsNode,
    project: &ProjectClient,
    verify_at_rest: bool,
    stop_writes: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<Switchover> {
    let mut projects = node.projects().await?;
    let request = StartSwitchoverRequest {
        project: project.name.clone(),
        verify_at_rest,
        ..Default::default()
    };
    projects.start_switchover(request).await?;
    until_it_rests(node, project).await?;

    stop_writes.await?;
    let confirmation = DecideSwitchoverRequest {
        project: project.name.clone(),
        decision: SwitchoverDecision::Confirm as i32,
        step: SwitchStepKind::WritesStopped as i32,
        ..Default::default()
    };
    projects.decide_switchover(confirmation).await?;

    let done = until_it_rests(node, project).await?;
    ensure!(
        done.state() == SwitchoverState::Done,
        "the switchover waits: {done:#?}"
    );
    Ok(done)
}

/// Until the switchover is done or asks for something.
async fn until_it_rests(node: &OmsNode, project: &ProjectClient) -> anyhow::Result<Switchover> {
    let rests = |p: &Project| {
        p.switchovers.last().is_some_and(|s| {
            let waits = s
                .steps
                .iter()
                .any(|s| matches!(s.state(), SwitchStepState::NeedsUser | SwitchStepState::Failed));
            waits || s.state() == SwitchoverState::Done
        })
    };
    let switchover = project
        .wait(node, "the switchover", rests)
        .await?
        .switchovers
        .pop();
    let switchover = switchover.context("no switchover")?;
    if let Some(error) = switchover.steps.iter().find_map(|s| s.error.as_ref()) {
        bail!("the switchover failed: {} {}", error.code, error.message);
    }
    Ok(switchover)
}
