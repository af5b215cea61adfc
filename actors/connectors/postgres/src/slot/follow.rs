//! Keeps the publication up to date under `incremental.ddl: follow`: publishes new tables and partitions, and records
//! which tables must be rebuilt.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{CapturedTables, Failure};

use super::{
    Slot, columns, identity_statement,
    published::{PublicationRecord, PublishedTable, members},
    signature::{DefinitionSignature, SignatureChange},
    unpublishable,
    watch::partitions,
};
use crate::{
    catalog::{self, Relation, RelationKind, Table},
    connection::Session,
    sql, wal,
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
pub(super) fn obstacle(table: &Table) -> Option<String> {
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
    let is_rewritten = |leaf: &Relation| {
        record
            .leaves
            .get(&leaf.oid)
            .is_some_and(|file| *file != leaf.file)
    };
    let mut added = table
        .columns
        .iter()
        .filter(|c| !record.columns.contains_key(&c.number));
    added
        .find(|column| column.generated.is_none() && column.missing.is_none())
        .filter(|_| table.leaves.iter().any(is_rewritten))
}

/// What happened to a table that its rows at the destination cannot follow. Records all else.
async fn redefinition(
    session: &Session,
    (record, table): (&mut PublishedTable, &Table),
    signature: DefinitionSignature,
    (published, at): (&BTreeSet<u32>, u64),
) -> Result<Option<String>, Failure> {
    if let Some(how) = record.redefined.take() {
        return Ok(Some(how));
    }
    if record.obstacle.is_some() {
        return Ok(Some("can be published now".to_owned()));
    }
    if let Some(column) = was_filled(record, table) {
        return Ok(Some(format!(
            "was rewritten with the new column `{}`",
            column.name
        )));
    }
    let known = (record.added_columns.len(), record.dropped_columns.len());
    let had_key = !record.key.is_empty();
    let how = partitions(session, record, table, published).await?;
    if let Some(how) = how.or_else(|| columns::compare(record, table)) {
        return Ok(Some(how));
    }
    if !had_key && table.row_key().is_some() {
        return Ok(Some("has a key now".to_owned()));
    }
    if known != (record.added_columns.len(), record.dropped_columns.len()) {
        record.columns_changed_at = Some(at);
    }
    let before = record.signature.replace(signature.clone());
    match before.and_then(|before| before.change_to(&signature)) {
        Some(SignatureChange::Relaxed) => {
            return Ok(Some(
                "has lost or changed a constraint, or has other enum labels".to_owned(),
            ));
        }
        Some(SignatureChange::Other) => record.adjusted_at = Some(at),
        None => {}
    }
    Ok(None)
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
    let tables = catalog::load_relations(session, relations).await?;
    let mut signatures = DefinitionSignature::of(session, &tables).await?;
    // Saving the record writes WAL, so every definition that is read afterwards is beyond this.
    let at = wal::inserted(session).await?.position.lsn + 1;

    let applied = slot.state(session).await?.and_then(|state| state.confirmed);
    record.tables.retain(|t| !t.is_gone || applied <= t.redefined_at);
    let mut present: BTreeMap<u32, &Table> = tables.iter().map(|t| (t.relation.oid, t)).collect();
    let mut new = Vec::new();
    let restart = |table: &Table, how: String, signature| PublishedTable {
        redefined_at: Some(at),
        how,
        signature: Some(signature),
        obstacle: obstacle(table),
        ..PublishedTable::of(session, table)
    };
    for known in record.tables.iter_mut().filter(|t| !t.is_gone) {
        let table = present.remove(&known.oid);
        let signature = signatures.remove(&known.oid).unwrap_or_default();
        let Some(table) = table.filter(|table| *table.name() == known.name) else {
            // Its leaves stay, for the changes that the server has yet to send.
            (known.is_gone, known.redefined_at, known.redefined) = (true, Some(at), None);
            known.how = table.map_or("was dropped".to_owned(), |t| {
                format!("was renamed to {}", t.name())
            });
            new.extend(table.map(|t| restart(t, format!("was renamed from {}", known.name), signature)));
            continue;
        };
        let how = match obstacle(table) {
            obstacle @ Some(_) if obstacle == known.obstacle => None,
            Some(_) => Some("cannot be published".to_owned()),
            None => redefinition(session, (known, table), signature.clone(), (published, at)).await?,
        };
        if let Some(how) = how {
            let mut former: BTreeSet<u32> = std::mem::take(&mut known.former_leaves);
            former.retain(|_| applied <= known.redefined_at);
            former.extend(known.leaves.keys());
            former.retain(|oid| table.leaves.iter().all(|leaf| leaf.oid != *oid));
            *known = restart(table, how, signature);
            known.former_leaves = former;
        }
        known
            .leaves
            .extend(table.leaves.iter().map(|leaf| (leaf.oid, leaf.file)));
    }
    for (oid, table) in present {
        let signature = signatures.remove(&oid).unwrap_or_default();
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
    let (mut wanted, mut added) = (BTreeSet::new(), BTreeSet::new());
    for table in tables.iter().filter(|table| obstacle(table).is_none()) {
        let members: Vec<&Relation> = members(session, table).collect();
        // The server publishes the partitions of a member by itself.
        let is_covered = members
            .iter()
            .any(|m| m.kind == RelationKind::Partitioned && published.contains(&m.oid));
        let lacking = members
            .iter()
            .filter(|m| !is_covered && !published.contains(&m.oid));
        added.extend(lacking.map(|member| format!("ONLY {}", sql::table(&member.name))));
        wanted.extend(members.iter().map(|member| member.oid));
    }
    let unwanted: Vec<u32> = published.difference(&wanted).copied().collect();
    let mut dropped = catalog::relations_by_oid(session, &unwanted).await?;
    dropped.retain(|relation| relation.name.database != oms_core::META_DATABASE);
    let dropped = dropped.iter().map(|r| format!("ONLY {}", sql::table(&r.name)));
    let statement = |verb: &str, names: Vec<String>| {
        (!names.is_empty()).then(|| {
            format!(
                "ALTER PUBLICATION {} {verb} TABLE {}",
                slot.name,
                names.join(", ")
            )
        })
    };
    let statements = [
        statement("DROP", dropped.collect()),
        statement("ADD", Vec::from_iter(added)),
    ];
    Ok(statements.into_iter().flatten().collect())
}
