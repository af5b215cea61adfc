//! Sets REPLICA IDENTITY FULL where a project needs it (`incremental.set_replica_identity`), and restores the former
//! identity at its release.
//!
//! The changes are recorded in the comment of a publication without tables, each in the transaction that makes it. That
//! publication outlives the project's own, because a published table must keep its identity.

use std::collections::BTreeSet;

use oms_core::{CapturedTables, Failure, OldRowNeeds, codes};
use serde::{Deserialize, Serialize};

use super::{
    Slot, follow, identity_statement, locking::execute_locking, server_problem, unidentified, unpublishable,
};
use crate::{
    capture::wal,
    catalog::{self, Relation, ReplicaIdentity, Table},
    connection::Session,
    sql,
};

/// The name prefix of the records' publications. Those of slots have a project's id after the first underscore.
const PREFIX: &str = "omsnode__identity_";

/// The contents of the comment. The format is persistent: add fields with defaults, and change none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct IdentityRecord {
    needs: OldRowNeeds,
    tables: Vec<AlteredTable>,
    /// The project has ended, or may alter no more tables. The first release after which no new publication has a table
    /// restores it.
    is_closed: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct AlteredTable {
    oid: u32,
    former: FormerIdentity,
    /// The publications that had the table under that identity.
    publications: BTreeSet<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum FormerIdentity {
    Default,
    Nothing,
    Index(String),
}

impl IdentityRecord {
    /// The records that the account owns, with the names of their publications.
    async fn all(session: &Session) -> Result<Vec<(String, Self)>, Failure> {
        if session.version < wal::FIRST_WITH_CAPTURE {
            return Ok(Vec::new());
        }
        let query = "SELECT pubname::text, obj_description(oid, 'pg_publication') FROM pg_publication \
            WHERE left(pubname, length($1::text)) = $1::text AND pg_has_role(pubowner, 'USAGE') ORDER BY 1";
        let mut records = Vec::new();
        for row in &session.rows(query, &[&PREFIX]).await? {
            let name: String = session.get(row, 0)?;
            let comment = session.get::<Option<&str>>(row, 1)?.unwrap_or_default();
            let record = serde_json::from_str(comment).map_err(|_| {
                let message = format!(
                    "the comment of the publication {name} was changed; check the tables' replica identities, and run DROP PUBLICATION {};",
                    sql::identifier(&name)
                );
                Failure::new(codes::src::STATEMENT_FAILED, message)
            })?;
            records.push((name, record));
        }
        Ok(records)
    }

    async fn read(session: &Session, name: &str) -> Result<Option<Self>, Failure> {
        let all = Self::all(session).await?;
        Ok(all
            .into_iter()
            .find(|(found, _)| found == name)
            .map(|(_, record)| record))
    }

    /// The statement that stores it.
    fn save_statement(&self, name: &str) -> String {
        let comment = serde_json::to_string(self).unwrap_or_default();
        format!(
            "COMMENT ON PUBLICATION {} IS {}",
            sql::identifier(name),
            sql::string(&comment)
        )
    }

    /// Alters the leaves that need it, each in a transaction of its own, so that one lock is held at a time. Whether there were any.
    async fn set_full(mut self, session: &Session, name: &str, tables: &[Table]) -> Result<bool, Failure> {
        let mut has_altered = false;
        for table in tables {
            let needs_old_rows = self.needs.exceeds_key(&table.schema());
            if unpublishable(table).is_some() || needs_old_rows && table.has_virtual_columns() {
                continue;
            }
            let leaves: Vec<&Relation> = unidentified(table, needs_old_rows)
                .filter(|leaf| leaf.is_owned)
                .collect();
            for leaf in leaves {
                let former = match leaf.identity {
                    ReplicaIdentity::Default => FormerIdentity::Default,
                    ReplicaIdentity::Index => identity_index(session, leaf.oid).await?,
                    ReplicaIdentity::Nothing => FormerIdentity::Nothing,
                    ReplicaIdentity::Full => continue,
                };
                let altered = AlteredTable {
                    oid: leaf.oid,
                    former,
                    publications: publications_of(session, leaf).await?,
                };
                self.tables.retain(|known| known.oid != leaf.oid);
                self.tables.push(altered);
                execute_locking(
                    session,
                    vec![identity_statement(leaf)],
                    &self.save_statement(name),
                )
                .await?;
                has_altered = true;
            }
        }
        Ok(has_altered)
    }

    /// Restores the tables that no new publication has, and drops the record when none is left.
    async fn restore(mut self, session: &Session, name: &str) -> Result<(), Failure> {
        self.is_closed = true;
        for altered in self.tables.clone() {
            let found = catalog::relations_by_oid(session, &[altered.oid]).await?;
            // A table that has another identity by now was altered by its owner.
            let leaf = found
                .first()
                .filter(|leaf| leaf.identity == ReplicaIdentity::Full);
            if let Some(leaf) = leaf
                && !publications_of(session, leaf)
                    .await?
                    .is_subset(&altered.publications)
            {
                tracing::warn!(table = %leaf.name, "REPLICA IDENTITY FULL stays, because another publication has the table");
                continue;
            }
            self.tables.retain(|known| known.oid != altered.oid);
            let Some(leaf) = leaf else { continue };
            let Some(identity) = altered.former.clause(session, leaf.oid).await? else {
                tracing::warn!(table = %leaf.name, "REPLICA IDENTITY FULL stays, because the former index is gone");
                continue;
            };
            let table = sql::table(&leaf.name);
            let alter = format!("ALTER TABLE {table} REPLICA IDENTITY {identity}");
            execute_locking(session, vec![alter], &self.save_statement(name)).await?;
        }
        let last = match self.tables.is_empty() {
            true => format!("DROP PUBLICATION IF EXISTS {}", sql::identifier(name)),
            false => self.save_statement(name),
        };
        session
            .execute(&format!("SET TRANSACTION READ WRITE; {last}"))
            .await
    }
}

impl FormerIdentity {
    /// The clause after REPLICA IDENTITY. `None`: the table no longer has such an index.
    async fn clause(&self, session: &Session, table: u32) -> Result<Option<String>, Failure> {
        let index = match self {
            Self::Default => return Ok(Some("DEFAULT".to_owned())),
            Self::Nothing => return Ok(Some("NOTHING".to_owned())),
            Self::Index(index) => index,
        };
        let query = "SELECT 1 FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid WHERE i.indrelid = $1 AND c.relname::text = $2 \
            AND i.indisunique AND i.indimmediate AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL \
            AND NOT EXISTS (SELECT 1 FROM pg_attribute a WHERE a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey) AND NOT a.attnotnull)";
        let found = session.rows(query, &[&table, index]).await?;
        Ok((!found.is_empty()).then(|| format!("USING INDEX {}", sql::identifier(index))))
    }
}

/// The identity of a table under REPLICA IDENTITY USING INDEX, which means NOTHING once the index is dropped.
async fn identity_index(session: &Session, table: u32) -> Result<FormerIdentity, Failure> {
    let query = "SELECT c.relname::text FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid WHERE i.indrelid = $1 AND i.indisreplident";
    match session.rows(query, &[&table]).await?.first() {
        Some(row) => session.get(row, 0).map(FormerIdentity::Index),
        None => Ok(FormerIdentity::Nothing),
    }
}

/// The publications that have updates or deletes of a leaf, also through a partitioned table.
async fn publications_of(session: &Session, leaf: &Relation) -> Result<BTreeSet<String>, Failure> {
    let query = "WITH RECURSIVE line(oid) AS (SELECT $1::oid UNION SELECT i.inhparent FROM pg_inherits i JOIN line l ON l.oid = i.inhrelid) \
        SELECT p.pubname::text FROM pg_publication p JOIN pg_publication_tables t ON t.pubname = p.pubname \
        JOIN pg_namespace n ON n.nspname = t.schemaname JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename \
        WHERE (p.pubupdate OR p.pubdelete) AND c.oid IN (SELECT oid FROM line) AND (c.oid = $1::oid OR c.relkind = 'p')";
    let rows = session.rows(query, &[&leaf.oid]).await?;
    rows.iter().map(|row| session.get(row, 0)).collect()
}

impl Slot {
    fn identity_publication(&self) -> String {
        let id = self.name.strip_prefix("omsnode_").unwrap_or(&self.name);
        PREFIX.chars().chain(id.chars()).take(63).collect()
    }

    /// Gives the tables the replica identity that they need, and lets [`Slot::load_identified`] do so for later ones.
    pub(super) async fn prepare_identities(
        &self,
        session: &Session,
        tables: &CapturedTables,
        needs: &OldRowNeeds,
    ) -> Result<(), Failure> {
        if let Some(problem) = server_problem(session).await? {
            return Err(problem);
        }
        let name = self.identity_publication();
        let (create, known) = match IdentityRecord::read(session, &name).await? {
            Some(known) => (String::new(), known),
            None => (format!("CREATE PUBLICATION {name};"), IdentityRecord::default()),
        };
        let record = IdentityRecord {
            needs: needs.clone(),
            is_closed: false,
            ..known
        };
        let statements = format!(
            "SET TRANSACTION READ WRITE; {create} {}",
            record.save_statement(&name)
        );
        session.execute(&statements).await?;
        let relations = match tables {
            CapturedTables::These(names) => {
                let found = catalog::relations_by_name(session, names).await?;
                found.into_values().filter(Relation::is_table).collect()
            }
            CapturedTables::Selected { .. } => follow::selected_tables(session, tables).await?,
        };
        let tables = catalog::load_relations(session, relations).await?;
        Box::pin(record.set_full(session, &name, &tables)).await.map(drop)
    }

    /// Withdraws what [`Slot::prepare_identities`] allowed, if it did.
    pub(super) async fn stop_altering(&self, session: &Session) -> Result<(), Failure> {
        let name = self.identity_publication();
        match IdentityRecord::read(session, &name).await? {
            Some(mut record) if !record.is_closed => {
                record.is_closed = true;
                let statements = format!("SET TRANSACTION READ WRITE; {}", record.save_statement(&name));
                session.execute(&statements).await
            }
            _ => Ok(()),
        }
    }

    /// Loads tables, after giving them the replica identity that they need if the project may do that. One that cannot be
    /// locked stays as it is.
    pub(super) async fn load_identified(
        &self,
        session: &Session,
        relations: Vec<Relation>,
    ) -> Result<Vec<Table>, Failure> {
        let (name, tables) = (
            self.identity_publication(),
            catalog::load_relations(session, relations).await?,
        );
        let record = IdentityRecord::read(session, &name).await?;
        let Some(record) = record.filter(|record| !record.is_closed) else {
            return Ok(tables);
        };
        match Box::pin(record.set_full(session, &name, &tables)).await {
            Ok(false) => return Ok(tables),
            Ok(true) => {}
            // The other tables' changes must not wait for it.
            Err(failure) if [codes::src::TABLE_BUSY, codes::src::TABLE_MISSING].contains(&failure.code()) => {
                tracing::warn!("the replica identity was not set: {failure}");
            }
            Err(failure) => return Err(failure),
        }
        let oids: Vec<u32> = tables.iter().map(|table| table.relation.oid).collect();
        catalog::load_relations(session, catalog::relations_by_oid(session, &oids).await?).await
    }

    /// Undoes what the project has altered, and what earlier projects had to leave. Its publication must be gone.
    pub(super) async fn restore_identities(&self, session: &Session) -> Result<(), Failure> {
        let own = self.identity_publication();
        for (name, record) in IdentityRecord::all(session).await? {
            if name == own || record.is_closed {
                Box::pin(record.restore(session, &name)).await?;
            }
        }
        Ok(())
    }
}
