//! Full import by direct load: pause, kill, the fall back to chunks, and release.

use std::time::Duration;

use oms_proto::v1::{FullOptions, PrecheckStatus, StepKind, StepState};
use oms_testbed::{Scenario, ServerKind};

async fn staging_tables(scenario: &Scenario) -> Vec<String> {
    let mut client = scenario.destination.client().await.unwrap();
    let sql = "SELECT table_name FROM information_schema.tables WHERE table_schema = 'omsnode_meta'";
    let names = client.query_strings(sql).await.unwrap().into_iter().flatten();
    names
        .filter(|name| name.starts_with("load_") || name.starts_with("old_"))
        .collect()
}

/// Waits for a load that is none of these.
async fn next_load(scenario: &Scenario, known: &[String]) -> Vec<String> {
    let mut polls = tokio::time::interval(Duration::from_millis(200));
    for _ in 0..1_500 {
        polls.tick().await;
        let names = staging_tables(scenario).await;
        if names.iter().any(|name| !known.contains(name)) {
            return names;
        }
    }
    panic!("no load began:\n{}", scenario.node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn loads_survive_pause_and_kill_long() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb12)
        .await
        .unwrap();
    let mut from = scenario.source.client().await.unwrap();
    let tables = [
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE a_keyed (id INT AUTO_INCREMENT PRIMARY KEY, u INT UNIQUE, t TEXT)",
        "INSERT INTO a_keyed SELECT seq, -CAST(seq AS SIGNED), MD5(seq) FROM seq_1_to_20000",
        "CREATE TABLE b_keyless (n INT, t VARCHAR(10))",
        "INSERT INTO b_keyless SELECT seq % 7, 'same' FROM seq_1_to_100",
        "CREATE TABLE c_computed (id INT PRIMARY KEY, g INT AS (id + 1) STORED)",
        "INSERT INTO c_computed (id) VALUES (1), (2)",
    ];
    from.run_all(&tables).await.unwrap();
    let mut spec = scenario.spec(&["d"]);
    // A load lasts until the limit is lifted.
    spec.full = Some(FullOptions {
        direct_load: true,
        max_rows_per_second: 50,
        chunk_rows: 1_000,
        ..Default::default()
    });
    scenario.launch(spec).await.unwrap();
    let project = scenario.project.clone();
    let first = next_load(&scenario, &[]).await;
    let items = project.precheck_items(&scenario.node).await.unwrap();
    let item = items.iter().find(|item| item.key == "DB_DIRECT_LOAD").unwrap();
    assert_eq!(item.status(), PrecheckStatus::Warning);
    assert!(
        item.message.contains("c_computed") && !item.message.contains("a_keyed"),
        "{item:?}"
    );

    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    next_load(&scenario, &first).await;
    let node = &scenario.node;
    let mut to = scenario.destination.client().await.unwrap();
    let ids = "SELECT object_id FROM oceanbase.DBA_OBJECTS WHERE owner = 'd' AND object_type = 'TABLE' ORDER BY object_name";
    let before = to.query_strings(ids).await.unwrap();
    project.pause(node).await.unwrap().unwrap();
    node.client(&["project", "set", "test", "full.max_rows_per_second=0"])
        .unwrap();
    project.resume(node).await.unwrap().unwrap();
    project
        .wait_step(node, StepKind::FullTransfer, &[StepState::Finished])
        .await
        .unwrap();
    let after = to.query_strings(ids).await.unwrap();
    let replaced: Vec<bool> = before.iter().zip(&after).map(|(old, new)| old != new).collect();
    assert_eq!(replaced, [true, true, false]);

    let changes = [
        "UPDATE a_keyed SET t = 'x' WHERE id < 9",
        "DELETE FROM b_keyless WHERE n = 3 LIMIT 2",
    ];
    from.run_all(&changes).await.unwrap();
    project.wait_caught_up(node).await.unwrap();
    let names = ["a_keyed", "b_keyless", "c_computed"];
    assert_eq!(scenario.assert_equal("d", &names).await.unwrap(), 20_100);

    // As a former owner leaves it that creates its staging table too late.
    let late = format!("CREATE TABLE omsnode_meta.{} (id INT)", first[0]);
    to.query_drop(&late).await.unwrap();
    project.pause(node).await.unwrap().unwrap();
    project.release(node).await.unwrap().unwrap();
    project.wait_released(node).await.unwrap();
    assert!(staging_tables(&scenario).await.is_empty());
}
