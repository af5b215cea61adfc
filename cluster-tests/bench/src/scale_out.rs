//! Measures a project's speed-up on three nodes over one, when each node's bandwidth is the limit.

use anyhow::{Context, ensure};
use oms_proto::v1::{
    Concurrency, FullOptions, Project, ProjectSpec, StepKind, StepState, Steps, TableSelection, VerifyOptions,
};
use oms_testbed::{Deployment, DeploymentOptions, LinkEnd, NodeLocation};

use super::{BenchOptions, BenchResult, BetterDirection, Measurements, RoundRobin};

const THREE: &str = "three nodes";
const ONE: &str = "one node";
const LEAST_GAIN: f64 = 2.4;
/// A node's bandwidth to the databases, for both directions together.
const BYTES_PER_SECOND: u64 = 8_000_000;
const CASES: [(&str, StepKind); 2] = [
    ("full import", StepKind::FullTransfer),
    ("verification by rows", StepKind::FullVerifier),
];

/// One table with rows of 1 KiB is copied from MariaDB to MariaDB and verified, with eight workers in all. Every turn has new
/// servers and nodes. A row filter that passes all rows makes verification read them: checksums at the servers need no bandwidth.
pub async fn scale_out(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let mut figures = [Measurements::new(), Measurements::new()];
    for turn in RoundRobin::new(&[THREE, ONE], options.rounds).turns() {
        let nodes = if turn.name == THREE { 3 } else { 1 };
        let project = Box::pin(migrate(nodes, options.rows)).await?;
        for ((case, kind), figures) in CASES.into_iter().zip(&mut figures) {
            let step = project.steps.iter().find(|step| step.kind() == kind);
            let step = step.context("a step is missing")?;
            let seconds = (step.finished_at_ms - step.started_at_ms).max(1) as f64 / 1_000.0;
            progress(format!(
                "{case}, round {}, {}: {seconds:.2} s",
                turn.round, turn.name
            ));
            figures.record(turn, options.rows as f64 / seconds);
        }
    }
    let mut results = Vec::new();
    for ((case, _), figures) in CASES.into_iter().zip(&figures) {
        if options.wants(case) {
            let ours = figures.spread(THREE).context("no rounds")?;
            let result = BenchResult::new(
                "scale-out",
                case,
                "rows/s",
                BetterDirection::Higher,
                ours,
                options.rounds,
            );
            results.push(result.against(figures, THREE, ONE, Some(LEAST_GAIN)));
        }
    }
    Ok(results)
}

/// The project after its last step.
async fn migrate(nodes: usize, rows: u64) -> anyhow::Result<Project> {
    let zones = ["a", "b", "c"].into_iter().take(nodes);
    let options = DeploymentOptions {
        places: zones.map(|zone| NodeLocation::new("default", zone)).collect(),
        wan: true,
        ..DeploymentOptions::default()
    };
    let deployment = Box::pin(Deployment::start(options)).await?;
    let setup = [
        "CREATE DATABASE big".to_owned(),
        "USE big".to_owned(),
        "CREATE TABLE items (id INT PRIMARY KEY, body VARCHAR(1024) NOT NULL) DEFAULT CHARSET=utf8mb4"
            .to_owned(),
        format!("INSERT INTO items SELECT seq, HEX(RANDOM_BYTES(512)) FROM seq_1_to_{rows}"),
        "ANALYZE TABLE items".to_owned(),
    ];
    deployment.source.client().await?.run_all(&setup).await?;
    let links = deployment.cluster.lan().links();
    for number in deployment.cluster.numbers() {
        links.cap_database_traffic(LinkEnd::Node(number), BYTES_PER_SECOND);
    }
    deployment.launch(1, spec(&deployment)).await?;
    let (client, node) = (&deployment.project, deployment.cluster.node(1));
    let project = client
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
        .await?;
    let verified = project.verification.unwrap_or_default();
    ensure!(verified.consistent && verified.rows == rows, "{verified:?}");
    deployment.assert_equal("big", &["items"]).await?;
    Ok(project)
}

fn spec(deployment: &Deployment) -> ProjectSpec {
    let mut spec = deployment.spec(&["big"]);
    for database in &mut spec.databases {
        database.tables = vec![TableSelection {
            name: "items".to_owned(),
            filter: "id > 0".to_owned(),
            ..Default::default()
        }];
    }
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        incremental: false,
        verification: true,
    });
    // Small chunks, so that the last ones do not keep one node busy while the others are done.
    spec.full = Some(FullOptions {
        workers: 8,
        chunk_rows: 500,
        ..Default::default()
    });
    spec.verify = Some(VerifyOptions {
        concurrency: Concurrency::Fast as i32,
        ..Default::default()
    });
    spec
}
