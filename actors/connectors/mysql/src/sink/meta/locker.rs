//! Registers the sessions that lock the component's own fence row, so that they can be killed if they stall.
//!
//! A session that waits for a lock cannot see who holds it. So before locking that row, a session announces its
//! connection id and epoch in an autocommitted statement.

use oms_core::{Epoch, Failure};

use super::fence::COMPONENT_ROW;
use crate::sink::session::{Session, SqlError};

/// The list of records in which sessions say that they will lock the component's own row.
const LIST: &str = "'lockers'";

/// A session's announcement that it will lock the component's own fence row.
#[derive(Debug)]
pub(crate) struct LockAnnouncement {
    component: String,
    connection: u64,
}

impl LockAnnouncement {
    /// Says that this session will lock the own row of the component (a literal).
    pub(crate) async fn announce(
        session: &mut Session,
        component: &str,
        epoch: Epoch,
    ) -> Result<Self, Failure> {
        let connection = session.mark().await?;
        let sql = format!(
            "REPLACE INTO {} (component, list_name, item, epoch, content) \
             VALUES ({component},{LIST},{connection},{epoch},'')",
            session.meta().record()
        );
        session.run(sql.as_bytes()).await?;
        Ok(Self {
            component: component.to_owned(),
            connection,
        })
    }

    /// Unregisters the session, after its transaction.
    pub(crate) async fn withdraw(self, session: &mut Session) -> Result<(), Failure> {
        self.remove(session, &[self.connection]).await
    }

    /// Unregisters the session, and all sessions that no longer exist.
    pub(crate) async fn withdraw_all(self, session: &mut Session) -> Result<(), Failure> {
        let record = session.meta().record().to_owned();
        // Read before the list of sessions: one that comes later is not taken for one that has gone.
        let announced: Vec<(u64,)> = session
            .rows(format!(
                "SELECT item FROM {record} WHERE component={} AND list_name={LIST}",
                self.component
            ))
            .await?;
        let alive = session
            .sessions("SELECT id FROM information_schema.processlist")
            .await?;
        let mut gone: Vec<u64> = announced
            .into_iter()
            .filter(|connection| !alive.contains(connection))
            .map(|(connection,)| connection)
            .collect();
        gone.push(self.connection);
        self.remove(session, &gone).await
    }

    async fn remove(&self, session: &mut Session, connections: &[u64]) -> Result<(), Failure> {
        let connections: Vec<String> = connections.iter().map(u64::to_string).collect();
        let sql = format!(
            "DELETE FROM {} WHERE component={} AND list_name={LIST} AND item IN ({})",
            session.meta().record(),
            self.component,
            connections.join(",")
        );
        session.run(sql.as_bytes()).await?;
        Ok(())
    }

    /// The highest epoch that has claimed, as far as it is committed. Waits for nobody.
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

    /// Ends the sessions of the component that work under this epoch or a lower one: writers, and those that
    /// said that they would lock the own row. Only connections that use the hidden database are ended, in
    /// case a number was given to somebody else after the server restarted.
    pub(crate) async fn end_others(&self, session: &mut Session, epoch: Epoch) -> Result<(), Failure> {
        let (fence, record) = (session.meta().fence(), session.meta().record());
        let (component, own) = (&self.component, self.connection);
        let sql = format!(
            "SELECT id FROM information_schema.processlist WHERE db='{}' AND id<>{own} AND (id IN \
             (SELECT connection FROM {fence} WHERE component={component} AND epoch<={epoch} AND connection<>0) \
             OR id IN (SELECT item FROM {record} WHERE component={component} AND list_name={LIST} AND epoch<={epoch}))",
            session
                .meta()
                .database()
                .replace('\\', "\\\\")
                .replace('\'', "''")
        );
        end_sessions(session, &sql).await
    }
}

/// Kills the sessions whose ids a query returns.
pub(crate) async fn end_sessions(session: &mut Session, sql: &str) -> Result<(), Failure> {
    let connections = session.sessions(sql).await?;
    for (connection,) in connections {
        tracing::info!(
            connection,
            "ending a session of an earlier owner that holds a lock"
        );
        match session.run(format!("KILL {connection}").as_bytes()).await {
            // It ended by itself, or the answer is that of a proxy, which knows sessions by numbers of its own.
            Err(error) if error.number == Some(1094) => {
                if session.sessions(sql).await?.contains(&(connection,)) {
                    tracing::warn!(
                        connection,
                        "a proxy does not pass KILL on; waiting until the server ends the earlier owner's transaction"
                    );
                }
            }
            other => {
                other?;
            }
        }
    }
    Ok(())
}
