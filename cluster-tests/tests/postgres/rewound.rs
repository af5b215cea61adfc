//! Tests a PostgreSQL source that is restored with its slot, and one that is promoted.

use oms_proto::v1::PrecheckStatus;

use super::{PostgresFixture, until};
use crate::sources::source_rewound::{DiskSnapshot, assert_diverged, durability};

async fn start_source(bed: &mut PostgresFixture, promotes: bool) {
    if promotes {
        bed.source.write("data/standby.signal", "").unwrap();
    }
    bed.source.restart().await.unwrap();
    if promotes {
        bed.run_as_superuser("SELECT pg_promote()").await;
    }
    bed.sql = bed.source.client().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_server_with_the_captured_history_is_read_long() {
    let mut bed = PostgresFixture::usual("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (0); CREATE SCHEMA other; CREATE TABLE other.noise (n int)").await;
    bed.migrate("").await;
    assert_eq!(
        durability(&bed.project, &bed.node).await,
        [PrecheckStatus::Warning; 2]
    );

    for (id, captures, loses_log, promotes) in [
        (10, false, false, false),
        (20, true, false, false),
        (30, true, true, false),
        (40, true, false, true),
    ] {
        eprintln!("captures: {captures}, loses the change log: {loses_log}, on another timeline: {promotes}");
        bed.source.stop().await.unwrap();
        let disk = DiskSnapshot::take(bed.source.data_folder());
        start_source(&mut bed, false).await;
        bed.run("INSERT INTO other.noise SELECT generate_series(1, 5000)")
            .await;
        if captures {
            bed.run(&format!("INSERT INTO t VALUES ({id})")).await;
        } else {
            let end = bed
                .sql
                .query_one("SELECT pg_current_wal_flush_lsn()")
                .await
                .unwrap();
            until(
                &bed.sql,
                &format!(
                    "SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots WHERE NOT temporary"
                ),
            )
            .await;
        }
        bed.caught_up().await;
        bed.node.kill().unwrap();
        if loses_log {
            std::fs::remove_dir_all(bed.node.data().join("store")).unwrap();
        }
        bed.source.stop().await.unwrap();
        disk.restore();
        start_source(&mut bed, promotes).await;
        if !captures {
            bed.run(&format!("INSERT INTO t VALUES ({id})")).await;
        }
        bed.run("INSERT INTO other.noise SELECT generate_series(1, 50000)")
            .await;
        bed.node.restart().await.unwrap();
        assert_diverged(&bed.project, &bed.node).await;
        bed.node
            .client(&["project", "recopy", "test", "--all", "--yes"])
            .unwrap();
        bed.verified().await;
        bed.run(&format!("INSERT INTO t VALUES ({id} + 1)")).await;
        bed.caught_up().await;
        bed.assert_same("*", "t").await;
    }

    // A new timeline that has all of the old one.
    bed.node.kill().unwrap();
    bed.source.stop().await.unwrap();
    start_source(&mut bed, true).await;
    bed.run("INSERT INTO t VALUES (99)").await;
    bed.node.restart().await.unwrap();
    bed.caught_up().await;
    bed.assert_same("*", "t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_that_a_promoted_standby_lacks_are_compared_first() {
    let mut bed = PostgresFixture::usual("CREATE TABLE t (id int PRIMARY KEY); CREATE SCHEMA other").await;
    bed.source.stop().await.unwrap();
    let without_slot = DiskSnapshot::take(bed.source.data_folder());
    start_source(&mut bed, false).await;
    bed.migrate("verify: {recheck_rounds: 1}").await;
    bed.run("INSERT INTO t VALUES (1)").await;
    bed.caught_up().await;
    bed.node.kill().unwrap();
    bed.source.stop().await.unwrap();
    without_slot.restore();
    start_source(&mut bed, true).await;
    bed.run("CREATE TABLE other.noise AS SELECT generate_series(1, 50000)")
        .await;
    bed.node.restart().await.unwrap();
    assert_diverged(&bed.project, &bed.node).await;
    assert_eq!(
        bed.project.get(&bed.node).await.unwrap().health.unwrap().actions[0].id,
        "verify"
    );
    let _differs = bed
        .node
        .client(&["project", "verify", "test", "--wait", "--timeout", "2m"])
        .unwrap_err();
    assert_eq!(
        bed.project.verified_tables(&bed.node).await.unwrap()[0].destination_only,
        1
    );
}
