//! Benchmarks binlog decoding.

use std::{collections::VecDeque, io::BufRead, path::Path, sync::Arc, time::Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use mysql_common::binlog::{EventStreamReader, consts::BinlogVersion, consts::EventType, events::EventData};
use oms_core::{
    BinlogPosition, ContinuityProof, GtidState, LogEvent, MariaDbGtidPosition, RowChange, Source, TableMap,
    TableName,
};
use oms_mysql_family::{
    MysqlSource,
    capture::{CaptureOptions, LogFollower, decode_bytes, events_of_file},
};

use super::logged_load::{DATABASE, LoggedLoad};
use super::{
    BenchOptions, BenchResult, BenchServer, BetterDirection, ExternalTool, Measurements, ProcessUse,
    RoundRobin, UsageMeter,
};
use oms_testbed::{Role, Server, ServerKind};

const OMSNODE: &str = "omsnode";
const DRIVER: &str = "mysql_common (the driver)";
const TOOL: &str = "mysqlbinlog -v";
const READ: &str = "events read and checked, not decoded";
const DRIVER_READ: &str = "the driver, no values";
/// Passes of a contestant in this program in each of its turns.
const PASSES: usize = 3;

/// A finished binlog file is decoded into row changes on one core, with the file in memory. All contestants read the same
/// file from its start to its end:
///
/// - ours: transaction borders, positions, checksums, and every value of every row in its canonical form;
/// - the driver: its event reader and its own decoding of every value (checksums are read, not compared);
/// - `mysqlbinlog -v`, which prints the rows, to nowhere (from a warm page cache; `mariadb-binlog` of the same package);
/// - the limit: events, checksums, transaction borders and positions as a capture needs them, without decoding a row.
///
/// The unit is rows of the log by second; an update counts once. All that count must count the same. What decoding alone takes is
/// the time of each decoder less that of its reader in the same round; ours then still finds tables and transactions.
pub async fn decode(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let mut server = BenchServer::start(ServerKind::MariaDb, Role::Source, options.rows, progress).await?;
    let mut results = Vec::new();
    for load in LoggedLoad::ALL {
        if !options.wants(load.case()) {
            continue;
        }
        // A wide row is as long as many narrow ones.
        let rows = match load {
            LoggedLoad::Sysbench => options.rows,
            LoggedLoad::Wide => options.rows / 4,
        };
        let path = load.write(&server, rows.max(8)).await?.path;
        let tables = tables(&server, load).await?;
        // The server would clean up after the load meanwhile.
        server.stop().await?;
        results.extend(contest(options, load, &path, &tables, progress).await?);
        server.restart().await?;
    }
    Ok(results)
}

async fn contest(
    options: &BenchOptions,
    load: LoggedLoad,
    path: &Path,
    tables: &Arc<TableMap>,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let file = Bytes::from(std::fs::read(path)?);
    let rows = ours(tables, &file)?;
    let mb = file.len() as f64 / 1e6;
    progress(format!("{}: {rows} rows in {mb:.0} MB of log", load.case()));
    ensure!(rows > 0, "the log holds no rows");
    let (mut figures, mut times) = (Measurements::new(), Measurements::new());
    let mut used = Vec::new();
    let contestants = [OMSNODE, READ, DRIVER, DRIVER_READ, TOOL];
    for turn in RoundRobin::new(&contestants, options.rounds).turns() {
        let (seconds, spent) = match turn.name {
            OMSNODE => fastest(OMSNODE, || Ok(ours(tables, &file)? == rows))?,
            READ => fastest(READ, || Ok(read(&file)? > 0))?,
            DRIVER => fastest(DRIVER, || Ok(driver(&file, true)? == rows))?,
            DRIVER_READ => fastest(DRIVER_READ, || Ok(driver(&file, false)? > 0))?,
            _ => {
                // Without a time zone it would look the machine's up for each row.
                let tool = ExternalTool::new("mariadb-binlog")
                    .env("TZ", "UTC")
                    .arg("--no-defaults");
                let mut run = tool.arg("-v").arg(path).run().await?;
                run.used.name = TOOL.to_owned();
                (run.seconds, vec![run.used])
            }
        };
        used.extend(spent);
        let rate = rows as f64 / seconds / 1e6;
        progress(format!(
            "round {}: {} {rate:.3} M rows/s, {:.0} MB/s",
            turn.round,
            turn.name,
            mb / seconds
        ));
        figures.record(turn, rate);
        times.record(turn, seconds);
    }
    let mut alone = Measurements::new();
    let decoding = times.above(OMSNODE, READ).into_iter();
    for (turn, seconds) in decoding.chain(times.above(DRIVER, DRIVER_READ)) {
        // Where reading took longer than reading and decoding, the machine became faster in between, and the round is meaningless.
        if seconds > 0.0 {
            alone.record(turn, rows as f64 / seconds / 1e6);
        }
    }
    let new = |case: String, figures: &Measurements| -> anyhow::Result<BenchResult> {
        let spread = figures.spread(OMSNODE).context("no turn")?;
        let better = BetterDirection::Higher;
        Ok(BenchResult::new(
            "decode",
            &case,
            "M rows/s",
            better,
            spread,
            options.rounds,
        ))
    };
    Ok(vec![
        new(format!("{}, beside the driver", load.case()), &figures)?
            .against(&figures, OMSNODE, DRIVER, None)
            .within(&figures, OMSNODE, READ, None)
            .with_processes(used.clone(), &[OMSNODE]),
        new(format!("{}, decoding alone", load.case()), &alone)?.against(&alone, OMSNODE, DRIVER, None),
        new(format!("{}, beside mysqlbinlog", load.case()), &figures)?
            .against(&figures, OMSNODE, TOOL, None)
            .with_processes(used, &[OMSNODE]),
    ])
}

/// Seconds and use of the fastest of some passes, each of which returns whether it counted right. A pass takes less time than a
/// core stays slow after a rest, and whatever disturbs one only makes it longer.
fn fastest(name: &str, pass: impl Fn() -> anyhow::Result<bool>) -> anyhow::Result<(f64, Vec<ProcessUse>)> {
    let mut best = (f64::INFINITY, Vec::new());
    for _ in 0..PASSES {
        let meter = UsageMeter::own(name)?;
        let begun = Instant::now();
        ensure!(pass()?, "{name}: the count is wrong");
        let this = (begun.elapsed().as_secs_f64(), meter.stop()?);
        if this.0 < best.0 {
            best = this;
        }
    }
    Ok(best)
}

/// The definitions as the product reads them.
async fn tables(server: &Server, load: LoggedLoad) -> anyhow::Result<Arc<TableMap>> {
    let names: Vec<_> = load
        .tables()
        .iter()
        .map(|table| TableName::new(DATABASE, table))
        .collect();
    let tables = MysqlSource::new(BenchServer::endpoint(server), CaptureOptions::default())
        .load_tables(&names)
        .await?;
    Ok(Arc::new(TableMap::new(
        tables.into_iter().map(Arc::new).collect(),
    )))
}

fn ours(tables: &Arc<TableMap>, file: &Bytes) -> anyhow::Result<u64> {
    let (mut rows, mut bytes) = (0, 0);
    decode_bytes(tables, file.clone(), |event| {
        if let LogEvent::Row(RowChange { before, after, .. }) = &event {
            rows += 1;
            bytes += [before, after]
                .into_iter()
                .flatten()
                .map(|row| row.size())
                .sum::<usize>();
        }
    })?;
    ensure!(bytes > 0 || rows == 0, "rows without bytes");
    Ok(rows)
}

/// Reads a log as a capture does, and decodes no row. The number of records.
pub(super) fn read(file: &Bytes) -> anyhow::Result<u64> {
    let mut follower = LogFollower::new(BinlogPosition {
        server: String::new(),
        file: "file".to_owned(),
        offset: 4,
        gtid: GtidState::MariaDb(MariaDbGtidPosition::default()),
        proof: ContinuityProof::default(),
    });
    let (mut records, mut count) = (VecDeque::new(), 0);
    for event in events_of_file(file.clone()) {
        follower.accept(event?, 0, &mut records)?;
        count += records.drain(..).count() as u64;
    }
    Ok(count)
}

/// Rows, or events of rows where their values are not decoded.
fn driver(file: &Bytes, with_values: bool) -> anyhow::Result<u64> {
    let mut input: &[u8] = file.get(4..).unwrap_or_default();
    let mut reader = EventStreamReader::new(BinlogVersion::Version4);
    let mut rows = 0;
    while !input.fill_buf()?.is_empty() {
        let Some(event) = reader.read(&mut input)? else {
            break;
        };
        // MariaDB's own events (GTIDs, checkpoints) are not known to it, and hold no rows.
        let Ok(kind) = event.header().event_type() else {
            continue;
        };
        let holds_rows = matches!(
            kind,
            EventType::WRITE_ROWS_EVENT_V1
                | EventType::UPDATE_ROWS_EVENT_V1
                | EventType::DELETE_ROWS_EVENT_V1
                | EventType::WRITE_ROWS_EVENT
                | EventType::UPDATE_ROWS_EVENT
                | EventType::DELETE_ROWS_EVENT
        );
        if !holds_rows {
            continue;
        }
        let Some(EventData::RowsEvent(data)) = event.read_data()? else {
            continue;
        };
        let map = reader
            .get_tme(data.table_id())
            .context("rows without a table map")?;
        if !with_values {
            rows += 1;
            continue;
        }
        for row in data.rows(map) {
            let (before, after) = row?;
            ensure!(before.is_some() || after.is_some(), "a row without an image");
            rows += 1;
        }
    }
    Ok(rows)
}
