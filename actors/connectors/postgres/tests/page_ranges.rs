//! Tests that page ranges hold each row of a snapshot once, or fail.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{ChunkRange, TableName, codes};
use oms_testbed::Postgres;

const TABLES: &str = "
    CREATE TABLE t (n int) PARTITION BY RANGE (n);
    CREATE TABLE t0 PARTITION OF t FOR VALUES FROM (0) TO (1000);
    CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (1000) TO (9000);
    INSERT INTO t SELECT generate_series(1, 5000)";

#[tokio::test(flavor = "multi_thread")]
async fn ranges_of_pages_show_one_snapshot_until_rows_move() {
    let server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    let sql = server.client().await.unwrap();
    sql.execute(TABLES).await.unwrap();
    let names = [TableName::new("public", "t")];
    let options = crate::options("p_0123456789abcdef0123456789abcdef", names.clone());
    let source = crate::source(&server.connection(), server.password(), options);
    let table = Arc::new(source.load_tables(&names).await.unwrap().remove(0));
    let mut exporter = source.open_snapshot().await.unwrap();
    exporter.begin_consistent(&names).await.unwrap();
    let planner = exporter.range_reader().unwrap();
    assert_eq!(planner.share_snapshot(&table, 100_000).await.unwrap(), None);
    let handle = planner.share_snapshot(&table, 200).await.unwrap().unwrap();

    // No lock of the exporter delays the DDL.
    let later = "DELETE FROM t WHERE n % 2 = 0; INSERT INTO t SELECT generate_series(1, 900); \
                 CREATE TABLE t2 PARTITION OF t FOR VALUES FROM (9000) TO (9999); INSERT INTO t VALUES (9000)";
    sql.execute(later).await.unwrap();
    let mut reader = source.open_snapshot().await.unwrap();
    let (mut range, mut rows, mut count) = (ChunkRange::default(), Vec::new(), 0);
    while count == 0 || range.through.is_some() {
        range.after = range.through.take();
        let end = planner.range_end(&table, &handle, range.after.as_ref(), 200);
        range.through = end.await.unwrap();
        let ranges = reader.range_reader().unwrap();
        ranges.read_range(table.clone(), &handle, &range).await.unwrap();
        while let Some(batch) = reader.next_batch(1 << 20).await.unwrap() {
            rows.extend(batch.rows);
        }
        reader.end_consistent().await.unwrap();
        count += 1;
    }
    assert!(count > 3, "{count} ranges");
    assert_eq!(rows.len(), 5000);
    let distinct: BTreeSet<Vec<u8>> = rows.iter().map(|row| row.as_bytes().to_vec()).collect();
    assert_eq!(distinct.len(), 5000);

    sql.execute("VACUUM FULL t0").await.unwrap();
    let ranges = reader.range_reader().unwrap();
    let refusal = ranges.read_range(table, &handle, &range).await.unwrap_err();
    assert_eq!(refusal.code(), codes::src::REDEFINED);
}
