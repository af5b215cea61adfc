//! Rows of tables without a key are found by a temporary index.

use oms_proto::v1::{
    DdlSynchronization, StartSwitchoverRequest, StepKind, StepState, Steps, SwitchStepKind, SwitchStepState,
    SwitchoverState,
};
use oms_testbed::{Client, Scenario, ServerKind, ServerOptions};

use crate::switchover::{confirmation, decide, start, wait_at, wait_state};

const TABLES: [&str; 4] = ["visits", "grows", "small", "files"];
const ROWS: u64 = 3_000;

async fn indexed(there: &mut Client) -> Vec<String> {
    let query = "SELECT DISTINCT table_name FROM information_schema.statistics \
                 WHERE table_schema = 'bare' AND index_name = 'omsnode_row_lookup' ORDER BY 1";
    there.query_strings(query).await.unwrap().concat()
}

async fn launched(
    destination: ServerKind,
    options: ServerOptions,
    scans: bool,
) -> (Scenario, Client, Client) {
    let logged = ServerOptions::source().gtid(true);
    let scenario = Scenario::start_with(ServerKind::MariaDb, logged, destination, options)
        .await
        .unwrap();
    let (mut source, mut there) = (
        scenario.source.client().await.unwrap(),
        scenario.destination.client().await.unwrap(),
    );
    for client in [&mut source, &mut there] {
        client
            .query_drop("GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'")
            .await
            .unwrap();
    }
    let setup = [
        "CREATE DATABASE bare DEFAULT CHARSET utf8mb4".to_owned(),
        "USE bare".to_owned(),
        "CREATE TABLE visits (kind ENUM('a', 'b'), page VARCHAR(500), note TEXT, town CHAR(9) CHARSET latin1, seen INT)".to_owned(),
        format!("INSERT INTO visits SELECT 'a', CONCAT('/p/', seq), IF(seq % 2, NULL, 'grün'), 'Köln', 0 FROM seq_1_to_{ROWS}"),
        // Equal under the collation, and equal altogether.
        "INSERT INTO visits (page) VALUES ('x'), ('X'), ('x '), ('same'), ('same'), ('same'), ('same')".to_owned(),
        "CREATE TABLE grows (a INT)".to_owned(),
        format!("INSERT INTO grows SELECT seq FROM seq_1_to_{ROWS}"),
        "CREATE TABLE small (a INT)".to_owned(),
        "INSERT INTO small VALUES (1), (1), (2), (2), (3)".to_owned(),
        "CREATE TABLE files (n INT, body BLOB)".to_owned(),
    ];
    source.run_all(&setup).await.unwrap();
    let mut spec = scenario.spec(&["bare"]);
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        incremental: true,
        verification: false,
    });
    let incremental = spec.incremental.get_or_insert_default();
    incremental.set_ddl(DdlSynchronization::Follow);
    incremental.scan_keyless_tables = scans;
    scenario.launch(spec).await.unwrap();
    scenario
        .project
        .wait_step(&scenario.node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await
        .unwrap();
    (scenario, source, there)
}

async fn applied(scenario: &Scenario, source: &mut Client, statements: &[&str]) {
    source.run_all(statements).await.unwrap();
    scenario.project.wait_caught_up(&scenario.node).await.unwrap();
    scenario.assert_equal("bare", &TABLES).await.unwrap();
}

const CHANGES: [&str; 10] = [
    "UPDATE visits SET seen = seen + 1",
    "UPDATE visits SET seen = 7 WHERE BINARY page = 'X'",
    "DELETE FROM visits WHERE BINARY page = 'x '",
    "DELETE FROM visits WHERE page = 'same' LIMIT 3",
    "INSERT INTO grows VALUES (0)",
    // Equal changes, of which the later ones are of rows that the earlier ones made.
    "BEGIN",
    "UPDATE small SET a = a + 1",
    "UPDATE small SET a = a + 1",
    "DELETE FROM small WHERE a = 4",
    "COMMIT",
];

async fn rows_read(there: &mut Client) -> u64 {
    let status = "SHOW GLOBAL STATUS WHERE Variable_name IN ('Handler_read_rnd_next', 'Handler_read_next')";
    let counts = there.query_strings(status).await.unwrap();
    counts.iter().map(|row| row[1].parse::<u64>().unwrap()).sum()
}

async fn the_index_comes_and_goes(destination: ServerKind) {
    let (scenario, mut source, mut there) =
        launched(destination, ServerOptions::source().gtid(true), false).await;
    applied(&scenario, &mut source, &CHANGES).await;
    assert_eq!(indexed(&mut there).await, ["visits"]);

    if destination != ServerKind::SeekDb {
        let changes = 200;
        let before = rows_read(&mut there).await;
        for n in 0..changes {
            source
                .query_drop(&format!(
                    "UPDATE visits SET seen = 5 WHERE page = '/p/{}'",
                    ROWS - n
                ))
                .await
                .unwrap();
        }
        scenario.project.wait_caught_up(&scenario.node).await.unwrap();
        let read = rows_read(&mut there).await - before;
        assert!(
            read < changes * ROWS / 10,
            "{read} rows were read for {changes} changes"
        );
    }

    // A transaction that is too large for memory, and has written the table when it needs the index.
    let streamed = [
        "BEGIN",
        "INSERT INTO files SELECT seq, REPEAT(MD5(seq), 500) FROM seq_1_to_1300",
        "UPDATE files SET n = -n WHERE n % 100 = 0",
        "COMMIT",
    ];
    applied(&scenario, &mut source, &streamed).await;
    assert_eq!(indexed(&mut there).await, ["files", "visits"]);

    // The index would make this fail.
    applied(&scenario, &mut source, &["ALTER TABLE visits MODIFY page TEXT"]).await;
    assert_eq!(indexed(&mut there).await, ["files"]);
    applied(
        &scenario,
        &mut source,
        &["DELETE FROM visits WHERE page = '/p/9'"],
    )
    .await;
    assert_eq!(indexed(&mut there).await, ["files", "visits"]);

    start(&scenario.node, StartSwitchoverRequest::default())
        .await
        .unwrap();
    wait_at(
        &scenario,
        SwitchStepKind::WritesStopped,
        SwitchStepState::NeedsUser,
    )
    .await;
    decide(&scenario.node, confirmation()).await.unwrap();
    wait_state(&scenario, SwitchoverState::Done).await;
    assert!(indexed(&mut there).await.is_empty());

    // The reverse project adds its own, which its release removes.
    let back = oms_testbed::ProjectClient {
        name: "test (reverse)".to_owned(),
    };
    there
        .query_drop("UPDATE bare.grows SET a = -1 WHERE a = 5")
        .await
        .unwrap();
    back.wait_caught_up(&scenario.node).await.unwrap();
    scenario.assert_equal("bare", &TABLES).await.unwrap();
    assert_eq!(indexed(&mut source).await, ["grows"]);
    back.pause(&scenario.node).await.unwrap().unwrap();
    back.release(&scenario.node).await.unwrap().unwrap();
    back.wait_released(&scenario.node).await.unwrap();
    assert!(indexed(&mut source).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn at_mariadb() {
    Box::pin(the_index_comes_and_goes(ServerKind::MariaDb)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn at_mysql97_long() {
    Box::pin(the_index_comes_and_goes(ServerKind::Mysql97)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn at_oceanbase_long() {
    Box::pin(the_index_comes_and_goes(ServerKind::SeekDb)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_option_or_the_privilege_rows_are_found_by_scans() {
    let (scenario, mut source, mut there) =
        launched(ServerKind::MariaDb, ServerOptions::destination(), true).await;
    applied(&scenario, &mut source, &CHANGES[1..]).await;
    assert!(indexed(&mut there).await.is_empty());
    there
        .query_drop("REVOKE INDEX ON *.* FROM 'oms'@'%'")
        .await
        .unwrap();
    scenario
        .node
        .client(&["project", "set", "test", "incremental.scan_keyless_tables=false"])
        .unwrap();
    applied(
        &scenario,
        &mut source,
        &["UPDATE visits SET seen = 9 WHERE page = '/p/1'"],
    )
    .await;
    assert!(indexed(&mut there).await.is_empty());
}

/// A project that reads the destination of another, and stops at DDL, passes over the index.
#[tokio::test(flavor = "multi_thread")]
async fn a_reader_of_the_destination_goes_on() {
    let (scenario, mut source, _) =
        launched(ServerKind::MariaDb, ServerOptions::source().gtid(true), false).await;
    let next = oms_testbed::ProjectClient {
        name: "next".to_owned(),
    };
    let mut spec = next.spec(&["bare"]);
    (spec.source, spec.destination) = (spec.destination, spec.source);
    spec.databases[0].rename_to = "copy".to_owned();
    scenario.launch(spec).await.unwrap();
    next.wait_caught_up(&scenario.node).await.unwrap();
    applied(
        &scenario,
        &mut source,
        &["DELETE FROM visits WHERE page = '/p/9'"],
    )
    .await;
    next.wait_caught_up(&scenario.node).await.unwrap();
    assert_eq!(
        source
            .query_count("SELECT COUNT(*) FROM copy.visits")
            .await
            .unwrap(),
        ROWS + 6
    );
}
