//! The transactions of OceanBase's redo log in topics.

mod application;
mod consumer;
mod tables;
mod values;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(crate) use application::Application;
use oms_testbed::{Client, OmsNode, ProjectClient, Server, ServerKind, ServerOptions};
use serde_json::Value;

use super::{
    bed::{KafkaFixture, committed},
    schema_changes::take_first_action,
};
use crate::{ddl::table_states::until, operations::shell::Shell, usage::stop_advice::sql};

/// The data source `ob`, whose `shop.item` has the rows 1 to 3 with the version 0.
async fn start() -> (KafkaFixture, Server) {
    let (bed, source) = tokio::join!(
        KafkaFixture::shared(&[]),
        Server::start(ServerKind::SeekDb, ServerOptions::source())
    );
    let source = source.unwrap();
    bed.register_server("ob", &source).await;

    let shop = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.item (id INT PRIMARY KEY, version INT)",
        "INSERT INTO shop.item VALUES (1, 0), (2, 0), (3, 0)",
    ];
    sql(&source, &shop).await;
    (bed, source)
}

/// Sends the changes to the only partition of the topic with the project's name.
async fn launch(bed: &KafkaFixture, name: &str, incremental: &str, kafka: &str) -> ProjectClient {
    let spec = format!(
        "{{name: {name}, source: ob, destination: dst, databases: [{{name: shop}}], steps: {{schema: true, incremental: true}}, \
         incremental: {{{incremental}}}, kafka: {{topic: {name}, partitions: 1, {kafka}}}}}"
    );
    bed.launch(yaml_serde::from_str(&spec).unwrap()).await
}

fn messages(bed: &KafkaFixture, topic: &str) -> Vec<Value> {
    committed(&bed.bootstrap(), topic)
        .into_values()
        .flatten()
        .collect()
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap()
}

/// Raises the version of a row twice in each transaction, also while the server restarts.
async fn write_versions(source: &Server, transactions: usize) {
    let writers = (1..=3).map(async |id| {
        let raise = format!("UPDATE shop.item SET version = version + 1 WHERE id = {id}");
        let mut client = source.client().await.unwrap();
        for _ in 0..transactions {
            client
                .run_all(&["BEGIN", &raise, &raise, "COMMIT"])
                .await
                .unwrap();
        }
    });
    futures::future::join_all(writers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_version_arrives_in_order_through_a_killed_node_and_a_restarted_server() {
    let (mut bed, mut source) = start().await;
    let project = launch(&bed, "ob-versions", "", "format: default").await;
    bed.following(&project).await;

    write_versions(&source, 20).await;
    bed.node.kill().unwrap();
    write_versions(&source, 20).await;
    bed.node.restart().await.unwrap();
    write_versions(&source, 20).await;
    source.kill().unwrap();
    source.restart().await.unwrap();
    write_versions(&source, 20).await;
    project.wait_caught_up(&bed.node).await.unwrap();

    let messages = messages(&bed, "ob-versions");
    for id in 1..=3 {
        let of_row = messages
            .iter()
            .filter(|message| message["postStruct"]["id"] == id);
        let versions: Vec<_> = of_row
            .map(|message| message["postStruct"]["version"].as_i64().unwrap())
            .collect();
        assert_eq!(versions, Vec::from_iter(1..=160), "row {id}");
    }
    let transactions = messages.chunk_by(|a, b| a["allMetaData"]["transId"] == b["allMetaData"]["transId"]);
    assert_eq!(transactions.map(<[_]>::len).collect::<Vec<_>>(), [2; 240]);
}

/// Writes three rounds of random transactions. The node is killed after the first, and started after the second.
pub(crate) async fn write_through_a_kill(
    application: &mut Application,
    client: &mut Client,
    node: &mut OmsNode,
) {
    application.write_round(client).await;
    node.kill().unwrap();
    application.write_round(client).await;
    node.restart().await.unwrap();
    application.write_round(client).await;
}

/// A session in the database `shop`.
async fn in_shop(source: &Server) -> Client {
    let mut client = source.client().await.unwrap();
    client.query_drop("USE shop").await.unwrap();
    client
}

/// The OceanBase suite has the short run.
#[tokio::test(flavor = "multi_thread")]
async fn random_transactions_arrive_as_the_application_has_recorded_them_long() {
    let (mut bed, mut source) = start().await;
    let mut client = in_shop(&source).await;
    let seed = oms_testbed::seed("VERSIONS_SEED", 2).unwrap();
    let mut application = Application::create(&mut client, seed).await;
    let spec = "{name: ob-random, source: ob, destination: dst, databases: [{name: shop}], precheck: {skip: [MQ_ROW_KEY]}, \
                steps: {schema: true, incremental: true}, kafka: {topic: ob-random, partitions: 1}}";
    let project = bed.launch(yaml_serde::from_str(spec).unwrap()).await;
    bed.following(&project).await;

    application.write_outboxes(&mut client).await;
    for _ in 0..3 {
        Box::pin(write_through_a_kill(&mut application, &mut client, &mut bed.node)).await;
    }
    source.kill().unwrap();
    source.restart().await.unwrap();
    application.write_round(&mut in_shop(&source).await).await;

    project.wait_caught_up(&bed.node).await.unwrap();
    application.assert_consumed(&bed.bootstrap(), "ob-random");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_is_refused_without_the_log_and_stops_at_a_gap() {
    let (mut bed, source) = start().await;

    // A data source that omsnode has made poll.
    let url = format!(
        "oceanbase://{}@{}:{}",
        source.oms_user(),
        source.host(),
        source.port()
    );
    let shell = Shell::at(&bed.node).with("OMSNODE_PASSWORD", source.password());
    shell.ok("datasource delete ob --yes");
    let created = shell.ok(&format!("datasource create ob {url} --redo-log off"));
    assert!(
        created.contains("capture: polling") && created.contains("redo_log"),
        "{created}"
    );

    let spec = "{name: ob-gap, source: ob, destination: dst, databases: [{name: shop}], incremental: {ddl: follow}, \
                steps: {schema: true, full: true, incremental: true}, kafka: {topic: ob-gap}}";
    let project = bed.launch(yaml_serde::from_str(spec).unwrap()).await;
    let (code, message) = project.wait_failed(&bed.node).await.unwrap();
    assert!(
        code == "OMS-PRECHECK-0001" && message.contains("MQ_NET_CHANGES"),
        "{code} {message}"
    );

    shell.ok("datasource update ob --redo-log auto --capture redo");
    shell.ok("project resume ob-gap");
    bed.following(&project).await;

    // No log has the values of these columns, but the versions between them arrive.
    bed.node.kill().unwrap();
    let migration = [
        "ALTER TABLE shop.item ADD seen TIMESTAMP NULL DEFAULT CURRENT_TIMESTAMP",
        "UPDATE shop.item SET version = 1 WHERE id = 1",
        "UPDATE shop.item SET version = 2 WHERE id = 1",
        "ALTER TABLE shop.item ADD checked DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP, ADD note LONGTEXT",
    ];
    sql(&source, &migration).await;
    bed.node.restart().await.unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();

    let has_version = |version: i64| {
        let messages = messages(&bed, "ob-gap");
        messages
            .iter()
            .any(|message| message["postStruct"]["version"] == version)
    };
    assert!(has_version(1) && has_version(2));
    assert_eq!(project.get(&bed.node).await.unwrap().stale_topics.len(), 1);

    // Neither the log nor a snapshot has all of the first version.
    let gap = [
        "SET binlog_row_image = MINIMAL",
        "BEGIN",
        "UPDATE shop.item SET version = 3 WHERE id = 1",
        "UPDATE shop.item SET version = 4 WHERE id = 1",
        "COMMIT",
    ];
    sql(&source, &gap).await;
    let (code, message) = project.wait_failed(&bed.node).await.unwrap();
    assert!(
        code == "OMS-SRC-0045" && message.contains("binlog_row_image"),
        "{code} {message}"
    );

    take_first_action(&bed, &project, "accept-net-changes").await;
    until("version 4", async || has_version(4)).await;
}

/// Each format, and where its messages have the new version, the transaction's id and the commit time. Empty: OMS's have none.
const FORMATS: [(&str, &str, &str, &str); 10] = [
    (
        "default",
        "/postStruct/version",
        "/allMetaData/transId",
        "/allMetaData/timestamp",
    ),
    (
        "default_with_schema",
        "/postStruct/version",
        "/allMetaData/transId",
        "/allMetaData/timestamp",
    ),
    ("canal", "/data/0/version", "", "/es"),
    (
        "dataworks_v2",
        "/payload/after/data/version",
        "",
        "/payload/timestamp/eventTime",
    ),
    (
        "shareplex, shareplex_zone: '+00:00'",
        "/data/version",
        "/meta/trans",
        "/meta/time",
    ),
    ("debezium", "/payload/after/version", "", "/payload/source/ts_ms"),
    ("debezium_flatten", "/after/version", "", "/source/ts_ms"),
    ("debezium_smt", "/version", "", ""),
    ("maxwell", "/data/version", "/xid", "/ts"),
    (
        "debezium, dialect: debezium_3",
        "/payload/after/version",
        "/payload/source/gtid",
        "/payload/source/ts_ms",
    ),
];

/// Reads seconds or milliseconds since 1970, or a time in UTC, as the second of its day.
fn second_of_day(time: &Value) -> u64 {
    let text = time.to_string().replace('"', "");
    match text.split_once('T') {
        Some((_, clock)) => clock
            .split(':')
            .fold(0, |seconds, part| seconds * 60 + part.parse::<u64>().unwrap()),
        None => text[..10].parse::<u64>().unwrap() % 86_400,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_format_has_the_order_ids_and_commit_times() {
    let (bed, source) = start().await;
    // A spec has the time in whole seconds.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    let start = now().as_secs();
    // The server's SCN lags behind the clock, so a commit could still precede that second.
    let mut client = source.client().await.unwrap();
    while client.query_count("SELECT CURRENT_SCN()").await.unwrap() <= start * 1_000_000_000 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    let raise = "UPDATE shop.item SET version = version + 1 WHERE id = 1";
    sql(&source, &["BEGIN", raise, raise, "COMMIT", raise]).await;
    let commit_seconds: Vec<u64> = (start..=now().as_secs()).map(|second| second % 86_400).collect();
    // So that no send time passes for a commit time.
    tokio::time::sleep(Duration::from_secs(1)).await;

    let mut projects = Vec::new();
    for (number, (format, ..)) in FORMATS.iter().enumerate() {
        let name = format!("ob-format-{number}");
        projects.push(
            launch(
                &bed,
                &name,
                &format!("start_at: {start}"),
                &format!("format: {format}"),
            )
            .await,
        );
    }

    for (project, (format, version, id, time)) in projects.iter().zip(FORMATS) {
        bed.following(project).await;
        project.wait_caught_up(&bed.node).await.unwrap();
        let messages = messages(&bed, &project.name);
        let at = |path: &str| -> Vec<Value> {
            let found = messages.iter().filter(|_| !path.is_empty());
            found
                .map(|message| {
                    message
                        .pointer(path)
                        .unwrap_or_else(|| panic!("{format}: {message}"))
                        .clone()
                })
                .collect()
        };

        let versions: Vec<String> = at(version)
            .iter()
            .map(|value| value.to_string().replace('"', ""))
            .collect();
        let health = project.get(&bed.node).await.unwrap().health.unwrap();
        assert_eq!(
            versions,
            ["1", "2", "3"],
            "{format}: {:?}",
            health.change_detection
        );
        assert!(
            at(time)
                .iter()
                .all(|time| commit_seconds.contains(&second_of_day(time))),
            "{format}: {messages:?}"
        );
        if let [first, second, third] = at(id).as_slice() {
            assert!(
                first == second && second != third && third.as_str().unwrap().starts_with("1_"),
                "{format}: {messages:?}"
            );
        }
    }
}
