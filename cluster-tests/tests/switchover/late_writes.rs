//! Tests a switchover with transactions that are open when writes stop, and with later writes at the old database.

use oms_proto::v1::{ProjectState, StartSwitchoverRequest, Switchover};
use oms_testbed::{Client, ProjectClient, Scenario, ServerKind, ServerOptions, StatementCounter};

use crate::{
    ddl::table_states::{until, value},
    usage::stop_advice::{ends, launch, sql},
};

const BACK: &str = "p (reverse)";
const ALERT: &str = "oms_old_database_written";

fn project(name: &str) -> ProjectClient {
    ProjectClient {
        name: name.to_owned(),
    }
}

fn switch(s: &Scenario, verb: &str, name: &str, options: &[&str]) -> String {
    s.node
        .client(&[&["project", "switchover", verb, name], options].concat())
        .unwrap()
}

async fn last(s: &Scenario, name: &str) -> Switchover {
    project(name)
        .get(&s.node)
        .await
        .unwrap()
        .switchovers
        .pop()
        .unwrap()
}

/// Confirms the stop of writes beside an open transaction, which commits once the switchover has named its session.
async fn confirm_beside(s: &Scenario, name: &str, mut job: Client, update: &str) {
    job.run_all(&["BEGIN", update]).await.unwrap();
    let session = job.query_one("SELECT CONNECTION_ID()").await.unwrap().unwrap();
    switch(s, "confirm", name, &["writes-stopped"]);
    until("the session's name", async || {
        let switchover = last(s, name).await;
        assert_eq!(switchover.stop_position, "", "{switchover:#?}");
        switchover
            .steps
            .iter()
            .any(|step| step.summary.split(' ').any(|word| word == session))
    })
    .await;
    job.query_drop("COMMIT").await.unwrap();
    let said = switch(s, "show", name, &["--watch", "--timeout", "2m"]);
    let state = project(name).get(&s.node).await.unwrap().state();
    assert_eq!(state, ProjectState::Finished, "{said}");
    s.assert_equal("d", &["t", "u"]).await.unwrap();
    let stop = last(s, name).await.positions.unwrap().stop;
    let shown = switch(s, "show", name, &[]);
    assert!(!stop.is_empty() && shown.contains(&stop), "{stop}: {shown}");
    assert!(!said.contains("{\"") && !shown.contains("{\""), "{said}{shown}");
}

/// Puts a counter of statements before the destination, which no project uses yet.
async fn count_at_destination(s: &Scenario) -> StatementCounter {
    let requests = StatementCounter::to(s.destination.port()).await.unwrap();
    ends(0, s, "datasource delete dst --yes");
    s.node
        .register_at("dst", &s.destination, requests.port, s.destination.password())
        .await
        .unwrap();
    requests
}

/// The queries since the last call that have searched a table of OceanBase for changes, or counted its rows.
fn scans(requests: &StatementCounter) -> usize {
    let sent = requests.take_text();
    let marks = ["n.ora_rowscn", "FULL(n) */ COUNT("];
    marks.iter().map(|mark| sent.matches(mark).count()).sum()
}

/// Waits until the watch has found a write, and gives the written tables.
async fn written(s: &Scenario, name: &str, count: usize) -> Vec<String> {
    let mut tables = Vec::new();
    until("the written tables", async || {
        let watch = last(s, name).await.source_watch.unwrap();
        assert!(watch.gap.is_none(), "{watch:#?}");
        tables = watch.written.into_iter().map(|written| written.table).collect();
        tables.len() >= count
    })
    .await;
    tables
}

#[tokio::test(flavor = "multi_thread")]
async fn open_transactions_at_oceanbase_are_unknown_without_process_long() {
    let s = Scenario::start(ServerKind::SeekDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let setup = [
        "REVOKE PROCESS ON *.* FROM 'oms'@'%'",
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY)",
    ];
    sql(&s.source, &["GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'"]).await;
    sql(&s.source, &setup).await;
    sql(&s.destination, &["GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'"]).await;
    launch(&s, "databases: [d]");

    let said = switch(&s, "start", "p", &["--no-reverse", "no log", "--watch"]);
    assert!(said.contains("GRANT PROCESS"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_one_way_switchover_scans_no_quiet_oceanbase_in_the_write_stop_long() {
    let s = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    let grant = "GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'";
    let setup = [
        grant,
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY) PARTITION BY HASH (id) PARTITIONS 4",
        "INSERT INTO d.t VALUES (1), (2), (3), (4)",
    ];
    sql(&s.source, &setup).await;
    sql(&s.destination, &[grant]).await;
    let requests = count_at_destination(&s).await;
    launch(&s, "databases: [d]");

    switch(&s, "start", "p", &["--no-reverse", "test", "--watch"]);
    assert_ne!(scans(&requests), 0, "the log is tested beforehand");

    switch(&s, "confirm", "p", &["writes-stopped"]);
    ends(0, &s, "project watch p --until finished --timeout 2m");
    assert_eq!(scans(&requests), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_at_mariadb_or_oceanbase_is_left_behind_in_silence_long() {
    let mut s = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    let grant = "GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'";
    let setup = [
        grant,
        "REVOKE PROCESS ON *.* FROM 'oms'@'%'",
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY, v INT)",
        "CREATE TABLE d.u (id INT PRIMARY KEY, v INT)",
        "INSERT INTO d.t VALUES (1, 0), (2, 0)",
        "CREATE DATABASE other",
        "CREATE TABLE other.t (id INT PRIMARY KEY)",
    ];
    sql(&s.source, &setup).await;
    sql(&s.destination, &[grant]).await;
    let requests = count_at_destination(&s).await;
    launch(&s, "databases: [d]");
    let said = switch(&s, "start", "p", &["--watch"]);
    assert!(said.contains("GRANT PROCESS"), "{said}");
    sql(&s.source, &[grant]).await;

    // This one never ends.
    let mut other = s.source.client().await.unwrap();
    other
        .run_all(&["USE other", "BEGIN", "INSERT INTO t VALUES (1)"])
        .await
        .unwrap();
    let job = s.source.client().await.unwrap();
    assert_ne!(
        scans(&requests),
        0,
        "the quiet destination's log is tested beforehand"
    );
    confirm_beside(&s, "p", job, "UPDATE d.t SET v = 1").await;
    assert_eq!(
        scans(&requests),
        0,
        "in the write stop, with the reverse project's start"
    );

    // The reverse project's own writes and DDL raise nothing.
    let own = [
        "INSERT INTO d.u VALUES (1, 0)",
        "ALTER TABLE d.u ADD w INT",
        "UPDATE d.u SET w = 1",
    ];
    sql(&s.destination, &own).await;
    project(BACK).wait_caught_up(&s.node).await.unwrap();
    sql(&s.source, &["UPDATE d.t SET v = 9"]).await;
    assert_eq!(written(&s, "p", 1).await, ["`d`.`t`"]);
    until("the alert", async || {
        let alerts = ends(0, &s, "alert list --output json");
        alerts.contains(ALERT) && alerts.contains("`d`.`t`")
    })
    .await;
    let shown = s.node.client(&["project", "show", BACK]).unwrap();
    assert!(shown.contains("`d`.`t`") && shown.contains("RUNNING"), "{shown}");
    let refused = s.node.client(&["project", "wait", BACK]).unwrap_err().to_string();
    assert!(refused.contains("OMS-SWITCH-0002"), "{refused}");

    // What is written while the node is down is found, too.
    s.node.kill().unwrap();
    sql(
        &s.source,
        &[
            "UPDATE d.t SET v = 1",
            "BEGIN",
            "UPDATE d.u SET v = 9",
            "UPDATE d.u SET v = 0",
            "COMMIT",
        ],
    )
    .await;
    s.node.restart().await.unwrap();
    assert_eq!(written(&s, "p", 2).await, ["`d`.`t`", "`d`.`u`"]);
    switch(&s, "clear", BACK, &[]);
    project(BACK).wait_caught_up(&s.node).await.unwrap();
    until("the end of the alert", async || {
        !ends(0, &s, "alert list").contains(ALERT)
    })
    .await;

    // DDL of others raises the alert, and does not fail `project wait`.
    sql(&s.source, &["ALTER TABLE d.u COMMENT 'changed'"]).await;
    assert_eq!(written(&s, "p", 1).await, ["`d`.`u`"]);
    project(BACK).wait_caught_up(&s.node).await.unwrap();
    switch(&s, "clear", BACK, &[]);

    // Switching back ends that watch, and begins one of OceanBase. Its log is read, so nothing is said to be missed.
    let dry_run = StartSwitchoverRequest {
        project: BACK.to_owned(),
        dry_run: true,
        ..Default::default()
    };
    let mut projects = s.node.projects().await.unwrap();
    let plan = projects.start_switchover(dry_run).await.unwrap().into_inner();
    let items = &plan.switchover.as_ref().unwrap().items;
    assert!(items.iter().all(|item| item.name != "old-database"), "{plan:#?}");
    switch(&s, "start", BACK, &["--watch"]);
    let job = s.destination.client().await.unwrap();
    confirm_beside(&s, BACK, job, "UPDATE d.t SET v = 2").await;
    assert_ne!(last(&s, "p").await.source_watch.unwrap().ended, "");
    sql(
        &s.source,
        &["INSERT INTO d.u VALUES (2, 0, 0)", "DELETE FROM d.u WHERE id = 1"],
    )
    .await;
    until("the changes", async || {
        value(&s.destination, "SELECT SUM(id) FROM d.u").await == "2"
    })
    .await;
    // A delete is found although the reverse project makes the table grow, and deletes from it, too.
    let own = [
        "INSERT INTO d.t VALUES (3, 0), (4, 0), (5, 0)",
        "DELETE FROM d.t WHERE id = 2",
    ];
    sql(&s.source, &own).await;
    until("the changes", async || {
        value(&s.destination, "SELECT SUM(id) FROM d.t").await == "13"
    })
    .await;
    for late in [
        "DELETE FROM d.t WHERE id = 1",
        "UPDATE d.t SET v = 9 WHERE id = 3",
        "DELETE FROM d.t WHERE id = 4",
        "TRUNCATE TABLE d.t",
        "DROP TABLE d.t",
    ] {
        sql(&s.destination, &[late]).await;
        assert_eq!(written(&s, BACK, 1).await, ["`d`.`t`"], "{late}");
        switch(&s, "clear", BACK, &[]);
    }
    switch(&s, "clear", BACK, &["--stop-watching"]);
    assert_ne!(last(&s, BACK).await.source_watch.unwrap().ended, "");
}

/// While such a statement runs, MySQL 9.7 fails queries of `information_schema.processlist` and `innodb_trx`.
#[tokio::test(flavor = "multi_thread")]
async fn a_statement_with_an_emoji_stops_no_copy_and_hides_no_transaction() {
    let options = ServerOptions::source().gtid(false);
    let s = Scenario::start_with(
        ServerKind::Mysql97,
        options,
        ServerKind::MariaDb,
        ServerOptions::destination(),
    )
    .await
    .unwrap();
    let setup = [
        "GRANT PROCESS ON *.* TO 'oms'@'%'",
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY, v INT)",
        "INSERT INTO d.t VALUES (1, 0)",
        "DO GET_LOCK('held', 0)",
    ];
    let mut holder = s.source.client().await.unwrap();
    holder.run_all(&setup).await.unwrap();
    let mut job = s.source.client().await.unwrap();
    let statements = [
        "BEGIN",
        "UPDATE d.t SET v = 1",
        "DO GET_LOCK('held', -1), '🙂'",
        "COMMIT",
    ];
    let job = tokio::spawn(async move { job.run_all(&statements).await.unwrap() });
    until("the statement", async || {
        holder
            .query_rows("SELECT id FROM information_schema.processlist")
            .await
            .is_err()
    })
    .await;

    launch(&s, "databases: [d]");
    let said = switch(&s, "start", "p", &["--no-reverse", "no log", "--watch"]);
    assert!(!said.contains("GRANT PROCESS"), "{said}");
    switch(&s, "confirm", "p", &["writes-stopped"]);
    until("the server's error", async || {
        let shown = ends(0, &s, "project show p");
        assert_eq!(last(&s, "p").await.stop_position, "", "{shown}");
        shown.contains("error 3854")
    })
    .await;

    holder.close().await.unwrap();
    job.await.unwrap();
    let said = switch(&s, "show", "p", &["--watch", "--timeout", "2m"]);
    let state = project("p").get(&s.node).await.unwrap().state();
    assert_eq!(state, ProjectState::Finished, "{said}");
    assert_eq!(value(&s.destination, "SELECT v FROM d.t").await, "1");
}
