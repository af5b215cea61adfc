//! The connection to the destination: either the driver or this crate's own protocol client.

use std::{borrow::Cow, io};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use mysql_async::{Error, Params, Row, Value, from_row_opt};
use oms_core::Failure;

use crate::{
    connection::{
        self, CONNECT_TIMEOUT, Conn, Endpoint, Flavor, IdleLimit, PROCESS_IDENTITY, Purpose, SessionSetup,
        Side, keepalive::KeptAlive,
    },
    wire::{BulkParameters, Client, StatementOutcome},
};

/// A connection with the settings of [`connection::connect`].
#[derive(Debug)]
pub(super) enum Connection {
    /// The driver.
    Driver(Conn),
    /// Our own client, which takes rows into the packet as they are: the driver makes an object of each value first.
    Own(KeptAlive<Client>),
}

impl Connection {
    /// Opens a connection with the driver.
    ///
    /// # Errors
    /// As [`connection::connect`].
    pub(super) async fn open(endpoint: &Endpoint) -> Result<Self, Failure> {
        connection::connect_for(endpoint, Side::Destination, Purpose::Sink)
            .await
            .map(Self::Driver)
    }

    /// Opens a connection that inserts many rows at once, where the server can.
    ///
    /// # Errors
    /// As [`connection::connect`].
    pub(super) async fn open_for_bulk(endpoint: &Endpoint, flavor: Flavor) -> Result<Self, Failure> {
        let own = tokio::time::timeout(CONNECT_TIMEOUT, open_own(endpoint, flavor));
        match own.await {
            Ok(Ok(Some(client))) => return Ok(Self::Own(client)),
            Ok(Ok(None)) => tracing::debug!("the server does not insert many rows at once"),
            // The driver knows more ways to log in, and says what is wrong.
            Ok(Err(error)) => tracing::debug!(%error, "no connection of our own"),
            Err(_) => tracing::debug!("no connection of our own in time"),
        }
        Self::open(endpoint).await
    }

    /// Executes `count` statements sent together, one of which may load this file, and appends what the server says of each.
    /// They end at the first that fails.
    pub(super) async fn run(
        &mut self,
        sql: &[u8],
        count: usize,
        file: Option<(Bytes, usize)>,
        out: &mut Vec<StatementOutcome>,
    ) -> Result<(), Error> {
        let conn = match self {
            Self::Own(client) => {
                let mut locked = client.lock().await?;
                let (client, guard) = locked.request();
                return guard.answer(client.run(sql, file, out)).await;
            }
            Self::Driver(conn) => conn,
        };
        if let Some((text, piece)) = file {
            let pieces: Vec<io::Result<Bytes>> = (0..text.len())
                .step_by(piece)
                .map(|at| Ok(text.slice(at..text.len().min(at + piece))))
                .collect();
            conn.pin();
            conn.set_file(stream::iter(pieces)).await?;
        }
        let done = drive(conn, sql, count, out).await;
        if done.is_err() {
            // The driver keeps the error of a later statement until it is asked for the next one.
            out.pop();
        }
        done
    }

    /// Makes these pieces the file that the next statement loads. Only the driver's connection takes one.
    pub(super) async fn stream_file(
        &mut self,
        mut pieces: tokio::sync::mpsc::Receiver<Bytes>,
    ) -> Result<(), Error> {
        let Self::Driver(conn) = self else { return Ok(()) };
        // A throttled file may pause for any time.
        conn.query_drop("SET SESSION net_read_timeout = 86400").await?;

        let file = stream::poll_fn(move |context| pieces.poll_recv(context));
        conn.set_file(file.map(Ok::<Bytes, io::Error>)).await
    }

    /// The rows of the last statement of a packet.
    pub(super) async fn rows(&mut self, sql: &[u8]) -> Result<Vec<Row>, Error> {
        match self {
            Self::Driver(conn) => {
                let mut result = conn.query_iter(sql).await?;
                let mut rows = result.collect().await?;
                while !result.is_empty() {
                    rows = result.collect().await?;
                }
                result.drop_result().await.map(|()| rows)
            }
            Self::Own(client) => {
                let mut locked = client.lock().await?;
                let (client, guard) = locked.request();
                guard.answer(client.rows(sql)).await
            }
        }
    }

    /// See [`Conn::query_once`].
    pub(crate) async fn rows_once(&mut self, sql: &str) -> Result<Vec<Row>, Error> {
        match self {
            Self::Driver(conn) => conn.query_once(sql).await,
            Self::Own(_) => self.rows(sql.as_bytes()).await,
        }
    }

    /// See [`Conn::pin`] and [`Conn::unpin`]. Our own client is never pooled.
    pub(crate) fn set_pinned(&mut self, is_pinned: bool) {
        match self {
            Self::Driver(conn) if is_pinned => conn.pin(),
            Self::Driver(conn) => conn.unpin(),
            Self::Own(_) => {}
        }
    }

    /// The outcome and the rows of each of `count` statements sent together, which only the driver reads.
    pub(super) async fn results(
        &mut self,
        sql: &[u8],
        count: usize,
    ) -> Result<Vec<(StatementOutcome, Vec<Row>)>, Error> {
        let Self::Driver(conn) = self else {
            return Err(Error::Other("this connection reads one result at a time".into()));
        };

        let mut result = conn.query_iter(sql).await?;
        let mut results = Vec::with_capacity(count);
        for _ in 0..count {
            let outcome = result.outcome();
            let mut rows = Vec::new();
            while let Some(row) = result.next().await? {
                rows.push(row);
            }
            results.push((outcome, rows));
        }
        result.drop_result().await.map(|()| results)
    }

    /// Executes one statement with long values for its parameters.
    pub(super) async fn execute(&mut self, sql: &[u8], values: &[Bytes]) -> Result<StatementOutcome, Error> {
        let conn = match self {
            Self::Own(client) => {
                let mut locked = client.lock().await?;
                let (client, guard) = locked.request();
                return guard.answer(client.execute(sql, values)).await;
            }
            Self::Driver(conn) => conn,
        };
        let prepared = conn.prep(Cow::Borrowed(sql)).await?;
        let values: Vec<Value> = values.iter().map(|v| Value::Bytes(v.to_vec())).collect();
        let result = conn.exec_iter(&prepared, Params::Positional(values)).await?;
        let outcome = result.outcome();
        result.drop_result().await?;
        Ok(outcome)
    }

    /// Executes one statement for all of these rows, if [`Connection::inserts_in_bulk`]; otherwise for none, as the outcome shows.
    pub(super) async fn execute_for(
        &mut self,
        sql: &[u8],
        rows: &BulkParameters,
    ) -> Result<StatementOutcome, Error> {
        match self {
            Self::Driver(_) => Ok(StatementOutcome::default()),
            Self::Own(client) => {
                let mut locked = client.lock().await?;
                let (client, guard) = locked.request();
                guard.answer(client.execute_for(sql, rows)).await
            }
        }
    }

    /// Whether a transaction is open. Our own client only imports, in one transaction after another.
    pub(super) fn is_in_transaction(&self) -> bool {
        match self {
            Self::Driver(conn) => conn.is_in_transaction(),
            Self::Own(_) => true,
        }
    }

    /// Whether one statement can be executed for many rows.
    pub(super) fn inserts_in_bulk(&self) -> bool {
        matches!(self, Self::Own(_))
    }
}

async fn open_own(endpoint: &Endpoint, flavor: Flavor) -> Result<Option<KeptAlive<Client>>, Failure> {
    let Some(mut client) = Client::open_for_bulk(endpoint, CONNECT_TIMEOUT).await? else {
        return Ok(None);
    };
    let to_failure = |error| connection::failure(error, Side::Destination);
    let mut setup = SessionSetup::new(flavor, Side::Destination, IdleLimit::Short);
    while let Some(statement) = setup.statement() {
        let outcome = client.rows(statement.as_bytes()).await;
        setup.advance(outcome.map(drop)).map_err(to_failure)?;
    }

    let query = format!("SELECT {PROCESS_IDENTITY}, CONNECTION_ID() FOR UPDATE");
    let row = client.rows(query.as_bytes()).await.map_err(to_failure)?.pop();
    let Some(Ok((identity, id))) = row.map(from_row_opt::<(String, u64)>) else {
        return Ok(None);
    };
    if let Some(check) = &endpoint.identity_check {
        check.admit(&identity).await?;
    }

    if IdleLimit::by_ids(client.id, id) == IdleLimit::ServerDefault {
        let reset = client.rows(b"SET SESSION wait_timeout = DEFAULT").await;
        reset.map_err(to_failure)?;
        return Ok(Some(KeptAlive::new(client, endpoint)));
    }

    let mut client = KeptAlive::new(client, endpoint);
    client.watch_session(endpoint, Side::Destination, identity, id);
    Ok(Some(client))
}

async fn drive(
    conn: &mut Conn,
    sql: &[u8],
    count: usize,
    out: &mut Vec<StatementOutcome>,
) -> Result<(), Error> {
    let mut result = conn.query_iter(sql).await?;
    for n in 1..=count {
        out.push(result.outcome());
        if n < count {
            // None of the statements returns rows, so this steps to the next outcome.
            result.next().await?;
        }
    }
    result.drop_result().await
}
