//! Benchmarks HBase to MariaDB: full import against a plain scan by HBase's client, and a backlog against the import.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use oms_proto::v1::{DatabaseSelection, ProjectSpec, ProjectState, StepKind, StepState, Steps};
use oms_testbed::{HbaseCluster, HbaseRelease, OmsNode, ProjectClient, Role, ServerKind};

use crate::{BenchOptions, BenchResult, BenchServer, BetterDirection, Measurements, RoundRobin};

const NAME: &str = "hbase";
const IMPORT: &str = "import";
const BACKLOG: &str = "backlog";
const PEER: &str = "plain scan";
/// The share of the import's rate at which a backlog is to drain.
const BACKLOG_GOAL: f64 = 0.5;
/// Columns of a row, and bytes of a value.
const SHAPE: (u64, u64) = (10, 100);

/// Each turn has a table of its own with `rows` cells in four regions. Timed are the import step; the time from the resumption of a
/// project, during whose pause the cells were put, until it has caught up; and a scan that writes nothing.
pub async fn hbase(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let source = HbaseCluster::start(HbaseRelease::V1, 1).await?;
    let destination =
        BenchServer::start(ServerKind::MariaDb, Role::Destination, options.rows, progress).await?;
    let dir = tempfile::tempdir()?;
    let node = OmsNode::start(&dir.path().join("node")).await?;
    source.register(&node, "src").await?;
    node.register("dst", &destination).await?;
    let (mut hbase, mut sql) = (source.client().await?, destination.client().await?);
    let rows = options.rows.div_ceil(SHAPE.0).max(4);
    let splits = [1, 2, 3]
        .map(|quarter| format!("r{:06}", rows * quarter / 4))
        .join(",");
    let cases: Vec<&str> = [IMPORT, BACKLOG]
        .into_iter()
        .filter(|case| options.wants(case))
        .collect();
    ensure!(!cases.is_empty(), "cases are import and backlog");
    let mut contestants = vec![IMPORT];
    contestants.extend(options.wants(BACKLOG).then_some(BACKLOG));
    contestants.extend(options.wants(IMPORT).then_some(PEER));
    let mut figures = Measurements::new();
    for (number, turn) in RoundRobin::new(&contestants, options.rounds).turns().enumerate() {
        let project = ProjectClient {
            name: format!("turn{number}"),
        };
        let name = &project.name;
        let scope = u8::from(turn.name == BACKLOG);
        hbase
            .run(&format!(
                "namespace {name}\ncreate {name}:t {splits} a:REPLICATION_SCOPE={scope}"
            ))
            .await?;
        let fill = format!("fill {name}:t a {rows} {} {}", SHAPE.0, SHAPE.1);
        let spec = ProjectSpec {
            steps: Some(Steps {
                schema: true,
                full: true,
                incremental: turn.name == BACKLOG,
                verification: false,
            }),
            databases: vec![DatabaseSelection {
                name: name.clone(),
                ..DatabaseSelection::default()
            }],
            ..project.spec(&[])
        };
        let seconds = if turn.name == BACKLOG {
            node.launch(spec).await?;
            project
                .wait_step(&node, StepKind::IncrTransfer, &[StepState::Monitoring])
                .await?;
            project.pause(&node).await??;
            project
                .wait(&node, "the pause", |p| p.state() == ProjectState::Suspend)
                .await?;
            hbase.run(&fill).await?;
            let began = Instant::now();
            project.resume(&node).await??;
            project.wait_caught_up(&node).await?;
            let seconds = began.elapsed().as_secs_f64();
            project.pause(&node).await??;
            project.release(&node).await??;
            project.wait_released(&node).await?;
            seconds
        } else if turn.name == IMPORT {
            hbase.run(&fill).await?;
            node.launch(spec).await?;
            let ended = project
                .wait_step(&node, StepKind::FullTransfer, &[StepState::Finished])
                .await?;
            let step = ended
                .steps
                .iter()
                .find(|step| step.kind() == StepKind::FullTransfer)
                .context("no import")?;
            (step.finished_at_ms - step.started_at_ms).max(1) as f64 / 1e3
        } else {
            hbase.run(&fill).await?;
            let began = Instant::now();
            ensure!(
                hbase.run(&format!("scan {name}:t a")).await? == [(rows * SHAPE.0).to_string()],
                "cells are missing"
            );
            began.elapsed().as_secs_f64()
        };
        if turn.name != PEER {
            let arrived = sql
                .query_count(&format!("SELECT COUNT(*) FROM {name}.`{name}:t$a`"))
                .await?;
            ensure!(arrived == rows * SHAPE.0, "{arrived} cells have arrived");
            sql.query_drop(&format!("DROP DATABASE {name}")).await?;
        }
        let rate = (rows * SHAPE.0) as f64 / seconds;
        figures.record(turn, rate);
        progress(format!("round {}: {} {rate:.0} cells/s", turn.round, turn.name));
    }
    let result = |case: &&'static str| -> anyhow::Result<BenchResult> {
        let ours = figures.spread(case).context("no turn")?;
        let (peer, goal) = match *case == BACKLOG {
            true => (IMPORT, Some(BACKLOG_GOAL)),
            false => (PEER, None),
        };
        Ok(BenchResult::new(
            NAME,
            case,
            "cells/s",
            BetterDirection::Higher,
            ours,
            options.rounds,
        )
        .against(&figures, case, peer, goal))
    };
    cases.iter().map(result).collect()
}
