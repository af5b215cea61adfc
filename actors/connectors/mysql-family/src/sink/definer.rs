//! Executes DDL at the destination, fenced against former owners.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{DDL_MARKER, DdlExecutor, Failure, codes};

use super::{
    claim::WriterRow,
    meta::fence::{ClaimHolder, Fence, TransactionPrelude},
    session::{Session, SqlError},
};
use crate::{catalog::TABLES_UNDER_TASKS, connection::Flavor};

/// The number of attempts to get the lock before it is reported as held.
const MAX_LOCK_ATTEMPTS: u32 = 20;

/// How long the server waits for it each time, in seconds.
const LOCK_WAIT_SECONDS: u32 = 1;

/// How often OceanBase is polled before a statement is reported as still running, and the pause between polls.
const MAX_POLLS: u32 = 200;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A session that executes DDL while holding the component's named lock.
///
/// DDL implicitly commits the session's transaction before it runs, which releases the fence's row lock. A named lock
/// (`GET_LOCK`) belongs to the session and survives that: it is taken before the claim is checked, and held until the
/// statement has ended or the server has ended the session.
///
/// OceanBase keeps such locks for more than a minute after their session is gone (seen on seekdb 1.4.0), so a new owner
/// would wait needlessly. There the next owner instead finds the statement by its comment, which has the lock's name
/// and so the [`DDL_MARKER`].
pub(super) struct MysqlDefiner {
    session: Session,
    fence: Fence,
    _row: WriterRow,
    lock: String,
}

impl MysqlDefiner {
    pub(super) async fn open(
        mut session: Session,
        holder: &Arc<ClaimHolder>,
        row: WriterRow,
        settings: &[&str],
    ) -> Result<Self, Failure> {
        let fence = Fence::open(&mut session, holder, row.lane()).await?;
        for setting in settings {
            match session.run(setting.as_bytes()).await {
                // Unknown or read-only here, or not for this account; the server then refuses what it cannot create.
                Err(error) if matches!(error.number, Some(1193 | 1227 | 1238)) => {}
                other => drop(other?),
            }
        }

        let lock = lock_name(&holder.component_literal());
        if session.server.flavor != Flavor::OceanBase {
            take(&mut session, &lock, holder).await?;
        }
        Ok(Self {
            session,
            fence,
            _row: row,
            lock,
        })
    }

    /// Finds DDL that OceanBase is still running: a statement of the component, or a task about a table in these databases. Not every task
    /// shows its statement.
    async fn find_running_ddl(&mut self, databases: &[&str]) -> Result<Option<Failure>, Failure> {
        // Sessions are read first: one that has ended by then has already created its task.
        let executing = format!(
            "SELECT id, state FROM information_schema.processlist WHERE id<>CONNECTION_ID() AND command<>'Sleep' \
             AND INSTR(info,'/* {} */')=1",
            self.lock
        );
        let sessions: Vec<(u64, Option<String>)> = self.session.rows(executing).await?;
        if let Some((id, state)) = sessions.first() {
            return Ok(Some(match state.as_deref() {
                Some("SESSION_KILLED") => Failure::new(
                    codes::dst::KILLED_SESSION_STAYS,
                    format!("session {id} was killed in a statement of a former owner"),
                ),
                _ => still_executed().context(format!("session {id}")),
            }));
        }

        let tables: Vec<(String, String)> = self.session.rows(TABLES_UNDER_TASKS).await.map_err(|e| {
            e.failure
                .context("asking whether the server still works on it, which needs SELECT ON oceanbase.*")
        })?;
        let is_listed = |database: &str| {
            databases
                .iter()
                .any(|listed| listed.to_lowercase() == database.to_lowercase())
        };
        let found = tables.iter().find(|(database, _)| is_listed(database));
        Ok(found
            .map(|(database, table)| still_executed().context(format!("a task about {database}.{table}"))))
    }
}

/// Names of locks have 64 characters at most.
fn lock_name(component: &str) -> String {
    use std::fmt::Write as _;
    let digest = ring::digest::digest(&ring::digest::SHA256, component.as_bytes());
    let mut name = DDL_MARKER.to_owned();
    for byte in digest.as_ref().iter().take(16) {
        // Writing to a String does not fail.
        let _ = write!(name, "{byte:02x}");
    }
    name
}

/// Takes the lock. A session that holds it and does nothing is ended: its owner was stopped between taking the
/// lock and sending the statement. One that executes a statement is waited for.
async fn take(session: &mut Session, lock: &str, holder: &ClaimHolder) -> Result<(), Failure> {
    for _ in 0..MAX_LOCK_ATTEMPTS {
        let got: Vec<(Option<i64>,)> = session
            .rows(format!("SELECT GET_LOCK('{lock}', {LOCK_WAIT_SECONDS})"))
            .await
            .map_err(|e| e.failure.context("taking the DDL lock"))?;
        if got.first().is_some_and(|row| row.0 == Some(1)) {
            return Ok(());
        }

        let idle = idle_holder(session, lock)
            .await
            .map_err(|e| e.failure.context("looking for who holds the lock"))?;
        if let Some(connection) = idle {
            tracing::info!(
                connection,
                "ending an idle session of an earlier owner that holds the lock"
            );
            match session.run(format!("KILL {connection}").as_bytes()).await {
                // The session ended by itself.
                Err(error) if error.number == Some(1094) => {}
                other => drop(other?),
            }
        }
    }
    Err(still_executed().context(&holder.component))
}

/// The session that holds the lock, if it runs no statement.
async fn idle_holder(session: &mut Session, lock: &str) -> Result<Option<u64>, SqlError> {
    let holder: Vec<(Option<u64>,)> = session.rows(format!("SELECT IS_USED_LOCK('{lock}')")).await?;
    let processes = session.processes().await?;
    let is_idle = |id: &u64| processes.iter().any(|p| p.id == *id && p.is_idle);
    Ok(holder.first().and_then(|row| row.0).filter(is_idle))
}

fn still_executed() -> Failure {
    Failure::new(
        codes::dst::TRANSIENT,
        "a statement of a former owner is still executed at the destination; it is waited for",
    )
}

#[async_trait]
impl DdlExecutor for MysqlDefiner {
    async fn execute(&mut self, statement: &str) -> Result<(), Failure> {
        let word = statement.split_whitespace().next().unwrap_or_default();
        let changes_rows = ["UPDATE", "DELETE", "INSERT", "REPLACE"]
            .iter()
            .any(|verb| word.eq_ignore_ascii_case(verb));
        if changes_rows && let Some(set_timeout) = self.session.dialect().transaction_timeout_statement(true)
        {
            self.session.run(set_timeout.as_bytes()).await?;
        }

        let prelude = self.fence.prelude(&mut self.session).await?;
        let mut packet = prelude.sql().to_vec();
        packet.extend_from_slice(format!("/* {} */ ", self.lock).as_bytes());
        packet.extend_from_slice(statement.as_bytes());

        match self
            .session
            .run_all(&packet, TransactionPrelude::STATEMENTS + 1)
            .await
        {
            Ok(outcomes) => {
                prelude.verify(&outcomes)?;
                // DDL has committed by itself; other statements leave the fence's transaction open.
                self.session.run(b"COMMIT").await?;
                Ok(())
            }
            Err(error) => {
                if error.number.is_some() {
                    // The statement may have been refused before it ended the transaction.
                    self.session.run(b"ROLLBACK").await?;
                }
                Err(prelude.refusal(&error).unwrap_or(error.failure))
            }
        }
    }

    async fn settle(&mut self, databases: &[&str]) -> Result<(), Failure> {
        // At other servers, taking the lock has waited for the statement.
        if self.session.server.flavor != Flavor::OceanBase {
            return Ok(());
        }
        let mut polls = 0;
        while let Some(work) = self.find_running_ddl(databases).await? {
            match polls {
                0 => tracing::info!("waiting for the destination to end an interrupted statement"),
                MAX_POLLS => return Err(work),
                _ => {}
            }
            polls += 1;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn close(mut self: Box<Self>) {
        if self.session.server.flavor == Flavor::OceanBase {
            return;
        }
        let release = format!("DO RELEASE_LOCK('{}')", self.lock);
        if let Err(error) = self.session.run(release.as_bytes()).await {
            tracing::debug!(error = %error.failure, "giving a lock back");
        }
    }
}
