//! Tests that a copy of tables with cascading foreign keys, and of logs beside them, resumes after a pause, a kill and DDL.

use std::{collections::BTreeSet, time::Duration};

use oms_proto::v1::{DdlSynchronization, FullOptions, IncrementalOptions, ProjectSpec, StepKind, StepState};
use oms_testbed::{Client, Scenario, ServerKind};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::sync::watch;

use super::snapshot_resume::{begun, lift_limit, resumed};
use crate::wording::{GROUP_HANDED_OVER, GROUP_RESTARTS};

const TABLES: [&str; 6] = ["customer", "orders", "item", "reply", "journal", "trace"];

/// Two levels of CASCADE, a second unique key, a self reference, SET NULL, and tables without a key in the group and outside it.
const SHOP: [&str; 14] = [
    "CREATE DATABASE shop",
    "USE shop",
    "CREATE TABLE customer (id INT PRIMARY KEY, email VARCHAR(80) NOT NULL UNIQUE)",
    "CREATE TABLE orders (id INT PRIMARY KEY, customer INT NOT NULL, number CHAR(32) NOT NULL UNIQUE, \
     FOREIGN KEY (customer) REFERENCES customer (id) ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE item (orders INT, line INT, title VARCHAR(100), PRIMARY KEY (orders, line), \
     FOREIGN KEY (orders) REFERENCES orders (id) ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE reply (id INT PRIMARY KEY, up INT, orders INT, FOREIGN KEY (up) REFERENCES reply (id) ON DELETE CASCADE, \
     FOREIGN KEY (orders) REFERENCES orders (id) ON DELETE SET NULL ON UPDATE CASCADE)",
    "CREATE TABLE journal (orders INT NOT NULL)",
    "CREATE TABLE trace (orders INT, FOREIGN KEY (orders) REFERENCES orders (id) ON DELETE CASCADE ON UPDATE SET NULL)",
    "INSERT INTO customer SELECT seq, CONCAT(seq, '@example.org') FROM seq_1_to_500",
    "INSERT INTO orders SELECT seq, 1 + seq % 500, MD5(seq) FROM seq_1_to_2000",
    "INSERT INTO item SELECT 1 + seq DIV 3, seq % 3, MD5(seq) FROM seq_0_to_5999",
    "INSERT INTO reply SELECT seq, IF(seq > 250, seq - 250, NULL), seq FROM seq_1_to_1000",
    "INSERT INTO trace SELECT 1 + seq DIV 2 * 8 FROM seq_0_to_499",
    "ANALYZE TABLE customer, orders, item, reply",
];

/// The checkpoints of chunks with rows, each with the epoch that wrote it.
const CHUNKS: &str = "SELECT source_table, chunk, epoch FROM omsnode_meta.receipt_v1 \
     WHERE source_table IN ('orders', 'item', 'reply') AND row_total > 0";

async fn write(mut client: Client, stop: watch::Receiver<bool>) {
    let mut random = StdRng::seed_from_u64(1);
    let mut pace = tokio::time::interval(Duration::from_millis(25));
    while !*stop.borrow() {
        pace.tick().await;
        let (customer, order) = (random.random_range(1..=500), random.random_range(1..=2_000));
        let other = order + 2_000;
        let statements = match random.random_range(0..8) {
            0 => vec![format!(
                "REPLACE INTO customer VALUES ({customer}, '{customer}@example.org')"
            )],
            1 => vec![format!("UPDATE customer SET id = id + 500 WHERE id = {customer}")],
            2 => vec![format!("DELETE FROM orders WHERE id = {order}")],
            3 => vec![format!("UPDATE orders SET id = {other} WHERE id = {order}")],
            4 => vec![format!(
                "UPDATE orders SET customer = {customer} WHERE id = {order}"
            )],
            5 => vec![format!("DELETE FROM reply WHERE id = {customer}")],
            _ => vec![
                format!("REPLACE INTO orders VALUES ({order}, {customer}, MD5({order}))"),
                format!("INSERT INTO item VALUES ({order}, 7, 'new')"),
                format!("INSERT INTO journal VALUES ({order})"),
                format!("INSERT INTO trace VALUES ({order})"),
            ],
        };
        for statement in statements {
            // Some of them break a key.
            if let Err(error) = client.query_drop(&statement).await {
                assert!(error.server_code().is_some(), "{error}");
            }
        }
    }
}

async fn chunks(there: &mut Client) -> BTreeSet<Vec<String>> {
    there.query_strings(CHUNKS).await.unwrap().into_iter().collect()
}

/// Waits for a chunk of a table, and gives all chunks so far.
async fn chunks_with(there: &mut Client, table: &str) -> BTreeSet<Vec<String>> {
    let mut poll = tokio::time::interval(Duration::from_millis(20));
    loop {
        poll.tick().await;
        // The table of checkpoints may not exist yet.
        let found = there.query_strings(CHUNKS).await.unwrap_or_default();
        if found.iter().any(|chunk| chunk[0] == table) {
            return found.into_iter().collect();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_chunk_is_copied_twice() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut client = scenario.source.client().await.unwrap();
    client.run_all(&SHOP).await.unwrap();
    let (stop, stopped) = watch::channel(false);
    let writer = tokio::spawn(write(client, stopped));
    let spec = ProjectSpec {
        full: Some(FullOptions {
            workers: 3,
            max_rows_per_second: 1_000,
            ..Default::default()
        }),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    let mut there = scenario.destination.client().await.unwrap();

    let mut copied = chunks_with(&mut there, "orders").await;
    scenario.project.pause(&scenario.node).await.unwrap().unwrap();
    scenario.project.resume(&scenario.node).await.unwrap().unwrap();
    copied.extend(chunks_with(&mut there, "item").await);
    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();

    let (project, node) = (&scenario.project, &scenario.node);
    let monitoring = project.wait_step(node, StepKind::IncrTransfer, &[StepState::Monitoring]);
    monitoring.await.unwrap();
    let all = chunks(&mut there).await;
    assert!(copied.is_subset(&all), "{copied:?} became {all:?}");
    assert!(copied.len() < all.len(), "the copy had ended before the kill");
    stop.send(true).unwrap();
    writer.await.unwrap();
    project.wait_caught_up(node).await.unwrap();
    assert!(scenario.assert_equal("shop", &TABLES).await.unwrap() > 1_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_resume_and_an_altered_group_needs_no_snapshot() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut client = scenario.source.client().await.unwrap();
    client.run_all(&SHOP).await.unwrap();
    // Each has about twelve batches, and equal rows.
    let logs = [
        "CREATE TABLE history (n INT, note TEXT)",
        "INSERT INTO history SELECT seq DIV 2, REPEAT('x', 4000) FROM seq_1_to_3000",
        "CREATE TABLE purged AS SELECT * FROM history",
    ];
    client.run_all(&logs).await.unwrap();
    let (stop, stopped) = watch::channel(false);
    let writer = tokio::spawn(write(client, stopped));
    let spec = ProjectSpec {
        full: Some(FullOptions {
            workers: 8,
            chunk_rows: 100,
            max_rows_per_second: 400,
            ..Default::default()
        }),
        incremental: Some(IncrementalOptions {
            ddl: DdlSynchronization::Follow.into(),
            ..Default::default()
        }),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    begun(&scenario.destination, &["history", "purged"]).await;

    scenario.node.kill().unwrap();
    let mut here = scenario.source.client().await.unwrap();
    let changes = [
        "INSERT INTO shop.history SELECT * FROM shop.history LIMIT 500",
        "DELETE FROM shop.purged LIMIT 1",
        "ALTER TABLE shop.orders MODIFY number CHAR(40) NOT NULL, ADD UNIQUE (customer, number)",
    ];
    here.run_all(&changes).await.unwrap();
    scenario.node.restart().await.unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    lift_limit(node, project);
    let monitoring = project.wait_step(node, StepKind::IncrTransfer, &[StepState::Monitoring]);
    monitoring.await.unwrap();
    stop.send(true).unwrap();
    writer.await.unwrap();
    project.wait_caught_up(node).await.unwrap();
    let tables = [&TABLES[..], &["history", "purged"]].concat();
    assert!(scenario.assert_equal("shop", &tables).await.unwrap() > 7_000);

    let log = node.log();
    let has = |table: &str, phrase: &str| {
        log.lines()
            .any(|line| line.contains(table) && line.contains(phrase))
    };
    let ((added, none), (rest, purged)) = (resumed(node, "history"), resumed(node, "purged"));
    assert!(added < 3_100 && rest < 2_600 && (none, purged) == (0, 1), "{log}");
    assert!(
        has("`orders`", GROUP_HANDED_OVER) && !log.contains("OMS-IMPORT-0006"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_that_is_applied_by_hand_restarts_a_group_by_chunks() {
    const ALTER: &str =
        "ALTER TABLE shop.orders MODIFY number CHAR(40) NOT NULL, ADD UNIQUE (customer, number)";
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut here = scenario.source.client().await.unwrap();
    here.run_all(&SHOP).await.unwrap();
    let spec = ProjectSpec {
        full: Some(FullOptions {
            chunk_rows: 100,
            max_rows_per_second: 100,
            ..Default::default()
        }),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    let mut there = scenario.destination.client().await.unwrap();
    chunks_with(&mut there, "orders").await;
    let changes = [ALTER, "DELETE FROM customer WHERE id % 7 = 0"];
    here.run_all(&changes).await.unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    let command = |verb: &str, argument: &str| {
        tokio::task::block_in_place(|| node.client(&["project", verb, &project.name, argument])).unwrap()
    };
    command("set", "full.max_rows_per_second=0");

    assert_eq!(project.wait_failed(node).await.unwrap().0, "OMS-APPLY-0003");
    let log = node.log();
    assert!(log.contains(GROUP_RESTARTS), "{log}");
    there.query_drop(ALTER).await.unwrap();
    command("resume", "--ddl-applied");
    project.wait_caught_up(node).await.unwrap();
    assert!(scenario.assert_equal("shop", &TABLES).await.unwrap() > 1_000);
}
