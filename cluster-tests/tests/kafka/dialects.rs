//! Compares messages in the Debezium dialect with those of Debezium itself, field by field.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use oms_core::{MessageSink as _, TopicPlan};
use oms_kafka::{KafkaSettings, KafkaSink};
use oms_proto::v1::{
    Connection, CreateDataSourceRequest, CreateProjectRequest, DataSourceKind, DdlSynchronization,
    DebeziumSchema, IncrementalOptions, KafkaOptions, MessageDialect, MessageEncoding, MessageFormat,
    OversizedMessages, ProjectRequest, ProjectSpec, StepKind, StepState, Steps, TlsMode, Tombstones,
};
use oms_testbed::{
    Corpus, Debezium, KafkaCluster, Listener, OmsNode, ProjectClient, SchemaRegistry, Server, ServerKind,
    ServerOptions,
};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::KafkaError,
    message::Headers as _,
};
use serde_json::{Value, json};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(180);
const DATABASE: &str = "kinds";

/// A message.
#[derive(Debug)]
struct ConsumedMessage {
    offset: i64,
    key: Value,
    value: Value,
    headers: Vec<(String, Value)>,
}

/// JSON, or text.
fn read(bytes: Option<&[u8]>) -> Value {
    bytes.map_or(Value::Null, |bytes| {
        serde_json::from_slice(bytes).unwrap_or_else(|_| json!(String::from_utf8_lossy(bytes)))
    })
}

fn messages(bootstrap: &str, topic: &str) -> Vec<ConsumedMessage> {
    messages_of(bootstrap, topic, read)
}

/// The committed messages of a topic with one partition.
fn messages_of(
    bootstrap: &str,
    topic: &str,
    content: impl Fn(Option<&[u8]>) -> Value,
) -> Vec<ConsumedMessage> {
    let reader: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "auditor")
        .set("isolation.level", "read_committed")
        .set("enable.partition.eof", "true")
        .create()
        .unwrap();
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    reader.assign(&list).unwrap();
    let (mut found, end) = (Vec::new(), Instant::now() + TIMEOUT);
    loop {
        assert!(Instant::now() < end, "the end of {topic} is not reached");
        match reader.poll(Duration::from_millis(200)) {
            None => {}
            Some(Err(KafkaError::PartitionEOF(_))) => return found,
            Some(Err(error)) => panic!("{error}"),
            Some(Ok(m)) => found.push(ConsumedMessage {
                offset: m.offset(),
                key: read(m.key()),
                value: content(m.payload()),
                headers: m.headers().map_or_else(Vec::new, |all| {
                    all.iter()
                        .filter(|h| !h.key.starts_with("__debezium.context."))
                        .map(|h| (h.key.to_owned(), read(h.value)))
                        .collect()
                }),
            }),
        }
    }
}

/// The tables of the corpus with a column of every type, but for character sets that messages cannot hold, and types of MariaDB that
/// Debezium cannot read the definition of.
fn corpus() -> Corpus {
    let mut corpus = Corpus::new(ServerKind::MariaDb, DATABASE);
    corpus
        .tables
        .retain(|t| t.starts_with("types_") && t != "types_charset" && t != "types_mariadb");
    let tables = corpus.tables.clone();
    let wanted = |sql: &String| {
        let word = |t: &String| sql.contains(&format!(" {t} "));
        let whole = ["SET ", "USE ", "CREATE DATABASE ", "BEGIN", "COMMIT"];
        whole.iter().any(|w| sql.starts_with(w)) || tables.iter().any(word)
    };
    corpus.create.retain(wanted);
    corpus.seed.retain(wanted);
    corpus.mutate.retain(wanted);
    corpus
}

/// A MariaDB, brokers and a node, with the data sources `src` and `dst`.
struct DialectFixture {
    source: Server,
    kafka: KafkaCluster,
    node: OmsNode,
    _folder: TempDir,
}

impl DialectFixture {
    async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let bed = Self {
            source: Server::start(ServerKind::MariaDb, ServerOptions::source().gtid(true))
                .await
                .unwrap(),
            kafka: KafkaCluster::shared().await.unwrap(),
            node: OmsNode::start(&folder.path().join("node")).await.unwrap(),
            _folder: folder,
        };
        let source = Connection {
            kind: DataSourceKind::Mariadb as i32,
            host: bed.source.host().to_owned(),
            port: u32::from(bed.source.port()),
            user: bed.source.oms_user().to_owned(),
            tls: TlsMode::Disable as i32,
            ..Default::default()
        };
        let brokers = Connection {
            kind: DataSourceKind::Kafka as i32,
            host: bed.bootstrap(),
            port: 9092,
            ..Default::default()
        };
        let password = bed.source.password().to_owned();
        for (name, connection, password) in [("src", source, password), ("dst", brokers, String::new())] {
            let request = CreateDataSourceRequest {
                name: name.to_owned(),
                connection: Some(connection),
                password,
                ..Default::default()
            };
            let mut sources = bed.node.data_sources().await.unwrap();
            sources.create_data_source(request).await.unwrap();
        }
        bed
    }

    fn bootstrap(&self) -> String {
        self.kafka.bootstrap(Listener::Plain)
    }

    async fn run(&self, statements: &[String]) {
        let mut client = self.source.client().await.unwrap();
        for sql in statements {
            client.query_drop(sql).await.unwrap();
        }
    }

    /// Starts a project with all steps and waits until it follows the log.
    async fn follow(&self, name: &str, database: &str, kafka: KafkaOptions) -> ProjectClient {
        let project = ProjectClient {
            name: name.to_owned(),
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
            kafka: Some(kafka),
            precheck: Some(super::bed::accepting_losses()),
            ..project.spec(&[database])
        };
        let mut projects = self.node.projects().await.unwrap();
        projects
            .create_project(CreateProjectRequest { spec: Some(spec) })
            .await
            .unwrap();
        let request = ProjectRequest {
            project: project.name.clone(),
        };
        projects.start_project(request).await.unwrap();
        project
            .wait_step(&self.node, StepKind::IncrTransfer, &[StepState::Monitoring])
            .await
            .unwrap();
        project
    }
}

/// Removes the fields that may differ, by name. All others must be equal.
fn alike(table: &str, mut seen: ConsumedMessage) -> Value {
    for part in [&mut seen.key, &mut seen.value] {
        // Both name schemas by their topics.
        rename(part);
        if let Some(schema) = part.get_mut("schema") {
            leave_columns(table, schema);
        }
    }
    if let Some(payload) = seen.value.get_mut("payload") {
        // When each of them wrote it.
        for name in ["ts_ms", "ts_us", "ts_ns"] {
            assert!(payload[name].is_i64());
            payload[name] = Value::Null;
        }
        let full = payload["op"] == "r";
        let place = &mut payload["source"];
        // Debezium puts event and row in it; we put transaction and row.
        // It reports when the statement began, we when the transaction was committed; see `at_one_time`.
        for name in ["pos", "row", "ts_ms", "ts_us", "ts_ns"] {
            assert!(place[name].is_i64());
            place[name] = Value::Null;
        }
        if full {
            // Where and when rows were read, and which of them is the first or last.
            for name in ["file", "snapshot"] {
                place[name] = Value::Null;
            }
        }
        for image in ["before", "after"] {
            if let Some(row) = payload[image].as_object_mut() {
                for (column, value) in row {
                    tool_mistake((table, column), full, value);
                }
            }
        }
    }
    json!({ "key": seen.key, "value": seen.value, "headers": seen.headers })
}

/// Whether two messages give about the same time for their change, if they are about one.
fn at_one_time(ours: &ConsumedMessage, theirs: &ConsumedMessage) -> bool {
    let time = |seen: &ConsumedMessage| {
        seen.value
            .pointer("/payload/source/ts_ms")
            .and_then(Value::as_i64)
    };
    let is_change = ours.value.pointer("/payload/op").is_some_and(|op| op != "r");
    !is_change || matches!((time(ours), time(theirs)), (Some(a), Some(b)) if (a - b).abs() <= 30_000)
}

fn rename(value: &mut Value) {
    match value {
        Value::String(text) if text == Debezium::PREFIX => *text = "ours".to_owned(),
        Value::String(text) => {
            if let Some(rest) = text.strip_prefix(&format!("{}.{DATABASE}.", Debezium::PREFIX)) {
                *text = format!("ours.{DATABASE}.{rest}");
            }
        }
        Value::Array(items) => items.iter_mut().for_each(rename),
        Value::Object(fields) => fields.values_mut().for_each(rename),
        _ => {}
    }
}

/// Schemas have no column defaults, and `FLOAT(7,3)` is a float.
fn leave_columns(table: &str, schema: &mut Value) {
    let images = schema["fields"].as_array_mut().into_iter().flatten();
    for column in images
        .filter_map(|image| image["fields"].as_array_mut())
        .flatten()
    {
        if let Some(column) = column.as_object_mut().filter(|c| c["field"] != "snapshot") {
            column.remove("default");
            if table == "types_float" && column["field"] == "c05" {
                column.remove("type");
            }
        }
    }
}

/// Where Debezium 3.5 writes another value than the source has, we write the source's. Both become the same here, and everything else
/// stays as it is.
fn tool_mistake(place: (&str, &str), full: bool, value: &mut Value) {
    /// The first second of the year 100.
    const YEAR_100: i64 = -59_011_459_200;
    match place {
        // Debezium reads rows that exist as text, which has six digits of a FLOAT.
        ("types_float", _) if full => {
            if let Some(number) = value.as_f64() {
                let number = if (number as f32).is_finite() {
                    f64::from(number as f32)
                } else {
                    number
                };
                *value = json!(format!("{number:.4e}"));
            }
        }
        // The same float with other digits.
        ("types_float", "c01" | "c05") => {
            if let Some(number) = value.as_f64() {
                *value = json!((number as f32).to_string());
            }
        }
        // The year 0 is 1900 or 2000 there.
        ("types_date", "c02") if [0, 1900, 2000].iter().any(|year| *value == *year) => *value = Value::Null,
        // Dates in the year 0 are missing, or lie in the year 1.
        ("types_date", _) if value.as_i64().is_some_and(|days| days < YEAR_100 / 86_400) => {
            *value = Value::Null
        }
        ("types_datetime", column) => {
            let unit = if column < "c05" { 1_000 } else { 1_000_000 };
            if value.as_i64().is_some_and(|at| at < YEAR_100 * unit) {
                *value = Value::Null;
            }
        }
        // In snapshot rows the zero timestamp is missing, and so is a fraction of zero.
        ("types_timestamp", _) if full => {
            let text = value.as_str().map(|text| match text.split_once('.') {
                Some((seconds, fraction)) if fraction.trim_matches('0') == "Z" => format!("{seconds}Z"),
                _ => text.to_owned(),
            });
            *value = json!(text.filter(|text| text != "1970-01-01T00:00:00Z"));
        }
        _ => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn debeziums_dialect_is_debeziums_long() {
    let bed = DialectFixture::start().await;
    let bootstrap = bed.bootstrap();
    let corpus = corpus();
    bed.run(&corpus.create).await;
    bed.run(&corpus.seed).await;
    let sink = KafkaSink::new(KafkaSettings::new(&bootstrap));
    for table in &corpus.tables {
        let plan = TopicPlan {
            name: format!("{}.{DATABASE}.{table}", Debezium::PREFIX),
            partitions: 1,
            replication: None,
            config: Default::default(),
        };
        sink.create_topic(&plan).await.unwrap();
    }
    let json = "org.apache.kafka.connect.json.JsonConverter";
    let settings = [
        ("snapshot.mode", "initial"),
        ("key.converter", json),
        ("key.converter.schemas.enable", "true"),
        ("value.converter", json),
        ("value.converter.schemas.enable", "true"),
        // Debezium's driver cannot read the year 0 otherwise, and it would take years below 100 for others.
        ("driver.yearIsDateType", "false"),
        ("enable.time.adjuster", "false"),
        ("include.schema.changes", "false"),
    ];
    let mut debezium = Debezium::new(&bed.source, &bootstrap, DATABASE, &settings).unwrap();
    debezium.start_small().unwrap();
    let kafka = KafkaOptions {
        format: MessageFormat::Debezium as i32,
        dialect: MessageDialect::Upstream as i32,
        debezium_schema: DebeziumSchema::Connect as i32,
        topic: "ours.${database}.${table}".to_owned(),
        partitions: 1,
        ..Default::default()
    };
    let project = bed.follow("dialect", DATABASE, kafka).await;

    let deadline = Instant::now() + TIMEOUT;
    let both = |table: &str| {
        let ours = messages(&bootstrap, &format!("ours.{DATABASE}.{table}"));
        let theirs = messages(&bootstrap, &format!("{}.{DATABASE}.{table}", Debezium::PREFIX));
        (ours, theirs)
    };
    let all_there = async |debezium: &mut Debezium| {
        for table in &corpus.tables {
            while let (ours, theirs) = both(table)
                && theirs.len() < ours.len()
            {
                debezium.pid().unwrap();
                assert!(
                    Instant::now() < deadline,
                    "{table}: Debezium sends no more than {} of {} messages",
                    theirs.len(),
                    ours.len()
                );
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
    };
    // Debezium follows the log once it has sent all rows that exist.
    all_there(&mut debezium).await;
    bed.run(&corpus.mutate).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    all_there(&mut debezium).await;

    let (mut compared, mut different) = (0, Vec::new());
    for table in &corpus.tables {
        let (ours, theirs) = both(table);
        assert_eq!(ours.len(), theirs.len(), "{table}");
        for (ours, theirs) in ours.into_iter().zip(theirs) {
            assert!(at_one_time(&ours, &theirs), "{table}: {ours:?} {theirs:?}");
            let (ours, theirs) = (alike(table, ours), alike(table, theirs));
            compared += 1;
            differences(table, &ours, &theirs, &mut different);
        }
    }
    different.sort();
    different.dedup();
    assert!(
        different.is_empty(),
        "of {compared} messages:\n{}",
        different.join("\n")
    );
    assert!(compared > 500, "{compared} messages");
}

/// A claim check is redeemed, a tombstone follows a deleted row, and heartbeats report what precedes them.
#[tokio::test(flavor = "multi_thread")]
async fn topics_hold_more_than_rows() {
    let bed = DialectFixture::start().await;
    let sql = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.notes (id INT PRIMARY KEY, note LONGTEXT) DEFAULT CHARSET utf8mb4",
        "INSERT INTO shop.notes VALUES (1, REPEAT('full ', 900)), (2, 'short')",
    ];
    bed.run(&sql.map(str::to_owned)).await;
    let kafka = KafkaOptions {
        topic: "${table}".to_owned(),
        partitions: 1,
        tombstones: Tombstones::Send as i32,
        heartbeat_seconds: 1,
        oversized: OversizedMessages::ClaimCheck as i32,
        oversized_topic: "large".to_owned(),
        split_bytes: 1_000,
        ..Default::default()
    };
    let project = bed.follow("more", "shop", kafka).await;
    let sql = [
        "UPDATE shop.notes SET note = REPEAT('changed ', 700) WHERE id = 2",
        "DELETE FROM shop.notes WHERE id = 1",
    ];
    bed.run(&sql.map(str::to_owned)).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    // Nothing happens any more, and consumers learn it.
    let count = |all: &[ConsumedMessage]| {
        all.iter()
            .filter(|m| m.value["recordType"] == "HEARTBEAT")
            .count()
    };
    let before = count(&messages(&bed.bootstrap(), "notes"));
    let deadline = Instant::now() + TIMEOUT;
    let all = loop {
        let all = messages(&bed.bootstrap(), "notes");
        if count(&all) >= before + 3 {
            break all;
        }
        assert!(Instant::now() < deadline, "no heartbeats");
        tokio::time::sleep(Duration::from_millis(200)).await;
    };

    let aside = messages_of(&bed.bootstrap(), "large", |bytes| {
        json!(bytes.map(|b| String::from_utf8(b.to_vec()).unwrap()))
    });
    let mut told = 0;
    let (mut rows, mut redeemed) = (Vec::new(), 0);
    for message in &all {
        if message.value["recordType"] == "HEARTBEAT" {
            let time = message.value["allMetaData"]["timestamp"]
                .as_str()
                .unwrap()
                .parse::<i64>()
                .unwrap();
            assert!(time >= told, "heartbeats go back");
            told = time;
            continue;
        }
        let place = &message.value["claim_check"];
        let content = if place.is_null() {
            message.value.clone()
        } else {
            redeemed += 1;
            let header = |m: &ConsumedMessage, name: &str| {
                let found = m.headers.iter().find(|(key, _)| key == name);
                found.map(|(_, value)| value.clone()).unwrap()
            };
            assert_eq!(place["topic"], "large");
            let id = header(message, "oms-claim-check");
            let from = usize::try_from(place["offset"].as_u64().unwrap()).unwrap();
            let parts = aside.iter().filter(|m| m.offset >= from as i64);
            let text: String = parts
                .filter(|m| header(m, "oms-parts-of") == id)
                .map(|m| m.value.as_str().unwrap())
                .collect();
            assert_eq!(text.len() as u64, place["bytes"].as_u64().unwrap());
            serde_json::from_str(&text).unwrap()
        };
        if let Some(time) = content["allMetaData"]["timestamp"].as_str() {
            assert!(
                time.parse::<i64>().unwrap() >= told,
                "a change behind a later heartbeat"
            );
        }
        let note = content["postStruct"]["note"].as_str().map(str::len);
        rows.push((
            content["recordType"].as_str().map(str::to_owned),
            message.key.clone(),
            note,
        ));
    }
    let row = |kind: Option<&str>, key: i64, note| (kind.map(str::to_owned), json!(key), note);
    assert_eq!(
        rows,
        [
            row(Some("ROW"), 1, Some(4_500)),
            row(Some("ROW"), 2, Some(5)),
            row(Some("UPDATE"), 2, Some(5_600)),
            row(Some("DELETE"), 1, None),
            row(None, 1, None),
        ]
    );
    assert_eq!(redeemed, 3);
}

/// Messages in Avro are read with the schemas that a registry has, also after a statement that changed them.
#[tokio::test(flavor = "multi_thread")]
async fn the_registry_knows_every_schema() {
    let bed = DialectFixture::start().await;
    let registry = SchemaRegistry::start().await.unwrap();
    let sql = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.items (id INT PRIMARY KEY, price DECIMAL(10,2)) DEFAULT CHARSET utf8mb4",
        "INSERT INTO shop.items VALUES (1, 1.28)",
    ];
    bed.run(&sql.map(str::to_owned)).await;
    let kafka = KafkaOptions {
        format: MessageFormat::Debezium as i32,
        dialect: MessageDialect::Upstream as i32,
        encoding: MessageEncoding::Avro as i32,
        registry: registry.address(),
        topic: "${table}".to_owned(),
        partitions: 1,
        ..Default::default()
    };
    let project = bed.follow("avro", "shop", kafka).await;
    let sql = [
        "UPDATE shop.items SET price = -1.28",
        "ALTER TABLE shop.items ADD COLUMN name VARCHAR(20)",
        "INSERT INTO shop.items VALUES (2, NULL, 'näme')",
    ];
    bed.run(&sql.map(str::to_owned)).await;
    project.wait_caught_up(&bed.node).await.unwrap();

    let (values, numbers) = avro_values(&bed, &registry).await;
    let marks = |value: &String| (value.contains("\"op\", String(\"r\")"), value.contains("näme"));
    let rows: Vec<_> = values.iter().map(marks).collect();
    assert_eq!(rows, [(true, false), (false, false), (false, true)]);
    assert_eq!(numbers.len(), 2);
    let subjects = registry.get("/subjects").await.unwrap();
    for subject in ["items-key", "items-value"] {
        assert!(subjects.contains(subject), "{subjects}");
    }
    bed.node.client(&["project", "verify", "avro", "--wait"]).unwrap();

    // The registry refuses a required field, and takes an optional one.
    registry
        .set_compatibility("items-value", "BACKWARD")
        .await
        .unwrap();
    let sql = [
        "ALTER TABLE shop.items ADD COLUMN stock INT NOT NULL",
        "INSERT INTO shop.items VALUES (3, NULL, NULL, 7)",
    ];
    bed.run(&sql.map(str::to_owned)).await;
    project.wait_caught_up(&bed.node).await.unwrap();

    // No schema with text can read the numbers.
    let sql = [
        "ALTER TABLE shop.items MODIFY stock VARCHAR(9) NOT NULL",
        "INSERT INTO shop.items VALUES (4, NULL, NULL, 'many')",
    ];
    bed.run(&sql.map(str::to_owned)).await;
    let (code, message) = project.wait_failed(&bed.node).await.unwrap();
    assert_eq!(code, "OMS-MESSAGE-0010");
    assert!(message.contains("items-value"), "{message}");
    registry.set_compatibility("items-value", "NONE").await.unwrap();
    project.resume(&bed.node).await.unwrap().unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();

    let (values, numbers) = avro_values(&bed, &registry).await;
    assert_eq!((values.len(), numbers.len()), (5, 4), "{values:?}");
    assert!(
        values[3].contains(r#"("stock", Union(1, Int(7)))"#),
        "{}",
        values[3]
    );
    assert!(
        values[4].contains(r#"("stock", String("many"))"#),
        "{}",
        values[4]
    );
}

/// The values of the topic `items`, decoded with the registry's schemas, and the ids of those.
async fn avro_values(bed: &DialectFixture, registry: &SchemaRegistry) -> (Vec<String>, BTreeSet<u32>) {
    let (mut values, mut numbers) = (Vec::new(), BTreeSet::new());
    for message in messages_of(&bed.bootstrap(), "items", |bytes| json!(bytes)) {
        let bytes: Vec<u8> = serde_json::from_value(message.value).unwrap();
        let (head, mut datum) = bytes.split_at(5);
        assert_eq!(head[0], 0);
        let number = u32::from_be_bytes(head[1..].try_into().unwrap());
        numbers.insert(number);
        let answer = registry.get(&format!("/schemas/ids/{number}")).await.unwrap();
        let answer: Value = serde_json::from_str(&answer).unwrap();
        let schema = apache_avro::Schema::parse_str(answer["schema"].as_str().unwrap()).unwrap();
        let reader = apache_avro::reader::datum::GenericDatumReader::builder(&schema)
            .build()
            .unwrap();
        values.push(format!("{:?}", reader.read_value(&mut datum).unwrap()));
        assert!(datum.is_empty());
    }
    (values, numbers)
}

/// Names every place where two values differ.
pub(crate) fn differences(place: &str, ours: &Value, theirs: &Value, out: &mut Vec<String>) {
    match (ours, theirs) {
        (Value::Object(a), Value::Object(b)) if a.keys().eq(b.keys()) => {
            for (name, value) in a {
                differences(&format!("{place}.{name}"), value, &b[name], out);
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            for (i, (a, b)) in a.iter().zip(b).enumerate() {
                differences(&format!("{place}[{i}]"), a, b, out);
            }
        }
        _ if ours == theirs => {}
        _ => {
            let short = |v: &Value| v.to_string().chars().take(200).collect::<String>();
            out.push(format!("{place}: {} and {}", short(ours), short(theirs)));
        }
    }
}
