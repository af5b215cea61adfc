//! Full import and verification read a standby that lags.

use oms_proto::v1::{StepKind, StepState, VerifyProjectRequest, VerifyScope};
use oms_testbed::{Scenario, Server, ServerKind};

use super::replica_set::{ReplicaSet, address, catch_up, load, more, run, until};
use crate::wording::{ERRANT_TRANSACTIONS, NOT_A_REPLICA, SETTING_UNSUPPORTED};

async fn notes(server: &Server) -> String {
    let query = "SELECT COALESCE(GROUP_CONCAT(id, '=', v ORDER BY id), '') FROM side.notes";
    let found = server.client().await.unwrap().query_one(query).await;
    found.unwrap().unwrap_or_default()
}

async fn reads_a_lagging_standby(kind: ServerKind) {
    let set = ReplicaSet::start(kind).await;
    let Scenario {
        project,
        node,
        source,
        destination,
        ..
    } = &set.scenario;
    let standby = &set.replica;
    let table = "CREATE TABLE side.notes (id INT PRIMARY KEY, v INT)";
    run(
        source,
        &[
            "CREATE DATABASE side",
            table,
            "INSERT INTO side.notes VALUES (1, 1), (9, 9)",
        ],
    )
    .await;
    catch_up(standby, source).await;
    set.update(&["--standby-host", &address(standby)]).unwrap();
    // Shows which server is read: no log has it.
    run(
        standby,
        &["SET sql_log_bin = 0", "UPDATE side.notes SET v = 0 WHERE id = 9"],
    )
    .await;

    // A row from before the project is in no change log: only the import can bring it.
    run(standby, &["STOP SLAVE"]).await;
    run(source, &["INSERT INTO side.notes VALUES (2, 2)"]).await;
    let writing = load(source, 1).await;
    set.scenario
        .launch(set.scenario.spec(&["load", "side"]))
        .await
        .unwrap();
    let shows_lag = async || {
        node.client(&["project", "show", "test"])
            .unwrap()
            .contains("OMS-SRC-0031")
    };
    until("the import to wait", shows_lag).await;
    assert_eq!(notes(destination).await, "");
    run(standby, &["CHANGE MASTER TO MASTER_DELAY = 4", "START SLAVE"]).await;
    set.wait_step(StepKind::FullVerifier, StepState::Finished).await;
    assert_eq!(notes(destination).await, "1=1,2=2,9=0");
    // The destination is ahead of the standby all the time, which is no difference.
    let differences = project.differences(node, true).await.unwrap();
    assert!(differences.is_empty(), "{differences:?}");
    assert!(project.get(node).await.unwrap().verification.unwrap().consistent);
    more(&writing, 10).await;
    writing.stop().await.unwrap();
    set.assert_equal_to(source).await;

    // The destination loses a change that the standby does not have yet: the two are equal, and that is not believed.
    run(standby, &["STOP SLAVE", "CHANGE MASTER TO MASTER_DELAY = 0"]).await;
    run(source, &["UPDATE side.notes SET v = 10 WHERE id = 1"]).await;
    project.wait_caught_up(node).await.unwrap();
    run(destination, &["UPDATE side.notes SET v = 1 WHERE id = 1"]).await;
    let request = VerifyProjectRequest {
        project: project.name.clone(),
        scope: VerifyScope::All as i32,
    };
    node.projects()
        .await
        .unwrap()
        .verify_project(request)
        .await
        .unwrap();
    let lacking = match kind {
        ServerKind::MariaDb => "SELECT @@gtid_binlog_pos",
        _ => "SELECT SUBSTRING_INDEX(@@global.gtid_executed, '-', -1)",
    };
    let lacking = source
        .client()
        .await
        .unwrap()
        .query_one(lacking)
        .await
        .unwrap()
        .unwrap();
    set.wait_logged("full-verification", &format!("{lacking} yet"))
        .await;
    run(standby, &["START SLAVE"]).await;
    let is_second = |p: &oms_proto::v1::Project| p.verification.is_some_and(|v| v.run == 2);
    let found = project
        .wait(node, "the second verification", is_second)
        .await
        .unwrap();
    assert_eq!(found.verification.unwrap().mismatched, 1);

    // Equal to the standby is not enough for a switchover.
    run(destination, &["UPDATE side.notes SET v = 10 WHERE id = 1"]).await;
    assert!(project.verify(node).await.unwrap().consistent);
    let start = "project switchover start test --set-read-only --without-way-back test --watch --timeout 2m";
    node.client(&start.split(' ').collect::<Vec<_>>()).unwrap_err();
    let switchover = project.get(node).await.unwrap().switchovers.pop().unwrap();
    let error = switchover.steps.into_iter().find_map(|step| step.error).unwrap();
    assert_eq!(error.code, "OMS-SWITCH-0003", "{}", error.message);
}

#[tokio::test]
async fn mariadb_reads_a_lagging_standby_long() {
    Box::pin(reads_a_lagging_standby(ServerKind::MariaDb)).await;
}

#[tokio::test]
async fn mysql84_reads_a_lagging_standby_long() {
    Box::pin(reads_a_lagging_standby(ServerKind::Mysql84)).await;
}

async fn refuses_a_standby_with_other_rows(kind: ServerKind) {
    let set = ReplicaSet::start(kind).await;
    let standby = &set.replica;
    let refused = |address: &str, code: &str, words: &str| {
        let refusal = set.update(&["--standby-host", address]).unwrap_err();
        assert!(refusal.contains(code) && refusal.contains(words), "{refusal}");
    };
    refused("db:port", "OMS-API-0001", "standby_host");
    let filters = match kind {
        ServerKind::MariaDb => [
            "SET GLOBAL replicate_ignore_db = 'load'",
            "SET GLOBAL replicate_ignore_db = ''",
        ],
        _ => [
            "CHANGE REPLICATION FILTER REPLICATE_IGNORE_DB = (`load`)",
            "CHANGE REPLICATION FILTER REPLICATE_IGNORE_DB = ()",
        ],
    };
    run(standby, &["STOP SLAVE", filters[0]]).await;
    refused(&address(standby), "OMS-SRC-0032", "Replicate_Ignore_DB = load");
    run(standby, &[filters[1]]).await;
    set.update(&["--standby-host", &address(standby)]).unwrap();

    run(standby, &["DELETE FROM `load`.load_nokey LIMIT 1"]).await;
    let Scenario { project, node, .. } = &set.scenario;
    set.scenario.launch(set.scenario.spec(&["load"])).await.unwrap();
    let (_, message) = project.wait_failed(node).await.unwrap();
    assert!(
        message.contains("DB_MASTER_SLAVE") && message.contains(ERRANT_TRANSACTIONS),
        "{message}"
    );
    run(standby, &["RESET SLAVE ALL"]).await;
    refused(&address(standby), "OMS-SRC-0032", NOT_A_REPLICA);

    let other = "datasource test --kind postgres --host 127.0.0.1:1 --database d --standby-host 127.0.0.1:2 --no-password";
    let refusal = node
        .client(&other.split(' ').collect::<Vec<_>>())
        .unwrap_err()
        .to_string();
    assert!(refusal.contains(SETTING_UNSUPPORTED), "{refusal}");
}

#[tokio::test]
async fn mariadb_refuses_a_standby_with_other_rows() {
    Box::pin(refuses_a_standby_with_other_rows(ServerKind::MariaDb)).await;
}

#[tokio::test]
async fn mysql84_refuses_a_standby_with_other_rows_long() {
    Box::pin(refuses_a_standby_with_other_rows(ServerKind::Mysql84)).await;
}
