//! Polling with every shape of key, by the redo log and by scans, through a killed node.

use oms_proto::v1::{DdlSynchronization, DetectionMethod, PreviewProjectRequest, ScanCause, TableSelection};

use super::bed::{MARIADB, OCEANBASE, SuiteBed};
use crate::{ddl::table_states::until, wording::KEYS_NOT_FOUND};

const BY_A: &str = "PRIMARY KEY (a, id))";
/// The labels are not in the order of their numbers, and one looks like another number.
const ENUM: &str = "ENUM('z', '3', 'unused', 'a')";
const ENUM_VALUES: &str = "1 + n % 3 + (n % 3 = 2)";

/// Tables with the columns `id`, `a` and `v`: the name, the type of `a`, its value in row `n`, and the rest of the CREATE TABLE.
const TABLES: [(&str, &str, &str, &str); 15] = [
    ("enum_first", ENUM, ENUM_VALUES, BY_A),
    ("enum_last", ENUM, ENUM_VALUES, "PRIMARY KEY (id, a))"),
    ("enum_unique", ENUM, ENUM_VALUES, "UNIQUE KEY u (id, a))"),
    (
        "enum_and_text",
        ENUM,
        ENUM_VALUES,
        "body TEXT, PRIMARY KEY (id, a))",
    ),
    (
        "set_last",
        "SET('z', 'b', 'a')",
        "ELT(1 + n % 3, 'z', 'b,a', 'a')",
        "PRIMARY KEY (id, a))",
    ),
    ("bits", "BIT(64)", "n % 3 << 62", BY_A),
    ("floats", "FLOAT", "POW(10, n % 3)", BY_A),
    ("scaled", "FLOAT(10,2)", "POW(10, n % 3)", BY_A),
    ("times", "TIME(3)", "n % 3 - 1", BY_A),
    (
        "zero_dates",
        "DATE",
        "ELT(1 + n % 3, '0000-00-00', '2020-01-01', '2020-01-02')",
        BY_A,
    ),
    ("names", "VARCHAR(9)", "ELT(1 + n % 3, 'b', 'C', 'a')", BY_A),
    (
        "names_and_text",
        "VARCHAR(9)",
        "ELT(1 + n % 3, 'b', 'C', 'a')",
        "body TEXT, PRIMARY KEY (a, id))",
    ),
    (
        "spread",
        "INT",
        "n % 3",
        "PRIMARY KEY (a, id)) PARTITION BY HASH (id) PARTITIONS 3",
    ),
    ("keyless", "INT", "n % 3", "KEY (v))"),
    (
        "keyless_spread",
        "INT",
        "n % 3",
        "body TEXT) PARTITION BY HASH (id) PARTITIONS 2",
    ),
];

/// Changes of each table `{t}`. Every `id` has three rows.
const CHANGES: [&[&str]; 3] = [
    &["UPDATE {t} SET v = v + 1000 WHERE id % 3 = 0"],
    &["DELETE FROM {t} WHERE v % 7 = 1"],
    &[
        "UPDATE {t} SET id = id + 100 WHERE id % 5 = 0",
        "DELETE FROM {t} WHERE v % 7 = 3",
        "UPDATE {t} SET v = v + 1000 WHERE id % 2 = 0",
    ],
];

/// Waits until cycles use the redo log. A user's tenant may keep its port closed.
async fn await_redo_log(bed: &SuiteBed) {
    let is_settled = async || {
        let health = bed.project().get(&bed.node).await.unwrap().health.unwrap();
        health.change_detection.is_some_and(|detection| {
            assert_ne!(
                detection.cause(),
                ScanCause::LogMissedRows,
                "{}",
                detection.reason
            );
            detection.method() == DetectionMethod::RedoLog || detection.cause() == ScanCause::LogUnavailable
        })
    };
    until("a settled method", is_settled).await;
}

/// A preview fails unless the tenant tells its collation, its `sql_mode` and its time zone.
async fn preview_row_filter(bed: &SuiteBed) {
    let create = "CREATE TABLE visits (id INT PRIMARY KEY, name VARCHAR(9), at TIMESTAMP NULL)";
    bed.in_shop(OCEANBASE).await.query_drop(create).await.unwrap();

    let mut spec = bed.spec(OCEANBASE, MARIADB, &[&bed.shop()]);
    spec.databases[0].tables = vec![TableSelection {
        name: "visits".to_owned(),
        filter: "NOT name LIKE 'a%' AND at < '2026-01-02 00:00:00'".to_owned(),
        ..Default::default()
    }];

    let mut projects = bed.node.projects().await.unwrap();
    let request = PreviewProjectRequest { spec: Some(spec) };
    let mut items = projects.preview_project(request).await.unwrap().into_inner();
    let mut has_filter = false;
    while let Some(item) = items.message().await.unwrap() {
        has_filter |= item.choice.is_some_and(|choice| !choice.filter.is_empty());
    }
    assert!(has_filter);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_every_key_are_polled() {
    let mut bed = Box::pin(SuiteBed::start("source", &["shop"])).await;
    let mut source = bed.create_shop(OCEANBASE).await;
    source.query_drop("SET sql_mode = ''").await.unwrap();
    let numbers: Vec<String> = (0..90).map(|n| format!("SELECT {n} AS n")).collect();
    for (name, ty, value, rest) in TABLES {
        let fill = [
            format!("CREATE TABLE {name} (id INT NOT NULL, a {ty} NOT NULL, v INT NOT NULL, {rest}"),
            format!(
                "INSERT INTO {name} (id, a, v) SELECT n DIV 3, {value}, n FROM ({}) numbers",
                numbers.join(" UNION ALL ")
            ),
        ];
        source.run_all(&fill).await.unwrap();
    }
    let seats = [
        "CREATE TABLE seats (id INT PRIMARY KEY, seat INT, UNIQUE KEY (seat))",
        "INSERT INTO seats VALUES (1, 1), (2, 2)",
    ];
    source.run_all(&seats).await.unwrap();
    Box::pin(preview_row_filter(&bed)).await;
    bed.migrate(OCEANBASE, MARIADB, DdlSynchronization::Stop).await;

    // This change proves the redo log, so that the next ones are read by their keys.
    source
        .query_drop("INSERT INTO seats VALUES (9, 9)")
        .await
        .unwrap();
    await_redo_log(&bed).await;

    for (round, statements) in CHANGES.into_iter().enumerate() {
        // The last changes are found in one cycle after a restart, which scans.
        let is_last = round + 1 == CHANGES.len();
        if is_last {
            bed.node.kill().unwrap();
        }
        for (name, ..) in TABLES {
            for statement in statements {
                source.query_drop(&statement.replace("{t}", name)).await.unwrap();
            }
        }
        if is_last {
            bed.node.restart().await.unwrap();
        }
        bed.assert_caught_up(statements[0]).await;
    }

    let equal_keys_and_swaps = [
        "BEGIN",
        "UPDATE names SET a = UPPER(a) WHERE id < 9",
        "UPDATE names_and_text SET a = CONCAT(UPPER(a), ' '), body = REPEAT('x', 20000) WHERE id < 9",
        "UPDATE seats SET seat = 3 WHERE id = 1",
        "UPDATE seats SET seat = 1 WHERE id = 2",
        "UPDATE seats SET seat = 2 WHERE id = 1",
        "COMMIT",
    ];
    source.run_all(&equal_keys_and_swaps).await.unwrap();
    bed.assert_caught_up("keys that their collation takes for equal")
        .await;

    await_redo_log(&bed).await;
    let log = bed.node.log();
    assert!(!log.contains(KEYS_NOT_FOUND), "{log}");
    bed.verify_and_finish().await;
}
