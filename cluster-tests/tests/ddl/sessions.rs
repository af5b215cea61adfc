//! DDL leaves the source's rows at the destination, whatever session it ran in and however many steps OceanBase needs.

use oms_proto::v1::{
    DdlDecision, DdlSynchronization, DecideDdlRequest, IncrementalOptions, ListDdlRequest, ProjectState,
    StepKind, StepState, Steps,
};
use oms_testbed::{Scenario, ServerKind};

use crate::wording::{DIFFER_IN_CASE, GETS_AUTO_INCREMENT};

/// Starts a project of its own for a new database with these tables.
pub(crate) async fn follow(scenario: &mut Scenario, database: &str, tables: &[&str]) {
    let mut client = scenario.source.client().await.unwrap();
    let create = format!("CREATE DATABASE {database} CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci");
    client.query_drop(&create).await.unwrap();
    run(scenario, database, tables).await;
    database.clone_into(&mut scenario.project.name);
    let mut spec = scenario.spec(&[database]);
    spec.incremental = Some(IncrementalOptions {
        ddl: DdlSynchronization::Follow as i32,
        rebuild: oms_proto::v1::RebuildPolicy::Ask as i32,
        ..Default::default()
    });
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        incremental: true,
        verification: false,
    });
    scenario.launch(spec).await.unwrap();
    monitoring(scenario).await;
}

pub(crate) async fn monitoring(scenario: &Scenario) {
    let (project, step) = (&scenario.project, StepKind::IncrTransfer);
    project
        .wait_step(&scenario.node, step, &[StepState::Monitoring])
        .await
        .unwrap();
}

/// Runs statements in one session of the source.
pub(crate) async fn run(scenario: &Scenario, database: &str, statements: &[&str]) {
    let mut client = scenario.source.client().await.unwrap();
    client.query_drop(&format!("USE {database}")).await.unwrap();
    for sql in statements {
        client
            .query_drop(sql)
            .await
            .unwrap_or_else(|e| panic!("{sql}\n{e}"));
    }
}

pub(crate) async fn assert_arrives(scenario: &Scenario, tables: &[&str]) {
    let (project, node) = (&scenario.project, &scenario.node);
    let failed = project.wait(node, "a failure", |p| p.state() == ProjectState::Failed);
    tokio::select! {
        Ok(()) = project.wait_caught_up(node) => {}
        failed = failed => panic!("{:?}", failed.map(|project| project.error)),
    }
    assert!(scenario.assert_equal(&project.name, tables).await.unwrap() > 0);
}

/// Waits for the project to stop with these words, and skips the statement.
pub(crate) async fn skip(scenario: &Scenario, words: &str) {
    let (code, message) = scenario.project.wait_failed(&scenario.node).await.unwrap();
    assert!(
        code == "OMS-APPLY-0011" && message.contains(words),
        "{code} {message}"
    );
    let project = scenario.project.name.clone();
    let mut projects = scenario.node.projects().await.unwrap();
    let request = ListDdlRequest {
        project: project.clone(),
        ..Default::default()
    };
    let last = projects
        .list_ddl(request)
        .await
        .unwrap()
        .into_inner()
        .statements
        .pop()
        .unwrap();
    let request = DecideDdlRequest {
        project,
        number: last.number,
        decision: DdlDecision::Skip as i32,
        statements: Vec::new(),
    };
    projects.decide_ddl(request).await.unwrap();
    scenario.project.resume(&scenario.node).await.unwrap().unwrap();
    monitoring(scenario).await;
}

pub(crate) async fn at_destination(scenario: &Scenario, query: &str) -> Vec<String> {
    let mut client = scenario.destination.client().await.unwrap();
    client.query_strings(query).await.unwrap().concat()
}

async fn sessions(scenario: &mut Scenario) {
    let tables = [
        "CREATE TABLE lax (id INT PRIMARY KEY, n INT, s VARCHAR(9), at TIMESTAMP NULL, \
         touched DATETIME DEFAULT '2001-01-01' ON UPDATE CURRENT_TIMESTAMP)",
        "INSERT INTO lax (id, n, s) VALUES (1, NULL, NULL), (2, 300, 'abcdef')",
        "CREATE TABLE zone (id INT PRIMARY KEY, d DATETIME, at TIMESTAMP NULL)",
        "INSERT INTO zone VALUES (1, '2020-01-01 01:00:00', '2020-01-01 20:00:00')",
        "CREATE TABLE modes (id INT PRIMARY KEY, a VARCHAR(9), b VARCHAR(9))",
        "INSERT INTO modes VALUES (1, '12', '34'), (2, '5', NULL)",
    ];
    follow(scenario, "sessions", &tables).await;
    let changes = [
        "SET sql_mode = ''",
        "ALTER TABLE lax MODIFY n TINYINT NOT NULL, MODIFY s VARCHAR(3) NOT NULL, MODIFY at TIMESTAMP NOT NULL",
        "SET sql_mode = DEFAULT, time_zone = '+08:00'",
        "ALTER TABLE lax ADD note TEXT NOT NULL DEFAULT 'none', ADD u UUID NOT NULL",
        "ALTER TABLE zone MODIFY d TIMESTAMP NULL, ADD since TIMESTAMP NOT NULL DEFAULT '2000-01-01', \
         ADD day DATE AS (DATE(at)) STORED",
        "CREATE TABLE parts (c INT PRIMARY KEY) PARTITION BY RANGE (c) (PARTITION p0 VALUES LESS THAN \
         (UNIX_TIMESTAMP('2024-01-02')), PARTITION p1 VALUES LESS THAN MAXVALUE)",
        "INSERT INTO parts VALUES (UNIX_TIMESTAMP('2024-01-01 23:00:00')), (UNIX_TIMESTAMP('2024-01-02 01:00:00'))",
        "ALTER TABLE parts DROP PARTITION p0",
        "SET sql_mode = 'ANSI'",
        "ALTER TABLE modes ADD ab VARCHAR(20) AS (a || b) STORED",
        "SET sql_mode = 'ORACLE'",
        "ALTER TABLE modes ADD born DATE, ADD ba VARCHAR2(20) AS (b || a) STORED",
        "INSERT INTO modes (id, born) VALUES (3, '2020-01-02 03:04:05')",
        "SET sql_mode = DEFAULT, explicit_defaults_for_timestamp = OFF",
        "ALTER TABLE modes ADD at TIMESTAMP",
    ];
    run(scenario, "sessions", &changes).await;
    assert_arrives(scenario, &["lax", "zone", "parts", "modes"]).await;
}

async fn numbers(scenario: &mut Scenario) {
    let tables = [
        "CREATE TABLE added (s VARCHAR(9) NOT NULL UNIQUE)",
        "INSERT INTO added VALUES ('b'), ('C'), ('a')",
        "CREATE TABLE changed (id INT PRIMARY KEY, n INT)",
        "INSERT INTO changed VALUES (1, 0), (2, NULL), (3, 10), (4, 0), (5, 4), (6, 0)",
        "CREATE TABLE keyless (v INT)",
        "INSERT INTO keyless VALUES (2), (1)",
    ];
    follow(scenario, "numbers", &tables).await;
    let changes = [
        "ALTER TABLE added ADD id INT AUTO_INCREMENT PRIMARY KEY FIRST, AUTO_INCREMENT = 100",
        "ALTER TABLE changed MODIFY n INT NOT NULL AUTO_INCREMENT, ADD KEY (n)",
    ];
    run(scenario, "numbers", &changes).await;
    assert_arrives(scenario, &["added", "changed"]).await;
    run(
        scenario,
        "numbers",
        &["ALTER TABLE keyless ADD id INT AUTO_INCREMENT PRIMARY KEY"],
    )
    .await;
    let (_, message) = scenario.project.wait_failed(&scenario.node).await.unwrap();
    assert!(
        message.contains(&format!("column \"id\" {GETS_AUTO_INCREMENT}")),
        "{message}"
    );
    assert_eq!(
        at_destination(scenario, "SELECT * FROM numbers.keyless ORDER BY 1").await,
        ["1", "2"]
    );
}

async fn names(scenario: &mut Scenario) {
    let tables = [
        "CREATE TABLE t (id INT PRIMARY KEY)",
        "INSERT INTO t VALUES (1)",
        "CREATE TABLE Orders (id INT PRIMARY KEY)",
    ];
    follow(scenario, "letters", &tables).await;
    let changes = [
        "DROP TABLE IF EXISTS T",
        "RENAME TABLE Orders TO orders",
        "INSERT INTO orders VALUES (1)",
        "CREATE TABLE T (id INT PRIMARY KEY)",
        "INSERT INTO T VALUES (7)",
        "DROP TABLE T",
        "INSERT INTO t VALUES (2)",
    ];
    run(scenario, "letters", &changes).await;
    skip(scenario, DIFFER_IN_CASE).await;
    assert_arrives(scenario, &["t", "orders"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn from_mariadb_long() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    sessions(&mut scenario).await;
    numbers(&mut scenario).await;
    names(&mut scenario).await;
}

/// Only MySQL 5.7 changes one side of a foreign key at a time.
#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_script_of_mysql_57_long() {
    let mut scenario = Scenario::start(ServerKind::Mysql57, ServerKind::SeekDb)
        .await
        .unwrap();
    let tables = [
        "CREATE TABLE job (name VARCHAR(20) PRIMARY KEY, owner VARCHAR(500), KEY ko (owner(191)))",
        "CREATE TABLE run (name VARCHAR(20) PRIMARY KEY, CONSTRAINT of_job FOREIGN KEY (name) REFERENCES job (name))",
        "INSERT INTO job VALUES ('a', 'x')",
        "INSERT INTO run VALUES ('a')",
    ];
    follow(&mut scenario, "script", &tables).await;
    let changes = [
        "ALTER TABLE job MODIFY owner VARCHAR(64) NOT NULL",
        "SET foreign_key_checks = 0",
        "ALTER TABLE run CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
        "ALTER TABLE job CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
        "INSERT INTO job VALUES ('A', 'y')",
    ];
    run(&scenario, "script", &changes).await;
    assert_arrives(&scenario, &["job", "run"]).await;
    let kept = "SELECT constraint_name FROM information_schema.table_constraints WHERE table_schema = 'script' AND \
                constraint_type = 'FOREIGN KEY' UNION ALL SELECT index_name FROM information_schema.statistics WHERE \
                table_schema = 'script' AND column_name = 'owner'";
    let mut kept = at_destination(&scenario, kept).await;
    kept.sort();
    assert_eq!(kept, ["ko", "of_job"]);
}
