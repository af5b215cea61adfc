//! Tests every PostgreSQL type through snapshot and log, against the expected texts in this file.

use oms_testbed::{Postgres, ServerKind};
use serde_json::Value;

use super::PostgresFixture;

/// A type; how the destination is asked for a column `v`; and inputs of PostgreSQL with what the destination must then print.
type TypeCase = (
    &'static str,
    &'static str,
    &'static [(&'static str, &'static str)],
);

const PLAIN: &str = "v";
/// Like `PLAIN`, but compared as JSON documents.
const JSON: &str = "(v)";
/// Compared as numbers.
const REAL: &str = "v + 0e0";

const TYPES: &str = "CREATE TYPE mood AS ENUM ('ok', 'OK', 'it''s é'); CREATE TYPE pair AS (a int, b text); \
 CREATE DOMAIN price AS numeric(6, 2) CHECK (VALUE >= 0);";

#[rustfmt::skip]
const CASES: &[TypeCase] = &[
    ("boolean", PLAIN, &[("true", "1"), ("false", "0")]),
    ("smallint", PLAIN, &[("-32768", "-32768"), ("32767", "32767")]),
    ("integer", PLAIN, &[("-2147483648", "-2147483648"), ("0", "0")]),
    ("bigint", PLAIN, &[("-9223372036854775808", "-9223372036854775808"), ("9223372036854775807", "9223372036854775807")]),
    ("oid", PLAIN, &[("4294967295", "4294967295")]),
    ("real", REAL, &[("1.5", "1.5"), ("0.1", "0.10000000149011612"), ("16777215", "16777215")]),
    ("double precision", REAL, &[("0.30000000000000004", "0.30000000000000004"), ("-1.7976931348623157e308", "-1.7976931348623157e308")]),
    ("numeric(10, 3)", PLAIN, &[("-1234567.891", "-1234567.891"), ("0.5", "0.500")]),
    ("numeric", PLAIN, &[("1.50", "1.500000000000000000000000000000"), ("-1e34", "-10000000000000000000000000000000000.000000000000000000000000000000")]),
    ("numeric(70, 0)", PLAIN, &[("1e69", "1000000000000000000000000000000000000000000000000000000000000000000000")]),
    ("money", PLAIN, &[("1234.5", "1234.50"), ("-92233720368547758.07", "-92233720368547758.07")]),
    ("price", PLAIN, &[("9.9", "9.90")]),
    ("char(5)", PLAIN, &[("ab", "ab"), ("", ""), (" é😀", " é😀")]),
    ("char(300)", PLAIN, &[("long", "long")]),
    ("varchar(8)", PLAIN, &[("trail  ", "trail  "), ("😀😀😀😀😀😀😀😀", "😀😀😀😀😀😀😀😀")]),
    ("text", PLAIN, &[("a\tb\nc\\N\r\u{8}\u{b}\u{c}\u{1}'\"", "a\tb\nc\\N\r\u{8}\u{b}\u{c}\u{1}'\""), ("\\N", "\\N"), ("", "")]),
    ("\"char\"", PLAIN, &[("x", "x")]),
    ("name", PLAIN, &[("Name", "Name")]),
    ("bytea", "HEX(v)", &[("\\x00ff5c0a09", "00FF5C0A09"), ("", "")]),
    ("bit(9)", "v + 0", &[("100000001", "257")]),
    ("bit(70)", "LENGTH(v)", &[("1000000000000000000000000000000000000000000000000000000000000000000001", "70")]),
    ("varbit", PLAIN, &[("0010", "0010"), ("", "")]),
    ("date", PLAIN, &[("0001-01-01", "0001-01-01"), ("9999-12-31", "9999-12-31"), ("1582-10-10", "1582-10-10")]),
    ("time", PLAIN, &[("24:00", "24:00:00.000000"), ("01:02:03.00045", "01:02:03.000450")]),
    ("timetz", PLAIN, &[("01:02:03+05:30", "01:02:03+05:30")]),
    ("timestamp(3)", PLAIN, &[("2024-02-29 23:59:59.5", "2024-02-29 23:59:59.500")]),
    ("timestamptz", PLAIN, &[("1970-01-01 00:00Z", "1970-01-01 00:00:00.000000"), ("2100-06-01 01:00:00.000001+02", "2100-05-31 23:00:00.000001"), ("1800-01-01 00:00Z", "1800-01-01 00:00:00.000000")]),
    ("interval", PLAIN, &[("1 year 2 months -3 days 900:00:00.5", "P1Y2M-3DT900H0.5S"), ("0", "PT0S")]),
    ("uuid", PLAIN, &[("A0EEBC99-9C0B-FEF8-0B6D-6BB9BD380A11", "a0eebc99-9c0b-fef8-0b6d-6bb9bd380a11")]),
    ("inet", PLAIN, &[("10.0.0.1", "10.0.0.1"), ("ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff/127", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff/127")]),
    ("cidr", PLAIN, &[("10.1/16", "10.1.0.0/16")]),
    ("macaddr", PLAIN, &[("08002b010203", "08:00:2b:01:02:03")]),
    ("json", PLAIN, &[("{\"a\":1,\t\"a\": 1.0}", "{\"a\":1,\t\"a\": 1.0}")]),
    ("jsonb", JSON, &[("{\"bb\": [1, 2.50, null], \"a\": \"é\\n\"}", "{\"a\": \"é\\n\", \"bb\": [1, 2.5, null]}"), ("null", "null"), ("0.12345678901234567890123", "0.12345678901234567890123")]),
    ("tsvector", PLAIN, &[("b a:1", "'a':1 'b'")]),
    ("mood", PLAIN, &[("OK", "OK"), ("ok", "ok"), ("it's é", "it's é")]),
    ("pair", PLAIN, &[("(1,\"a b\")", "(1,\"a b\")"), ("(,)", "(,)")]),
    ("int4range", PLAIN, &[("[1,5]", "[1,6)"), ("empty", "empty")]),
    ("tstzrange", PLAIN, &[("[2024-01-01 01:00+01,)", "[\"2024-01-01 00:00:00+00\",)")]),
    ("bigint[]", JSON, &[("{{1,9223372036854775807},{NULL,-4}}", "[[1, 9223372036854775807], [null, -4]]"), ("{}", "[]"), ("[0:0]={7}", "\"[0:0]={7}\"")]),
    ("text[]", JSON, &[("{\"NULL\",NULL,\"a,\\\"b\\\\\",\"\",é}", "[\"NULL\", null, \"a,\\\"b\\\\\", \"\", \"é\"]")]),
    ("boolean[]", JSON, &[("{t,f}", "[true, false]")]),
    ("numeric[]", JSON, &[("{1.10,NaN}", "[\"1.10\", \"NaN\"]")]),
    ("mood[]", JSON, &[("{OK}", "[\"OK\"]")]),
    ("point", "ST_AsText(v)", &[("(1.5,-2)", "POINT(1.5 -2)")]),
    ("circle", PLAIN, &[("<(1,2),3>", "<(1,2),3>")]),
    ("polygon", PLAIN, &[("((0,0),(1,1))", "((0,0),(1,1))")]),
];

#[rustfmt::skip]
const POSTGIS: &[TypeCase] = &[
    ("geometry(Polygon, 3857)", "CONCAT(ST_SRID(v), ST_AsText(v))", &[("SRID=3857;POLYGON((0 0,1 0,1 1,0 0))", "3857POLYGON((0 0,1 0,1 1,0 0))")]),
    ("geometry", "ST_AsText(v)", &[("MULTILINESTRING((0 0,1 2))", "MULTILINESTRING((0 0,1 2))"), ("GEOMETRYCOLLECTION(POINT(1 2))", "GEOMETRYCOLLECTION(POINT(1 2))")]),
    ("geography", "CONCAT(ST_SRID(v), ' ', ST_Longitude(v), ' ', ST_Latitude(v))", &[("POINT(120 50)", "4326 120 50")]),
];

/// Rows of one set: each column has each of its values, and NULL in the last.
const ROWS: usize = 4;

fn value(case: &TypeCase, row: usize) -> Option<(&'static str, &'static str)> {
    (row + 1 < ROWS).then(|| case.2[row % case.2.len()])
}

fn values(cases: &[TypeCase], row: usize) -> String {
    let literal = |case| {
        value(case, row).map_or("NULL".to_owned(), |(input, _)| {
            format!("'{}'", input.replace('\'', "''"))
        })
    };
    cases.iter().map(literal).collect::<Vec<_>>().join(", ")
}

async fn insert(bed: &PostgresFixture, cases: &[TypeCase], first: usize) {
    for (table, row) in ["keyed", "keyless"]
        .into_iter()
        .flat_map(|table| (0..ROWS).map(move |row| (table, row)))
    {
        bed.run(&format!(
            "INSERT INTO {table} VALUES ({}, {})",
            first + row,
            values(cases, row)
        ))
        .await;
    }
}

async fn fill(bed: &PostgresFixture, cases: &[TypeCase]) {
    let columns: Vec<String> = cases
        .iter()
        .enumerate()
        .map(|(at, case)| format!("c{at} {}", case.0))
        .collect();
    let columns = columns.join(", ");
    bed.run(&format!("CREATE TABLE keyed (id int PRIMARY KEY, {columns}); CREATE TABLE keyless (id int, {columns}); ALTER TABLE keyless REPLICA IDENTITY FULL")).await;
    insert(bed, cases, 0).await;
    // Settings that change how values are printed must not reach omsnode.
    bed.run("ALTER DATABASE shop SET DateStyle = 'German'; ALTER DATABASE shop SET TimeZone = 'IST-5:30'; ALTER DATABASE shop SET bytea_output = 'escape'; \
 ALTER DATABASE shop SET extra_float_digits = -3; ALTER DATABASE shop SET IntervalStyle = 'postgres_verbose'; ALTER DATABASE shop SET client_encoding = 'LATIN1'").await;
}

async fn judge(bed: &PostgresFixture, cases: &[TypeCase], sets: usize) {
    for (at, case) in cases.iter().enumerate() {
        for table in ["keyed", "keyless"] {
            let rows = bed
                .at_destination(&format!(
                    "SELECT id, {} FROM (SELECT id, c{at} AS v FROM shop.{table}) t",
                    case.1
                ))
                .await;
            assert_eq!(rows.len(), sets * ROWS);
            for row in rows {
                let (found, wanted) = (
                    &row[1],
                    value(case, row[0].parse::<usize>().unwrap() % 100).map_or("NULL", |(_, text)| text),
                );
                let is_same = match case.1 {
                    _ if wanted == "NULL" => found == wanted,
                    JSON => {
                        serde_json::from_str::<Value>(found).unwrap()
                            == serde_json::from_str::<Value>(wanted).unwrap()
                    }
                    REAL => found.parse::<f64>() == wanted.parse::<f64>(),
                    _ => found == wanted,
                };
                assert!(
                    is_same,
                    "{} in row {} of {table}: {found:?}, not {wanted:?}",
                    case.0, row[0]
                );
            }
        }
    }
}

async fn moves(bed: &PostgresFixture, cases: &[TypeCase]) {
    fill(bed, cases).await;
    bed.migrate("").await;
    judge(bed, cases, 1).await;
    for first in [100, 200] {
        insert(bed, cases, first).await;
    }
    let names: Vec<String> = (0..cases.len()).map(|at| format!("c{at}")).collect();
    for table in ["keyed", "keyless"] {
        // Without a key these find their rows by every value, as it was copied or logged.
        bed.run(&format!(
            "DELETE FROM {table} WHERE id >= 200; UPDATE {table} SET id = id + 300 WHERE id < 100"
        ))
        .await;
        bed.run(&format!(
            "INSERT INTO {table} (id) SELECT generate_series(400, 399 + {ROWS})"
        ))
        .await;
        for row in 0..ROWS {
            bed.run(&format!(
                "UPDATE {table} SET ({}) = ({}) WHERE id = 400 + {row}",
                names.join(", "),
                values(cases, row)
            ))
            .await;
        }
    }
    bed.verify().await;
    judge(bed, cases, 3).await;

    bed.at_destination("UPDATE shop.keyed SET c0 = NULL WHERE id = 100")
        .await;
    assert!(!bed.project.verify(&bed.node).await.unwrap().consistent);
}

async fn every_type(release: u32, destination: ServerKind) {
    moves(&PostgresFixture::start(release, destination, TYPES).await, CASES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn to_mariadb() {
    every_type(Postgres::USUAL, ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn to_mysql_long() {
    every_type(Postgres::USUAL, ServerKind::Mysql84).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn to_oceanbase() {
    every_type(Postgres::USUAL, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_10_long() {
    every_type(10, ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_18_with_postgis_long() {
    let bed = PostgresFixture::start(18, ServerKind::Mysql84, TYPES).await;
    bed.run_as_superuser("CREATE EXTENSION postgis").await;
    moves(&bed, &[CASES, POSTGIS].concat()).await;
    assert_eq!(
        bed.sql
            .query_one("SELECT count(*) FROM pg_replication_slots WHERE failover")
            .await
            .unwrap(),
        "1"
    );
}

/// The oldest release that can be installed stands in for Greenplum.
#[tokio::test(flavor = "multi_thread")]
async fn release_9_is_copied_and_verified_long() {
    let bed = PostgresFixture::start(9, ServerKind::MariaDb, TYPES).await;
    fill(&bed, CASES).await;
    bed.node
        .launch(oms_proto::v1::ProjectSpec {
            name: "live".to_owned(),
            ..super::spec("databases: [{name: public, rename_to: live}]")
        })
        .await
        .unwrap();
    let (_, message) = oms_testbed::ProjectClient {
        name: "live".to_owned(),
    }
    .wait_failed(&bed.node)
    .await
    .unwrap();
    assert!(message.contains("--no-incremental"), "{message}");
    bed.migrate("steps: {schema: true, full: true, verification: true}")
        .await;
    judge(&bed, CASES, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_that_does_not_fit_stops_with_table_key_and_column() {
    let mut bed = PostgresFixture::usual(
        "CREATE TABLE t (id int PRIMARY KEY, n numeric, d date, f float8, at timestamptz, k text UNIQUE); \
 ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t (id, n) VALUES (4711, 'NaN')",
    )
    .await;
    // New sessions find a database with the encoding SQL_ASCII.
    bed.run_as_superuser("UPDATE pg_database SET encoding = 0 WHERE datname = current_database()")
        .await;
    bed.sql = bed.source.client().await.unwrap();
    bed.run(
        r"CREATE TABLE legacy (id int PRIMARY KEY, note text, share numeric, successor int GENERATED ALWAYS AS (id + 1) STORED);
          INSERT INTO legacy VALUES (1, E'caf\351', 1 / 3.0)",
    )
    .await;
    let set = |setting: &str| {
        bed.node.client(&["project", "set", "test", setting]).unwrap();
    };
    bed.run("INSERT INTO t VALUES (1, 1e-31, 'infinity', '-Infinity', NULL, repeat('k', 769))")
        .await;
    bed.node.launch(super::spec("")).await.unwrap();
    let columns = ["OMS-PRECHECK-0003", "`t`", "`n`", "`d`", "`f`"];
    bed.assert_stops("OMS-PRECHECK-0001", &columns).await;
    let items = bed.project.precheck_items(&bed.node).await.unwrap();
    assert!(
        items
            .iter()
            .any(|item| item.key == "DB_DATA_TYPE" && item.message.contains("`note`")),
        "{items:?}"
    );

    let rules = r#"{"type":"numeric","action":"clamp"},{"type":"date","convert_to":"text"},{"column":"public.t.f","action":"set_null"},{"type":"text","action":"latin1"},{"column":"public.legacy.share","convert_to":"numeric(20,4)"}"#;
    set(&format!("values.rules=[{rules}]"));
    bed.resume().await;
    bed.verified().await;

    assert_eq!(
        bed.at_destination("SELECT MAX(LENGTH(k)) FROM shop.t").await,
        [["769"]]
    );
    bed.run(r"INSERT INTO legacy VALUES (2, E'\200', 2 / 3.0)").await;
    bed.run("INSERT INTO t (id, at) VALUES (815, '0044-03-15 BC')")
        .await;
    bed.assert_stops("OMS-DST-0008", &["`t`", "815", "column at:"])
        .await;
    let error = bed.project.get(&bed.node).await.unwrap().error.unwrap();
    let fields = error.fields.unwrap();
    assert_eq!(
        [&fields.end, &fields.table, &fields.column],
        ["destination", "t", "at"]
    );
    set(&format!(
        r#"values.rules=[{rules},{{"type":"timestamptz","action":"clamp"}}]"#
    ));
    bed.resume().await;
    bed.verify().await;
    let query = "SELECT CONCAT_WS('|', id, n = 0, d, f, DATE(at)) FROM shop.t ORDER BY id";
    assert_eq!(
        bed.at_destination(query).await,
        [["1|1|infinity"], ["815|0001-01-01"], ["4711"]]
    );
    let query = "SELECT CONCAT_WS('|', HEX(note), share, successor) FROM shop.legacy ORDER BY id";
    assert_eq!(
        bed.at_destination(query).await,
        [["636166C3A9|0.3333|2"], ["E282AC|0.6667|3"]]
    );

    // A generated column that the destination lacks is not equal.
    bed.at_destination("ALTER TABLE shop.legacy DROP COLUMN successor")
        .await;
    assert!(!bed.project.verify(&bed.node).await.unwrap().consistent);
}
