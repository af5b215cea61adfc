//! Tests that the replication slot advances with the destination, and that its loss stops the project.

use super::{PostgresFixture, until};
use crate::wording::SLOT_LOST;

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)";

#[tokio::test(flavor = "multi_thread")]
async fn it_advances_while_the_tables_are_idle_and_survives_a_restart() {
    let mut bed = PostgresFixture::usual(TABLE).await;
    bed.migrate("").await;
    bed.run("CREATE SCHEMA other; CREATE TABLE other.noise AS SELECT generate_series(1, 100000)")
        .await;
    let end = bed
        .sql
        .query_one("SELECT pg_current_wal_insert_lsn()")
        .await
        .unwrap();
    until(
        &bed.sql,
        &format!("SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots WHERE NOT temporary"),
    )
    .await;
    let components = bed
        .node
        .client(&["component", "list", "--output", "json"])
        .unwrap();
    assert!(components.contains("retained_bytes"), "{components}");

    // The slot lags behind the server now, which must not keep that from shutting down.
    let mut locker = bed.destination.client().await.unwrap();
    locker.query_drop("LOCK TABLES shop.t READ").await.unwrap();
    bed.run("INSERT INTO t VALUES (2)").await;
    bed.source.restart().await.unwrap();
    locker.query_drop("UNLOCK TABLES").await.unwrap();
    bed.sql = bed.source.client().await.unwrap();
    bed.run("INSERT INTO t VALUES (3)").await;
    bed.verify().await;
    bed.assert_same("*", "t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_slot_or_publication_stops_the_project() {
    let mut bed = PostgresFixture::usual(TABLE).await;
    let invalidate = [
        "ALTER SYSTEM SET max_slot_wal_keep_size = 0",
        "SELECT pg_reload_conf()",
        "SELECT pg_switch_wal()",
        "INSERT INTO t VALUES (2)",
        "SELECT pg_switch_wal()",
        "SELECT pg_sleep(0.2)",
        "CHECKPOINT",
    ];
    for (statements, words) in [
        (&["SELECT pg_drop_replication_slot('@')"][..], SLOT_LOST),
        (
            &["SELECT pg_replication_slot_advance('@', pg_current_wal_flush_lsn())"],
            "behind LSN",
        ),
        (&["DROP PUBLICATION @"], "publication"),
        (&invalidate, "invalidated"),
    ] {
        bed.migrate("").await;
        let name = bed
            .sql
            .query_one("SELECT pubname FROM pg_publication")
            .await
            .unwrap();
        bed.node.kill().unwrap();
        until(&bed.sql, "SELECT NOT bool_or(active) FROM pg_replication_slots").await;
        bed.run("UPDATE t SET id = id + 10").await;
        for statement in statements {
            bed.run_as_superuser(&statement.replace('@', &name)).await;
        }
        bed.node.restart().await.unwrap();
        bed.assert_stops("OMS-SRC-0008", &[&name, words]).await;
        bed.project.release(&bed.node).await.unwrap().unwrap();
        bed.project.wait_released(&bed.node).await.unwrap();
        assert_eq!(bed.kept().await, "0 0");
        bed.project.delete(&bed.node).await.unwrap().unwrap();
        bed.at_destination("DROP DATABASE shop").await;
    }
}
