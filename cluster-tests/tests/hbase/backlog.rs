//! Tests HBase replication batches that are large, delayed, duplicated or reordered.

use oms_proto::v1::ProjectState;
use oms_testbed::{HbaseRelease, ServerKind};

use super::{HbaseFixture, spec, until};
use crate::wording::{BATCH_RECEIVED, all_equal};

const MEMORY: u64 = 300 << 20;
const TABLE: &str =
    "CREATE TABLE ${table} (K varbinary(64), Q varbinary(64), T bigint, V mediumblob, PRIMARY KEY (K, Q, T))";

#[tokio::test(flavor = "multi_thread")]
async fn release_1_sends_a_backlog_long() {
    Box::pin(sends_a_backlog(HbaseRelease::V1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_2_sends_a_backlog_long() {
    Box::pin(sends_a_backlog(HbaseRelease::V2)).await;
}

async fn sends_a_backlog(release: HbaseRelease) {
    let mut bed = Box::pin(HbaseFixture::start(release, 2, ServerKind::MariaDb)).await;
    // The one row of `wide` is larger than a chunk, and than an answer of a scan.
    bed.run(
        "create shop:large - a:REPLICATION_SCOPE=1
         create shop:wide - a:VERSIONS=5:REPLICATION_SCOPE=1
         create shop:narrow - a:REPLICATION_SCOPE=1
         fill shop:wide a 1 5000 500
         put shop:wide s a q 1 v
         put shop:wide s a q 2 v
         put shop:wide s a q 3 v",
    )
    .await;
    // One command, which asks for no password of HBase. MariaDB gets the usual table without OBKV's attributes.
    let (from, to) = (bed.source.connection().port, &bed.destination);
    let command = format!(
        "migrate hbase://127.0.0.1:{from} mariadb://oms:{}@127.0.0.1:{} --database shop --no-incremental --data-dir {}",
        to.password(),
        to.port(),
        bed.folder.path().join("migrate").display()
    );
    let argv: Vec<&str> = command.split(' ').collect();
    let printed = tokio::task::block_in_place(|| bed.node.client(&argv)).unwrap();
    assert!(
        printed.contains(&all_equal("5,003 rows", "3 tables")),
        "{printed}"
    );
    bed.sql.query_drop("DROP DATABASE shop").await.unwrap();

    let options = format!(
        "full: {{chunk_rows: 700}}, incremental: {{lanes: 4}}, hbase: {{max_versions: 2, create_table: '{TABLE}'}}"
    );
    bed.node.launch(spec(&options)).await.unwrap();
    bed.wait_verified().await;
    assert_eq!(bed.assert_same(("wide", "a"), 2).await, 5_002);
    let shown = bed
        .sql
        .query_strings("SHOW CREATE TABLE shop.`shop:wide$a`")
        .await
        .unwrap();
    assert!(shown[0][1].contains("mediumblob"), "{shown:?}");

    // While the destination stands still, the first server's batch has no answer and comes again. Its next batch, with the put
    // of `t`, is overtaken by the other server's delete.
    let mut locker = bed.destination.client().await.unwrap();
    locker
        .query_drop("LOCK TABLES shop.`shop:wide$a` READ")
        .await
        .unwrap();
    let batches = |log: String| log.matches(BATCH_RECEIVED).count();
    let before = batches(bed.node.log());
    bed.run("put shop:wide s a q 4 v").await;
    until("a repetition", async || batches(bed.node.log()) > before + 1).await;
    bed.run(
        "put shop:wide t a q 1 v\nmove shop:wide t\ndelete shop:wide t a q 1 column\nput shop:wide s a q 5 v",
    )
    .await;
    locker.query_drop("UNLOCK TABLES").await.unwrap();
    assert_eq!(bed.assert_same(("wide", "a"), 2).await, 5_002);

    // HBase keeps the edits of a paused project, and then sends 64 MB at a time. Rows of `narrow` are edited in several groups of a batch,
    // so lanes must keep their order; the row of `wide` is read back in several parts.
    bed.project.pause(&bed.node).await.unwrap().unwrap();
    bed.project
        .wait(&bed.node, "the pause", |p| p.state() == ProjectState::Suspend)
        .await
        .unwrap();
    bed.run(
        "fill shop:large a 2000 10 10000
         fill shop:narrow a 2000 10 10
         fill shop:narrow a 2000 3 10
         fill shop:wide a 1 2500 10",
    )
    .await;
    bed.node.reset_peak_memory().unwrap();
    bed.project.resume(&bed.node).await.unwrap().unwrap();
    assert_eq!(bed.assert_same(("large", "a"), 2).await, 20_000);
    assert_eq!(bed.assert_same(("narrow", "a"), 2).await, 20_000);
    assert_eq!(bed.assert_same(("wide", "a"), 2).await, 7_502);
    let peak = bed.node.peak_memory().unwrap();
    let log = bed.node.log();
    let sizes = log
        .split("cell_bytes=")
        .skip(1)
        .filter_map(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    let largest = sizes.max().unwrap();
    assert!(
        largest > 60_000_000 && peak < MEMORY,
        "{} MiB for batches of {largest} bytes",
        peak >> 20
    );
}
