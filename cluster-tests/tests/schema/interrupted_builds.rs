//! Tests that postponed indexes and foreign keys are built once across kills, and recorded in batches.

use std::time::Duration;

use oms_proto::v1::{ObjectState, ProjectState, SchemaOptions, Steps};
use oms_testbed::{Client, Scenario, ServerKind};

const CHILDREN: u64 = 60;
const BUILDS: &str = "SELECT SUM(variable_value) FROM information_schema.global_status \
    WHERE variable_name IN ('COM_ALTER_TABLE', 'COM_CREATE_INDEX')";

/// Creates a table at the destination, and holds a transaction that blocks its DDL.
async fn block(scenario: &Scenario, table: &str) -> Client {
    let mut holder = scenario.destination.client().await.unwrap();
    let statements = [
        "CREATE DATABASE IF NOT EXISTS d".to_owned(),
        format!("CREATE TABLE d.{table} (id INT PRIMARY KEY, n INT)"),
        "BEGIN".to_owned(),
        format!("SELECT * FROM d.{table}"),
    ];
    holder.run_all(&statements).await.unwrap();
    holder
}

/// Waits until the only statement that the project shows as running is on this table.
async fn await_build(scenario: &Scenario, table: &str) {
    let waiting = async {
        loop {
            let mut running = scenario.project.objects(&scenario.node).await.unwrap();
            running.retain(|object| {
                object.postponed && object.state() == ObjectState::Ready && object.started_at_ms != 0
            });
            if running.iter().map(|object| object.table.as_str()).eq([table]) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(120), waiting).await;
    assert!(waited.is_ok(), "{table}: {}", scenario.node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn finished_indexes_and_foreign_keys_are_not_built_again() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    // The foreign keys wait for the rows because the index that they refer to does.
    let reference = "id INT PRIMARY KEY, n INT, FOREIGN KEY (id) REFERENCES parent (n)";
    let mut setup = vec![
        "CREATE DATABASE d".to_owned(),
        "CREATE TABLE d.parent (id INT PRIMARY KEY, n INT, KEY (n))".to_owned(),
        format!("CREATE TABLE d.t4_blocked ({reference})"),
    ];
    setup.extend((0..CHILDREN).map(|n| format!("CREATE TABLE d.t{n} ({reference}, KEY (n))")));
    scenario
        .source
        .client()
        .await
        .unwrap()
        .run_all(&setup)
        .await
        .unwrap();

    let index_holder = block(&scenario, "parent").await;
    let key_holder = block(&scenario, "t4_blocked").await;
    let mut spec = scenario.spec(&["d"]);
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        ..Default::default()
    });
    spec.schema = Some(SchemaOptions {
        postpone_indexes: true,
        ..Default::default()
    });
    let mut destination = scenario.destination.client().await.unwrap();
    let earlier_builds = destination.query_count(BUILDS).await.unwrap();
    scenario.launch(spec).await.unwrap();

    for (table, holder) in [("parent", index_holder), ("t4_blocked", key_holder)] {
        await_build(&scenario, table).await;
        scenario.node.kill().unwrap();
        scenario.node.restart().await.unwrap();
        holder.close().await.unwrap();
    }
    let project = scenario
        .project
        .wait(&scenario.node, "the end", |p| p.state() == ProjectState::Finished)
        .await
        .unwrap();

    // Each kill may repeat the statement that it interrupted.
    let objects = 2 * (CHILDREN + 1);
    let builds = destination.query_count(BUILDS).await.unwrap() - earlier_builds;
    assert!((objects..=objects + 2).contains(&builds), "{builds} statements");
    assert!(project.version < objects, "{} metadata commands", project.version);
}
