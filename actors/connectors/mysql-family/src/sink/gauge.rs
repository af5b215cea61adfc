//! Measures a destination's memstore usage and the lag of its replicas.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use mysql_async::{
    Row,
    prelude::{FromRow, FromValue},
};
use oms_core::{Failure, Memstore, PressureGauge, ReplicaLag, codes};

use super::session::{Session, SinkContext};

/// A row for each channel of a replica: MariaDB, MySQL since 8.0.22, MySQL before.
const CHANNELS: [&str; 3] = [
    "SHOW ALL SLAVES STATUS",
    "SHOW REPLICA STATUS",
    "SHOW SLAVE STATUS",
];

/// Host and port.
type ReplicaAddress = (String, u16);

/// Measures the load of a destination and its replicas. Keeps a connection to each server that it queries.
#[derive(Debug)]
pub(crate) struct MysqlGauge {
    shared: Arc<SinkContext>,
    /// Idle sessions. One in use is taken out, so that an error or a cancelled call drops it.
    sessions: HashMap<ReplicaAddress, Session>,
}

impl MysqlGauge {
    pub(crate) fn new(shared: Arc<SinkContext>) -> Self {
        Self {
            shared,
            sessions: HashMap::new(),
        }
    }

    fn destination(&self) -> ReplicaAddress {
        (self.shared.endpoint.host.clone(), self.shared.endpoint.port)
    }

    /// The rows of the first statement that the server knows. Without statements there are none, and no connection.
    async fn query<R: FromRow + Send + 'static>(
        &mut self,
        address: ReplicaAddress,
        statements: &[&str],
    ) -> Result<Vec<R>, Failure> {
        let Some((last, preferred)) = statements.split_last() else {
            return Ok(Vec::new());
        };
        let mut session = match self.sessions.remove(&address) {
            Some(session) => session,
            None => {
                let mut shared = (*self.shared).clone();
                (shared.endpoint.host, shared.endpoint.port) = address.clone();
                // A replica may be of another release, and a server that comes back may have been upgraded.
                shared.refusals = Arc::default();
                Session::open(&Arc::new(shared)).await?
            }
        };

        let mut answer = None;
        for statement in preferred {
            if session.refusals().has_refused(statement) {
                continue;
            }
            match session.rows(*statement).await {
                // The query's syntax or its table is unknown.
                Err(error) if matches!(error.number, Some(1064 | 1146)) => {
                    session.refusals().note_refused(statement)
                }
                known => {
                    answer = Some(known?);
                    break;
                }
            }
        }
        let rows = match answer {
            Some(rows) => rows,
            None => session.rows(*last).await?,
        };

        self.sessions.insert(address, session);
        Ok(rows)
    }
}

/// `None`: there is no such column, or it is NULL.
fn column<T: FromValue>(row: &Row, name: &str) -> Option<T> {
    row.get_opt(name)?.ok()
}

/// The lag of the channel that is furthest behind; `None` unless all of them run.
fn lag(channels: &[Row]) -> Option<Duration> {
    let channel_lag = |channel: &Row| {
        let behind: u64 =
            column(channel, "Seconds_Behind_Source").or_else(|| column(channel, "Seconds_Behind_Master"))?;
        Some(behind.saturating_sub(column(channel, "SQL_Delay").unwrap_or(0)))
    };
    let seconds: Vec<u64> = channels.iter().map(channel_lag).collect::<Option<_>>()?;
    seconds.into_iter().max().map(Duration::from_secs)
}

#[async_trait]
impl PressureGauge for MysqlGauge {
    async fn memstores(&mut self) -> Result<Vec<Memstore>, Failure> {
        let dialect = self.shared.dialect.clone();
        let rows = self.query(self.destination(), dialect.memstore_queries()).await?;
        let memstore = |(used, flush_at, limit)| Memstore {
            used,
            flush_at,
            limit,
        };
        Ok(rows.into_iter().map(memstore).collect())
    }

    async fn replicas(&mut self) -> Result<Vec<ReplicaLag>, Failure> {
        let dialect = self.shared.dialect.clone();
        let destination = self.destination();
        let rows: Vec<Row> = self.query(destination.clone(), dialect.replica_lists()).await?;
        let listed: Vec<ReplicaAddress> = rows
            .iter()
            .map(|row| {
                (
                    column(row, "Host").unwrap_or_default(),
                    column(row, "Port").unwrap_or(0),
                )
            })
            // Readers of the log that are not servers, such as a Store, have no port.
            .filter(|(_, port)| *port != 0)
            .collect();

        self.sessions
            .retain(|address, _| *address == destination || listed.contains(address));

        let mut replicas = Vec::new();
        for (host, port) in listed {
            if host.is_empty() {
                let message = format!("a replica with port {port} tells no host: start it with report_host");
                return Err(Failure::new(codes::dst::STATEMENT_FAILED, message));
            }
            let address = format!("{host}:{port}");
            let channels: Vec<Row> = self
                .query((host, port), &CHANNELS)
                .await
                .map_err(|failure| failure.context(&address))?;
            replicas.push(ReplicaLag {
                address,
                lag: lag(&channels),
            });
        }
        Ok(replicas)
    }
}
