//! Registers the sessions that lock the component row of the fence table, so that they can be killed if they stall.
//!
//! A session that waits for a lock cannot see who holds it. So before locking that row, a session announces its connection
//! id and epoch in an autocommitted statement. Killing a session is always safe: the server rolls it back, and a live owner
//! claims again. A former owner never kills its successor, because only sessions of the same or a lower epoch are selected.
//! A restarted server reuses connection ids, so only sessions whose current database is the hidden one are killed.

use oms_core::{Epoch, Failure};

use super::fence::COMPONENT_ROW;
use crate::sink::session::{Session, SqlError};

/// The name of the record list that holds the announcements, as a literal.
const LIST: &str = "'lockers'";

/// A session's announcement that it will lock the component row.
#[derive(Debug)]
pub(crate) struct LockAnnouncement {
    component: String,
    connection: u64,
    epoch: Epoch,
    /// The record table.
    table: String,
}

impl LockAnnouncement {
    /// Prepares an announcement for this component, given as a literal. Writes nothing yet.
    pub(crate) async fn new(session: &mut Session, component: &str, epoch: Epoch) -> Result<Self, Failure> {
        Ok(Self {
            component: component.to_owned(),
            connection: session.mark().await?,
            epoch,
            table: session.meta().record().to_owned(),
        })
    }

    /// The statement that registers the session, before its transaction.
    pub(crate) fn registration(&self) -> String {
        let Self {
            component,
            connection,
            epoch,
            table,
        } = self;
        format!(
            "REPLACE INTO {table} (component, list_name, item, epoch, content) VALUES ({component},{LIST},{connection},{epoch},'')"
        )
    }

    /// The statement that unregisters the session, after its transaction.
    pub(crate) fn withdrawal(&self) -> String {
        self.removal(&[self.connection])
    }

    /// The query for the registered sessions.
    pub(crate) fn listing(&self) -> String {
        format!(
            "SELECT item FROM {} WHERE component={} AND list_name={LIST}",
            self.table, self.component
        )
    }

    /// Unregisters those sessions of a [`Self::listing`] that no longer exist.
    pub(crate) async fn remove_ended(
        &self,
        session: &mut Session,
        registered: &[(u64,)],
    ) -> Result<(), Failure> {
        if registered.is_empty() {
            return Ok(());
        }

        let alive = session.processes().await?;
        let ended: Vec<u64> = registered
            .iter()
            .filter(|id| !alive.iter().any(|process| process.id == id.0))
            .map(|id| id.0)
            .collect();
        if !ended.is_empty() {
            session.run(self.removal(&ended).as_bytes()).await?;
        }
        Ok(())
    }

    fn removal(&self, connections: &[u64]) -> String {
        let connections: Vec<String> = connections.iter().map(u64::to_string).collect();
        format!(
            "DELETE FROM {} WHERE component={} AND list_name={LIST} AND item IN ({})",
            self.table,
            self.component,
            connections.join(",")
        )
    }

    /// Reads the epoch of the latest committed claim, without waiting for a lock.
    pub(crate) async fn committed_epoch(&self, session: &mut Session) -> Result<u64, SqlError> {
        let rows: Vec<(u64,)> = session
            .rows(format!(
                "SELECT epoch FROM {} WHERE component={} AND lane={COMPONENT_ROW}",
                session.meta().fence(),
                self.component
            ))
            .await?;
        Ok(rows.first().map_or(0, |row| row.0))
    }

    /// Kills the component's other sessions of this epoch or a lower one: writers, and those that have announced a lock.
    pub(crate) async fn kill_others(&self, session: &mut Session, epoch: Epoch) -> Result<(), Failure> {
        let fence = session.meta().fence();
        let record = session.meta().record();
        let component = &self.component;
        let own = self.connection;

        let sql = format!(
            "SELECT connection FROM {fence} WHERE component={component} AND epoch<={epoch} AND connection NOT IN (0,{own}) \
             UNION SELECT item FROM {record} WHERE component={component} AND list_name={LIST} AND epoch<={epoch} AND item<>{own}"
        );
        kill_sessions(session, &sql).await
    }
}

/// The sessions whose ids a query returns and that use the hidden database: after a restart, the server gives the ids to others.
async fn live_sessions(session: &mut Session, sql: &str) -> Result<Vec<u64>, SqlError> {
    let ids: Vec<(u64,)> = session.rows(sql).await?;
    let database = session.meta().database().to_lowercase();
    let mut processes = session.processes().await?;
    processes.retain(|process| ids.contains(&(process.id,)) && process.database.to_lowercase() == database);
    Ok(processes.iter().map(|process| process.id).collect())
}

/// Kills the [`live_sessions`] of a query.
pub(crate) async fn kill_sessions(session: &mut Session, sql: &str) -> Result<(), Failure> {
    for connection in live_sessions(session, sql).await? {
        tracing::info!(
            connection,
            "ending a session of an earlier owner that holds a lock"
        );
        match session.run(format!("KILL {connection}").as_bytes()).await {
            // The session ended by itself, or the answer is that of a proxy, which knows sessions by numbers of its own.
            Err(error) if error.number == Some(1094) => {
                if live_sessions(session, sql).await?.contains(&connection) {
                    tracing::warn!(
                        connection,
                        "a proxy does not pass KILL on; waiting until the server ends the earlier owner's transaction"
                    );
                }
            }
            // Inside a trigger, the session counts as the definer's.
            Err(error) if error.number == Some(1095) => {
                tracing::warn!(
                    connection,
                    "the account may not end the earlier owner's session; waiting until its transaction ends"
                );
            }
            other => {
                other?;
            }
        }
    }
    Ok(())
}
