//! A database session with an application's settings, which prepares, explains or runs its queries.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    time::Duration,
};

use mysql_async::{Error, Row, Value, consts::ColumnType};
use oms_core::{Failure, codes};
use oms_mysql_family::connection::{Conn, Endpoint, Flavor, Side, failure};
use oms_sql::{Dialect, quote_identifier};
use tokio::time::{Instant, timeout};

use super::proven_read::ProvenRead;
use crate::server::{ServerSession, StatementRefusal, StatementResult};

/// The server ends a replayed statement after this time.
pub(super) const READ_LIMIT: Duration = Duration::from_secs(5);
/// A server that has not answered by then is given up.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A session with the server's default `sql_mode`.
pub(super) struct ApplicationSession {
    pub(super) server: ServerSession,
    /// How the server reads text in this session.
    pub(super) dialect: Dialect,
    /// The database that was last passed to [`Self::enter`].
    database: Option<String>,
}

/// The checksums of a result.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ResultChecksum {
    pub(super) rows: u64,
    pub(super) columns: usize,
    /// Of the rows as a multiset, and as a sequence.
    sum: u64,
    chain: u64,
    pub(super) took: Duration,
}

impl ResultChecksum {
    pub(super) fn has_rows_of(&self, other: &Self) -> bool {
        (self.rows, self.sum) == (other.rows, other.sum)
    }

    pub(super) fn equals(&self, other: &Self, is_ordered: bool) -> bool {
        self.has_rows_of(other) && (!is_ordered || self.chain == other.chain)
    }

    fn add(&mut self, row: &Row) {
        let mut hasher = DefaultHasher::new();
        for (at, column) in row.columns_ref().iter().enumerate() {
            match row.as_ref(at) {
                Some(Value::Bytes(bytes)) => match number(column.column_type(), bytes) {
                    Some(number) => Some(number.as_bytes()).hash(&mut hasher),
                    None => Some(bytes.as_slice()).hash(&mut hasher),
                },
                _ => None::<&[u8]>.hash(&mut hasher),
            }
        }
        self.rows += 1;
        self.columns = row.len();
        self.sum = self.sum.wrapping_add(hasher.finish());
        self.chain.hash(&mut hasher);
        self.chain = hasher.finish();
    }
}

/// A fraction without trailing zeros, and without the last digits of floating point, which depend on the order of a sum.
fn number(ty: ColumnType, bytes: &[u8]) -> Option<String> {
    let text = || std::str::from_utf8(bytes).ok();
    let digits: usize = match ty {
        ColumnType::MYSQL_TYPE_FLOAT => 5,
        ColumnType::MYSQL_TYPE_DOUBLE => 11,
        ColumnType::MYSQL_TYPE_NEWDECIMAL | ColumnType::MYSQL_TYPE_DECIMAL => {
            let fraction = text().filter(|text| text.contains('.'))?;
            return Some(fraction.trim_end_matches('0').trim_end_matches('.').to_owned());
        }
        _ => return None,
    };
    let value: f64 = text()?.parse().ok()?;
    Some(format!("{value:.digits$e}").parse::<f64>().ok()?.to_string())
}

impl ApplicationSession {
    pub(super) async fn open(endpoint: &Endpoint, side: Side) -> Result<Self, Failure> {
        let mut session = Self {
            server: ServerSession::open(endpoint, side).await?,
            dialect: Dialect::CLIENT,
            database: None,
        };
        session
            .require("SET SESSION sql_mode = @@global.sql_mode")
            .await?;
        let mode = session.require("SELECT @@session.sql_mode").await?;
        let has = |wanted: &str| mode.split(',').any(|m| m == wanted);
        session.dialect = Dialect::CLIENT.with_modes(has("ANSI_QUOTES"), has("NO_BACKSLASH_ESCAPES"));
        Ok(session)
    }

    /// Executes a statement that must succeed, and returns its first value.
    pub(super) async fn require(&mut self, statement: &str) -> Result<String, Failure> {
        let answer = self.server.value(statement, 0).await?;
        answer.map_err(|refusal| Failure::new(codes::api::NOT_ASSESSABLE, format!("{statement}: {refusal}")))
    }

    /// Makes it the default database; one without tables of applications if it cannot be used.
    pub(super) async fn enter(&mut self, database: &str) -> Result<(), Failure> {
        if self.database.as_deref() == Some(database) {
            return Ok(());
        }
        let wanted = format!("USE {}", quote_identifier(database));
        if self.server.execute(&wanted).await?.is_err() {
            self.require("USE information_schema").await?;
        }
        self.database = Some(database.to_owned());
        Ok(())
    }

    /// Prepares a statement, which executes nothing, and closes it.
    pub(super) async fn prepare(&mut self, text: &str) -> StatementResult<()> {
        let (conn, side) = (&mut self.server.conn, self.server.side);
        let preparing = async {
            let prepared = conn.prep(text).await?;
            conn.close(prepared).await
        };
        statement_result(preparing, side).await
    }

    /// Executes a statement that [`super::confined`] has admitted.
    pub(super) async fn execute(&mut self, text: &str) -> StatementResult<()> {
        statement_result(self.server.conn.query_drop(text), self.server.side).await
    }

    /// Has a statement planned, in a read-only transaction of its own. `None`: the server has no such transactions.
    pub(super) async fn explain(
        &mut self,
        database: &str,
        text: &str,
    ) -> Result<Option<Result<(), StatementRefusal>>, Failure> {
        self.enter(database).await?;
        if self.server.execute("START TRANSACTION READ ONLY").await?.is_err() {
            return Ok(None);
        }
        let (side, explain) = (self.server.side, format!("EXPLAIN {text}"));
        let answer = statement_result(checksum(&mut self.server.conn, &explain), side).await?;
        self.require("ROLLBACK").await?;
        Ok(Some(answer.map(drop)))
    }

    /// Has the server end every later statement after [`READ_LIMIT`].
    pub(super) async fn limit_time(&mut self) -> Result<(), Failure> {
        let setting = match self.server.info.flavor {
            Flavor::Mysql | Flavor::TiDb => format!("max_execution_time = {}", READ_LIMIT.as_millis()),
            Flavor::MariaDb => format!("max_statement_time = {}", READ_LIMIT.as_secs()),
            Flavor::OceanBase => format!("ob_query_timeout = {}", READ_LIMIT.as_micros()),
        };
        self.require(&format!("SET SESSION {setting}")).await.map(drop)
    }

    /// Executes a query in a read-only transaction of its own.
    pub(super) async fn read(
        &mut self,
        database: &str,
        query: &ProvenRead,
    ) -> StatementResult<ResultChecksum> {
        self.enter(database).await?;
        self.require("START TRANSACTION READ ONLY").await?;
        let side = self.server.side;
        let answer = statement_result(checksum(&mut self.server.conn, query.text()), side).await?;
        self.require("ROLLBACK").await?;
        Ok(answer)
    }
}

async fn checksum(conn: &mut Conn, query: &str) -> Result<ResultChecksum, Error> {
    let (began, mut sum) = (Instant::now(), ResultChecksum::default());
    let mut result = conn.query_iter(query).await?;
    while let Some(row) = result.next().await? {
        sum.add(&row);
    }
    result.drop_result().await?;
    sum.took = began.elapsed();
    Ok(sum)
}

/// Every error of the server is an answer here, also one that a sink would retry.
async fn statement_result<T>(
    asking: impl Future<Output = Result<T, Error>>,
    side: Side,
) -> StatementResult<T> {
    match timeout(RESPONSE_TIMEOUT, Box::pin(asking)).await {
        Ok(Ok(answer)) => Ok(Ok(answer)),
        Ok(Err(Error::Server(error))) => Ok(Err(StatementRefusal {
            code: error.code,
            message: error.message,
        })),
        Ok(Err(error)) => Err(failure(error, side)),
        Err(_) => {
            let detail = format!(
                "a server has not answered a statement within {} s",
                RESPONSE_TIMEOUT.as_secs()
            );
            Err(Failure::new(codes::api::NOT_ASSESSABLE, detail))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_compared_by_value() {
        for (ty, text, expected) in [
            (ColumnType::MYSQL_TYPE_NEWDECIMAL, "10.500", Some("10.5")),
            (ColumnType::MYSQL_TYPE_NEWDECIMAL, "10.00", Some("10")),
            (ColumnType::MYSQL_TYPE_NEWDECIMAL, "100", None),
            (ColumnType::MYSQL_TYPE_DOUBLE, "0.30000000000000004", Some("0.3")),
            (ColumnType::MYSQL_TYPE_VAR_STRING, "1.0", None),
        ] {
            assert_eq!(number(ty, text.as_bytes()).as_deref(), expected, "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_that_ignores_the_time_limit_is_given_up() {
        let began = Instant::now();
        let silent = std::future::pending::<Result<(), Error>>();
        let failure = statement_result(silent, Side::Source).await.unwrap_err();
        assert_eq!(failure.code(), codes::api::NOT_ASSESSABLE);
        assert_eq!(began.elapsed().as_secs(), RESPONSE_TIMEOUT.as_secs());
    }
}
