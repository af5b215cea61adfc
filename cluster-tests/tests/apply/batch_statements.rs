//! A batch's statements lock only their own rows, and fit the destination's packets.

use oms_proto::v1::{StepKind, StepState};
use oms_testbed::{Scenario, ServerKind, ServerOptions};

use crate::usage::stop_advice::sql;

const PACKET_BYTES: u64 = 1 << 20;

async fn migrated(kind: ServerKind, schema: &[&str]) -> Scenario {
    let destination = ServerOptions::destination().set("max_allowed_packet", &PACKET_BYTES.to_string());
    let s = Scenario::start_with(ServerKind::MariaDb, ServerOptions::source(), kind, destination)
        .await
        .unwrap();
    sql(&s.source, &[&["CREATE DATABASE d", "USE d"], schema].concat()).await;

    s.launch(s.spec(&["d"])).await.unwrap();
    s.project
        .wait_step(&s.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    s
}

async fn a_delete_passes_a_locked_row(kind: ServerKind) {
    let s = migrated(
        kind,
        &["CREATE TABLE jobs (id INT PRIMARY KEY, state INT) SELECT seq id, 0 state FROM seq_1_to_400"],
    )
    .await;
    let mut application = s.destination.client().await.unwrap();
    let lock = [
        "ANALYZE TABLE d.jobs",
        "BEGIN",
        "SELECT * FROM d.jobs WHERE id = 400 FOR UPDATE",
    ];
    application.run_all(&lock).await.unwrap();

    sql(&s.source, &["DELETE FROM d.jobs WHERE id <= 200"]).await;
    s.project.wait_caught_up(&s.node).await.unwrap();
    assert_eq!(s.assert_equal("d", &["jobs"]).await.unwrap(), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_passes_a_locked_row_at_mariadb() {
    Box::pin(a_delete_passes_a_locked_row(ServerKind::MariaDb)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_passes_a_locked_row_at_mysql_long() {
    for kind in [ServerKind::Mysql84, ServerKind::Mysql57] {
        Box::pin(a_delete_passes_a_locked_row(kind)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn literals_that_are_far_longer_than_their_values_fit_the_packet() {
    let list =
        |pattern: &str| Vec::from_iter((0..120).map(|n| pattern.replace('#', &n.to_string()))).join(", ");
    let flags = list("may_# CHAR(1) DEFAULT 'N'");
    let schema = [
        &format!("CREATE TABLE keyed (id INT PRIMARY KEY, {flags}) CHARSET latin1"),
        &format!("CREATE TABLE keyless (id INT, {flags}, KEY (id)) CHARSET latin1"),
        "CREATE TABLE long_keys (id VARCHAR(3000) PRIMARY KEY) CHARSET latin1",
        "INSERT INTO keyed (id) SELECT seq FROM seq_1_to_2000",
        "INSERT INTO keyless (id) SELECT seq FROM seq_1_to_1000",
        "INSERT INTO long_keys SELECT CONCAT(seq, REPEAT('k', 2900)) FROM seq_1_to_500",
    ];
    let s = migrated(ServerKind::MariaDb, &schema).await;

    let granted = list("may_# = 'Y'");
    let changes = [
        &format!("UPDATE d.keyed SET {granted}"),
        &format!("UPDATE d.keyless SET {granted}"),
        "DELETE FROM d.keyless WHERE id > 100",
        "DELETE FROM d.long_keys",
    ];
    sql(&s.source, &changes).await;
    s.project.wait_caught_up(&s.node).await.unwrap();

    assert_eq!(
        s.assert_equal("d", &["keyed", "keyless", "long_keys"])
            .await
            .unwrap(),
        2_100
    );
    let mut destination = s.destination.client().await.unwrap();
    assert_eq!(
        destination
            .query_count("SELECT @@global.max_allowed_packet")
            .await
            .unwrap(),
        PACKET_BYTES
    );
}
