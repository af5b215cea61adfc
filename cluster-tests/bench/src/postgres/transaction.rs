//! Measures peak memory with one large PostgreSQL transaction.

use anyhow::Context as _;
use oms_proto::v1::{StepKind, StepState, Steps};
use oms_testbed::{OmsNode, ProjectClient, Role, ServerKind};

use super::{NAME, TIMEOUT, ensure_equal, source, spec};
use crate::{BenchOptions, BenchResult, BenchServer, BetterDirection, SampleSummary};

pub(super) const CASE: &str = "transaction";
const GOAL_MIB: f64 = 300.0;

/// One transaction inserts `rows` rows of 1 KiB, which go to MariaDB.
pub(super) async fn measure(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<BenchResult> {
    let destination =
        BenchServer::start(ServerKind::MariaDb, Role::Destination, options.rows, progress).await?;
    let mut peaks = Vec::new();
    for round in 1..=options.rounds {
        let (source, dir) = (source().await?, tempfile::tempdir()?);
        let node = OmsNode::start(&dir.path().join("node")).await?;
        source.register(&node, "src").await?;
        node.register("dst", &destination).await?;
        let (sql, mut there) = (source.client().await?, destination.client().await?);
        sql.execute("CREATE TABLE t (id bigint PRIMARY KEY, body text)")
            .await?;
        let project = ProjectClient {
            name: format!("round{round}"),
        };
        node.launch(spec(
            &project,
            Steps {
                schema: true,
                incremental: true,
                ..Steps::default()
            },
        ))
        .await?;
        project
            .wait_step(&node, StepKind::IncrTransfer, &[StepState::Monitoring])
            .await?;
        node.reset_peak_memory()?;
        sql.execute(&format!(
            "INSERT INTO t SELECT n, repeat(md5(n::text), 32) FROM generate_series(1, {}) n",
            options.rows.max(1)
        ))
        .await?;
        project.wait_caught_up_within(&node, TIMEOUT).await?;
        let peak = node.peak_memory()? as f64 / f64::from(1 << 20);
        ensure_equal(&sql, &mut there, &project.name, "t", "id, body").await?;
        there
            .query_drop(&format!("DROP DATABASE {}", project.name))
            .await?;
        progress(format!("round {round}: {peak:.0} MiB"));
        peaks.push(peak);
    }
    let peaks = SampleSummary::from_figures(peaks).context("no round")?;
    Ok(BenchResult::new(NAME, CASE, "MiB", BetterDirection::Lower, peaks, options.rounds).bounded(GOAL_MIB))
}
