//! Tests each row of the guide's table of stops, under `on_table_error: stop` and `park`.

use std::collections::BTreeMap;

use oms_proto::v1::{Project, ProjectSpec, TableState};
use oms_testbed::{ProjectClient, SchemaRegistry};

use super::bed::KafkaFixture;
use crate::{ddl::table_states::until, usage::stop_advice::sql};

/// Each table, with the code of its fault and the statements that cause it.
const FAULTS: [(&str, &str, &[&str]); 5] = [
    // A surrogate, which the server takes and UTF-8 forbids.
    (
        "value",
        "OMS-MESSAGE-0001",
        &["INSERT INTO shop.value VALUES (1, x'EDA080')"],
    ),
    (
        "names",
        "OMS-MESSAGE-0002",
        &["ALTER TABLE shop.names ADD `a-b` INT, ADD a_b INT"],
    ),
    (
        "large",
        "OMS-MESSAGE-0005",
        &[
            "SET group_concat_max_len = 3000000",
            "INSERT INTO shop.large SELECT 1, GROUP_CONCAT(MD5(seq) SEPARATOR '') FROM shop.seq_1_to_80000",
        ],
    ),
    (
        "typed",
        "OMS-MESSAGE-0010",
        &["ALTER TABLE shop.typed MODIFY v INT"],
    ),
    (
        "keyless",
        "OMS-MESSAGE-0015",
        &[
            "ALTER TABLE shop.keyless DROP PRIMARY KEY",
            "INSERT INTO shop.keyless VALUES (1, 'a')",
        ],
    ),
];

/// Starts a project of these tables, to compacted topics in Avro.
async fn launch(
    bed: &KafkaFixture,
    registry: &SchemaRegistry,
    name: &str,
    tables: &[&str],
    policy: &str,
) -> ProjectClient {
    let tables: Vec<String> = tables.iter().map(|table| format!("{{name: {table}}}")).collect();
    let text = format!(
        "{{name: {name}, source: src, destination: dst, databases: [{{name: shop, tables: [{}]}}], \
         incremental: {{ddl: follow, on_table_error: {policy}}}, \
         kafka: {{topic: '{name}.${{table}}', partitions: 1, format: debezium, dialect: debezium_3, encoding: avro, \
         registry: '{}', topic_config: [{{name: cleanup.policy, value: compact}}]}}}}",
        tables.join(", "),
        registry.address()
    );
    let spec: ProjectSpec = yaml_serde::from_str(&text).unwrap();
    bed.launch(spec).await
}

fn parked(project: &Project) -> BTreeMap<String, String> {
    let parked = project
        .table_states
        .iter()
        .filter(|status| status.state() == TableState::Parked);
    parked
        .map(|status| {
            (
                status.table.clone().unwrap().table,
                status.error.clone().unwrap().code,
            )
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tables_fault_stops_the_project_or_that_table_with_its_cause_long() {
    let mut tables = Vec::from(FAULTS.map(|(table, ..)| table));
    tables.push("other");
    let (bed, registry) = tokio::join!(
        KafkaFixture::shared(&["CREATE DATABASE shop"]),
        SchemaRegistry::start()
    );
    let registry = registry.unwrap();
    for table in &tables {
        let create = format!("CREATE TABLE shop.{table} (id INT PRIMARY KEY, v LONGTEXT CHARSET utf8mb4)");
        sql(&bed.source, &[&create]).await;
    }

    let parking = launch(&bed, &registry, "tf-park", &tables, "park").await;
    let mut stopping = Vec::new();
    for (table, ..) in FAULTS {
        stopping.push(launch(&bed, &registry, &format!("tf-{table}"), &[table], "stop").await);
    }
    for project in stopping.iter().chain([&parking]) {
        bed.following(project).await;
        project.wait_caught_up(&bed.node).await.unwrap();
    }
    for subject in ["tf-park.typed-value", "tf-typed.typed-value"] {
        registry.set_compatibility(subject, "BACKWARD").await.unwrap();
    }

    for ((table, code, statements), project) in FAULTS.into_iter().zip(&stopping) {
        sql(&bed.source, statements).await;
        assert_eq!(project.wait_failed(&bed.node).await.unwrap().0, code, "{table}");
    }

    let wanted = BTreeMap::from(FAULTS.map(|(table, code, _)| (table.to_owned(), code.to_owned())));
    let shown = parking
        .wait(&bed.node, "the parked tables", |project| {
            parked(project).len() == wanted.len()
        })
        .await;
    assert_eq!(parked(&shown.unwrap()), wanted);

    let before = bed.written("tf-park.other");
    sql(&bed.source, &["INSERT INTO shop.other VALUES (1, 'a')"]).await;
    until("the other table's change", async || {
        bed.written("tf-park.other") > before
    })
    .await;
    assert!(!bed.node.log().contains("OMS-APPLY-0004"));
}

/// Kafka takes `.` and `_` in a topic's name for the same.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_topic_name_parks_only_its_table() {
    let schema = [
        "CREATE DATABASE shop",
        "CREATE DATABASE shop_order",
        "CREATE TABLE shop.order_item (id INT PRIMARY KEY)",
    ];
    let bed = KafkaFixture::shared(&schema).await;
    let text = "{name: tf-name, source: src, destination: dst, databases: [{name: shop}, {name: shop_order}], \
                incremental: {ddl: follow, on_table_error: park}, kafka: {topic: 'tf-name.${database}.${table}', partitions: 1}}";
    let project = bed.launch(yaml_serde::from_str(text).unwrap()).await;
    bed.following(&project).await;

    let before = bed.written("tf-name.shop.order_item");
    let changes = [
        "CREATE TABLE shop_order.item (id INT PRIMARY KEY)",
        "INSERT INTO shop.order_item VALUES (1)",
    ];
    sql(&bed.source, &changes).await;

    let shown = project
        .wait(&bed.node, "the parked table", |project| {
            !parked(project).is_empty()
        })
        .await;
    assert_eq!(parked(&shown.unwrap())["item"], "OMS-MESSAGE-0016");
    until("the other table's change", async || {
        bed.written("tf-name.shop.order_item") > before
    })
    .await;
}
