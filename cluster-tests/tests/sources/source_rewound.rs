//! Tests that a source restored to an earlier state stops its project, and that the project can recover.
#![allow(clippy::print_stderr, reason = "names the scenario that fails")]

use std::{path::PathBuf, process::Command, time::Duration};

use oms_proto::v1::{PrecheckStatus, ProjectRequest, ProjectSpec, StepKind, StepState};
use oms_testbed::{OmsNode, ProjectClient, Scenario, Server, ServerKind, ServerOptions};
use tempfile::TempDir;

use crate::usage::stop_advice::{ends, sql};

/// A copy of a directory whose process is stopped or frozen.
pub(crate) struct DiskSnapshot {
    original: PathBuf,
    copy: TempDir,
}

impl DiskSnapshot {
    pub(crate) fn take(original: PathBuf) -> Self {
        let copy = tempfile::tempdir().unwrap();
        let status = Command::new("cp")
            .args(["-a", "--sparse=always"])
            .arg(&original)
            .arg(copy.path().join("data"))
            .status();
        assert!(status.unwrap().success());
        Self { original, copy }
    }

    pub(crate) fn restore(self) {
        std::fs::remove_dir_all(&self.original).unwrap();
        let status = Command::new("mv")
            .arg(self.copy.path().join("data"))
            .arg(&self.original)
            .status();
        assert!(status.unwrap().success());
    }
}

/// The project stops because its source went back, and again when it is resumed.
pub(crate) async fn assert_diverged(project: &ProjectClient, node: &OmsNode) {
    for resumes in [true, false] {
        let failed = tokio::time::timeout(Duration::from_secs(90), project.wait_failed(node)).await;
        let (code, message) = failed
            .unwrap_or_else(|_| panic!("no stop: {}", node.log()))
            .unwrap();
        assert_eq!(code, "OMS-SRC-0035", "{message}");
        if resumes {
            project.resume(node).await.unwrap().unwrap();
        }
    }
}

/// The status of `DB_DURABILITY` at the source and at the destination.
pub(crate) async fn durability(project: &ProjectClient, node: &OmsNode) -> Vec<PrecheckStatus> {
    let request = ProjectRequest {
        project: project.name.clone(),
    };
    let items = node
        .projects()
        .await
        .unwrap()
        .list_precheck_items(request)
        .await
        .unwrap()
        .into_inner()
        .items;
    items
        .iter()
        .filter(|item| item.key == "DB_DURABILITY")
        .map(|item| item.status())
        .collect()
}

async fn let_write(server: &Server) {
    sql(
        server,
        &[&format!(
            "GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'",
            server.oms_user()
        )],
    )
    .await;
}

async fn launch(kind: ServerKind, options: ServerOptions) -> Scenario {
    let scenario = Scenario::start_with(
        kind,
        options,
        ServerKind::MariaDb,
        ServerOptions::source().durable(true),
    );
    let scenario = Box::pin(scenario).await.unwrap();
    let_write(&scenario.destination).await;
    sql(
        &scenario.source,
        &[
            "CREATE DATABASE d",
            "CREATE TABLE d.t (id INT PRIMARY KEY, n INT)",
            "INSERT INTO d.t VALUES (0, 0)",
        ],
    )
    .await;
    scenario.launch(scenario.spec(&["d"])).await.unwrap();
    ends(0, &scenario, "project watch test --until verified --timeout 2m");
    scenario
}

/// Transactions of one size, so that another history has the same offsets.
async fn insert(server: &Server, ids: std::ops::Range<u32>) {
    let mut client = server.client().await.unwrap();
    for id in ids {
        client
            .query_drop(&format!("INSERT INTO d.t VALUES ({id}, 0)"))
            .await
            .unwrap();
    }
}

async fn assert_equal(scenario: &Scenario) {
    ends(0, scenario, "project wait test --timeout 2m");
    scenario.assert_equal("d", &["t"]).await.unwrap();
}

fn snapshot(server: &mut Server) -> DiskSnapshot {
    server.freeze().unwrap();
    let snapshot = DiskSnapshot::take(server.data_folder());
    server.thaw().unwrap();
    snapshot
}

/// Leaves the node down.
async fn restore(scenario: &mut Scenario, snapshot: DiskSnapshot) {
    scenario.node.kill().unwrap();
    scenario.source.kill().unwrap();
    snapshot.restore();
    scenario.source.restart().await.unwrap();
}

async fn stops_and_is_recopied(scenario: &mut Scenario) {
    scenario.node.restart().await.unwrap();
    ends(1, scenario, "project wait test --timeout 2m");
    assert_diverged(&scenario.project, &scenario.node).await;
    ends(
        0,
        scenario,
        "project recopy test --all --yes --until verified --timeout 2m",
    );
    sql(&scenario.source, &["UPDATE d.t SET n = n + 1"]).await;
    assert_equal(scenario).await;
}

async fn binary_log(kind: ServerKind, options: ServerOptions, reset: &str) -> Scenario {
    let mut scenario = launch(kind, options).await;
    assert_eq!(
        durability(&scenario.project, &scenario.node).await,
        [PrecheckStatus::Warning, PrecheckStatus::Passed]
    );

    eprintln!("a reset before anything was captured");
    scenario.node.kill().unwrap();
    std::fs::remove_dir_all(scenario.node.data().join("store")).unwrap();
    // A log file's creation time has whole seconds, and the first file may be younger than one.
    sql(&scenario.source, &["DO SLEEP(1)", reset]).await;
    insert(&scenario.source, 100..200).await;
    stops_and_is_recopied(&mut scenario).await;

    eprintln!("a crash, a rotation and a purge lose nothing, and the crash expires the verification");
    let before = scenario.project.get(&scenario.node).await.unwrap();
    scenario.source.kill().unwrap();
    scenario.source.restart().await.unwrap();
    insert(&scenario.source, 200..202).await;
    sql(&scenario.source, &["FLUSH BINARY LOGS"]).await;
    insert(&scenario.source, 202..204).await;
    assert_equal(&scenario).await;
    ends(0, &scenario, "project watch test --until verified --timeout 2m");
    let after = scenario.project.get(&scenario.node).await.unwrap();
    assert!(after.verification.unwrap().run > before.verification.unwrap().run);
    sql(
        &scenario.source,
        &["PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY"],
    )
    .await;
    scenario.node.stop().unwrap();
    scenario.node.restart().await.unwrap();
    assert_equal(&scenario).await;

    for (first, loses_log, later) in [(300, false, 30), (400, true, 30), (500, true, 0)] {
        eprintln!("a restore, then {later} commits; the change log is lost: {loses_log}");
        let disk = snapshot(&mut scenario.source);
        insert(&scenario.source, first..first + 10).await;
        assert_equal(&scenario).await;
        restore(&mut scenario, disk).await;
        if loses_log {
            std::fs::remove_dir_all(scenario.node.data().join("store")).unwrap();
        }
        insert(&scenario.source, first + 50..first + 50 + later).await;
        stops_and_is_recopied(&mut scenario).await;
    }
    scenario
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb() {
    let scenario = Box::pin(binary_log(
        ServerKind::MariaDb,
        ServerOptions::source(),
        "RESET MASTER",
    ))
    .await;

    eprintln!("beside reverse replication, capture is restarted without a copy");
    let_write(&scenario.source).await;
    let spec: ProjectSpec = yaml_serde::from_str("{name: back, reverse_of: test}").unwrap();
    scenario.launch(spec).await.unwrap();
    let back = ProjectClient {
        name: "back".to_owned(),
    };
    back.wait_step(&scenario.node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await
        .unwrap();
    ends(1, &scenario, "project restart-capture test --yes");
    // Under connected Stores.
    for server in [&scenario.source, &scenario.destination] {
        sql(server, &["RESET MASTER"]).await;
    }
    for project in [&scenario.project, &back] {
        assert_diverged(project, &scenario.node).await;
        let name = &project.name;
        ends(1, &scenario, &format!("project recopy {name} --all --yes"));
        ends(
            0,
            &scenario,
            &format!("project restart-capture {name} --yes --until monitoring --timeout 2m"),
        );
    }
    insert(&scenario.source, 600..605).await;
    insert(&scenario.destination, 700..705).await;
    back.wait_caught_up(&scenario.node).await.unwrap();
    assert_equal(&scenario).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql84_long() {
    Box::pin(binary_log(
        ServerKind::Mysql84,
        ServerOptions::source(),
        "RESET BINARY LOGS AND GTIDS",
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql57_without_gtids_long() {
    Box::pin(binary_log(
        ServerKind::Mysql57,
        ServerOptions::source().gtid(false),
        "RESET MASTER",
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_oceanbase() {
    let mut scenario = launch(ServerKind::SeekDb, ServerOptions::source()).await;
    insert(&scenario.source, 1..5).await;
    assert_equal(&scenario).await;
    scenario.source.stop().await.unwrap();
    let disk = DiskSnapshot::take(scenario.source.data_folder());
    scenario.source.restart().await.unwrap();
    // The number of rows does not show this loss.
    sql(&scenario.source, &["UPDATE d.t SET n = 7 WHERE id = 1"]).await;
    assert_equal(&scenario).await;
    restore(&mut scenario, disk).await;
    insert(&scenario.source, 10..20).await;
    stops_and_is_recopied(&mut scenario).await;
}
