//! Tests that no row, table or foreign key slips through a copy, and that no repair deletes the only copy of a row.

use oms_testbed::{Scenario, ServerKind, ServerOptions};

use super::{TABLE, migrate, omsnode, read_only_plan, scenario, spec, until, value};
use crate::usage::stop_advice::sql;

/// `setup` makes the next commit wait for a replica that does not exist.
async fn pending_commit_arrives(s: &Scenario, setup: &[&str]) {
    sql(&s.source, setup).await;
    sql(&s.source, &["SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC, GLOBAL rpl_semi_sync_master_timeout = 6000, GLOBAL rpl_semi_sync_master_enabled = 1"]).await;
    let migrating = async {
        until(&s.source, "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE '%semi-sync ACK%' AND info LIKE 'INSERT%'").await;
        migrate(s, "").await;
    };
    tokio::join!(sql(&s.source, &["INSERT INTO d.t VALUES (3, 3)"]), migrating);
    s.project.wait_caught_up(&s.node).await.unwrap();
    assert_eq!(s.assert_equal("d", &["t"]).await.unwrap(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_is_logged_and_not_yet_visible_arrives() {
    pending_commit_arrives(&scenario().await, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pending_commit_of_mysql_without_gtids_arrives_long() {
    for grant in ["GRANT PROCESS ON *.* TO oms", "GRANT USAGE ON *.* TO oms"] {
        let options = ServerOptions::source().gtid(false);
        let s = Scenario::start_with(
            ServerKind::Mysql80,
            options,
            ServerKind::MariaDb,
            ServerOptions::destination(),
        )
        .await
        .unwrap();
        sql(&s.source, &TABLE).await;
        pending_commit_arrives(
            &s,
            &[
                grant,
                "INSTALL PLUGIN rpl_semi_sync_master SONAME 'semisync_master.so'",
            ],
        )
        .await;
    }
}

/// A changed server id stands in for a proxy that sends the next query to a replica.
async fn foreign_read_stops(source: ServerKind) {
    let s = Scenario::start(source, ServerKind::MariaDb).await.unwrap();
    let rows: Vec<String> = (3..3_000).map(|id| format!("({id}, 0)")).collect();
    sql(&s.source, &TABLE).await;
    sql(
        &s.source,
        &[&format!("INSERT INTO d.t VALUES {}", rows.join(","))],
    )
    .await;
    s.launch(spec(
        "steps: {schema: true, full: true}, full: {chunk_rows: 100, max_rows_per_second: 200}",
    ))
    .await
    .unwrap();
    until(&s.destination, "SELECT COUNT(*) FROM d.t").await;
    sql(&s.source, &["SET GLOBAL server_id = 7"]).await;
    let (code, message) = s.project.wait_failed(&s.node).await.unwrap();
    assert_eq!(code, "OMS-SRC-0043", "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_another_server_than_the_sessions_are_refused() {
    foreign_read_stops(ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_another_mysql_than_the_sessions_are_refused_long() {
    foreign_read_stops(ServerKind::Mysql57).await;
    foreign_read_stops(ServerKind::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_keeps_an_archives_rows() {
    let s = scenario().await;

    s.launch(spec("steps: {schema: true, full: true, incremental: true}, incremental: {dml: {insert: true, update: true}}")).await.unwrap();
    s.project.wait_caught_up(&s.node).await.unwrap();
    sql(&s.source, &["DELETE FROM d.t WHERE id = 1"]).await;
    sql(&s.destination, &["UPDATE d.t SET v = 0 WHERE id = 2"]).await;
    omsnode(&s, "project repair test --table d.t");
    s.project.wait_caught_up(&s.node).await.unwrap();
    assert_eq!(
        value(&s.destination, "SELECT GROUP_CONCAT(v ORDER BY id) FROM d.t").await,
        "1,2"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_named_like_a_tools_is_missed_by_no_verification() {
    let s = scenario().await;
    migrate(&s, "").await;
    sql(&s.source, &["CREATE TABLE d._t_old AS SELECT * FROM d.t"]).await;
    assert!(!s.project.verify(&s.node).await.unwrap().consistent);
    let missing = read_only_plan(&s).await.missing;
    assert!(missing.concat().contains("d._t_old"), "{missing:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_keeps_the_foreign_key_of_another_database() {
    let s = scenario().await;
    migrate(&s, "").await;
    sql(
        &s.destination,
        &[
            "CREATE DATABASE other",
            "CREATE TABLE other.child (t INT, FOREIGN KEY (t) REFERENCES d.t (id))",
        ],
    )
    .await;
    omsnode(&s, "project rebuild test --table d.t");
    s.project.wait_caught_up(&s.node).await.unwrap();
    let mut client = s.destination.client().await.unwrap();
    client
        .query_drop("INSERT INTO other.child VALUES (1)")
        .await
        .unwrap();
    let orphan = client
        .query_drop("INSERT INTO other.child VALUES (9)")
        .await
        .unwrap_err();
    assert_eq!(orphan.server_code(), Some(1452));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_destination_takes_effect_at_once() {
    let s = scenario().await;
    migrate(&s, "").await;
    let account = format!(
        "GRANT ALL ON *.* TO successor IDENTIFIED BY '{}'",
        s.destination.password()
    );
    sql(&s.destination, &[&account]).await;
    omsnode(&s, "datasource update dst --user successor");
    until(
        &s.destination,
        "SELECT COUNT(*) = 0 FROM information_schema.processlist WHERE user = 'oms'",
    )
    .await;
    sql(&s.destination, &["DROP USER oms"]).await;
    sql(&s.source, &["INSERT INTO d.t VALUES (3, 3)"]).await;
    s.project.wait_caught_up(&s.node).await.unwrap();
    assert_eq!(s.assert_equal("d", &["t"]).await.unwrap(), 3);
}
