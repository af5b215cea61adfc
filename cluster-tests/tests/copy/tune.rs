//! Tests changing a running project's limits.

use std::time::{Duration, Instant};

use oms_proto::v1::{
    Component, Concurrency, FullOptions, FullTuning, SetProjectRequest, Setting, StepKind, StepState, Steps,
    TuneProjectRequest,
};
use oms_testbed::{LOAD_TABLES, Load, LoadOptions, Scenario, Server, ServerKind, ServerOptions};

use crate::wording::{IMPORT_ENDED, LAG_UNREADABLE, NO_REPLICAS, REPLICA_LAGS};

async fn import(scenario: &Scenario) -> Option<Component> {
    let request = oms_proto::v1::ListComponentsRequest::default();
    let list = scenario
        .node
        .components()
        .await
        .unwrap()
        .list_components(request)
        .await;
    let list = list.unwrap().into_inner().components;
    list.into_iter().find(|c| c.kind == "full-import")
}

#[tokio::test(flavor = "multi_thread")]
async fn full_import_goes_on_with_a_new_limit_without_a_restart() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    Load::prepare(&scenario.source, &LoadOptions::default(), 4_000)
        .await
        .unwrap();
    let mut spec = scenario.spec(&["load"]);
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        ..Default::default()
    });
    // At this rate it would take hours.
    spec.full = Some(FullOptions {
        max_rows_per_second: 1,
        workers: 1,
        ..Default::default()
    });
    scenario.launch(spec).await.unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    project
        .wait_step(node, StepKind::FullTransfer, &[StepState::Running])
        .await
        .unwrap();
    let epoch = || async { import(&scenario).await.map(|c| c.epoch) };
    let before = epoch().await.unwrap();
    let tuned = node
        .projects()
        .await
        .unwrap()
        .tune_project(TuneProjectRequest {
            project: project.name.clone(),
            full: Some(FullTuning {
                max_rows_per_second: Some(0),
                concurrency: Some(Concurrency::Auto as i32),
                ..Default::default()
            }),
        })
        .await
        .unwrap()
        .into_inner();
    let full = tuned.spec.unwrap().full.unwrap();
    assert_eq!((full.max_rows_per_second, full.workers), (0, 0));
    assert_eq!(full.concurrency(), Concurrency::Auto);
    let begun = Instant::now();
    project
        .wait_step(node, StepKind::FullTransfer, &[StepState::Finished])
        .await
        .unwrap();
    assert!(
        begun.elapsed() < Duration::from_secs(120),
        "{:?}",
        begun.elapsed()
    );
    assert_eq!(epoch().await.unwrap(), before);
    scenario.assert_equal("load", &LOAD_TABLES).await.unwrap();
    // Nothing is left to tune.
    let late = TuneProjectRequest {
        project: project.name.clone(),
        full: Some(FullTuning {
            workers: Some(2),
            ..Default::default()
        }),
    };
    let mut projects = node.projects().await.unwrap();
    let refused = projects.tune_project(late).await.unwrap_err();
    assert_eq!(oms_proto::error_of(&refused).code, "OMS-API-0004", "{refused}");
    assert!(refused.message().contains(IMPORT_ENDED), "{refused}");
}

/// Waits until the import reports this reason. No row may have come.
async fn held_back(scenario: &Scenario, reason: &str) {
    let begun = Instant::now();
    loop {
        let progress = import(scenario)
            .await
            .and_then(|c| c.progress)
            .unwrap_or_default();
        if progress.detail.contains(reason) {
            break;
        }
        assert!(
            begun.elapsed() < Duration::from_secs(90),
            "{reason}: {progress:?}"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let mut client = scenario.destination.client().await.unwrap();
    let rows = client
        .query_strings("SELECT a FROM d.keyed UNION SELECT a FROM d.keyless")
        .await
        .unwrap();
    assert!(rows.is_empty(), "{reason}: {rows:?}");
}

/// A destination with a log, and a source with a row in a table of each kind.
async fn two_tables(destination: ServerKind) -> Scenario {
    let options = ServerOptions::destination().binlog(true);
    let scenario = Scenario::start_with(ServerKind::MariaDb, ServerOptions::source(), destination, options)
        .await
        .unwrap();
    let statements = [
        "CREATE DATABASE d",
        "CREATE TABLE d.keyed (a INT PRIMARY KEY) SELECT 1 AS a",
        "CREATE TABLE d.keyless (a INT) SELECT 2 AS a",
    ];
    scenario
        .source
        .client()
        .await
        .unwrap()
        .run_all(&statements)
        .await
        .unwrap();
    scenario
}

async fn launch_with_bound(scenario: &Scenario) {
    let mut spec = scenario.spec(&["d"]);
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        ..Default::default()
    });
    spec.full = Some(FullOptions {
        max_replica_lag_seconds: 60,
        ..Default::default()
    });
    scenario.launch(spec).await.unwrap();
}

async fn ends_with_all_rows(scenario: &Scenario) {
    let (project, node) = (&scenario.project, &scenario.node);
    project
        .wait_step(node, StepKind::FullTransfer, &[StepState::Finished])
        .await
        .unwrap();
    assert_eq!(
        scenario.assert_equal("d", &["keyed", "keyless"]).await.unwrap(),
        2
    );
}

/// `source` and `slave` are the server's words for the two.
async fn waits_for_a_replica(kind: ServerKind, source: &str, slave: &str, more: &str) {
    let scenario = two_tables(kind).await;
    let primary = &scenario.destination;
    let (host, port, password) = (primary.host(), primary.port(), primary.password());
    let mut writer = primary.client().await.unwrap();
    writer.query_drop("FLUSH BINARY LOGS").await.unwrap();
    let file = writer
        .query_strings("SHOW BINARY LOGS")
        .await
        .unwrap()
        .pop()
        .unwrap()
        .remove(0);
    let replica = Server::start(kind, ServerOptions::destination().set("report_host", host))
        .await
        .unwrap();
    let mut client = replica.client().await.unwrap();
    let s = source.rsplit(' ').next().unwrap();
    let account = format!(
        "ALTER USER '{}'@'%' IDENTIFIED BY '{password}'",
        primary.oms_user()
    );
    let follow = format!(
        "CHANGE {source} TO {s}_HOST='{host}', {s}_PORT={port}, {s}_USER='root', {s}_PASSWORD='{password}', \
         {s}_LOG_FILE='{file}', {s}_LOG_POS=4{more}"
    );
    let table = ["CREATE DATABASE late", "CREATE TABLE late.t (a INT PRIMARY KEY)"];
    client.run_all(&table).await.unwrap();
    writer.query_drop("SET sql_log_bin = 0").await.unwrap();
    writer.run_all(&table).await.unwrap();
    // A change of an hour ago, which the replica cannot apply while its table is locked.
    let late = [
        "SET sql_log_bin = 1",
        "SET timestamp = UNIX_TIMESTAMP() - 3600",
        "INSERT INTO late.t VALUES (1)",
    ];
    writer.run_all(&late).await.unwrap();
    let mut lock = replica.client().await.unwrap();
    lock.query_drop("LOCK TABLES late.t WRITE").await.unwrap();
    client
        .run_all(&[follow.as_str(), &format!("START {slave}")])
        .await
        .unwrap();

    launch_with_bound(&scenario).await;
    held_back(&scenario, LAG_UNREADABLE).await;
    client.query_drop(&account).await.unwrap();
    held_back(
        &scenario,
        &format!("replica {host}:{} {REPLICA_LAGS} 3", replica.port()),
    )
    .await;
    lock.query_drop("UNLOCK TABLES").await.unwrap();
    ends_with_all_rows(&scenario).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_import_waits_for_a_replica_of_mariadb() {
    waits_for_a_replica(ServerKind::MariaDb, "MASTER", "SLAVE", "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_import_waits_for_a_replica_of_mysql_long() {
    waits_for_a_replica(
        ServerKind::Mysql97,
        "REPLICATION SOURCE",
        "REPLICA",
        ", GET_SOURCE_PUBLIC_KEY=1",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_replica_full_import_waits_until_the_bound_is_lifted() {
    let scenario = two_tables(ServerKind::MariaDb).await;
    launch_with_bound(&scenario).await;
    held_back(&scenario, NO_REPLICAS).await;
    let lift = SetProjectRequest {
        project: scenario.project.name.clone(),
        settings: vec![Setting {
            key: "full.max_replica_lag_seconds".into(),
            value: "0".into(),
        }],
        ..Default::default()
    };
    scenario
        .node
        .projects()
        .await
        .unwrap()
        .set_project(lift)
        .await
        .unwrap();
    ends_with_all_rows(&scenario).await;
}
