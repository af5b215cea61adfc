//! Debezium's PostgreSQL connector and omsnode on one database, and Debezium's JDBC sink downstream of omsnode.

use oms_proto::v1::{Connection, CreateDataSourceRequest, DataSourceKind, ProjectSpec, StepKind, StepState};
use oms_testbed::{Debezium, KafkaCluster, Listener, OmsNode, Postgres, ProjectClient};
use serde_json::Value;

use super::compare::{TopicRecord, differences, read};
use crate::operations::until;

/// Each table, and its number of records in the end. A truncate event counts once.
const TABLES: [(&str, usize); 10] = [
    ("arrays", 3),
    ("defaults", 4),
    ("deferred", 5),
    ("emptied", 2),
    ("numbers", 5),
    ("orders", 9),
    ("parts", 5),
    ("texts", 4),
    ("times", 10),
    ("toast", 6),
];
/// When each side wrote a message.
const CLOCK: [&str; 3] = ["/payload/ts_ms", "/payload/ts_us", "/payload/ts_ns"];
const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
const PLACEHOLDER: &str = "__debezium_unavailable_value";

/// A topic prefix, the further keys of our section `kafka`, and Debezium's settings.
type ConnectorMode = (
    &'static str,
    &'static str,
    &'static [(&'static str, &'static str)],
);

/// The first are the defaults, with the optional messages.
const MODES: [ConnectorMode; 3] = [
    (
        "pg",
        "heartbeat_seconds: 1, debezium: {send_truncates: true, transaction_metadata: true}",
        &[
            ("provide.transaction.metadata", "true"),
            ("heartbeat.interval.ms", "1000"),
        ],
    ),
    (
        "pgconnect",
        "debezium: {send_truncates: true, decimal_handling: string, time_precision: connect, binary_handling: hex, \
         interval_handling: string}",
        &[
            ("decimal.handling.mode", "string"),
            ("time.precision.mode", "connect"),
            ("binary.handling.mode", "hex"),
            ("interval.handling.mode", "string"),
        ],
    ),
    (
        "pgtext",
        "debezium: {send_truncates: true, decimal_handling: double, time_precision: isostring, binary_handling: base64, \
         keep_nulls: true}",
        &[
            ("decimal.handling.mode", "double"),
            ("time.precision.mode", "isostring"),
            ("binary.handling.mode", "base64"),
            ("value.converter.replace.null.with.default", "false"),
        ],
    ),
];

/// A worker with a connector for each mode, which writes to `theirs.TOPIC`, and the sink of our `orders`.
fn worker(source: &Postgres, bootstrap: &str) -> Debezium {
    let shared = [
        ("topic.prefix", MODES[0].0),
        ("snapshot.mode", "initial"),
        ("schema.include.list", "public"),
        ("key.converter", JSON),
        ("value.converter", JSON),
        ("skipped.operations", "none"),
        ("topic.creation.default.partitions", "3"),
        ("topic.creation.default.replication.factor", "1"),
        ("transforms", "route"),
        (
            "transforms.route.type",
            "org.apache.kafka.connect.transforms.RegexRouter",
        ),
        ("transforms.route.regex", "(.*)"),
        ("transforms.route.replacement", "theirs.$1"),
    ];
    let mut debezium =
        Debezium::of_postgres(source, bootstrap, &[shared.as_slice(), MODES[0].2].concat()).unwrap();
    for &(prefix, _, settings) in &MODES[1..] {
        let own = [
            ("topic.prefix", prefix),
            ("slot.name", prefix),
            ("provide.transaction.metadata", "false"),
            ("heartbeat.interval.ms", "0"),
        ];
        debezium
            .add_connector(prefix, &[own.as_slice(), settings].concat())
            .unwrap();
    }
    let url = format!(
        "jdbc:postgresql://127.0.0.1:{}/{}?currentSchema=sunk",
        source.port(),
        Postgres::DATABASE
    );
    let sink = [
        ("connector.class", "io.debezium.connector.jdbc.JdbcSinkConnector"),
        ("topics", "pg.public.orders"),
        ("transforms.route.replacement", "orders"),
        ("collection.name.format", "sunk.orders"),
        ("connection.url", url.as_str()),
        ("connection.username", "oms"),
        ("connection.password", source.password()),
        ("insert.mode", "upsert"),
        ("delete.enabled", "true"),
        ("primary.key.mode", "record_key"),
        ("consumer.override.isolation.level", "read_committed"),
        ("consumer.override.metadata.max.age.ms", "1000"),
        ("consumer.override.allow.auto.create.topics", "false"),
    ];
    debezium.install_jdbc_sink().unwrap();
    debezium.add_connector("pgsink", &sink).unwrap();
    debezium
}

/// A table's records without what cannot be equal: when and in which order tables were read, where a truncate event goes, and
/// our own headers.
fn comparable(mut records: Vec<TopicRecord>) -> Vec<TopicRecord> {
    let mut truncated = false;
    records.retain_mut(|record| {
        record.headers.retain(|(name, _)| !name.starts_with("oms-"));
        if record.value["payload"]["op"] == "t" {
            record.key = None;
            return !std::mem::replace(&mut truncated, true);
        }
        if record.value["payload"]["op"] == "r" {
            let source = &mut record.value["payload"]["source"];
            assert_ne!(source["snapshot"], "false");
            for name in ["ts_ms", "ts_us", "ts_ns", "snapshot", "lsn", "sequence", "txId"] {
                source[name] = Value::Null;
            }
        }
        true
    });
    records
}

/// Puts Debezium's placeholder in the place of the unchanged value that was read again. The other row was gone by then.
fn without_reselected(records: &mut [TopicRecord]) {
    let is_update = |record: &&mut TopicRecord| record.value["payload"]["op"] == "u";
    for record in records.iter_mut().filter(is_update) {
        let after = &mut record.value["payload"]["after"];
        if after["id"] == 1 {
            assert_eq!(after["body"], "x".repeat(9_000));
            after["body"] = PLACEHOLDER.into();
        }
    }
}

/// The BEGIN and END records of the transactions that have rows, but for that of TRUNCATE, whose END has another position.
fn with_rows(mut records: Vec<TopicRecord>) -> Vec<TopicRecord> {
    let number = |record: &TopicRecord| {
        let id = record.value["payload"]["id"].as_str().unwrap();
        id.split(':').next().unwrap().to_owned()
    };
    let has_rows = |record: &&TopicRecord| {
        let table = record.value["payload"]["data_collections"][0]["data_collection"].as_str();
        table.is_some_and(|table| table != "public.emptied")
    };
    let numbers: Vec<String> = records.iter().filter(has_rows).map(number).collect();
    records.retain_mut(|record| {
        record.partition = 0;
        numbers.contains(&number(record))
    });
    records
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_from_postgres_are_debeziums_long() {
    let folder = tempfile::tempdir().unwrap();
    let settings = ["max_replication_slots = 20", "max_wal_senders = 20"];
    let source = Postgres::start(Postgres::USUAL, &settings).await.unwrap();
    let kafka = KafkaCluster::shared().await.unwrap();
    let bootstrap = kafka.bootstrap(Listener::Plain);
    let (before, after) = include_str!("postgres.sql").split_once("\n\n").unwrap();
    let sql = source.client().await.unwrap();
    for statements in before.lines().skip(1) {
        sql.execute(statements).await.unwrap();
    }
    let publication =
        "CREATE PUBLICATION dbz_publication FOR TABLES IN SCHEMA public WITH (publish_via_partition_root)";
    source
        .superuser()
        .await
        .unwrap()
        .execute(publication)
        .await
        .unwrap();
    let mut debezium = worker(&source, &bootstrap);
    debezium.start_small().unwrap();
    let node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    source.register(&node, "src").await.unwrap();
    let brokers = CreateDataSourceRequest {
        name: "dst".to_owned(),
        connection: Some(Connection {
            kind: DataSourceKind::Kafka as i32,
            host: bootstrap.clone(),
            port: 9092,
            ..Default::default()
        }),
        ..Default::default()
    };
    node.data_sources()
        .await
        .unwrap()
        .create_data_source(brokers)
        .await
        .unwrap();
    let mut projects = Vec::new();
    for (name, keys, _) in MODES {
        let more = format!(
            "databases: [{{name: public}}], steps: {{schema: true, full: true, incremental: true}}, \
             kafka: {{format: debezium, dialect: debezium_3, partitions: 3, {keys}}}"
        );
        let spec = ProjectSpec {
            name: name.to_owned(),
            precheck: Some(crate::kafka::bed::accepting_losses()),
            ..crate::postgres::spec(&more)
        };
        node.launch(spec).await.unwrap();
        projects.push(ProjectClient {
            name: name.to_owned(),
        });
    }
    for project in &projects {
        project
            .wait_step(&node, StepKind::IncrTransfer, &[StepState::Monitoring])
            .await
            .unwrap();
        // Debezium has its snapshot once it sends a row.
        read(&bootstrap, &format!("theirs.{}.public.arrays", project.name), 1);
    }
    for statements in after.lines() {
        sql.execute(statements).await.unwrap();
    }

    let mut found = Vec::new();
    for project in &projects {
        project.wait_caught_up(&node).await.unwrap();
        for (table, count) in TABLES {
            let topic = format!("{}.public.{table}", project.name);
            let theirs = comparable(read(&bootstrap, &format!("theirs.{topic}"), count));
            let mut ours = comparable(read(&bootstrap, &topic, count));
            if table == "toast" {
                without_reselected(&mut ours);
            }
            found.extend(
                differences(&theirs, &ours, &CLOCK)
                    .iter()
                    .map(|d| format!("{topic}{d}")),
            );
        }
    }
    let ours = with_rows(read(&bootstrap, "pg.transaction", 18));
    let theirs = until("Debezium's last END", async || {
        Some(with_rows(read(&bootstrap, "theirs.pg.transaction", 0))).filter(|all| all.len() >= ours.len())
    });
    found.extend(
        differences(&theirs.await, &ours, &[])
            .iter()
            .map(|d| format!("transaction{d}")),
    );
    let heartbeat = |topic: &str| {
        [TopicRecord {
            partition: 0,
            ..read(&bootstrap, topic, 1).remove(0)
        }]
    };
    let (theirs, ours) = (
        heartbeat("theirs.__debezium-heartbeat.pg"),
        heartbeat("__debezium-heartbeat.pg"),
    );
    found.extend(
        differences(&theirs, &ours, &CLOCK)
            .iter()
            .map(|d| format!("heartbeat{d}")),
    );
    assert!(found.is_empty(), "ours and Debezium's:\n{}", found.join("\n"));

    let headers = read(&bootstrap, "pg.public.numbers", 5)
        .into_iter()
        .flat_map(|record| record.headers);
    let own: Vec<_> = headers.filter(|(name, _)| name.starts_with("oms-")).collect();
    assert_eq!(own, [("oms-replaced-columns".to_owned(), "n,n2".to_owned())]);

    // The sink drops trailing zeros of a numeric without a constraint, so rows are compared by value.
    let unequal = "SELECT count(*) FROM ((TABLE public.orders EXCEPT TABLE sunk.orders) UNION ALL (TABLE sunk.orders EXCEPT TABLE public.orders)) d";
    until("the sink's table to equal the source's", async || {
        (sql.query_one(unequal).await.unwrap() == "0").then_some(())
    })
    .await;
}
