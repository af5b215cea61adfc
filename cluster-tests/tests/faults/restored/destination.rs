//! A destination database that is restored is replayed, or stops the project until it is copied again.

use std::time::{Duration, Instant};

use oms_proto::v1::{ObjectChangeState, Project};
use oms_testbed::{Scenario, Server, ServerKind};

use super::{REWOUND, assert_stays_stopped, assert_stops, create, project, run};
use crate::usage::stop_advice::sql;

/// The fence first: its locks keep the project out of a restore.
const TABLES: [&str; 5] = [
    "omsnode_meta.fence_v1",
    "omsnode_meta.receipt_v1",
    "omsnode_meta.record_v1",
    "d.t",
    "d.bag",
];
const SLOW: &str = "databases: [d]\nfull: {max_rows_per_second: 40, chunk_rows: 20}";

/// The rows of a server at one point in time, as a transaction that brings them back. Connections outlive it, as they do the load of a dump.
struct LogicalDump(Vec<String>);

impl LogicalDump {
    async fn take(server: &Server) -> Self {
        let mut client = server.client().await.unwrap();
        client
            .run_all(&["SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ", "BEGIN"])
            .await
            .unwrap();
        let mut statements = vec!["BEGIN".to_owned()];
        for table in TABLES {
            let columns = client
                .query_strings(&format!("SHOW COLUMNS FROM {table}"))
                .await
                .unwrap();
            let literal = |c: &Vec<String>| {
                format!(
                    "IFNULL(CONCAT('UNHEX(''', HEX(CONCAT(`{}`, '')), ''')'), 'NULL')",
                    c[0]
                )
            };
            let literals: Vec<String> = columns.iter().map(literal).collect();
            let rows = client
                .query_strings(&format!("SELECT {} FROM {table}", literals.join(",")))
                .await
                .unwrap();
            statements.push(format!("DELETE FROM {table}"));
            let rows: Vec<String> = rows.iter().map(|row| format!("({})", row.join(","))).collect();
            statements
                .extend((!rows.is_empty()).then(|| format!("INSERT INTO {table} VALUES {}", rows.join(","))));
        }
        client.query_drop("COMMIT").await.unwrap();
        statements.push("COMMIT".to_owned());
        Self(statements)
    }

    async fn load(&self, server: &Server) {
        sql(server, &self.0.iter().map(String::as_str).collect::<Vec<_>>()).await;
    }
}

/// Waits until a query that may fail at first gives 1.
pub(crate) async fn until(server: &Server, query: &str) {
    let (mut client, deadline) = (
        server.client().await.unwrap(),
        Instant::now() + Duration::from_secs(120),
    );
    while !client
        .query_strings(query)
        .await
        .is_ok_and(|rows| rows == [["1"]])
    {
        assert!(Instant::now() < deadline, "{query}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// A project in the middle of a slow import.
pub(super) async fn importing(destination: ServerKind) -> Scenario {
    let s = Scenario::start(ServerKind::MariaDb, destination).await.unwrap();
    let schema = [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY) SELECT seq id FROM d.seq_1_to_2000",
        "CREATE TABLE d.bag (id INT) SELECT 1 id",
    ];
    sql(&s.source, &schema).await;
    create(&s.node, SLOW, "");
    until(&s.destination, "SELECT COUNT(*) > 0 FROM d.t").await;
    s
}

pub(super) fn finish_import(s: &Scenario) {
    run(&s.node, "project tune p --full-rows-per-second 0");
    run(&s.node, "project watch p --until verified --timeout 2m");
}

async fn write(s: &Scenario, id: u32) {
    let inserts = ["t", "bag"].map(|table| format!("INSERT INTO d.{table} VALUES ({id})"));
    sql(&s.source, &inserts.each_ref().map(String::as_str)).await;
    assert_equal(s).await;
}

async fn assert_equal(s: &Scenario) {
    run(&s.node, "project wait p --timeout 2m");
    s.assert_equal("d", &["t", "bag"]).await.unwrap();
}

/// Waits for a verdict of a later run, and gives that run.
async fn verified_after(s: &Scenario, run: u32) -> u32 {
    let later = |p: &Project| p.verification.is_some_and(|v| v.run > run);
    let verdict = project()
        .wait(&s.node, "another verification", later)
        .await
        .unwrap()
        .verification
        .unwrap();
    assert!(verdict.consistent, "{verdict:?}");
    verdict.run
}

async fn is_replayed(destination: ServerKind) {
    let mut s = importing(destination).await;
    let early = LogicalDump::take(&s.destination).await;
    let rows = s
        .destination
        .client()
        .await
        .unwrap()
        .query_strings("SELECT COUNT(*) FROM d.t")
        .await
        .unwrap();
    until(
        &s.destination,
        &format!("SELECT COUNT(*) > {} FROM d.t", rows[0][0]),
    )
    .await;
    early.load(&s.destination).await;
    finish_import(&s);
    write(&s, 3000).await;
    let first = verified_after(&s, 0).await;

    // With changes to apply.
    let dump = LogicalDump::take(&s.destination).await;
    write(&s, 3001).await;
    dump.load(&s.destination).await;
    write(&s, 3002).await;
    let second = verified_after(&s, first).await;

    // Idle.
    dump.load(&s.destination).await;
    assert_equal(&s).await;
    let third = verified_after(&s, second).await;

    // While the node is down.
    s.node.stop().unwrap();
    dump.load(&s.destination).await;
    s.node.restart().await.unwrap();
    assert_equal(&s).await;
    verified_after(&s, third).await;

    early.load(&s.destination).await;
    assert_stays_stopped(&s.node, REWOUND).await;
    assert_eq!(project().get(&s.node).await.unwrap().verification, None);
    run(&s.node, "project recopy p --all --until verified --timeout 2m");
    write(&s, 3003).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_is_replayed_or_copied_again() {
    is_replayed(ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oceanbase_is_replayed_or_copied_again_long() {
    is_replayed(ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_is_replayed_or_copied_again_long() {
    is_replayed(ServerKind::Mysql84).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_replay_passes_what_the_log_did_not_bring() {
    let s = importing(ServerKind::MariaDb).await;
    sql(
        &s.source,
        &[
            "CREATE DATABASE e",
            "CREATE TABLE e.more (id INT PRIMARY KEY) SELECT 1 id",
        ],
    )
    .await;
    finish_import(&s);
    let recopy = "project recopy p --all --until verified --timeout 2m";

    // The source is idle, so the checkpoint stays the same.
    let before = LogicalDump::take(&s.destination).await;
    run(&s.node, "project objects add p --table e.more");
    let joined = |p: &Project| p.changes[0].state() == ObjectChangeState::Succeeded;
    project().wait(&s.node, "the join", joined).await.unwrap();
    run(&s.node, "project watch p --until verified --timeout 2m");
    assert_equal(&s).await;
    before.load(&s.destination).await;
    sql(&s.destination, &["DELETE FROM e.more"]).await;
    assert_stops(&s.node, REWOUND).await;
    run(&s.node, recopy);

    let before = LogicalDump::take(&s.destination).await;
    sql(&s.source, &["TRUNCATE d.bag"]).await;
    assert_stops(&s.node, "OMS-APPLY-0003").await;
    sql(&s.destination, &["TRUNCATE d.bag"]).await;
    assert!(
        s.node
            .client(&["project", "resume", "p", "--accept-destination", "--yes"])
            .is_err()
    );
    run(&s.node, "project resume p --ddl-applied");
    write(&s, 3000).await;
    before.load(&s.destination).await;
    assert_stops(&s.node, REWOUND).await;
    run(&s.node, recopy);

    // Only the hidden tables are lost.
    assert_equal(&s).await;
    sql(&s.destination, &["DROP DATABASE omsnode_meta"]).await;
    sql(&s.source, &["INSERT INTO d.bag VALUES (7)"]).await;
    assert_stops(&s.node, REWOUND).await;
    run(
        &s.node,
        "project resume p --accept-destination --until verified --timeout 2m",
    );
    write(&s, 3001).await;
}
