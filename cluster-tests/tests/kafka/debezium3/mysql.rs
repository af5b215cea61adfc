//! Debezium's MySQL connector and omsnode on one binary log, and Debezium's JDBC sink downstream of omsnode.

use oms_proto::v1::{
    BigintUnsignedHandling, BinaryHandling, Connection, CreateDataSourceRequest, CreateProjectRequest,
    DataSourceKind, DdlSynchronization, DebeziumOptions, DecimalHandling, DeleteHandling, FlattenOptions,
    IncrementalOptions, KafkaOptions, MessageDialect, MessageFormat, ProjectRequest, ProjectSpec, StepKind,
    StepState, Steps, TimePrecision, TlsMode,
};
use oms_testbed::{
    Debezium, KafkaCluster, Listener, OmsNode, ProjectClient, Server, ServerKind, ServerOptions,
};
use serde_json::Value;

use super::compare::{TopicRecord, differences, read};
use crate::operations::until;

/// The last part of each table's topic, and its number of records in the end. A truncate event counts once.
const TABLES: [(&str, usize); 11] = [
    ("altered", 4),
    ("a_b-_", 6),
    ("defaults", 8),
    ("keyless", 4),
    ("numbers", 13),
    ("odd_times", 12),
    ("orders", 9),
    ("prefix_key", 5),
    ("texts", 12),
    ("times", 12),
    ("unique_only", 6),
];
/// When each side wrote a message.
const CLOCK: [&str; 3] = ["/payload/ts_ms", "/payload/ts_us", "/payload/ts_ns"];
/// The prefix of the mode with `ExtractNewRecordState`, which drops the truncate event.
const FLAT: &str = "flat";
const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";

type Settings = Vec<(&'static str, &'static str)>;

/// Debezium's settings and ours. The first are the defaults, with the optional messages.
fn modes() -> Vec<(Settings, DebeziumOptions)> {
    let named = |prefix: &str| DebeziumOptions {
        topic_prefix: prefix.to_owned(),
        ..Default::default()
    };
    vec![
        (
            vec![
                ("provide.transaction.metadata", "true"),
                ("heartbeat.interval.ms", "1000"),
            ],
            DebeziumOptions {
                transaction_metadata: true,
                ..named(Debezium::PREFIX)
            },
        ),
        (
            vec![
                ("topic.prefix", "connect"),
                ("decimal.handling.mode", "double"),
                ("time.precision.mode", "connect"),
                ("bigint.unsigned.handling.mode", "precise"),
                ("binary.handling.mode", "hex"),
            ],
            DebeziumOptions {
                decimal_handling: DecimalHandling::Double as i32,
                time_precision: TimePrecision::Connect as i32,
                bigint_unsigned_handling: BigintUnsignedHandling::Precise as i32,
                binary_handling: BinaryHandling::Hex as i32,
                ..named("connect")
            },
        ),
        (
            vec![
                ("topic.prefix", "text"),
                ("decimal.handling.mode", "string"),
                ("time.precision.mode", "isostring"),
                ("binary.handling.mode", "base64-url-safe"),
                ("key.converter.schemas.enable", "false"),
                ("value.converter.replace.null.with.default", "false"),
            ],
            DebeziumOptions {
                decimal_handling: DecimalHandling::String as i32,
                time_precision: TimePrecision::Isostring as i32,
                binary_handling: BinaryHandling::Base64UrlSafe as i32,
                key_without_schema: true,
                keep_nulls: true,
                ..named("text")
            },
        ),
        (
            vec![
                ("topic.prefix", FLAT),
                ("transforms", "unwrap,route"),
                (
                    "transforms.unwrap.type",
                    "io.debezium.transforms.ExtractNewRecordState",
                ),
                (
                    "transforms.unwrap.delete.tombstone.handling.mode",
                    "rewrite-with-tombstone",
                ),
                ("transforms.unwrap.add.fields", "op,table:origin,source.file,row"),
                ("transforms.unwrap.add.headers", "op,db"),
                ("transforms.unwrap.add.headers.prefix", "h-"),
            ],
            DebeziumOptions {
                flatten: Some(FlattenOptions {
                    enabled: true,
                    deletes: DeleteHandling::RewriteWithTombstone as i32,
                    add_fields: ["op", "table:origin", "source.file", "row"]
                        .map(String::from)
                        .to_vec(),
                    add_headers: ["op", "db"].map(String::from).to_vec(),
                    headers_prefix: "h-".to_owned(),
                    ..Default::default()
                }),
                ..named(FLAT)
            },
        ),
    ]
}

/// A worker with a connector for each mode, which writes to `theirs.TOPIC`, and the sink of our `orders`.
fn worker(source: &Server, bootstrap: &str) -> Debezium {
    let shared = [
        ("snapshot.mode", "initial"),
        ("key.converter", JSON),
        ("value.converter", JSON),
        ("include.schema.changes", "false"),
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
    let modes = modes();
    let first = [shared.as_slice(), modes[0].0.as_slice()].concat();
    let mut debezium = Debezium::of_mysql(source, bootstrap, "kinds", &first).unwrap();
    for (settings, options) in &modes[1..] {
        let plain = [
            ("provide.transaction.metadata", "false"),
            ("heartbeat.interval.ms", "0"),
        ];
        debezium
            .add_connector(
                &options.topic_prefix,
                &[plain.as_slice(), settings.as_slice()].concat(),
            )
            .unwrap();
    }
    let url = format!(
        "jdbc:mysql://{}:{}/sunk?sslMode=DISABLED&allowPublicKeyRetrieval=true",
        source.host(),
        source.port()
    );
    let sink = [
        ("connector.class", "io.debezium.connector.jdbc.JdbcSinkConnector"),
        ("topics", "dbz.kinds.orders"),
        ("transforms.route.replacement", "orders"),
        ("connection.url", url.as_str()),
        ("connection.username", source.user()),
        ("connection.password", source.password()),
        ("insert.mode", "upsert"),
        ("delete.enabled", "true"),
        ("primary.key.mode", "record_key"),
        ("consumer.override.isolation.level", "read_committed"),
        ("consumer.override.metadata.max.age.ms", "1000"),
        ("consumer.override.allow.auto.create.topics", "false"),
    ];
    debezium.add_connector("sink", &sink).unwrap();
    debezium
}

async fn register(node: &OmsNode, source: &Server, bootstrap: &str) {
    let database = Connection {
        kind: DataSourceKind::Mysql as i32,
        host: source.host().to_owned(),
        port: u32::from(source.port()),
        user: source.oms_user().to_owned(),
        tls: TlsMode::Disable as i32,
        ..Default::default()
    };
    let brokers = Connection {
        kind: DataSourceKind::Kafka as i32,
        host: bootstrap.to_owned(),
        port: 9092,
        ..Default::default()
    };
    for (name, connection, password) in [("src", database, source.password()), ("dst", brokers, "")] {
        let request = CreateDataSourceRequest {
            name: name.to_owned(),
            connection: Some(connection),
            password: password.to_owned(),
            ..Default::default()
        };
        node.data_sources()
            .await
            .unwrap()
            .create_data_source(request)
            .await
            .unwrap();
    }
}

async fn start_project(node: &OmsNode, options: DebeziumOptions) -> ProjectClient {
    let project = ProjectClient {
        name: options.topic_prefix.clone(),
    };
    let spec = ProjectSpec {
        steps: Some(Steps {
            schema: true,
            full: true,
            incremental: true,
            verification: false,
        }),
        incremental: Some(IncrementalOptions {
            ddl: DdlSynchronization::Follow as i32,
            ..Default::default()
        }),
        kafka: Some(KafkaOptions {
            format: MessageFormat::Debezium as i32,
            dialect: MessageDialect::Debezium3 as i32,
            heartbeat_seconds: options.transaction_metadata.into(),
            // The prefix is the project's name.
            debezium: Some(DebeziumOptions {
                topic_prefix: String::new(),
                send_truncates: options.flatten.is_none(),
                ..options
            }),
            ..Default::default()
        }),
        precheck: Some(crate::kafka::bed::accepting_losses()),
        ..project.spec(&["kinds"])
    };
    let mut projects = node.projects().await.unwrap();
    projects
        .create_project(CreateProjectRequest { spec: Some(spec) })
        .await
        .unwrap();
    let request = ProjectRequest {
        project: project.name.clone(),
    };
    projects.start_project(request).await.unwrap();
    project
}

/// A table's records without what cannot be equal: when and in which order tables were read, and where a truncate event goes.
fn comparable(mut records: Vec<TopicRecord>) -> Vec<TopicRecord> {
    let mut truncated = false;
    records.retain_mut(|record| {
        if record.value["payload"]["op"] == "t" {
            record.key = None;
            return !std::mem::replace(&mut truncated, true);
        }
        if record.value["payload"]["op"] == "r" {
            let source = &mut record.value["payload"]["source"];
            assert_ne!(source["snapshot"], "false");
            for name in ["ts_ms", "ts_us", "ts_ns", "snapshot"] {
                source[name] = Value::Null;
            }
        }
        true
    });
    records
}

/// The BEGIN and END records of the transactions that have rows. Our topic of them has one partition.
fn with_rows(mut records: Vec<TopicRecord>) -> Vec<TopicRecord> {
    let ends = records
        .iter()
        .filter(|r| r.value["payload"]["event_count"].as_u64().is_some_and(|n| n > 0));
    let keys: Vec<_> = ends.map(|r| r.key.clone()).collect();
    records.retain_mut(|record| {
        record.partition = 0;
        keys.contains(&record.key)
    });
    records
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_from_mysql_are_debeziums_long() {
    let folder = tempfile::tempdir().unwrap();
    let options = ServerOptions::source()
        .gtid(true)
        .set("default_time_zone", "+00:00");
    let source = Server::start(ServerKind::Mysql80, options).await.unwrap();
    let kafka = KafkaCluster::shared().await.unwrap();
    let bootstrap = kafka.bootstrap(Listener::Plain);
    let (before, after) = include_str!("mysql.sql").split_once("\n\n").unwrap();
    let mut client = source.client().await.unwrap();
    client
        .run_all(&before.lines().skip(1).collect::<Vec<_>>())
        .await
        .unwrap();
    let mut debezium = worker(&source, &bootstrap);
    debezium.start_small().unwrap();
    let node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    register(&node, &source, &bootstrap).await;
    let mut projects = Vec::new();
    for (_, options) in modes() {
        projects.push(Box::pin(start_project(&node, options)).await);
    }
    for project in &projects {
        project
            .wait_step(&node, StepKind::IncrTransfer, &[StepState::Monitoring])
            .await
            .unwrap();
        // Debezium has its snapshot once it sends a row.
        read(&bootstrap, &format!("theirs.{}.kinds.altered", project.name), 1);
    }
    client.run_all(&after.lines().collect::<Vec<_>>()).await.unwrap();

    let mut found = Vec::new();
    for project in &projects {
        project.wait_caught_up(&node).await.unwrap();
        for (table, count) in TABLES {
            let count = count - usize::from(project.name == FLAT && table == "prefix_key");
            let topic = format!("{}.kinds.{table}", project.name);
            let theirs = comparable(read(&bootstrap, &format!("theirs.{topic}"), count));
            let ours = comparable(read(&bootstrap, &topic, count));
            found.extend(
                differences(&theirs, &ours, &CLOCK)
                    .iter()
                    .map(|d| format!("{topic}{d}")),
            );
        }
    }
    let ours = with_rows(read(&bootstrap, "dbz.transaction", 2));
    let theirs = until("Debezium's last END", async || {
        Some(with_rows(read(&bootstrap, "theirs.dbz.transaction", 0))).filter(|all| all.len() >= ours.len())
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
        heartbeat("theirs.__debezium-heartbeat.dbz"),
        heartbeat("__debezium-heartbeat.dbz"),
    );
    found.extend(
        differences(&theirs, &ours, &CLOCK)
            .iter()
            .map(|d| format!("heartbeat{d}")),
    );
    assert!(found.is_empty(), "ours and Debezium's:\n{}", found.join("\n"));

    let expected = client
        .query_rows("SELECT * FROM kinds.orders ORDER BY id")
        .await
        .unwrap();
    until("the sink's table to equal the source's", async || {
        let rows = client
            .query_rows("SELECT * FROM sunk.orders ORDER BY id")
            .await
            .unwrap();
        (rows == expected).then_some(())
    })
    .await;
}
