//! A session at the destination: executes statements, and refuses values that the server altered.
//!
//! A server may store another value than it was sent, and only warn. Sessions therefore run in strict SQL mode, and warnings
//! about altered values become errors ([`Session::check_warnings`]). A statement with the empty ENUM value is sent alone in
//! a relaxed mode, where only its own warning is tolerated. An error says whether the server refused a statement, and which one
//! of the packet, or whether no answer came ([`SqlError`]); the fence needs that to tell a failed commit from an unknown one.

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
    /// Whether apply workers journal their writes.
    pub(crate) journals: bool,
    /// Whether safe mode must not delete a row with another key, as REPLACE does.
    pub(crate) protects_other_rows: bool,
    /// The tables whose other rows are protected even without `protects_other_rows`.
    pub(crate) with_kept_rows: Arc<TableSet>,
    /// `Some`: apply workers add indexes to tables without a key.
    pub(crate) lookup_indexes: Option<IndexRetryTimes>,
    /// The source's collations.
    pub(crate) collator: Option<Arc<dyn Collator>>,
    /// The statements that the server has refused. They are remembered across claims.
    pub(crate) refusals: Arc<Refusals>,
    /// The plans of the last claim, while it is in use.
    pub(crate) last_plans: Arc<parking_lot::Mutex<std::sync::Weak<TablePlans>>>,
}

impl SinkContext {
    /// The context for DDL sessions. A pooled session may be registered in another component's fence, whose next owner
    /// would kill it.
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

/// `WARN_DATA_TRUNCATED`.
const DATA_TRUNCATED: u16 = 1265;
/// Conditions by which a server reports that it stored something else than it was given. 1265 and
/// 1292 come as notes even in strict mode.
const ALTERED_VALUE_CONDITIONS: [u16; 12] = [
    1048, 1264, 1265, 1292, 1300, 1364, 1366, 1406, 1411, 1441, 1690, 3638,
];

/// The length of the packets of a LOAD DATA payload.
const PACKET_BYTES: usize = 128 << 10;

/// The bytes of a packet that are reserved for the protocol.
const PACKET_OVERHEAD: usize = 64;

/// Largest `max_allowed_packet` that servers accept.
const LARGEST_PACKET: usize = 1 << 30;

/// A failed statement.
#[derive(Debug)]
pub(crate) struct SqlError {
    /// The index of the statement in its packet.
    pub(crate) statement_index: usize,
    /// The server's error number; `None` when the connection failed.
    pub(crate) number: Option<u16>,
    pub(crate) failure: Failure,
}

impl SqlError {
    /// Whether a table or its database does not exist: `ER_NO_SUCH_TABLE` or `ER_BAD_DB_ERROR`.
    pub(crate) fn is_missing_table(&self) -> bool {
        matches!(self.number, Some(1146 | 1049))
    }
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        error.failure
    }
}

/// From this round trip time on, a server counts as distant. A shorter one is negligible beside the work of a full batch.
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
    /// Each statement is sent alone, so that its warnings can be read.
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

        session.configure().await?;
        Ok(session)
    }

    /// Reads the server's settings, derives from them how this session may write, and applies the dialect's settings.
    async fn configure(&mut self) -> Result<(), Failure> {
        let variables: Vec<(String, String)> = self
            .rows_once(
                "SHOW SESSION VARIABLES WHERE Variable_name IN \
                 ('max_allowed_packet', 'log_bin', 'binlog_format', 'local_infile', 'tidb_constraint_check_in_place_pessimistic')",
            )
            .await?;
        let variable = |wanted: &str| {
            variables
                .iter()
                .find(|(name, _)| name.eq_ignore_ascii_case(wanted))
                .map(|(_, value)| value.as_str())
        };

        self.max_packet = match variable("max_allowed_packet").and_then(|text| text.parse().ok()) {
            Some(limit) => limit,
            None => {
                let limit: Vec<(usize,)> = self.rows_once("SELECT @@max_allowed_packet").await?;
                limit.first().map_or(1 << 20, |row| row.0)
            }
        };

        let has_log = variable("log_bin") == Some("ON");
        let facts = SessionFacts {
            has_log,
            defers_unique_checks: variable("tidb_constraint_check_in_place_pessimistic") == Some("OFF"),
            statement_log: has_log && variable("binlog_format") == Some("STATEMENT"),
        };
        self.has_savepoints = self.dialect().has_savepoints(&self.server, &facts);
        self.one_by_one = facts.statement_log || !self.has_savepoints;

        // A statement-based binary log would carry the payload as a file, which not every reader of the log supports.
        let logged_by_row = !has_log || variable("binlog_format") == Some("ROW");
        self.loads = self.dialect().loads_text() && variable("local_infile") == Some("ON") && logged_by_row;
        self.in_bulk = self.conn.inserts_in_bulk() && logged_by_row;

        for statement in self.shared.dialect.session_statements(&facts) {
            self.rows_once::<mysql_async::Row>(&statement).await?;
        }
        Ok(())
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

    /// Marks the connection as a writer's by selecting the hidden database, and returns its id. A claim kills only marked
    /// connections.
    pub(crate) async fn mark(&mut self) -> Result<u64, Failure> {
        let sql = format!("USE {}", oms_sql::quote_identifier(self.shared.meta.database()));
        self.rows_once::<mysql_async::Row>(&sql).await?;
        let id: Vec<(u64,)> = self.rows_once("SELECT CONNECTION_ID()").await?;
        id.first()
            .map(|row| row.0)
            .ok_or_else(|| impossible("CONNECTION_ID() gave no row"))
    }

    /// Executes one statement.
    pub(crate) async fn run(&mut self, sql: &[u8]) -> Result<StatementOutcome, SqlError> {
        let mut outcomes = self.run_all(sql, 1).await?;
        Ok(outcomes.pop().unwrap_or_default())
    }

    /// Executes statements in one round trip. The server stops at the first that fails.
    pub(crate) async fn run_each(
        &mut self,
        statements: &[String],
    ) -> Result<Vec<StatementOutcome>, SqlError> {
        self.run_all(statements.join(";").as_bytes(), statements.len())
            .await
    }

    /// Executes `count` statements sent together, one of which loads this LOAD DATA payload.
    pub(crate) async fn run_with_text(
        &mut self,
        sql: &[u8],
        count: usize,
        payload: Bytes,
    ) -> Result<Vec<StatementOutcome>, SqlError> {
        // The payload's packets must stay below `max_allowed_packet`.
        let packet_bytes = PACKET_BYTES.min(self.max_packet / 2).max(1);
        self.run_with(sql, count, Some((payload, packet_bytes))).await
    }

    /// Executes `count` statements sent together. The server stops at the first that fails.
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
        if sql.len() + PACKET_OVERHEAD > self.max_packet {
            return Err(self.raise_packet_limit(sql.len()).await);
        }

        let mut outcomes = Vec::with_capacity(count);
        let sent = Instant::now();
        let work_began = self.work_began();
        // If the wait is abandoned, the connection is in the middle of an answer. Like any broken one, it is not used again.
        let answer = unless_lost(
            &self.shared.endpoint,
            self.deadline,
            work_began,
            self.conn.run(sql, count, file, &mut outcomes),
        )
        .await;
        let result = answer.map_err(|error| SqlError {
            statement_index: outcomes.len(),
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

    /// Executes one prepared statement for all of these rows, which must fit in a packet. Requires [`Session::in_bulk`].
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
        if length + PACKET_OVERHEAD > self.max_packet {
            return Err(self.raise_packet_limit(length).await);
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
                    statement_index: 0,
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
        let outcome = self.run_with_empty_enums(statement).await;

        // The session is used again after a duplicate key or a skipped value, so it must return to strict mode.
        if !outcome.as_ref().is_err_and(|error| error.failure.is_transient()) {
            self.run(SET_STRICT_MODE.as_bytes()).await?;
        }
        outcome
    }

    async fn run_with_empty_enums(&mut self, statement: &Statement) -> Result<StatementOutcome, SqlError> {
        let outcome = self.run_statement(statement).await?;
        if outcome.warnings == 0 {
            return Ok(outcome);
        }

        for (_, number, text) in self.warnings().await? {
            // Outside strict mode, a string that was cut has the same warning as an empty ENUM.
            let mut columns = statement.strict_columns.iter();
            let column = columns.find(|name| text.contains(&format!("'{name}'")));
            let is_empty_enum = number == DATA_TRUNCATED && column.is_none();
            if !is_empty_enum && ALTERED_VALUE_CONDITIONS.contains(&number) {
                let object = column.map(|name| format!("column '{name}'"));
                return Err(altered(number, &object.unwrap_or_default()));
            }
        }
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
        self.convert_rows(rows)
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
        self.convert_rows(rows)
    }

    /// See [`Connection::set_pinned`].
    pub(crate) fn set_pinned(&mut self, is_pinned: bool) {
        self.conn.set_pinned(is_pinned);
    }

    fn convert_rows<R: FromRow>(
        &self,
        rows: Result<Vec<mysql_async::Row>, Error>,
    ) -> Result<Vec<R>, SqlError> {
        let rows = rows.map_err(|e| self.error(e, 0))?;
        rows.into_iter()
            .map(R::from_row_opt)
            .collect::<Result<_, FromRowError>>()
            .map_err(|_| SqlError {
                statement_index: 0,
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

    /// The start of the work that must be repeated if the next request fails: that of the open transaction, or now.
    fn work_began(&mut self) -> tokio::time::Instant {
        if !self.conn.is_in_transaction() {
            self.transaction_began = tokio::time::Instant::now();
        }
        self.transaction_began
    }

    /// Maps a driver's error to a failure with a public code.
    fn error(&self, error: Error, statement_index: usize) -> SqlError {
        let Error::Server(server) = &error else {
            return SqlError {
                statement_index,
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
            statement_index,
            number: Some(number),
            failure,
        }
    }

    /// Handles a statement beyond `max_allowed_packet`: tries to raise the server's limit, and returns the error for this
    /// attempt. The new limit holds only for later connections.
    async fn raise_packet_limit(&mut self, length: usize) -> SqlError {
        // The number that the server would have answered with.
        let fail = |code: ErrorCode, text: String| SqlError {
            statement_index: 0,
            number: Some(1153),
            failure: Failure::new(code, text),
        };

        let wanted = length.saturating_mul(2).next_power_of_two().min(LARGEST_PACKET);
        if length + PACKET_OVERHEAD > wanted {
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
    request: impl Future<Output = Result<T, Error>>,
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
        answer = request => Ok(answer),
        failure = given_up => Err(SqlError { statement_index: 0, number: None, failure }),
    }
}

fn altered(number: u16, object: &str) -> SqlError {
    SqlError {
        statement_index: 0,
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
