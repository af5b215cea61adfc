//! Correction SQL is one transaction with the effect of a repair, and is refused where a repair is.

use oms_proto::v1::{StepKind, StepState};
use oms_testbed::{Scenario, ServerKind};
use oms_types::codes;

const SETUP: [&str; 9] = [
    "CREATE DATABASE d",
    "USE d",
    "CREATE TABLE users (id INT PRIMARY KEY, email VARCHAR(20) UNIQUE)",
    "CREATE TABLE wallets (id INT PRIMARY KEY, user INT, FOREIGN KEY (user) REFERENCES users (id) ON DELETE CASCADE)",
    "CREATE TABLE orders (id INT PRIMARY KEY)",
    "CREATE TABLE parts (id INT PRIMARY KEY, ordered INT, FOREIGN KEY (ordered) REFERENCES orders (id))",
    "INSERT INTO users VALUES (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd')",
    "INSERT INTO wallets VALUES (1, 1), (2, 2)",
    "INSERT INTO orders VALUES (1)",
];
const TABLES: [&str; 4] = ["users", "wallets", "orders", "parts"];

const DAMAGE: [&str; 9] = [
    "USE d",
    // A stray user, whose delete would cascade to a wallet that must stay.
    "INSERT INTO users VALUES (9, 'stray')",
    "UPDATE wallets SET user = 9 WHERE id = 1",
    // A stray parent with a child.
    "INSERT INTO orders VALUES (9)",
    "INSERT INTO parts VALUES (9, 9)",
    // A row under another key, with the same unique value.
    "UPDATE users SET id = 8 WHERE id = 4",
    // Two rows that have exchanged their unique values.
    "UPDATE users SET email = NULL WHERE id = 2",
    "UPDATE users SET email = 'b' WHERE id = 3",
    "UPDATE users SET email = 'c' WHERE id = 2",
];

async fn corrects(destination: ServerKind) {
    let scenario = Scenario::start(ServerKind::MariaDb, destination).await.unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    scenario
        .source
        .client()
        .await
        .unwrap()
        .run_all(&SETUP)
        .await
        .unwrap();
    scenario.launch(scenario.spec(&["d"])).await.unwrap();
    let verified = project.wait_step(node, StepKind::FullVerifier, &[StepState::Finished]);
    verified.await.unwrap();

    let mut there = scenario.destination.client().await.unwrap();
    there.run_all(&DAMAGE).await.unwrap();
    assert!(!project.verify(node).await.unwrap().consistent);
    let script = project.correction_sql(node).unwrap();
    let statements = Vec::from_iter(script.lines());

    // A row that has come since takes a key of the script, which then changes nothing.
    there
        .query_drop("INSERT INTO users VALUES (4, 'late')")
        .await
        .unwrap();
    let mut failing = scenario.destination.client().await.unwrap();
    assert!(failing.run_all(&statements).await.is_err(), "{script}");
    drop(failing);
    assert_eq!(there.query_count("SELECT COUNT(*) FROM users").await.unwrap(), 6);
    assert_eq!(there.query_count("SELECT COUNT(*) FROM parts").await.unwrap(), 1);

    there.query_drop("DELETE FROM users WHERE id = 4").await.unwrap();
    there.run_all(&statements).await.unwrap();
    assert_eq!(scenario.assert_equal("d", &TABLES).await.unwrap(), 7, "{script}");

    there.query_drop("INSERT INTO orders VALUES (9)").await.unwrap();
    let cut_over = [
        "--yes",
        "project",
        "switchover",
        "emergency",
        "test",
        "--timeout",
        "2m",
    ];
    node.client(&cut_over).unwrap();
    let refusal = format!("{:#}", project.correction_sql(node).unwrap_err());
    assert!(refusal.contains(codes::api::WRONG_STATE.as_str()), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_every_kind_are_corrected_at_mariadb() {
    corrects(ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_every_kind_are_corrected_at_oceanbase_long() {
    corrects(ServerKind::SeekDb).await;
}
