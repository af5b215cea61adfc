//! A data folder with users, a reverse project, a change of objects and a recopy under way, and projects from PostgreSQL, OceanBase and
//! TiDB and to Kafka and RocketMQ. Each project moves a table `t` into the database of its own name.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use oms_rocketmq::{RocketmqSettings, RocketmqSink};
use oms_testbed::{OmsNode, Server};
use serde_json::Value;

use super::{
    LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11, Release, command_line, http,
    servers::FixtureServers,
    stored::{pack, unpack},
};
use crate::{
    kafka::bed::committed,
    operations::{shell::Shell, sql, until},
};

const ROWS: usize = 200;
const TABLE: &str = "(\n  `id` int(11) NOT NULL,\n  `n` int(11) NOT NULL,\n  PRIMARY KEY (`id`)\n)";
const FROM_MYSQL: [&str; 4] = ["kafka", "rocketmq", "added", "recopied"];
const FROM_OTHERS: [&str; 3] = ["postgres", "polled", "tidb"];
pub(super) const WAIT: &str = "--timeout 4m";

fn insert(table: &str) -> String {
    let rows: Vec<_> = (1..=ROWS).map(|id| format!("({id}, 0)")).collect();
    format!("INSERT INTO {table} VALUES {}", rows.join(", "))
}

pub(super) async fn create(server: &Server, database: &str, table: &str) {
    let table = format!("{database}.{table}");
    let database = format!("CREATE DATABASE IF NOT EXISTS {database}");
    sql(
        server,
        &[
            &database,
            &format!("CREATE TABLE {table} {TABLE}"),
            &insert(&table),
        ],
    )
    .await;
}

/// An insert, an update and a delete.
fn changes(table: &str, round: usize) -> [String; 3] {
    [
        format!("INSERT INTO {table} VALUES ({}, 0)", ROWS + round),
        format!("UPDATE {table} SET n = n + 1 WHERE id = 1"),
        format!("DELETE FROM {table} WHERE id = {}", 1 + round),
    ]
}

pub(super) async fn change(server: &Server, table: &str, round: usize) {
    server
        .client()
        .await
        .unwrap()
        .run_all(&changes(table, round))
        .await
        .unwrap();
}

pub(super) async fn rows(server: &Server, table: &str) -> Vec<Vec<String>> {
    let query = format!("SELECT id, n FROM {table} ORDER BY id");
    server
        .client()
        .await
        .unwrap()
        .query_strings(&query)
        .await
        .unwrap()
}

/// Fills OceanBase and TiDB, whose data is not saved.
async fn fill_unsaved(servers: &FixtureServers) {
    create(&servers.oceanbase, "shop", "t").await;
    let printed =
        format!("CREATE TABLE `t` {TABLE} ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin");
    servers.tidb.create(&printed).await;
    servers.tidb.commit(&[insert("t")]).await;
}

async fn change_unsaved(servers: &FixtureServers, round: usize) {
    change(&servers.oceanbase, "shop.t", round).await;
    servers.tidb.commit(&changes("t", round)).await;
}

async fn change_all(servers: &FixtureServers, round: usize) {
    for project in FROM_MYSQL {
        change(&servers.source, &format!("{project}.t"), round).await;
    }
    change(&servers.source, "added.u", round).await;
    change(&servers.destination, "switched.t", round).await;
    let postgres = servers.postgres.client().await.unwrap();
    postgres.execute(&changes("t", round).join(";")).await.unwrap();
    change_unsaved(servers, round).await;
}

pub(super) fn id(shell: &Shell, name: &str) -> String {
    let projects = shell.list("project list --sub-projects", "projects");
    let project = projects.iter().find(|p| p["spec"]["name"] == name);
    project.unwrap_or_else(|| panic!("{name}: {projects:?}"))["id"]
        .as_str()
        .unwrap()
        .to_owned()
}

fn addition(shell: &Shell) -> Value {
    shell.json("project objects changes added")[0].clone()
}

fn throttle_copies(release: Release, shell: &Shell, rows_per_second: u32) {
    // From level 8 on, incremental synchronization makes these copies, and a project that adds tables keeps its options.
    if release.level >= 8 {
        shell.ok(&format!(
            "project set recopied full.max_rows_per_second={rows_per_second}"
        ));
        return;
    }
    for project in [addition(shell)["sub_project"].as_str().unwrap(), "recopied"] {
        shell.ok(&format!(
            "project tune {project} --full-rows-per-second {rows_per_second}"
        ));
    }
}

fn wait_caught_up(shell: &Shell) {
    let reverse = id(shell, "switched (reverse)");
    for project in FROM_MYSQL
        .into_iter()
        .chain(FROM_OTHERS)
        .chain([reverse.as_str()])
    {
        shell.ok(&format!("project wait {project} {WAIT}"));
    }
}

/// Brings the projects to their states, and kills the node. `lost_changes` is that option of the project from OceanBase.
async fn run_until_killed(servers: &FixtureServers, node: &mut OmsNode, lost_changes: &str) {
    for database in FROM_MYSQL.into_iter().chain(["switched"]) {
        create(&servers.source, database, "t").await;
    }
    create(&servers.source, "added", "u").await;
    let table = "CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL); ALTER TABLE t REPLICA IDENTITY FULL";
    let postgres = servers.postgres.client().await.unwrap();
    postgres
        .execute(&format!("{table}; {}", insert("t")))
        .await
        .unwrap();
    fill_unsaved(servers).await;
    let changefeed = servers.changefeed().await;

    Shell::at(node).ok("user create ann --role root");
    let shell = Shell::logged_in(node, "ann");
    shell.ok("department create sales");
    shell.ok("user create bob --role user --department sales");
    shell.ok("parameter set alerts.high.delay_seconds=77");
    servers.register(&shell);
    let to_queue = "steps: {schema: true, full: true, incremental: true}";
    let from_oceanbase = format!("incremental: {{lost_changes: {lost_changes}}}");
    let throttled = "full: {chunk_rows: 5, workers: 1, max_rows_per_second: 20}";
    let projects = [
        ("switched", "src", "dst", "switched", ""),
        ("added", "src", "dst", "added", throttled),
        ("recopied", "src", "dst", "recopied", throttled),
        ("postgres", "postgres", "dst", "public", ""),
        ("polled", "oceanbase", "dst", "shop", &from_oceanbase),
        ("tidb", "tidb", "dst", "shop", ""),
        ("kafka", "src", "kafka", "kafka", to_queue),
        ("rocketmq", "src", "rocketmq", "rocketmq", to_queue),
    ];
    for (name, source, destination, database, options) in projects {
        let databases = format!("[{{name: {database}, rename_to: {name}, tables: [{{name: t}}]}}]");
        let spec = format!(
            "name: {name}\nsource: {source}\ndestination: {destination}\ndatabases: {databases}\n{options}"
        );
        shell.write("spec.yaml", &spec);
        let goal = if options == to_queue {
            "monitoring"
        } else {
            "verified"
        };
        shell.ok(&format!(
            "project create --file spec.yaml --start --until {goal} {WAIT}"
        ));
    }
    shell.ok(&format!("project switchover start switched --watch {WAIT}"));
    shell.ok("project switchover confirm switched writes-stopped");
    shell.ok(&format!("project watch switched --until finished {WAIT}"));
    change_all(servers, 1).await;
    wait_caught_up(&shell);

    let mut destination = servers.destination.client().await.unwrap();
    let mut partly_copied = async |table: &str| {
        let query = format!("SELECT COUNT(*) FROM {table}");
        until(table, async || {
            let count = destination.query_count(&query).await.ok()?;
            (10..ROWS / 2).contains(&(count as usize)).then_some(())
        })
        .await;
    };
    shell.ok("project recopy recopied --table recopied.t");
    if servers.release.level >= 8 {
        // The added table cannot be slowed down, so it begins last.
        throttle_copies(servers.release, &shell, 2);
        partly_copied("recopied.t").await;
    }
    shell.ok("project objects add added --table added.u");
    throttle_copies(servers.release, &shell, 2);
    partly_copied("added.u").await;
    partly_copied("recopied.t").await;
    node.kill().unwrap();
    changefeed.stop().await;
}

/// Starts the node after further writes, lets every project catch up, and compares both ends of each.
async fn carry_on(servers: &FixtureServers, data: &Path, is_same_oceanbase: bool) -> OmsNode {
    let _changefeed = servers.changefeed().await;
    change_all(servers, 2).await;
    let node = OmsNode::start(data).await.unwrap();
    assert!(Shell::at(&node).json("project list").is_null());
    assert_eq!(
        Shell::logged_in(&node, "bob").json("project list")["projects"],
        Value::Array(vec![])
    );
    let shell = Shell::logged_in(&node, "ann");
    assert!(shell.ok("parameter list").contains(" 77 "));
    throttle_copies(servers.release, &shell, 0);
    if !is_same_oceanbase {
        // The stored SCN names its server.
        shell.refused(&format!("project watch polled {WAIT}"), "OMS-SRC-0014");
        shell.ok(&format!("project recopy polled --all --until verified {WAIT}"));
    }
    shell.ok(&format!("project watch recopied --until verified {WAIT}"));
    until("the added table", async || {
        (addition(&shell)["state"] == "succeeded").then_some(())
    })
    .await;
    change_all(servers, 3).await;
    wait_caught_up(&shell);

    // Every table had the same changes.
    let expected = rows(&servers.source, "added.t").await;
    assert_eq!(expected[0], ["1", "3"]);
    assert_eq!(rows(&servers.source, "switched.t").await, expected);
    for table in [
        "added.t",
        "added.u",
        "recopied.t",
        "postgres.t",
        "polled.t",
        "tidb.t",
    ] {
        assert_eq!(rows(&servers.destination, table).await, expected, "{table}");
    }
    let kafka = committed(&servers.bootstrap(), "Topic_kafka_t");
    assert_each_change_once(kafka.into_values().flatten());
    let rocketmq = RocketmqSink::new(&RocketmqSettings::new(vec![
        servers.rocketmq.name_server_address(),
    ]));
    let queues = rocketmq.read("Topic_rocketmq_t").await.unwrap();
    assert_each_change_once(
        queues
            .iter()
            .flatten()
            .map(|m| serde_json::from_slice(&m.body).unwrap()),
    );
    node
}

fn assert_each_change_once(messages: impl Iterator<Item = Value>) {
    let messages: Vec<_> = messages.collect();
    let count = |kind: &str| messages.iter().filter(|m| m["recordType"] == kind).count();
    assert_eq!(["ROW", "INSERT", "UPDATE", "DELETE"].map(count), [ROWS, 3, 3, 3]);
}

/// Writes `routes.tar.xz`.
pub(super) async fn record(release: Release) {
    let folder = tempfile::tempdir().unwrap();
    let servers = Box::pin(FixtureServers::start(release)).await;
    let mut node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    Box::pin(run_until_killed(&servers, &mut node, "reconcile")).await;
    Box::pin(servers.save(folder.path())).await;
    fs::remove_file(folder.path().join("node.log")).unwrap();
    pack(folder.path(), &release.fixture("routes.tar.xz"));
}

/// Opens `routes.tar.xz`, lets it carry on, and lists the JSON output and the HTTP answers.
pub(super) async fn open_folder(release: Release, expected: &BTreeSet<String>) -> BTreeSet<String> {
    let folder = tempfile::tempdir().unwrap();
    unpack(&release.fixture("routes.tar.xz"), folder.path());
    let mut servers = Box::pin(FixtureServers::start(release)).await;
    Box::pin(servers.load(folder.path())).await;
    fill_unsaved(&servers).await;
    change_unsaved(&servers, 1).await;
    let node = Box::pin(carry_on(&servers, &folder.path().join("node"), false)).await;
    let shell = Shell::logged_in(&node, "ann");
    let (token, project) = (shell.ok("api-key create"), id(&shell, "recopied"));
    let mut lines = command_line::json_shapes(&shell, command_line::LEVEL_7_COMMANDS);
    http::extend(&mut lines, expected, &node.address(), token.trim(), &project).await;
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_of_level_11_carries_on_and_http_keeps_its_keys() {
    let lines = Box::pin(open_folder(LEVEL_11, &LEVEL_11.lines("routes.txt"))).await;
    LEVEL_11.assert_kept("routes.txt", &lines);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_of_level_10_carries_on_long() {
    Box::pin(open_folder(LEVEL_10, &BTreeSet::new())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_of_level_9_carries_on_long() {
    Box::pin(open_folder(LEVEL_9, &BTreeSet::new())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_of_level_8_carries_on_long() {
    Box::pin(open_folder(LEVEL_8, &BTreeSet::new())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_of_level_7_carries_on_long() {
    Box::pin(open_folder(LEVEL_7, &BTreeSet::new())).await;
}

/// With the release's binary and the same servers, the project from OceanBase continues at its very SCN.
#[tokio::test(flavor = "multi_thread")]
async fn an_older_version_is_upgraded_on_every_route_long() {
    let old = std::env::var("OMSNODE_OLD_BIN").expect("deploy/test --long sets OMSNODE_OLD_BIN");
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("node");
    let servers = Box::pin(FixtureServers::start(LEVEL_11)).await;
    let mut node = OmsNode::start_with(&data, &[("OMSNODE_BIN", &old)])
        .await
        .unwrap();
    Box::pin(run_until_killed(&servers, &mut node, "stop")).await;
    Box::pin(carry_on(&servers, &data, true)).await;
}
