//! Tests that a statement logged as text stops a project exactly if it may write the project's tables, directly or indirectly.

use std::sync::Arc;

use oms_core::{Capture as _, Failure, TableMap, codes};
use oms_testbed::{ServerKind, ServerOptions};

use crate::binlog_bed::{BinlogFixture, decode};

/// Why a project stops at statements that a session logs as text, if it does.
async fn stop(bed: &BinlogFixture, tables: &Arc<TableMap>, statements: &str) -> Option<String> {
    let from = bed.position().await;
    let mut client = bed.server.client().await.unwrap();
    let all = ["USE d", "SET binlog_format = STATEMENT"]
        .into_iter()
        .chain(statements.split("; "));
    client.run_all(&all.collect::<Vec<_>>()).await.unwrap();
    let until = bed.position().await;
    assert!(until > from, "{statements} is not logged");
    let read = async {
        let (mut capture, mut records) = (bed.capture(&from).await?, Vec::new());
        loop {
            let record = capture.next().await?;
            let reached = record.position.as_ref().is_some_and(|p| *p >= until);
            records.push(record);
            if reached {
                return decode(tables, &from, &records);
            }
        }
    };
    let error: Failure = read.await.err()?;
    assert_eq!(error.code(), codes::src::LOG_FORMAT, "{statements}: {error}");
    Some(error.detail().to_owned())
}

/// Statements, and what the stop names.
const STATEMENT_CASES: [(&str, Option<&str>); 10] = [
    ("INSERT INTO o.plain SELECT MAX(v) FROM t", None),
    (
        "UPDATE o.plain p JOIN t ON t.id = 1 SET p.a = p.a + o.reads_only()",
        None,
    ),
    ("INSERT INTO beside VALUES (1)", None),
    (
        "INSERT INTO o.chain VALUES (1)",
        Some("`d`.`t` through procedure `o`.`bump`"),
    ),
    (
        "INSERT INTO o.log VALUES (1)",
        Some("`d`.`t` through procedure `o`.`bump`"),
    ),
    ("DELETE FROM o.log", None),
    (
        "UPDATE o.onto SET v = v + 1",
        Some("`d`.`t` through view `o`.`onto`"),
    ),
    ("SELECT o.writes()", Some("`d`.`t` through function `o`.`writes`")),
    (
        "INSERT INTO o.plain SELECT * FROM o.calling",
        Some("function `o`.`writes`"),
    ),
    ("UPDATE o.plain p, t SET t.v = t.v + 1", Some("writes `d`.`t`")),
];

async fn assert_judged(bed: &BinlogFixture, tables: &Arc<TableMap>) {
    for (statement, named) in STATEMENT_CASES {
        let stopped = stop(bed, tables, statement).await;
        let as_expected = match (&stopped, named) {
            (Some(message), Some(named)) => message.contains(named),
            (stopped, named) => stopped.is_none() && named.is_none(),
        };
        assert!(as_expected, "{statement}: {stopped:?}");
    }
}

async fn statements_are_judged_by_what_they_write(kind: ServerKind) {
    let mut bed = BinlogFixture::start(kind, ServerOptions::source().gtid(false)).await;
    bed.run(&[
        "CREATE TABLE t (id INT PRIMARY KEY, v INT)",
        "INSERT INTO t VALUES (1, 1)",
        "CREATE TABLE beside (a INT)",
        "CREATE DATABASE o",
        "CREATE TABLE o.plain (a INT)",
        "CREATE TABLE o.log (a INT)",
        "CREATE TABLE o.chain (a INT)",
        "CREATE TABLE o.sums (db CHAR(64), tbl CHAR(64), this_crc CHAR(40))",
        "CREATE PROCEDURE o.bump() BEGIN SET @said = 'it''s \\''; UPDATE d.t SET v = v + 1; END",
        "CREATE TRIGGER o.logged AFTER INSERT ON o.log FOR EACH ROW CALL bump()",
        "CREATE TRIGGER o.chained AFTER INSERT ON o.chain FOR EACH ROW INSERT INTO log VALUES (NEW.a)",
        "CREATE FUNCTION o.reads_only() RETURNS INT DETERMINISTIC RETURN (SELECT COUNT(*) FROM d.t)",
        "CREATE FUNCTION o.writes() RETURNS INT DETERMINISTIC BEGIN UPDATE d.t SET v = v + 1; RETURN 1; END",
        "CREATE VIEW o.onto (id, v) AS SELECT id, v FROM d.t",
        "CREATE VIEW o.calling (a) AS SELECT o.writes()",
    ])
    .await;
    let revoke = format!("REVOKE TRIGGER ON *.* FROM '{}'@'%'", bed.server.oms_user());
    bed.run(&[&revoke]).await;
    let tables = bed.tables("d", &["t"]).await;
    // The account sees no triggers, but the log has them all.
    assert_judged(&bed, &tables).await;

    bed.run(&["FLUSH BINARY LOGS"]).await;
    let files = bed.client.query_strings("SHOW BINARY LOGS").await.unwrap();
    let purge = format!("PURGE BINARY LOGS TO '{}'", files.last().unwrap()[0]);
    while bed.client.query_strings("SHOW BINARY LOGS").await.unwrap().len() > 1 {
        bed.run(&["FLUSH ENGINE LOGS", &purge]).await;
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    for statement in [
        "INSERT INTO o.log VALUES (2)",
        "INSERT INTO o.plain SELECT v FROM t",
    ] {
        let message = stop(&bed, &tables, statement).await.unwrap();
        assert!(message.contains("GRANT SELECT, TRIGGER ON `o`.*"), "{message}");
    }
    let checksum =
        "REPLACE INTO o.sums SELECT 'd', 't', CONV(BIT_XOR(CRC32(v)), 10, 16) FROM t FORCE INDEX (`PRIMARY`)";
    assert_eq!(stop(&bed, &tables, checksum).await, None);
    let temporary = "CREATE TEMPORARY TABLE w (a INT); INSERT INTO w SELECT v FROM t";
    assert_eq!(stop(&bed, &tables, temporary).await, None);
    // MySQL logs which databases a statement has opened.
    let stopped = stop(&bed, &tables, "INSERT INTO o.plain VALUES (1)").await;
    assert_eq!(stopped.is_some(), kind == ServerKind::MariaDb, "{stopped:?}");

    let grant = format!("GRANT TRIGGER ON *.* TO '{}'@'%'", bed.server.oms_user());
    bed.run(&[&grant]).await;
    assert_judged(&bed, &tables).await;
}

#[tokio::test]
async fn mariadb() {
    statements_are_judged_by_what_they_write(ServerKind::MariaDb).await;
}

#[tokio::test]
async fn mysql57() {
    statements_are_judged_by_what_they_write(ServerKind::Mysql57).await;
}

#[tokio::test]
async fn mysql97() {
    statements_are_judged_by_what_they_write(ServerKind::Mysql97).await;
}
