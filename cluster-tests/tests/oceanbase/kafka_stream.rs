//! A stream from OceanBase to Kafka.

use std::collections::BTreeMap;

use oms_proto::v1::{DdlSynchronization, KafkaOptions, StepKind, StepState, Steps};
use oms_testbed::{KafkaCluster, Listener};

use super::bed::{OCEANBASE, SuiteBed};
use crate::kafka::bed::committed;

/// The price of each item, as a consumer of the topic has it.
fn consume(bootstrap: &str, topic: &str) -> BTreeMap<String, String> {
    let mut prices = BTreeMap::new();
    for message in committed(bootstrap, topic).into_values().flatten() {
        assert_eq!(message["allMetaData"]["dbType"], "OB_MYSQL", "{message}");
        match message["recordType"].as_str().unwrap() {
            "DDL" => {}
            "DELETE" => assert!(
                prices.remove(&message["prevStruct"]["id"].to_string()).is_some(),
                "{message}"
            ),
            _ => {
                let row = &message["postStruct"];
                prices.insert(row["id"].to_string(), row["price"].to_string());
            }
        }
    }
    prices
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_gets_the_rows_and_their_changes() {
    let bed = Box::pin(SuiteBed::start(
        "source --steps schema,full,incremental,verification,ddl",
        &["shop"],
    ))
    .await;
    let kafka = KafkaCluster::shared().await.unwrap();
    let bootstrap = kafka.bootstrap(Listener::Plain);
    bed.shell.ok(&format!(
        "datasource create brokers --kind kafka --host {bootstrap}"
    ));

    let mut source = bed.create_shop(OCEANBASE).await;
    let rows: Vec<String> = (1..=200).map(|id| format!("({id}, {id})")).collect();
    let fill = [
        "CREATE TABLE items (id BIGINT PRIMARY KEY, price INT NOT NULL)",
        &format!("INSERT INTO items VALUES {}", rows.join(", ")),
    ];
    source.run_all(&fill).await.unwrap();

    let topic = bed.tenant.name("items");
    let mut spec = bed.spec(OCEANBASE, "brokers", &[&bed.shop()]);
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        incremental: true,
        verification: false,
    });
    spec.kafka = Some(KafkaOptions {
        topic: topic.clone(),
        ..KafkaOptions::default()
    });
    spec.incremental
        .get_or_insert_default()
        .set_ddl(DdlSynchronization::Follow);
    bed.node.launch(spec).await.unwrap();
    let project = bed.project();
    project
        .wait_step(&bed.node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await
        .unwrap();

    let changes = [
        "UPDATE items SET price = price + 1000 WHERE id % 3 = 0",
        "DELETE FROM items WHERE id % 5 = 0",
        "ALTER TABLE items ADD stock INT DEFAULT 3",
        "INSERT INTO items VALUES (1001, 1, 7)",
    ];
    source.run_all(&changes).await.unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();

    let expected = source.query_strings("SELECT id, price FROM items").await.unwrap();
    let expected: BTreeMap<_, _> = expected
        .into_iter()
        .map(|row| (row[0].clone(), row[1].clone()))
        .collect();
    assert_eq!(expected.len(), 161);
    assert_eq!(consume(&bootstrap, &topic), expected);

    bed.shell.ok("project verify test --wait");
    bed.finish();
}
