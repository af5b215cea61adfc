//! Real Debezium is stopped under writes, and a project from its files continues its topics.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use oms_core::{MessageSink as _, TopicPlan};
use oms_kafka::{KafkaSettings, KafkaSink};
use oms_testbed::{
    Client, Debezium, KafkaCluster, Listener, OmsNode, Postgres, PostgresClient, ProjectClient, Server,
    ServerKind, ServerOptions,
};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
};
use serde_json::Value;

use crate::ddl::table_states::until;

const ROWS: usize = 40;
/// Not the number that a project gives a new topic.
const PARTITIONS: u32 = 5;

enum SourceSession {
    MariaDb(Box<Client>),
    Postgres(Box<PostgresClient>),
}

impl SourceSession {
    async fn run(&mut self, statement: &str) {
        match self {
            Self::MariaDb(client) => client.query_drop(statement).await.unwrap(),
            Self::Postgres(client) => client.execute(statement).await.unwrap(),
        }
    }
}

/// A change event as a consumer sees it.
struct ChangeEvent {
    partition: i32,
    key: Vec<u8>,
    after: Value,
}

/// The committed events of a topic, each partition's in order.
fn events(bootstrap: &str, topic: &str) -> Vec<ChangeEvent> {
    let reader: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "auditor")
        .set("isolation.level", "read_committed")
        .set("enable.partition.eof", "true")
        .create()
        .unwrap();
    let mut list = TopicPartitionList::new();
    for partition in 0..i32::try_from(PARTITIONS).unwrap() {
        list.add_partition_offset(topic, partition, Offset::Beginning)
            .unwrap();
    }
    reader.assign(&list).unwrap();
    let (mut found, mut ended) = (Vec::new(), BTreeSet::new());
    let deadline = Instant::now() + Duration::from_secs(120);
    while ended.len() < list.count() {
        assert!(Instant::now() < deadline, "the end of {topic} is not reached");
        match reader.poll(Duration::from_millis(200)) {
            None => {}
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                ended.insert(partition);
            }
            Some(Err(error)) => panic!("{error}"),
            Some(Ok(message)) => found.push(ChangeEvent {
                partition: message.partition(),
                key: message.key().unwrap().to_vec(),
                after: serde_json::from_slice::<Value>(message.payload().unwrap()).unwrap()["after"].take(),
            }),
        }
    }
    found
}

/// The connector's settings. Its keys have schemas, and its values, as the worker says, none.
fn settings<'a>(prefix: &'a str, own: (&'a str, &'a str)) -> [(&'a str, &'a str); 7] {
    [
        ("topic.prefix", prefix),
        ("snapshot.mode", "initial"),
        ("key.converter", "org.apache.kafka.connect.json.JsonConverter"),
        ("column.exclude.list", ".*[.]SECRET"),
        ("topic.creation.default.partitions", "5"),
        ("topic.creation.default.replication.factor", "1"),
        own,
    ]
}

/// `topics` is what the names of the tables' topics begin with. The table `t` exists, and is empty.
async fn take_over(
    node: &OmsNode,
    bootstrap: &str,
    mut debezium: Debezium,
    [mut session, mut writer]: [SourceSession; 2],
    topics: &str,
    meanwhile: &[&str],
) {
    let topic = format!("{topics}.t");
    let plan = TopicPlan {
        name: topic.clone(),
        partitions: PARTITIONS,
        replication: None,
        config: Default::default(),
    };
    KafkaSink::new(KafkaSettings::new(bootstrap))
        .create_topic(&plan)
        .await
        .unwrap();
    let rows: Vec<String> = (0..ROWS).map(|id| format!("({id}, 0, 1)")).collect();
    session
        .run(&format!("INSERT INTO t VALUES {}", rows.join(", ")))
        .await;
    debezium.start_small().unwrap();
    until("the snapshot", async || {
        debezium.pid().unwrap();
        events(bootstrap, &topic).len() >= ROWS
    })
    .await;

    let is_done = Arc::new(AtomicBool::new(false));
    let writing = tokio::spawn({
        let is_done = is_done.clone();
        async move {
            let (mut ticks, mut written) = (tokio::time::interval(Duration::from_millis(40)), 0_u64);
            while !is_done.load(Ordering::Relaxed) {
                ticks.tick().await;
                writer.run("UPDATE t SET n = n + 1").await;
                written += 1;
            }
            written
        }
    });
    until("Debezium's changes", async || {
        events(bootstrap, &topic).len() >= 10 * ROWS
    })
    .await;
    debezium.stop().await.unwrap();
    for statement in meanwhile {
        session.run(statement).await;
    }

    let state = debezium.state_folder();
    let [connector, worker, offsets, spec] = [
        state.with_file_name("connector.properties"),
        state.with_file_name("worker.properties"),
        state.join("offsets"),
        state.join("spec.yaml"),
    ]
    .map(|path| path.display().to_string());
    let run = |words: &str| node.client(&words.split(' ').collect::<Vec<_>>()).unwrap();
    run(&format!("datasource create dst --kind kafka --host {bootstrap}"));
    let written = run(&format!(
        "project from-debezium {connector} --worker {worker} --offsets {offsets} --source src --destination dst \
         --accept column.exclude.list"
    ));
    std::fs::write(&spec, written).unwrap();
    run(&format!(
        "project create -f {spec} --start --until monitoring --timeout 2m"
    ));
    is_done.store(true, Ordering::Relaxed);
    let last = writing.await.unwrap();
    let project = ProjectClient {
        name: "debezium".to_owned(),
    };
    project.wait_caught_up(node).await.unwrap();

    let mut by_key: BTreeMap<Vec<u8>, (i32, Vec<u64>)> = BTreeMap::new();
    for event in events(bootstrap, &topic) {
        assert!(event.after.get("secret").is_none(), "{}", event.after);
        let (partition, values) = by_key.entry(event.key).or_insert((event.partition, Vec::new()));
        assert_eq!(*partition, event.partition, "{}", event.after);
        values.push(event.after["n"].as_u64().unwrap());
    }
    assert_eq!(by_key.len(), ROWS, "keys have other bytes than Debezium's");
    for (_, mut values) in by_key.into_values() {
        let sent = values.len();
        values.dedup();
        assert_eq!(values, Vec::from_iter(0..=last));
        assert!(sent - values.len() <= 1, "more than one transaction came twice");
    }
    let later = events(bootstrap, &format!("{topics}.later"));
    assert!(later.iter().any(|event| event.after["id"] == 7));
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, n INT, secret INT)";
const NEW_TABLE: &str = "CREATE TABLE later (id INT PRIMARY KEY)";
const NEW_ROW: &str = "INSERT INTO later VALUES (7)";
const NEW_COLUMN: &str = "ALTER TABLE t ADD c INT";

#[tokio::test(flavor = "multi_thread")]
async fn from_mariadb_nothing_is_missed_long() {
    let folder = tempfile::tempdir().unwrap();
    let source = Server::start(ServerKind::MariaDb, ServerOptions::source().gtid(true))
        .await
        .unwrap();
    let kafka = KafkaCluster::shared().await.unwrap();
    let node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    node.register("src", &source).await.unwrap();
    let (mut first, mut second) = (source.client().await.unwrap(), source.client().await.unwrap());
    first
        .run_all(&["CREATE DATABASE shop", "USE shop", TABLE])
        .await
        .unwrap();
    second.query_drop("USE shop").await.unwrap();
    let (bootstrap, prefix) = (
        kafka.bootstrap(Listener::Plain),
        format!("takeover{}", source.port()),
    );
    let more = settings(&prefix, ("include.schema.changes", "false"));
    Box::pin(take_over(
        &node,
        &bootstrap,
        Debezium::new(&source, &bootstrap, "shop", &more).unwrap(),
        [first, second].map(|client| SourceSession::MariaDb(Box::new(client))),
        &format!("{prefix}.shop"),
        &[NEW_COLUMN, NEW_TABLE, NEW_ROW],
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn from_postgres_nothing_is_missed_long() {
    let folder = tempfile::tempdir().unwrap();
    let source = Box::pin(Postgres::start(Postgres::USUAL, &[])).await.unwrap();
    let kafka = KafkaCluster::shared().await.unwrap();
    let node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    source.register(&node, "src").await.unwrap();
    let (first, second) = (source.client().await.unwrap(), source.client().await.unwrap());
    first
        .execute(&format!("{TABLE}; ALTER TABLE t REPLICA IDENTITY FULL"))
        .await
        .unwrap();
    let admin = source.superuser().await.unwrap();
    admin
        .execute("CREATE PUBLICATION dbz_publication FOR ALL TABLES")
        .await
        .unwrap();
    let (bootstrap, prefix) = (
        kafka.bootstrap(Listener::Plain),
        format!("takeover{}", source.port()),
    );
    let more = settings(&prefix, ("schema.include.list", "public"));
    Box::pin(take_over(
        &node,
        &bootstrap,
        Debezium::of_postgres(&source, &bootstrap, &more).unwrap(),
        [first, second].map(|client| SourceSession::Postgres(Box::new(client))),
        &format!("{prefix}.public"),
        &[
            NEW_COLUMN,
            NEW_TABLE,
            "ALTER TABLE later REPLICA IDENTITY FULL",
            NEW_ROW,
        ],
    ))
    .await;
}
