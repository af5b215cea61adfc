//! Tests on real servers that every change of a column's type leaves equal values on both sides, or is refused.

#![allow(clippy::print_stdout)]

use crate::cells;

use oms_schema::{ConvertedDdl, DdlOutcome, DdlRequest, DdlStatement, Flavor, SchemaTracker};
use oms_testbed::{Client, Server, ServerKind, ServerOptions, compare_tables};

/// Types with values of theirs, as literals.
const TYPES: &[(&str, &[&str])] = &[
    ("tinyint unsigned", &["1", "0", "200"]),
    ("smallint", &["1", "70", "2001"]),
    ("int", &["20010203", "10203", "101"]),
    ("int(7) unsigned zerofill", &["1", "70", "2001"]),
    (
        "bigint unsigned",
        &["1", "18446744073709551615", "9007199254740993"],
    ),
    ("decimal(9,3)", &["1.005", "2.500", "-3.125"]),
    ("float", &["0.1", "2.5", "-1234567"]),
    ("double", &["0.1", "2.5", "1e20"]),
    ("bit(9)", &["b'1'", "b'1000001'", "b'0'"]),
    ("year", &["2001", "1999", "2155"]),
    ("char(9)", &["'1'", "'2.5'", "'a b '"]),
    ("varchar(30)", &["'1'", "'2.5 '", "' -3'"]),
    ("varchar(30)", &["'x'", "'É名 '", "''"]),
    (
        "varchar(30)",
        &["'2001-02-03'", "'2001-02-03 04:05:06.789'", "'1999-12-31'"],
    ),
    ("text", &["'12:34:56.789'", "'-01:02:03'", "'00:00:00'"]),
    (
        "longtext",
        &["'{\"b\": 1.50, \"a\": [1, 2]}'", "'[1,  2]'", "'\"名\"'"],
    ),
    ("enum('2','x','1')", &["'2'", "'x'", "'1'"]),
    ("set('1','x','y')", &["'1'", "'x,y'", "''"]),
    ("binary(9)", &["x'3100'", "x'41'", "''"]),
    ("varbinary(20)", &["x'3100'", "x'41'", "x'2020'"]),
    ("blob", &["'1'", "'2'", "'3'"]),
    ("date", &["'2001-02-03'", "'1999-12-31'", "'2024-02-29'"]),
    ("time(3)", &["'12:34:56.789'", "'-01:02:03'", "'00:00:00.5'"]),
    (
        "datetime(3)",
        &[
            "'2001-02-03 04:05:06.789'",
            "'1999-12-31 23:59:59.999'",
            "'2024-02-29'",
        ],
    ),
    (
        "timestamp(3) NULL",
        &[
            "'2001-02-03 04:05:06.789'",
            "'1999-12-31 23:59:59.999'",
            "'2024-02-29'",
        ],
    ),
    (
        "datetime",
        &["'2001-02-03 04:05:06'", "'1999-12-31 23:59:59'", "'2024-02-29'"],
    ),
    ("json", &["'{\"b\": 1.50, \"a\": [1, 2]}'", "'\"x\"'", "'1'"]),
];

/// The target types: the widest type of each kind, so that the source accepts most values.
const TARGETS: &[&str] = &[
    "bigint",
    "decimal(30,5)",
    "double",
    "bit(64)",
    "year",
    "char(60)",
    "varchar(60)",
    "longtext",
    "enum('1','2','x')",
    "varbinary(60)",
    "date",
    "time",
    "datetime(6)",
    "timestamp(6) NULL",
    "json",
];

async fn run(client: &mut Client, sql: &str) {
    client
        .query_drop(sql)
        .await
        .unwrap_or_else(|e| panic!("{sql}\n{e}"));
}

/// Follows a statement and says what becomes of it.
fn convert(tracker: &mut SchemaTracker, flavor: Flavor, sql: &str) -> ConvertedDdl {
    let context = cells::context_of(flavor);
    let statement = DdlStatement::parse(sql, &context).unwrap();
    let before = tracker.clone();
    tracker.apply(&statement, &context).unwrap();
    oms_schema::convert_ddl(&DdlRequest {
        statement: &statement,
        context: &context,
        before: &before,
        after: tracker,
        source: &cells::source_of(flavor),
        destination: &cells::destination(Flavor::OceanBase),
        options: &cells::options(),
        selection: &cells::SelectAll,
    })
}

/// The findings for one old type.
#[derive(Default)]
struct TypeFindings {
    same: usize,
    refused: usize,
    stops: Vec<String>,
    differ: Vec<String>,
}

async fn from_type(
    flavor: Flavor,
    from: &mut Client,
    to: &mut Client,
    old: &str,
    values: &[&str],
) -> TypeFindings {
    let mut found = TypeFindings::default();
    let types: Vec<&str> = TARGETS.iter().copied().filter(|ty| *ty != old).collect();
    let columns: Vec<String> = (0..types.len()).map(|i| format!("c{i} {old}")).collect();
    let create = format!("CREATE TABLE n (id int PRIMARY KEY, {})", columns.join(", "));
    let mut tracker = cells::tracker_of(flavor);
    run(from, "DROP TABLE IF EXISTS d.n").await;
    run(to, "DROP TABLE IF EXISTS dest.n").await;
    run(from, &create).await;
    for step in convert(&mut tracker, flavor, &create).steps {
        run(to, &step.sql).await;
    }
    for (id, value) in values.iter().enumerate() {
        let row = format!("VALUES ({id}{})", format!(", {value}").repeat(types.len()));
        run(from, &format!("INSERT INTO d.n {row}")).await;
        run(to, &format!("INSERT INTO dest.n {row}")).await;
    }
    let mut left: Vec<(String, &str)> = Vec::new();
    let mut gone = Vec::new();
    for (i, new) in types.into_iter().enumerate() {
        let column = format!("c{i}");
        let sql = format!("ALTER TABLE n MODIFY {column} {new}");
        if from.query_drop(&sql).await.is_err() {
            gone.push(column);
            continue;
        }
        let converted = convert(&mut tracker, flavor, &sql);
        if matches!(converted.outcome, DdlOutcome::Unsupported(_)) {
            found.refused += 1;
            gone.push(column);
            continue;
        }
        let mut stopped = None;
        for step in &converted.steps {
            if let Err(error) = to.query_drop(&step.sql).await {
                stopped = Some(error.to_string());
            }
        }
        match stopped {
            Some(_) => {
                found.stops.push(new.to_owned());
                gone.push(column);
            }
            None => left.push((column, new)),
        }
    }
    for column in &gone {
        run(from, &format!("ALTER TABLE d.n DROP COLUMN {column}")).await;
        run(to, &format!("ALTER TABLE dest.n DROP COLUMN {column}")).await;
    }
    let promised: &[&str] = match old {
        "longtext" => &["json"],
        "json" => &["char(60)", "varchar(60)", "longtext"],
        _ => &[],
    };
    for new in promised {
        assert!(
            left.iter().any(|(_, ty)| ty == new),
            "{old} does not become {new}"
        );
    }
    found.same = left.len();
    let comparison = compare_tables((&mut *from, "d", "n"), (&mut *to, "dest", "n"))
        .await
        .unwrap();
    if comparison.is_equal() {
        return found;
    }
    for (column, new) in left {
        let text = |database: &str| format!("SELECT CONCAT({column}, '') FROM {database}.n ORDER BY id");
        let (a, b) = (
            from.query_rows(&text("d")).await.unwrap(),
            to.query_rows(&text("dest")).await.unwrap(),
        );
        if a != b {
            let shown = |rows: Vec<Vec<Option<Vec<u8>>>>| -> Vec<String> {
                let values = rows.into_iter().flatten().map(Option::unwrap_or_default);
                values.map(|v| v.escape_ascii().to_string()).collect()
            };
            let (a, b) = (shown(a), shown(b));
            found.differ.push(format!("{old} becomes {new}: {a:?} and {b:?}"));
        }
    }
    if found.differ.is_empty() {
        found
            .differ
            .push(format!("{old}: {}", comparison.differences.join("\n")));
    }
    found
}

async fn all(source: ServerKind, flavor: Flavor) {
    let from = Server::start(source, ServerOptions::source()).await.unwrap();
    let to = Server::start(ServerKind::SeekDb, ServerOptions::destination())
        .await
        .unwrap();
    let (mut from, mut to) = (from.client().await.unwrap(), to.client().await.unwrap());
    run(&mut from, "CREATE DATABASE d CHARACTER SET utf8mb4").await;
    run(&mut to, "CREATE DATABASE dest CHARACTER SET utf8mb4").await;
    let (mut same, mut refused, mut differ) = (0, 0, Vec::new());
    for (old, values) in TYPES {
        // Comparing changes the sessions.
        for client in [&mut from, &mut to] {
            run(client, "SET time_zone = '+00:00', sql_mode = 'STRICT_ALL_TABLES'").await;
        }
        for sql in cells::destination(Flavor::OceanBase).session_statements() {
            run(&mut to, sql).await;
        }
        run(&mut from, "USE d").await;
        let found = from_type(flavor, &mut from, &mut to, old, values).await;
        println!(
            "{old}: {} as at the source, {} refused, the destination refuses {:?}{}",
            found.same,
            found.refused,
            found.stops,
            found
                .differ
                .iter()
                .map(|d| format!("\n  {d}"))
                .collect::<String>()
        );
        same += found.same;
        refused += found.refused;
        differ.extend(found.differ);
    }
    println!("{same} as at the source, {refused} refused");
    assert!(differ.is_empty(), "{}", differ.join("\n"));
    assert!(same > 100, "{same}");
}

#[tokio::test(flavor = "multi_thread")]
async fn values_stay_those_of_mysql_long() {
    all(ServerKind::Mysql97, Flavor::MySql).await;
}
