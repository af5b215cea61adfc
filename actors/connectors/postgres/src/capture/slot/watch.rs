//! Detects schema changes by polling the catalogue, because pgoutput sends no DDL.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{CapturedTables, Failure, TableName, codes};
use serde::{Deserialize, Serialize};

use super::{
    Slot, columns, follow,
    locking::execute_locking,
    published::{Comparison, PublicationRecord, PublishedTable},
};
use crate::{
    capture::wal,
    catalog::{self, Relation, Table},
    connection::Session,
    sql,
};

/// A schema change of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Redefinition {
    pub(crate) table: TableName,
    pub(crate) how: RedefinitionKind,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RedefinitionKind {
    /// So that its rows at the destination cannot follow; words that continue its name.
    Incompatibly(String),
    /// Columns were added, dropped or widened, which a definition that was read before this LSN may not show.
    Columns(u64),
    /// Under `incremental.ddl: follow`: the publication's record has a change that a reader before this LSN may not have seen.
    Recorded(u64),
}

/// Changes whenever a row of the catalogue does that concerns the record's tables.
pub(super) async fn fingerprint(session: &Session, record: &PublicationRecord) -> Result<String, Failure> {
    let query = "SELECT count(*) || ' ' || coalesce(sum(x::text::int8), 0) FROM (\
 SELECT xmin AS x FROM pg_class WHERE oid = ANY ($1::oid[]) \
 UNION ALL SELECT xmin FROM pg_attribute WHERE attrelid = ANY ($1::oid[]) AND attnum > 0 \
 UNION ALL SELECT xmin FROM pg_index WHERE indrelid = ANY ($1::oid[]) \
 UNION ALL SELECT xmin FROM pg_inherits UNION ALL SELECT xmin FROM pg_namespace WHERE nspname !~ '^pg_' \
 UNION ALL SELECT xmin FROM pg_publication UNION ALL SELECT xmin FROM pg_publication_rel \
 UNION ALL SELECT c.xmin FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
 WHERE c.relkind IN ('r', 'p', 'v') AND n.nspname::text = ANY ($2::text[]) \
 UNION ALL SELECT r.xmin FROM pg_rewrite r JOIN pg_class c ON c.oid = r.ev_class JOIN pg_namespace n ON n.oid = c.relnamespace \
 WHERE $3 AND n.nspname::text = ANY ($2::text[]) \
 UNION ALL SELECT d.xmin FROM pg_description d JOIN pg_publication p ON p.oid = d.objoid WHERE NOT $3 \
 UNION ALL SELECT xmin FROM pg_enum UNION ALL SELECT xmin FROM pg_auth_members WHERE $3 \
 UNION ALL SELECT xmin FROM pg_type WHERE oid = ANY ($4::oid[]) \
 UNION ALL SELECT a.xmin FROM pg_type t JOIN pg_attribute a ON a.attrelid = t.typrelid WHERE t.oid = ANY ($4::oid[]) \
 UNION ALL SELECT xmin FROM pg_constraint WHERE $3 AND contypid = ANY ($4::oid[]) \
 UNION ALL SELECT xmin FROM pg_attrdef WHERE $3 AND adrelid = ANY ($1::oid[]) \
 UNION ALL SELECT xmin FROM pg_constraint WHERE $3 AND conrelid = ANY ($1::oid[])) AS versions";
    let relations = |table: &PublishedTable| {
        table
            .leaves
            .keys()
            .copied()
            .chain([table.oid])
            .collect::<Vec<_>>()
    };
    let oids: Vec<u32> = record.tables.iter().flat_map(relations).collect();
    let types: BTreeSet<u32> = record
        .tables
        .iter()
        .flat_map(|table| &table.user_types)
        .copied()
        .collect();
    let schemas = record.compared.as_ref().map(|c| c.schemas.as_slice());
    let rows = session
        .rows(
            query,
            &[
                &oids,
                &schemas.unwrap_or_default(),
                &schemas.is_some(),
                &Vec::from_iter(types),
            ],
        )
        .await?;
    Ok(rows
        .first()
        .map(|row| session.get(row, 0))
        .transpose()?
        .unwrap_or_default())
}

/// Compares the catalogue with the publication's record, and updates the record with the changes that can be
/// replicated.
pub(crate) struct SchemaWatcher {
    slot: Slot,
    published: PublicationRecord,
    /// The table of each leaf, by its place in `published`.
    tables: BTreeMap<u32, usize>,
    /// The fingerprint of the catalogue before the last comparison.
    fingerprint: String,
    /// The last that was given of each table.
    told: BTreeMap<(u32, TableName), RedefinitionKind>,
    /// Set in the Store's watch under `incremental.ddl: follow`.
    followed: Option<CapturedTables>,
}

impl SchemaWatcher {
    pub(crate) fn new(slot: Slot, followed: Option<CapturedTables>) -> Self {
        Self {
            slot,
            published: PublicationRecord::default(),
            tables: BTreeMap::new(),
            fingerprint: String::new(),
            told: BTreeMap::new(),
            followed,
        }
    }

    fn is_read_only(&self) -> bool {
        self.published.compared.is_some() && self.followed.is_none()
    }

    /// The table whose rows a relation holds, and the relations that may have held some at the commit with this LSN.
    pub(crate) fn table_of(&self, relation: u32, lsn: u64) -> Option<(TableName, Vec<u32>)> {
        let table = self.published.tables.get(*self.tables.get(&relation)?)?;
        let had_rows = |leaf: &u32| {
            table
                .added
                .get(leaf)
                .is_none_or(|first| first.is_some_and(|first| first <= lsn))
        };
        Some((
            table.name.clone(),
            table.leaves.keys().copied().filter(had_rows).collect(),
        ))
    }

    /// Notes that the commit with this LSN changes a relation.
    pub(crate) async fn note_change(
        &mut self,
        session: &Session,
        relation: u32,
        lsn: u64,
    ) -> Result<(), Failure> {
        let table = self
            .tables
            .get(&relation)
            .and_then(|at| self.published.tables.get_mut(*at));
        let Some(first @ None) = table.and_then(|table| table.added.get_mut(&relation)) else {
            return Ok(());
        };
        *first = Some(lsn);
        if self.is_read_only() {
            return Ok(());
        }
        session.execute(&self.published.save_statements(&self.slot)).await
    }

    /// The redefinitions that this watch has not given yet. Cheap while nothing changes.
    ///
    /// # Errors
    /// `OMS-SRC-0008` when the publication is gone or altered.
    pub(crate) async fn poll_changes(&mut self, session: &Session) -> Result<Vec<Redefinition>, Failure> {
        let fingerprint = fingerprint(session, &self.published).await?;
        if fingerprint != self.fingerprint || self.is_read_only() {
            self.compare(session, &fingerprint).await?;
            self.fingerprint = fingerprint;
        }
        let tables = self.published.tables.iter().map(|table| {
            let recorded = table
                .redefined_at
                .max(table.adjusted_at)
                .max(table.unexplained.as_ref().map(|(at, _)| *at));
            let latest = recorded.map(|at| table.columns_changed_at.unwrap_or(at).max(at));
            let how = table.redefined.clone().map(RedefinitionKind::Incompatibly);
            let how = how.or(latest.map(RedefinitionKind::Recorded));
            (
                table.oid,
                &table.name,
                how.or(table.columns_changed_at.map(RedefinitionKind::Columns)),
            )
        });
        let views = self.published.views.iter().flatten();
        let views = views.map(|view| (0, &view.name, view.changed_at.map(RedefinitionKind::Recorded)));
        let mut new = Vec::new();
        for (oid, name, how) in tables.chain(views) {
            let Some(how) = how else {
                self.told.remove(&(oid, name.clone()));
                continue;
            };
            if self.told.insert((oid, name.clone()), how.clone()).as_ref() != Some(&how) {
                new.push(Redefinition {
                    table: name.clone(),
                    how,
                });
            }
        }
        // Changes that stop replication precede those that only restart decoders.
        new.sort_by(|a, b| a.how.cmp(&b.how));
        Ok(new)
    }

    async fn compare(&mut self, session: &Session, fingerprint: &str) -> Result<(), Failure> {
        let recorded = PublicationRecord::read(session, &self.slot)
            .await?
            .ok_or_else(|| self.slot.publication_lost())?;
        let members = self.slot.published_relations(session).await?;
        self.published = match &self.followed {
            Some(tables) => Box::pin(self.follow(session, recorded, &members, tables, fingerprint)).await?,
            None if recorded.compared.is_some() => recorded,
            None => Box::pin(self.record_stops(session, recorded, &members)).await?,
        };
        // Among the entries that name a relation, the one that has it now counts.
        let tables = || self.published.tables.iter().enumerate();
        let former = tables().flat_map(|(at, t)| {
            t.former_leaves
                .iter()
                .chain(t.leaves.keys())
                .map(move |leaf| (*leaf, at))
        });
        let live = tables().filter(|(_, table)| !table.is_gone);
        let present = live.flat_map(|(at, table)| table.leaves.keys().map(move |leaf| (*leaf, at)));
        self.tables = former.chain(present).collect();
        Ok(())
    }

    async fn follow(
        &self,
        session: &Session,
        mut record: PublicationRecord,
        members: &BTreeSet<u32>,
        tables: &CapturedTables,
        fingerprint: &str,
    ) -> Result<PublicationRecord, Failure> {
        record.compared = Some(Comparison {
            schemas: follow::schemas(session, tables).await?,
            fingerprint: fingerprint.to_owned(),
            lsn: wal::inserted(session).await?.position.lsn,
        });
        let updating = async {
            let steps = follow::update(session, &self.slot, tables, &mut record, members).await?;
            execute_locking(session, steps, &record.save_statements(&self.slot)).await
        };
        match updating.await {
            Ok(()) => Ok(record),
            // The application has dropped or renamed something meanwhile.
            Err(failure) if self::fingerprint(session, &self.published).await? != fingerprint => {
                Err(Failure::new(codes::src::TRANSIENT, failure.to_string()))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Records added and dropped columns, and marks the tables that have changed otherwise.
    async fn record_stops(
        &self,
        session: &Session,
        recorded: PublicationRecord,
        members: &BTreeSet<u32>,
    ) -> Result<PublicationRecord, Failure> {
        let oids: Vec<u32> = recorded.tables.iter().map(|table| table.oid).collect();
        let present =
            catalog::load_relations(session, catalog::relations_by_oid(session, &oids).await?).await?;
        let present: BTreeMap<u32, &Table> =
            present.iter().map(|table| (table.relation.oid, table)).collect();
        let mut published = recorded.clone();
        // Saving the record writes WAL, so every definition that is read afterwards is beyond this.
        let at = wal::inserted(session).await?.position.lsn + 1;
        for record in &mut published.tables {
            let Some(table) = present.get(&record.oid) else {
                record.redefined.get_or_insert_with(|| "was dropped".to_owned());
                continue;
            };
            let how = partitions(session, record, table, members)
                .await?
                .or_else(|| columns::compare(record, table, recorded.followed(), at));
            record.note_storage(table);
            record.redefined = record.redefined.take().or(how);
            if table.leaves.iter().any(|leaf| !table.is_identified(leaf)) {
                record
                    .redefined
                    .get_or_insert_with(|| "has lost its replica identity".to_owned());
                self.unpublish(session, table, members).await?;
            }
        }
        if published != recorded {
            session.execute(&published.save_statements(&self.slot)).await?;
        }
        Ok(published)
    }

    /// The application's updates and deletes of a table without a replica identity fail while it is published.
    async fn unpublish(
        &self,
        session: &Session,
        table: &Table,
        members: &BTreeSet<u32>,
    ) -> Result<(), Failure> {
        let all = table
            .leaves
            .iter()
            .chain([&table.relation])
            .filter(|member| members.contains(&member.oid));
        execute_locking(session, self.slot.unpublish_statements(all), "").await
    }
}

/// Records new partitions, and says what happened to rows without being logged.
pub(super) async fn partitions(
    session: &Session,
    record: &mut PublishedTable,
    table: &Table,
    members: &BTreeSet<u32>,
) -> Result<Option<String>, Failure> {
    let mut how = None;
    if record
        .leaves
        .keys()
        .any(|oid| table.leaves.iter().all(|leaf| leaf.oid != *oid))
    {
        how = Some("has lost a partition".to_owned());
    }
    let is_covered = record.takes_partitions && members.contains(&record.oid);
    for leaf in &table.leaves {
        let is_published = is_covered || members.contains(&leaf.oid);
        match record.leaves.get(&leaf.oid) {
            None if is_published && leaf.is_logged && began_empty(session, leaf).await? => {
                record.added.insert(leaf.oid, None);
            }
            None => {
                how = Some(format!(
                    "has the new partition {}, whose rows were not published",
                    leaf.name
                ))
            }
            Some(_) if !is_published => how = Some("was taken out of the publication".to_owned()),
            Some(file) if *file != leaf.file && session.version < 110_000 => {
                how = Some("was truncated or rewritten, which PostgreSQL 10 does not publish".to_owned())
            }
            Some(_) => {}
        }
        record.leaves.entry(leaf.oid).or_insert(leaf.file);
    }
    Ok(how)
}

/// Whether a partition was attached by the transaction that created it, and that has left no rows in it.
///
/// Rows of its subtransactions have other transaction ids, and are known by a command id between the two statements. ATTACH rewrites
/// every column's catalogue row, which distinguishes it from CREATE TABLE … PARTITION OF.
async fn began_empty(session: &Session, leaf: &Relation) -> Result<bool, Failure> {
    if !leaf.is_readable {
        return Ok(false);
    }
    let rows = format!(
        "AND NOT EXISTS (SELECT 1 FROM ONLY {} r WHERE r.xmin = i.xmin \
 OR r.cmin::text::int8 > t.cmin::text::int8 AND r.cmin::text::int8 < i.cmin::text::int8 \
 AND NOT EXISTS (SELECT 1 FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND a.xmin = t.xmin AND a.cmin = t.cmin))",
        sql::table(&leaf.name)
    );
    let query = format!(
        "SELECT 1 FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid JOIN pg_type t ON t.oid = c.reltype WHERE c.oid = $1 AND i.xmin = t.xmin {rows}"
    );
    Ok(!session.rows(&query, &[&leaf.oid]).await?.is_empty())
}
