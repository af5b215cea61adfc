//! The batches that only an OceanBase cluster gets. seekdb stands in for it, behind a link that hides its name.

use oms_proto::v1::{ProjectSpec, StepKind, StepState};
use oms_testbed::{DelayedLink, Scenario, ServerKind};

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_gets_large_batches_of_whole_transactions_long() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    let Scenario {
        node,
        project,
        destination,
        ..
    } = &scenario;
    let link = DelayedLink::to(destination.port(), true).await.unwrap();
    node.register_at("cluster", destination, link.port, destination.password())
        .await
        .unwrap();
    let mut source = scenario.source.client().await.unwrap();
    let schema = [
        "CREATE DATABASE shop DEFAULT CHARSET utf8mb4",
        "USE shop",
        "CREATE TABLE total (id INT PRIMARY KEY, items INT)",
        "INSERT INTO total VALUES (1, 0)",
        "CREATE TABLE orders (id INT PRIMARY KEY)",
        "CREATE TABLE items (id INT PRIMARY KEY, orders INT, FOREIGN KEY (orders) REFERENCES orders (id) ON DELETE CASCADE)",
    ];
    source.run_all(&schema).await.unwrap();
    scenario
        .launch(ProjectSpec {
            destination: "cluster".to_owned(),
            ..scenario.spec(&["shop"])
        })
        .await
        .unwrap();
    project
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    project.pause(node).await.unwrap().unwrap();
    let backlog = "FOR i IN 1..2000 DO START TRANSACTION; INSERT INTO orders VALUES (i); \
        INSERT INTO items SELECT i * 20 + seq, i FROM seq_1_to_20; DELETE FROM orders WHERE id = i - 7 AND i % 10 = 0; \
        UPDATE total SET items = items + IF(i % 10 = 0, 0, 20); COMMIT; END FOR";
    source.query_drop(backlog).await.unwrap();
    link.set_round_trip(30);
    project.resume(node).await.unwrap().unwrap();

    let (mut there, mut seen) = (destination.client().await.unwrap(), 0);
    let sampling = async {
        while seen < 36_000 {
            let sample = "SELECT items, (SELECT COUNT(*) FROM shop.items) FROM shop.total";
            let row = there.query_strings(sample).await.unwrap().concat();
            assert_eq!(row[0], row[1], "a transaction was split");
            seen = row[0].parse().unwrap();
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(120), sampling)
        .await
        .unwrap();
    project.wait_caught_up(node).await.unwrap();
    scenario
        .assert_equal("shop", &["total", "orders", "items"])
        .await
        .unwrap();
    // The rows of one commit share their SCN.
    let largest = "SELECT COUNT(*) FROM shop.items GROUP BY ora_rowscn ORDER BY 1 DESC LIMIT 1";
    assert!(there.query_count(largest).await.unwrap() > 1_100);
}
