//! Tables of a project to Kafka that are sent again after DDL, parking and lost changes.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use oms_proto::v1::{PrecheckStatus, Project, ProjectSpec, StepKind, StepState, TableState, TableStatus};
use oms_testbed::{NamedRow, ProjectClient, Server, ServerKind, ServerOptions};
use serde_json::Value;

use super::bed::{KafkaFixture, committed};
use crate::{ddl::table_states::until, usage::stop_advice::sql};

const FOLLOW: &str = "source: src, incremental: {ddl: follow, on_table_error: park}";
/// Brokers show a commit to consumers shortly after they have acknowledged it.
const VISIBLE_WITHIN: Duration = Duration::from_secs(30);

/// Starts a project that sends everything to one partition of the topic of its name.
async fn launch(bed: &KafkaFixture, name: &str, more: &str, kafka: &str) -> ProjectClient {
    let text = format!(
        "{{name: {name}, destination: dst, {more}, kafka: {{topic: {name}, partitions: 1, {kafka}}}}}"
    );
    let spec: ProjectSpec = yaml_serde::from_str(&text).unwrap();
    bed.launch(spec).await
}

fn omsnode(bed: &KafkaFixture, argv: &str) -> String {
    let argv: Vec<&str> = ["--yes"].into_iter().chain(argv.split(' ')).collect();
    bed.node.client(&argv).unwrap()
}

fn messages(bed: &KafkaFixture, topic: &str) -> Vec<Value> {
    committed(&bed.bootstrap(), topic)
        .into_values()
        .flatten()
        .collect()
}

fn statements(messages: &[Value]) -> Vec<&str> {
    let texts = messages
        .iter()
        .map(|message| message["postStruct"]["ddl"].as_str());
    texts.flatten().collect()
}

/// The sorted rows of each table for a consumer that knows upserts, deletes, TRUNCATE and DROP.
fn folded(messages: &[Value]) -> BTreeMap<String, Vec<NamedRow>> {
    let text = |value: &Value| match value {
        Value::Null => "NULL".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let mut tables: BTreeMap<String, Vec<NamedRow>> = BTreeMap::new();
    for message in messages {
        let metadata = &message["allMetaData"];
        let rows = tables.entry(text(&metadata["table_name"])).or_default();
        if message["recordType"] == "DDL" {
            if metadata["ddlType"] == "TRUNCATE_TABLE" || metadata["ddlType"] == "DROP_TABLE" {
                rows.clear();
            }
            continue;
        }
        let ids = ["prevStruct", "postStruct"].map(|image| text(&message[image]["id"]));
        rows.retain(|row| !ids.contains(&row["id"]));
        if let Some(row) = message["postStruct"].as_object() {
            rows.push(
                row.iter()
                    .map(|(name, value)| (name.clone(), text(value)))
                    .collect(),
            );
        }
    }
    tables.retain(|_, rows| !rows.is_empty());
    tables.values_mut().for_each(|rows| rows.sort());
    tables
}

/// Waits until the topic folds to exactly these tables, each with the rows of its query. Gives the messages.
async fn assert_folded(
    bed: &KafkaFixture,
    topic: &str,
    source: &Server,
    queries: &[(&str, &str)],
) -> Vec<Value> {
    let (mut client, mut wanted) = (source.client().await.unwrap(), BTreeMap::new());
    for (table, query) in queries {
        let mut rows = client.query_named(query).await.unwrap();
        rows.sort();
        wanted.insert((*table).to_owned(), rows);
    }
    let end = Instant::now() + VISIBLE_WITHIN;
    loop {
        let messages = messages(bed, topic);
        let found = folded(&messages);
        if found == wanted {
            return messages;
        }
        assert!(
            Instant::now() < end,
            "{topic}: {found:?}\ninstead of {wanted:?}\nafter {:#?}",
            statements(&messages)
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Waits until the table is in this state, and its error, if it has one, holds these words.
async fn await_state(
    bed: &KafkaFixture,
    project: &ProjectClient,
    table: &str,
    state: TableState,
    words: &str,
) {
    let is_wanted = |status: &TableStatus| {
        status.table.as_ref().is_some_and(|name| name.table == table)
            && status.state() == state
            && status
                .error
                .iter()
                .all(|error| format!("{} {}", error.code, error.message).contains(words))
    };
    let is_listed = |project: &Project| project.table_states.iter().any(is_wanted);
    let what = format!("{table} in {state:?} with {words:?}");
    project.wait(&bed.node, &what, is_listed).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_during_the_import_and_a_recopy_is_sent_and_its_tables_follow_long() {
    const DURING_IMPORT: [&str; 7] = [
        "ALTER TABLE shop.big ADD w INT DEFAULT 4, DROP v",
        // This statement cannot be parsed.
        "ALTER TABLE shop.big ADD b INT DEFAULT {d '2020-01-01'}",
        "RENAME TABLE shop.former TO shop.renamed",
        "DROP TABLE `shop`.`gone`",
        "CREATE TABLE shop.born (id INT PRIMARY KEY)",
        "ALTER TABLE shop.people ADD age INT DEFAULT 30",
        "ALTER TABLE shop.big MODIFY n INT AFTER w",
    ];
    const DURING_RECOPY: &str = "ALTER TABLE shop.big DROP w";
    const TABLES: [(&str, &str); 5] = [
        ("big", "SELECT * FROM shop.big"),
        ("born", "SELECT * FROM shop.born"),
        ("calm", "SELECT * FROM shop.calm"),
        ("people", "SELECT id, age FROM shop.people"),
        ("renamed", "SELECT * FROM shop.renamed"),
    ];
    let bed = KafkaFixture::shared(&[
        "CREATE DATABASE shop",
        "CREATE TABLE shop.big (id INT PRIMARY KEY, n INT, v INT)",
        "INSERT INTO shop.big SELECT seq, seq, 0 FROM shop.seq_1_to_1000",
        "CREATE TABLE shop.calm (id INT PRIMARY KEY) SELECT 1 AS id",
        "CREATE TABLE shop.former (id INT PRIMARY KEY) SELECT 1 AS id",
        "CREATE TABLE shop.gone (id INT PRIMARY KEY) SELECT 1 AS id",
        "CREATE TABLE shop.people (id INT PRIMARY KEY, secret INT) SELECT 1 AS id, 7 AS secret",
    ])
    .await;
    let more = format!(
        "{FOLLOW}, full: {{max_rows_per_second: 20, chunk_rows: 20, workers: 1}}, \
         databases: [{{name: shop, all_tables: true, tables: [{{name: people, omit_columns: [secret]}}]}}]"
    );
    let project = launch(&bed, "deployed", &more, "format: default").await;
    let importing = project.wait_step(&bed.node, StepKind::FullTransfer, &[StepState::Running]);
    importing.await.unwrap();
    until("rows of big", async || {
        folded(&messages(&bed, "deployed")).contains_key("big")
    })
    .await;
    sql(&bed.source, &DURING_IMPORT).await;
    let changes = [
        "DELETE FROM shop.big WHERE id % 7 = 0",
        "INSERT INTO shop.born VALUES (1)",
        "INSERT INTO shop.calm VALUES (2)",
    ];
    sql(&bed.source, &changes).await;
    omsnode(&bed, "project set deployed full.max_rows_per_second=0");
    bed.following(&project).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    assert_folded(&bed, "deployed", &bed.source, &TABLES).await;

    omsnode(&bed, "project set deployed full.max_rows_per_second=20");
    omsnode(&bed, "project recopy deployed --table shop.big");
    await_state(&bed, &project, "big", TableState::Copying, "").await;
    let changes = [
        "DELETE FROM shop.big WHERE id % 5 = 0",
        DURING_RECOPY,
        "UPDATE shop.big SET n = -n WHERE id % 3 = 0",
    ];
    sql(&bed.source, &changes).await;
    omsnode(&bed, "project set deployed full.max_rows_per_second=0");
    project.wait_caught_up(&bed.node).await.unwrap();
    let messages = assert_folded(&bed, "deployed", &bed.source, &TABLES).await;

    let mut logged = statements(&messages);
    assert!(!logged.iter().any(|text| text.contains("calm")), "{logged:#?}");
    logged.retain(|text| !text.starts_with("TRUNCATE") && !text.starts_with("DROP TABLE IF EXISTS"));
    let wanted = [DURING_IMPORT.as_slice(), &[DURING_RECOPY]].concat();
    assert_eq!(logged.len(), wanted.len(), "{logged:#?}");
    for (text, wanted) in logged.iter().zip(wanted) {
        // The server adds a comment to DROP TABLE.
        assert!(text.starts_with(wanted), "{wanted} in {logged:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filtered_tables_are_rebuilt_unless_renamed_and_parked_ones_come_back_long() {
    const ADD: &str = "ALTER TABLE shop.people ADD w INT";
    const NARROW: &str = "ALTER TABLE shop.people MODIFY n SMALLINT";
    const OTHER: (&str, &str) = ("other", "SELECT * FROM shop.other");
    let bed = KafkaFixture::shared(&[
        "CREATE DATABASE shop",
        "CREATE TABLE shop.people (id INT PRIMARY KEY, n INT, name VARCHAR(9), secret VARCHAR(20))",
        "INSERT INTO shop.people VALUES (1, 1, 'in', 'classified'), (2, -1, 'out', 'classified')",
        "CREATE TABLE shop.notes (id INT PRIMARY KEY, v LONGTEXT)",
        "CREATE TABLE shop.other (id INT PRIMARY KEY)",
    ])
    .await;
    let people = format!(
        "{FOLLOW}, databases: [{{name: shop, tables: [{{name: people, filter: 'n > 0', omit_columns: [secret], \
         rename_columns: [{{from: name, to: title}}]}}]}}]"
    );
    let compacted =
        "format: debezium, dialect: upstream, topic_config: [{name: cleanup.policy, value: compact}]";
    let filtered = launch(&bed, "filtered", &people, "format: default").await;
    let events = launch(&bed, "events", &people, compacted).await;
    let flat = launch(&bed, "flat", &people, "format: debezium_smt").await;
    let notes = format!("{FOLLOW}, databases: [{{name: shop, tables: [{{name: notes}}, {{name: other}}]}}]");
    let parked = launch(&bed, "parked", &notes, "format: default").await;
    for project in [&filtered, &events, &flat, &parked] {
        bed.following(project).await;
        let items = project.precheck_items(&bed.node).await.unwrap();
        let format = items.iter().find(|item| item.key == "MQ_FORMAT").unwrap();
        let warns = format.status() == PrecheckStatus::Warning;
        assert_eq!(warns, project.name == "flat", "{}: {format:?}", project.name);
    }

    let changes = [
        "INSERT INTO shop.notes VALUES (1, REPEAT('x', 2000000))",
        "INSERT INTO shop.other VALUES (1)",
        ADD,
        "INSERT INTO shop.people VALUES (3, 3, 'in', 'classified', 3), (4, -4, 'out', 'classified', 4)",
        NARROW,
    ];
    sql(&bed.source, &changes).await;
    for project in [&filtered, &events, &flat] {
        project.wait_caught_up(&bed.node).await.unwrap();
    }
    let chosen = (
        "people",
        "SELECT id, n, name AS title, w FROM shop.people WHERE n > 0",
    );
    let sent = assert_folded(&bed, "filtered", &bed.source, &[chosen]).await;
    assert_eq!(statements(&sent), [ADD, NARROW]);
    until("all events", async || messages(&bed, "events").len() >= 4).await;
    let sent = messages(&bed, "events");
    let operations: Vec<&str> = sent.iter().filter_map(|message| message["op"].as_str()).collect();
    assert_eq!(operations, ["r", "c", "r", "r"], "{sent:#?}");
    assert!(flat.get(&bed.node).await.unwrap().stale_topics.is_empty());

    // The filter would miss the column, also after a later statement that is harmless by itself.
    let renames = [
        "ALTER TABLE shop.people RENAME COLUMN secret TO hidden",
        "ALTER TABLE shop.people ADD later INT",
    ];
    sql(&bed.source, &renames).await;
    await_state(&bed, &filtered, "people", TableState::Parked, renames[1]).await;

    await_state(&bed, &parked, "notes", TableState::Parked, "OMS-MESSAGE-0005").await;
    let changes = [
        "UPDATE shop.notes SET v = 'short'",
        "INSERT INTO shop.other VALUES (2)",
    ];
    sql(&bed.source, &changes).await;
    assert_folded(&bed, "parked", &bed.source, &[OTHER]).await;
    omsnode(&bed, "project recopy parked --table shop.notes");
    parked.wait_caught_up(&bed.node).await.unwrap();
    sql(&bed.source, &["INSERT INTO shop.notes VALUES (2, 'streamed')"]).await;
    let both = [("notes", "SELECT * FROM shop.notes"), OTHER];
    assert_folded(&bed, "parked", &bed.source, &both).await;

    for topic in ["filtered", "events", "flat"] {
        let sent = Value::from(messages(&bed, topic)).to_string();
        assert!(
            !sent.contains("classified") && !sent.contains("\"out\""),
            "{topic}: {sent}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_changes_and_ddl_of_a_polled_oceanbase_are_sent_long() {
    let bed = KafkaFixture::shared(&[]).await;
    let source = Server::start(ServerKind::SeekDb, ServerOptions::source())
        .await
        .unwrap();
    let tables = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.items (id INT PRIMARY KEY, name VARCHAR(9))",
        "INSERT INTO shop.items VALUES (1, 'gone'), (2, 'gone')",
    ];
    sql(&source, &tables).await;
    bed.register_server("polled", &source).await;
    bed.node.use_polling("polled").await.unwrap();
    let more = "source: polled, databases: [{name: shop}], incremental: {lost_changes: reconcile}";
    let project = launch(&bed, "reconciled", more, "format: default").await;
    bed.following(&project).await;

    // Polling cannot tell which rows this has removed.
    let lost = [
        "TRUNCATE TABLE shop.items",
        "INSERT INTO shop.items VALUES (3, 'copied')",
    ];
    sql(&source, &lost).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    sql(&source, &["INSERT INTO shop.items VALUES (4, 'streamed')"]).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    let sent = assert_folded(
        &bed,
        "reconciled",
        &source,
        &[("items", "SELECT * FROM shop.items")],
    )
    .await;
    assert_eq!(sent.last().unwrap()["recordType"], "INSERT", "{sent:#?}");
    project.pause(&bed.node).await.unwrap().unwrap();

    // Under `follow` its statements are sent between the rows.
    let more = "source: polled, databases: [{name: shop}], incremental: {ddl: follow}";
    let project = launch(&bed, "followed", more, "format: default").await;
    let events = launch(&bed, "polled-events", more, "format: debezium_flatten").await;
    bed.following(&events).await;
    bed.following(&project).await;
    let deployment = [
        "ALTER TABLE shop.items ADD note VARCHAR(9)",
        "UPDATE shop.items SET note = 'later'",
        "CREATE TABLE shop.born (id INT PRIMARY KEY)",
        "INSERT INTO shop.born VALUES (1)",
    ];
    sql(&source, &deployment).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    let tables = [
        ("born", "SELECT * FROM shop.born"),
        ("items", "SELECT * FROM shop.items"),
    ];
    let sent = assert_folded(&bed, "followed", &source, &tables).await;
    let logged = statements(&sent);
    assert!(
        matches!(logged[..], [altered, created] if altered.contains("note") && created.contains("born")),
        "{logged:#?}"
    );

    // A format without DDL gets a truncate event where polling cannot tell the deleted rows.
    sql(&source, &["TRUNCATE TABLE shop.born"]).await;
    until("the truncate event", async || {
        messages(&bed, "polled-events")
            .iter()
            .any(|message| message["op"] == "t")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_and_a_repair_delete_stale_rows_and_former_keys() {
    let bed = KafkaFixture::shared(&[
        "CREATE DATABASE shop",
        "CREATE TABLE shop.t (id INT PRIMARY KEY) SELECT seq id FROM shop.seq_1_to_3",
    ])
    .await;
    let project = launch(
        &bed,
        "keyed",
        &format!("{FOLLOW}, databases: [{{name: shop}}]"),
        "format: debezium, dialect: debezium_3",
    )
    .await;
    bed.following(&project).await;
    sql(
        &bed.source,
        &["SET sql_log_bin = 0", "DELETE FROM shop.t WHERE id = 1"],
    )
    .await;
    omsnode(&bed, "project rebuild keyed --table shop.t");
    project.wait_caught_up(&bed.node).await.unwrap();
    omsnode(&bed, "project verify keyed --wait");
    let sent = messages(&bed, "keyed");
    let operations: String = sent
        .iter()
        .filter_map(|message| message["payload"]["op"].as_str())
        .collect();
    assert_eq!(operations, "rrrdrr");

    // The key's schema is a part of its bytes.
    sql(
        &bed.source,
        &[
            "ALTER TABLE shop.t MODIFY id BIGINT NOT NULL",
            "DELETE FROM shop.t WHERE id = 2",
        ],
    )
    .await;
    project.wait_caught_up(&bed.node).await.unwrap();
    bed.node
        .client(&["project", "verify", "keyed", "--wait"])
        .unwrap_err();
    assert_eq!(
        project
            .get(&bed.node)
            .await
            .unwrap()
            .verification
            .unwrap()
            .destination_only,
        1
    );
    omsnode(&bed, "project repair keyed --until verified --timeout 2m");
}
