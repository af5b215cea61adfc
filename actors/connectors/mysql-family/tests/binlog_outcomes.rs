//! Tests that only committed rows are captured, at their commit position: XA transactions, savepoints, tables without transactions.

use std::sync::Arc;

use oms_core::{Capture as _, LogEvent, Position, TableMap, Value, codes};
use oms_testbed::{Client, ServerKind, ServerOptions};

use crate::binlog_bed::BinlogFixture;

/// 20 MB of rows with ids from 1000 on: more than a capture keeps in memory.
const LARGE_INSERT: &str = "INSERT INTO t SELECT 1000 + n, REPEAT('x', 1000000) FROM twenty";

/// The ids that each committed transaction inserted, of those that inserted any.
async fn inserted(bed: &BinlogFixture, tables: &Arc<TableMap>, from: &Position) -> Vec<Vec<i64>> {
    // A transaction that was rolled back ends in no position.
    let mut client = bed.server.client().await.unwrap();
    client.query_drop("UPDATE d.other SET a = a + 1").await.unwrap();
    let (mut all, mut open) = (Vec::new(), Vec::new());
    for event in bed.events(tables, from, &bed.position().await).await {
        match event {
            LogEvent::Row(change) => match change.after.unwrap().get(0) {
                Value::Int(id) => open.push(id),
                other => panic!("{other:?}"),
            },
            LogEvent::Commit { .. } if !open.is_empty() => all.push(std::mem::take(&mut open)),
            LogEvent::Abort => open.clear(),
            LogEvent::Ddl(ddl) => panic!("{}", ddl.statement),
            _ => {}
        }
    }
    all
}

/// Runs statements in a session of their own; a number stands for inserting it into `t`.
async fn session(bed: &BinlogFixture, statements: &str) -> Client {
    let mut client = bed.server.client().await.unwrap();
    client.query_drop("USE d").await.unwrap();
    for statement in statements.split("; ") {
        let statement = match statement.parse::<u32>() {
            Ok(id) => format!("INSERT INTO t (id) VALUES ({id})"),
            Err(_) => statement.to_owned(),
        };
        client.query_drop(&statement).await.unwrap();
    }
    client
}

async fn prepare(bed: &BinlogFixture, xid: &str, statements: &str) -> Client {
    session(
        bed,
        &format!("XA START {xid}; {statements}; XA END {xid}; XA PREPARE {xid}"),
    )
    .await
}

async fn xa_transactions(bed: &mut BinlogFixture, tables: &Arc<TableMap>) {
    let start = bed.position().await;
    let mut a = prepare(bed, "'a'", "1; 2").await;
    let mut b = prepare(bed, "'a', 'branch', 7", "3").await;
    session(bed, "4; FLUSH BINARY LOGS").await;
    let mut c = prepare(bed, "'c'", "5").await;
    let mut large = prepare(bed, "'large'", LARGE_INSERT).await;
    let between = bed.position().await;
    c.query_drop("XA COMMIT 'c'").await.unwrap();
    b.query_drop("XA ROLLBACK 'a', 'branch', 7").await.unwrap();
    session(bed, "XA START 'c'; 6; XA END 'c'; XA COMMIT 'c' ONE PHASE").await;
    a.query_drop("XA COMMIT 'a'").await.unwrap();
    let mut again = prepare(bed, "'a'", "7").await;
    again.query_drop("XA COMMIT 'a'").await.unwrap();
    large.query_drop("XA COMMIT 'large'").await.unwrap();
    let expected = [
        vec![4],
        vec![5],
        vec![6],
        vec![1, 2],
        vec![7],
        (1000..1020).collect(),
    ];
    assert_eq!(inserted(bed, tables, &start).await, expected);
    // As after a restart, or in a project that began meanwhile.
    assert_eq!(inserted(bed, tables, &between).await, expected[1..]);
    bed.run(&["TRUNCATE t"]).await;
}

async fn savepoints(bed: &mut BinlogFixture, tables: &Arc<TableMap>) {
    // Servers log a rollback only if the transaction has done something that cannot be rolled back.
    let start = bed.position().await;
    for statements in [
        "BEGIN; 1; SAVEPOINT a; 2; SAVEPOINT b; INSERT INTO m VALUES (-1); 3; ROLLBACK TO b; 4; SAVEPOINT a; 5; \
         SAVEPOINT c; 6; ROLLBACK TO A; 7; COMMIT",
        "BEGIN; SAVEPOINT a; 8; INSERT INTO m VALUES (-2); ROLLBACK TO a; 9; COMMIT",
        "BEGIN; 10; SAVEPOINT a; 11; INSERT INTO m VALUES (-3); ROLLBACK",
        &format!(
            "BEGIN; 12; SAVEPOINT a; 13; SAVEPOINT b; INSERT INTO m VALUES (-4); {LARGE_INSERT}; ROLLBACK TO b; 14; COMMIT"
        ),
        "XA START 'x'; 15; SAVEPOINT a; INSERT INTO m VALUES (-5); 16; ROLLBACK TO a; 17; XA END 'x'; XA PREPARE 'x'; \
         XA COMMIT 'x'",
        "XA START 'y'; 18; INSERT INTO m VALUES (-6); XA END 'y'; XA ROLLBACK 'y'",
        "BEGIN; 19; SAVEPOINT a; CREATE TEMPORARY TABLE w (a INT); 20; ROLLBACK TO a; COMMIT",
        "BEGIN; 21; CREATE TEMPORARY TABLE w (a INT); ROLLBACK",
    ] {
        session(bed, statements).await;
    }
    let expected: [&[i64]; 11] = [
        &[-1],
        &[1, 2, 4, 7],
        &[-2],
        &[9],
        &[-3],
        &[-4],
        &[12, 13, 14],
        &[-5],
        &[15, 17],
        &[-6],
        &[19],
    ];
    assert_eq!(inserted(bed, tables, &start).await, expected);
}

async fn a_purged_prepare_is_named(bed: &mut BinlogFixture) {
    let mut gone = prepare(bed, "'gone'", "100").await;
    bed.run(&["FLUSH BINARY LOGS"]).await;
    let from = bed.position().await;
    let Position::Binlog(at) = &from else {
        panic!("{from}")
    };
    gone.query_drop("XA COMMIT 'gone'").await.unwrap();
    // MariaDB keeps a file until its transactions are durable.
    while bed.client.query_strings("SHOW BINARY LOGS").await.unwrap()[0][0] != at.file {
        bed.run(&[
            "FLUSH ENGINE LOGS",
            &format!("PURGE BINARY LOGS TO '{}'", at.file),
        ])
        .await;
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    let mut capture = bed.capture(&from).await.unwrap();
    let error = loop {
        match capture.next().await {
            Ok(record) => assert!(record.position.is_none_or(|p| p <= from) || record.payload.is_empty()),
            Err(error) => break error,
        }
    };
    assert_eq!(error.code(), codes::src::XA_PREPARE_MISSING, "{error}");
    assert!(error.detail().contains("X'676f6e65'"), "{error}");
}

async fn a_restart_empties_memory_tables(bed: &mut BinlogFixture) {
    bed.run(&[
        "CREATE TABLE h (id INT PRIMARY KEY) ENGINE=MEMORY",
        "INSERT INTO h VALUES (1)",
    ])
    .await;
    let (tables, others) = (bed.tables("d", &["h"]).await, bed.tables("d", &["t"]).await);
    let start = bed.position().await;
    bed.server.restart().await.unwrap();
    session(bed, "INSERT INTO h VALUES (2)").await;
    let events = bed.events(&tables, &start, &bed.position().await).await;
    let emptied =
        |e: &LogEvent| matches!(e, LogEvent::Ddl(ddl) if ddl.statement.starts_with("TRUNCATE TABLE `d`.`h`"));
    let at = events
        .iter()
        .position(emptied)
        .unwrap_or_else(|| panic!("{events:?}"));
    assert!(
        events[at..].iter().any(|e| matches!(e, LogEvent::Row(_))),
        "{events:?}"
    );
    assert!(inserted(bed, &others, &start).await.is_empty());
}

async fn only_committed_rows_come(kind: ServerKind, options: ServerOptions) {
    // With GTIDs, MySQL refuses transactions that write MyISAM tables.
    let mixes_engines = kind == ServerKind::MariaDb || !options.gives_gtids();
    let mut bed = BinlogFixture::start(kind, options).await;
    let twenty: Vec<String> = (0..20).map(|n| format!("({n})")).collect();
    bed.run(&[
        "CREATE TABLE t (id INT PRIMARY KEY, b MEDIUMTEXT)",
        "CREATE TABLE m (id INT PRIMARY KEY) ENGINE=MyISAM",
        "CREATE TABLE other (a INT)",
        "INSERT INTO other VALUES (0)",
        "CREATE TABLE twenty (n INT PRIMARY KEY)",
        &format!("INSERT INTO twenty VALUES {}", twenty.join(", ")),
    ])
    .await;
    let tables = bed.tables("d", &["t", "m"]).await;
    xa_transactions(&mut bed, &tables).await;
    if mixes_engines {
        savepoints(&mut bed, &tables).await;
    }
    a_purged_prepare_is_named(&mut bed).await;
    a_restart_empties_memory_tables(&mut bed).await;
}

#[tokio::test]
async fn mariadb() {
    only_committed_rows_come(ServerKind::MariaDb, ServerOptions::source()).await;
}

#[tokio::test]
async fn mysql57() {
    only_committed_rows_come(ServerKind::Mysql57, ServerOptions::source().gtid(false)).await;
}

#[tokio::test]
async fn mysql97_compressed_long() {
    let options = ServerOptions::source()
        .gtid(false)
        .set("binlog_transaction_compression", "ON");
    only_committed_rows_come(ServerKind::Mysql97, options).await;
}

#[tokio::test]
async fn mysql97_with_gtids() {
    only_committed_rows_come(ServerKind::Mysql97, ServerOptions::source()).await;
}
