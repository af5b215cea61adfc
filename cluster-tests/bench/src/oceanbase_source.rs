//! Measures the cost of one polling cycle on an OceanBase table.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use futures::TryStreamExt as _;
use mysql_async::prelude::Queryable as _;
use oms_core::{CapturedTables, LogEvent, Position, RecordFlags, Source as _, TableMap, TableName};
use oms_oceanbase::OceanBaseSource;
use oms_testbed::{Client, Role, Server, ServerKind};

use super::{BenchOptions, BenchResult, BenchServer, BetterDirection, Measurements, RoundRobin, UsageMeter};

const OMSNODE: &str = "omsnode, one round";
const PLAIN: &str = "SELECT * of the table";
const TABLE: &str = "bench.items";
/// Rows of a table that is worth merging: with fewer nothing is measured, and the server's own tables take a minute.
const MERGED_FROM: u64 = 100_000;
/// How long merging may take.
const MERGED_WITHIN: Duration = Duration::from_secs(1_800);
/// Rows that one statement writes.
const AT_ONCE: u64 = 100_000;
/// A server of each kind, and how changed rows are found there.
const POLLING_CASES: [(ServerKind, &str); 2] = [
    (ServerKind::SeekDb, "comparison"),
    (ServerKind::SeekDb12, "delta scan"),
];
/// One row in this many is changed.
const SHARES: [(&str, u64); 3] = [
    ("0.1 % changed", 1_000),
    ("1 % changed", 100),
    ("10 % changed", 10),
];

/// A part of a merged table's rows is updated; then one round finds and brings them, with both images. The peer reads the whole table, which
/// is what would have to be done without rounds. Both count the table's rows by second, so that the ratio is that of their times. Ours
/// includes the connections and the look at the definitions with which a capture begins.
pub async fn oceanbase_source(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let mut results = Vec::new();
    for (kind, reading) in POLLING_CASES {
        let shares = SHARES.map(|(share, one_of)| (format!("{share}, {reading}"), one_of));
        let wanted: Vec<_> = shares
            .into_iter()
            .filter(|(case, _)| options.wants(case))
            .collect();
        if !wanted.is_empty() {
            results.extend(rounds_of(kind, wanted, options, progress).await?);
        }
    }
    Ok(results)
}

async fn rounds_of(
    kind: ServerKind,
    shares: Vec<(String, u64)>,
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let rows = options.rows.max(1_000);
    let server = BenchServer::start(kind, Role::Source, rows, progress).await?;
    let mut client = server.client().await?;
    fill(&mut client, rows).await?;
    if rows >= MERGED_FROM {
        progress("merging what was written".to_owned());
        merge(&mut client).await?;
    }
    let table = TableName::new("bench", "items");
    let source = OceanBaseSource::new(
        BenchServer::endpoint(&server),
        CapturedTables::these([table.clone()]),
    );
    let loaded = source.load_tables(&[table]).await?;
    let tables = Arc::new(TableMap::new(loaded.into_iter().map(Arc::new).collect()));
    let mut results = Vec::new();
    for (case, one_of) in shares {
        let mut figures = Measurements::new();
        let mut used = Vec::new();
        for turn in RoundRobin::new(&[OMSNODE, PLAIN], options.rounds).turns() {
            let from = source.current_position().await?;
            let update = format!("UPDATE {TABLE} SET k = k + 1 WHERE id % {one_of} = 0");
            client.query_drop(&update).await?;
            let changed = client.affected_rows();
            let meter = UsageMeter::start(&[
                (turn.name, std::process::id()),
                ("source", server.pid().context("the source runs")?),
            ])?;
            let seconds = match turn.name {
                OMSNODE => round(&source, &tables, &from, changed).await?,
                _ => plain(&server, rows).await?,
            };
            used.extend(meter.stop()?);
            let rate = rows as f64 / seconds / 1e6;
            progress(format!(
                "{case}, round {}: {} {rate:.3} M rows/s",
                turn.round, turn.name
            ));
            figures.record(turn, rate);
        }
        let ours = figures.spread(OMSNODE).context("no turn")?;
        let (bench, unit) = ("oceanbase-source", "M rows/s");
        results.push(
            BenchResult::new(bench, &case, unit, BetterDirection::Higher, ours, options.rounds)
                .against(&figures, OMSNODE, PLAIN, None)
                .with_processes(used, &[OMSNODE]),
        );
    }
    Ok(results)
}

/// Waits until the server has merged all that was written, as it does every night: until then it holds each row as a change.
async fn merge(client: &mut Client) -> anyhow::Result<()> {
    client.query_drop("ALTER SYSTEM MAJOR FREEZE").await?;
    let end = Instant::now() + MERGED_WITHIN;
    let merged =
        "SELECT COUNT(*) FROM oceanbase.DBA_OB_MAJOR_COMPACTION WHERE LAST_SCN > 1 AND LAST_SCN = FROZEN_SCN";
    while client.query_count(merged).await? == 0 {
        ensure!(Instant::now() < end, "the server has not merged what was written");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

/// Takes one round and counts its changes. Seconds.
async fn round(
    source: &OceanBaseSource,
    tables: &Arc<TableMap>,
    from: &Position,
    wanted: u64,
) -> anyhow::Result<f64> {
    let mut decoder = source.decoder(tables.clone(), from)?;
    let (mut changes, mut events) = (0, Vec::new());
    let begun = Instant::now();
    let mut capture = source.open_capture(from).await?;
    loop {
        let record = capture.next().await?;
        decoder.decode(&record, &mut events)?;
        changes += events.drain(..).filter(|e| matches!(e, LogEvent::Row(_))).count() as u64;
        if record.flags.has(RecordFlags::TXN_LAST) {
            break;
        }
    }
    let seconds = begun.elapsed().as_secs_f64();
    ensure!(changes == wanted, "{changes} changes and not {wanted}");
    Ok(seconds)
}

/// Reads all rows. Seconds.
async fn plain(server: &Server, rows: u64) -> anyhow::Result<f64> {
    let mut client = server.client().await?;
    client
        .query_drop("SET SESSION ob_query_timeout = 3600000000")
        .await?;
    let begun = Instant::now();
    let mut result = client.conn().query_iter(format!("SELECT * FROM {TABLE}")).await?;
    let mut stream = result.stream::<mysql_async::Row>().await?.context("rows")?;
    let mut read = 0;
    while stream.try_next().await?.is_some() {
        read += 1;
    }
    let seconds = begun.elapsed().as_secs_f64();
    ensure!(read == rows, "{read} rows and not {rows}");
    Ok(seconds)
}

/// Makes the table: about 200 bytes a row.
async fn fill(client: &mut Client, rows: u64) -> anyhow::Result<()> {
    let statements = [
        "SET SESSION ob_query_timeout = 3600000000, ob_trx_timeout = 3600000000",
        "CREATE DATABASE bench",
        "CREATE TABLE bench.digits (d INT PRIMARY KEY)",
        "INSERT INTO bench.digits VALUES (0),(1),(2),(3),(4),(5),(6),(7),(8),(9)",
        "CREATE TABLE bench.items (id BIGINT PRIMARY KEY, k INT, c CHAR(120), pad VARCHAR(60))",
    ];
    client.run_all(&statements).await?;
    for first in (0..rows).step_by(AT_ONCE as usize) {
        let d = "bench.digits";
        let insert = format!(
            "INSERT INTO {TABLE} SELECT n, n % 1000, CONCAT(MD5(n), MD5(n + 1), MD5(n + 2)), MD5(n + 3) FROM \
             (SELECT a.d + 10 * b.d + 100 * c.d + 1000 * e.d + 10000 * f.d + {first} + 1 AS n \
             FROM {d} a, {d} b, {d} c, {d} e, {d} f) numbers WHERE n <= {rows}"
        );
        client.query_drop(&insert).await?;
    }
    Ok(())
}
