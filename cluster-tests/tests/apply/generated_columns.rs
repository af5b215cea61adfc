//! Tests replication of generated columns that the source leaves out of its log.

use oms_proto::v1::{StepKind, StepState};
use oms_testbed::{Scenario, ServerKind};

#[tokio::test(flavor = "multi_thread")]
async fn mariadb118_stops_where_the_destination_would_keep_an_old_value_long() {
    let scenario = Scenario::start(ServerKind::MariaDb118, ServerKind::MariaDb)
        .await
        .unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    let mut from = scenario.source.client().await.unwrap();
    let first = [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY, a INT, twice INT AS (a * 2) STORED UNIQUE)",
        "INSERT INTO d.t (id, a) VALUES (1, 1)",
    ];
    from.run_all(&first).await.unwrap();
    scenario.launch(scenario.spec(&["d"])).await.unwrap();
    project
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    from.query_drop("UPDATE d.t SET a = 2").await.unwrap();
    project.wait_caught_up(node).await.unwrap();
    scenario.assert_equal("d", &["t"]).await.unwrap();

    project.pause(node).await.unwrap().unwrap();
    let mut to = scenario.destination.client().await.unwrap();
    to.query_drop("ALTER TABLE d.t MODIFY twice INT").await.unwrap();
    project.resume(node).await.unwrap().unwrap();
    from.query_drop("UPDATE d.t SET a = 3").await.unwrap();
    let (code, message) = project.wait_failed(node).await.unwrap();
    assert_eq!(code, "OMS-APPLY-0007");
    assert!(
        message.contains("\"twice\"") && message.contains("omit_columns"),
        "{message}"
    );
    assert_eq!(
        to.query_strings("SELECT a, twice FROM d.t").await.unwrap(),
        [["2", "4"]]
    );
}
