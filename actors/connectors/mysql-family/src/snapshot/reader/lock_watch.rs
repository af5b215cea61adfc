//! Ends a reader's session when DDL waits for its metadata locks, because all statements of the table queue behind that DDL.

use std::time::Duration;

use mysql_async::Error;
use oms_core::{Failure, TableName, codes};
use tokio::{task::JoinSet, time::sleep};

use crate::connection::{Conn, Endpoint, PROCESS_IDENTITY, Side, connect, failure};

/// Most reads have ended before the first probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A snapshot may be of thousands of tables, and a round trip for each would let DDL wait for too long.
const TABLES_PER_PROBE: usize = 50;
/// `ER_LOCK_WAIT_TIMEOUT`.
const LOCK_WAIT_TIMEOUT: u16 = 1205;

/// A session of MySQL or MariaDB. Its id alone may be that of another session at another server, or after a restart.
#[derive(Clone, Debug)]
pub(super) struct ReaderSession {
    server: String,
    id: u64,
}

impl ReaderSession {
    pub(super) async fn read(conn: &mut Conn) -> Result<Option<Self>, Error> {
        let row = conn
            .query_once(&format!("SELECT {PROCESS_IDENTITY}, CONNECTION_ID()"))
            .await?
            .pop();
        Ok(row.map(|(server, id)| Self { server, id }))
    }

    /// Waits until DDL waits for one of the tables, ends the session, and returns that table.
    async fn end_for_ddl(&self, conn: &mut Conn, tables: &[TableName]) -> Result<TableName, Error> {
        conn.query_drop("SET SESSION lock_wait_timeout = 1").await?;
        loop {
            for batch in tables.chunks(TABLES_PER_PROBE) {
                if let Some(table) = awaited_table(conn, batch).await? {
                    let server = hex::encode(&self.server);
                    conn.query_drop(format!(
                        "KILL IF({PROCESS_IDENTITY} = X'{server}', {}, 0)",
                        self.id
                    ))
                    .await?;
                    return Ok(table.clone());
                }
            }
            sleep(PROBE_INTERVAL).await;
        }
    }
}

/// The first of these tables that DDL waits for. A probe queues as the application's statements do; listing the locks would
/// need privileges.
async fn awaited_table<'t>(conn: &mut Conn, tables: &'t [TableName]) -> Result<Option<&'t TableName>, Error> {
    let probes: Vec<String> = tables
        .iter()
        .map(|table| format!("SELECT 1 FROM {table} LIMIT 0"))
        .collect();
    // Few tables are probed singly, which spares a second wait for the name.
    if probes.len() == TABLES_PER_PROBE
        && conn
            .query_drop(format!("({})", probes.join(") UNION ALL (")))
            .await
            .is_ok()
    {
        return Ok(None);
    }

    for (table, probe) in tables.iter().zip(probes) {
        match conn.query_drop(probe).await {
            Err(Error::Server(e)) if e.code == LOCK_WAIT_TIMEOUT => return Ok(Some(table)),
            // A table that is gone is not locked.
            Ok(()) | Err(Error::Server(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Watches from a task and a connection of its own, since a throttled reader may not be called for a long time. Ends when dropped.
#[derive(Debug)]
pub(super) struct LockWatch(JoinSet<TableName>);

impl LockWatch {
    pub(super) fn start(endpoint: Endpoint, session: ReaderSession, tables: Vec<TableName>) -> Self {
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                sleep(PROBE_INTERVAL).await;
                let watching = async {
                    let mut conn = connect(&endpoint, Side::Source).await?;
                    session
                        .end_for_ddl(&mut conn, &tables)
                        .await
                        .map_err(|e| failure(e, Side::Source))
                };
                match watching.await {
                    Ok(table) => return table,
                    Err(failure) => tracing::debug!("watching for DDL that waits for a read: {failure}"),
                }
            }
        });
        Self(task)
    }

    /// The transient failure of the read, once its session was ended.
    pub(super) fn interruption(&mut self) -> Option<Failure> {
        let table = self.0.try_join_next()?.ok()?;
        Some(Failure::new(
            codes::src::TRANSIENT,
            format!("a read was given up, because DDL of {table} waited for it"),
        ))
    }
}
