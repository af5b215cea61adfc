//! Benchmarks a backlog from OceanBase's redo log to Kafka, beside the same one from MariaDB's binary log.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use oms_core::{MessageSink as _, TopicPlan};
use oms_kafka::{KafkaSettings, KafkaSink};
use oms_proto::v1::{
    Connection, CreateDataSourceRequest, DataSourceKind, IncrementalOptions, KafkaOptions, MessageFormat,
    ProjectSpec, Steps, Tombstones,
};
use oms_testbed::{
    KafkaCluster, Listener, OmsNode, ProjectClient, Role, Server, ServerKind, Sysbench, SysbenchLoad,
};

use super::{
    OMSNODE,
    bed::{CHANGES, DATABASE, PARTITIONS, TABLES, table_rows, tables},
};
use crate::{
    BenchOptions, BenchResult, BenchServer, BetterDirection, Measurements, ProcessUse, RoundRobin,
    UsageMeter,
    arrival::{TopicEndWatcher, until_caught_up},
};

pub(super) const CASE: &str = "from OceanBase";
const SERVER_TIME_CASE: &str = "from OceanBase, server time";
const OCEANBASE: &str = "seekdb";
const MARIADB: &str = "mariadb";
const WRITES: &str = "seekdb taking the writes";
/// The first rounds warm up the broker, and test the redo log by a scan.
const WARM_UP: usize = 2;
const GOAL_PEER: f64 = 0.7;
const GOAL_WRITES: f64 = 5.0;
const GOAL_SERVER_TIME: f64 = 0.1;

/// A source whose log has the backlog.
struct Backlog {
    server: Server,
    /// In seconds since 1970.
    start_at: u64,
    changes: u64,
    /// The rate at which the server took the changes, and its processor seconds for them.
    write_rate: f64,
    write_cpu_s: f64,
}

/// Each turn is a new project that starts before the backlog, so it includes capture. Rates count sysbench's four changes for each
/// transaction, although OceanBase's delete and insert of one row become one message.
pub(super) async fn contest(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let directory = tempfile::tempdir()?;
    let kafka = KafkaCluster::start_large().await?;
    let node = OmsNode::start(&directory.path().join("node")).await?;
    let bootstrap = kafka.bootstrap(Listener::Plain);
    register_broker(&node, &bootstrap).await?;

    let mariadb = Box::pin(Backlog::write(ServerKind::MariaDb, options.rows, progress)).await?;
    let oceanbase = Box::pin(Backlog::write(ServerKind::SeekDb, options.rows, progress)).await?;
    node.register(MARIADB, &mariadb.server).await?;
    node.register(OCEANBASE, &oceanbase.server).await?;

    let mut rates = Measurements::new();
    let mut server_times = Measurements::new();
    let mut used = Vec::new();
    for (number, turn) in RoundRobin::new(&[OCEANBASE, MARIADB], WARM_UP + options.rounds)
        .turns()
        .enumerate()
    {
        let backlog = if turn.name == OCEANBASE {
            &oceanbase
        } else {
            &mariadb
        };
        let project = ProjectClient {
            name: format!("turn{number}"),
        };
        let (rate, uses) = Box::pin(backlog.drain(turn.name, &project, &node, &bootstrap)).await?;

        let server_s = uses.last().context("the server is measured")?.cpu_s;
        progress(format!(
            "round {}: from {} {rate:.0} changes/s, {server_s:.2} s at the server",
            turn.round, turn.name
        ));
        if number < 2 * WARM_UP {
            continue;
        }

        rates.record(turn, rate);
        if turn.name == OCEANBASE {
            rates.record(crate::BenchTurn { name: WRITES, ..turn }, backlog.write_rate);
            server_times.record(turn, server_s / backlog.write_cpu_s);
            used.extend(uses);
        }
    }

    let result = |case, unit, better, figures: &Measurements| {
        let spread = figures.spread(OCEANBASE).context("no turn")?;
        anyhow::Ok(BenchResult::new(
            "kafka",
            case,
            unit,
            better,
            spread,
            options.rounds,
        ))
    };
    Ok(vec![
        result(CASE, "changes/s", BetterDirection::Higher, &rates)?
            .against(&rates, OCEANBASE, MARIADB, Some(GOAL_PEER))
            .within(&rates, OCEANBASE, WRITES, Some(GOAL_WRITES))
            .with_processes(used, &[OMSNODE]),
        result(
            SERVER_TIME_CASE,
            "of the writes",
            BetterDirection::Lower,
            &server_times,
        )?
        .bounded(GOAL_SERVER_TIME),
    ])
}

async fn register_broker(node: &OmsNode, bootstrap: &str) -> anyhow::Result<()> {
    let request = CreateDataSourceRequest {
        name: "dst".to_owned(),
        connection: Some(Connection {
            kind: DataSourceKind::Kafka as i32,
            host: bootstrap.to_owned(),
            port: 9092,
            ..Default::default()
        }),
        ..Default::default()
    };
    node.data_sources().await?.create_data_source(request).await?;
    Ok(())
}

impl Backlog {
    async fn write(kind: ServerKind, rows: u64, progress: &mut dyn FnMut(String)) -> anyhow::Result<Self> {
        let server = BenchServer::start(kind, Role::Source, rows, progress).await?;
        Sysbench::prepare(&server, DATABASE, TABLES, table_rows(rows)).await?;

        // A spec has the time in whole seconds.
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        let start_at = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();

        let transactions = (rows / CHANGES).max(1);
        let meter = UsageMeter::start(&[(WRITES, server.pid().context("the server runs")?)])?;
        let began = Instant::now();
        Sysbench::burst(
            &server,
            SysbenchLoad::WriteOnly,
            DATABASE,
            (TABLES, table_rows(rows)),
            4,
            transactions,
        )
        .await?;

        let changes = transactions * CHANGES;
        let write_rate = changes as f64 / began.elapsed().as_secs_f64();
        let write_cpu_s = meter.stop()?.iter().map(|used| used.cpu_s).sum();
        progress(format!(
            "{changes} changes written at {write_rate:.0} a second, with {write_cpu_s:.1} s at the server"
        ));
        Ok(Self {
            server,
            start_at,
            changes,
            write_rate,
            write_cpu_s,
        })
    }

    /// Returns the changes a second, and the use of the node and the server.
    async fn drain(
        &self,
        source: &str,
        project: &ProjectClient,
        node: &OmsNode,
        bootstrap: &str,
    ) -> anyhow::Result<(f64, Vec<ProcessUse>)> {
        let names = tables(&format!("{}.", project.name));
        let sink = KafkaSink::new(KafkaSettings::new(bootstrap.to_owned()));
        for name in &names {
            let plan = TopicPlan {
                name: name.clone(),
                partitions: PARTITIONS,
                replication: None,
                config: Default::default(),
            };
            sink.create_topic(&plan).await?;
        }
        let topics = TopicEndWatcher::connect(bootstrap, &names).await?;

        let spec = ProjectSpec {
            source: source.to_owned(),
            steps: Some(Steps {
                incremental: true,
                ..Steps::default()
            }),
            incremental: Some(IncrementalOptions {
                start_at: (self.start_at * 1_000).try_into()?,
                ..Default::default()
            }),
            kafka: Some(KafkaOptions {
                format: MessageFormat::Debezium as i32,
                topic: format!("{}.${{table}}", project.name),
                tombstones: Tombstones::None as i32,
                ..Default::default()
            }),
            ..project.spec(&[DATABASE])
        };
        let processes =
            [(OMSNODE, node.pid()), (source, self.server.pid())].map(|(name, pid)| Some((name, pid?)));
        let meter = UsageMeter::start(&processes.into_iter().flatten().collect::<Vec<_>>())?;
        node.launch(spec).await?;

        let message_rate = until_caught_up(&topics, 0, project, node).await?;
        let used = meter.stop()?;
        let health = project.get(node).await?.health.unwrap_or_default();
        project.pause(node).await?.context("pausing")?;

        let messages = topics.offsets().await?;
        anyhow::ensure!(
            messages * 2 > self.changes,
            "{messages} messages for {} changes: {:?}",
            self.changes,
            health.change_detection
        );
        Ok((message_rate * self.changes as f64 / messages as f64, used))
    }
}
