//! Measures the overhead of a replication group whose sites write different rows.

use std::{path::Path, time::Instant};

use anyhow::Context;
use oms_testbed::{OmsNode, ProjectClient, Role, Server, ServerKind};

use super::{
    BenchOptions, BenchResult, BenchServer, BetterDirection, DatabaseChecksums, Measurements, RoundRobin,
};

const GROUP: &str = "group of two sites";
const ONE_WAY: &str = "one-way project";
const LEAST_RATIO: f64 = 0.7;
/// Rows of a transaction, and of the transactions that are sent together.
const TRANSACTION: u64 = 4;
const BATCH: u64 = 4_000;

/// Every row of a table is updated once during a pause: all at the source of a one-way project, or one half at each site of
/// a group. Measured is the time from `resume` until `wait` returns. Both servers have a binlog in either case.
pub async fn group(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let case = "MariaDB, disjoint writes";
    if !options.wants(case) {
        return Ok(Vec::new());
    }
    let east = BenchServer::start(ServerKind::MariaDb, Role::Source, options.rows, progress).await?;
    let west = BenchServer::start(ServerKind::MariaDb, Role::Source, options.rows, progress).await?;
    let folder = tempfile::tempdir()?;
    let node = OmsNode::start(&folder.path().join("node")).await?;
    for (name, server) in [("east", &east), ("west", &west)] {
        let grant = format!("GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'", server.oms_user());
        server.client().await?.query_drop(&grant).await?;
        node.register(name, server).await?;
    }
    let rows = options.rows.max(1).next_multiple_of(2 * TRANSACTION);
    let file = folder.path().join("spec.yaml");
    let mut figures = Measurements::new();
    for (number, turn) in RoundRobin::new(&[GROUP, ONE_WAY], options.rounds)
        .turns()
        .enumerate()
    {
        let database = format!("shop{number}");
        let drained = drain(
            &node,
            &east,
            &west,
            database.as_str(),
            file.as_path(),
            rows,
            turn.name == GROUP,
        );
        let rate = rows as f64 / Box::pin(drained).await?;
        progress(format!(
            "round {}: {}: {rate:.0} changes/s",
            turn.round, turn.name
        ));
        figures.record(turn, rate);
    }
    let ours = figures.spread(GROUP).context("no rounds")?;
    let result = BenchResult::new(
        "group",
        case,
        "changes/s",
        BetterDirection::Higher,
        ours,
        options.rounds,
    );
    Ok(vec![result.against(&figures, GROUP, ONE_WAY, Some(LEAST_RATIO))])
}

/// Returns the seconds that one turn's backlog takes. The group or project is named after its database.
async fn drain(
    node: &OmsNode,
    east: &Server,
    west: &Server,
    name: &str,
    file: &Path,
    rows: u64,
    is_group: bool,
) -> anyhow::Result<f64> {
    let setup = [
        format!("CREATE DATABASE {name}"),
        format!("USE {name}"),
        "CREATE TABLE items (id INT PRIMARY KEY, k INT NOT NULL, c CHAR(120) NOT NULL, KEY (k))".to_owned(),
        format!("INSERT INTO items SELECT seq, seq, REPEAT(MD5(seq), 3) FROM seq_1_to_{rows}"),
    ];
    east.client().await?.run_all(&setup).await?;
    let path = file.to_str().context("the temporary directory's name")?;
    let (noun, second_writer) = if is_group {
        std::fs::write(
            file,
            format!("name: {name}\ndatabases: [{name}]\nsites: [east, west]\n"),
        )?;
        node.client(&["group", "apply", "-f", path])?;
        ("group", west)
    } else {
        let ends = "source: east\ndestination: west\nsteps: {verification: false}";
        std::fs::write(file, format!("name: {name}\ndatabases: [{name}]\n{ends}\n"))?;
        node.client(&[
            "project",
            "create",
            "-f",
            path,
            "--start",
            "--until",
            "monitoring",
        ])?;
        ("project", east)
    };
    node.client(&[noun, "wait", name])?;
    node.client(&[noun, "pause", name])?;
    update(east, name, 0, rows / 2).await?;
    update(second_writer, name, rows / 2, rows).await?;

    let begun = Instant::now();
    node.client(&[noun, "resume", name])?;
    node.client(&[noun, "wait", name])?;
    let seconds = begun.elapsed().as_secs_f64();

    DatabaseChecksums::compute(east, name, &["items"])
        .await?
        .ensure_at(west)
        .await?;
    if is_group {
        node.client(&["group", "delete", name, "--yes"])?;
    } else {
        let project = ProjectClient {
            name: name.to_owned(),
        };
        project.pause(node).await?.context("pausing")?;
        project.release(node).await?.context("releasing")?;
        project.wait_released(node).await?;
    }
    for server in [east, west] {
        server
            .client()
            .await?
            .query_drop(&format!("DROP DATABASE {name}"))
            .await?;
    }
    Ok(seconds)
}

/// Updates the rows with ids above `after` and up to `last`.
async fn update(server: &Server, database: &str, after: u64, last: u64) -> anyhow::Result<()> {
    let mut client = server.client().await?;
    let mut done = after;
    while done < last {
        let end = last.min(done + BATCH);
        let batch = format!(
            "BEGIN NOT ATOMIC DECLARE done INT DEFAULT {done}; WHILE done < {end} DO \
             UPDATE {database}.items SET k = k + 1, c = REPEAT(MD5(k), 3) WHERE id > done AND id <= done + {TRANSACTION}; \
             SET done = done + {TRANSACTION}; END WHILE; END"
        );
        client.query_drop(&batch).await?;
        done = end;
    }
    Ok(())
}
