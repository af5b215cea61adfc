//! Sends requests through the driver, and notes what they leave in the session.

use std::{io, marker::PhantomData, task::Context};

use bytes::Bytes;
use futures::{FutureExt as _, Stream, StreamExt as _, future::BoxFuture};
use mysql_async::{
    BinaryProtocol, Error, Params, QueryResult, Row, Statement, TextProtocol,
    consts::StatusFlags,
    prelude::{AsQuery, FromRow, Protocol, Queryable, StatementLike},
};
use oms_session::limit::SilenceLimit;

use super::{
    Endpoint, Side,
    answer_timer::AnswerTimer,
    keepalive::{KeptAlive, Ping},
    session_effect::SessionEffect,
};
use crate::wire::StatementOutcome;

/// MySQL's farewell to a session that has exceeded `wait_timeout`.
const CLIENT_INTERACTION_TIMEOUT: u16 = 4031;

#[derive(Debug)]
struct Driver(mysql_async::Conn);

impl Driver {
    fn is_idle(&mut self) -> bool {
        !self.0.is_disconnected() && QueryResult::<TextProtocol>::new(&mut self.0).is_empty()
    }
}

impl Ping for Driver {
    fn ping_if_idle(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        match self.is_idle() {
            true => self.0.ping(),
            false => std::future::ready(Ok(())).boxed(),
        }
    }
}

impl Drop for Driver {
    /// The driver would read an unread result to its end in the background, or wait for it forever.
    fn drop(&mut self) {
        if !self.0.is_disconnected() && !self.is_idle() {
            // The driver takes a connection with a cancelled command for broken.
            let _ = self.0.ping().now_or_never();
        }
    }
}

/// The state of a session after its owner's last request. Keepalives do not change it.
#[derive(Debug)]
struct SessionStatus {
    /// No request is under way, no result is unread, and the connection is not broken.
    is_idle: bool,
    /// `None` after an error, whose packet has no status.
    is_in_transaction: Option<bool>,
    timer: AnswerTimer,
}

impl SessionStatus {
    fn begin_request(&mut self) {
        self.timer.begin_request(self.is_idle);
        self.is_idle = false;
    }

    fn note<T>(&mut self, driver: &mut Driver, answer: Result<T, Error>) -> Result<T, Error> {
        let is_closed = answer.as_ref().is_err_and(|error| match error {
            Error::Server(refusal) => refusal.code == CLIENT_INTERACTION_TIMEOUT,
            _ => true,
        });
        let flags = driver.0.last_ok_packet().map(|ok| ok.status_flags());
        self.is_in_transaction = flags.map(|flags| flags.contains(StatusFlags::SERVER_STATUS_IN_TRANS));
        self.is_idle = !is_closed && driver.is_idle();

        if is_closed {
            self.timer.note_closed();
        } else if self.is_idle {
            self.timer.note_answered();
        }
        answer
    }
}

/// Awaits a request of the driver. A closure cannot do that, because its future would borrow its argument.
macro_rules! request {
    ($connection:expr, |$driver:ident| $request:expr) => {{
        $connection.status.begin_request();
        match $connection.driver.lock().await {
            Ok(mut locked) => {
                let (Driver($driver), guard) = locked.request();
                let answer = guard.answer($request).await;
                $connection.status.note(locked.connection(), answer)
            }
            Err(error) => {
                $connection.status.timer.note_closed();
                Err(error)
            }
        }
    }};
}

/// The driver's connection, with keepalives, and with requests that end when it is silent.
///
/// Methods are named as the driver's, and return its errors.
#[derive(Debug)]
pub struct DriverConnection {
    driver: KeptAlive<Driver>,
    id: u32,
    server_version: (u16, u16, u16),
    status: SessionStatus,
    pub(super) effect: SessionEffect,
}

impl DriverConnection {
    pub(super) fn new(driver: mysql_async::Conn, endpoint: &Endpoint) -> Self {
        let id = driver.id();
        let server_version = driver.server_version();
        let driver = KeptAlive::new(Driver(driver), endpoint);
        let status = SessionStatus {
            is_idle: false,
            is_in_transaction: None,
            timer: AnswerTimer::new(driver.activity().clone()),
        };
        Self {
            driver,
            id,
            server_version,
            status,
            effect: SessionEffect::None,
        }
    }

    /// See [`KeptAlive::watch_session`].
    pub(super) fn watch_session(&mut self, endpoint: &Endpoint, side: Side, server: String, id: u64) {
        self.driver.watch_session(endpoint, side, server, id);
    }

    /// Has this limit raised when the server ends the session during or after a slow answer.
    pub(super) fn set_server_limit(&mut self, limit: SilenceLimit) {
        self.status.timer.set_limit(limit);
    }

    /// Whether the last answer has left a transaction open.
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.status.is_in_transaction == Some(true)
    }

    /// The connection id of the handshake.
    pub fn id(&self) -> u32 {
        self.id
    }

    pub(crate) fn server_version(&self) -> (u16, u16, u16) {
        self.server_version
    }

    /// Whether the session has no unread result, transaction, lock or changed setting.
    pub(super) fn is_reusable(&self) -> bool {
        let may_be_in_transaction = self.effect != SessionEffect::None;
        self.effect != SessionEffect::Pinned
            && self.status.is_idle
            && !self.status.is_in_transaction.unwrap_or(may_be_in_transaction)
    }

    /// Checks that the session answers.
    pub fn ping(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { request!(self, |driver| driver.ping()) })
    }

    /// The rows of a query's first result.
    pub fn query<'a, T, Q>(&'a mut self, query: Q) -> BoxFuture<'a, Result<Vec<T>, Error>>
    where
        T: FromRow + Send + 'static,
        Q: AsQuery + 'a,
    {
        self.note_effect(&query);
        Box::pin(async move { request!(self, |driver| driver.query(query)) })
    }

    /// The first row of a query.
    pub fn query_first<'a, T, Q>(&'a mut self, query: Q) -> BoxFuture<'a, Result<Option<T>, Error>>
    where
        T: FromRow + Send + 'static,
        Q: AsQuery + 'a,
    {
        self.note_effect(&query);
        Box::pin(async move { request!(self, |driver| driver.query_first(query)) })
    }

    /// Executes statements, and drops their rows.
    pub fn query_drop<'a, Q: AsQuery + 'a>(&'a mut self, query: Q) -> BoxFuture<'a, Result<(), Error>> {
        self.note_effect(&query);
        Box::pin(async move { request!(self, |driver| driver.query_drop(query)) })
    }

    /// Executes statements whose results are read piece by piece.
    pub fn query_iter<'a, Q: AsQuery + 'a>(
        &'a mut self,
        query: Q,
    ) -> BoxFuture<'a, Result<Results<'a, TextProtocol>, Error>> {
        self.note_effect(&query);
        Box::pin(async move {
            let outcome = request!(self, |driver| async {
                driver.query_iter(query).await.map(|result| outcome_of(&result))
            })?;
            Ok(self.begin_results(outcome))
        })
    }

    /// Prepares a statement.
    pub fn prep<'a, Q: AsQuery + 'a>(&'a mut self, query: Q) -> BoxFuture<'a, Result<Statement, Error>> {
        Box::pin(async move { request!(self, |driver| driver.prep(query)) })
    }

    /// Closes a prepared statement.
    pub fn close(&mut self, statement: Statement) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { request!(self, |driver| driver.close(statement)) })
    }

    /// The rows of a prepared statement.
    pub fn exec<'a, T, S, P>(&'a mut self, statement: S, params: P) -> BoxFuture<'a, Result<Vec<T>, Error>>
    where
        T: FromRow + Send + 'static,
        S: StatementLike + 'a,
        P: Into<Params> + Send + 'a,
    {
        Box::pin(async move { request!(self, |driver| driver.exec(statement, params)) })
    }

    /// The first row of a prepared statement.
    pub fn exec_first<'a, T, S, P>(
        &'a mut self,
        statement: S,
        params: P,
    ) -> BoxFuture<'a, Result<Option<T>, Error>>
    where
        T: FromRow + Send + 'static,
        S: StatementLike + 'a,
        P: Into<Params> + Send + 'a,
    {
        Box::pin(async move { request!(self, |driver| driver.exec_first(statement, params)) })
    }

    /// Executes a prepared statement whose rows are read piece by piece.
    pub fn exec_iter<'a, 's, S, P>(
        &'a mut self,
        statement: S,
        params: P,
    ) -> BoxFuture<'s, Result<Results<'a, BinaryProtocol>, Error>>
    where
        'a: 's,
        S: StatementLike + 's,
        P: Into<Params> + Send + 's,
    {
        Box::pin(async move {
            let outcome = request!(self, |driver| async {
                let result = driver.exec_iter(statement, params).await;
                result.map(|result| outcome_of(&result))
            })?;
            Ok(self.begin_results(outcome))
        })
    }

    /// The unread rest of the result of [`Self::exec_iter`].
    pub(crate) fn unread_rows(&mut self) -> Results<'_, BinaryProtocol> {
        Results {
            connection: self,
            outcome: StatementOutcome::default(),
            protocol: PhantomData,
        }
    }

    /// Makes this the file that the next statement loads.
    pub(crate) async fn set_file(
        &mut self,
        file: impl Stream<Item = io::Result<Bytes>> + Send + Sync + 'static,
    ) -> Result<(), Error> {
        // Pieces of the file that become ready are no sign of life of the server.
        let waker = self.driver.activity().unobserved_waker();
        let mut file = Box::pin(file);
        let file =
            futures::stream::poll_fn(move |_| file.as_mut().poll_next(&mut Context::from_waker(&waker)));

        let mut locked = self.driver.lock().await?;
        locked
            .connection()
            .0
            .set_infile_handler(async move { Ok(file.boxed()) });
        Ok(())
    }

    /// Executes a query that leaves nothing in the session, or nothing that makes it unfit for its pool.
    pub(super) async fn query_unpinned(&mut self, query: &str) -> Result<Vec<Row>, Error> {
        request!(self, |driver| driver.query(query))
    }

    fn note_effect(&mut self, query: &impl AsQuery) {
        self.effect = self.effect.max(SessionEffect::of(&query.as_query()));
    }

    fn begin_results<P>(&mut self, outcome: StatementOutcome) -> Results<'_, P> {
        Results {
            connection: self,
            outcome,
            protocol: PhantomData,
        }
    }
}

/// The results of the statements of one packet.
#[derive(Debug)]
pub struct Results<'a, P> {
    connection: &'a mut DriverConnection,
    outcome: StatementOutcome,
    protocol: PhantomData<P>,
}

impl<P: Protocol> Results<'_, P> {
    /// The next row. `None` ends the present result, and steps to the next statement's.
    pub async fn next(&mut self) -> Result<Option<Row>, Error> {
        let outcome = &mut self.outcome;
        request!(self.connection, |driver| async {
            let mut result = QueryResult::<P>::new(driver);
            let row = result.next().await?;
            if row.is_none() {
                *outcome = outcome_of(&result);
            }
            Ok(row)
        })
    }

    /// The remaining rows of the present result.
    pub async fn collect<T: FromRow + Send + 'static>(&mut self) -> Result<Vec<T>, Error> {
        request!(self.connection, |driver| Box::pin(async {
            QueryResult::<P>::new(driver).collect().await
        }))
    }

    /// Reads all results to their end.
    pub async fn drop_result(self) -> Result<(), Error> {
        request!(self.connection, |driver| Box::pin(
            QueryResult::<P>::new(driver).drop_result()
        ))
    }

    /// Whether no row and no further result is left.
    pub fn is_empty(&self) -> bool {
        self.connection.status.is_idle
    }

    /// The outcome of the present statement, if it has no rows.
    pub(crate) fn outcome(&self) -> StatementOutcome {
        self.outcome.clone()
    }
}

fn outcome_of<P: Protocol>(result: &QueryResult<'_, '_, P>) -> StatementOutcome {
    StatementOutcome {
        affected: result.affected_rows(),
        warnings: result.warnings(),
        info: result.info().into_owned(),
    }
}
