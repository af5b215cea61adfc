//! A connection for queries.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use oms_core::{
    Failure,
    codes::{dst, src},
};
use oms_session::{
    activity::{Activity, ObservedStream},
    limit::SilenceLimit,
    silence::idle_timeout,
};
use tokio_postgres::{
    Client, Config, NoTls, Row, SimpleQueryMessage,
    config::SslMode,
    types::{FromSql, ToSql},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Endpoint, Side,
    failure::{code_for_side, failure},
    keepalive::{self, SESSION_IDENTITY},
    pooler, stream,
};

/// Settings under which values have one text, whatever the server, database or role has set; each with its first version.
const SETTINGS: [(u32, &str); 17] = [
    (0, "search_path = pg_catalog"),
    (0, "DateStyle = 'ISO, YMD'"),
    // The one zone that needs no time zone files.
    (0, "TimeZone = 'GMT'"),
    (0, "lc_monetary = 'C'"),
    (0, "extra_float_digits = 2"),
    (0, "standard_conforming_strings = on"),
    (0, "statement_timeout = 0"),
    (0, "default_transaction_isolation = 'read committed'"),
    (80_400, "IntervalStyle = 'iso_8601'"),
    (90_000, "extra_float_digits = 3"),
    (90_000, "bytea_output = 'hex'"),
    (90_100, "quote_all_identifiers = off"),
    // A policy then fails the query instead of hiding rows.
    (90_500, "row_security = off"),
    // Releases without the timeouts below end a lost session by TCP alone.
    (0, "tcp_keepalives_idle = 15"),
    (0, "tcp_keepalives_interval = 5"),
    (0, "tcp_keepalives_count = 4"),
    (170_000, "transaction_timeout = 0"),
];

/// The settings that get [`idle_timeout`], each with its first version.
const IDLE_SETTINGS: [(u32, &str); 2] = [
    (90_600, "idle_in_transaction_session_timeout"),
    (140_000, "idle_session_timeout"),
];

/// Ends the statement of a lost session, which holds its locks. Other systems than Linux may refuse it.
const CONNECTION_CHECK: &str = "SET client_connection_check_interval = '5s';";

/// Such a database may hold bytes that are not UTF-8. The server would fail the whole COPY or WAL stream at them, and name no table.
const UNCHECKED_TEXT: &str = "SELECT set_config('client_encoding', 'SQL_ASCII', false) WHERE current_setting('server_encoding') = 'SQL_ASCII';";

/// The statements that every connection begins with.
pub(super) fn settings(version: u32) -> impl Iterator<Item = String> {
    let known = SETTINGS.iter().filter(move |(since, _)| version >= *since);
    let known = known.map(|(_, setting)| format!("SET {setting};"));
    known
        .chain(idle_timeouts(version, idle_timeout()))
        .chain([UNCHECKED_TEXT.to_owned()])
}

/// The statements by which the server ends a session that has sent nothing for this long.
fn idle_timeouts(version: u32, timeout: Duration) -> impl Iterator<Item = String> {
    let known = IDLE_SETTINGS.iter().filter(move |(since, _)| version >= *since);
    known.map(move |(_, name)| format!("SET {name} = {};", timeout.as_millis()))
}

/// The statement by which the server ends a session that has taken no rows for this long.
fn send_timeout(timeout: Duration) -> String {
    format!("SET tcp_user_timeout = {};", timeout.as_millis())
}

/// Also where a switchover has made the database read-only for applications. A commit that is reported and then lost would take
/// changes with it that the change log no longer has.
const DESTINATION_SETTINGS: &str = "SET default_transaction_read_only = off; SET lock_timeout = '60s'; \
    SELECT set_config('synchronous_commit', 'local', false) WHERE current_setting('synchronous_commit') = 'off';";

/// Parts of a query that may leave state in its session.
const STATEFUL: [&str; 4] = [";", "set_config", "advisory_lock", "_replication_slot("];

/// A connection with omsnode's settings. Dropping it closes it.
pub(crate) struct Connection {
    client: Arc<Client>,
    /// The requests that are unanswered or have left state. With any, the pool does not lend it again.
    pub(super) pins: AtomicUsize,
    pub(crate) side: Side,
    /// `server_version_num`.
    pub(crate) version: u32,
    /// The result of `version()`.
    pub(crate) banner: String,
    /// The time zone that applications get.
    pub(crate) time_zone: String,
    /// Digits after the point of `money` for applications.
    pub(crate) money_scale: u8,
    /// Whether the catalogue has Greenplum's lists of partitions (releases 4 to 6), and of external tables.
    pub(crate) lists_partitions: bool,
    pub(crate) lists_external_tables: bool,
    /// See [`SESSION_IDENTITY`].
    identity: [String; 2],
    pub(crate) server_limit: SilenceLimit,
    /// How long the server waits for this session.
    timeout: Duration,
    pub(crate) activity: Activity,
    driver: AbortOnDropHandle<()>,
    _keepalives: Option<AbortOnDropHandle<()>>,
}

impl Connection {
    /// Logs in with these startup options, and sets nothing.
    pub(super) async fn open(
        endpoint: &Endpoint,
        side: Side,
        options: Option<&str>,
    ) -> Result<Self, Failure> {
        let mut config = Config::new();
        config
            .user(&endpoint.user)
            .password(endpoint.password.expose())
            .dbname(&endpoint.database);
        if let Some(options) = options {
            config.options(options);
        }
        // The stream is encrypted already where that is wanted.
        config.ssl_mode(SslMode::Disable);
        let activity = Activity::default();
        let stream = ObservedStream::new(stream::open(endpoint, side).await?, activity.clone());
        let connected = config.connect_raw(stream, NoTls).await;
        let (client, connection) = connected.map_err(|error| {
            let cause = std::error::Error::source(&error).and_then(|e| e.downcast_ref::<std::io::Error>());
            match cause.map(std::io::Error::kind) {
                Some(std::io::ErrorKind::InvalidInput | std::io::ErrorKind::InvalidData) => {
                    stream::not_postgres(side)
                }
                None if error.as_db_error().is_none() && !error.is_closed() => Failure::new(
                    code_for_side(side, src::ACCESS_DENIED, dst::ACCESS_DENIED),
                    "logging in by password, md5 or SCRAM-SHA-256",
                )
                .with_source(error),
                _ => failure(error, side),
            }
        })?;
        let driver = AbortOnDropHandle::new(tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "a connection to PostgreSQL ended");
            }
        }));
        Ok(Self {
            client: Arc::new(client),
            pins: AtomicUsize::new(0),
            side,
            version: 0,
            banner: String::new(),
            time_zone: String::new(),
            money_scale: 0,
            lists_partitions: false,
            lists_external_tables: false,
            identity: Default::default(),
            server_limit: SilenceLimit::of_server(format!("{} {side:?}", endpoint.address())),
            timeout: idle_timeout(),
            activity,
            driver,
            _keepalives: None,
        })
    }

    pub(super) async fn log_in(endpoint: &Endpoint, side: Side) -> Result<Self, Failure> {
        let mut session = match Self::open(endpoint, side, Some(pooler::STARTUP_OPTION)).await {
            Err(failure) if pooler::has_refused_option(&failure) => Self::open(endpoint, side, None).await?,
            opened => opened?,
        };

        // The namespace 11 is `pg_catalog`.
        let facts = "SELECT pg_catalog.current_setting('server_version_num'), pg_catalog.version(), \
 pg_catalog.current_setting('TimeZone'), '1'::pg_catalog.money, \
 EXISTS (SELECT 1 FROM pg_catalog.pg_class WHERE relname = 'pg_partition_rule' AND relnamespace = 11), \
 EXISTS (SELECT 1 FROM pg_catalog.pg_class WHERE relname = 'pg_exttable' AND relnamespace = 11)";
        let query = format!("{facts}, {}, {SESSION_IDENTITY}", pooler::IS_DIRECT);
        let [
            version,
            banner,
            time_zone,
            one,
            partitions,
            external,
            is_direct,
            server,
            id,
        ] = session.texts(&query).await?;
        if is_direct != "t" {
            pooler::ensure_own_session(&session, endpoint, side).await?;
        }

        (session.lists_partitions, session.lists_external_tables) = (partitions == "t", external == "t");
        session.version = version.parse().map_err(|_| stream::not_postgres(side))?;
        (session.banner, session.time_zone) = (banner, time_zone);
        session.identity = [server, id];
        session.money_scale = u8::try_from(one.matches('0').count()).unwrap_or(2);
        let mut all: String = settings(session.version).collect();
        all.push_str(session.since(90_000, "SET application_name = 'omsnode';", ""));
        all.push_str(session.since(120_000, &send_timeout(idle_timeout()), ""));
        if session.banner.contains("linux") {
            all.push_str(session.since(140_000, CONNECTION_CHECK, ""));
        }
        all.extend((side == Side::Destination).then_some(DESTINATION_SETTINGS));
        session
            .client
            .batch_execute(&all)
            .await
            .map_err(|e| failure(e, side))?;
        Ok(session)
    }

    /// Sends keepalives from now on, and closes the connection when it is silent.
    pub(super) fn keep_alive(&mut self, endpoint: &Endpoint) -> Result<(), Failure> {
        let [server, id] = &self.identity;
        let id = id.parse().map_err(|_| stream::not_postgres(self.side))?;
        let watch = keepalive::session_watch(endpoint, self.side, server.clone(), id, self.activity.clone());

        let client = self.client.clone();
        let driver = self.driver.abort_handle();
        let address = endpoint.address();
        let task = tokio::spawn(async move {
            if let Err(silence) = keepalive::keep_alive(&client, &watch).await {
                tracing::warn!(server = address, "{silence}");
                driver.abort();
            }
        });
        self._keepalives = Some(AbortOnDropHandle::new(task));
        Ok(())
    }

    /// Gives the session the present [`SilenceLimit`] of its address.
    pub(super) async fn update_timeouts(&mut self) -> Result<(), Failure> {
        let timeout = self.server_limit.get();
        if timeout == self.timeout {
            return Ok(());
        }

        let mut statements: String = idle_timeouts(self.version, timeout).collect();
        statements.push_str(self.since(120_000, &send_timeout(timeout), ""));
        let set = self.client.batch_execute(&statements).await;
        set.map_err(|error| failure(error, self.side))?;
        self.timeout = timeout;
        Ok(())
    }

    /// The driver's client, for streams. The session is not lent again.
    pub(crate) fn client(&self) -> &Client {
        self.pins.fetch_add(1, Ordering::Relaxed);
        &self.client
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Awaits the answer to `sql`. Only a plain query that succeeds leaves the session reusable.
    async fn answer<T>(
        &self,
        sql: &str,
        request: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, Failure> {
        self.pins.fetch_add(1, Ordering::Relaxed);
        let answer = request.await.map_err(|e| failure(e, self.side))?;
        if ["SELECT ", "WITH ", "SHOW "]
            .iter()
            .any(|word| sql.starts_with(word))
            && !STATEFUL.iter().any(|part| sql.contains(part))
        {
            self.pins.fetch_sub(1, Ordering::Relaxed);
        }
        Ok(answer)
    }

    pub(crate) fn is_greenplum(&self) -> bool {
        self.banner.contains("Greenplum")
    }

    /// The first piece of SQL from this version on, the second before.
    pub(crate) fn since<'s>(&self, version: u32, new: &'s str, old: &'s str) -> &'s str {
        if self.version >= version { new } else { old }
    }

    /// Executes statements that are separated by semicolons, in one transaction unless they say otherwise.
    pub(crate) async fn execute(&self, statements: &str) -> Result<(), Failure> {
        self.answer(statements, self.client.batch_execute(statements))
            .await
    }

    /// The rows of a query with bound values.
    pub(crate) async fn rows(
        &self,
        query: &str,
        values: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<Row>, Failure> {
        self.answer(query, self.client.query(query, values)).await
    }

    /// A column of a row.
    pub(crate) fn get<'r, T: FromSql<'r>>(&self, row: &'r Row, column: usize) -> Result<T, Failure> {
        row.try_get(column).map_err(|e| failure(e, self.side))
    }

    /// The first row of a query as texts; empty for NULL, and where there is no row.
    pub(crate) async fn texts<const N: usize>(&self, query: &str) -> Result<[String; N], Failure> {
        let messages = self.answer(query, self.client.simple_query(query)).await?;
        let row = messages.iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        });
        Ok(std::array::from_fn(|at| {
            row.and_then(|row| row.try_get(at).ok()?)
                .unwrap_or_default()
                .to_owned()
        }))
    }
}
