//! Tests that omsnode does no harm to the databases that applications use. `life` covers moved addresses, locks and leftovers.

mod galera;
mod health;
mod rows;
mod switchover;

use std::time::Duration;

use oms_proto::v1::{ProjectSpec, StartSwitchoverRequest, StepKind, StepState, SwitchoverPlan};
use oms_testbed::{Scenario, Server, ServerKind};
use tokio::time::sleep;

use crate::usage::stop_advice::sql;

const TABLE: [&str; 3] = [
    "CREATE DATABASE d",
    "CREATE TABLE d.t (id INT PRIMARY KEY, v INT)",
    "INSERT INTO d.t VALUES (1, 1), (2, 2)",
];

/// Two servers of MariaDB, and [`TABLE`] at the source.
async fn scenario() -> Scenario {
    let s = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    sql(&s.source, &TABLE).await;
    s
}

fn spec(more: &str) -> ProjectSpec {
    yaml_serde::from_str(&format!(
        "{{name: test, source: src, destination: dst, databases: [{{name: d}}], {more}}}"
    ))
    .unwrap()
}

async fn migrate(s: &Scenario, more: &str) {
    s.launch(spec(more)).await.unwrap();
    s.project
        .wait_step(&s.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
}

async fn value(server: &Server, query: &str) -> String {
    server
        .client()
        .await
        .unwrap()
        .query_one(query)
        .await
        .unwrap()
        .unwrap_or_default()
}

async fn until(server: &Server, query: &str) {
    let mut client = server.client().await.unwrap();
    for _ in 0..1_200 {
        if client.query_count(query).await.is_ok_and(|count| count > 0) {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("never true: {query}");
}

/// The output of a command that succeeds.
fn omsnode(s: &Scenario, arguments: &str) -> String {
    let arguments: Vec<&str> = arguments.split(' ').chain(["--yes"]).collect();
    s.node.client(&arguments).unwrap()
}

/// The dry run of a switchover with `--set-read-only`.
async fn read_only_plan(s: &Scenario) -> SwitchoverPlan {
    let request = StartSwitchoverRequest {
        project: "test".to_owned(),
        dry_run: true,
        set_read_only: true,
        without_way_back: "test".to_owned(),
        ..Default::default()
    };
    s.node
        .projects()
        .await
        .unwrap()
        .start_switchover(request)
        .await
        .unwrap()
        .into_inner()
}
