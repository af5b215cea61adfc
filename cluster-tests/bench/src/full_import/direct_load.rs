//! Benchmarks full import with and without `full.direct_load`.

use anyhow::{Context, ensure};
use oms_proto::v1::FullOptions;
use oms_testbed::{OmsNode, Role, ServerKind, ServerOptions};

use super::{DATABASE, ImportCase, OMSNODE, TABLES, fill, run_project};
use crate::{
    BenchOptions, BenchResult, BenchServer, BetterDirection, DatabaseChecksums, Measurements, RoundRobin,
};

pub(super) const CASE: &str = "direct load to seekdb 1.2";
const DIRECT: &str = "omsnode with `direct_load`";

/// The tables of the other cases, with a fifth of their rows. There is no goal: one small server gains nothing.
pub(super) async fn measure(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<BenchResult> {
    let rows = (options.rows / 5).max(TABLES.len() as u64);
    let source = BenchServer::start(ServerKind::MariaDb, Role::Source, rows, progress).await?;
    fill(&source, rows).await?;
    let content = DatabaseChecksums::compute(&source, DATABASE, &TABLES).await?;
    let settings = ServerOptions::destination().set("memory_limit", "6G");
    let folder = tempfile::tempdir()?;
    let case = ImportCase {
        node: OmsNode::start(&folder.path().join("node")).await?,
        source: &source,
        destination: BenchServer::start_with(ServerKind::SeekDb12, settings, progress).await?,
        content: &content,
        folder: folder.path().join("dump"),
    };
    case.node.register("src", &source).await?;
    case.node.register("dst", &case.destination).await?;
    let mut figures = Measurements::new();
    for (number, turn) in RoundRobin::new(&[DIRECT, OMSNODE], options.rounds)
        .turns()
        .enumerate()
    {
        case.clear().await?;
        let full = FullOptions {
            direct_load: turn.name == DIRECT,
            ..Default::default()
        };
        let before = swaps(&case).await?;
        let took = run_project(&case.node, &format!("bulk{number}"), None, Some(full)).await?;
        let swapped = swaps(&case).await? > before;
        ensure!(
            swapped == full.direct_load,
            "{}: tables were swapped: {swapped}",
            turn.name
        );
        progress(format!(
            "{CASE}, round {}: {}: {:.2} s",
            turn.round, turn.name, took.import
        ));
        figures.record(turn, content.rows() as f64 / took.import);
        content.ensure_at(&case.destination).await.context(turn.name)?;
    }
    let ours = figures.spread(DIRECT).context("no rounds")?;
    let result = BenchResult::new(
        "full-import",
        CASE,
        "rows/s",
        BetterDirection::Higher,
        ours,
        options.rounds,
    );
    Ok(result.against(&figures, DIRECT, OMSNODE, None))
}

/// Entries of swaps in the server's history of DDL, so that a fall back is not measured as a direct load.
async fn swaps(case: &ImportCase<'_>) -> anyhow::Result<u64> {
    let mut client = case.destination.client().await?;
    let sql = "SELECT COUNT(*) FROM oceanbase.__all_ddl_operation WHERE ddl_stmt_str LIKE 'RENAME TABLE%'";
    Ok(client.query_count(sql).await?)
}
