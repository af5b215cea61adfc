//! A pooled connection, which notes whether its statements leave state in the session.

use std::{collections::HashMap, sync::Arc};

use async_trait::async_trait;
use futures::{FutureExt, future::BoxFuture};
use mysql_async::{
    BinaryProtocol, DriverError, Error, Params, QueryResult, Row, Statement, TextProtocol,
    consts::StatusFlags,
    prelude::{AsQuery, FromRow, Queryable, StatementLike},
};
use oms_core::Failure;

use super::{
    Endpoint, Flavor, Side,
    facts::LoginFacts,
    open::open_session,
    pool::{PooledSession, SessionFactory, SessionPool},
};

/// The pool of an [`Endpoint`].
pub type ConnectionPool = SessionPool<ConnectionFactory>;

/// The use of a session. Each has its own lasting settings, and so its own sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Catalog queries and administration.
    Control,
    /// Reading rows without conversion.
    Rows,
    /// Writing rows and the hidden tables.
    Sink,
}

/// What statements have left in a session, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SessionEffect {
    None,
    /// Perhaps a transaction, which the server's status flags show.
    Transaction,
    /// Anything, so the session is not lent again.
    Pinned,
}

impl SessionEffect {
    /// Judges a packet by its first statement.
    fn of(sql: &[u8]) -> Self {
        let begins = |starts: &[&str]| starts.iter().any(|start| sql.starts_with(start.as_bytes()));
        if begins(&["SELECT GET_LOCK"]) {
            Self::Pinned
        } else if begins(&[
            "SELECT ",
            "(SELECT ",
            "SHOW ",
            "EXPLAIN ",
            "XA RECOVER",
            "CALL mysql.rds_show",
        ]) {
            Self::None
        } else if begins(&[
            "BEGIN",
            "START TRANSACTION",
            "COMMIT",
            "ROLLBACK",
            "INSERT ",
            "REPLACE ",
            "UPDATE ",
            "DELETE ",
        ]) {
            Self::Transaction
        } else {
            Self::Pinned
        }
    }
}

/// The driver's connection with what is known about its session.
#[derive(Debug)]
pub struct DriverSession {
    driver: mysql_async::Conn,
    version: String,
    flavor: Flavor,
    effect: SessionEffect,
    /// The results of [`Conn::query_once`].
    executed: HashMap<String, Arc<[Row]>>,
}

/// Logs in for a [`ConnectionPool`].
#[derive(Debug)]
pub struct ConnectionFactory {
    endpoint: Endpoint,
    side: Side,
    purpose: Purpose,
}

#[async_trait]
impl SessionFactory for ConnectionFactory {
    type Session = DriverSession;
    type Facts = LoginFacts;
    type Purpose = (Side, Purpose);

    fn key(&self) -> (String, Self::Purpose) {
        (self.endpoint.pool_key(), (self.side, self.purpose))
    }

    async fn log_in(&self) -> Result<(DriverSession, LoginFacts), Failure> {
        let (driver, version, facts) = open_session(&self.endpoint, self.side).await?;
        Ok((
            DriverSession {
                driver,
                flavor: Flavor::of(&version),
                version,
                effect: SessionEffect::None,
                executed: HashMap::new(),
            },
            facts,
        ))
    }

    async fn read_facts(session: &mut DriverSession) -> Option<LoginFacts> {
        LoginFacts::read(&mut session.driver, session.flavor).await.ok()
    }

    async fn ping(session: &mut DriverSession) -> bool {
        session.driver.ping().await.is_ok()
    }

    fn is_reusable(session: &mut DriverSession) -> bool {
        let driver = &mut session.driver;
        // An error packet has no status.
        let is_outside_transaction = driver
            .last_ok_packet()
            .map_or(session.effect == SessionEffect::None, |ok| {
                !ok.status_flags().contains(StatusFlags::SERVER_STATUS_IN_TRANS)
            });
        session.effect != SessionEffect::Pinned
            && is_outside_transaction
            && !driver.is_disconnected()
            && QueryResult::<TextProtocol>::new(driver).is_empty()
    }

    fn is_read_only(facts: &LoginFacts) -> bool {
        facts.is_read_only()
    }
}

/// A connection from the pool, to which it returns when dropped.
///
/// A statement such as SET, USE or LOCK pins the session, which is then closed instead. The caller must [`Conn::pin`] it if such
/// a statement is prepared, or is not the first of its packet.
#[derive(Debug)]
pub struct Conn(PooledSession<ConnectionFactory>);

/// Takes a connection from the endpoint's pool.
///
/// On both sides: names and results are utf8mb4, the time zone is +00:00, autocommit is
/// on, time limits on statements are lifted and the server does not give up a slow reader for a
/// day. At a destination also: strict SQL mode without zero-date rules and with
/// `NO_AUTO_VALUE_ON_ZERO`, foreign keys unchecked, unique keys checked, lock waits end after half
/// a minute, and affected rows count rows *found*.
///
/// # Errors
/// `OMS-SRC-0001` to `-0004` or `OMS-DST-0001` to `-0004`, as far as the cause can be determined. One that nobody answered says
/// how long that lasted. Also those of [`Endpoint::identity_check`].
pub fn connect(endpoint: &Endpoint, side: Side) -> BoxFuture<'_, Result<Conn, Failure>> {
    connect_for(endpoint, side, Purpose::Control)
}

/// [`connect`] for another purpose than [`Purpose::Control`].
pub(crate) fn connect_for(
    endpoint: &Endpoint,
    side: Side,
    purpose: Purpose,
) -> BoxFuture<'_, Result<Conn, Failure>> {
    Box::pin(async move {
        let factory = ConnectionFactory {
            endpoint: Endpoint {
                identity_check: None,
                ..endpoint.unpooled()
            },
            side,
            purpose,
        };
        let mut session = endpoint.pool.get(factory).await?;
        session.effect = SessionEffect::None;
        if let Some(check) = &endpoint.identity_check {
            let facts = session.facts().clone();
            check
                .admit(&facts.identity)
                .await
                .inspect_err(|_| session.invalidate_all())?;
        }
        Ok(Conn(session))
    })
}

fn converted<T: FromRow>(rows: &[Row]) -> Result<Vec<T>, Error> {
    rows.iter()
        .map(|row| T::from_row_opt(row.clone()).map_err(|error| DriverError::FromRow { row: error.0 }.into()))
        .collect()
}

impl Conn {
    /// The server's product.
    pub fn flavor(&self) -> Flavor {
        self.0.flavor
    }

    pub(crate) fn version(&self) -> &str {
        &self.0.version
    }

    pub(crate) fn facts(&self) -> &LoginFacts {
        self.0.facts()
    }

    /// The connection id of the handshake.
    pub fn id(&self) -> u32 {
        self.0.driver.id()
    }

    /// The driver's connection. What is sent through it does not pin the session.
    pub(crate) fn driver(&mut self) -> &mut mysql_async::Conn {
        &mut self.0.driver
    }

    /// Keeps the session from being lent again.
    pub fn pin(&mut self) {
        self.0.effect = SessionEffect::Pinned;
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.0.effect == SessionEffect::Pinned
    }

    /// Declares that the caller has restored all that it changed since the checkout.
    pub(crate) fn unpin(&mut self) {
        self.0.effect = SessionEffect::Transaction;
    }

    /// Closes the socket although a result is unread, which the driver would read to its end in the background.
    pub(crate) fn abandon(mut self) {
        self.pin();
        // The driver takes a connection with a cancelled command for broken.
        let _ = self.ping().now_or_never();
    }

    /// Executes a statement once in the session's life, without pinning: a setting that suits all of its [`Purpose`], or a query about it.
    ///
    /// # Errors
    /// The driver's. They are not remembered.
    pub async fn query_once<T: FromRow>(&mut self, sql: &str) -> Result<Vec<T>, Error> {
        if let Some(rows) = self.0.executed.get(sql) {
            return converted(rows);
        }
        let rows: Vec<Row> = self.0.driver.query(sql).await?;
        converted(self.0.executed.entry(sql.to_owned()).or_insert(rows.into()))
    }

    /// Executes a query whose result depends only on the server and the account's grants, once for all sessions.
    ///
    /// # Errors
    /// The driver's. They are not remembered.
    pub async fn query_constant<T: FromRow>(&mut self, sql: &str) -> Result<Vec<T>, Error> {
        if let Some(rows) = self.facts().constants.lock().get(sql) {
            return converted(rows);
        }
        let rows: Vec<Row> = self.0.driver.query(sql).await?;
        converted(
            self.facts()
                .constants
                .lock()
                .entry(sql.to_owned())
                .or_insert(rows.into()),
        )
    }

    /// The account, as `user@host`.
    ///
    /// # Errors
    /// The driver's.
    pub async fn current_user(&mut self) -> Result<String, Error> {
        Ok(self
            .query_constant("SELECT CURRENT_USER()")
            .await?
            .pop()
            .unwrap_or_default())
    }
}

impl Queryable for Conn {
    fn ping(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        self.0.driver.ping()
    }

    fn query_iter<'a, Q: AsQuery + 'a>(
        &'a mut self,
        query: Q,
    ) -> BoxFuture<'a, Result<QueryResult<'a, 'static, TextProtocol>, Error>> {
        self.0.effect = self.0.effect.max(SessionEffect::of(&query.as_query()));
        self.0.driver.query_iter(query)
    }

    fn prep<'a, Q: AsQuery + 'a>(&'a mut self, query: Q) -> BoxFuture<'a, Result<Statement, Error>> {
        self.0.driver.prep(query)
    }

    fn close(&mut self, statement: Statement) -> BoxFuture<'_, Result<(), Error>> {
        self.0.driver.close(statement)
    }

    fn exec_iter<'a: 's, 's, Q, P>(
        &'a mut self,
        statement: Q,
        params: P,
    ) -> BoxFuture<'s, Result<QueryResult<'a, 'static, BinaryProtocol>, Error>>
    where
        Q: StatementLike + 's,
        P: Into<Params>,
    {
        self.0.driver.exec_iter(statement, params)
    }

    fn exec_batch<'a: 'b, 'b, S, P, I>(
        &'a mut self,
        statement: S,
        params: I,
    ) -> BoxFuture<'b, Result<(), Error>>
    where
        S: StatementLike + 'b,
        I: IntoIterator<Item = P> + Send + 'b,
        I::IntoIter: Send,
        P: Into<Params> + Send,
    {
        self.0.driver.exec_batch(statement, params)
    }
}
