//! Changes one table among few and among many. The cost must not depend on the other tables.

use std::{collections::BTreeMap, time::Duration};

use oms_proto::v1::{Connection, DataSourceKind};
use oms_testbed::{
    Client, KafkaRequestCounter, Listener, OmsNode, Postgres, Server, ServerKind, ServerOptions,
};

use super::counts::{self, Counter, End};
use crate::{active_active::group_bed::GroupBed, kafka::bed::KafkaFixture};

const FEW_TABLES: usize = 15;
const MANY_TABLES: usize = 150;
/// Timing changes a count: idle projects send heartbeats, and statements may be applied together.
const MAX_GROWTH: f64 = 3.0;
/// Ten times the tables, with a margin.
const MAX_LINEAR_GROWTH: f64 = 15.0;
const ALTERS: usize = 3;

type Costs = BTreeMap<String, u64>;

async fn assert_growth(costs_among: impl AsyncFn(usize) -> Costs, max_growth: fn(&str) -> f64) {
    let few = Box::pin(costs_among(FEW_TABLES)).await;
    let many = Box::pin(costs_among(MANY_TABLES)).await;

    println!("{FEW_TABLES} tables: {few:?}\n{MANY_TABLES} tables: {many:?}");
    for (name, &before) in &few {
        assert!(before > 0, "{name} does not count");
        let after = many[name];
        assert!(
            after as f64 <= before as f64 * max_growth(name),
            "{name}: {before} -> {after}"
        );
    }
}

/// In the SQL of all sources. Many columns make a table's definition stand out from the fixed costs.
fn schema(tables: usize) -> Vec<String> {
    let columns: Vec<String> = (0..30).map(|n| format!("column_{n} VARCHAR(40)")).collect();
    let columns = columns.join(", ");

    let mut statements = vec!["CREATE SCHEMA shop".to_owned()];
    statements.extend((0..tables).map(|n| format!("CREATE TABLE shop.t{n} (id INT PRIMARY KEY, {columns})")));
    statements
}

fn alter_and_write(number: usize) -> [String; 2] {
    [
        format!("ALTER TABLE shop.t{number} ADD added INT"),
        format!("INSERT INTO shop.t{number} (id, added) VALUES (1, 1)"),
    ]
}

fn create_project(node: &OmsNode, options: &str) {
    let spec =
        format!("{{name: test, source: src, databases: [shop], incremental: {{ddl: follow}}, {options}}}");
    let file = node.data().with_extension("yaml");
    std::fs::write(&file, spec).unwrap();

    let file = file.to_str().unwrap();
    project(node, &["create", "--start", "--file", file, "--until=monitoring"]);
    project(node, &["wait", "test"]);
}

/// Runs `omsnode project` with these arguments.
fn project(node: &OmsNode, arguments: &[&str]) {
    tokio::task::block_in_place(|| node.client(&[&["project"], arguments].concat())).unwrap();
}

/// What the server that has `client` as the test's only session does during some work.
async fn costs_at(client: &mut Client, work: impl Future<Output = ()>) -> Costs {
    let before = counts::of_server(client, End::Destination).await;
    work.await;
    let after = counts::of_server(client, End::Destination).await;

    let cost = |(counter, total): (&Counter, &u64)| (format!("{counter:?}"), total - before[counter]);
    after.iter().map(cost).collect()
}

async fn to_kafka(tables: usize) -> Costs {
    let schema = schema(tables);
    let bed = KafkaFixture::shared(&Vec::from_iter(schema.iter().map(String::as_str))).await;
    let broker = KafkaRequestCounter::to(bed.kafka.port(0, Listener::Plain).unwrap())
        .await
        .unwrap();
    let connection = Connection {
        kind: DataSourceKind::Kafka as i32,
        host: "127.0.0.1".to_owned(),
        port: broker.port.into(),
        ..Default::default()
    };
    bed.register("counted", connection, "").await;
    create_project(
        &bed.node,
        "destination: counted, steps: {schema: true, incremental: true}, \
         kafka: {format: debezium, topic: '${table}', partitions: 3, replication: 1}",
    );

    let mut costs = Costs::new();
    let mut counted = broker.requests();
    let mut end_phase = |phase: &str| {
        let before = std::mem::replace(&mut counted, broker.requests());
        costs.insert(format!("requests, {phase}"), counted - before);
    };

    project(&bed.node, &["pause", "test"]);
    project(&bed.node, &["resume", "test"]);
    project(&bed.node, &["wait", "test"]);
    end_phase("restart");

    let mut source = bed.source.client().await.unwrap();
    for number in 0..ALTERS {
        source.run_all(&alter_and_write(number)).await.unwrap();
        project(&bed.node, &["wait", "test"]);
    }
    end_phase("DDL");

    // An idle project checks its topics' offsets in rounds.
    let offset_requests = broker.offset_requests();
    let idle_round = async {
        while broker.offset_requests() == offset_requests {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), idle_round)
        .await
        .unwrap();
    source.query_drop("DELETE FROM shop.t0").await.unwrap();
    project(&bed.node, &["wait", "test"]);
    end_phase("idle round and one change");

    assert!(bed.written("t0") > 0);
    costs
}

async fn in_a_group(tables: usize) -> Costs {
    let bed = GroupBed::start(ServerKind::MariaDb, 2).await;
    let mut east = bed.servers[0].client().await.unwrap();
    let mut west = bed.servers[1].client().await.unwrap();
    east.run_all(&schema(tables)).await.unwrap();
    bed.shop.apply("east, west", "");
    bed.shop.wait();

    let costs = costs_at(&mut west, async {
        for number in 0..ALTERS {
            east.run_all(&alter_and_write(number)).await.unwrap();
            bed.shop.wait();
        }
    })
    .await;

    assert_eq!(
        west.query_strings("SELECT added FROM shop.t2").await.unwrap(),
        [["1"]]
    );
    costs
}

async fn from_postgres(tables: usize) -> Costs {
    let folder = tempfile::tempdir().unwrap();
    let source = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    let destination = Server::start(ServerKind::MariaDb, ServerOptions::destination())
        .await
        .unwrap();
    let node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    source.register(&node, "src").await.unwrap();
    node.register("dst", &destination).await.unwrap();

    let source = source.client().await.unwrap();
    source.execute(&schema(tables).join(";")).await.unwrap();
    create_project(
        &node,
        "destination: dst, steps: {schema: true, full: true, incremental: true}",
    );

    let mut destination = destination.client().await.unwrap();
    let mut costs = costs_at(&mut destination, async {
        for number in 0..ALTERS {
            source.execute(&alter_and_write(number).join(";")).await.unwrap();
            project(&node, &["wait", "test"]);
        }
    })
    .await;

    let of_deployment = costs_at(&mut destination, async {
        for number in ALTERS..tables {
            source.execute(&alter_and_write(number).join(";")).await.unwrap();
        }
        project(&node, &["wait", "test"]);
    })
    .await;
    for (name, cost) in of_deployment {
        costs.insert(format!("{name}, all tables"), cost);
    }

    for number in [0, tables - 1] {
        let query = format!("SELECT added FROM shop.t{number}");
        assert_eq!(destination.query_strings(&query).await.unwrap(), [["1"]]);
    }
    costs
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_requests_do_not_grow_with_partitions() {
    assert_growth(to_kafka, |_| MAX_GROWTH).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_in_a_group_costs_one_table_long() {
    assert_growth(in_a_group, |_| MAX_GROWTH).await;
}

/// PostgreSQL logs no DDL, so both catalogs are compared. One comparison serves all statements so far.
#[tokio::test(flavor = "multi_thread")]
async fn ddl_from_postgres_costs_one_comparison_long() {
    let max_growth = |name: &str| match name {
        "Statements(Destination)" => MAX_GROWTH,
        _ => MAX_LINEAR_GROWTH,
    };
    assert_growth(from_postgres, max_growth).await;
}
