//! The replication slot and the publication of a project, which have one name.

mod adoption;
mod columns;
mod follow;
mod identity;
mod locking;
mod membership;
mod published;
mod requirements;
mod views;
mod watch;

use std::time::Duration;

use oms_connector::SourceOptions;
use oms_core::{CapturedTables, Failure, LsnPosition, ProjectId, codes};

use self::published::PublicationRecord;
pub(crate) use self::{
    adoption::{Adoption, ExistingSlot},
    columns::FormerDefinition,
    follow::user_schemas,
    requirements::{identity_statement, server_problem, unidentified, unpublishable},
    watch::{Redefinition, RedefinitionKind, SchemaWatcher},
};
use super::wal;
use crate::{catalog, connection::Session, sql};

/// Tries to get a slot from a connection that was told to end, and the pause after each.
const TAKE_OVER: (u32, Duration) = (50, Duration::from_millis(100));

/// A project's slot and publication.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    name: String,
}

/// A row of `pg_replication_slots`.
pub(crate) struct SlotState {
    /// Transactions that commit before it are never sent again. `None` while the slot is being created.
    confirmed: Option<u64>,
    /// Why the server has given it up.
    invalidated: Option<String>,
    holder: Option<i32>,
    pub(crate) retained_bytes: u64,
}

fn lost(what: String) -> Failure {
    Failure::new(
        codes::src::LOG_PURGED,
        format!("{what}; the changes cannot be read any more"),
    )
}

impl Slot {
    /// The `application_name` of a reader that holds the slot briefly.
    pub(crate) const TEMPORARY_READER_NAME: &str = "omsnode switchover";

    pub(crate) fn for_project(project: &ProjectId) -> Self {
        let plain = |c: char| {
            if c.is_ascii_alphanumeric() {
                c.to_ascii_lowercase()
            } else {
                '_'
            }
        };
        Self {
            name: "omsnode_"
                .chars()
                .chain(project.as_str().chars().map(plain))
                .take(63)
                .collect(),
        }
    }

    /// The name prefix of all slots in the project's replication topology.
    pub(crate) fn family_prefix(project: &ProjectId) -> String {
        let own = project.as_str().len() - project.family().len();
        let mut name = Self::for_project(project).name;
        name.truncate(name.len().saturating_sub(own));
        name
    }

    /// The name needs no quotes.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// For a slot that ends with its connection.
    pub(crate) fn temporary_name() -> String {
        format!("omsnode_temporary_{:016x}", rand::random::<u64>())
    }

    pub(crate) fn describe(&self, database: &str) -> String {
        let name = &self.name;
        format!(
            "the replication slot and publication {name} in database {database}, which keep WAL (by hand: SELECT pg_drop_replication_slot('{name}'); DROP PUBLICATION {name};)"
        )
    }

    /// `None`: there is none.
    pub(crate) async fn state(&self, session: &Session) -> Result<Option<SlotState>, Failure> {
        if !wal::has_positions(session).await? {
            return Ok(None);
        }
        let query = format!(
            "SELECT confirmed_flush_lsn::text, {}, active_pid, \
 CASE WHEN NOT pg_is_in_recovery() THEN (pg_current_wal_insert_lsn() - restart_lsn)::int8 END \
 FROM pg_replication_slots WHERE slot_name::text = $1 AND database = current_database()",
            session.since(
                170_000,
                "invalidation_reason",
                session.since(
                    130_000,
                    "CASE WHEN wal_status = 'lost' THEN 'wal_removed' END",
                    "NULL::text"
                )
            )
        );
        let rows = session.rows(&query, &[&self.name]).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        Ok(Some(SlotState {
            confirmed: session.get::<Option<&str>>(row, 0)?.map(wal::lsn).transpose()?,
            invalidated: session.get(row, 1)?,
            holder: session.get(row, 2)?,
            retained_bytes: session
                .get::<Option<i64>>(row, 3)?
                .unwrap_or_default()
                .max(0)
                .unsigned_abs(),
        }))
    }

    /// Creates the publication and then the slot, each unless it was created before. What is gone since is not created again: it
    /// would lack changes, and keep WAL for a project that cannot continue.
    pub(crate) async fn create(&self, session: &Session, options: &SourceOptions) -> Result<(), Failure> {
        let tables = &options.tables;
        match &options.alters_tables_for {
            Some(needs) => Box::pin(self.prepare_identities(session, tables, needs)).await?,
            None => Box::pin(self.stop_altering(session)).await?,
        }
        let mut published = match PublicationRecord::read(session, self).await? {
            Some(published) if published.has_slot => return self.adjust(session, &published, options).await,
            Some(published) => published,
            None if self.state(session).await?.is_some() => return Err(self.publication_lost()),
            None => {
                if let Some(problem) = server_problem(session).await? {
                    return Err(problem);
                }
                let tables = match tables {
                    CapturedTables::These(names) => catalog::load(session, names).await?,
                    CapturedTables::Selected { .. } => {
                        let selected = follow::selected_tables(session, tables).await?;
                        let mut tables = catalog::load_relations(session, selected).await?;
                        // The precheck has passed the project's tables; the watch records these as new.
                        tables.retain(|table| follow::unpublishable_reason(table).is_none());
                        tables
                    }
                };
                PublicationRecord::create(session, self, &tables).await?
            }
        };
        // A former owner may still wait in its creation, which ends with its connection.
        self.take_over(session).await?;
        if self.state(session).await?.is_none() {
            Box::pin(self.publish_recorded(session, &published)).await?;
            session
                .rows(
                    &format!(
                        "SELECT 1 FROM pg_create_logical_replication_slot($1, 'pgoutput'{})",
                        session.since(170_000, ", failover => true", "")
                    ),
                    &[&self.name],
                )
                .await?;
        }
        (published.has_slot, published.is_for_messages) = (true, options.for_messages);
        published.last_change = options.selection_changes.last().map_or(0, |change| change.number);
        session.execute(&published.save_statements(self)).await
    }

    /// Drops both, if they are there, and restores the replica identities that were set for them.
    pub(crate) async fn remove(&self, session: &Session) -> Result<(), Failure> {
        if session.version < wal::FIRST_WITH_CAPTURE || session.is_greenplum() {
            return Ok(());
        }
        self.take_over(session).await?;
        if self.state(session).await?.is_some() {
            session
                .rows("SELECT pg_drop_replication_slot($1)::text", &[&self.name])
                .await?;
        }
        session
            .execute(&format!(
                "SET TRANSACTION READ WRITE; DROP PUBLICATION IF EXISTS {}",
                self.name
            ))
            .await?;
        Box::pin(self.restore_identities(session)).await
    }

    /// # Errors
    /// `OMS-SRC-0028` while a [`Slot::TEMPORARY_READER_NAME`] has it. One that is frozen loses it by `wal_sender_timeout`.
    pub(crate) async fn refuse_borrowed(&self, session: &Session) -> Result<(), Failure> {
        let query = "SELECT 1 FROM pg_replication_slots s JOIN pg_stat_activity a ON a.pid = s.active_pid \
            WHERE s.slot_name::text = $1 AND a.application_name = $2";
        match session
            .rows(query, &[&self.name, &Self::TEMPORARY_READER_NAME])
            .await?
            .is_empty()
        {
            true => Ok(()),
            false => Err(Failure::new(codes::src::SLOT_BUSY, "a switchover reads the slot")),
        }
    }

    /// Ends the connection that holds the slot, such as that of a frozen node, and waits until it is free.
    pub(crate) async fn take_over(&self, session: &Session) -> Result<(), Failure> {
        for _ in 0..TAKE_OVER.0 {
            let Some(holder) = self.state(session).await?.and_then(|state| state.holder) else {
                return Ok(());
            };
            session
                .rows("SELECT pg_terminate_backend($1)", &[&holder])
                .await?;
            tokio::time::sleep(TAKE_OVER.1).await;
        }
        Err(Failure::new(
            codes::src::SLOT_BUSY,
            format!("another connection holds the slot {}", self.name),
        ))
    }

    /// As [`oms_core::Source::check_position`]. The server itself would silently begin later. Gives the slot's LSN.
    pub(crate) async fn check(&self, session: &Session, position: LsnPosition) -> Result<u64, Failure> {
        let (end, name) = (wal::inserted(session).await?.position, &self.name);
        if end.system != position.system {
            let detail = format!(
                "{position} is of the cluster {}, and {} answers",
                position.system, end.system
            );
            return Err(Failure::new(codes::src::SERVER_CHANGED, detail));
        }
        let state = self.state(session).await?;
        let state = state.ok_or_else(|| {
            lost(format!(
                "the replication slot {name} was dropped, or did not survive a failover"
            ))
        })?;
        if let Some(reason) = state.invalidated {
            return Err(lost(format!(
                "the server has invalidated the replication slot {name} ({reason})"
            )));
        }
        match state.confirmed {
            None => Err(Failure::new(
                codes::src::SLOT_BUSY,
                format!("the slot {name} is being created"),
            )),
            Some(confirmed) if position.lsn < confirmed => Err(lost(format!(
                "the slot {name} is at {}, behind {position}",
                sql::lsn_text(confirmed)
            ))),
            Some(_) if position.lsn > end.lsn => {
                Err(lost(format!("the WAL ends at {end}, before {position}")))
            }
            Some(confirmed) => Ok(confirmed),
        }
    }

    fn publication_lost(&self) -> Failure {
        lost(format!("the publication {} was dropped or altered", self.name))
    }
}
