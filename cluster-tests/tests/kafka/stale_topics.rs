//! Rows that change without a row message: their topics are reported and corrected.

use std::collections::BTreeMap;

use oms_proto::v1::{PrecheckStatus, Project, ProjectSpec};
use oms_testbed::ProjectClient;
use serde_json::Value;

use super::bed::{KafkaFixture, committed};
use crate::{ddl::table_states::until, usage::stop_advice::sql};

/// Starts a project whose tables go to the topics `NAME.TABLE`, and which a TRUNCATE without a message does not stop.
async fn launch(bed: &KafkaFixture, name: &str, database: &str, kafka: &str) -> ProjectClient {
    let text = format!(
        "{{name: {name}, source: src, destination: dst, databases: [{{name: {database}}}], incremental: {{ddl: follow}}, \
         precheck: {{skip: [MQ_REBUILD]}}, kafka: {{topic: '{name}.${{table}}', partitions: 1, {kafka}}}}}"
    );
    let spec: ProjectSpec = yaml_serde::from_str(&text).unwrap();
    bed.launch(spec).await
}

fn omsnode(bed: &KafkaFixture, argv: &str) -> String {
    let argv: Vec<&str> = ["--yes"].into_iter().chain(argv.split(' ')).collect();
    bed.node.client(&argv).unwrap()
}

/// The `id` of each row that a consumer of `debezium_flatten` or `debezium_smt` ends with.
fn ids(bed: &KafkaFixture, topic: &str) -> Vec<i64> {
    let mut rows: BTreeMap<i64, bool> = BTreeMap::new();
    for message in committed(&bed.bootstrap(), topic).into_values().flatten() {
        let id = |row: &Value| row["id"].as_i64().unwrap();
        match message["op"].as_str() {
            Some("t") => rows.clear(),
            Some("d") => rows.extend([(id(&message["before"]), false)]),
            Some(_) => rows.extend([(id(&message["after"]), true)]),
            None => rows.extend([(id(&message), !message["__deleted"].to_string().contains("true"))]),
        }
    }
    rows.into_iter()
        .filter_map(|(id, exists)| exists.then_some(id))
        .collect()
}

/// Waits until the project has caught up, and exactly these tables are stale.
async fn await_stale(bed: &KafkaFixture, project: &ProjectClient, wanted: &[&str]) {
    project.wait_caught_up(&bed.node).await.unwrap();
    let is_wanted = |project: &Project| {
        let tables = project
            .stale_topics
            .iter()
            .filter_map(|stale| stale.table.as_ref());
        let mut names: Vec<&str> = tables.map(|name| name.table.as_str()).collect();
        names.sort_unstable();
        names == wanted
    };
    let what = format!("stale topics {wanted:?}");
    project.wait(&bed.node, &what, is_wanted).await.unwrap();
}

async fn await_ids(bed: &KafkaFixture, topic: &str, wanted: &[i64]) {
    until(&format!("{wanted:?} in {topic}"), async || {
        ids(bed, topic) == wanted
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cascades_truncations_and_new_snapshots_leave_no_topic_stale_unseen_long() {
    let bed = KafkaFixture::shared(&[
        "CREATE DATABASE shop",
        "CREATE TABLE shop.orders (id INT PRIMARY KEY, n INT) SELECT seq AS id, 0 AS n FROM shop.seq_1_to_3",
        "CREATE TABLE shop.items (id INT PRIMARY KEY, order_id INT, \
         FOREIGN KEY (order_id) REFERENCES shop.orders (id) ON DELETE CASCADE ON UPDATE CASCADE)",
        "INSERT INTO shop.items VALUES (1, 1), (2, 2), (3, 3)",
        "CREATE TABLE shop.notes (id INT PRIMARY KEY) SELECT seq AS id FROM shop.seq_1_to_3",
        "CREATE DATABASE logs",
        "CREATE TABLE logs.keyless (n INT)",
        "CREATE DATABASE later",
        "CREATE TABLE later.keyed (id INT PRIMARY KEY)",
    ])
    .await;
    let events = launch(&bed, "stale-events", "shop", "format: debezium_flatten").await;
    let rows = launch(&bed, "stale-rows", "shop", "format: debezium_smt").await;
    let stopping: ProjectSpec = yaml_serde::from_str(
        "{name: stale-stop, source: src, destination: dst, databases: [{name: shop}], incremental: {ddl: stop}, \
         kafka: {topic: 'stale-stop.${table}', partitions: 1, format: debezium, dialect: debezium_3, tombstones: none, \
         debezium: {send_truncates: true, value_without_schema: true}}}",
    )
    .unwrap();
    let stopping = bed.launch(stopping).await;
    let compacted =
        "split_key_change: false, oversized: split, topic_config: [{name: cleanup.policy, value: compact}]";
    let refused = launch(&bed, "stale-compacted", "logs", compacted).await;
    refused
        .wait(&bed.node, "its failure", |project: &Project| {
            project.error.is_some()
        })
        .await
        .unwrap();
    let items = refused.precheck_items(&bed.node).await.unwrap();
    let item = |key: &str| items.iter().find(|item| item.key == key).unwrap();
    let compaction = item("MQ_COMPACTION");
    assert_eq!(compaction.status(), PrecheckStatus::Failed);
    assert!(
        compaction.action.contains("claim_check") && compaction.message.contains("keyless"),
        "{compaction:?}"
    );
    assert!(item("MQ_REBUILD").action.contains("kafka.split_key_change"));

    let unnamed: ProjectSpec = yaml_serde::from_str(
        "{name: stale-unnamed, source: src, destination: dst, databases: [{name: shop}], \
         kafka: {topic: stale-unnamed, format: debezium_smt}}",
    )
    .unwrap();
    let unnamed = bed.launch(unnamed).await;
    let (_, message) = unnamed.wait_failed(&bed.node).await.unwrap();
    assert!(message.contains("MQ_TOPIC_SHARED"), "{message}");

    // A table without a key that is created later stops the stream before its first row.
    let compacted = "format: debezium_flatten, topic_config: [{name: cleanup.policy, value: compact}]";
    let later = launch(&bed, "stale-later", "later", compacted).await;
    bed.following(&later).await;
    let keyless = [
        "CREATE TABLE later.plain (id INT)",
        "INSERT INTO later.plain VALUES (1), (2)",
    ];
    sql(&bed.source, &keyless).await;
    let has_failed = |project: &Project| project.error.is_some();
    let stopped = later.wait(&bed.node, "its failure", has_failed).await.unwrap();
    assert_eq!(stopped.error.unwrap().code, "OMS-MESSAGE-0015");
    sql(&bed.source, &["ALTER TABLE later.plain ADD PRIMARY KEY (id)"]).await;
    omsnode(&bed, "project rebuild stale-later --table later.plain");
    await_ids(&bed, "stale-later.plain", &[1, 2]).await;

    let both = [&events, &rows];
    for project in both {
        bed.following(project).await;
        let items = project.precheck_items(&bed.node).await.unwrap();
        let keys = items.iter().find(|item| item.key == "DB_NO_FOREIGN_KEY").unwrap();
        assert_eq!(keys.status(), PrecheckStatus::Warning, "{keys:?}");
    }
    bed.following(&stopping).await;
    let harmless = [
        "UPDATE shop.orders SET n = 1",
        "INSERT INTO shop.orders VALUES (4, 0)",
        "DELETE FROM shop.items WHERE id = 3",
        "UPDATE shop.notes SET id = 10 WHERE id = 1",
    ];
    sql(&bed.source, &harmless).await;
    for project in both {
        await_ids(&bed, &format!("{}.notes", project.name), &[2, 3, 10]).await;
        await_stale(&bed, project, &[]).await;
    }

    let unlogged = [
        "DELETE FROM shop.orders WHERE id = 1",
        "TRUNCATE TABLE shop.notes",
        "INSERT INTO shop.notes VALUES (5), (6)",
    ];
    sql(&bed.source, &unlogged).await;
    for project in both {
        await_stale(&bed, project, &["items", "notes"]).await;
    }
    // The truncate event neither stops the project nor leaves the topic stale.
    await_ids(&bed, "stale-stop.notes", &[5, 6]).await;
    await_stale(&bed, &stopping, &["items"]).await;
    let command = "omsnode project repair stale-events --table shop.items";
    assert!(omsnode(&bed, "project logs stale-events").contains(command));
    assert!(omsnode(&bed, "project show stale-events").contains("shop.items"));
    until("the alert", async || {
        omsnode(&bed, "alert list").contains("oms_topic_stale")
    })
    .await;
    let (_, metrics) = crate::operations::get(&bed.node.address(), "/metrics", None).await;
    assert!(
        metrics.contains(r#"omsnode_project_stale_topics{project="stale-events"} 2"#),
        "{metrics}"
    );

    omsnode(
        &bed,
        "project repair stale-events --table shop.items --table shop.notes",
    );
    // Without a TRUNCATE message, a repair follows the rebuild.
    omsnode(
        &bed,
        "project rebuild stale-rows --table shop.items --table shop.notes",
    );
    for project in both {
        await_stale(&bed, project, &[]).await;
        await_ids(&bed, &format!("{}.items", project.name), &[2]).await;
        await_ids(&bed, &format!("{}.notes", project.name), &[5, 6]).await;
        omsnode(
            &bed,
            &format!("project objects remove {} --table shop.notes", project.name),
        );
    }

    sql(&bed.source, &["DELETE FROM shop.notes WHERE id = 5"]).await;
    for project in both {
        project.wait_caught_up(&bed.node).await.unwrap();
        omsnode(
            &bed,
            &format!("project objects add {} --table shop.notes", project.name),
        );
    }
    for project in both {
        await_ids(&bed, &format!("{}.notes", project.name), &[6]).await;
    }
}
