//! Benchmarks with PostgreSQL as the source.

mod backlog;
mod import;
mod transaction;

use std::time::Duration;

use anyhow::ensure;
use oms_proto::v1::{DatabaseSelection, ProjectSpec, Steps};
use oms_testbed::{Client, Postgres, PostgresClient, ProjectClient};

use super::{BenchOptions, BenchResult};

const NAME: &str = "postgres";
const OMSNODE: &str = "omsnode";
/// How long one turn may take.
const TIMEOUT: Duration = Duration::from_secs(1_800);

/// The cases are `import`, `backlog` and `transaction`; each file says what it does with `rows`.
pub async fn postgres(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let mut results = Vec::new();
    if options.wants(import::CASE) {
        results.push(Box::pin(import::measure(options, progress)).await?);
    }
    if options.wants(backlog::CASE) {
        results.push(Box::pin(backlog::measure(options, progress)).await?);
    }
    if options.wants(transaction::CASE) {
        results.push(Box::pin(transaction::measure(options, progress)).await?);
    }
    ensure!(!results.is_empty(), "cases are import, backlog and transaction");
    Ok(results)
}

async fn source() -> anyhow::Result<Postgres> {
    Ok(Postgres::start(Postgres::USUAL, &["shared_buffers = 1GB", "max_wal_size = 8GB"]).await?)
}

/// Moves the schema `public` to a database of the project's name.
fn spec(project: &ProjectClient, steps: Steps) -> ProjectSpec {
    let public = DatabaseSelection {
        name: "public".to_owned(),
        rename_to: project.name.clone(),
        ..DatabaseSelection::default()
    };
    ProjectSpec {
        steps: Some(steps),
        databases: vec![public],
        ..project.spec(&[])
    }
}

/// Compares the number of rows, and the sum of the first 32 bits of the MD5 of these columns of each.
async fn ensure_equal(
    source: &PostgresClient,
    destination: &mut Client,
    database: &str,
    table: &str,
    columns: &str,
) -> anyhow::Result<()> {
    let digest = format!("substr(md5(concat_ws('|', {columns})), 1, 8)");
    let here = source
        .query_strings(&format!(
            "SELECT count(*), sum(('x' || {digest})::bit(32)::int8) FROM {table}"
        ))
        .await?;
    let there = destination
        .query_strings(&format!(
            "SELECT count(*), sum(CAST(conv({digest}, 16, 10) AS UNSIGNED)) FROM {database}.{table}"
        ))
        .await?;
    ensure!(
        here == there,
        "{table}: {here:?} at the source, {there:?} at the destination"
    );
    Ok(())
}
