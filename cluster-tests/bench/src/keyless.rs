//! Measures how the time to change rows of a table without a key grows with their number.

use std::time::Instant;

use anyhow::Context;
use oms_proto::v1::{ProjectSpec, Steps};
use oms_testbed::{OmsNode, ProjectClient, Role, Server, ServerKind};

use super::{
    BenchOptions, BenchResult, BenchServer, BetterDirection, DatabaseChecksums, Measurements, RoundRobin,
};

const LARGE: &str = "large";
const SMALL: &str = "a tenth of the rows";
const MOST_GROWTH: f64 = 15.0;

/// One UPDATE changes all rows of a table without a key at MariaDB. Measured is the time from its commit until the project has
/// caught up. Every turn has a new table, so the time holds the building of its index, and ends with a comparison of all rows.
pub async fn keyless(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let cases = [
        ("MariaDB to MariaDB", ServerKind::MariaDb),
        ("MariaDB to OceanBase", ServerKind::SeekDb),
    ];
    let source = BenchServer::start(ServerKind::MariaDb, Role::Source, options.rows, progress).await?;
    let mut results = Vec::new();
    for (name, kind) in cases.into_iter().filter(|(name, _)| options.wants(name)) {
        let destination = BenchServer::start(kind, Role::Destination, options.rows, progress).await?;
        let folder = tempfile::tempdir()?;
        let node = OmsNode::start(&folder.path().join("node")).await?;
        node.register("src", &source).await?;
        node.register("dst", &destination).await?;
        let mut figures = Measurements::new();
        for (number, turn) in RoundRobin::new(&[LARGE, SMALL], options.rounds)
            .turns()
            .enumerate()
        {
            let rows = if turn.name == LARGE {
                options.rows
            } else {
                options.rows / 10
            };
            let seconds = update(
                &node,
                &source,
                &destination,
                &format!("bare{number}"),
                rows.max(1),
            )
            .await?;
            progress(format!(
                "{name}, round {}: {rows} rows: {seconds:.2} s",
                turn.round
            ));
            figures.record(turn, seconds);
        }
        let ours = figures.spread(LARGE).context("no rounds")?;
        let result = BenchResult::new("keyless", name, "s", BetterDirection::Lower, ours, options.rounds);
        results.push(result.against(&figures, LARGE, SMALL, Some(MOST_GROWTH)));
    }
    Ok(results)
}

async fn update(
    node: &OmsNode,
    source: &Server,
    destination: &Server,
    database: &str,
    rows: u64,
) -> anyhow::Result<f64> {
    let mut client = source.client().await?;
    let setup = [
        format!("CREATE OR REPLACE DATABASE {database}"),
        format!("USE {database}"),
        "CREATE TABLE visits (kind TINYINT NOT NULL, page VARCHAR(200) NOT NULL, seen INT NOT NULL, made DATETIME) DEFAULT CHARSET=utf8mb4".to_owned(),
        format!("INSERT INTO visits SELECT seq % 3, CONCAT('/page/', MD5(seq)), 0, '2024-01-01' FROM seq_1_to_{rows}"),
    ];
    client.run_all(&setup).await?;
    let project = ProjectClient {
        name: database.to_owned(),
    };
    let steps = Steps {
        schema: true,
        full: true,
        incremental: true,
        verification: false,
    };
    node.launch(ProjectSpec {
        steps: Some(steps),
        ..project.spec(&[database])
    })
    .await?;
    project.wait_caught_up(node).await?;
    client.query_drop("UPDATE visits SET seen = seen + 1").await?;
    let begun = Instant::now();
    project.wait_caught_up(node).await?;
    let seconds = begun.elapsed().as_secs_f64();
    client.close().await?;
    DatabaseChecksums::compute(source, database, &["visits"])
        .await?
        .ensure_at(destination)
        .await?;
    project.pause(node).await?.context("pausing")?;
    project.release(node).await?.context("releasing")?;
    project.wait_released(node).await?;
    Ok(seconds)
}
