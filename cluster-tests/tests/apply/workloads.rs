//! The backlog of every ordinary workload takes at most 5 statements for 100 changes, and reads few rows for each.
#![allow(clippy::print_stdout, reason = "the costs show the margin")]

use oms_proto::v1::{PartialRows, ProjectSpec, ProjectState, Steps};
use oms_testbed::{Client, ProjectClient, Scenario, ServerKind, ServerOptions, Workload};

const CHANGES: u64 = 20_000;

const STATEMENTS: &str = "^Com_(insert|replace|update|delete|select)";
/// They include the rows of a statement's own list, and those that a cascade changes.
const ROWS_READ: &str = "^Handler_read";
/// A joined UPDATE at MySQL reads five for each row.
const MAX_ROWS_READ_PER_CHANGE: f64 = 6.0;

async fn count(destination: &mut Client, counters: &str) -> u64 {
    let query = format!("SHOW GLOBAL STATUS WHERE Variable_name REGEXP '{counters}'");
    let counters = destination.query_strings(&query).await.unwrap();
    counters.iter().map(|row| row[1].parse::<u64>().unwrap()).sum()
}

async fn backlogs_take_few_statements(kind: ServerKind, row_image: &str, is_safe: bool) {
    let source = ServerOptions::source()
        .gtid(true)
        .set("binlog_row_image", row_image);
    let scenario = Scenario::start_with(kind, source, kind, ServerOptions::destination())
        .await
        .unwrap();
    let node = &scenario.node;
    let mut destination = scenario.destination.client().await.unwrap();
    let mut source = scenario.source.client().await.unwrap();
    let mut costs = Vec::new();
    let mut reads = Vec::new();

    // A table with a second unique key needs full images.
    for workload in Workload::ALL
        .iter()
        .filter(|w| row_image == "FULL" || w.name != "shop")
    {
        let mut writer = workload.create(&scenario.source, 4_000).await.unwrap();
        let stray = format!("`{}`.stray", workload.name);
        source
            .query_drop(&format!("CREATE TABLE {stray} (id INT PRIMARY KEY)"))
            .await
            .unwrap();
        let project = ProjectClient {
            name: workload.name.to_owned(),
        };
        let steps = Steps {
            schema: true,
            full: true,
            incremental: true,
            verification: false,
        };
        let mut spec = ProjectSpec {
            steps: Some(steps),
            ..project.spec(&[workload.name])
        };
        if row_image != "FULL" {
            spec.incremental
                .get_or_insert_default()
                .set_partial_rows(PartialRows::Apply);
        }
        node.launch(spec).await.unwrap();
        project.wait_caught_up(node).await.unwrap();

        let mut resume = vec!["project", "resume", workload.name];
        if is_safe {
            // Safe mode is offered after a duplicate.
            for end in [&mut destination, &mut source] {
                end.query_drop(&format!("INSERT INTO {stray} VALUES (1)"))
                    .await
                    .unwrap();
            }
            project.wait_failed(node).await.unwrap();
            resume.push("--safe-mode");
        } else {
            project.pause(node).await.unwrap().unwrap();
            project
                .wait(node, "a pause", |p| p.state() == ProjectState::Suspend)
                .await
                .unwrap();
        }

        let before = count(&mut destination, STATEMENTS).await;
        let read_before = count(&mut destination, ROWS_READ).await;
        let changes = writer.write_until(CHANGES).await.unwrap();
        node.client(&resume).unwrap();
        project.wait_caught_up(node).await.unwrap();
        let read = count(&mut destination, ROWS_READ).await - read_before;
        reads.push((workload.name, read as f64 / changes as f64));
        let sent = count(&mut destination, STATEMENTS).await - before;
        costs.push((workload.name, 100.0 * sent as f64 / changes as f64));

        scenario
            .assert_equal(workload.name, &workload.tables())
            .await
            .unwrap();
        project.pause(node).await.unwrap().unwrap();
        project.release(node).await.unwrap().unwrap();
    }
    println!("statements for 100 changes: {costs:.1?}");
    assert!(costs.iter().all(|(_, cost)| *cost <= 5.0), "{costs:.1?}");
    println!("rows read for each change: {reads:.1?}");
    assert!(
        reads.iter().all(|(_, read)| *read <= MAX_ROWS_READ_PER_CHANGE),
        "{reads:.1?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn at_mariadb() {
    Box::pin(backlogs_take_few_statements(ServerKind::MariaDb, "FULL", false)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn in_safe_mode_long() {
    Box::pin(backlogs_take_few_statements(ServerKind::MariaDb, "FULL", true)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_minimal_images_at_mysql_long() {
    Box::pin(backlogs_take_few_statements(
        ServerKind::Mysql84,
        "MINIMAL",
        false,
    ))
    .await;
}
