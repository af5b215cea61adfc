//! Tests that a retrying component reports its error until it recovers.

use std::time::{Duration, Instant};

use oms_proto::v1::{FullOptions, StepKind, StepState};
use oms_testbed::{LOAD_TABLES, Load, LoadOptions, Scenario, ServerKind};

use crate::wording::RETRYING_AFTER;

/// Waits until the line of a step in `project show` shows an error, or no longer does.
async fn shown(scenario: &Scenario, step: &str, retrying: bool) {
    let begun = Instant::now();
    loop {
        let text = scenario
            .node
            .client(&["project", "show", &scenario.project.name])
            .unwrap();
        if text
            .lines()
            .any(|l| l.starts_with(step) && l.contains(&format!("{RETRYING_AFTER} OMS-")) == retrying)
        {
            return;
        }
        assert!(begun.elapsed() < Duration::from_secs(90), "{step}: {text}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Full import retries by itself, incremental synchronization under its supervisor.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_destination_is_shown_until_it_is_back() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    Load::prepare(&scenario.source, &LoadOptions::default(), 2_000)
        .await
        .unwrap();
    let mut spec = scenario.spec(&["load"]);
    spec.full = Some(FullOptions {
        max_rows_per_second: 5,
        ..Default::default()
    });
    scenario.launch(spec).await.unwrap();
    let running = [StepState::Running];
    scenario
        .project
        .wait_step(&scenario.node, StepKind::FullTransfer, &running)
        .await
        .unwrap();

    scenario.destination.kill().unwrap();
    shown(&scenario, "full import", true).await;
    scenario.destination.restart().await.unwrap();
    shown(&scenario, "full import", false).await;
    scenario
        .node
        .client(&[
            "project",
            "set",
            &scenario.project.name,
            "full.max_rows_per_second=0",
        ])
        .unwrap();
    let finished = [StepState::Finished];
    scenario
        .project
        .wait_step(&scenario.node, StepKind::FullVerifier, &finished)
        .await
        .unwrap();

    scenario.destination.kill().unwrap();
    let mut client = scenario.source.client().await.unwrap();
    client
        .query_drop(&format!("DELETE FROM `load`.{} LIMIT 1", LOAD_TABLES[0]))
        .await
        .unwrap();
    shown(&scenario, "incr-sync", true).await;
    scenario.destination.restart().await.unwrap();
    shown(&scenario, "incr-sync", false).await;
    scenario.project.wait_caught_up(&scenario.node).await.unwrap();
    scenario.assert_equal("load", &LOAD_TABLES).await.unwrap();
}
