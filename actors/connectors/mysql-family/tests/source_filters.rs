//! A row filter selects the rows that the server's own WHERE does, or is refused.

use std::sync::Arc;

use oms_core::TableName;
use oms_mysql_family::{MysqlSource, capture::CaptureOptions};
use oms_testbed::{ServerKind, ServerOptions};

use super::{
    binlog_bed::BinlogFixture,
    filter_bed::{
        DATE_TIMES, DATES, DECIMALS, Generator, INTEGERS, TIMES, TestColumn, UUIDS, everyday_texts, judge,
    },
};

const COLUMNS: [TestColumn; 17] = [
    ("i", "INT", INTEGERS),
    ("j", "BIGINT", INTEGERS),
    (
        "u",
        "BIGINT UNSIGNED",
        &["0", "7", "9223372036854775808", "18446744073709551615"],
    ),
    ("n", "DECIMAL(12,2)", DECIMALS),
    ("f", "FLOAT", DECIMALS),
    ("b", "BIT(8)", &["0", "1", "7", "55"]),
    ("y", "YEAR", &["0", "2024", "2026", "1901"]),
    ("d", "DATE", DATES),
    ("dt", "DATETIME(1)", DATE_TIMES),
    ("at", "TIMESTAMP(1) NULL", DATE_TIMES),
    ("tm", "TIME(1)", TIMES),
    (
        "e",
        "ENUM('b', 'a', 'ä1', '7')",
        &["'a'", "'b'", "'B'", "'ä1'", "'7'", "'a '"],
    ),
    ("st", "SET('a', 'b')", &["'a'", "'a,b'"]),
    ("vb", "VARBINARY(4)", &["x'61'", "x'6120'", "x'6100'", "x'ff'"]),
    ("s", "VARCHAR(12)", &[]),
    ("c", "CHAR(12)", &[]),
    ("bin", "TEXT COLLATE utf8mb4_bin", &[]),
];

const OTHER_COLLATIONS: [TestColumn; 4] = [
    ("latin", "VARCHAR(12) COLLATE latin1_swedish_ci", &[]),
    ("mb3", "VARCHAR(12) COLLATE utf8_general_ci", &[]),
    ("uni", "VARCHAR(12) COLLATE utf8mb4_unicode_ci", &[]),
    ("gbk", "VARCHAR(12) COLLATE gbk_chinese_ci", &[]),
];

const MARIADB_COLUMNS: [TestColumn; 3] = [
    ("uca", "VARCHAR(12) COLLATE utf8mb4_uca1400_ai_ci", &[]),
    ("nopad", "CHAR(12) COLLATE utf8mb4_general_nopad_ci", &[]),
    ("uu", "UUID", UUIDS),
];

async fn filters_agree(kind: ServerKind, more_columns: &[TestColumn], seed: u64, count: usize) {
    let mut bed = BinlogFixture::start(kind, ServerOptions::source()).await;
    let columns = [&COLUMNS[..], more_columns].concat();
    let mut generator = Generator::new(seed, columns.clone());

    let [create, fill] = generator.table();
    bed.run(&[
        "SET GLOBAL time_zone = '-03:30'",
        "SET time_zone = '-03:30'",
        &create,
        &fill,
        "UPDATE t SET d = '0000-00-00', dt = '0000-00-00', at = '0000-00-00' WHERE id % 20 = 0",
    ])
    .await;

    let texts = columns
        .iter()
        .filter(|(name, _, values)| values.is_empty() && *name != "gbk");
    let mut everyday: Vec<String> = texts.flat_map(|(name, ..)| everyday_texts(name)).collect();
    everyday.extend(
        [
            "at < '2026-01-02 00:00:00'",
            "at > '1970-01-01 00:00:00'",
            "d BETWEEN '2026-01-01' AND '2026-12-31'",
            "e IN ('A', 'b')",
            "NOT i = 7",
            "i NOT IN (1, NULL)",
            "s >= 'l' AND n > 1.49",
        ]
        .map(str::to_owned),
    );
    let random = (0..count).map(|_| generator.filter()).collect();

    let source = Arc::new(MysqlSource::new(bed.endpoint.clone(), CaptureOptions::default()));
    let query = async |query: String| Some(bed.client.query_strings(&query).await.ok()?.concat());
    judge(source, TableName::new("d", "t"), everyday, random, query).await;
}

#[tokio::test]
async fn filters_select_the_rows_of_mariadb() {
    let columns = [&OTHER_COLLATIONS[..], &MARIADB_COLUMNS[..]].concat();
    filters_agree(ServerKind::MariaDb, &columns, 1, 300).await;
}

#[tokio::test]
async fn many_filters_select_the_rows_of_mariadb_long() {
    let columns = [&OTHER_COLLATIONS[..], &MARIADB_COLUMNS[..]].concat();
    filters_agree(ServerKind::MariaDb, &columns, 2, 1_500).await;
}

#[tokio::test]
async fn filters_select_the_rows_of_mysql_long() {
    filters_agree(ServerKind::Mysql84, &OTHER_COLLATIONS, 3, 1_000).await;
}

#[tokio::test]
async fn filters_select_the_rows_of_seekdb_long() {
    filters_agree(ServerKind::SeekDb, &[], 4, 500).await;
}
