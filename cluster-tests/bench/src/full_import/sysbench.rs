//! Benchmarks a whole migration project, with secondary indexes and a small cache.

use anyhow::Context;
use oms_proto::v1::SchemaOptions;
use oms_testbed::{OmsNode, Role, ServerKind, Sysbench};

use super::{DATABASE, ImportCase, OMSNODE, PEER, PEER_GOAL, run_project};
use crate::{
    BenchOptions, BenchResult, BenchServer, BetterDirection, DatabaseChecksums, Measurements, RoundRobin,
    UsageMeter,
};

pub(super) const CASE: &str = "sysbench's tables, 128 MB cache";
const TABLES: [&str; 4] = ["sbtest1", "sbtest2", "sbtest3", "sbtest4"];
const WITH_TABLES: &str = "omsnode with `indexes_with_tables`";

/// Four tables, with 800,000 rows where the other cases have 5 million.
pub(super) async fn measure(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<BenchResult> {
    let settings = |role| BenchServer::with_small_cache(BenchServer::options(role, options.rows));
    let source = BenchServer::start_with(ServerKind::MariaDb, settings(Role::Source), progress).await?;
    let destination =
        BenchServer::start_with(ServerKind::MariaDb, settings(Role::Destination), progress).await?;
    let table_rows = u32::try_from(options.rows / 25)?.max(1);
    Sysbench::prepare(&source, DATABASE, TABLES.len().try_into()?, table_rows).await?;
    let content = DatabaseChecksums::compute(&source, DATABASE, &TABLES).await?;
    let folder = tempfile::tempdir()?;
    let case = ImportCase {
        node: OmsNode::start(&folder.path().join("node")).await?,
        source: &source,
        destination,
        content: &content,
        folder: folder.path().join("dump"),
    };
    case.node.register("src", &source).await?;
    case.node.register("dst", &case.destination).await?;
    let peer = case.best_peer(CASE, progress).await?;
    let mut figures = Measurements::new();
    for (number, turn) in RoundRobin::new(&[OMSNODE, PEER, WITH_TABLES], options.rounds)
        .turns()
        .enumerate()
    {
        case.clear().await?;
        let meter = UsageMeter::start(&[
            ("source", source.pid().context("the source has ended")?),
            (
                "destination",
                case.destination.pid().context("the destination has ended")?,
            ),
            (OMSNODE, case.node.pid().context("the node has ended")?),
        ])?;
        let (seconds, of_import) = if turn.name == PEER {
            (case.peer(peer).await?.0, String::new())
        } else {
            let schema = (turn.name == WITH_TABLES).then(|| SchemaOptions {
                indexes_with_tables: true,
                ..Default::default()
            });
            let took = Box::pin(run_project(&case.node, &format!("bulk{number}"), schema, None)).await?;
            (took.whole, format!(", {:.2} s of them for rows", took.import))
        };
        let used = meter
            .stop()?
            .into_iter()
            .map(|p| format!("{} {:.1} s", p.name, p.cpu_s));
        let used = used.collect::<Vec<_>>().join(", ");
        progress(format!(
            "{CASE}, round {}: {}: {seconds:.2} s{of_import} ({used})",
            turn.round, turn.name
        ));
        figures.record(turn, content.rows() as f64 / seconds);
        content.ensure_at(&case.destination).await.context(turn.name)?;
    }
    let ours = figures.spread(OMSNODE).context("no rounds")?;
    let mut result = BenchResult::new(
        "full-import",
        CASE,
        "rows/s",
        BetterDirection::Higher,
        ours,
        options.rounds,
    )
    .against(&figures, OMSNODE, PEER, Some(PEER_GOAL))
    .within(&figures, OMSNODE, WITH_TABLES, None);
    result.peer_name = Some(peer.name());
    Ok(result)
}
