//! A session at the destination: executes statements, and refuses values that the server altered.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use mysql_async::{Error, FromRowError, prelude::FromRow};
use oms_core::{Collator, ErrorCode, Failure, TableName, TableSet, codes};

use super::{
    applier::{fallback::Fallback, lookup_index::IndexRetryTimes},
    connection::Connection,
    dialect::{Dialect, SessionFacts},
    encoding::join::RowListSyntax,
    encoding::plan::TablePlans,
    encoding::statement::Statement,
    meta::MetaTables,
    refusals::Refusals,
};
use crate::{
    connection::{self, Endpoint, Process, Purpose, ServerInfo, Side},
    wire::BulkParameters,
};

pub(crate) use crate::wire::StatementOutcome;

/// The configuration and state that all sessions of a sink share.
#[derive(Clone, Debug)]
pub(crate) struct SinkContext {
    pub(crate) endpoint: Endpoint,
    pub(crate) dialect: Arc<dyn Dialect>,
    pub(crate) meta: MetaTables,
    /// Whether lanes note what they write.
    pub(crate) journals: bool,
    /// Whether safe mode must not delete a row with another key, as REPLACE does.
    pub(crate) protects_other_rows: bool,
    /// The tables for which that holds anyway.
    pub(crate) with_kept_rows: Arc<TableSet>,
    /// `Some`: lanes add indexes to tables without a key.
    pub(crate) lookup_indexes: Option<IndexRetryTimes>,
    /// The source's collations.
    pub(crate) collator: Option<Arc<dyn Collator>>,
    /// They hold for later claims, too.
    pub(crate) refusals: Arc<Refusals>,
    /// The plans of the last claim, while it is in use.
    pub(crate) last_plans: Arc<parking_lot::Mutex<std::sync::Weak<TablePlans>>>,
}

impl SinkContext {
    /// For DDL. A pooled session may be registered in another component's fence, whose next owner would end it.
    pub(crate) fn unpooled(&self) -> Arc<Self> {
        Arc::new(Self {
            endpoint: self.endpoint.unpooled(),
            ..self.clone()
        })
    }
}

/// The strict mode of [`connection::connect`] and the same without strictness.
const SET_STRICT_MODE: &str =
    "SET SESSION sql_mode = 'STRICT_ALL_TABLES,ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO'";
const SET_RELAXED_MODE: &str = "SET SESSION sql_mode = 'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO'";

/// Conditions by which a server reports that it stored something else than it was given. 1265 and
/// 1292 come as notes even in strict mode.
const ALTERED_VALUE_CONDITIONS: [u16; 12] = [
    1048, 1264, 1265, 1292, 1300, 1364, 1366, 1406, 1411, 1441, 1690, 3638,
];

/// Length of the packets of a text.
const PACKET_BYTES: usize = 128 << 10;

/// Largest `max_allowed_packet` that servers accept.
const LARGEST_PACKET: usize = 1 << 30;

/// A failed statement.
#[derive(Debug)]
pub(crate) struct SqlError {
    /// The index of the statement in its packet.
    pub(crate) at: usize,
    /// The server's number; `None` when the connection failed.
    pub(crate) number: Option<u16>,
    pub(crate) failure: Failure,
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        error.failure
    }
}

/// A shorter round trip is little beside the work of a full batch.
const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(1);

/// A connection with its settings.
#[derive(Debug)]
pub(crate) struct Session {
    conn: Connection,
    shared: Arc<SinkContext>,
    pub(crate) server: Arc<ServerInfo>,
    max_packet: usize,
    /// The shortest time in which the server has answered: the network's round trip.
    round_trip: Duration,
    /// When the open transaction began.
    transaction_began: tokio::time::Instant,
    /// See [`Dialect::write_deadline`]. Sessions for DDL have none.
    pub(crate) deadline: Option<Duration>,
    /// Each statement alone, so that its warnings can be read.
    pub(crate) one_by_one: bool,
    pub(crate) has_savepoints: bool,
    pub(crate) fallback: Fallback,
    /// `None` until the server was asked.
    row_list_syntax: Option<RowListSyntax>,
    /// Rows may be sent as a LOAD DATA payload.
    pub(crate) loads: bool,
    /// One INSERT may be executed for many rows of parameters.
    pub(crate) in_bulk: bool,
}

impl Session {
    /// Connects.
    pub(crate) async fn open(shared: &Arc<SinkContext>) -> Result<Self, Failure> {
        let mut conn = connection::connect_for(&shared.endpoint, Side::Destination, Purpose::Sink).await?;
        let probed = ServerInfo::probe(&mut conn, Side::Destination);
        let server = connection::unless_lost(&shared.endpoint, Side::Destination, probed).await?;
        Self::prepare(Connection::Driver(conn), shared, Arc::new(server)).await
    }

    /// Connects to a server that was probed before.
    pub(crate) async fn open_known(
        shared: &Arc<SinkContext>,
        server: &Arc<ServerInfo>,
    ) -> Result<Self, Failure> {
        let conn = Connection::open(&shared.endpoint).await?;
        Self::prepare(conn, shared, server.clone()).await
    }

    /// Opens a session for writing many rows.
    pub(crate) async fn open_for_bulk(
        shared: &Arc<SinkContext>,
        server: &Arc<ServerInfo>,
    ) -> Result<Self, Failure> {
        if !shared.dialect.executes_in_bulk(server) {
            return Self::open_known(shared, server).await;
        }
        let conn = Connection::open_for_bulk(&shared.endpoint, server.flavor).await?;
        Self::prepare(conn, shared, server.clone()).await
    }

    async fn prepare(
        conn: Connection,
        shared: &Arc<SinkContext>,
        server: Arc<ServerInfo>,
    ) -> Result<Self, Failure> {
        shared.dialect.check_flavor(&server)?;
        let mut session = Self {
            conn,
            shared: shared.clone(),
            row_list_syntax: RowListSyntax::known_for(&server),
            server,
            max_packet: 0,
            round_trip: Duration::MAX,
            transaction_began: tokio::time::Instant::now(),
            deadline: None,
            one_by_one: false,
            has_savepoints: false,
            fallback: Fallback::default(),
            loads: false,
            in_bulk: false,
        };
        let log: Vec<(String, String)> = session
            .rows_once(
                "SHOW SESSION VARIABLES WHERE Variable_name IN \
                 ('max_allowed_packet', 'log_bin', 'binlog_format', 'local_infile', 'tidb_constraint_check_in_place_pessimistic')",
            )
            .await?;
        let value = |name: &str| {
            log.iter()
                .find(|v| v.0.eq_ignore_ascii_case(name))
                .map(|v| v.1.as_str())
        };
        session.max_packet = match value("max_allowed_packet").and_then(|text| text.parse().ok()) {
            Some(limit) => limit,
            None => {
                let limit: Vec<(usize,)> = session.rows_once("SELECT @@max_allowed_packet").await?;
                limit.first().map_or(1 << 20, |row| row.0)
            }
        };
        let facts = SessionFacts {
            has_log: value("log_bin") == Some("ON"),
            defers_unique_checks: value("tidb_constraint_check_in_place_pessimistic") == Some("OFF"),
            statement_log: value("log_bin") == Some("ON") && value("binlog_format") == Some("STATEMENT"),
        };
        session.has_savepoints = shared.dialect.has_savepoints(&session.server, &facts);
        session.one_by_one = facts.statement_log || !session.has_savepoints;
        // A log of statements would carry the text as a file, which not every reader of the log follows.
        let logged_by_row = value("log_bin") != Some("ON") || value("binlog_format") == Some("ROW");
        session.loads = shared.dialect.loads_text() && value("local_infile") == Some("ON") && logged_by_row;
        session.in_bulk = session.conn.inserts_in_bulk() && logged_by_row;
        for statement in shared.dialect.session_statements(&facts) {
            session.rows_once::<mysql_async::Row>(&statement).await?;
        }
        Ok(session)
    }

    /// Gives its statements the deadline of ordinary writes.
    pub(crate) fn with_deadline(mut self) -> Self {
        self.deadline = self.dialect().write_deadline(false);
        self
    }

    pub(crate) fn meta(&self) -> &MetaTables {
        &self.shared.meta
    }

    pub(crate) fn collator(&self) -> Option<Arc<dyn Collator>> {
        self.shared.collator.clone()
    }

    pub(crate) fn refusals(&self) -> &Refusals {
        &self.shared.refusals
    }

    pub(crate) fn dialect(&self) -> &dyn Dialect {
        self.shared.dialect.as_ref()
    }

    pub(crate) fn shared_dialect(&self) -> Arc<dyn Dialect> {
        self.shared.dialect.clone()
    }

    pub(crate) async fn row_list_syntax(&mut self) -> Result<RowListSyntax, SqlError> {
        if let Some(syntax) = self.row_list_syntax {
            return Ok(syntax);
        }

        if self.refusals().has_refused(RowListSyntax::PROBE) {
            return Ok(*self.row_list_syntax.insert(RowListSyntax::UnionSelects));
        }

        let syntax = match self.rows_once::<mysql_async::Row>(RowListSyntax::PROBE).await {
            Ok(_) => RowListSyntax::ValuesRow,
            Err(error) if error.number.is_none() || error.failure.is_transient() => return Err(error),
            Err(_) => {
                self.refusals().note_refused(RowListSyntax::PROBE);
                RowListSyntax::UnionSelects
            }
        };
        Ok(*self.row_list_syntax.insert(syntax))
    }

    pub(crate) fn has_kept_rows(&self, table: &TableName) -> bool {
        self.shared.with_kept_rows.contains(table)
    }

    pub(crate) fn protects_other_rows(&self) -> bool {
        self.shared.protects_other_rows
    }

    /// The round trip to the server, if it is distant.
    pub(crate) fn network_delay(&self) -> Option<Duration> {
        (self.round_trip >= DISTANT_ROUND_TRIP).then_some(self.round_trip)
    }

    /// Marks the connection as one of a writer, and gives its number.
    pub(crate) async fn mark(&mut self) -> Result<u64, Failure> {
        let sql = format!("USE {}", oms_sql::quote_identifier(self.shared.meta.database()));
        self.rows_once::<mysql_async::Row>(&sql).await?;
        let id: Vec<(u64,)> = self.rows_once("SELECT CONNECTION_ID()").await?;
        id.first()
            .map(|r| r.0)
            .ok_or_else(|| impossible("CONNECTION_ID() gave no row"))
    }

    /// Executes one statement.
    pub(crate) async fn run(&mut self, sql: &[u8]) -> Result<StatementOutcome, SqlError> {
        let mut outcomes = self.run_all(sql, 1).await?;
        Ok(outcomes.pop().unwrap_or_default())
    }

    /// Executes statements in one round trip. They end at the first that fails.
    pub(crate) async fn run_each(
        &mut self,
        statements: &[String],
    ) -> Result<Vec<StatementOutcome>, SqlError> {
        self.run_all(statements.join(";").as_bytes(), statements.len())
            .await
    }

    /// Executes `count` statements sent together, one of which loads this text.
    pub(crate) async fn run_with_text(
        &mut self,
        sql: &[u8],
        count: usize,
        text: Bytes,
    ) -> Result<Vec<StatementOutcome>, SqlError> {
        // A packet must not be longer than what the server accepts of one.
        let piece = PACKET_BYTES.min(self.max_packet / 2).max(1);
        self.run_with(sql, count, Some((text, piece))).await
    }

    /// Executes `count` statements sent together. They end at the first that fails.
    pub(crate) async fn run_all(
        &mut self,
        sql: &[u8],
        count: usize,
    ) -> Result<Vec<StatementOutcome>, SqlError> {
        self.run_with(sql, count, None).await
    }

    async fn run_with(
        &mut self,
        sql: &[u8],
        count: usize,
        file: Option<(Bytes, usize)>,
    ) -> Result<Vec<StatementOutcome>, SqlError> {
        if sql.len() + 64 > self.max_packet {
            return Err(self.too_long(sql.len()).await);
        }
        let mut outcomes = Vec::with_capacity(count);
        let sent = Instant::now();
        let work_began = self.work_began();
        // After a loss the connection is in the middle of an answer: like any broken one it is not used again.
        let answer = unless_lost(
            &self.shared.endpoint,
            self.deadline,
            work_began,
            self.conn.run(sql, count, file, &mut outcomes),
        )
        .await;
        let result = answer.map_err(|error| SqlError {
            at: outcomes.len(),
            ..error
        })?;
        self.round_trip = self.round_trip.min(sent.elapsed());
        match result {
            Ok(()) => Ok(outcomes),
            Err(error) => Err(self.error(error, outcomes.len())),
        }
    }

    /// Makes these pieces the file that the next statement loads. Not for a session of [`Session::open_for_bulk`].
    pub(crate) async fn stream_file(
        &mut self,
        pieces: tokio::sync::mpsc::Receiver<Bytes>,
    ) -> Result<(), SqlError> {
        let set = self.conn.stream_file(pieces).await;
        set.map_err(|error| self.error(error, 0))
    }

    /// The longest packet that the server takes.
    pub(crate) fn max_packet(&self) -> usize {
        self.max_packet
    }

    /// Executes one statement for all of these rows, which a packet holds, if [`Session::in_bulk`].
    pub(crate) async fn run_for(
        &mut self,
        sql: &[u8],
        rows: &BulkParameters,
    ) -> Result<StatementOutcome, SqlError> {
        let work_began = self.work_began();
        let result = unless_lost(
            &self.shared.endpoint,
            self.deadline,
            work_began,
            self.conn.execute_for(sql, rows),
        )
        .await?;
        result.map_err(|error| self.error(error, 0))
    }

    /// Executes one statement with its long values. They go in pieces of 16 MiB at most; the server puts them together.
    async fn run_with_values(&mut self, sql: &[u8], values: &[Bytes]) -> Result<StatementOutcome, SqlError> {
        let length = sql.len() + values.iter().map(Bytes::len).sum::<usize>();
        if length + 64 > self.max_packet {
            return Err(self.too_long(length).await);
        }
        let work_began = self.work_began();
        let result = unless_lost(
            &self.shared.endpoint,
            self.deadline,
            work_began,
            self.conn.execute(sql, values),
        )
        .await?;
        result.map_err(|error| self.error(error, 0))
    }

    async fn run_statement(&mut self, statement: &Statement) -> Result<StatementOutcome, SqlError> {
        if statement.values.is_empty() {
            return self.run(&statement.sql).await;
        }
        self.run_with_values(&statement.sql, &statement.values).await
    }

    /// Executes one statement and its follow-up statements, and refuses altered values.
    pub(crate) async fn run_alone(&mut self, statement: &Statement) -> Result<StatementOutcome, SqlError> {
        let outcome = if statement.relaxed {
            self.run_relaxed(statement).await?
        } else {
            let outcome = self.run_statement(statement).await?;
            self.check_warnings(&outcome).await?;
            outcome
        };
        for piece in &statement.tail {
            let appended = self.run(piece).await?;
            self.check_warnings(&appended).await?;
            if appended.affected != outcome.affected.min(1) {
                let failure =
                    impossible("the rest of a long value found another number of rows than its beginning");
                return Err(SqlError {
                    at: 0,
                    number: None,
                    failure,
                });
            }
        }
        Ok(outcome)
    }

    /// Executes a statement that strict mode would refuse for the empty value of an ENUM. Any other
    /// adjustment is refused as in strict mode.
    async fn run_relaxed(&mut self, statement: &Statement) -> Result<StatementOutcome, SqlError> {
        self.run(SET_RELAXED_MODE.as_bytes()).await?;
        let outcome = self.run_statement(statement).await;
        // A session stays usable after a duplicate key.
        if outcome
            .as_ref()
            .is_err_and(|e| e.failure.code() == codes::apply::ROW_EXISTS)
        {
            self.run(SET_STRICT_MODE.as_bytes()).await?;
        }
        let outcome = outcome?;
        if outcome.warnings > 0 {
            for (_, number, _) in self.warnings().await? {
                if number != 1265 && ALTERED_VALUE_CONDITIONS.contains(&number) {
                    return Err(altered(number, ""));
                }
            }
        }
        self.run(SET_STRICT_MODE.as_bytes()).await?;
        Ok(outcome)
    }

    /// Refuses the last statement's outcome if its warnings say that a value was altered. Must follow
    /// the statement at once.
    pub(crate) async fn check_warnings(&mut self, last: &StatementOutcome) -> Result<(), SqlError> {
        if last.warnings == 0 {
            return Ok(());
        }
        for (_, number, text) in self.warnings().await? {
            if ALTERED_VALUE_CONDITIONS.contains(&number) {
                // Some of these texts quote the value before they name the column.
                let object = text
                    .rsplit_once(" for ")
                    .map(|(_, object)| object)
                    .unwrap_or_default();
                return Err(altered(number, object));
            }
        }
        Ok(())
    }

    async fn warnings(&mut self) -> Result<Vec<(String, u16, String)>, SqlError> {
        self.rows("SHOW WARNINGS").await
    }

    /// The rows of a query.
    pub(crate) async fn rows<R: FromRow + Send + 'static>(
        &mut self,
        sql: impl AsRef<[u8]>,
    ) -> Result<Vec<R>, SqlError> {
        let sent = Instant::now();
        let work_began = self.work_began();
        let rows = unless_lost(
            &self.shared.endpoint,
            self.deadline,
            work_began,
            self.conn.rows(sql.as_ref()),
        )
        .await?;
        self.round_trip = self.round_trip.min(sent.elapsed());
        self.converted(rows)
    }

    /// See [`connection::Conn::query_once`].
    async fn rows_once<R: FromRow>(&mut self, sql: &str) -> Result<Vec<R>, SqlError> {
        let work_began = self.work_began();
        let rows = unless_lost(
            &self.shared.endpoint,
            self.deadline,
            work_began,
            self.conn.rows_once(sql),
        )
        .await?;
        self.converted(rows)
    }

    /// See [`Connection::set_pinned`].
    pub(crate) fn set_pinned(&mut self, is_pinned: bool) {
        self.conn.set_pinned(is_pinned);
    }

    fn converted<R: FromRow>(&self, rows: Result<Vec<mysql_async::Row>, Error>) -> Result<Vec<R>, SqlError> {
        let rows = rows.map_err(|e| self.error(e, 0))?;
        rows.into_iter()
            .map(R::from_row_opt)
            .collect::<Result<_, FromRowError>>()
            .map_err(|_| SqlError {
                at: 0,
                number: None,
                failure: impossible("a row of an unexpected form"),
            })
    }

    /// The outcome and the rows of each statement, in one round trip. Not for a session of [`Session::open_for_bulk`].
    pub(crate) async fn results(
        &mut self,
        statements: &[Vec<u8>],
    ) -> Result<Vec<(StatementOutcome, Vec<mysql_async::Row>)>, SqlError> {
        let sql = statements.join(&b';');
        let work_began = self.work_began();
        let results = unless_lost(
            &self.shared.endpoint,
            self.deadline,
            work_began,
            self.conn.results(&sql, statements.len()),
        )
        .await?;
        results.map_err(|e| self.error(e, 0))
    }

    /// The server's sessions that the account can see.
    pub(crate) async fn processes(&mut self) -> Result<Vec<Process>, SqlError> {
        self.rows(Process::query(self.server.flavor)).await
    }

    /// When the work began that is repeated if the next request fails.
    fn work_began(&mut self) -> tokio::time::Instant {
        if !self.conn.is_in_transaction() {
            self.transaction_began = tokio::time::Instant::now();
        }
        self.transaction_began
    }

    fn error(&self, error: Error, at: usize) -> SqlError {
        let Error::Server(server) = &error else {
            return SqlError {
                at,
                number: None,
                failure: connection::failure(error, Side::Destination),
            };
        };
        let number = server.code;
        let state = server.state.clone();
        let override_code = self.shared.dialect.error_code(number, &server.message);
        let failure = match (override_code, number) {
            (Some(code), _) => {
                let cause = connection::failure(error, Side::Destination);
                Failure::new(code, cause.detail()).with_fields_of(&cause)
            }
            // The text of a syntax error quotes the statement, which holds rows.
            (None, 1064 | 1149) => Failure::new(
                codes::dst::STATEMENT_FAILED,
                format!("error {number} ({state}): syntax not accepted"),
            )
            .with_server_error(number, ""),
            (None, 1062) => {
                let cause = connection::failure(error, Side::Destination);
                Failure::new(codes::apply::ROW_EXISTS, cause.detail()).with_fields_of(&cause)
            }
            (None, 1300 | 3548 | 3643 | 3617) => {
                let message = format!("error {number} ({state}): the server does not accept a value");
                Failure::new(codes::dst::VALUE_NOT_REPRESENTABLE, message).with_server_error(number, "")
            }
            (None, 1142 | 1143) => match self.meta().named_in(&server.message).map(str::to_owned) {
                Some(table) => connection::failure(error, Side::Destination)
                    .context(format!("{table} is needed by the project itself")),
                None => connection::failure(error, Side::Destination),
            },
            (None, _) => connection::failure(error, Side::Destination),
        };
        SqlError {
            at,
            number: Some(number),
            failure,
        }
    }

    /// A statement beyond `max_allowed_packet`: raises the server's limit for later connections.
    async fn too_long(&mut self, length: usize) -> SqlError {
        // The number that the server would have answered with.
        let fail = |code: ErrorCode, text: String| SqlError {
            at: 0,
            number: Some(1153),
            failure: Failure::new(code, text),
        };
        let wanted = length.saturating_mul(2).next_power_of_two().min(LARGEST_PACKET);
        if length + 64 > wanted {
            return fail(
                codes::dst::VALUE_NOT_REPRESENTABLE,
                format!(
                    "a row needs a statement of {length} bytes; no server accepts more than {LARGEST_PACKET}"
                ),
            );
        }
        let raise = format!("SET GLOBAL max_allowed_packet = {wanted}");
        let raised = self.conn.run(raise.as_bytes(), 1, None, &mut Vec::new()).await;
        self.shared.endpoint.pool.refresh();
        match raised {
            Ok(()) => fail(
                codes::dst::TRANSIENT,
                format!(
                    "max_allowed_packet was raised to {wanted} for a statement of {length} bytes; reconnecting"
                ),
            ),
            Err(error) => {
                let cause = connection::failure(error, Side::Destination);
                fail(
                    codes::dst::STATEMENT_FAILED,
                    format!(
                        "a row needs a statement of {length} bytes, max_allowed_packet is {} and this account may \
                         not raise it ({}): SET GLOBAL max_allowed_packet = {wanted}",
                        self.max_packet,
                        cause.code()
                    ),
                )
            }
        }
    }
}

/// Awaits a single statement, unless the server becomes unreachable or the deadline passes.
async fn unless_lost<T>(
    endpoint: &Endpoint,
    deadline: Option<Duration>,
    work_began: tokio::time::Instant,
    asked: impl Future<Output = Result<T, Error>>,
) -> Result<Result<T, Error>, SqlError> {
    let deadline = deadline.unwrap_or(Duration::MAX);
    let given_up = async {
        let lost = tokio::time::timeout(
            deadline,
            connection::lost(endpoint, Side::Destination, work_began),
        )
        .await;
        lost.unwrap_or_else(|_| {
            Failure::new(
                codes::dst::TRANSIENT,
                format!("a write was not answered within {} s", deadline.as_secs()),
            )
        })
    };
    tokio::select! {
        biased;
        answer = asked => Ok(answer),
        failure = given_up => Err(SqlError { at: 0, number: None, failure }),
    }
}

fn altered(number: u16, object: &str) -> SqlError {
    SqlError {
        at: 0,
        number: Some(number),
        failure: Failure::new(
            codes::dst::VALUE_NOT_REPRESENTABLE,
            format!("the server would have altered a value (warning {number}) {object}"),
        )
        .with_server_error(number, ""),
    }
}

pub(crate) fn impossible(what: impl Into<String>) -> Failure {
    Failure::new(codes::apply::INTERNAL, what)
}
