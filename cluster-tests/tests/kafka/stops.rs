//! Tests that ordinary names, values, sizes and DDL do not stop a stream to Kafka, and that options can change while it
//! runs.

use futures::future::join_all;
use oms_proto::{
    error_of,
    v1::{ErrorInfo, KafkaOptions, Project, ProjectSpec, SetProjectRequest, Setting, TakeActionRequest},
};
use oms_testbed::ProjectClient;
use serde_json::Value;

use super::bed::{KafkaFixture, committed, updates};
use crate::{ddl::table_states::until, usage::stop_advice::sql};

/// Starts a project of the database of its name, with the topics `stops.DATABASE.TABLE`.
async fn launch(bed: &KafkaFixture, name: &str, more: &str) -> ProjectClient {
    let text =
        format!("{{name: {name}, source: src, destination: dst, databases: [{{name: {name}}}], {more}}}");
    let mut spec: ProjectSpec = yaml_serde::from_str(&text).unwrap();
    spec.kafka = Some(KafkaOptions {
        topic: "stops.${database}.${table}".to_owned(),
        partitions: 1,
        ..Default::default()
    });
    bed.launch(spec).await
}

/// Waits for a stop that offers an action of this kind, and takes it. Gives the stop's error.
async fn take(bed: &KafkaFixture, project: &ProjectClient, kind: &str) -> ErrorInfo {
    let offered = |project: &Project| {
        let mut actions = project.health.iter().flat_map(|health| &health.actions);
        actions.find(|action| action.id.starts_with(kind)).cloned()
    };
    let stopped = project
        .wait(&bed.node, kind, |now| offered(now).is_some())
        .await
        .unwrap();
    let request = TakeActionRequest {
        project: project.name.clone(),
        action: offered(&stopped).unwrap().id,
        accept_data_loss: true,
    };
    let mut projects = bed.node.projects().await.unwrap();
    projects.take_action(request).await.unwrap();
    stopped.error.unwrap()
}

/// The code with which the setting is refused, if it is.
async fn set(bed: &KafkaFixture, project: &ProjectClient, key: &str, value: &str) -> Option<String> {
    let request = SetProjectRequest {
        project: project.name.clone(),
        settings: vec![Setting {
            key: key.to_owned(),
            value: value.to_owned(),
        }],
        ..Default::default()
    };
    let mut projects = bed.node.projects().await.unwrap();
    let answer = projects.set_project(request).await;
    answer.err().map(|status| error_of(&status).code)
}

/// The new rows of a topic, once it has so many.
async fn rows(bed: &KafkaFixture, topic: &str, count: usize) -> Vec<Value> {
    let read = || -> Vec<Value> {
        let messages = committed(&bed.bootstrap(), topic).into_values().flatten();
        let rows = messages.filter(|message| message["recordType"] != "DDL");
        rows.map(|message| message["postStruct"].clone()).collect()
    };
    until(topic, async || read().len() >= count).await;
    read()
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_get_past_names_values_sizes_and_ddl() {
    let bed = KafkaFixture::shared(&[
        "CREATE DATABASE odd",
        "CREATE TABLE odd.`a$b` (id INT PRIMARY KEY) SELECT 1 AS id",
        "CREATE TABLE odd.`订单` (id INT PRIMARY KEY) SELECT 2 AS id",
        "CREATE TABLE odd.x_y (id INT PRIMARY KEY) SELECT 3 AS id",
        "CREATE DATABASE shop",
        "CREATE TABLE shop.counters (id INT PRIMARY KEY, n INT NOT NULL)",
        "INSERT INTO shop.counters SELECT seq, 0 FROM shop.seq_0_to_4",
        "CREATE TABLE shop.notes (id INT PRIMARY KEY, body LONGTEXT)",
        "CREATE TABLE shop.texts (id INT PRIMARY KEY, v VARCHAR(9) CHARSET utf8mb4)",
    ])
    .await;
    let odd = launch(&bed, "odd", "incremental: {ddl: follow}").await;
    let shop = launch(&bed, "shop", "incremental: {ddl: stop}").await;
    bed.following(&odd).await;
    bed.following(&shop).await;

    let new_tables = [
        "CREATE TABLE odd.`用户` (id INT PRIMARY KEY)",
        "INSERT INTO odd.`用户` VALUES (4)",
        "CREATE TABLE odd.`x.y` (id INT PRIMARY KEY)",
        "INSERT INTO odd.`x.y` VALUES (5)",
    ];
    sql(&bed.source, &new_tables).await;
    assert_eq!(take(&bed, &odd, "own-topic").await.code, "OMS-MESSAGE-0016");
    odd.wait_caught_up(&bed.node).await.unwrap();
    let topics = [
        "a_b-8cdb6137a801",
        "__-89da565b16ae",
        "x_y",
        "__-02cc9f6647d3",
        "x.y-fd6914b8f1e3",
    ];
    for (id, topic) in (1..).zip(topics) {
        let found = rows(&bed, &format!("stops.odd.{topic}"), 1).await;
        assert_eq!(found, [serde_json::json!({ "id": id })], "{topic}");
    }
    odd.pause(&bed.node).await.unwrap().unwrap();
    let moved = set(
        &bed,
        &odd,
        "kafka.topics",
        r#"[{"tables":"odd.x_y","topic":"stops-elsewhere"}]"#,
    )
    .await;
    assert_eq!(moved.as_deref(), Some("OMS-API-0027"));
    assert_eq!(
        set(&bed, &odd, "kafka.format", "canal").await.as_deref(),
        Some("OMS-API-0001")
    );

    // The project's version rises while the brokers are checked.
    let concurrent = [
        ("kafka.compression", "lz4"),
        ("kafka.split_key_change", "false"),
        ("full.workers", "3"),
        ("verify.recheck_rounds", "4"),
    ];
    let refusals = join_all(concurrent.map(|(key, value)| set(&bed, &odd, key, value))).await;
    assert_eq!(refusals, [None, None, None, None]);
    let spec = serde_json::to_value(odd.get(&bed.node).await.unwrap().spec).unwrap();
    for (key, value) in concurrent {
        let stored = key.split('.').fold(&spec, |at, part| &at[part]);
        assert_eq!(stored.to_string().trim_matches('"'), value, "{key}");
    }

    let counting = bed.count(&["counters"]).await;
    for (key, value) in [("kafka.compression", "lz4"), ("kafka.split_key_change", "true")] {
        let before = bed.written("stops.shop.counters");
        until("more updates", async || {
            bed.written("stops.shop.counters") > before
        })
        .await;
        assert_eq!(set(&bed, &shop, key, value).await, None);
    }
    let changes = [
        // A surrogate, which the server takes and UTF-8 forbids.
        "INSERT INTO shop.texts VALUES (1, x'EDA080')",
        "INSERT INTO shop.texts VALUES (2, 'valid')",
    ];
    sql(&bed.source, &changes).await;
    let invalid = take(&bed, &shop, "replace-values").await;
    assert_eq!(invalid.fields.unwrap().column, "v");
    counting.end().await;

    // Digests, because the brokers' limit counts compressed bytes.
    let large = [
        "SET group_concat_max_len = 2000000",
        "INSERT INTO shop.notes SELECT 1, GROUP_CONCAT(MD5(seq) SEPARATOR '') FROM shop.seq_1_to_62500",
    ];
    sql(&bed.source, &large).await;
    let large = take(&bed, &shop, "split-messages").await;
    for part in ["`shop`.`notes`", "`body`", "2000000", "max.message.bytes"] {
        assert!(
            large.message.contains(part) && !large.message.contains("c4ca4238"),
            "{part}: {large:?}"
        );
    }

    let deployment = [
        "ALTER TABLE shop.texts ADD a INT",
        "INSERT INTO shop.texts VALUES (3, 'between', 7)",
        "ALTER TABLE shop.texts ADD b INT",
    ];
    sql(&bed.source, &deployment).await;
    for _ in 0..2 {
        take(&bed, &shop, "ddl-applied").await;
    }
    shop.wait_caught_up(&bed.node).await.unwrap();
    let wanted = [
        serde_json::json!({"id": 1, "v": null}),
        serde_json::json!({"id": 2, "v": "valid"}),
        serde_json::json!({"id": 3, "v": "between", "a": 7}),
    ];
    assert_eq!(rows(&bed, "stops.shop.texts", 3).await, wanted);
    let mut counted = bed.counted("counters").await;
    counted.retain(|_, n| *n > 0);
    until("each update once", async || {
        updates(&bed.bootstrap(), "stops.shop.counters") == counted
    })
    .await;
}
