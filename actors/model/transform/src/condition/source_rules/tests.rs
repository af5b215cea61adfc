//! Tests what the source's rules refuse, and what they ask. The tests of the connectors compare results with real servers.

use std::sync::Arc;

use async_trait::async_trait;
use oms_charset::{Collation, Padding, Utf8Charsets};
use oms_core::{CollationName, Failure, SqlSettings, TableSchema, codes};

use super::*;
use crate::condition::{
    Condition, SourceFacts,
    tests::{row, table},
};

/// 2026-03-29 01:00 and 2026-10-25 01:00 UTC.
const SUMMER: std::ops::Range<i64> = 1_774_746_000..1_792_890_000;

/// A server in Central Europe whose collations compare code points. Without settings it is unreachable.
struct Server(SqlFamily, Option<SqlSettings>);

const MYSQL: Server = Server(SqlFamily::Mysql, None);

impl Server {
    fn reach(&self) -> Result<SqlSettings, Failure> {
        self.1
            .ok_or_else(|| Failure::new(codes::apply::INTERNAL, "unreachable"))
    }

    async fn check(&self, text: &str) -> Result<Result<Condition, Vec<ExpressionError>>, Failure> {
        Condition::as_at_source(
            text,
            &table(),
            Arc::new(Utf8Charsets),
            self,
            &SourceFacts::default(),
        )
        .await
    }

    async fn refusal(&self, text: &str) -> String {
        self.check(text).await.unwrap().unwrap_err().remove(0).what
    }
}

#[async_trait]
impl Comparisons for Server {
    fn family(&self) -> SqlFamily {
        self.0
    }

    fn column(&self, _: &TableSchema, _: usize) -> ColumnComparison {
        ColumnComparison::ByType
    }

    async fn settings(&self) -> Result<SqlSettings, Failure> {
        self.reach()
    }

    async fn collation(&self, _: &CollationName) -> Result<Option<Arc<Collation>>, Failure> {
        self.reach()?;
        Ok(Some(Arc::new(Collation::by_code_points(Padding::Spaces))))
    }

    async fn like_matches(&self, _: &CollationName, character: char) -> Result<Option<Vec<char>>, Failure> {
        Ok(character.is_ascii().then(|| vec![character]))
    }

    async fn utc_offset(&self, seconds: i64) -> Result<Option<i64>, Failure> {
        Ok(Some(if SUMMER.contains(&seconds) { 7_200 } else { 3_600 }))
    }
}

#[tokio::test]
async fn null_is_unknown_and_numbers_need_no_server() {
    for (text, expected) in [
        ("b NOT IN (1)", false),
        ("a NOT IN (1, NULL)", false),
        ("a IN (7, NULL)", true),
        ("b NOT BETWEEN 1 AND 2", false),
        ("(b = 1) IS FALSE", false),
        ("(b = 1 AND a = 8) IS FALSE", true),
        ("(b = 1 XOR a = 7) IS NULL", true),
        ("a = '7' AND n < -12 AND d = '2024-02-29'", true),
    ] {
        let condition = MYSQL.check(text).await.unwrap().unwrap();
        assert_eq!(condition.holds(&row()), Ok(expected), "{text}");
    }

    assert!(MYSQL.check("s = 'a'").await.is_err());
}

#[tokio::test]
async fn a_timestamp_is_in_the_zone_of_the_source() {
    let condition = MYSQL.check("ts = '2024-02-29 01:00:00'").await.unwrap().unwrap();
    assert_eq!(condition.holds(&row()), Ok(true));

    for unique in [
        "2026-03-29 01:59:59",
        "2026-03-29 03:00:00",
        "2026-10-25 03:00:00",
    ] {
        assert!(
            MYSQL.check(&format!("ts < '{unique}'")).await.unwrap().is_ok(),
            "{unique}"
        );
    }
    for other in ["2026-03-29 02:30:00", "2026-10-25 02:00:00"] {
        assert!(
            MYSQL
                .refusal(&format!("ts < '{other}'"))
                .await
                .contains("skips or repeats"),
            "{other}"
        );
    }
}

#[tokio::test]
async fn a_refusal_names_the_column_and_a_way_out() {
    let mysql = Server(SqlFamily::Mysql, Some(SqlSettings::default()));
    let postgres = Server(SqlFamily::Postgres, Some(SqlSettings::default()));
    let unusual = SqlSettings {
        other_backslashes: true,
        tight_not: true,
        empty_is_null: true,
        ..SqlSettings::default()
    };
    let unusual = Server(SqlFamily::Mysql, Some(unusual));

    for (server, text, column) in [
        (&mysql, "s = 7", "s"),
        (&mysql, "n = '1.5'", "n"),
        (&mysql, "a = '9007199254740993'", "a"),
        (&mysql, "a IN (1, '2')", "a"),
        (&mysql, "a / 2 = 3", "a"),
        (&mysql, "e > 'green'", "e"),
        (&mysql, "e = '2'", "e"),
        (&mysql, "d = '2024-02-29 12:00:00'", "d"),
        (&mysql, "ts = 1709164800", "ts"),
        (&mysql, "ts = '2024-02-29 00:00:00 UTC'", "ts"),
        (&mysql, "s LIKE 'ä%'", "s"),
        (&mysql, "CONCAT(s, 'x') = 'x'", "s"),
        (&mysql, "CAST(s AS SIGNED) = 1", "s"),
        (&postgres, "s < 'm'", "s"),
        (&unusual, "NOT a = 1", "a"),
        (&unusual, r"s LIKE 'a\%'", "s"),
    ] {
        let why = server.refusal(text).await;
        assert!(why.starts_with(&format!("column `{column}`")), "{text}: {why}");
        assert!(why.contains("filter_rules: oms"), "{text}: {why}");
    }

    for (server, text) in [
        (&mysql, "a = 1 -- 1"),
        (&mysql, "a = b IS NULL"),
        (&postgres, "a ^ 2 = 49"),
        (&postgres, "a"),
        (&unusual, "s = ''"),
    ] {
        assert!(server.check(text).await.unwrap().is_err(), "{text}");
    }
}
