//! Asks a server of the MySQL family how it compares values.

mod collation;
mod contractions;

use std::sync::Arc;

use async_trait::async_trait;
use oms_charset::Collation;
use oms_core::{
    CivilDateTime, CollationName, ColumnComparison, Comparisons, Failure, SqlFamily, SqlSettings, TableSchema,
};

use crate::connection::{Conn, Endpoint, Side, connect, failure, unless_lost};

/// The seconds since 1970 between which time zones matter: no TIMESTAMP lies outside, and `CONVERT_TZ` converts nothing there.
const ZONED_SECONDS: (i64, i64) = (86_400, u32::MAX as i64 - 86_400);

#[async_trait]
impl Comparisons for Endpoint {
    fn family(&self) -> SqlFamily {
        SqlFamily::Mysql
    }

    fn column(&self, _: &TableSchema, _: usize) -> ColumnComparison {
        ColumnComparison::ByType
    }

    async fn settings(&self) -> Result<SqlSettings, Failure> {
        let mut conn = connect(self, Side::Source).await?;
        let modes: Option<String> = ask(self, conn.query_first("SELECT @@global.sql_mode")).await?;

        let modes = modes.unwrap_or_default();
        let has = |wanted: &str| modes.split(',').any(|mode| mode == wanted);
        Ok(SqlSettings {
            other_backslashes: has("NO_BACKSLASH_ESCAPES"),
            tight_not: has("HIGH_NOT_PRECEDENCE"),
            padded_chars: has("PAD_CHAR_TO_FULL_LENGTH"),
            empty_is_null: has("EMPTY_STRING_IS_NULL") || has("ORACLE"),
            counts_bytes: false,
        })
    }

    async fn collation(&self, name: &CollationName) -> Result<Option<Arc<Collation>>, Failure> {
        CollationSession::open(self, name).await?.collation().await
    }

    async fn like_matches(
        &self,
        name: &CollationName,
        character: char,
    ) -> Result<Option<Vec<char>>, Failure> {
        CollationSession::open(self, name)
            .await?
            .like_matches(character)
            .await
    }

    async fn utc_offset(&self, seconds: i64) -> Result<Option<i64>, Failure> {
        let seconds = seconds.clamp(ZONED_SECONDS.0, ZONED_SECONDS.1);
        let Some(utc) = CivilDateTime::from_epoch_micros(seconds * 1_000_000) else {
            return Ok(None);
        };
        let query = format!(
            "SELECT TIMESTAMPDIFF(SECOND, '{utc}', CONVERT_TZ('{utc}', '+00:00', @@global.time_zone))"
        );

        let mut conn = connect(self, Side::Source).await?;
        let offset: Option<Option<i64>> = ask(self, conn.query_first(query)).await?;
        Ok(offset.flatten())
    }
}

/// A session that asks about one collation.
struct CollationSession<'a> {
    endpoint: &'a Endpoint,
    name: &'a CollationName,
    conn: Conn,
}

impl<'a> CollationSession<'a> {
    async fn open(endpoint: &'a Endpoint, name: &'a CollationName) -> Result<Self, Failure> {
        let conn = connect(endpoint, Side::Source).await?;
        Ok(Self { endpoint, name, conn })
    }
}

async fn ask<T>(
    endpoint: &Endpoint,
    query: impl Future<Output = Result<T, mysql_async::Error>>,
) -> Result<T, Failure> {
    let answer = async { query.await.map_err(|e| failure(e, Side::Source)) };
    unless_lost(endpoint, Side::Source, answer).await
}
