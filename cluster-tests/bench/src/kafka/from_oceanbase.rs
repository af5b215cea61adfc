//! Benchmarks backlogs from OceanBase's redo log to Kafka, beside the same ones from MariaDB's binary log.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use oms_core::{MessageSink as _, TopicPlan};
use oms_kafka::{KafkaSettings, KafkaSink};
use oms_proto::v1::{
    Connection, CreateDataSourceRequest, DataSourceKind, IncrementalOptions, KafkaOptions, MessageFormat,
    ProjectSpec, Steps, Tombstones,
};
use oms_testbed::{KafkaCluster, Listener, OmsNode, ProjectClient, Role, Server, ServerKind};

use super::{
    OMSNODE,
    backlog::{Backlog, Workload},
    bed::{PARTITIONS, tables},
};
use crate::{
    BenchOptions, BenchResult, BenchServer, BenchTurn, BetterDirection, Measurements, ProcessUse, RoundRobin,
    UsageMeter,
    arrival::{TopicEndWatcher, until_caught_up},
};

pub(super) const CASES: [(&str, Workload); 2] = [
    ("from OceanBase, small transactions", Workload::SmallTransactions),
    ("from OceanBase, bulk updates", Workload::BulkUpdates),
];
const OCEANBASE: &str = "seekdb";
const MARIADB: &str = "mariadb";
const WRITES: &str = "seekdb taking the writes";
const SOURCE: &str = "source";
/// The processes whose time is shown.
const PROCESSES: [&str; 3] = [OMSNODE, SOURCE, "broker"];
/// The first round warms up the broker, and tests the redo log by a scan.
const WARM_UP: usize = 1;
const GOAL_PEER: f64 = 0.8;
/// For small transactions: the rate and the server's processor time, relative to those of the writes.
const GOAL_WRITES: f64 = 5.0;
const GOAL_SERVER_TIME: f64 = 0.1;

/// A node, a broker and both sources.
struct Fixture {
    node: OmsNode,
    kafka: KafkaCluster,
    oceanbase: Server,
    mariadb: Server,
}

/// A backlog in the log of one source.
struct LoggedBacklog<'f> {
    backlog: Backlog,
    source: &'static str,
    server: &'f Server,
    start_at_ms: i64,
    /// The rate at which the server took the changes, and its processor seconds for them.
    write_rate: f64,
    write_cpu_s: f64,
}

/// The figures of one turn.
struct Drained {
    /// Changes a second, from the first message to the last.
    rate: f64,
    /// From the project's creation until it has caught up.
    seconds: f64,
    /// What [`PROCESSES`] used in those seconds.
    used: Vec<ProcessUse>,
}

/// Each turn is a new project that starts before the backlog, so it includes capture. The processor times are those of the whole
/// turn, because capture begins before the first message.
pub(super) async fn contest(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<Vec<BenchResult>> {
    let directory = tempfile::tempdir()?;
    let kafka = KafkaCluster::start_large().await?;
    let node = OmsNode::start(&directory.path().join("node")).await?;
    register_broker(&node, &kafka.bootstrap(Listener::Plain)).await?;

    let mariadb = BenchServer::start(ServerKind::MariaDb, Role::Source, options.rows, progress).await?;
    let oceanbase = BenchServer::start(ServerKind::SeekDb, Role::Source, options.rows, progress).await?;
    node.register(MARIADB, &mariadb).await?;
    node.register(OCEANBASE, &oceanbase).await?;
    let fixture = Fixture {
        node,
        kafka,
        oceanbase,
        mariadb,
    };

    // A backlog is written only after the turns of the one before, which would else read it too.
    let mut results = Vec::new();
    for (case, workload) in CASES {
        if options.wants(case) {
            let backlog = Backlog::new(workload, options.rows);
            results.extend(Box::pin(fixture.measure(case, backlog, options.rounds, progress)).await?);
        }
    }
    Ok(results)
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

impl Fixture {
    /// Returns the rate, and the time of each of [`PROCESSES`] for a change.
    async fn measure(
        &self,
        case: &str,
        backlog: Backlog,
        rounds: usize,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<Vec<BenchResult>> {
        let mariadb = Box::pin(LoggedBacklog::write(backlog, MARIADB, &self.mariadb)).await?;
        let oceanbase = Box::pin(LoggedBacklog::write(backlog, OCEANBASE, &self.oceanbase)).await?;
        let node_pid = self.node.pid().context("the node runs")?;
        progress(format!("{case}: {} changes", backlog.changes()));

        let mut rates = Measurements::new();
        let mut server_shares = Measurements::new();
        let mut times = PROCESSES.map(|_| Measurements::new());
        for turn in RoundRobin::new(&[OCEANBASE, MARIADB], WARM_UP + rounds).turns() {
            let BenchTurn { round, name } = turn;
            let logged = if name == OCEANBASE { &oceanbase } else { &mariadb };
            let project = ProjectClient {
                name: format!("{}-{name}-{round}", backlog.database().replace('_', "-")),
            };
            progress(format!("{} begins in process {node_pid}", project.name));

            let Drained { rate, seconds, used } = Box::pin(self.drain(logged, &project)).await?;
            let micros = |process: &ProcessUse| process.cpu_s * 1e6 / backlog.changes() as f64;
            let shown = used
                .iter()
                .map(|process| format!("{} {:.1}", process.name, micros(process)));
            progress(format!(
                "{}: {rate:.0} changes/s, {seconds:.1} s with its start; µs for a change: {}",
                project.name,
                Vec::from_iter(shown).join(", ")
            ));
            if round <= WARM_UP {
                continue;
            }

            rates.record(turn, rate);
            if name == OCEANBASE {
                rates.record(BenchTurn { round, name: WRITES }, logged.write_rate);
                let server = used.iter().find(|process| process.name == SOURCE);
                let server_s = server.context("the server is measured")?.cpu_s;
                server_shares.record(turn, server_s / logged.write_cpu_s);
            }
            for (figures, process) in times.iter_mut().zip(&used) {
                figures.record(turn, micros(process));
            }
        }

        let result = |case: &str, unit: &str, better, figures: &Measurements, goal| {
            let spread = figures.spread(OCEANBASE).context("no turn")?;
            let result = BenchResult::new("kafka", case, unit, better, spread, rounds);
            anyhow::Ok(result.against(figures, OCEANBASE, MARIADB, goal))
        };
        let rate = result(
            case,
            "changes/s",
            BetterDirection::Higher,
            &rates,
            Some(GOAL_PEER),
        )?;
        let is_small = backlog.workload == Workload::SmallTransactions;
        let mut results = vec![rate.within(&rates, OCEANBASE, WRITES, is_small.then_some(GOAL_WRITES))];
        for (process, figures) in PROCESSES.iter().zip(&times) {
            let case = format!("{case}, processor time of {process}");
            results.push(result(&case, "µs/change", BetterDirection::Lower, figures, None)?);
        }
        if is_small {
            let case = format!("{case}, server time");
            let spread = server_shares.spread(OCEANBASE).context("no turn")?;
            let share = BenchResult::new(
                "kafka",
                &case,
                "of the writes",
                BetterDirection::Lower,
                spread,
                rounds,
            );
            results.push(share.bounded(GOAL_SERVER_TIME));
        }
        Ok(results)
    }

    /// Brings a backlog to new topics, by a new project.
    async fn drain(&self, logged: &LoggedBacklog<'_>, project: &ProjectClient) -> anyhow::Result<Drained> {
        let bootstrap = self.kafka.bootstrap(Listener::Plain);
        let names = tables(&format!("{}.", project.name));
        let sink = KafkaSink::new(KafkaSettings::new(bootstrap.clone()));
        for name in &names {
            let plan = TopicPlan {
                name: name.clone(),
                partitions: PARTITIONS,
                replication: None,
                config: Default::default(),
            };
            sink.create_topic(&plan).await?;
        }
        let topics = TopicEndWatcher::connect(&bootstrap, &names).await?;

        let pids = [self.node.pid(), logged.server.pid(), self.kafka.pid(0)];
        let processes = PROCESSES
            .into_iter()
            .zip(pids)
            .map(|(name, pid)| Some((name, pid?)));
        let processes: Vec<_> = processes.collect::<Option<_>>().context("a process has ended")?;
        let meter = UsageMeter::start(&processes)?;
        let began = Instant::now();

        self.node.launch(logged.spec(project)).await?;
        let offset_rate = until_caught_up(&topics, 0, project, &self.node).await?;
        let seconds = began.elapsed().as_secs_f64();
        let used = meter.stop()?;

        // The end of each of Kafka's transactions takes an offset too.
        let offsets = topics.offsets().await?;
        let changes = logged.backlog.changes();
        ensure!(offsets >= changes, "{offsets} messages for {changes} changes");

        // A paused project would go on capturing in the later turns.
        project.pause(&self.node).await?.context("pausing")?;
        project.release(&self.node).await?.context("releasing")?;
        project.wait_released(&self.node).await?;
        Ok(Drained {
            rate: offset_rate * changes as f64 / offsets as f64,
            seconds,
            used,
        })
    }
}

impl<'f> LoggedBacklog<'f> {
    async fn write(backlog: Backlog, source: &'static str, server: &'f Server) -> anyhow::Result<Self> {
        backlog.prepare(server).await?;

        // The binary log has times in whole seconds.
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        let start_at = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();

        let meter = UsageMeter::start(&[(WRITES, server.pid().context("the server runs")?)])?;
        let began = Instant::now();
        backlog.write(server).await?;
        Ok(Self {
            backlog,
            source,
            server,
            start_at_ms: (start_at * 1_000).try_into()?,
            write_rate: backlog.changes() as f64 / began.elapsed().as_secs_f64(),
            write_cpu_s: meter.stop()?.iter().map(|used| used.cpu_s).sum(),
        })
    }

    fn spec(&self, project: &ProjectClient) -> ProjectSpec {
        ProjectSpec {
            source: self.source.to_owned(),
            steps: Some(Steps {
                incremental: true,
                ..Steps::default()
            }),
            incremental: Some(IncrementalOptions {
                start_at: self.start_at_ms,
                ..Default::default()
            }),
            kafka: Some(KafkaOptions {
                format: MessageFormat::Debezium as i32,
                topic: format!("{}.${{table}}", project.name),
                tombstones: Tombstones::None as i32,
                ..Default::default()
            }),
            ..project.spec(&[self.backlog.database()])
        }
    }
}
