//! Tests that dropped tables leave nothing behind, and that their names can be used again.

use oms_testbed::{Scenario, ServerKind};

use super::{caught_up, following, monitoring, run, verified};

const BASELINES: &str = "SELECT COUNT(*) FROM omsnode_meta.record_v1 WHERE list_name = 'applied-definitions'";

#[tokio::test(flavor = "multi_thread")]
async fn dropped_tables_are_forgotten_and_may_return() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut source = scenario.source.client().await.unwrap();
    let mut destination = scenario.destination.client().await.unwrap();
    run(
        &mut source,
        &[
            "CREATE DATABASE d",
            "USE d",
            "CREATE TABLE stays (id INT PRIMARY KEY)",
            "CREATE TABLE initial LIKE stays",
        ],
    )
    .await;
    scenario.launch(following(scenario.spec(&["d"]))).await.unwrap();
    monitoring(&scenario).await;
    scenario
        .project
        .wait(&scenario.node, "the verification", |p| p.verification.is_some())
        .await
        .unwrap();

    run(
        &mut source,
        &[
            "CREATE TABLE later LIKE stays",
            "RENAME TABLE later TO renamed",
            "DROP TABLE initial, renamed",
        ],
    )
    .await;
    caught_up(&scenario).await;

    let objects = scenario.project.objects(&scenario.node).await.unwrap();
    assert_eq!(
        Vec::from_iter(objects.iter().map(|object| &object.table)),
        ["", "stays"]
    );
    assert_eq!(destination.query_count(BASELINES).await.unwrap(), 0);

    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    run(
        &mut source,
        &[
            "CREATE TABLE initial LIKE stays",
            "INSERT INTO initial VALUES (1)",
        ],
    )
    .await;
    caught_up(&scenario).await;

    assert_eq!(destination.query_count(BASELINES).await.unwrap(), 1);
    assert_eq!(scenario.assert_equal("d", &["initial"]).await.unwrap(), 1);
    verified(&scenario).await;

    run(&mut destination, &["CREATE TABLE d.report (id INT)"]).await;
    run(&mut source, &["DROP TABLE IF EXISTS report, initial, stays"]).await;
    caught_up(&scenario).await;

    let left = destination.query_strings("SHOW TABLES FROM d").await.unwrap();
    assert_eq!(left, [["report"]]);
    let result = scenario.project.verify(&scenario.node).await.unwrap();
    assert_eq!((result.tables, result.consistent), (0, false));
}
