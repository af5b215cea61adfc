//! Benchmarks publishing a PostgreSQL backlog to Kafka, against Debezium.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use oms_core::{MessageSink as _, TopicPlan};
use oms_kafka::{KafkaSettings, KafkaSink};
use oms_proto::v1::{
    Connection, CreateDataSourceRequest, DataSourceKind, KafkaOptions, MessageFormat, ProjectSpec, StepKind,
    StepState, Steps,
};
use oms_testbed::{Debezium, KafkaCluster, Listener, OmsNode, PostgresClient, ProjectClient};

use super::{NAME, OMSNODE, TIMEOUT, source, spec};
use crate::{
    BenchOptions, BenchResult, BetterDirection, Measurements, RoundRobin, UsageMeter,
    arrival::{TopicEndWatcher, arriving, until_caught_up},
};

pub(super) const CASE: &str = "backlog";
const PEER: &str = "Debezium";
const GOAL: f64 = 3.0;
const PARTITIONS: u32 = 3;
/// Row changes of a transaction, as in sysbench's `oltp_write_only`.
const CHANGES: u64 = 4;
const TABLE_ROWS: u64 = 50_000;

/// Each round makes a fifth of `rows` changes while both are stopped, so each reads them from its slot. One round warms the broker up.
pub(super) async fn measure(
    options: &BenchOptions,
    progress: &mut dyn FnMut(String),
) -> anyhow::Result<BenchResult> {
    let (source, kafka, dir) = (
        source().await?,
        KafkaCluster::start_large().await?,
        tempfile::tempdir()?,
    );
    let bootstrap = kafka.bootstrap(Listener::Plain);
    let sql = source.client().await?;
    sql.execute(&format!(
        "CREATE TABLE t (id int PRIMARY KEY, k int, c varchar(120), pad varchar(60)); ALTER TABLE t REPLICA IDENTITY FULL; \
         INSERT INTO t SELECT n, n, repeat('c', 119), repeat('p', 59) FROM generate_series(1, {TABLE_ROWS}) n; \
         CREATE PUBLICATION dbz_publication FOR TABLE t"
    ))
    .await?;
    sql.execute("SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')")
        .await?;
    let mut node = OmsNode::start(&dir.path().join("node")).await?;
    source.register(&node, "src").await?;
    let project = launch(&node, &bootstrap).await?;
    let theirs = format!("{}.public.t", Debezium::PREFIX);
    let topic = TopicPlan {
        name: theirs.clone(),
        partitions: PARTITIONS,
        replication: None,
        config: Default::default(),
    };
    KafkaSink::new(KafkaSettings::new(bootstrap.clone()))
        .create_topic(&topic)
        .await?;
    let (ours, theirs) = (
        TopicEndWatcher::connect(&bootstrap, &["ours".to_owned()]).await?,
        TopicEndWatcher::connect(&bootstrap, &[theirs]).await?,
    );
    let mut debezium = Debezium::of_postgres(&source, &bootstrap, &[("tombstones.on.delete", "false")])?;
    node.stop()?;

    let transactions = (options.rows / 5 / CHANGES).max(1);
    let (mut figures, mut used, mut loaded) = (Measurements::new(), Vec::new(), 0);
    for turn in RoundRobin::new(&[OMSNODE, PEER], options.rounds + 1).turns() {
        if std::mem::replace(&mut loaded, turn.round) != turn.round {
            load(&sql, transactions).await?;
        }
        let topics = if turn.name == OMSNODE { &ours } else { &theirs };
        let before = topics.offsets().await?;
        let rate = if turn.name == OMSNODE {
            node.restart().await?;
            let meter = UsageMeter::start(&[(OMSNODE, node.pid().context("the node runs")?)])?;
            let rate = until_caught_up(topics, before, &project, &node).await?;
            used.extend(meter.stop()?);
            node.stop()?;
            rate
        } else {
            debezium.start()?;
            let meter = UsageMeter::start(&[(PEER, debezium.pid()?)])?;
            let rate = arriving(topics, before, transactions * CHANGES, || {
                Ok(debezium.pid().map(drop)?)
            })
            .await?;
            used.extend(meter.stop()?);
            debezium.stop().await?;
            rate
        };
        ensure!(
            topics.offsets().await? - before >= transactions * CHANGES,
            "{} has left out changes",
            turn.name
        );
        if turn.round > 1 {
            figures.record(turn, rate);
        }
        progress(format!(
            "round {}: {} {rate:.0} messages/s",
            turn.round - 1,
            turn.name
        ));
        until_slots_are_free(&sql).await?;
    }
    let ours = figures.spread(OMSNODE).context("no turn")?;
    let result = BenchResult::new(
        NAME,
        CASE,
        "messages/s",
        BetterDirection::Higher,
        ours,
        options.rounds,
    );
    Ok(result
        .against(&figures, OMSNODE, PEER, Some(GOAL))
        .with_processes(used, &[OMSNODE]))
}

async fn launch(node: &OmsNode, bootstrap: &str) -> anyhow::Result<ProjectClient> {
    let connection = Connection {
        kind: DataSourceKind::Kafka as i32,
        host: bootstrap.to_owned(),
        port: 9092,
        ..Connection::default()
    };
    let request = CreateDataSourceRequest {
        name: "dst".to_owned(),
        connection: Some(connection),
        ..CreateDataSourceRequest::default()
    };
    node.data_sources().await?.create_data_source(request).await?;
    let project = ProjectClient {
        name: "backlog".to_owned(),
    };
    let kafka = KafkaOptions {
        format: MessageFormat::Debezium as i32,
        topic: "ours".to_owned(),
        partitions: PARTITIONS,
        ..KafkaOptions::default()
    };
    let steps = Steps {
        schema: true,
        incremental: true,
        ..Steps::default()
    };
    node.launch(ProjectSpec {
        kafka: Some(kafka),
        ..spec(&project, steps)
    })
    .await?;
    project
        .wait_step(node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await?;
    Ok(project)
}

async fn load(sql: &PostgresClient, transactions: u64) -> anyhow::Result<()> {
    let statements = format!(
        "DO $$ BEGIN FOR n IN 1..{transactions} LOOP \
         UPDATE t SET k = k + 1 WHERE id = n * 7 % {TABLE_ROWS} + 1; UPDATE t SET c = repeat(md5(n::text), 3) WHERE id = n * 11 % {TABLE_ROWS} + 1; \
         DELETE FROM t WHERE id = n % {TABLE_ROWS} + 1; INSERT INTO t VALUES (n % {TABLE_ROWS} + 1, n, repeat('c', 119), repeat('p', 59)); \
         COMMIT; END LOOP; END $$"
    );
    Ok(sql.execute(&statements).await?)
}

/// A WAL sender that is still ending would take processor time from the next turn.
async fn until_slots_are_free(sql: &PostgresClient) -> anyhow::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while sql
        .query_one("SELECT bool_or(active) FROM pg_replication_slots")
        .await?
        == "t"
    {
        ensure!(Instant::now() < deadline, "a slot stays in use");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
