//! A project that is verified again and again behind incremental synchronization.
#![allow(clippy::print_stdout)]

use oms_proto::v1::{Project, ProjectSpec, StepKind, StepState, VerifyOptions};
use oms_testbed::{Scenario, ServerKind};

use crate::wording::NEWLY_DIFFERENT;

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
