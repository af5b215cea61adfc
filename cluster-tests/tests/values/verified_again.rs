//! Tests repeated verification during incremental synchronization.
#![allow(clippy::print_stdout)]

use oms_proto::v1::{
    DdlSynchronization, IncrementalOptions, Project, ProjectSpec, StepKind, StepState, VerifyOptions,
};
use oms_testbed::{Scenario, ServerKind};

use crate::{faults::restored::until, wording::NEWLY_DIFFERENT};

/// The result of the verification with this number or a later one, and the summary of its step.
async fn run_from(scenario: &Scenario, number: u32, consistent: bool) -> (u32, String) {
    let ended = |p: &Project| {
        let step = p.steps.iter().find(|s| s.kind() == StepKind::FullVerifier);
        let result = p.verification.as_ref();
        step.is_some_and(|s| s.state() == StepState::Finished)
            && result.is_some_and(|r| r.run >= number && r.consistent == consistent)
    };
    let what = format!("run {number} with consistent = {consistent}");
    let project = scenario.project.wait(&scenario.node, &what, ended).await.unwrap();
    let step = project.steps.iter().find(|s| s.kind() == StepKind::FullVerifier);
    let summary = step.map(|s| s.summary.clone()).unwrap_or_default();
    println!("{summary}");
    (project.verification.unwrap_or_default().run, summary)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_run_begins_again_if_a_table_was_created_meanwhile() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut source = scenario.source.client().await.unwrap();
    let statements = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.items (id INT PRIMARY KEY) SELECT 1 id",
    ];
    source.run_all(&statements).await.unwrap();
    let spec = ProjectSpec {
        incremental: Some(IncrementalOptions {
            ddl: DdlSynchronization::Follow as i32,
            ..Default::default()
        }),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    let (run, _) = run_from(&scenario, 1, true).await;

    let mut holder = scenario.destination.client().await.unwrap();
    holder.query_drop("LOCK TABLES shop.items WRITE").await.unwrap();
    let name = scenario.project.name.clone();
    scenario.node.client(&["project", "verify", &name]).unwrap();
    until(
        &scenario.destination,
        "SELECT COUNT(*) > 0 FROM information_schema.processlist WHERE state LIKE '%metadata lock'",
    )
    .await;
    source
        .query_drop("CREATE TABLE shop.later (id INT PRIMARY KEY)")
        .await
        .unwrap();
    until(
        &scenario.destination,
        "SELECT COUNT(*) > 0 FROM information_schema.tables WHERE table_name = 'later'",
    )
    .await;
    scenario.node.kill().unwrap();
    holder.query_drop("UNLOCK TABLES").await.unwrap();
    scenario.node.restart().await.unwrap();
    scenario.project.wait_caught_up(&scenario.node).await.unwrap();
    run_from(&scenario, run + 1, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_others_write_at_the_destination_is_named() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut source = scenario.source.client().await.unwrap();
    let statements = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.items (id INT PRIMARY KEY, v VARCHAR(20))",
        "INSERT INTO shop.items VALUES (1, 'a'), (2, 'b'), (3, 'c')",
    ];
    source.run_all(&statements).await.unwrap();
    let spec = ProjectSpec {
        verify: Some(VerifyOptions {
            again_after_seconds: 3,
            max_rows_per_second: 10_000,
            ..Default::default()
        }),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    let (run, _) = run_from(&scenario, 1, true).await;
    source
        .query_drop("UPDATE shop.items SET v = 'd' WHERE id = 1")
        .await
        .unwrap();
    let (run, summary) = run_from(&scenario, run + 1, true).await;
    assert!(!summary.contains(NEWLY_DIFFERENT), "{summary}");

    let mut there = scenario.destination.client().await.unwrap();
    let foreign = [
        "UPDATE shop.items SET v = 'x' WHERE id = 2",
        "INSERT INTO shop.items VALUES (9, 'x')",
    ];
    there.run_all(&foreign).await.unwrap();
    let (run, summary) = run_from(&scenario, run + 1, false).await;
    assert!(
        summary.contains(&format!("{NEWLY_DIFFERENT}: `shop`.`items`")),
        "{summary}"
    );

    // Nothing is repaired by itself.
    let foreign = there
        .query_count("SELECT COUNT(*) FROM shop.items WHERE v = 'x'")
        .await
        .unwrap();
    assert_eq!(foreign, 2);
    let repair = [
        "DELETE FROM shop.items WHERE id = 9",
        "UPDATE shop.items SET v = 'b' WHERE id = 2",
    ];
    there.run_all(&repair).await.unwrap();
    run_from(&scenario, run + 1, true).await;
}
