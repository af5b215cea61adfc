//! Begins capture at a slot that exists already (`start_position`).
//!
//! The project's slot becomes a copy of it. pgoutput reads a publication as of each change, and the project's own is newer than
//! the slot, so the earlier WAL is read through the user's publication.

use std::collections::BTreeSet;

use oms_core::{CapturedTables, Failure, TableName, codes, listed};
use serde::{Deserialize, Serialize};

use super::{Slot, follow, lost, published::PublicationRecord};
use crate::{capture::wal, catalog, connection::Session, sql};

/// The first `server_version_num` that can copy a slot.
const FIRST_WITH_COPY: u32 = 120_000;

/// The slot and publication that a user has named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExistingSlot {
    slot: String,
    publication: String,
    /// `None`: the slot's confirmed LSN.
    lsn: Option<u64>,
}

/// How the WAL from before the project is read. Persistent: add fields with defaults, and change none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Adoption {
    start: u64,
    pub(crate) publication: String,
    /// Every transaction that commits from here on began to write after the project's publication was created.
    pub(crate) until: u64,
    /// The publication's relations that the project does not replicate.
    pub(crate) other_relations: BTreeSet<u32>,
}

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(codes::api::INVALID_ARGUMENT, message).context("start_position")
}

impl ExistingSlot {
    /// Parses `slot=NAME publication=NAME [lsn=LSN]`.
    pub(crate) fn parse(text: &str) -> Result<Self, Failure> {
        let malformed = || {
            invalid(format!(
                "{text:?} is not `slot=NAME publication=NAME`, optionally with `lsn=LSN`; PostgreSQL keeps changes only for a slot"
            ))
        };
        let (mut slot, mut publication, mut lsn) = (None, None, None);
        for word in text.split_whitespace() {
            match word.split_once('=') {
                Some(("slot", name)) if slot.is_none() => slot = Some(name.to_owned()),
                Some(("publication", name)) if publication.is_none() => publication = Some(name.to_owned()),
                Some(("lsn", at)) if lsn.is_none() => lsn = Some(sql::parse_lsn(at).ok_or_else(malformed)?),
                _ => return Err(malformed()),
            }
        }
        let (slot, publication) = slot.zip(publication).ok_or_else(malformed)?;
        Ok(Self {
            slot,
            publication,
            lsn,
        })
    }

    /// Checks that the slot holds all changes of the tables. Gives the LSN to begin at, and the publication's other relations.
    pub(crate) async fn check(
        &self,
        session: &Session,
        tables: &CapturedTables,
    ) -> Result<(u64, BTreeSet<u32>), Failure> {
        if session.version < FIRST_WITH_COPY {
            return Err(invalid("a slot can be copied from PostgreSQL 12 on"));
        }
        let start = self
            .start_in(
                &Slot {
                    name: self.slot.clone(),
                },
                session,
            )
            .await?;
        Ok((start, self.other_relations(session, tables).await?))
    }

    async fn start_in(&self, slot: &Slot, session: &Session) -> Result<u64, Failure> {
        let name = &self.slot;
        let state = slot.state(session).await?;
        let state =
            state.ok_or_else(|| lost(format!("this database has no logical replication slot {name}")))?;
        if let Some(reason) = state.invalidated {
            return Err(lost(format!(
                "the server has invalidated the replication slot {name} ({reason})"
            )));
        }
        let confirmed = state
            .confirmed
            .ok_or_else(|| invalid(format!("the slot {name} is still being created")))?;
        match self.lsn {
            None if state.holder.is_some() => Err(invalid(format!(
                "the slot {name} is being read, so its position moves; stop its reader, or add `lsn=`"
            ))),
            None => Ok(confirmed),
            Some(lsn) if lsn < confirmed => Err(lost(format!(
                "the slot {name} is at {}, after {}",
                sql::lsn_text(confirmed),
                sql::lsn_text(lsn)
            ))),
            Some(lsn) if lsn > wal::inserted(session).await?.position.lsn => {
                Err(invalid(format!("the WAL ends before {}", sql::lsn_text(lsn))))
            }
            Some(lsn) => Ok(lsn),
        }
    }

    async fn other_relations(
        &self,
        session: &Session,
        tables: &CapturedTables,
    ) -> Result<BTreeSet<u32>, Failure> {
        let name = &self.publication;
        let query = "SELECT 1 FROM pg_publication WHERE pubname::text = $1 AND pubinsert AND pubupdate AND pubdelete AND pubtruncate";
        if session.rows(query, &[name]).await?.is_empty() {
            return Err(invalid(format!(
                "there is no publication {name} of inserts, updates, deletes and truncates"
            )));
        }
        let query = format!(
            "SELECT c.oid, {} FROM pg_publication_tables t JOIN pg_namespace n ON n.nspname = t.schemaname \
             JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename WHERE t.pubname::text = $1",
            session.since(150_000, "t.rowfilter IS NULL", "true")
        );
        let (mut published, mut whole) = (BTreeSet::new(), BTreeSet::new());
        for row in session.rows(&query, &[name]).await? {
            let oid: u32 = session.get(&row, 0)?;
            published.insert(oid);
            whole.extend(session.get::<bool>(&row, 1)?.then_some(oid));
        }
        let names: Vec<TableName> = match tables {
            CapturedTables::These(names) => names.to_vec(),
            CapturedTables::Selected { .. } => {
                let selected = follow::selected_tables(session, tables).await?;
                selected.into_iter().map(|relation| relation.name).collect()
            }
        };
        let mut lacking = Vec::new();
        for leaf in catalog::load(session, &names)
            .await?
            .iter()
            .flat_map(|table| &table.leaves)
        {
            published.remove(&leaf.oid);
            lacking.extend((!whole.contains(&leaf.oid)).then(|| sql::table(&leaf.name)));
        }
        if lacking.is_empty() {
            return Ok(published);
        }
        Err(invalid(format!(
            "the publication {name} does not publish all rows of {}, partitions under their own names",
            listed(&lacking)
        )))
    }
}

impl Slot {
    /// Replaces the slot that [`Slot::create`] made by a copy of an existing one, unless that was done before. Gives the LSN to
    /// begin at.
    pub(crate) async fn adopt(
        &self,
        session: &Session,
        existing: &ExistingSlot,
        tables: &CapturedTables,
    ) -> Result<u64, Failure> {
        let record = PublicationRecord::read(session, self).await?;
        let mut record = record.ok_or_else(|| self.publication_lost())?;
        if let Some(adoption) = &record.adoption {
            return Ok(adoption.start);
        }
        let (_, other_relations) = existing.check(session, tables).await?;
        self.take_over(session).await?;
        if self.state(session).await?.is_some() {
            session
                .rows("SELECT pg_drop_replication_slot($1)::text", &[&self.name])
                .await?;
        }
        let copy = "SELECT 1 FROM pg_copy_logical_replication_slot($1::text::name, $2::text::name, false, 'pgoutput')";
        session.rows(copy, &[&existing.slot, &self.name]).await?;
        // The original may have advanced since it was checked.
        let start = existing.start_in(self, session).await?;
        wal::wait_for_open_transactions(session).await?;
        record.adoption = Some(Adoption {
            start,
            publication: existing.publication.clone(),
            until: wal::inserted(session).await?.position.lsn,
            other_relations,
        });
        session.execute(&record.save_statements(self)).await?;
        Ok(start)
    }

    /// `None` unless the slot began as a copy.
    pub(crate) async fn adoption(&self, session: &Session) -> Result<Option<Adoption>, Failure> {
        Ok(PublicationRecord::read(session, self)
            .await?
            .and_then(|record| record.adoption))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_and_a_publication_are_needed() {
        let parsed = ExistingSlot::parse("publication=p  slot=s lsn=1/A").unwrap();
        assert_eq!(
            (&*parsed.slot, &*parsed.publication, parsed.lsn),
            ("s", "p", Some((1 << 32) + 10))
        );
        for text in [
            "0/16B3748",
            "slot=s",
            "slot=s publication=p lsn=x",
            "slot=s slot=t publication=p",
        ] {
            assert_eq!(
                ExistingSlot::parse(text).unwrap_err().code(),
                codes::api::INVALID_ARGUMENT
            );
        }
    }
}
