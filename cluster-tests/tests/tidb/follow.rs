//! Tests DDL replication from TiDB, and projects with a `start_position`.

use oms_proto::v1::PrecheckStatus;
use oms_testbed::{Listener, ProjectClient, ServerKind, ServerOptions};

use super::{TidbFixture, bank::table, encoder::Format, spec, until};
use crate::kafka::bed::committed;

const ID: &str = "`id` bigint(20) NOT NULL";
const KEY: &str = "PRIMARY KEY (`id`) /*T![clustered_index] CLUSTERED */";

fn remove(bed: &TidbFixture) {
    drop(bed.omsnode("project pause test"));
    bed.omsnode("project release test --watch").unwrap();
    bed.omsnode("project delete test").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_stops_nothing_and_a_backup_catches_up_long() {
    let bed = Box::pin(TidbFixture::start(
        (8, 5),
        ServerKind::MariaDb,
        ServerOptions::destination(),
    ))
    .await;
    bed.tidb.create(&table("items", &[ID, KEY], "")).await;
    bed.tidb.commit(&["INSERT INTO items VALUES (1), (2)"]).await;
    let changefeed = bed.changefeed(Format::Open).await;
    bed.node.launch(spec("incremental: {ddl: follow}")).await.unwrap();
    let to_kafka = "name: messages, destination: brokers, incremental: {ddl: follow}, kafka: {topic: out, partitions: 1}, \
                    precheck: {skip: [DB_CHANGEFEED]}";
    bed.node.launch(spec(to_kafka)).await.unwrap();
    bed.verified().await;
    bed.omsnode("project watch messages --until monitoring --timeout 2m")
        .unwrap();

    // Messages need old values, and the open protocol does not show whether it has them.
    let messages = ProjectClient {
        name: "messages".to_owned(),
    };
    let items = messages.precheck_items(&bed.node).await.unwrap();
    let item = items.iter().find(|item| item.key == "DB_CHANGEFEED").unwrap();
    assert_eq!(item.status(), PrecheckStatus::Skipped, "{item:?}");

    // TiDB takes a name in any case.
    let note = "`note` varchar(9) CHARACTER SET latin1 COLLATE latin1_bin DEFAULT 'n'";
    let added = (
        format!("ALTER TABLE items ADD {}", note.replace("latin1", "utf8mb4")),
        format!("ALTER TABLE `ITEMS` ADD COLUMN {note}"),
    );
    bed.tidb
        .define_as("items", &added.0, &added.1, &table("items", &[ID, note, KEY], ""))
        .await;
    bed.tidb.commit(&["INSERT INTO items VALUES (3, '名')"]).await;
    let random = format!("{ID} /*T![auto_rand] AUTO_RANDOM(5) */");
    bed.tidb.create(&table("orders", &[&random, KEY], "")).await;
    bed.tidb.commit(&["INSERT INTO orders VALUES (1), (2)"]).await;
    bed.assert_caught_up(&["items", "orders"]).await;

    // A queue gets the statements between the rows.
    let sent = until("all messages", async || {
        let sent = committed(&bed.kafka.bootstrap(Listener::Plain), "out").remove(&0);
        sent.filter(|sent| sent.len() >= 7)
    })
    .await;
    let kinds: Vec<&str> = sent.iter().filter_map(|m| m["recordType"].as_str()).collect();
    assert_eq!(
        kinds[2..],
        ["DDL", "INSERT", "DDL", "INSERT", "INSERT"],
        "{sent:#?}"
    );
    assert_eq!(sent[3]["postStruct"]["note"], "名");
    bed.omsnode("project pause messages").unwrap();

    // The log does not record the time that existing rows have got, so the table is rebuilt.
    let at = "`at` datetime(6) DEFAULT CURRENT_TIMESTAMP(6)";
    let printed = table("orders", &[&random, at, KEY], "");
    bed.tidb
        .define("orders", &format!("ALTER TABLE orders ADD {at}"), &printed)
        .await;
    bed.tidb.commit(&["INSERT INTO orders (id) VALUES (3)"]).await;
    bed.assert_caught_up(&["items", "orders"]).await;
    remove(&bed);

    // The destination now is a backup as of this TSO.
    let from = async |tso: u64| {
        let keys = format!("steps: {{incremental: true, verification: true}}, start_position: '{tso}'");
        bed.node.launch(spec(&keys)).await.unwrap();
    };
    let backup = bed.tidb.now().await;
    bed.tidb
        .commit(&[
            "DELETE FROM items WHERE id = 1",
            "INSERT INTO items (id) VALUES (4)",
        ])
        .await;
    from(backup).await;
    bed.verified().await;
    bed.assert_caught_up(&["items", "orders"]).await;
    remove(&bed);

    // Retention has removed what came after that TSO, but not what comes after a later one.
    let checkpoint = changefeed.stop().await;
    bed.topic.trim(1).await;
    let _changefeed = super::Changefeed::start(&bed.tidb, &bed.topic, Format::Open, checkpoint).await;
    let trimmed = bed.tidb.now().await;
    from(backup).await;
    let (_, message) = bed.project.wait_failed(&bed.node).await.unwrap();
    assert!(
        message.contains("DB_INCR_START") && message.contains("OMS-SRC-0008"),
        "{message}"
    );
    remove(&bed);
    let is_beyond_clock_skew = |now: &u64| (now >> 18) > (trimmed >> 18) + 5_000;
    let backup = until("five seconds", async || {
        Some(bed.tidb.now().await).filter(is_beyond_clock_skew)
    })
    .await;
    bed.tidb.commit(&["INSERT INTO items (id) VALUES (5)"]).await;
    let keys = format!(
        "steps: {{incremental: true, verification: true}}, start_position: '{backup}', databases: [{{name: shop, tables: [{{name: items}}]}}]"
    );
    bed.node.launch(spec(&keys)).await.unwrap();
    bed.verified().await;
    bed.assert_caught_up(&["items"]).await;

    bed.there()
        .await
        .query_drop("DELETE FROM shop.orders")
        .await
        .unwrap();
    crate::selection::objects::add_table(&bed.project, &bed.node, "shop", "orders").await;
    bed.tidb.commit(&["INSERT INTO orders (id) VALUES (4)"]).await;
    bed.assert_caught_up(&["items", "orders"]).await;
}
