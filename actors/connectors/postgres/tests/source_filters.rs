//! A row filter selects the rows that the server's own WHERE does, or is refused.

use oms_connector::SourceOptions;
use oms_core::TableName;
use oms_testbed::Postgres;

use super::filter_bed::{
    DATE_TIMES, DATES, DECIMALS, Generator, INTEGERS, TIMES, TestColumn, UUIDS, everyday_texts, judge,
};

const COLUMNS: [TestColumn; 17] = [
    ("i", "int", INTEGERS),
    ("j", "bigint", INTEGERS),
    ("n", "numeric(12,2)", DECIMALS),
    ("f", "real", DECIMALS),
    ("m", "money", DECIMALS),
    ("flag", "boolean", &["TRUE", "FALSE"]),
    ("d", "date", DATES),
    ("dt", "timestamp(1)", DATE_TIMES),
    ("at", "timestamptz(1)", DATE_TIMES),
    ("tm", "time(1)", TIMES),
    ("uu", "uuid", UUIDS),
    ("e", "label", &["'a'", "'z'"]),
    ("span", "interval", &["'1 day'", "'24 hours'"]),
    ("s", "text", &[]),
    ("v", "varchar(12)", &[]),
    ("c", "char(12)", &[]),
    ("dom", "word", &[]),
];

#[tokio::test]
async fn filters_select_the_rows_of_postgres() {
    let server = Postgres::start(Postgres::USUAL, &["timezone = 'Europe/Berlin'"])
        .await
        .unwrap();
    let client = server.client().await.unwrap();
    let mut generator = Generator::new(5, COLUMNS.to_vec());

    let [create, fill] = generator.table();
    let types = "CREATE TYPE label AS ENUM ('z', 'a'); CREATE DOMAIN word AS text";
    for statement in ["SET TimeZone = 'Europe/Berlin'", types, &create, &fill] {
        client.execute(statement).await.unwrap();
    }

    let mut everyday = ["s", "v", "c", "dom"].map(everyday_texts).concat();
    everyday.extend(
        [
            "at < '2026-01-02 00:00:00'",
            "at >= '2026-07-01 12:30:00'",
            "at >= '2026-01-01 23:30:00+00'",
            "flag AND NOT \"i\" = 7",
            "flag = FALSE OR e = 'a'",
            "uu = '123E4567-E89B-12D3-A456-426614174000'",
            "s = '\\\\'",
        ]
        .map(str::to_owned),
    );
    let random = (0..300).map(|_| generator.filter()).collect();

    let source = super::source(&server.connection(), server.password(), SourceOptions::default());
    let query = async |query: String| Some(client.query_strings(&query).await.ok()?.concat());
    judge(source, TableName::new("public", "t"), everyday, random, query).await;
}
