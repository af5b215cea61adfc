//! Tests that a project's effective spec shows its defaults.

use oms_testbed::{Scenario, ServerKind};
use serde_json::Value;

#[tokio::test(flavor = "multi_thread")]
async fn the_effective_spec_has_the_defaults_and_can_be_submitted() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut client = scenario.source.client().await.unwrap();
    client
        .run_all(&["CREATE DATABASE d", "CREATE TABLE d.t (a INT PRIMARY KEY)"])
        .await
        .unwrap();
    scenario.launch(scenario.spec(&["d"])).await.unwrap();
    let (node, name) = (&scenario.node, scenario.project.name.as_str());
    assert!(
        !node
            .client(&["project", "export", name])
            .unwrap()
            .contains("retention_hours")
    );
    let effective = node.client(&["project", "export", name, "--effective"]).unwrap();
    for default in [
        "retention_hours: 24",
        "commit_order: relaxed",
        "chunk_rows: 10000",
        "recheck_rounds: 20",
    ] {
        assert!(effective.contains(default), "{effective}");
    }

    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("spec.yaml");
    std::fs::write(&file, effective).unwrap();
    let json = |arguments: &[&str]| -> Value {
        serde_json::from_str(
            &node
                .client(&[&["--output", "json", "project"], arguments].concat())
                .unwrap(),
        )
        .unwrap()
    };
    let validated = json(&["validate", "--offline", "-f", file.to_str().unwrap()]);
    assert_eq!(
        validated["effective_spec"],
        json(&["export", name, "--effective"])
    );
}
