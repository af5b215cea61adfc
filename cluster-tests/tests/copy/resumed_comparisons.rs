//! Counts the rows that repairs, verifications and a switchover's preparation read when they are interrupted.

use oms_proto::v1::{SwitchStepKind, SwitchStepState};
use oms_testbed::{OmsNode, ProjectClient, Scenario, Server, ServerKind::MariaDb, ServerOptions};

use crate::{
    ddl::table_states::{until, value},
    usage::{
        stop_advice::{ends, sql},
        stops::create,
    },
};

/// The rows of `d.large`.
const ROWS: u64 = 30_000;
/// No verification follows a repair, whose reads would be counted too.
const UNVERIFIED: &str = "steps: {schema: true, full: true, incremental: true}";
const REPAIR: &str = "project repair p --table d.early --table d.large --yes";
const DAMAGE: [&str; 2] = [
    "UPDATE d.large SET p = 7 WHERE id % 500 = 1",
    "UPDATE d.early SET p = 7 WHERE id < 50",
];

/// Migrates the tables after these further statements. A comparison of them then takes about four seconds.
async fn migrated(statements: &[&str], spec: &str, goal: &str) -> Scenario {
    let s = Scenario::start_with(
        MariaDb,
        ServerOptions::source().gtid(true),
        MariaDb,
        ServerOptions::source().gtid(true),
    )
    .await
    .unwrap();
    let tables = [
        "SET GLOBAL userstat = 1",
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE users (id INT PRIMARY KEY) SELECT seq id FROM seq_0_to_99",
        "CREATE TABLE early (id INT PRIMARY KEY, p INT) SELECT seq id, seq % 100 p FROM seq_0_to_999",
        "CREATE TABLE large (id INT PRIMARY KEY, p INT) SELECT seq id, seq % 1000 p FROM seq_1_to_30000",
    ];
    sql(
        &s.source,
        &[&tables[..], statements, &["ANALYZE TABLE early, large"]].concat(),
    )
    .await;
    sql(&s.destination, &["GRANT ALL ON *.* TO 'oms'@'%'"]).await;

    let spec = format!("databases: [d]\n{spec}");
    let (code, said) = create(&s, &spec, &format!(" --start --until {goal}"));
    assert_eq!(code, 0, "{said}");
    ends(0, &s, "project set p verify.max_rows_per_second=12000");
    reset_counts(&s.source).await;
    s
}

pub(crate) async fn reset_counts(server: &Server) {
    sql(server, &["FLUSH LOCAL TABLE_STATISTICS"]).await;
}

pub(crate) async fn rows_read(server: &Server, table: &str) -> u64 {
    let query = format!(
        "SELECT IFNULL(SUM(rows_read), 0) FROM information_schema.table_statistics WHERE table_name = '{table}'"
    );
    value(server, &query).await.parse().unwrap()
}

/// The chunks in the journals at the destination.
pub(crate) async fn recorded_chunks(destination: &Server) -> u32 {
    let query = r#"SELECT COUNT(*) FROM omsnode_meta.record_v1 WHERE content LIKE '{"chunk"%'"#;
    value(destination, query).await.parse().unwrap()
}

pub(crate) async fn until_recorded(destination: &Server, chunks: u32) {
    until("the checkpoints", async || {
        recorded_chunks(destination).await >= chunks
    })
    .await;
}

pub(crate) async fn until_prepared(node: &OmsNode, project: &ProjectClient) {
    until("the preparation", async || {
        let project = project.get(node).await.unwrap();
        let mut steps = project
            .switchovers
            .iter()
            .flat_map(|switchover| &switchover.steps);
        steps.any(|step| step.kind() == SwitchStepKind::Prepared && step.state() == SwitchStepState::Done)
    })
    .await;
}

/// Kills the node when about 70 % of the chunks are recorded, and counts from zero.
async fn kill_late(s: &mut Scenario, meanwhile: &[&str]) {
    until_recorded(&s.destination, 7).await;
    s.node.kill().unwrap();
    sql(&s.source, meanwhile).await;
    reset_counts(&s.source).await;
    s.node.restart().await.unwrap();
}

/// `passes`: how often an undisturbed comparison reads each row.
async fn assert_resumed(s: &Scenario, passes: u64) {
    assert_eq!(rows_read(&s.source, "early").await, 0);
    let read = rows_read(&s.source, "large").await;
    assert!(read < passes * ROWS * 6 / 10, "{read} rows were read again");
}

async fn assert_repaired(s: &Scenario) {
    ends(0, s, "project wait p --timeout 2m");
    s.assert_equal("d", &["users", "early", "large"]).await.unwrap();
    let left = "SELECT COUNT(*) FROM omsnode_meta.record_v1 WHERE list_name LIKE 'repair/%'";
    assert_eq!(value(&s.destination, left).await, "0");
}

async fn repair_resumes_and_a_new_request_begins_again(spec: &str) {
    let mut s = migrated(&[], spec, "monitoring").await;
    sql(&s.destination, &DAMAGE).await;
    ends(0, &s, REPAIR);
    kill_late(&mut s, &["UPDATE d.large SET p = 8 WHERE id IN (1, 30000)"]).await;
    ends(0, &s, "project wait p --timeout 2m");
    // A chunk that differs is read for its checksum, and then for its rows.
    assert_resumed(&s, 2).await;
    assert_repaired(&s).await;

    ends(0, &s, REPAIR);
    until_recorded(&s.destination, 3).await;
    sql(&s.destination, &DAMAGE).await;
    ends(0, &s, REPAIR);
    ends(0, &s, "project set p verify.max_rows_per_second=0");
    assert_repaired(&s).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_resumes_and_a_new_request_begins_again() {
    Box::pin(repair_resumes_and_a_new_request_begins_again(UNVERIFIED)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_by_full_import_resumes_and_a_new_request_begins_again_long() {
    let spec = format!("{UNVERIFIED}\nconflicts: {{winner: last_writer}}");
    Box::pin(repair_resumes_and_a_new_request_begins_again(&spec)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_repair_of_children_resumes_in_a_later_snapshot() {
    let ties = [
        "ALTER TABLE early ADD FOREIGN KEY (p) REFERENCES users (id) ON DELETE CASCADE",
        "ALTER TABLE large ADD FOREIGN KEY (p) REFERENCES early (id) ON DELETE CASCADE ON UPDATE CASCADE",
    ];
    let mut s = migrated(&ties, UNVERIFIED, "monitoring").await;
    sql(&s.destination, &DAMAGE).await;
    ends(0, &s, REPAIR);

    // The actions reach repaired and damaged rows, and would be wrong if they ran twice.
    let changes = [
        "DELETE FROM d.users WHERE id = 7",
        "UPDATE d.early SET id = 2000 WHERE id = 1",
        "UPDATE d.early SET id = 1 WHERE id = 3",
        "UPDATE d.large SET id = -1 WHERE id = 29501",
    ];
    kill_late(&mut s, &changes).await;
    ends(0, &s, "project wait p --timeout 2m");
    assert_resumed(&s, 2).await;
    assert_repaired(&s).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_verification_and_a_preparation_resume() {
    let mut s = migrated(&[], "", "verified").await;
    ends(0, &s, "project verify p");
    kill_late(&mut s, &["DO 0"]).await;
    ends(0, &s, "project watch p --until verified --timeout 2m");
    assert_resumed(&s, 1).await;

    ends(0, &s, "project switchover start p --no-reverse test --yes");
    kill_late(&mut s, &["UPDATE d.large SET p = 8 WHERE id = 1"]).await;
    until_prepared(&s.node, &ProjectClient { name: "p".to_owned() }).await;
    assert_resumed(&s, 1).await;
}
