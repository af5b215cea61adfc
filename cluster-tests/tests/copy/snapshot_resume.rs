//! Tests that a table without a key keeps its copied rows after a kill, whatever has changed at the source meanwhile.

use oms_proto::v1::{FullOptions, ProjectSpec, StepKind, StepState};
use oms_testbed::{OmsNode, ProjectClient, Scenario, Server, ServerKind};

use crate::{
    ddl::table_states::until,
    wording::{SNAPSHOT_RESTARTS, SNAPSHOT_RESUMED},
};

/// Waits until each of these tables has at least 500 rows at the destination.
pub(crate) async fn begun(destination: &Server, tables: &[&str]) {
    let mut there = destination.client().await.unwrap();
    for table in tables {
        let query = format!(
            "SELECT SUM(row_total) >= 500 FROM omsnode_meta.receipt_v1 WHERE source_table = '{table}'"
        );
        // The table of checkpoints may not exist yet.
        until(&query, async || {
            there.query_strings(&query).await.unwrap_or_default() == [["1"]]
        })
        .await;
    }
}

pub(crate) fn lift_limit(node: &OmsNode, project: &ProjectClient) {
    let unlimited = ["project", "set", &project.name, "full.max_rows_per_second=0"];
    tokio::task::block_in_place(|| node.client(&unlimited)).unwrap();
}

/// The rows that were written and deleted when a table was resumed. No table may have been emptied.
pub(crate) fn resumed(node: &OmsNode, table: &str) -> (u64, u64) {
    let (log, name) = (node.log(), format!("`{table}`"));
    assert!(!log.contains(SNAPSHOT_RESTARTS), "{log}");
    let line = log
        .lines()
        .find(|line| line.contains(&name) && line.contains(SNAPSHOT_RESUMED));
    let (_, counts) = line
        .unwrap_or_else(|| panic!("{table}: {log}"))
        .split_once(&name)
        .unwrap();
    let mut counts = counts.split(' ').filter_map(|word| word.parse().ok());
    (counts.next().unwrap(), counts.next().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_rows_in_partitions_and_under_a_unique_key_resume_at_oceanbase_long() {
    const TABLES: [&str; 2] = ["events", "coupons"];
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    let mut here = scenario.source.client().await.unwrap();
    let schema = [
        "CREATE DATABASE shop",
        "USE shop",
        "CREATE TABLE events (n INT, kind VARCHAR(9) CHARSET latin1, weight FLOAT, at TIMESTAMP(3) NULL, state ENUM('a', 'b'), \
         detail JSON, note TEXT) PARTITION BY HASH (n) PARTITIONS 4",
        "INSERT INTO events SELECT seq DIV 2, IF(seq % 4 = 0, 'é', 'É'), 0.1, '2020-02-02 02:02:02.5', 'b', \
         JSON_OBJECT('b', 1.50, 'a', seq DIV 2), REPEAT('x', 4000) FROM seq_0_to_3999",
        "CREATE TABLE coupons (code INT UNIQUE, uses INT, note TEXT)",
        "INSERT INTO coupons SELECT seq, 0, REPEAT('x', 4000) FROM seq_1_to_4000",
    ];
    here.run_all(&schema).await.unwrap();
    let spec = ProjectSpec {
        full: Some(FullOptions {
            workers: 4,
            max_rows_per_second: 400,
            ..Default::default()
        }),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    begun(&scenario.destination, &TABLES).await;

    scenario.node.kill().unwrap();
    // The first partition is read first. Of two rows that its collation equates, only one is deleted.
    let changes = [
        "DELETE FROM events WHERE n IN (0, 4) AND kind = 'É' COLLATE utf8mb4_bin",
        "UPDATE events SET state = 'a' WHERE n = 8",
        "INSERT INTO events SELECT * FROM events WHERE n < 10",
        "UPDATE coupons SET uses = 1 WHERE code <= 3",
    ];
    here.run_all(&changes).await.unwrap();
    scenario.node.restart().await.unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    lift_limit(node, project);
    let monitoring = project.wait_step(node, StepKind::IncrTransfer, &[StepState::Monitoring]);
    monitoring.await.unwrap();
    // Changes after the new snapshot are applied once.
    here.query_drop("DELETE FROM events WHERE n = 1 LIMIT 1")
        .await
        .unwrap();
    project.wait_caught_up(node).await.unwrap();
    assert!(project.verify(node).await.unwrap().consistent);
    let mut there = scenario.destination.client().await.unwrap();
    for query in [
        "SELECT n, HEX(CONVERT(kind USING utf8mb4)), state, COUNT(*) FROM shop.events GROUP BY 1, 2, 3 ORDER BY 1, 2, 3",
        "SELECT code, uses FROM shop.coupons ORDER BY 1",
    ] {
        assert_eq!(
            there.query_strings(query).await.unwrap(),
            here.query_strings(query).await.unwrap()
        );
    }
    let [events, coupons] = TABLES.map(|table| resumed(node, table));
    assert_eq!((events.1, coupons.1), (4, 3));
    assert!(events.0 < 3_600 && coupons.0 < 3_600, "{events:?} {coupons:?}");
}
