//! Tests that a silent connection ends within a minute at both ends, and that slow work is not taken for one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use oms_proto::v1::{FullOptions, StepKind, StepState, UpdateDataSourceRequest};
use oms_testbed::{FaultProxy, Scenario, ServerKind, StatementFault, WireProtocol};

use crate::usage::stop_advice::sql;

const MINUTE: Duration = Duration::from_secs(60);

async fn scenario(destination: ServerKind, table: &str) -> Scenario {
    let s = Scenario::start(ServerKind::MariaDb, destination).await.unwrap();
    sql(&s.source, &["CREATE DATABASE d", "USE d", table]).await;
    s
}

async fn verified(s: &Scenario) {
    let finished = s
        .project
        .wait_step(&s.node, StepKind::FullVerifier, &[StepState::Finished]);
    finished.await.unwrap();
}

/// Migrates with a proxy before the destination.
async fn migrate_through_proxy(
    s: &Scenario,
    choose: impl Fn(&str) -> Option<StatementFault> + Send + Sync + 'static,
) -> FaultProxy {
    let proxy = FaultProxy::to(s.destination.port(), WireProtocol::Mysql, choose)
        .await
        .unwrap();
    let through_proxy = UpdateDataSourceRequest {
        name: "dst".to_owned(),
        port: Some(proxy.port.into()),
        ..Default::default()
    };
    s.node
        .data_sources()
        .await
        .unwrap()
        .update_data_source(through_proxy)
        .await
        .unwrap();

    s.launch(s.spec(&["d"])).await.unwrap();
    verified(s).await;
    proxy
}

async fn the_server_frees_the_locks_of_a_silent_writer(destination: ServerKind) {
    let mut s = scenario(
        destination,
        "CREATE TABLE t (id INT PRIMARY KEY, v TEXT) SELECT seq id, '' v FROM seq_1_to_20000",
    )
    .await;
    // The transaction takes several requests, and the first is hit.
    let choose = |sql: &str| sql.contains("locked").then_some(StatementFault::Silence);
    let _proxy = migrate_through_proxy(&s, choose).await;

    let mut application = s.destination.client().await.unwrap();
    let lock = "SELECT id FROM d.t FOR UPDATE NOWAIT";
    sql(
        &s.source,
        &["UPDATE d.t SET v = CONCAT(id, REPEAT('locked', 100))"],
    )
    .await;
    let begun = Instant::now();
    while application.query_drop(lock).await.is_ok() {
        assert!(begun.elapsed() < MINUTE, "the row was never locked");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }

    s.node.kill().unwrap();
    let begun = Instant::now();
    while application.query_drop(lock).await.is_err() {
        assert!(begun.elapsed() < MINUTE, "the row is still locked");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_frees_the_locks_of_a_silent_writer() {
    Box::pin(the_server_frees_the_locks_of_a_silent_writer(ServerKind::MariaDb)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_and_seekdb_free_the_locks_of_a_silent_writer_long() {
    for kind in [ServerKind::Mysql84, ServerKind::SeekDb] {
        Box::pin(the_server_frees_the_locks_of_a_silent_writer(kind)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_arrives_within_a_minute_of_a_silent_write() {
    let s = scenario(ServerKind::MariaDb, "CREATE TABLE t (id INT PRIMARY KEY, v TEXT)").await;
    let is_due = AtomicBool::new(true);
    let choose = move |sql: &str| {
        (sql.contains("unanswered") && is_due.swap(false, Ordering::Relaxed))
            .then_some(StatementFault::Silence)
    };
    let _proxy = migrate_through_proxy(&s, choose).await;

    sql(&s.source, &["INSERT INTO d.t VALUES (1, 'unanswered')"]).await;
    let begun = Instant::now();
    s.project.wait_caught_up_within(&s.node, MINUTE).await.unwrap();
    assert!(begun.elapsed() > Duration::from_secs(10), "the write was not hit");
    assert_eq!(s.assert_equal("d", &["t"]).await.unwrap(), 1);
}

/// Every attempt would be given up in the same way.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_sent_once_while_a_trigger_hides_its_session() {
    let table = "CREATE TABLE t (id INT PRIMARY KEY)";
    let s = scenario(ServerKind::MariaDb, table).await;
    let writes = Arc::new(AtomicUsize::new(0));
    let counted = writes.clone();
    let count = move |sql: &str| {
        counted.fetch_add(sql.contains("(1234567)").into(), Ordering::Relaxed);
        None
    };
    let _proxy = migrate_through_proxy(&s, count).await;

    let hiding = [
        "CREATE TRIGGER d.audit BEFORE INSERT ON d.t FOR EACH ROW SET @slow = SLEEP(22)",
        "GRANT PROCESS ON *.* TO oms",
        "REVOKE PROCESS ON *.* FROM oms",
    ];
    sql(&s.destination, &hiding).await;
    sql(&s.source, &["INSERT INTO d.t VALUES (1234567)"]).await;

    s.project.wait_caught_up_within(&s.node, MINUTE).await.unwrap();
    assert_eq!(s.assert_equal("d", &["t"]).await.unwrap(), 1);
    assert_eq!(writes.load(Ordering::Relaxed), 1);
}

/// The server ends the session while the answer is on its way.
#[tokio::test(flavor = "multi_thread")]
async fn a_table_whose_rows_always_trickle_in_is_verified_long() {
    let table = "CREATE TABLE t (n INT, trickling TEXT) SELECT 1 n, 'x' trickling";
    let s = scenario(ServerKind::MariaDb, table).await;
    let choose = |sql: &str| {
        (sql.starts_with("execute SELECT") && sql.contains("trickling")).then_some(StatementFault::SlowAnswer)
    };

    let _proxy = migrate_through_proxy(&s, choose).await;
    assert!(
        s.project
            .get(&s.node)
            .await
            .unwrap()
            .verification
            .unwrap()
            .consistent
    );
}

/// The table is larger than the sockets' buffers, and is read too slowly for the server's timeout.
#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_copy_without_a_key_ends_long() {
    let table = "CREATE TABLE t (n INT, v TEXT) SELECT seq n, REPEAT('x', 1000) v FROM seq_1_to_16000";
    let s = scenario(ServerKind::MariaDb, table).await;
    let mut spec = s.spec(&["d"]);
    spec.full = Some(FullOptions {
        max_rows_per_second: 100,
        ..Default::default()
    });
    s.launch(spec).await.unwrap();

    verified(&s).await;
    assert_eq!(s.assert_equal("d", &["t"]).await.unwrap(), 16_000);
}
