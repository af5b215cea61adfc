//! Tests that both databases converge when applications change the same rows at both and the node dies meanwhile.
#![allow(clippy::print_stdout, reason = "tests")]

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use oms_proto::v1::{
    ConflictOptions, ConflictWinner, CreateProjectRequest, DatabaseSelection, ListConflictsRequest,
    ProjectSpec, RowConflict, StepKind, StepState,
};
use oms_testbed::{Client, ProjectClient, Scenario, ServerKind, ServerOptions};
use tokio::task::JoinHandle;

const ACTIVE: [StepState; 2] = [StepState::Running, StepState::Monitoring];
/// Transactions of each application.
const MIN_TRANSACTIONS: u64 = 400;
/// Rows that both change.
const ROWS: u64 = 12;

/// An application that changes rows which the other one changes, too, until it is stopped.
async fn write(mut client: Client, side: u64, deletes: bool, stop: Arc<AtomicBool>) -> u64 {
    let mut pace = tokio::time::interval(Duration::from_millis(5));
    let mut random = 77 + side;
    for n in 1.. {
        if stop.load(Ordering::Relaxed) && n > MIN_TRANSACTIONS {
            return n;
        }
        pace.tick().await;
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let id = (random >> 33) % ROWS;
        // Both come to the same new keys at about the same time, and to the same old ones.
        let mut statements = vec![
            format!(
                "UPDATE shop.shared SET note = 'side {side}, {n}', version = version + 1 + {} WHERE id = {id}",
                random >> 60
            ),
            format!(
                "INSERT IGNORE INTO shop.shared VALUES ({}, {n}, 'new at side {side}')",
                1_000 + n / 2
            ),
        ];
        if deletes && n % 5 == 0 {
            statements.push(format!("DELETE FROM shop.shared WHERE id = {}", 100 + n / 5));
            statements.push(format!(
                "UPDATE shop.shared SET note = 'side {side}, {n}' WHERE id = {}",
                102 + n / 5
            ));
        }
        for statement in statements {
            // Another writer may hold a lock.
            while let Err(error) = client.query_drop(&statement).await {
                assert!(matches!(error.server_code(), Some(1205 | 1213)), "{error}");
            }
        }
    }
    0
}

async fn conflicts(scenario: &Scenario, project: &ProjectClient) -> Vec<RowConflict> {
    let mut client = scenario.node.projects().await.unwrap();
    let mut request = ListConflictsRequest {
        project: project.name.clone(),
        limit: 50,
        ..Default::default()
    };
    let mut all = Vec::new();
    loop {
        let page = client.list_conflicts(request.clone()).await.unwrap().into_inner();
        all.extend(page.conflicts);
        if page.next == 0 {
            return all;
        }
        request.from = page.next;
    }
}

async fn both_ends_become_equal(rule: ConflictOptions, left: ServerKind, right: ServerKind) {
    let options = || ServerOptions::source().gtid(true);
    let mut scenario = Scenario::start_with(left, options(), right, options())
        .await
        .unwrap();
    let with_oceanbase = left.is_oceanbase() || right.is_oceanbase();
    for server in [&scenario.source, &scenario.destination] {
        let mut client = server.client().await.unwrap();
        let grant = format!("GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'", server.oms_user());
        client.query_drop(&grant).await.unwrap();
    }
    let rows: Vec<String> = (0..ROWS)
        .chain(100..100 + MIN_TRANSACTIONS)
        .map(|id| format!("({id}, 0, 'old')"))
        .collect();
    let mut client = scenario.source.client().await.unwrap();
    client
        .run_all(&[
            "CREATE DATABASE shop",
            "CREATE TABLE shop.shared (id BIGINT NOT NULL PRIMARY KEY, version BIGINT NOT NULL, note VARCHAR(40))",
            &format!("INSERT INTO shop.shared VALUES {}", rows.join(",")),
        ])
        .await
        .unwrap();
    let mut spec = scenario.spec(&[]);
    spec.databases = vec![DatabaseSelection {
        name: "shop".into(),
        ..Default::default()
    }];
    let deletes = rule.winner() != ConflictWinner::Newest;
    spec.conflicts = Some(rule);
    spec.incremental.get_or_insert_default().both_ways = with_oceanbase;
    scenario.launch(spec).await.unwrap();
    let forward = scenario.project.clone();
    forward
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    let back = ProjectClient {
        name: "back".to_owned(),
    };
    let reverse = ProjectSpec {
        name: back.name.clone(),
        reverse_of: forward.name.clone(),
        ..Default::default()
    };
    let mut projects = scenario.node.projects().await.unwrap();
    let request = CreateProjectRequest { spec: Some(reverse) };
    projects.create_project(request).await.unwrap();
    back.start(&scenario.node).await.unwrap().unwrap();
    back.wait_step(&scenario.node, StepKind::IncrTransfer, &ACTIVE)
        .await
        .unwrap();
    back.wait_caught_up(&scenario.node).await.unwrap();

    let stop = Arc::new(AtomicBool::new(false));
    let mut writers: Vec<JoinHandle<u64>> = Vec::new();
    for (side, server) in [&scenario.source, &scenario.destination].into_iter().enumerate() {
        let client = server.client().await.unwrap();
        writers.push(tokio::spawn(write(client, side as u64, deletes, stop.clone())));
    }
    for _ in 0..2 {
        tokio::time::sleep(Duration::from_secs(2)).await;
        scenario.node.kill().unwrap();
        scenario.node.restart().await.unwrap();
    }
    stop.store(true, Ordering::Relaxed);
    let mut written = Vec::new();
    for writer in writers {
        written.push(writer.await.unwrap());
    }
    // What is decided at one end may be a change there that OceanBase shows in its next round.
    for project in [&forward, &back, &forward, &back] {
        project.wait_caught_up(&scenario.node).await.unwrap();
    }
    let rows = scenario.assert_equal("shop", &["shared"]).await.unwrap();
    let decided = [
        conflicts(&scenario, &forward).await,
        conflicts(&scenario, &back).await,
    ];
    println!(
        "{written:?} transactions at each end; {rows} rows are equal; {} and {} conflicts",
        decided[0].len(),
        decided[1].len()
    );
    for list in &decided {
        assert!(!list.is_empty());
        assert!(list.iter().all(|c| c.table == "shared" && !c.key.is_empty()));
    }
    let winners = |list: &[RowConflict]| {
        // Anti-entropy corrects rows at either end.
        let of_links = list.iter().filter(|c| c.id.contains(".incr-sync/"));
        let mut names: Vec<_> = of_links.map(|c| c.winner().name()).collect();
        names.sort_unstable();
        names.dedup();
        names
    };
    // With the newest either may win; else one end does in both directions.
    if deletes {
        assert_eq!(winners(&decided[0]), ["source"]);
        assert_eq!(winners(&decided[1]), ["destination"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_region_has_priority() {
    let rule = ConflictOptions {
        winner: ConflictWinner::Source as i32,
        ..Default::default()
    };
    both_ends_become_equal(rule, ServerKind::MariaDb, ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_region_has_priority_over_oceanbase_long() {
    let rule = ConflictOptions {
        winner: ConflictWinner::Source as i32,
        ..Default::default()
    };
    both_ends_become_equal(rule, ServerKind::MariaDb, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_oceanbase_region_has_priority_long() {
    let rule = ConflictOptions {
        winner: ConflictWinner::Source as i32,
        ..Default::default()
    };
    both_ends_become_equal(rule, ServerKind::SeekDb12, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_newest_wins_long() {
    let rule = ConflictOptions {
        winner: ConflictWinner::Newest as i32,
        column: "version".into(),
        ..Default::default()
    };
    both_ends_become_equal(rule.clone(), ServerKind::MariaDb, ServerKind::Mysql97).await;
    both_ends_become_equal(rule, ServerKind::SeekDb, ServerKind::MariaDb).await;
}
