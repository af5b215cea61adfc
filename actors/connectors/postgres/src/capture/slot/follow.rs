//! Keeps the publication up to date under `incremental.ddl: follow`: publishes new tables and partitions, and records
//! which tables must be rebuilt.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{CapturedTables, Failure};

use super::{
    Slot,
    columns::{self, Followed},
    identity_statement,
    published::{self, PublicationRecord, PublishedTable, members},
    unpublishable, views,
    watch::partitions,
};
use crate::{
    capture::wal,
    catalog::{self, Relation, Table},
    connection::Session,
    sql,
};

/// The names of all schemas but the server's own.
pub(crate) async fn user_schemas(session: &Session) -> Result<Vec<String>, Failure> {
    let rows = session
        .rows("SELECT nspname FROM pg_namespace ORDER BY 1", &[])
        .await?;
    let mut names: Vec<String> = rows
        .iter()
        .map(|row| session.get(row, 0))
        .collect::<Result<_, _>>()?;
    names.retain(|name| !crate::connector::is_system_schema(name));
    Ok(names)
}

/// The schemas that may have selected tables.
pub(super) async fn schemas(session: &Session, tables: &CapturedTables) -> Result<Vec<String>, Failure> {
    if tables.has_other_databases() {
        return user_schemas(session).await;
    }
    Ok(tables.databases().into_iter().map(str::to_owned).collect())
}

/// The selected tables that exist now.
pub(crate) async fn selected_tables(
    session: &Session,
    tables: &CapturedTables,
) -> Result<Vec<Relation>, Failure> {
    let mut relations = catalog::relations_in(session, &schemas(session, tables).await?).await?;
    relations.retain(|r| r.is_table() && !r.is_partition && !r.of_extension && tables.has(&r.name));
    Ok(relations)
}

/// Why the changes of a table cannot be published, with the remedy.
pub(super) fn unpublishable_reason(table: &Table) -> Option<String> {
    let name = sql::table(table.name());
    if table
        .leaves
        .iter()
        .chain([&table.relation])
        .any(|r| !r.is_owned || !r.is_readable)
    {
        return Some(format!(
            "the account does not have the privileges of the owner of {name}"
        ));
    }
    unpublishable(table).or_else(|| {
        let unidentified = table.leaves.iter().filter(|leaf| !table.is_identified(leaf));
        let statements: Vec<String> = unidentified.map(identity_statement).collect();
        (!statements.is_empty()).then(|| {
            format!(
                "{name} has no replica identity; give it a primary key, or run {}",
                statements.join(" ")
            )
        })
    })
}

/// A change of a table that its rows at the destination cannot follow.
enum TableChange {
    /// The table's rows keep their keys.
    Altered(String),
    /// Rows may be gone, or have other keys.
    Replaced(String),
}

/// Determines a table's schema change. Records all that its rows can follow.
async fn redefinition(
    session: &Session,
    record: &mut PublishedTable,
    table: &Table,
    followed: Followed,
    published: &BTreeSet<u32>,
    at: u64,
) -> Result<Option<TableChange>, Failure> {
    if let Some(how) = record.redefined.take() {
        return Ok(Some(TableChange::Replaced(how)));
    }
    if record.obstacle.is_some() {
        return Ok(Some(TableChange::Replaced("can be published now".to_owned())));
    }
    if let Some(how) = partitions(session, record, table, published).await? {
        return Ok(Some(TableChange::Replaced(how)));
    }
    let is_unchanged = |number: &i16| {
        let now = table.columns.iter().find(|column| column.number == *number);
        record.columns.get(number) == now.map(published::column).as_ref()
    };
    let keeps_keys = published::key(table) == record.key && record.key.iter().all(is_unchanged);
    let how = columns::compare(record, table, followed, at)
        .or_else(|| (record.key.is_empty() && table.row_key().is_some()).then(|| "has a key now".to_owned()));
    Ok(how.map(if keeps_keys {
        TableChange::Altered
    } else {
        TableChange::Replaced
    }))
}

/// The domains of a table's columns, whose constraints are the table's too.
fn domains(table: &Table) -> impl Iterator<Item = u32> {
    table
        .columns
        .iter()
        .flat_map(|column| &column.ty.domains)
        .copied()
}

/// Changes with a table's defaults, indexes and constraints. It only tells the main stream to compare the definitions.
fn checksum(table: &Table, constraints: &[catalog::Constraint]) -> u32 {
    let columns = table.columns.iter().map(|c| {
        format!(
            "{:?}",
            (
                &c.ty.kind,
                c.not_null,
                &c.default,
                c.is_identity,
                c.generated,
                c.folds
            )
        )
    });
    // Without the names: REINDEX CONCURRENTLY changes them for a while.
    let indexes: BTreeSet<_> = table
        .indexes
        .iter()
        .map(|i| {
            (
                i.is_primary,
                i.is_unique,
                i.definition.split_once(" USING ").map(|(_, rest)| rest),
            )
        })
        .collect();
    let owners: BTreeSet<u32> = domains(table).chain([table.relation.oid]).collect();
    let own = constraints
        .iter()
        .filter(|c| owners.contains(&c.owner))
        .map(|c| c.definition.clone());
    oms_plan::server_id(&format!("{indexes:?}{}", String::from_iter(columns.chain(own))))
}

/// Gives a table's new entry what changes of its former definitions need, as long as they may be `pending`.
fn inherit(new: &mut PublishedTable, old: PublishedTable, pending: bool) {
    new.former_leaves = old
        .former_leaves
        .into_iter()
        .filter(|_| pending)
        .chain(old.leaves.into_keys())
        .collect();
    new.former_leaves.retain(|oid| !new.leaves.contains_key(oid));
    let names = old.columns.into_iter().map(|(number, (name, ..))| (number, name));
    new.former_names = old
        .former_names
        .into_iter()
        .filter(|_| pending)
        .chain(names)
        .collect();
    new.former_names
        .retain(|(number, name)| new.columns.get(number).is_some_and(|(now, ..)| now != name));
}

/// Compares the catalogue with the record and updates that. Gives the statements that change the publication's members; they must
/// commit together with the record.
pub(super) async fn update(
    session: &Session,
    slot: &Slot,
    selected: &CapturedTables,
    record: &mut PublicationRecord,
    published: &BTreeSet<u32>,
) -> Result<Vec<String>, Failure> {
    let mut oids: BTreeSet<u32> = record
        .tables
        .iter()
        .filter(|t| !t.is_gone)
        .map(|t| t.oid)
        .collect();
    oids.extend(selected_tables(session, selected).await?.iter().map(|r| r.oid));
    let mut relations = catalog::relations_by_oid(session, &Vec::from_iter(oids)).await?;
    // A table that was attached as a partition is part of another now.
    relations.retain(|r| !r.is_partition || record.tables.iter().any(|t| t.oid == r.oid && t.is_partition));
    let tables = Box::pin(slot.load_identified(session, relations)).await?;
    let followed = record.followed();
    let (constraints, views) = match record.is_for_messages {
        true => Default::default(),
        false => (
            catalog::constraints(
                session,
                &Vec::from_iter(tables.iter().map(|t| t.relation.oid)),
                &Vec::from_iter(tables.iter().flat_map(domains)),
            )
            .await?,
            views::definitions(session, selected).await?,
        ),
    };
    // Saving the record writes WAL, so every definition that is read afterwards is beyond this.
    let at = wal::inserted(session).await?.position.lsn + 1;

    let applied = slot.state(session).await?.and_then(|state| state.confirmed);
    views::update(record, views, at, applied);
    record.tables.retain(|t| !t.is_gone || applied <= t.redefined_at);
    let mut present: BTreeMap<u32, &Table> = tables.iter().map(|t| (t.relation.oid, t)).collect();
    let mut new = Vec::new();
    let restart = |table: &Table, how: String| PublishedTable {
        redefined_at: Some(at),
        replaced_at: Some(at),
        how,
        checksum: checksum(table, &constraints),
        obstacle: unpublishable_reason(table),
        ..PublishedTable::from_table(session, table)
    };
    for known in record.tables.iter_mut().filter(|t| !t.is_gone) {
        let table = present.remove(&known.oid);
        let Some(table) = table.filter(|table| *table.name() == known.name) else {
            // The table's leaves stay, for the changes that the server has yet to send.
            (known.is_gone, known.redefined_at, known.redefined) = (true, Some(at), None);
            known.renamed_to = table.map(|table| table.name().clone());
            known.how = table.map_or("was dropped".to_owned(), |t| {
                format!("was renamed to {}", t.name())
            });
            new.extend(table.map(|t| restart(t, format!("was renamed from {}", known.name))));
            continue;
        };
        let how = match unpublishable_reason(table) {
            obstacle @ Some(_) if obstacle == known.obstacle => None,
            Some(_) => Some(TableChange::Replaced("cannot be published".to_owned())),
            None => redefinition(session, known, table, followed, published, at).await?,
        };
        if let Some(how) = how {
            let entry = match how {
                TableChange::Replaced(how) => restart(table, how),
                TableChange::Altered(how) => PublishedTable {
                    replaced_at: known.replaced_at,
                    ..restart(table, how)
                },
            };
            let old = std::mem::replace(known, entry);
            let pending = applied <= old.redefined_at;
            inherit(known, old, pending);
            // Only a queue gets the earlier changes of a table that is copied again.
            known.former_names.retain(|_| followed != Followed::InPlace);
        }
        known.note_storage(table);
        let former = std::mem::replace(&mut known.checksum, checksum(table, &constraints));
        if followed == Followed::InPlace && ![0, known.checksum].contains(&former) {
            known.adjusted_at = Some(at);
        }
    }
    for table in present.into_values() {
        new.push(restart(table, "is new".to_owned()));
    }
    record.tables.extend(new);
    membership(session, slot, &tables, published).await
}

/// The statements after which exactly the tables without an obstacle are published.
async fn membership(
    session: &Session,
    slot: &Slot,
    tables: &[Table],
    published: &BTreeSet<u32>,
) -> Result<Vec<String>, Failure> {
    let wanted = || {
        tables
            .iter()
            .filter(|table| unpublishable_reason(table).is_none())
    };
    let members: BTreeSet<u32> = wanted()
        .flat_map(|table| members(session, table))
        .map(|m| m.oid)
        .collect();
    let mut dropped = catalog::relations_by_oid(session, &Vec::from_iter(published - &members)).await?;
    dropped.retain(|relation| relation.name.database != oms_core::META_DATABASE);
    let dropping = slot.unpublish_statements(&dropped);
    Ok(dropping
        .into_iter()
        .chain(slot.publish_statements(session, wanted(), published))
        .collect())
}
