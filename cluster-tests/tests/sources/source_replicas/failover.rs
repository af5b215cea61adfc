//! Tests projects whose source primary is replaced by a replica.

use oms_proto::v1::{
    FullOptions, PrecheckStatus, StartSwitchoverRequest, StepKind, StepState, SwitchStepKind, SwitchStepState,
};
use oms_testbed::{Scenario, Server, ServerKind, ServerOptions};

use super::replica_set::{
    ReplicaSet, address, catch_up, load, more, promote, replicate, run, until, use_shared_account,
};
use crate::{
    switchover,
    wording::{ADDRESSES_CHANGED, NO_GTIDS},
};

async fn wait_followed(set: &ReplicaSet, primary: &Server) {
    let port = u32::from(primary.port());
    until("the new address", async || set.connection().await.port == port).await;
}

async fn follows_the_primary(kind: ServerKind) {
    let mut set = ReplicaSet::start(kind).await;
    set.update(&["--failover-hosts", &address(&set.replica)]).unwrap();
    let writing = load(&set.scenario.source, 1).await;
    let mut spec = set.scenario.spec(&["load"]);
    spec.full = Some(FullOptions {
        chunk_rows: 100,
        max_rows_per_second: 600,
        ..Default::default()
    });
    set.scenario.launch(spec).await.unwrap();

    // A planned change in the middle of full import.
    set.wait_step(StepKind::FullTransfer, StepState::Running).await;
    more(&writing, 300).await;
    writing.stop().await.unwrap();
    run(&set.scenario.source, &["SET GLOBAL read_only = ON"]).await;
    catch_up(&set.replica, &set.scenario.source).await;
    promote(&set.replica).await;
    let writing = load(&set.replica, 2).await;
    wait_followed(&set, &set.replica).await;
    set.wait_logged("full-import", ADDRESSES_CHANGED).await;
    assert_eq!(
        set.connection().await.failover_hosts,
        address(&set.scenario.source)
    );
    replicate(&set.scenario.source, &set.replica).await;
    set.wait_step(StepKind::FullVerifier, StepState::Finished).await;
    let Scenario { project, node, .. } = &set.scenario;
    assert!(project.get(node).await.unwrap().verification.unwrap().consistent);
    let items = project.precheck_items(node).await.unwrap();
    let item = items.iter().find(|item| item.key == "DB_MASTER_SLAVE").unwrap();
    assert_eq!(item.status(), PrecheckStatus::Passed, "{item:?}");

    // The primary dies with transactions that only its replica has.
    set.scenario.node.kill().unwrap();
    more(&writing, 200).await;
    writing.stop().await.unwrap();
    catch_up(&set.scenario.source, &set.replica).await;
    set.replica.kill().unwrap();
    set.scenario.node.restart().await.unwrap();
    set.wait_logged("store", "OMS-SRC-0001").await;
    assert_eq!(set.connection().await.port, u32::from(set.replica.port()));
    promote(&set.scenario.source).await;
    let writing = load(&set.scenario.source, 3).await;
    wait_followed(&set, &set.scenario.source).await;
    let Scenario {
        project,
        node,
        source,
        ..
    } = &set.scenario;
    assert!(project.verify(node).await.unwrap().consistent);
    writing.stop().await.unwrap();
    set.assert_equal_to(source).await;

    // The former primary comes back writable.
    set.replica.restart().await.unwrap();
    let (code, message) = project.wait_failed(node).await.unwrap();
    assert_eq!(code, "OMS-SRC-0030", "{message}");
    assert!(message.contains(&address(&set.replica)), "{message}");
    run(&set.replica, &["SET GLOBAL read_only = ON"]).await;
    project.resume(node).await.unwrap().unwrap();
    run(source, &["DELETE FROM `load`.load_nokey LIMIT 3"]).await;
    set.assert_equal_to(source).await;

    // The source of a switchover is read-only, and stays the primary.
    let start = "project switchover start test --set-read-only --without-way-back test --watch --timeout 2m";
    node.client(&start.split(' ').collect::<Vec<_>>()).unwrap();
    assert_eq!(set.connection().await.port, u32::from(source.port()));
}

#[tokio::test]
async fn mariadb_follows_the_primary() {
    Box::pin(follows_the_primary(ServerKind::MariaDb)).await;
}

#[tokio::test]
async fn mysql84_follows_the_primary_long() {
    Box::pin(follows_the_primary(ServerKind::Mysql84)).await;
}

#[tokio::test]
async fn mysql57_follows_the_primary_long() {
    Box::pin(follows_the_primary(ServerKind::Mysql57)).await;
}

async fn goes_on_only_where_nothing_is_lost(kind: ServerKind) {
    let mut set = ReplicaSet::start(kind).await;
    let late = Server::start(kind, ServerOptions::source()).await.unwrap();
    replicate(&late, &set.scenario.source).await;
    set.scenario.launch(set.scenario.spec(&["load"])).await.unwrap();
    set.wait_step(StepKind::FullVerifier, StepState::Finished).await;
    let writing = load(&set.scenario.source, 1).await;
    more(&writing, 50).await;
    promote(&late).await;
    more(&writing, 50).await;
    writing.stop().await.unwrap();
    set.assert_equal_to(&set.scenario.source).await;
    catch_up(&set.replica, &set.scenario.source).await;
    let refusal = set.update(&["--failover-hosts", &address(&late)]).unwrap_err();
    assert!(refusal.contains("OMS-SRC-0030"), "{refusal}");
    set.scenario.source.kill().unwrap();

    // The late replica has gone further than the lost primary ever came, by another way.
    let writing = load(&late, 2).await;
    more(&writing, 150).await;
    writing.stop().await.unwrap();
    set.update(&["--host", &address(&late)]).unwrap();
    let Scenario { project, node, .. } = &set.scenario;
    let (code, message) = project.wait_failed(node).await.unwrap();
    assert_eq!(code, "OMS-SRC-0014", "{message}");

    promote(&set.replica).await;
    let writing = load(&set.replica, 3).await;
    more(&writing, 50).await;
    set.update(&["--host", &address(&set.replica)]).unwrap();
    project.resume(node).await.unwrap().unwrap();
    more(&writing, 100).await;
    writing.stop().await.unwrap();
    set.assert_equal_to(&set.replica).await;
}

#[tokio::test]
async fn mariadb_goes_on_only_where_nothing_is_lost() {
    Box::pin(goes_on_only_where_nothing_is_lost(ServerKind::MariaDb)).await;
}

#[tokio::test]
async fn mysql84_goes_on_only_where_nothing_is_lost_long() {
    Box::pin(goes_on_only_where_nothing_is_lost(ServerKind::Mysql84)).await;
}

/// The change log is captured again from an older position than the destination has, at a server that lacks what lies between.
#[tokio::test]
async fn mariadb_stops_when_the_change_log_is_lost_with_the_primary() {
    let mut set = ReplicaSet::start(ServerKind::MariaDb).await;
    set.scenario.launch(set.scenario.spec(&["load"])).await.unwrap();
    set.wait_step(StepKind::FullVerifier, StepState::Finished).await;
    promote(&set.replica).await;
    let insert = |id| format!("INSERT INTO `load`.load_nokey SELECT * FROM `load`.load_nokey LIMIT {id}");
    run(&set.scenario.source, &[&insert(1), &insert(2)]).await;
    set.assert_equal_to(&set.scenario.source).await;
    set.scenario.node.kill().unwrap();
    set.scenario.source.kill().unwrap();
    std::fs::remove_dir_all(set.scenario.node.data().join("store")).unwrap();
    run(&set.replica, &[&insert(3), &insert(4), &insert(5)]).await;
    set.scenario.node.restart().await.unwrap();
    set.update(&["--host", &address(&set.replica)]).unwrap();
    let Scenario { project, node, .. } = &set.scenario;
    let (code, message) = project.wait_failed(node).await.unwrap();
    // Which of them depends on how much the metadata and the checkpoint had noted.
    assert!(
        ["OMS-SRC-0014", "OMS-STORE-0005", "OMS-APPLY-0009"].contains(&code.as_str()),
        "{code} {message}"
    );
}

#[tokio::test]
async fn mysql57_without_gtids_has_no_other_server_long() {
    let (kind, options) = (ServerKind::Mysql57, || ServerOptions::source().gtid(false));
    let scenario = Scenario::start_with(kind, options(), ServerKind::MariaDb, ServerOptions::destination());
    let scenario = Box::pin(scenario).await.unwrap();
    let replica = Server::start(kind, options()).await.unwrap();
    let primary = &scenario.source;
    let follow = format!(
        "CHANGE MASTER TO MASTER_HOST = '{}', MASTER_PORT = {}, MASTER_USER = 'root', MASTER_PASSWORD = '{}'",
        primary.host(),
        primary.port(),
        primary.password()
    );
    run(&replica, &["SET GLOBAL read_only = ON", &follow, "START SLAVE"]).await;
    use_shared_account(&scenario).await;
    run(
        primary,
        &["CREATE DATABASE d", "CREATE TABLE d.t (id INT PRIMARY KEY)"],
    )
    .await;
    let is_there = async || {
        replica
            .client()
            .await
            .unwrap()
            .query_drop("SELECT * FROM d.t")
            .await
            .is_ok()
    };
    until("the replica", is_there).await;
    let set = ReplicaSet { scenario, replica };
    let refusal = set
        .update(&["--standby-host", &address(&set.replica)])
        .unwrap_err();
    assert!(
        refusal.contains("OMS-SRC-0032") && refusal.contains("GTIDs"),
        "{refusal}"
    );

    set.update(&["--failover-hosts", &address(&set.replica)]).unwrap();
    let Scenario {
        project,
        node,
        source,
        ..
    } = &set.scenario;
    set.scenario.launch(set.scenario.spec(&["d"])).await.unwrap();
    let (_, message) = project.wait_failed(node).await.unwrap();
    assert!(
        message.contains("DB_MASTER_SLAVE") && message.contains("gtid_mode"),
        "{message}"
    );
    set.update(&["--failover-hosts", ""]).unwrap();
    project.resume(node).await.unwrap().unwrap();
    set.wait_step(StepKind::FullVerifier, StepState::Finished).await;

    run(source, &["SET GLOBAL read_only = ON"]).await;
    promote(&set.replica).await;
    set.update(&["--host", &address(&set.replica)]).unwrap();
    let (code, message) = project.wait_failed(node).await.unwrap();
    assert_eq!(code, "OMS-SRC-0014", "{message}");
    assert!(message.contains(NO_GTIDS), "{message}");
}

/// A prepared switchover has verified only the rows of the former primary.
#[tokio::test]
async fn a_prepared_switchover_compares_all_rows_of_a_promoted_replica() {
    let (kind, logged) = (ServerKind::MariaDb, || ServerOptions::source().gtid(true));
    let scenario = Scenario::start_with(kind, logged(), kind, logged())
        .await
        .unwrap();
    let replica = Server::start(kind, ServerOptions::source()).await.unwrap();
    use_shared_account(&scenario).await;
    run(&scenario.destination, &["GRANT ALL ON *.* TO 'oms'@'%'"]).await;
    let table = [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY, v INT)",
        "INSERT INTO d.t VALUES (1, 1)",
    ];
    run(&scenario.source, &table).await;
    replicate(&replica, &scenario.source).await;
    catch_up(&replica, &scenario.source).await;
    run(&replica, &["SET sql_log_bin = 0", "UPDATE d.t SET v = 2"]).await;
    let set = ReplicaSet { scenario, replica };
    set.update(&["--failover-hosts", &address(&set.replica)]).unwrap();
    let scenario = &set.scenario;
    scenario.launch(scenario.spec(&["d"])).await.unwrap();
    set.wait_step(StepKind::FullVerifier, StepState::Finished).await;
    let request = StartSwitchoverRequest {
        without_way_back: "not needed".to_owned(),
        ..Default::default()
    };
    switchover::start(&scenario.node, request).await.unwrap();
    let waits = switchover::wait_at(
        scenario,
        SwitchStepKind::WritesStopped,
        SwitchStepState::NeedsUser,
    )
    .await;
    assert_eq!(
        switchover::last(&waits).unwrap().change_verification,
        Some(Default::default())
    );

    run(&scenario.source, &["SET GLOBAL read_only = ON"]).await;
    promote(&set.replica).await;
    wait_followed(&set, &set.replica).await;
    switchover::decide(&scenario.node, switchover::confirmation())
        .await
        .unwrap();
    let failed = switchover::wait_at(scenario, SwitchStepKind::Verified, SwitchStepState::Failed).await;
    assert_eq!(
        switchover::present(&failed).unwrap().error.as_ref().unwrap().code,
        "OMS-SWITCH-0003"
    );
}
