//! Ends a reader's session when DDL waits for it, because all statements of the table queue behind that DDL.

use std::time::Duration;

use oms_core::Failure;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::connection::{Endpoint, Session, Side};

/// Most reads have ended before the first probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The first `server_version_num` with `pg_blocking_pids`.
const FIRST_VERSION: u32 = 90_600;
/// Identifies a row of `pg_stat_activity`. A process id alone may be that of a later session, or of one at another server.
const SESSION_KEY: &str = "a.pid || ' ' || a.backend_start";

/// A session of a source.
#[derive(Clone)]
pub(super) struct ReaderSession {
    endpoint: Endpoint,
    key: String,
}

impl ReaderSession {
    /// `None` at a destination, and where the server does not show who blocks whom.
    pub(super) async fn read(endpoint: &Endpoint, session: &Session) -> Result<Option<Self>, Failure> {
        if session.side != Side::Source || session.version < FIRST_VERSION {
            return Ok(None);
        }
        let query = format!("SELECT {SESSION_KEY} FROM pg_stat_activity a WHERE pid = pg_backend_pid()");
        let [key] = session.texts(&query).await?;
        Ok(Some(Self {
            endpoint: endpoint.clone(),
            key,
        }))
    }

    /// Watches from a task and a connection of its own, since a throttled reader may not be called for a long time.
    pub(super) fn watch_locks(self) -> AbortOnDropHandle<()> {
        AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                sleep(PROBE_INTERVAL).await;
                match self.end_for_ddl().await {
                    Ok(()) => return tracing::warn!("a read was given up, because DDL waited for it"),
                    Err(failure) => tracing::debug!("watching for DDL that waits for a read: {failure}"),
                }
            }
        }))
    }

    async fn end_for_ddl(&self) -> Result<(), Failure> {
        let session = Session::open(&self.endpoint, Side::Source).await?;
        let end = format!(
            "SELECT pg_terminate_backend(a.pid) FROM pg_stat_activity a WHERE {SESSION_KEY} = $1 \
             AND a.pid IN (SELECT unnest(pg_blocking_pids(pid)) FROM pg_locks WHERE NOT granted)"
        );
        while session.rows(&end, &[&self.key]).await?.is_empty() {
            sleep(PROBE_INTERVAL).await;
        }
        Ok(())
    }
}
