//! Tests bidirectional replication: no change loops, and none is missed.
#![allow(clippy::print_stdout, reason = "tests")]

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use oms_proto::v1::{
    Component, ComponentState, CreateProjectRequest, HealthState, ListComponentsRequest, ListProjectsRequest,
    PrecheckStatus, Project, ProjectSpec, StepKind, StepState, SwitchStepKind, SwitchStepState,
    SwitchoverState,
};
use oms_testbed::{Client, OmsNode, ProjectClient, Scenario, Server, ServerKind, ServerOptions};
use tokio::task::JoinHandle;
use tonic::Status;

use crate::{
    usage::stop_advice::sql,
    wording::{BIDIRECTIONAL_REFUSED, LOOPED_LEFT_OUT, SWITCHING_OVER},
};

const TABLES: [&str; 3] = ["accounts", "notes", "journal"];
const ACTIVE: [StepState; 2] = [StepState::Running, StepState::Monitoring];
/// How long counts may take to show what has happened.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Least transactions of each writer while both directions run.
const MIN_TRANSACTIONS: u64 = 150;

/// A source and a destination whose logs can both be read, and which the same account may write.
async fn both_ways(left: ServerKind, right: ServerKind) -> Scenario {
    let options = || ServerOptions::source().gtid(true);
    let scenario = Scenario::start_with(left, options(), right, options())
        .await
        .unwrap();
    for server in [&scenario.source, &scenario.destination] {
        let mut client = server.client().await.unwrap();
        let grant = format!("GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'", server.oms_user());
        client.query_drop(&grant).await.unwrap();
    }
    let mut client = scenario.source.client().await.unwrap();
    client
        .run_all(&[
            "CREATE DATABASE shop",
            "CREATE TABLE shop.accounts (id BIGINT NOT NULL PRIMARY KEY, n INT NOT NULL, v VARCHAR(30)) ENGINE=InnoDB",
            "CREATE TABLE shop.notes (a INT NOT NULL, b VARCHAR(20) NOT NULL, v TEXT, PRIMARY KEY (b, a)) ENGINE=InnoDB",
            "CREATE TABLE shop.journal (n INT NOT NULL, v VARCHAR(20)) ENGINE=InnoDB",
            "INSERT INTO shop.accounts VALUES (2, 0, 'left'), (3, 0, 'right')",
        ])
        .await
        .unwrap();
    scenario
}

/// An application at one end. It writes rows of its own only.
struct BackgroundWriter {
    stop: Arc<AtomicBool>,
    done: Arc<AtomicU64>,
    running: JoinHandle<()>,
}

impl BackgroundWriter {
    /// `side` 0 writes even, 1 odd keys; only side 0 writes the table without a key.
    async fn start(server: &Server, side: u64) -> Self {
        Self::at_pace(server, side, Duration::from_millis(15)).await
    }

    /// With so much time between two transactions.
    async fn at_pace(server: &Server, side: u64, pause: Duration) -> Self {
        let client = server.client().await.unwrap();
        let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let running = tokio::spawn(write(client, side, pause, stop.clone(), done.clone()));
        Self { stop, done, running }
    }

    async fn reach(&self, transactions: u64) {
        while self.done.load(Ordering::Relaxed) < transactions {
            assert!(!self.running.is_finished(), "the writer has ended");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn stop(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        self.running.await.unwrap();
        self.done.load(Ordering::Relaxed)
    }
}

async fn write(mut client: Client, side: u64, pause: Duration, stop: Arc<AtomicBool>, done: Arc<AtomicU64>) {
    let mut pace = tokio::time::interval(pause);
    for n in 1.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        pace.tick().await;
        let id = 10 + 2 * n + side;
        let own = 2 + side;
        let mut statements = vec![
            "BEGIN".to_owned(),
            format!("INSERT INTO shop.accounts VALUES ({id}, {n}, 'side {side}')"),
            // The same row again and again: an echo of an older state would be seen.
            format!("UPDATE shop.accounts SET n = n + 1 WHERE id = {own}"),
            format!(
                "INSERT INTO shop.notes VALUES ({n}, 'side {side}', REPEAT('x', {}))",
                n % 200
            ),
        ];
        if n > 5 {
            statements.push(format!(
                "DELETE FROM shop.notes WHERE a = {} AND b = 'side {side}'",
                n - 5
            ));
            statements.push(format!("UPDATE shop.accounts SET id = -id WHERE id = {}", id - 8));
        }
        if side == 0 {
            statements.push(format!("INSERT INTO shop.journal VALUES ({}, 'again')", n % 7));
        }
        statements.push("COMMIT".to_owned());
        // Another writer may hold a lock.
        while let Err(error) = client.run_all(&statements).await {
            assert!(matches!(error.server_code(), Some(1205 | 1213)), "{error}");
            client.query_drop("ROLLBACK").await.unwrap();
        }
        done.fetch_add(1, Ordering::Relaxed);
    }
}

fn back() -> ProjectClient {
    ProjectClient {
        name: "back".to_owned(),
    }
}

async fn start_of_reverse(scenario: &Scenario) -> Result<Project, Status> {
    let spec = ProjectSpec {
        name: back().name,
        reverse_of: scenario.project.name.clone(),
        ..ProjectSpec::default()
    };
    let mut projects = scenario.node.projects().await.unwrap();
    let request = CreateProjectRequest { spec: Some(spec) };
    let made = projects.create_project(request).await;
    made.map(tonic::Response::into_inner)
}

async fn start_reverse(scenario: &Scenario) -> ProjectClient {
    let reverse = back();
    let made = start_of_reverse(scenario).await.unwrap();
    let of = scenario.project.get(&scenario.node).await.unwrap();
    assert_eq!(made.reverse_of, of.id);
    reverse.start(&scenario.node).await.unwrap().unwrap();
    reverse
}

async fn incr_sync(node: &OmsNode, project: &ProjectClient) -> Component {
    let request = ListComponentsRequest {
        project: project.name.clone(),
    };
    let mut client = node.components().await.unwrap();
    let all = client
        .list_components(request)
        .await
        .unwrap()
        .into_inner()
        .components;
    all.into_iter().find(|c| c.kind == "incr-sync").unwrap()
}

/// The counters of one run of incremental synchronization.
#[derive(Debug, PartialEq, Eq)]
struct SyncRunCounts {
    /// Which run it is: counts begin anew with each.
    run: (u64, u64),
    /// Rows that it has applied.
    rows: u64,
    /// Transactions of the other direction that it has left out.
    left_out: u64,
}

async fn run(node: &OmsNode, project: &ProjectClient) -> SyncRunCounts {
    let component = incr_sync(node, project).await;
    let progress = component.progress.unwrap_or_default();
    let left_out = progress
        .detail
        .split(", ")
        .find_map(|part| part.strip_suffix(LOOPED_LEFT_OUT));
    SyncRunCounts {
        run: (component.epoch, component.retries),
        rows: progress.rows,
        left_out: left_out.map_or(0, |n| n.split(' ').next().unwrap().parse().unwrap()),
    }
}

async fn both_caught_up(scenario: &Scenario, reverse: &ProjectClient) {
    for project in [&scenario.project, reverse] {
        project.wait_caught_up(&scenario.node).await.unwrap();
    }
}

/// With both directions at rest, each further change crosses once: as many rows are applied as applications wrote, and what
/// each direction applied the other one leaves out.
async fn each_change_crosses_once(scenario: &Scenario, reverse: &ProjectClient) {
    for attempt in 1..=5 {
        if crossed_once(scenario, reverse, attempt * 1_000_000).await {
            return;
        }
        println!("a component began anew meanwhile; once more");
    }
    panic!("the components never ran for long enough");
}

/// False when a component began anew meanwhile, so that its counts say nothing.
async fn crossed_once(scenario: &Scenario, reverse: &ProjectClient, first: usize) -> bool {
    let node = &scenario.node;
    let before = [run(node, &scenario.project).await, run(node, reverse).await];
    let written = [40, 30];
    for (side, server) in [&scenario.source, &scenario.destination].into_iter().enumerate() {
        let mut client = server.client().await.unwrap();
        for i in 0..written[side] {
            let id = first + 2 * i + side;
            let insert = format!("INSERT INTO shop.accounts VALUES ({id}, 0, 'once')");
            client.query_drop(&insert).await.unwrap();
        }
    }
    // A looped change would arrive with later writes, so make a few more round trips.
    let mut round = 0;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        both_caught_up(scenario, reverse).await;
        let now = [run(node, &scenario.project).await, run(node, reverse).await];
        if now[0].run != before[0].run || now[1].run != before[1].run {
            return false;
        }
        let applied = [0, 1].map(|i| now[i].rows.saturating_sub(before[i].rows));
        assert!(
            applied[0] <= 40 && applied[1] <= 30,
            "a change came back: {now:?}, before {before:?}"
        );
        let left_out = [0, 1].map(|i| now[i].left_out > before[i].left_out);
        if applied == [40, 30] && left_out == [true, true] {
            round += 1;
        }
        if round > 3 {
            return true;
        }
        assert!(
            Instant::now() < deadline,
            "not all crossed: {now:?}, before {before:?}"
        );
        for server in [&scenario.source, &scenario.destination] {
            let mut client = server.client().await.unwrap();
            let other = "CREATE TABLE IF NOT EXISTS shop.elsewhere (id INT PRIMARY KEY) ENGINE=InnoDB";
            client.query_drop(other).await.unwrap();
            client
                .query_drop("REPLACE INTO shop.elsewhere VALUES (1)")
                .await
                .unwrap();
        }
    }
}

/// The links exchange two updates of one row. The forward source wins.
async fn crossed_updates_converge(scenario: &Scenario, reverse: &ProjectClient) {
    let (node, projects) = (&scenario.node, [&scenario.project, reverse]);
    for project in projects {
        project.pause(node).await.unwrap().unwrap();
        let deadline = Instant::now() + TIMEOUT;
        while incr_sync(node, project).await.state() != ComponentState::Stopped {
            assert!(Instant::now() < deadline, "{} does not stop", project.name);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    for (server, value) in [(&scenario.source, "first"), (&scenario.destination, "second")] {
        let update = format!("UPDATE shop.accounts SET v = '{value}' WHERE id = 2");
        server.client().await.unwrap().query_drop(&update).await.unwrap();
    }
    for project in projects {
        project.resume(node).await.unwrap().unwrap();
    }
    both_caught_up(scenario, reverse).await;
    for server in [&scenario.source, &scenario.destination] {
        let won = "SELECT COUNT(*) FROM shop.accounts WHERE id = 2 AND v = 'first'";
        assert_eq!(server.client().await.unwrap().query_count(won).await.unwrap(), 1);
    }
}

async fn both_directions_run_at_once(left: ServerKind, right: ServerKind) {
    let mut scenario = both_ways(left, right).await;
    let mut spec = scenario.spec(&[]);
    let tables = TABLES.map(|name| oms_proto::v1::TableSelection {
        name: name.into(),
        ..Default::default()
    });
    spec.databases = vec![oms_proto::v1::DatabaseSelection {
        name: "shop".into(),
        tables: tables.to_vec(),
        ..Default::default()
    }];
    scenario.launch(spec).await.unwrap();
    let forward = scenario.project.clone();
    forward
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    let left_writer = BackgroundWriter::start(&scenario.source, 0).await;
    left_writer.reach(10).await;
    let reverse = start_reverse(&scenario).await;
    reverse
        .wait_step(&scenario.node, StepKind::IncrTransfer, &ACTIVE)
        .await
        .unwrap();
    let items = reverse.precheck_items(&scenario.node).await.unwrap();
    let loops: Vec<_> = items.iter().filter(|i| i.key == "LOOP_TEST").collect();
    assert_eq!(loops.len(), 2);
    assert!(
        loops.iter().all(|i| i.status() == PrecheckStatus::Passed),
        "{loops:?}"
    );
    reverse.wait_caught_up(&scenario.node).await.unwrap();

    // The destination is a database of its own now: what is written there comes back.
    let right_writer = BackgroundWriter::start(&scenario.destination, 1).await;
    right_writer.reach(MIN_TRANSACTIONS / 3).await;
    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    for writer in [&left_writer, &right_writer] {
        writer.reach(MIN_TRANSACTIONS).await;
    }
    let written = (left_writer.stop().await, right_writer.stop().await);
    both_caught_up(&scenario, &reverse).await;
    let rows = scenario.assert_equal("shop", &TABLES).await.unwrap();
    for (server, id, n) in [
        (&scenario.source, 3, written.1),
        (&scenario.destination, 2, written.0),
    ] {
        let mut client = server.client().await.unwrap();
        let counted = format!("SELECT n FROM shop.accounts WHERE id = {id}");
        assert_eq!(client.query_count(&counted).await.unwrap(), n);
    }
    println!("{written:?} transactions crossed; {rows} rows are equal");
    each_change_crosses_once(&scenario, &reverse).await;
    Box::pin(crossed_updates_converge(&scenario, &reverse)).await;
    scenario.assert_equal("shop", &TABLES).await.unwrap();

    // The reverse project belongs to its project, and is not listed beside it.
    let mut projects = scenario.node.projects().await.unwrap();
    let plain = projects
        .list_projects(ListProjectsRequest::default())
        .await
        .unwrap();
    assert_eq!(plain.into_inner().projects.len(), 1);
    let request = ListProjectsRequest {
        with_sub_projects: true,
        ..Default::default()
    };
    let all = projects.list_projects(request).await.unwrap();
    assert_eq!(all.into_inner().projects.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_and_mysql97_long() {
    both_directions_run_at_once(ServerKind::MariaDb, ServerKind::Mysql97).await;
}

/// Waits until a row of this id is there, or is not.
async fn until(client: &mut Client, id: i64, there: bool) {
    let count = format!("SELECT COUNT(*) FROM shop.accounts WHERE id = {id}");
    let deadline = Instant::now() + TIMEOUT;
    while (client.query_count(&count).await.unwrap() > 0) != there {
        assert!(Instant::now() < deadline, "{id}: waited for {there}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Rows are deleted where they came to, as soon as they are there, and where they came from; and they come again at once: also between two rounds
/// of the end that has no log, and before it could report an earlier end of theirs.
async fn rows_come_and_go(scenario: &Scenario, reverse: &ProjectClient) {
    let mut here = scenario.source.client().await.unwrap();
    let mut there = scenario.destination.client().await.unwrap();
    for n in 0..12 {
        let id = -9_000_000 - n;
        let insert = format!("INSERT INTO shop.accounts VALUES ({id}, 1, 'comes and goes')");
        let delete = format!("DELETE FROM shop.accounts WHERE id = {id}");
        here.query_drop(&insert).await.unwrap();
        until(&mut there, id, true).await;
        there.query_drop(&delete).await.unwrap();
        until(&mut here, id, false).await;
        here.run_all(&[&insert, &delete, &insert]).await.unwrap();
        until(&mut there, id, true).await;
        here.query_drop(&delete).await.unwrap();
        until(&mut there, id, false).await;
        here.query_drop(&insert).await.unwrap();
        std::mem::swap(&mut here, &mut there);
    }
    for _ in 0..2 {
        both_caught_up(scenario, reverse).await;
    }
    for client in [&mut here, &mut there] {
        let all = "SELECT COUNT(*) FROM shop.accounts WHERE v = 'comes and goes'";
        assert_eq!(client.query_count(all).await.unwrap(), 12);
    }
}

/// A row that is deleted and written again at the source stays there, although the destination's end reports rows that are gone only when the source has it
/// again.
async fn a_delete_does_not_come_back(scenario: &Scenario, reverse: &ProjectClient) {
    let (node, forward) = (&scenario.node, &scenario.project);
    let mut source = scenario.source.client().await.unwrap();
    let mut destination = scenario.destination.client().await.unwrap();
    let insert = "INSERT INTO shop.accounts VALUES (-5, 1, 'again')";
    source.query_drop(insert).await.unwrap();
    until(&mut destination, -5, true).await;
    reverse.wait_caught_up(node).await.unwrap();
    reverse.pause(node).await.unwrap().unwrap();
    source
        .query_drop("DELETE FROM shop.accounts WHERE id = -5")
        .await
        .unwrap();
    until(&mut destination, -5, false).await;
    forward.pause(node).await.unwrap().unwrap();
    source.query_drop(insert).await.unwrap();
    reverse.resume(node).await.unwrap().unwrap();
    for _ in 0..2 {
        reverse.wait_caught_up(node).await.unwrap();
    }
    until(&mut source, -5, true).await;
    forward.resume(node).await.unwrap().unwrap();
    until(&mut destination, -5, true).await;
}

/// A row comes from the source and changes there; then the destination gives it back the value with which it came, all between two rounds.
async fn a_value_comes_back(scenario: &Scenario, reverse: &ProjectClient) {
    let node = &scenario.node;
    let mut source = scenario.source.client().await.unwrap();
    let mut destination = scenario.destination.client().await.unwrap();
    reverse.wait_caught_up(node).await.unwrap();
    reverse.pause(node).await.unwrap().unwrap();
    source
        .query_drop("INSERT INTO shop.accounts VALUES (-6, 1, 'first')")
        .await
        .unwrap();
    until(&mut destination, -6, true).await;
    source
        .run_all(&[
            "UPDATE shop.accounts SET v = 'second' WHERE id = -6",
            "INSERT INTO shop.accounts VALUES (-7, 1, 'behind it')",
        ])
        .await
        .unwrap();
    until(&mut destination, -7, true).await;
    let second = "SELECT COUNT(*) FROM shop.accounts WHERE id = -6 AND v = 'second'";
    scenario.project.wait_caught_up(node).await.unwrap();
    assert_eq!(destination.query_count(second).await.unwrap(), 1);
    destination
        .query_drop("UPDATE shop.accounts SET v = 'first' WHERE id = -6")
        .await
        .unwrap();
    reverse.resume(node).await.unwrap().unwrap();
    for _ in 0..2 {
        reverse.wait_caught_up(node).await.unwrap();
    }
    assert_eq!(source.query_count(second).await.unwrap(), 0);
}

/// One end has no log that would show who wrote what.
async fn both_directions_with_oceanbase(left: ServerKind, right: ServerKind) {
    let mut scenario = both_ways(left, right).await;
    let mut spec = scenario.spec(&["shop"]);
    spec.databases[0].exclude = vec!["journal".into()];
    spec.incremental.get_or_insert_default().both_ways = true;
    scenario.launch(spec).await.unwrap();
    let forward = scenario.project.clone();
    forward
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    let left_writer = BackgroundWriter::start(&scenario.source, 0).await;
    left_writer.reach(10).await;
    let reverse = start_reverse(&scenario).await;
    reverse
        .wait_step(&scenario.node, StepKind::IncrTransfer, &ACTIVE)
        .await
        .unwrap();
    let right_writer = BackgroundWriter::start(&scenario.destination, 1).await;
    right_writer.reach(MIN_TRANSACTIONS / 3).await;
    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    for writer in [&left_writer, &right_writer] {
        writer.reach(MIN_TRANSACTIONS).await;
    }
    let written = (left_writer.stop().await, right_writer.stop().await);
    both_caught_up(&scenario, &reverse).await;
    both_caught_up(&scenario, &reverse).await;
    let tables = ["accounts", "notes"];
    let rows = scenario.assert_equal("shop", &tables).await.unwrap();
    for server in [&scenario.source, &scenario.destination] {
        let mut client = server.client().await.unwrap();
        for (id, n) in [(2, written.0), (3, written.1)] {
            let counted = format!("SELECT n FROM shop.accounts WHERE id = {id}");
            assert_eq!(client.query_count(&counted).await.unwrap(), n);
        }
    }
    println!("{left} and {right}: {written:?} transactions crossed; {rows} rows are equal");
    rows_come_and_go(&scenario, &reverse).await;
    a_delete_does_not_come_back(&scenario, &reverse).await;
    a_value_comes_back(&scenario, &reverse).await;
    scenario.assert_equal("shop", &tables).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_and_oceanbase_long() {
    both_directions_with_oceanbase(ServerKind::MariaDb, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oceanbase_and_oceanbase_long() {
    both_directions_with_oceanbase(ServerKind::SeekDb12, ServerKind::SeekDb).await;
}

/// Where both sides are written, one of them can be given up while the other continues: what comes from there to the source is no
/// write of an application at the source, and the project that brings it is the way back.
#[tokio::test(flavor = "multi_thread")]
async fn a_switchover_ends_one_of_two_directions() {
    let mut scenario = both_ways(ServerKind::MariaDb, ServerKind::Mysql97).await;
    let spec = scenario.spec(&["shop"]);
    scenario.launch(spec).await.unwrap();
    let verified = [StepState::Finished];
    scenario
        .project
        .wait_step(&scenario.node, StepKind::FullVerifier, &verified)
        .await
        .unwrap();
    let reverse = start_reverse(&scenario).await;
    reverse
        .wait_step(&scenario.node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await
        .unwrap();
    let left = BackgroundWriter::start(&scenario.source, 0).await;
    let right = BackgroundWriter::at_pace(&scenario.destination, 1, Duration::from_millis(700)).await;
    left.reach(MIN_TRANSACTIONS).await;
    let written = left.stop().await;
    confirmed_switchover(&scenario, &[]).await;
    let project = scenario.project.get(&scenario.node).await.unwrap();
    let switchover = project.switchovers.last().unwrap();
    assert!(switchover.skips.is_empty(), "{switchover:#?}");
    assert!(
        !switchover.log.iter().any(|l| l.text.contains("OMS-SWITCH")),
        "{switchover:#?}"
    );
    let way_back = switchover.steps.last().unwrap();
    assert!(way_back.summary.contains("\"back\""), "{way_back:?}");
    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    let more = right.done.load(Ordering::Relaxed) + 5;
    right.reach(more).await;
    let back = right.stop().await;
    reverse.wait_caught_up(&scenario.node).await.unwrap();
    scenario.assert_equal("shop", &TABLES).await.unwrap();
    let mut source = scenario.source.client().await.unwrap();
    for (id, n) in [(2, written), (3, back)] {
        let counted = format!("SELECT n FROM shop.accounts WHERE id = {id}");
        assert_eq!(source.query_count(&counted).await.unwrap(), n);
    }
}

/// The destination's databases take over, and what is written there afterwards comes back, nothing else.
async fn changes_come_back_after_a_switchover(destination: ServerKind) {
    let mut scenario = both_ways(ServerKind::MariaDb, destination).await;
    let spec = scenario.spec(&["shop"]);
    scenario.launch(spec).await.unwrap();
    let verified = [StepState::Finished];
    let project = &scenario.project;
    project
        .wait_step(&scenario.node, StepKind::FullVerifier, &verified)
        .await
        .unwrap();
    let writer = BackgroundWriter::start(&scenario.source, 0).await;
    writer.reach(MIN_TRANSACTIONS).await;
    let written = writer.stop().await;
    switch_over(&scenario).await;
    // Before anybody knows of a way back, the destination is written.
    let writer = BackgroundWriter::start(&scenario.destination, 1).await;
    writer.reach(10).await;
    let reverse = start_reverse(&scenario).await;
    writer.reach(MIN_TRANSACTIONS / 2).await;
    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    writer.reach(MIN_TRANSACTIONS).await;
    let back = writer.stop().await;
    reverse
        .wait_step(&scenario.node, StepKind::IncrTransfer, &ACTIVE)
        .await
        .unwrap();
    // OceanBase is read in rounds: what the end of its log was is in the next one.
    reverse.wait_caught_up(&scenario.node).await.unwrap();
    let rows = scenario.assert_equal("shop", &TABLES).await.unwrap();
    let mut source = scenario.source.client().await.unwrap();
    for (id, n) in [(2, written), (3, back)] {
        let counted = format!("SELECT n FROM shop.accounts WHERE id = {id}");
        assert_eq!(source.query_count(&counted).await.unwrap(), n);
    }
    println!("{destination}: {written} transactions went over, {back} came back; {rows} rows are equal");
    // Polling keeps no schema history under `ddl: stop`.
    if !matches!(destination, ServerKind::SeekDb) {
        Box::pin(undecodable_rows_are_copied_back(&mut scenario, &reverse)).await;
    }
}

/// The reverse project has DDL in its backlog and no schema history, as after an upgrade.
async fn undecodable_rows_are_copied_back(scenario: &mut Scenario, reverse: &ProjectClient) {
    let recopy = [
        "project",
        "recopy",
        reverse.name.as_str(),
        "--table",
        "shop.accounts",
        "--yes",
    ];
    let all = ["project", "recopy", reverse.name.as_str(), "--all", "--yes"];
    assert!(
        scenario.node.client(&all).is_err(),
        "a healthy one gets no full import"
    );
    scenario.node.kill().unwrap();
    let forget = "DELETE FROM omsnode_meta.record_v1 WHERE list_name IN ('definitions', 'ddl', 'baseline')";
    sql(&scenario.source, &[forget]).await;
    let alter = "ALTER TABLE shop.accounts MODIFY v VARCHAR(30) AFTER id";
    let backlog = [
        "INSERT INTO shop.accounts VALUES (-1, 7, 'before')",
        "INSERT INTO shop.journal VALUES (-1, 'another table')",
        alter,
    ];
    sql(&scenario.destination, &backlog).await;
    scenario.node.restart().await.unwrap();
    let (code, message) = reverse.wait_failed(&scenario.node).await.unwrap();
    assert_eq!(code, "OMS-SCHEMA-0010", "{message}");
    let failed = reverse.get(&scenario.node).await.unwrap();
    let forward = ProjectClient {
        name: failed.reverse_of,
    };
    let health = forward.get(&scenario.node).await.unwrap().health.unwrap();
    assert_eq!(health.state(), HealthState::Failed, "{health:?}");
    assert_eq!(health.caused_by, failed.id);
    assert_eq!(health.failure.unwrap().code, code);

    sql(&scenario.source, &[alter]).await;
    scenario.node.client(&recopy).unwrap();
    reverse
        .wait_step(&scenario.node, StepKind::IncrTransfer, &ACTIVE)
        .await
        .unwrap();
    sql(
        &scenario.destination,
        &["INSERT INTO shop.accounts VALUES (-3, 'after', 8)"],
    )
    .await;
    reverse.wait_caught_up(&scenario.node).await.unwrap();
    scenario.assert_equal("shop", &TABLES).await.unwrap();
}

/// The way back is made by hand afterwards, not before.
async fn switch_over(scenario: &Scenario) {
    confirmed_switchover(scenario, &["--without-way-back", "made by hand"]).await;
}

/// By the commands that a user has.
async fn confirmed_switchover(scenario: &Scenario, options: &[&str]) {
    let run = |argv: &[&str]| {
        let argv: Vec<&str> = ["project", "switchover"].iter().chain(argv).copied().collect();
        scenario.node.client(&argv).unwrap()
    };
    let reached = |kind: SwitchStepKind, state: SwitchStepState| {
        move |p: &Project| {
            p.switchovers.last().is_some_and(|s| {
                s.steps
                    .iter()
                    .any(|step| step.kind() == kind && step.state() == state)
            })
        }
    };
    run(&[&["start", "test", "--max-lag", "120"], options].concat());
    let asks = reached(SwitchStepKind::WritesStopped, SwitchStepState::NeedsUser);
    let waits = scenario.project.wait(&scenario.node, "writes-stopped", asks);
    waits.await.unwrap();
    let early = start_of_reverse(scenario).await.unwrap_err();
    let why = match scenario.destination.kind() {
        ServerKind::SeekDb => BIDIRECTIONAL_REFUSED,
        // A project cannot get a second reverse project.
        _ if options.is_empty() => "exists",
        _ => SWITCHING_OVER,
    };
    assert!(early.message().contains(why), "{early}");
    run(&["confirm", "test", "writes-stopped"]);
    let over = |p: &Project| {
        let last = p.switchovers.last();
        last.is_some_and(|s| s.state() == SwitchoverState::Done)
    };
    let waits = scenario.project.wait(&scenario.node, "the switchover", over);
    waits.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn back_from_mysql97_after_a_switchover_long() {
    changes_come_back_after_a_switchover(ServerKind::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn back_from_oceanbase_after_a_switchover_long() {
    changes_come_back_after_a_switchover(ServerKind::SeekDb).await;
}

/// A log without the hidden database is found out before anything goes round.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_from_before_the_reverse_project_is_found() {
    let scenario = both_ways(ServerKind::MariaDb, ServerKind::MariaDb).await;
    scenario.launch(scenario.spec(&["shop"])).await.unwrap();
    let forward = scenario.project.clone();
    forward
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    let mut client = scenario.destination.client().await.unwrap();
    client
        .query_drop("INSERT INTO shop.accounts VALUES (9, 0, 'early')")
        .await
        .unwrap();

    start_reverse(&scenario).await;
    crate::ddl::table_states::until("the difference has its alert", async || {
        let alerts = scenario.node.client(&["alert", "list"]).unwrap();
        alerts.contains("oms_sites_differ")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_without_marks_is_refused() {
    let options = || ServerOptions::source().gtid(true);
    let hidden = options().set("binlog_ignore_db", "omsnode_meta");
    let scenario = Scenario::start_with(ServerKind::MariaDb, options(), ServerKind::MariaDb, hidden)
        .await
        .unwrap();
    for server in [&scenario.source, &scenario.destination] {
        let mut client = server.client().await.unwrap();
        let grant = format!("GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'", server.oms_user());
        client.query_drop(&grant).await.unwrap();
    }
    let mut client = scenario.source.client().await.unwrap();
    client
        .run_all(&[
            "CREATE DATABASE shop",
            "CREATE TABLE shop.accounts (id BIGINT NOT NULL PRIMARY KEY) ENGINE=InnoDB",
        ])
        .await
        .unwrap();
    scenario.launch(scenario.spec(&["shop"])).await.unwrap();
    let step = StepKind::IncrTransfer;
    scenario
        .project
        .wait_step(&scenario.node, step, &ACTIVE)
        .await
        .unwrap();
    let reverse = start_reverse(&scenario).await;
    let (_, message) = reverse.wait_failed(&scenario.node).await.unwrap();
    assert!(message.contains("LOOP_TEST at source"), "{message}");
    assert!(!message.contains("LOOP_TEST at destination"), "{message}");
}
