//! Stops the writes of applications: sessions of the database become read-only by default, and those that exist are ended.

use std::{collections::BTreeSet, time::Duration};

use async_trait::async_trait;
use oms_connector::{FreezePreview, WriteFreeze};
use oms_core::{Failure, codes, listed};
use oms_proto::v1::SourceWrites;

use crate::{catalog, connection::Session, database::PostgresDatabase, sql};

/// The number of polls for terminated sessions, and the pause between two.
const TERMINATION_POLL_SCHEDULE: (u32, Duration) = (300, Duration::from_millis(100));

fn refused(failure: Failure, advice: &str) -> Failure {
    match failure.is_transient() {
        true => failure,
        false => Failure::new(
            codes::switchover::CANNOT_STOP_WRITES,
            format!("{}; {advice}", failure.detail()),
        ),
    }
}

impl PostgresDatabase {
    async fn set_read_only(&self, session: &Session, setting: &str) -> Result<(), Failure> {
        let statement = format!(
            "SET TRANSACTION READ WRITE; ALTER DATABASE {} {setting}",
            sql::identifier(&self.endpoint.database)
        );
        session.execute(&statement).await.map_err(|failure| {
            refused(
                failure,
                "the account must be a member of the role that owns the database",
            )
        })
    }

    /// Ends the sessions of others, which keep the setting that they began with, and waits until they are gone.
    async fn end_sessions(&self, session: &Session) -> Result<(), Failure> {
        let others = "SELECT pid FROM pg_stat_activity a WHERE datname = current_database() AND usename IS NOT NULL \
            AND pid <> pg_backend_pid() AND NOT (usename = current_user AND application_name = 'omsnode') \
            AND pid NOT IN (SELECT pid FROM pg_stat_replication)";
        let rows = session.rows(others, &[]).await?;
        let processes: Vec<i32> = rows
            .iter()
            .map(|row| session.get(row, 0))
            .collect::<Result<_, _>>()?;
        let advice = format!(
            "close the sessions of superusers, and GRANT pg_signal_backend TO {}",
            sql::identifier(&self.endpoint.user)
        );
        let end = "SELECT pg_terminate_backend(pid)::text FROM unnest($1::int4[]) pid";
        session
            .rows(end, &[&processes])
            .await
            .map_err(|failure| refused(failure, &advice))?;
        let mut left = Vec::new();
        for _ in 0..TERMINATION_POLL_SCHEDULE.0 {
            left = session
                .rows(
                    "SELECT pid::text FROM pg_stat_activity WHERE pid = ANY ($1::int4[])",
                    &[&processes],
                )
                .await?;
            if left.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(TERMINATION_POLL_SCHEDULE.1).await;
        }
        let left: Vec<String> = left
            .iter()
            .map(|row| session.get(row, 0))
            .collect::<Result<_, _>>()?;
        Err(Failure::new(
            codes::switchover::CANNOT_STOP_WRITES,
            format!("processes that do not end: {}", listed(&left)),
        ))
    }
}

#[async_trait]
impl WriteFreeze for PostgresDatabase {
    async fn preview(&self) -> Result<FreezePreview, Failure> {
        let session = self.session().await?;
        let owns = "SELECT pg_has_role(datdba, 'USAGE') FROM pg_database WHERE datname = current_database()";
        let foreign = "SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() \
            AND NOT pg_has_role(usesysid, 'USAGE') AND NOT pg_has_role('pg_signal_backend', 'USAGE')";
        let refusal = if session.texts(owns).await? != ["t"] {
            Some(
                "to set the database read-only, the account must be a member of the role that owns it"
                    .to_owned(),
            )
        } else if session.texts(foreign).await? == ["t"] {
            Some(format!(
                "to end the applications' sessions, run GRANT pg_signal_backend TO {}",
                sql::identifier(&self.endpoint.user)
            ))
        } else {
            None
        };
        let schemas = crate::capture::slot::user_schemas(&session).await?;
        let mut relations = catalog::relations_in(&session, &schemas).await?;
        relations.retain(|r| r.is_table() && !r.is_partition && !r.of_extension);
        let used: BTreeSet<String> = relations.into_iter().map(|r| r.name.database).collect();
        Ok(FreezePreview {
            effect: "the whole database is set read-only with all its schemas, and its sessions are ended; a session or role that \
                asks for READ WRITE may still write",
            databases: used.into_iter().collect(),
            refusal,
        })
    }

    async fn current(&self) -> Result<SourceWrites, Failure> {
        let query = "SELECT split_part(s, '=', 2)::bool FROM pg_db_role_setting r JOIN pg_database d ON d.oid = r.setdatabase, unnest(r.setconfig) s \
            WHERE d.datname = current_database() AND r.setrole = 0 AND split_part(s, '=', 1) = 'default_transaction_read_only'";
        Ok(SourceWrites {
            read_only: self.session().await?.texts(query).await? == ["t"],
            super_read_only: None,
        })
    }

    // omsnode's own sessions ask for writing, so the reverse project needs nothing.
    async fn freeze(&self, _reverse: bool, max_wait: Duration) -> Result<(), Failure> {
        let session = self.session().await?;
        self.set_read_only(&session, "SET default_transaction_read_only = on")
            .await?;

        // Only the wait is given up: the setting is committed, so a cancellation finds it.
        let ending = tokio::time::timeout(max_wait, self.end_sessions(&session));
        ending.await.unwrap_or_else(|_| {
            let detail = "the applications' sessions have not ended before the deadline";
            Err(Failure::new(codes::switchover::CANNOT_STOP_WRITES, detail))
        })
    }

    async fn restore(&self, before: &SourceWrites) -> Result<String, Failure> {
        if before.read_only || !self.current().await?.read_only {
            return Ok("default_transaction_read_only is as it was".to_owned());
        }
        let session = self.session().await?;
        self.set_read_only(&session, "RESET default_transaction_read_only")
            .await?;
        Ok(match self.end_sessions(&session).await {
            Ok(()) => "default_transaction_read_only is reset".to_owned(),
            Err(_) => {
                "default_transaction_read_only is reset, for sessions that connect from now on".to_owned()
            }
        })
    }
}
