//! Counts the rows that a repair and a switchover's preparation read after a kill.

use oms_testbed::{Postgres, ServerKind, ServerOptions};

use super::PostgresFixture;
use crate::{
    copy::resumed_comparisons::{recorded_chunks, reset_counts, rows_read, until_prepared, until_recorded},
    ddl::table_states::until,
    usage::stop_advice::sql,
};

const ROWS: u64 = 30_000;

async fn started() -> PostgresFixture {
    let tables = format!(
        "CREATE TABLE large (id int PRIMARY KEY, v int); CREATE TABLE ticks (id serial PRIMARY KEY); \
         INSERT INTO large SELECT n, n FROM generate_series(1, {ROWS}) n; ANALYZE large"
    );
    let logged = ServerOptions::source().gtid(true);
    let bed = Box::pin(PostgresFixture::start_with(
        Postgres::USUAL,
        ServerKind::MariaDb,
        logged,
        &tables,
    ))
    .await;
    sql(
        &bed.destination,
        &["GRANT ALL ON *.* TO 'oms'@'%'", "SET GLOBAL userstat = 1"],
    )
    .await;
    bed
}

fn omsnode(bed: &PostgresFixture, words: &str) {
    let words: Vec<&str> = words.split(' ').collect();
    tokio::task::block_in_place(|| bed.node.client(&words)).unwrap();
}

async fn kill_and_count_from_zero(bed: &mut PostgresFixture) {
    bed.node.kill().unwrap();
    reset_counts(&bed.destination).await;
    bed.run("UPDATE large SET v = -1 WHERE id = 2").await;
    bed.node.restart().await.unwrap();
}

/// Nine of the 30 chunks were left. The destination reads each twice, for its checksum and for its rows.
async fn assert_resumed(bed: &PostgresFixture) {
    let read = rows_read(&bed.destination, "large").await;
    assert!(read < ROWS * 2 / 3, "{read} rows were read after the kill");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_resumes_long() {
    let mut bed = started().await;
    let spec = super::spec(
        "steps: {schema: true, full: true, incremental: true}, verify: {max_rows_per_second: 4000}",
    );
    bed.node.launch(spec).await.unwrap();
    omsnode(&bed, "project watch test --until monitoring --timeout 2m");
    sql(
        &bed.destination,
        &["UPDATE shop.large SET v = 0 WHERE id IN (1, 30000)"],
    )
    .await;

    omsnode(&bed, "project repair test --table public.large --yes");
    until_recorded(&bed.destination, 21).await;
    kill_and_count_from_zero(&mut bed).await;
    omsnode(&bed, "project wait test --timeout 2m");

    assert_resumed(&bed).await;
    bed.assert_same("id, v", "large").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preparation_resumes_although_the_slot_advances_long() {
    let mut bed = started().await;
    bed.migrate("").await;
    omsnode(&bed, "project set test verify.max_rows_per_second=1500");
    omsnode(&bed, "project switchover start test --no-reverse test --yes");
    until_recorded(&bed.destination, 1).await;

    let begun = bed.sql.query_one("SELECT pg_current_wal_lsn()").await.unwrap();
    let has_advanced =
        format!("SELECT confirmed_flush_lsn > '{begun}' FROM pg_replication_slots WHERE NOT temporary");
    let mut is_late = false;
    until("the slot", async || {
        bed.run("INSERT INTO ticks DEFAULT VALUES").await;
        is_late |= recorded_chunks(&bed.destination).await >= 21;
        is_late && bed.sql.query_one(&has_advanced).await.unwrap() == "t"
    })
    .await;
    kill_and_count_from_zero(&mut bed).await;
    until_prepared(&bed.node, &bed.project).await;

    assert_resumed(&bed).await;
}
