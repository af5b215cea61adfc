//! Benchmarks full import from PostgreSQL into MariaDB, against `COPY … TO` piped into `LOAD DATA`.

use anyhow::Context as _;
use futures::future::try_join_all;
use oms_proto::v1::{StepKind, StepState, Steps};
use oms_testbed::{OmsNode, Postgres, ProjectClient, Role, Server, ServerKind};

use super::{NAME, OMSNODE, ensure_equal, source, spec};
use crate::{
    BenchOptions, BenchResult, BenchServer, BetterDirection, ExternalTool, Measurements, RoundRobin,
    UsageMeter,
};

pub(super) const CASE: &str = "import";
const PEER: &str = "COPY into LOAD DATA";
const TABLES: [&str; 4] = ["t1", "t2", "t3", "t4"];
const COLUMNS: &str = "id, k, price, at, c, pad";
const GOAL: f64 = 0.8;

/// Four tables have `rows` rows of about 200 bytes together. Timed are omsnode's import step, and four pipes at once, one for each table.
pub(super) async fn measure(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<BenchResult> {
    let source = source().await?;
    let destination =
        BenchServer::start(ServerKind::MariaDb, Role::Destination, options.rows, progress).await?;
    let dir = tempfile::tempdir()?;
    let node = OmsNode::start(&dir.path().join("node")).await?;
    source.register(&node, "src").await?;
    node.register("dst", &destination).await?;
    let (sql, mut there) = (source.client().await?, destination.client().await?);
    let each = options.rows.div_ceil(4).max(1);
    for table in TABLES {
        sql.execute(&format!(
            "CREATE TABLE {table} (id bigint PRIMARY KEY, k int, price numeric(12,2), at timestamp(0), c varchar(120), pad varchar(60)); \
             INSERT INTO {table} SELECT n, n % 1000, n / 100.0, timestamp '2024-01-01' + n * interval '1 s', \
             left(repeat(md5(n::text), 4), 110), left(repeat(md5((-n)::text), 2), 55) FROM generate_series(1, {each}) n"
        ))
        .await?;
    }
    sql.execute("VACUUM ANALYZE").await?;
    let (mut figures, mut used) = (Measurements::new(), Vec::new());
    for (number, turn) in RoundRobin::new(&[OMSNODE, PEER], options.rounds)
        .turns()
        .enumerate()
    {
        let project = ProjectClient {
            name: format!("turn{number}"),
        };
        let steps = Steps {
            schema: true,
            full: turn.name == OMSNODE,
            ..Steps::default()
        };
        let meter = UsageMeter::start(&[(OMSNODE, node.pid().context("the node runs")?)])?;
        node.launch(spec(&project, steps)).await?;
        let last = if steps.full {
            StepKind::FullTransfer
        } else {
            StepKind::StructTransfer
        };
        let ended = project.wait_step(&node, last, &[StepState::Finished]).await?;
        used.extend(meter.stop()?);
        let seconds = match ended
            .steps
            .iter()
            .find(|step| step.kind() == StepKind::FullTransfer)
        {
            Some(step) => (step.finished_at_ms - step.started_at_ms).max(1) as f64 / 1e3,
            None => pipes(&source, &destination, &project.name).await?,
        };
        for table in TABLES {
            ensure_equal(&sql, &mut there, &project.name, table, COLUMNS).await?;
        }
        there
            .query_drop(&format!("DROP DATABASE {}", project.name))
            .await?;
        let rate = (each * 4) as f64 / seconds;
        figures.record(turn, rate);
        progress(format!("round {}: {} {rate:.0} rows/s", turn.round, turn.name));
    }
    let ours = figures.spread(OMSNODE).context("no turn")?;
    let result = BenchResult::new(
        NAME,
        CASE,
        "rows/s",
        BetterDirection::Higher,
        ours,
        options.rounds,
    );
    Ok(result
        .against(&figures, OMSNODE, PEER, Some(GOAL))
        .with_processes(used, &[OMSNODE]))
}

/// The seconds until the last pipe has ended.
async fn pipes(source: &Postgres, destination: &Server, database: &str) -> anyhow::Result<f64> {
    let pipe = |table: &str| {
        let script = format!(
            "'{}' -X -h 127.0.0.1 -p {} -U oms -d {} -c 'COPY {table} TO STDOUT' | mariadb --no-defaults -h {} -P {} -u {} --local-infile \
             -e \"SET unique_checks = 0, foreign_key_checks = 0; LOAD DATA LOCAL INFILE '/dev/stdin' INTO TABLE {database}.{table}\"",
            source.psql().display(),
            source.port(),
            Postgres::DATABASE,
            destination.host(),
            destination.port(),
            destination.user(),
        );
        ExternalTool::pipeline(PEER, &script)
            .env("PGPASSWORD", source.password())
            .env("MYSQL_PWD", destination.password())
            .run()
    };
    let runs = try_join_all(TABLES.map(pipe)).await?;
    Ok(runs.iter().map(|run| run.seconds).fold(0.0, f64::max))
}
