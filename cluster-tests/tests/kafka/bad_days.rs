//! Tests failures in projects to Kafka: incomplete transactions stay invisible, and outages are waited out.

use super::bed;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use bed::{KafkaFixture, committed, spec, updates};
use oms_proto::v1::{KafkaOptions, MessageFormat, Steps, TableSelection};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(120);
const CHANGES: Steps = Steps {
    schema: true,
    full: false,
    incremental: true,
    verification: false,
};

/// The node is killed when a part of a large transaction is at the brokers: readers of committed messages see nothing of that part,
/// and later every row of the transaction once.
#[tokio::test(flavor = "multi_thread")]
async fn half_a_transaction_is_never_seen() {
    const TOPIC: &str = "Topic_half_orders";
    const LARGE: i64 = 150_000;
    let mut bed = KafkaFixture::shared(&[
        "CREATE DATABASE shop",
        "CREATE TABLE shop.orders (id INT PRIMARY KEY, n INT NOT NULL)",
    ])
    .await;
    let project = bed.launch(spec("half", CHANGES, KafkaOptions::default())).await;
    bed.following(&project).await;
    let mut client = bed.source.client().await.unwrap();
    client
        .query_drop("INSERT INTO shop.orders VALUES (-2, 0), (-1, 0)")
        .await
        .unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();
    let ids = |messages: BTreeMap<i32, Vec<Value>>| -> Vec<i64> {
        let all = messages.values().flatten();
        all.map(|m| m["postStruct"]["id"].as_i64().unwrap()).collect()
    };
    let before = bed.written(TOPIC);
    let sql = format!("INSERT INTO shop.orders SELECT seq, 0 FROM shop.seq_1_to_{LARGE}");
    client.query_drop(&sql).await.unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while bed.written(TOPIC) < before + 1_000 {
        assert!(Instant::now() < deadline, "nothing of the transaction is sent");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    bed.node.kill().unwrap();
    let there = bed.written(TOPIC) - before;
    assert!(there < LARGE, "the transaction was sent as a whole");
    assert_eq!(
        BTreeSet::from_iter(ids(committed(&bed.bootstrap(), TOPIC))),
        BTreeSet::from([-2, -1])
    );
    bed.node.restart().await.unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();
    let mut seen = ids(committed(&bed.bootstrap(), TOPIC));
    seen.sort_unstable();
    assert!(seen.into_iter().eq((-2..=-1).chain(1..=LARGE)), "each row once");
    // Whoever reads what is not committed finds the part, too.
    let all = bed.written(TOPIC) - before;
    assert!(all >= there + LARGE, "{all} messages, {there} of them void");
}

/// Brokers that are down when a project starts, and that hang while it runs; a table that its format cannot hold.
#[tokio::test(flavor = "multi_thread")]
async fn brokers_that_are_away_are_waited_for_long() {
    let mut bed = KafkaFixture::start(
        1,
        &[
            "CREATE DATABASE shop",
            "CREATE TABLE shop.counters (id INT PRIMARY KEY, n INT NOT NULL)",
            "CREATE TABLE shop.marked (id INT PRIMARY KEY, __deleted INT)",
            "INSERT INTO shop.counters VALUES (0,0),(1,0),(2,0),(3,0),(4,0)",
        ],
    )
    .await;
    let of = |name: &str, table: &str, kafka: KafkaOptions| {
        let mut spec = spec(name, CHANGES, kafka);
        spec.databases[0].tables = vec![TableSelection {
            name: table.to_owned(),
            ..Default::default()
        }];
        spec
    };
    bed.kafka.stop(0).await.unwrap();
    let project = bed.launch(of("early", "counters", KafkaOptions::default())).await;
    let (_, message) = project.wait_failed(&bed.node).await.unwrap();
    assert!(message.contains("MQ_CONNECT"), "{message}");
    bed.kafka.restart(0).await.unwrap();
    project.resume(&bed.node).await.unwrap().unwrap();
    bed.following(&project).await;

    let flattened = KafkaOptions {
        format: MessageFormat::DebeziumSmt as i32,
        ..Default::default()
    };
    let refused = bed.launch(of("refused", "marked", flattened)).await;
    let (_, message) = refused.wait_failed(&bed.node).await.unwrap();
    assert!(
        message.contains("MQ_FORMAT") && message.contains("__deleted"),
        "{message}"
    );

    let counting = bed.count(&["counters"]).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    bed.kafka.freeze(0).unwrap();
    let reached = bed.counted("counters").await[&0];
    let deadline = Instant::now() + TIMEOUT;
    while bed.counted("counters").await[&0] < reached + 500 {
        assert!(Instant::now() < deadline, "nothing is counted");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    bed.kafka.thaw(0).unwrap();
    counting.end().await;
    project.wait_caught_up(&bed.node).await.unwrap();
    assert_eq!(
        updates(&bed.bootstrap(), "Topic_early_counters"),
        bed.counted("counters").await
    );
}
