//! A server connection that distinguishes permanently refused statements from transient failures.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use mysql_async::{Error, Row, Value};
use oms_connector::LinkProbe;
use oms_core::{Failure, TableName};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Conn, Endpoint, Flavor, ServerInfo, Side, connect, failure, query_batch},
};
use oms_schema::TableDefinition;

use crate::routines::RenderedRoutine;

/// `ER_OPTION_PREVENTS_STATEMENT`: it passes where a primary changes, and does not where a switchover has set `read_only`.
const READ_ONLY: u16 = 1290;
/// `ER_LOCK_WAIT_TIMEOUT` and `ER_LOCK_DEADLOCK`.
const LOCK_CONFLICTS: [u16; 2] = [1205, 1213];

/// A server error that a retry does not change.
#[derive(Clone, Debug)]
pub(crate) struct StatementRefusal {
    pub(crate) code: u16,
    pub(crate) message: String,
}

impl std::fmt::Display for StatementRefusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "error {}: {}", self.code, self.message)
    }
}

/// The result of a statement. The outer [`Failure`] is a lost connection or another error that may be transient.
pub(crate) type StatementResult<T> = Result<Result<T, StatementRefusal>, Failure>;

/// A connection to a source or destination server.
pub(crate) struct ServerSession {
    pub(crate) conn: Conn,
    pub(crate) info: ServerInfo,
    pub(crate) side: Side,
}

/// The output of `SHOW CREATE TABLE` for some tables. It is kept as text, which is a fraction of the parsed size.
pub(crate) struct PrintedTables(BTreeMap<TableName, Result<String, String>>);

impl PrintedTables {
    /// The definition of a table, or why it cannot be read; `None` if it was not requested.
    pub(crate) fn parse(&self, name: &TableName) -> Option<Result<TableDefinition, String>> {
        Some(match self.0.get(name)? {
            Ok(text) => TableDefinition::parse(text).map_err(|error| error.to_string()),
            Err(why) => Err(why.clone()),
        })
    }
}

impl ServerSession {
    /// Reads the definitions of tables.
    pub(crate) async fn definitions(&mut self, names: &[TableName]) -> Result<PrintedTables, Failure> {
        let (mut found, mut catalog) = (BTreeMap::new(), self.catalog());
        catalog.prefetch_definitions(names).await?;
        for name in names {
            found.insert(
                name.clone(),
                match catalog.create_table(name).await {
                    Ok(text) => Ok(text),
                    Err(failure) if failure.is_transient() => return Err(failure),
                    Err(failure) => Err(failure.text()),
                },
            );
        }
        Ok(PrintedTables(found))
    }

    pub(crate) async fn open(endpoint: &Endpoint, side: Side) -> Result<Self, Failure> {
        let mut conn = connect(endpoint, side).await?;
        let info = ServerInfo::probe(&mut conn, side).await?;
        Ok(Self { conn, info, side })
    }

    pub(crate) fn catalog(&mut self) -> Catalog<'_> {
        Catalog::new(&mut self.conn, self.info.flavor, self.side)
    }

    pub(crate) async fn collations(&mut self) -> Result<BTreeSet<String>, Failure> {
        ServerInfo::collations(&mut self.conn, self.side).await
    }

    pub(crate) async fn current_user(&mut self) -> Result<String, Failure> {
        self.conn.current_user().await.map_err(|e| failure(e, self.side))
    }

    /// The account's name without its host, as process lists show it.
    pub(crate) async fn current_user_name(&mut self) -> Result<String, Failure> {
        let account = self.current_user().await?;
        Ok(account.rsplit_once('@').map_or("", |(user, _)| user).to_owned())
    }

    pub(crate) fn is_mariadb(&self) -> bool {
        self.info.flavor == Flavor::MariaDb
    }

    /// A name as the server compares it.
    pub(crate) fn folded(&self, name: &TableName) -> TableName {
        match self.info.lower_case_table_names {
            0 => name.clone(),
            _ => TableName::new(name.database.to_lowercase(), name.table.to_lowercase()),
        }
    }

    /// The rows of a statement, with NULL as an empty text.
    pub(crate) async fn rows(&mut self, statement: &str) -> StatementResult<Vec<Vec<String>>> {
        let result = self.conn.query(statement).await;
        self.texts(result)
    }

    /// [`Self::rows`] of several queries, in one round trip.
    pub(crate) async fn rows_of_each(
        &mut self,
        queries: &[String],
    ) -> Result<Vec<Result<Vec<Vec<String>>, StatementRefusal>>, Failure> {
        let results = query_batch(&mut self.conn, queries)
            .await
            .map_err(|e| failure(e, self.side))?;
        results.into_iter().map(|result| self.texts(result)).collect()
    }

    fn texts(&self, result: Result<Vec<Row>, Error>) -> StatementResult<Vec<Vec<String>>> {
        let text = |value: Option<&Value>| match value {
            Some(Value::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
            _ => String::new(),
        };
        let texts = |row: &Row| (0..row.len()).map(|i| text(row.as_ref(i))).collect();
        match result {
            Ok(rows) => Ok(Ok(rows.iter().map(texts).collect())),
            Err(Error::Server(e)) => {
                let refusal = StatementRefusal {
                    code: e.code,
                    message: e.message.clone(),
                };
                let failure = failure(Error::Server(e), self.side);
                match failure.is_transient() && refusal.code != READ_ONLY {
                    true => Err(failure),
                    false => Ok(Err(refusal)),
                }
            }
            Err(e) => Err(failure(e, self.side)),
        }
    }

    /// One column of the first row; empty where there is none.
    pub(crate) async fn value(&mut self, statement: &str, column: usize) -> StatementResult<String> {
        let first = |rows: Vec<Vec<String>>| rows.into_iter().next()?.into_iter().nth(column);
        Ok(self
            .rows(statement)
            .await?
            .map(|rows| first(rows).unwrap_or_default()))
    }

    pub(crate) async fn execute(&mut self, statement: &str) -> StatementResult<()> {
        Ok(self.rows(statement).await?.map(drop))
    }

    /// Executes DDL at MySQL or MariaDB, but waits only a second for its metadata locks. `None`: another session has kept them.
    pub(crate) async fn execute_unless_locked(
        &mut self,
        statement: &str,
    ) -> Result<Option<Result<(), StatementRefusal>>, Failure> {
        self.execute("SET SESSION lock_wait_timeout = 1").await?.ok();
        let result = self.conn.query(statement).await;
        self.execute("SET SESSION lock_wait_timeout = 60").await?.ok();

        match result {
            Err(Error::Server(e)) if LOCK_CONFLICTS.contains(&e.code) => Ok(None),
            result => Ok(Some(self.texts(result)?.map(drop))),
        }
    }

    /// Whether DDL waits for the transactions that have read its table.
    pub(crate) fn has_metadata_locks(&self) -> bool {
        matches!(self.info.flavor, Flavor::Mysql | Flavor::MariaDb)
    }

    /// The number of the error with which the server refuses to prepare a statement, which has no quotes and is not executed.
    pub(crate) async fn prepare_error(&mut self, statement: &str) -> Result<Option<u16>, Failure> {
        let prepare = format!("PREPARE omsnode_probe FROM '{statement}'");
        Ok(self.execute(&prepare).await?.err().map(|refusal| refusal.code))
    }

    /// Executes statements up to the first that is refused.
    pub(crate) async fn execute_all(&mut self, statements: &[String]) -> StatementResult<()> {
        for statement in statements {
            if let Err(refusal) = self.execute(statement).await? {
                return Ok(Err(refusal));
            }
        }
        Ok(Ok(()))
    }

    /// Creates a routine, which changes the session: with this definer if the account may name it. Whether it has that definer.
    pub(crate) async fn create(
        &mut self,
        program: &RenderedRoutine,
        definer: Option<&str>,
    ) -> StatementResult<bool> {
        if let Err(refusal) = self.execute_all(&program.session).await? {
            return Ok(Err(refusal));
        }
        let first = match self.execute(&program.statement(definer)).await? {
            Err(refusal) if definer.is_some() => refusal,
            created => return Ok(created.map(|()| definer.is_some())),
        };
        Ok(match self.execute(&program.statement(None)).await? {
            Ok(()) => Ok(false),
            Err(mut second) => {
                // The first refusal may have caused the second.
                if second.code != first.code {
                    second.message += &format!(" (with its definer: {first})");
                }
                Err(second)
            }
        })
    }

    /// The accounts as (user, host).
    pub(crate) async fn accounts(&mut self) -> StatementResult<Vec<(String, String)>> {
        let pair = |row: Vec<String>| {
            let mut row = row.into_iter();
            (row.next().unwrap_or_default(), row.next().unwrap_or_default())
        };
        let rows = self
            .rows("SELECT user, host FROM mysql.user ORDER BY user, host")
            .await?;
        Ok(rows.map(|rows| rows.into_iter().map(pair).collect()))
    }
}

#[async_trait]
impl LinkProbe for ServerSession {
    async fn exchange(&mut self, up: usize, down: usize) -> Result<(), Failure> {
        let query = format!(
            "SELECT LENGTH('{}') AS a, REPEAT('x', {down}) AS b",
            "x".repeat(up)
        );
        self.conn
            .query_drop(query)
            .await
            .map_err(|e| failure(e, self.side))
    }
}
