//! A connection from the pool.

use std::{
    collections::HashMap,
    ops::{Deref, DerefMut},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures::future::BoxFuture;
use mysql_async::{DriverError, Error, Row, prelude::FromRow};
use oms_core::Failure;
use oms_session::{
    limit::SilenceLimit,
    pool::{PooledSession, SessionFactory, SessionPool},
    silence::idle_timeout,
};

use super::{
    Endpoint, Flavor, IdleLimit, Side,
    driver::DriverConnection,
    facts::LoginFacts,
    failure,
    open::{OpenSession, open_session},
    session::timeouts,
    session_effect::SessionEffect,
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

/// The driver's connection with what is known about its session.
#[derive(Debug)]
pub struct DriverSession {
    driver: DriverConnection,
    version: String,
    flavor: Flavor,
    /// How long the server waits for this session.
    timeout: Duration,
    idle_limit: IdleLimit,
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

impl ConnectionFactory {
    fn server_limit(&self) -> SilenceLimit {
        let key = format!("{} {:?} {:?}", self.endpoint.place(), self.side, self.purpose);
        SilenceLimit::of_server(key)
    }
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
        let OpenSession {
            mut driver,
            version,
            id,
            idle_limit,
            facts,
        } = open_session(&self.endpoint, self.side).await?;
        if idle_limit == IdleLimit::Short {
            driver.watch_session(&self.endpoint, self.side, facts.identity.clone(), id);
        }
        // A writer's answers are short, and its throttled files would count as slow ones and keep a lost writer's locks.
        if self.purpose != Purpose::Sink {
            driver.set_server_limit(self.server_limit());
        }
        driver.effect = SessionEffect::None;

        let session = DriverSession {
            driver,
            flavor: Flavor::of(&version),
            version,
            timeout: idle_timeout(),
            idle_limit,
            executed: HashMap::new(),
        };
        Ok((session, facts))
    }

    async fn read_facts(session: &mut DriverSession) -> Option<LoginFacts> {
        LoginFacts::read(&mut session.driver, session.flavor).await.ok()
    }

    async fn ping(session: &mut DriverSession) -> bool {
        session.driver.ping().await.is_ok()
    }

    fn is_reusable(session: &mut DriverSession) -> bool {
        session.driver.is_reusable()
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
/// on, time limits on statements are lifted and the rule of [`oms_session::silence`] holds.
/// At a destination also: strict SQL mode without zero-date rules and with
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
        let timeout = factory.server_limit().get();
        let mut session = endpoint.pool.get(factory).await?;
        session.driver.effect = SessionEffect::None;

        if session.timeout != timeout {
            let statement = timeouts(timeout, session.idle_limit);
            let set = session.driver.query_unpinned(&statement).await;
            set.map_err(|error| failure(error, side))?;
            session.timeout = timeout;
        }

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

    /// Keeps the session from being lent again.
    pub fn pin(&mut self) {
        self.0.driver.effect = SessionEffect::Pinned;
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.0.driver.effect == SessionEffect::Pinned
    }

    /// Declares that the caller has restored all that it changed since the checkout.
    pub(crate) fn unpin(&mut self) {
        self.0.driver.effect = SessionEffect::Transaction;
    }

    /// Executes a statement once in the session's life, without pinning: a setting that suits all of its [`Purpose`], or a query about it.
    ///
    /// # Errors
    /// The driver's. They are not remembered.
    pub async fn query_once<T: FromRow>(&mut self, sql: &str) -> Result<Vec<T>, Error> {
        if let Some(rows) = self.0.executed.get(sql) {
            return converted(rows);
        }
        let rows = self.0.driver.query_unpinned(sql).await?;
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
        let rows = self.0.driver.query_unpinned(sql).await?;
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

impl Deref for Conn {
    type Target = DriverConnection;

    fn deref(&self) -> &DriverConnection {
        &self.0.driver
    }
}

impl DerefMut for Conn {
    fn deref_mut(&mut self) -> &mut DriverConnection {
        &mut self.0.driver
    }
}
