//! What a capture leaves out for a change log, and that decoders neither miss it nor miss it silently.

use std::sync::Arc;

use oms_core::{
    CapturedRecord, CapturedTables, LogDecoder, Position, RecordFlags, TableMap, TableName, codes,
};
use oms_mysql_family::capture::{BinlogDecoder, FilteredCapture};
use oms_testbed::{ServerKind, ServerOptions};

use super::binlog_bed::{BinlogFixture, decode};

/// The records between two positions, for a change log of the table `d.kept`.
async fn filtered(bed: &BinlogFixture, from: &Position, until: &Position) -> Vec<CapturedRecord> {
    let scope = CapturedTables::these([TableName::new("d", "kept")]);
    let mut capture = FilteredCapture::wrap(bed.capture(from).await.unwrap(), Some(Arc::new(scope)));

    let mut records = Vec::new();
    loop {
        let record = capture.next().await.unwrap();
        let is_last = record.position.as_ref().is_some_and(|position| position >= until);
        if !record.flags.has(RecordFlags::HEARTBEAT) {
            records.push(record);
        }
        if is_last {
            return records;
        }
    }
}

fn count(records: &[CapturedRecord], text: &str) -> usize {
    let has_text = |record: &&CapturedRecord| String::from_utf8_lossy(&record.payload).contains(text);
    records.iter().filter(has_text).count()
}

/// The decoded events with their coordinates, as text.
fn with_coordinates(tables: &Arc<TableMap>, from: &Position, records: &[CapturedRecord]) -> String {
    let mut decoder = BinlogDecoder::new(tables.clone(), from.clone()).with_coordinates(true);
    let mut events = Vec::new();
    for record in records {
        decoder.decode(record, &mut events).unwrap();
    }
    format!("{events:#?}")
}

async fn only_the_kept_table_remains(kind: ServerKind, variants: &[&str]) {
    let mut bed = BinlogFixture::start(kind, ServerOptions::source()).await;
    bed.run(&[
        "CREATE TABLE kept (id INT AUTO_INCREMENT PRIMARY KEY, v TEXT)",
        "CREATE TABLE other (id INT AUTO_INCREMENT PRIMARY KEY, v TEXT)",
    ])
    .await;
    let kept = bed.tables("d", &["kept"]).await;
    let other = bed.tables("d", &["other"]).await;
    let from = bed.position().await;

    for variant in variants {
        bed.run(&[
            variant,
            "BEGIN",
            "INSERT INTO other (v) VALUES ('secret row')",
            "INSERT INTO kept (v) VALUES ('wanted')",
            "UPDATE other, kept SET other.v = CONCAT('secret ', kept.id), kept.v = 'wanted, too'",
            "COMMIT",
            "XA START 'x'",
            "INSERT INTO other (v) VALUES ('secret prepared')",
            "INSERT INTO kept (v) VALUES ('wanted')",
            "XA END 'x'",
            "XA PREPARE 'x'",
            "XA COMMIT 'x'",
        ])
        .await;
    }
    bed.run(&[
        "CREATE USER secret_user IDENTIFIED BY 'secret password'",
        "ALTER TABLE kept COMMENT 'DDL stays'",
        "SET SESSION binlog_format = 'STATEMENT'",
        "SET @v = 'secret variable'",
        "INSERT INTO other (v) VALUES ('secret text'), (@v)",
    ])
    .await;
    let until = bed.position().await;

    let all = bed.records(&from, &until).await;
    let stored = filtered(&bed, &from, &until).await;
    assert!(count(&all, "secret") >= 6);
    assert_eq!(count(&stored, "secret"), 0);
    // No text would be found in a transaction that had stayed compressed.
    assert!(count(&stored, "wanted, too") >= variants.len());
    assert_eq!(
        with_coordinates(&kept, &from, &stored),
        with_coordinates(&kept, &from, &all)
    );

    let missed = decode(&other, &from, &stored).unwrap_err();
    assert_eq!(missed.code(), codes::store::ROWS_OMITTED, "{missed}");
    assert!(missed.is_about(&TableName::new("d", "other")), "{missed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_log_of_mariadb_keeps_only_its_tables() {
    only_the_kept_table_remains(ServerKind::MariaDb, &["SET binlog_annotate_row_events = ON"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_log_of_mysql_keeps_only_its_tables() {
    let variants = [
        "SET binlog_rows_query_log_events = ON",
        "SET binlog_transaction_compression = ON",
    ];
    only_the_kept_table_remains(ServerKind::Mysql97, &variants).await;
}
