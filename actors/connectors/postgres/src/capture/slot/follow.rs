//! Keeps the publication up to date under `incremental.ddl: follow`: publishes new tables and partitions, and records
//! which tables must be rebuilt.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{CapturedTables, Failure};

use super::{
    Slot, columns, identity_statement,
    published::{self, PublicationRecord, PublishedTable, members},
    signature::{DefinitionSignature, SignatureChange},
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

/// Whether the table was rewritten and has a new column: that may have been filled by a default which is gone.
pub(super) fn was_filled<'t>(record: &PublishedTable, table: &'t Table) -> Option<&'t catalog::Attribute> {
    let mut added = table
        .columns
        .iter()
        .filter(|c| !record.columns.contains_key(&c.number));
    added
        .find(|column| column.generated.is_none() && column.missing.is_none())
        .filter(|_| record.was_rewritten(table))
}

/// A change of a table that its rows at the destination cannot follow.
enum TableChange {
    /// Its rows keep their keys.
    Altered(String),
    /// Rows may be gone, or have other keys.
    Replaced(String),
}

/// Determines a table's schema change. Records all that its rows can follow. Messages need no `signature`.
async fn redefinition(
    session: &Session,
    (record, table): (&mut PublishedTable, &Table),
    signature: Option<DefinitionSignature>,
    (published, at): (&BTreeSet<u32>, u64),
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
    let (known, had_key) = (record.column_state(), !record.key.is_empty());
    let filled = was_filled(record, table)
        .map(|column| format!("was rewritten with the new column `{}`", column.name));
    let how = filled.or_else(|| columns::compare(record, table, true));
    if let Some(how) =
        how.or_else(|| (!had_key && table.row_key().is_some()).then(|| "has a key now".to_owned()))
    {
        return Ok(Some(match keeps_keys {
            true => TableChange::Altered(how),
            false => TableChange::Replaced(how),
        }));
    }
    if known != record.column_state() {
        record.columns_changed_at = Some(at);
    }
    let before = std::mem::replace(&mut record.signature, signature);
    match before
        .zip(record.signature.as_ref())
        .and_then(|(before, now)| before.change_to(now))
    {
        Some(SignatureChange::Relaxed) => {
            let how = "has lost or changed a constraint, or has other enum labels";
            return Ok(Some(TableChange::Altered(how.to_owned())));
        }
        Some(SignatureChange::Other) => record.adjusted_at = Some(at),
        None => {}
    }
    Ok(None)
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
    (slot, selected): (&Slot, &CapturedTables),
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
    let (mut signatures, views) = match record.is_for_messages {
        true => Default::default(),
        false => (
            DefinitionSignature::load(session, &tables).await?,
            views::definitions(session, selected).await?,
        ),
    };
    // Saving the record writes WAL, so every definition that is read afterwards is beyond this.
    let at = wal::inserted(session).await?.position.lsn + 1;

    let applied = slot.state(session).await?.and_then(|state| state.confirmed);
    views::update(record, views, (at, applied));
    record.tables.retain(|t| !t.is_gone || applied <= t.redefined_at);
    let mut present: BTreeMap<u32, &Table> = tables.iter().map(|t| (t.relation.oid, t)).collect();
    let mut new = Vec::new();
    let restart = |table: &Table, how: String, signature| PublishedTable {
        redefined_at: Some(at),
        replaced_at: Some(at),
        how,
        signature,
        obstacle: unpublishable_reason(table),
        ..PublishedTable::from_table(session, table)
    };
    for known in record.tables.iter_mut().filter(|t| !t.is_gone) {
        let table = present.remove(&known.oid);
        let signature = signatures.remove(&known.oid);
        let Some(table) = table.filter(|table| *table.name() == known.name) else {
            // Its leaves stay, for the changes that the server has yet to send.
            (known.is_gone, known.redefined_at, known.redefined) = (true, Some(at), None);
            known.how = table.map_or("was dropped".to_owned(), |t| {
                format!("was renamed to {}", t.name())
            });
            new.extend(table.map(|t| restart(t, format!("was renamed from {}", known.name), signature)));
            continue;
        };
        let how = match unpublishable_reason(table) {
            obstacle @ Some(_) if obstacle == known.obstacle => None,
            Some(_) => Some(TableChange::Replaced("cannot be published".to_owned())),
            None => redefinition(session, (known, table), signature.clone(), (published, at)).await?,
        };
        if let Some(how) = how {
            let entry = match how {
                TableChange::Replaced(how) => restart(table, how, signature),
                TableChange::Altered(how) => PublishedTable {
                    replaced_at: known.replaced_at,
                    ..restart(table, how, signature)
                },
            };
            let old = std::mem::replace(known, entry);
            let pending = applied <= old.redefined_at;
            inherit(known, old, pending);
        }
        known
            .leaves
            .extend(table.leaves.iter().map(|leaf| (leaf.oid, leaf.file)));
    }
    for (oid, table) in present {
        let signature = signatures.remove(&oid);
        new.push(restart(table, "is new".to_owned(), signature));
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
