//! Tests DDL replication with row filters and column projections, and with objects that are created and dropped.
#![allow(clippy::print_stdout, reason = "tests")]

use std::time::Duration;

use oms_proto::v1::{
    AddObjectsRequest, AddedColumn, DatabaseSelection, DdlDecision, DdlSynchronization, DecideDdlRequest,
    IncrementalOptions, NameRule, ObjectChangeState, ObjectName, ProjectSpec, ProjectState,
    RemoveObjectsRequest, StepKind, StepState, Steps, TableSelection,
};
use oms_testbed::{Client, ProjectClient, Scenario, ServerKind};

use crate::{
    selection::objects::{hurry, is_copying, slow, wait_change},
    wording::FILTER_COLUMN_CHANGED,
};

async fn run(client: &mut Client, statements: &[&str]) {
    for statement in statements {
        client
            .query_drop(statement)
            .await
            .unwrap_or_else(|e| panic!("{statement}\n{e}"));
    }
}

fn following(scenario: &Scenario, tables: Vec<TableSelection>) -> ProjectSpec {
    ProjectSpec {
        databases: vec![DatabaseSelection {
            name: "d".into(),
            tables,
            ..Default::default()
        }],
        incremental: Some(IncrementalOptions {
            ddl: DdlSynchronization::Follow as i32,
            rebuild: oms_proto::v1::RebuildPolicy::Ask as i32,
            ..Default::default()
        }),
        ..scenario.spec(&[])
    }
}

fn named(name: &str) -> TableSelection {
    TableSelection {
        name: name.into(),
        ..Default::default()
    }
}

async fn monitoring(scenario: &Scenario, project: &ProjectClient) {
    let states = [StepState::Monitoring];
    project
        .wait_step(&scenario.node, StepKind::IncrTransfer, &states)
        .await
        .unwrap();
}

async fn caught_up(scenario: &Scenario) {
    let waited = tokio::time::timeout(
        Duration::from_secs(300),
        scenario.project.wait_caught_up(&scenario.node),
    );
    if !matches!(waited.await, Ok(Ok(()))) {
        let project = scenario.project.get(&scenario.node).await.unwrap();
        panic!("not caught up: {:?}\n{}", project.error, scenario.node.log());
    }
}

/// The statement that the project stopped at, with its message.
async fn stopped(scenario: &Scenario) -> (u64, String) {
    let (code, message) = scenario.project.wait_failed(&scenario.node).await.unwrap();
    assert_eq!(code, "OMS-APPLY-0011", "{message}");
    let number = message
        .split("statement ")
        .find_map(|rest| rest.split(' ').next()?.parse().ok());
    (number.unwrap_or_else(|| panic!("{message}")), message)
}

async fn skip(scenario: &Scenario, number: u64) {
    let request = DecideDdlRequest {
        project: scenario.project.name.clone(),
        number,
        decision: DdlDecision::Skip as i32,
        statements: Vec::new(),
    };
    let mut projects = scenario.node.projects().await.unwrap();
    projects.decide_ddl(request).await.unwrap();
    scenario.project.resume(&scenario.node).await.unwrap().unwrap();
    monitoring(scenario, &scenario.project).await;
}

/// The destination always holds the filtered and projected source, whatever statements do to columns that
/// move, that do not, and that decide about rows.
#[tokio::test(flavor = "multi_thread")]
async fn statements_about_chosen_rows_and_columns() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut from = scenario.source.client().await.unwrap();
    let mut to = scenario.destination.client().await.unwrap();
    let first = [
        "CREATE DATABASE d CHARACTER SET utf8mb4",
        "CREATE TABLE d.o (id INT PRIMARY KEY, state VARCHAR(10), secret INT, total INT, note TEXT, KEY kt (total))",
        "INSERT INTO d.o VALUES (1, 'open', 7, 10, 'a'), (2, 'Open', 7, 20, 'b'), (3, 'done', 7, 30, 'c')",
    ];
    run(&mut from, &first).await;
    let chosen = TableSelection {
        filter: "state = 'open'".into(),
        omit_columns: vec!["secret".into()],
        rename_columns: vec![NameRule {
            from: "total".into(),
            to: "amount".into(),
        }],
        add_columns: vec![AddedColumn {
            name: "region".into(),
            r#type: "VARCHAR(2)".into(),
            value: "'eu'".into(),
        }],
        ..named("o")
    };
    scenario.launch(following(&scenario, vec![chosen])).await.unwrap();
    monitoring(&scenario, &scenario.project).await;
    let changes = [
        "USE d",
        "ALTER TABLE o ADD n INT NOT NULL DEFAULT 5 AFTER total, ADD INDEX kn (n, total)",
        "INSERT INTO o VALUES (4, 'open', 7, 40, 1, 'd'), (5, 'done', 7, 50, 1, 'e')",
        "UPDATE o SET state = IF(id = 1, 'done', 'open') WHERE id IN (1, 3)",
        // What does not move changes, and with it the rows of the log but nothing that is seen of them.
        "ALTER TABLE o MODIFY secret VARCHAR(30) FIRST",
        "INSERT INTO o VALUES ('hidden', 6, 'open', 60, 1, 'f')",
        "ALTER TABLE o DROP secret",
        "INSERT INTO o VALUES (7, 'ÖPEN ', 70, 1, 'g')",
        "ALTER TABLE o MODIFY total BIGINT, DROP note, MODIFY state VARCHAR(20)",
        "INSERT INTO o VALUES (8, 'open', 8000000000, 1)",
        "UPDATE o SET total = total + 1 WHERE id < 8",
    ];
    run(&mut from, &changes).await;
    let compare = async |from: &mut Client, to: &mut Client| {
        let wanted = "SELECT id, state, total, n, 'eu' FROM d.o WHERE state = 'open' ORDER BY id";
        let found = "SELECT id, state, amount, n, region FROM d.o ORDER BY id";
        let (wanted, found) = (
            from.query_rows(wanted).await.unwrap(),
            to.query_rows(found).await.unwrap(),
        );
        assert!(wanted.len() > 5 && wanted == found, "{wanted:?}\n{found:?}");
    };
    caught_up(&scenario).await;
    compare(&mut from, &mut to).await;
    let columns = "SELECT GROUP_CONCAT(column_name ORDER BY ordinal_position) FROM information_schema.columns WHERE \
                   table_schema = 'd' AND table_name = 'o'";
    assert_eq!(
        to.query_strings(columns).await.unwrap()[0][0],
        "id,state,amount,n,region"
    );

    // Which rows move could change, and the log would not say so.
    run(
        &mut from,
        &[
            "ALTER TABLE o MODIFY state VARCHAR(8)",
            "INSERT INTO o VALUES (9, 'open', 9, 9)",
        ],
    )
    .await;
    let (number, message) = stopped(&scenario).await;
    assert!(message.contains(FILTER_COLUMN_CHANGED), "{message}");
    skip(&scenario, number).await;
    caught_up(&scenario).await;
    compare(&mut from, &mut to).await;

    // After the user's decision, rows are judged by the new collation.
    let changes = [
        "UPDATE o SET state = 'open' WHERE state = 'open'",
        "ALTER TABLE o MODIFY state VARCHAR(8) COLLATE utf8mb4_bin",
        "INSERT INTO o VALUES (10, 'Open', 10, 10), (11, 'open', 11, 11)",
    ];
    run(&mut from, &changes).await;
    let (number, message) = stopped(&scenario).await;
    assert!(message.contains(FILTER_COLUMN_CHANGED), "{message}");
    skip(&scenario, number).await;
    caught_up(&scenario).await;
    compare(&mut from, &mut to).await;
    let result = scenario.project.verify(&scenario.node).await.unwrap();
    assert!(result.consistent, "{result:?}");
}

/// DDL during its copy fails the addition of a table, and not the project. Once it has joined its DDL is replicated. Then it leaves.
#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_changes_joins_and_leaves() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut from = scenario.source.client().await.unwrap();
    let first = [
        "CREATE DATABASE d CHARACTER SET utf8mb4",
        "CREATE TABLE d.a (id INT PRIMARY KEY)",
        "CREATE TABLE d.b (id INT PRIMARY KEY)",
        "INSERT INTO d.a VALUES (1)",
        "INSERT INTO d.b SELECT seq FROM d.seq_1000_to_10999",
    ];
    run(&mut from, &first).await;
    let mut spec = following(&scenario, vec![named("a")]);
    spec.full = Some(slow());
    // A verification would find a table that changes.
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        incremental: true,
        verification: false,
    });
    scenario.launch(spec).await.unwrap();
    let project = scenario.project.clone();
    monitoring(&scenario, &project).await;
    run(
        &mut from,
        &["ALTER TABLE d.b ADD early INT", "ALTER TABLE d.a ADD early INT"],
    )
    .await;
    caught_up(&scenario).await;
    let request = AddObjectsRequest {
        project: project.name.clone(),
        databases: vec![DatabaseSelection {
            name: "d".into(),
            tables: vec![named("b")],
            ..Default::default()
        }],
    };
    let mut projects = scenario.node.projects().await.unwrap();
    let added = projects.add_objects(request).await.unwrap().into_inner();
    project
        .wait(&scenario.node, "the copy", is_copying)
        .await
        .unwrap();
    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    let changes = |n: u32| {
        [
            format!("ALTER TABLE d.b ADD c{n} INT DEFAULT {n}"),
            format!("INSERT INTO d.b (id) VALUES ({n})"),
            format!("UPDATE d.b SET c{n} = id WHERE id > 999"),
            format!("INSERT INTO d.a (id) VALUES ({n} + 100)"),
        ]
    };
    from.run_all(&changes(0)).await.unwrap();
    let failed = wait_change(&project, &scenario.node, ObjectChangeState::Failed).await;
    assert_eq!(failed.state(), ProjectState::RunningModifying);
    hurry(&scenario.node, &added.changes.last().unwrap().sub_project).await;
    let rebuild = ["project", "rebuild", &project.name, "--table", "d.b", "--yes"];
    scenario.node.client(&rebuild).unwrap();
    wait_change(&project, &scenario.node, ObjectChangeState::Succeeded).await;
    from.run_all(&changes(1)).await.unwrap();
    caught_up(&scenario).await;
    scenario.assert_equal("d", &["a", "b"]).await.unwrap();
    let mut to = scenario.destination.client().await.unwrap();
    let columns =
        "SELECT COUNT(*) FROM information_schema.columns WHERE table_schema = 'd' AND table_name = 'b'";
    assert_eq!(to.query_count(columns).await.unwrap(), 4);

    // A table that stops the project is removed from it, and the project resumes.
    run(
        &mut from,
        &[
            "RENAME TABLE d.b TO d.elsewhere",
            "INSERT INTO d.a (id) VALUES (99)",
        ],
    )
    .await;
    stopped(&scenario).await;
    let request = RemoveObjectsRequest {
        project: project.name.clone(),
        objects: vec![ObjectName {
            database: "d".into(),
            table: "b".into(),
        }],
    };
    let mut projects = scenario.node.projects().await.unwrap();
    projects.remove_objects(request).await.unwrap();
    project.resume(&scenario.node).await.unwrap().unwrap();
    monitoring(&scenario, &project).await;
    caught_up(&scenario).await;
    scenario.assert_equal("d", &["a"]).await.unwrap();
    assert_eq!(to.query_count("SELECT COUNT(*) FROM d.b").await.unwrap(), 10_002);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_with_a_filter_follows_new_tables() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut from = scenario.source.client().await.unwrap();
    run(
        &mut from,
        &[
            "CREATE DATABASE d",
            "CREATE TABLE d.o (id INT PRIMARY KEY)",
            "CREATE DATABASE whole",
            "CREATE TABLE whole.t (id INT PRIMARY KEY)",
        ],
    )
    .await;
    let filtered = TableSelection {
        filter: "id > 1".into(),
        ..named("o")
    };
    let mut spec = following(&scenario, vec![filtered]);
    spec.databases.extend(scenario.spec(&["whole"]).databases);
    scenario.launch(spec).await.unwrap();
    monitoring(&scenario, &scenario.project).await;
    let changes = [
        "CREATE TABLE whole.fresh (id INT PRIMARY KEY)",
        "INSERT INTO whole.fresh VALUES (1), (2)",
        "INSERT INTO d.o VALUES (1), (2)",
    ];
    run(&mut from, &changes).await;
    caught_up(&scenario).await;
    assert_eq!(scenario.assert_equal("whole", &["fresh"]).await.unwrap(), 2);
    let mut to = scenario.destination.client().await.unwrap();
    assert_eq!(to.query_strings("SELECT id FROM d.o").await.unwrap(), [["2"]]);

    // The history takes in a database that it did not know.
    let other = [
        "CREATE DATABASE other",
        "CREATE TABLE other.t (id INT PRIMARY KEY)",
        "INSERT INTO other.t VALUES (1)",
    ];
    run(&mut from, &other).await;
    crate::selection::objects::add_table(&scenario.project, &scenario.node, "other", "t").await;
    caught_up(&scenario).await;
    run(
        &mut from,
        &[
            "ALTER TABLE other.t ADD n INT",
            "INSERT INTO other.t VALUES (2, 2)",
        ],
    )
    .await;
    caught_up(&scenario).await;
    assert_eq!(scenario.assert_equal("other", &["t"]).await.unwrap(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_verification_right_after_a_rename_knows_the_new_name() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut from = scenario.source.client().await.unwrap();
    run(
        &mut from,
        &["CREATE DATABASE d", "CREATE TABLE d.t0 (id INT PRIMARY KEY)"],
    )
    .await;
    scenario.launch(following(&scenario, Vec::new())).await.unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    project
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    for n in 1..=10 {
        run(&mut from, &[&format!("RENAME TABLE d.t{} TO d.t{n}", n - 1)]).await;
        caught_up(&scenario).await;
        assert!(project.verify(node).await.unwrap().consistent);
        let tables = project.verified_tables(node).await.unwrap();
        assert_eq!(
            tables.into_iter().map(|t| t.table).collect::<Vec<_>>(),
            [format!("t{n}")]
        );
    }
}
