//! Counts the rows and index pages that the server reads for chunks, their bounds and lookups, with keys of every shape.

#![allow(clippy::print_stdout, reason = "tests")]

use std::sync::Arc;

use oms_core::{ChunkEnds, ChunkRange, KeyOrder, Row, RowBuilder, SnapshotReader, TableName, TableSchema};
use oms_testbed::{Postgres, PostgresClient};

const ROWS: u64 = 20_000;
const CHUNK_ROWS: u64 = 500;

/// A table's name, the type of `a` and its value in row `n`, the unique index, and whether that finds ranges. The index includes
/// a long column, so that it has many pages.
const SHAPES: [(&str, &str, &str, &str, bool); 7] = [
    ("pair", "int", "n % 2", "a, id", true),
    ("triple", "int", "n % 3", "tenant, a, id", true),
    (
        "domain",
        "state",
        "(enum_range(NULL::label))[1 + n % 2]",
        "a, id",
        true,
    ),
    ("mixed", "text", "n % 3", "tenant, a DESC, id", true),
    ("nulls", "int", "n % 2", "a DESC NULLS LAST, id NULLS FIRST", true),
    ("collated", "text", "n", "a COLLATE \"POSIX\"", false),
    ("pattern", "varchar(9)", "n", "a varchar_pattern_ops, id", false),
];

async fn drain(reader: &mut dyn SnapshotReader) -> Vec<Row> {
    let mut rows = Vec::new();
    while let Some(batch) = reader.next_batch(1 << 20).await.unwrap() {
        rows.extend(batch.rows);
    }
    rows
}

async fn chunks(reader: &mut dyn SnapshotReader, table: &Arc<TableSchema>) -> Vec<Vec<Row>> {
    let mut ends = ChunkEnds::new(table);
    let mut range = ChunkRange::default();
    let mut chunks = Vec::new();
    while chunks.is_empty() || range.through.is_some() {
        range.after = range.through.take();
        range.through = ends
            .next(reader, table, range.after.as_ref(), CHUNK_ROWS)
            .await
            .unwrap();
        reader
            .read_chunk(table.clone(), &range, KeyOrder::Ordered)
            .await
            .unwrap();
        chunks.push(drain(reader).await);
    }
    chunks
}

async fn number(sql: &PostgresClient, expression: &str) -> u64 {
    sql.query_one(&format!("SELECT {expression}"))
        .await
        .unwrap()
        .parse()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_by_key_are_ranges() {
    let server = Postgres::start(Postgres::USUAL, &["autovacuum = off"])
        .await
        .unwrap();
    let sql = server.client().await.unwrap();
    let admin = server.superuser().await.unwrap();
    sql.execute("CREATE TYPE label AS ENUM ('z', 'a'); CREATE DOMAIN state AS label")
        .await
        .unwrap();

    for (name, ty, value, index, has_ranges) in SHAPES {
        let create = format!(
            "CREATE TABLE t_{name} (id int NOT NULL, tenant int NOT NULL, a {ty} NOT NULL, v text); \
             INSERT INTO t_{name} SELECT n, n % 2, {value}, repeat('x', 200) FROM generate_series(1, {ROWS}) n; \
             CREATE UNIQUE INDEX i_{name} ON t_{name} ({index}) INCLUDE (v); ANALYZE t_{name}; SELECT pg_stat_force_next_flush()"
        );
        sql.execute(&create).await.unwrap();
        admin.execute("SELECT pg_stat_reset()").await.unwrap();

        let names = [TableName::new("public", format!("t_{name}"))];
        let options = crate::options("p_0123456789abcdef0123456789abcdef", names.clone());
        let source = crate::source(&server.connection(), server.password(), options);
        let table = Arc::new(source.load_tables(&names).await.unwrap().remove(0));
        let mut reader = source.open_snapshot().await.unwrap();

        reader
            .read_chunk(table.clone(), &ChunkRange::default(), KeyOrder::Ordered)
            .await
            .unwrap();
        let all = drain(reader.as_mut()).await;
        let chunks = chunks(reader.as_mut(), &table).await;
        assert!(all.len() as u64 == ROWS && chunks.concat() == all, "{name}");
        let largest = chunks.iter().map(Vec::len).max().unwrap() as u64;
        assert_eq!(largest <= 3 * CHUNK_ROWS, has_ranges, "{name}: {largest}");

        let columns = table.row_key_columns().unwrap();
        for rows in all.chunks(100).take(3) {
            let keys = rows
                .iter()
                .map(|row| RowBuilder::build(columns.iter().map(|at| row.get(*at))).unwrap());
            reader
                .read_keys(table.clone(), &Vec::from_iter(keys))
                .await
                .unwrap();
            assert_eq!(drain(reader.as_mut()).await.len(), rows.len(), "{name}");
        }

        // A session reports its counts when it ends.
        let end = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = 'omsnode'";
        admin.execute(end).await.unwrap();
        let rows = format!(
            "pg_stat_get_tuples_returned('t_{name}'::regclass) + pg_stat_get_tuples_returned('i_{name}'::regclass)"
        );
        let rows = number(&sql, &rows).await;
        let pages = number(&sql, &format!("pg_stat_get_blocks_fetched('i_{name}'::regclass)")).await;
        let size = number(&sql, &format!("pg_relation_size('i_{name}') / 8192")).await;
        println!("{name}: {rows} rows, {pages} of {size} pages");

        // One pass each for the whole table, the bounds and the chunks. A lookup takes three pages.
        assert!((2 * ROWS..4 * ROWS).contains(&rows), "{name}: {rows} rows");
        assert!(pages < 7 * size, "{name}: {pages} of {size} pages");
    }
}
