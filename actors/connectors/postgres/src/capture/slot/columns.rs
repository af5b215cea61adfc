//! Compares a table's columns with those recorded in the publication's comment.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use oms_connector::{CapturedTable, SchemaChange, SchemaEffect};
use oms_core::{Failure, LsnPosition, TableName, codes};

use super::{
    Slot,
    published::{self, PublicationRecord, PublishedTable},
    watch::fingerprint,
};
use crate::{
    capture::wal,
    catalog::{self, Attribute, Table},
    connection::Session,
    types,
};

/// Looks at whether the Store has seen the present catalogue, and the pause after each.
const AWAIT_WATCH: (u32, Duration) = (150, Duration::from_millis(200));

/// A table that has gained, lost or widened columns, and has not changed otherwise.
pub(crate) struct AlteredTable {
    pub(crate) name: TableName,
    pub(crate) added: Vec<Attribute>,
    /// Each with the table's OID and its `attnum` in one number.
    pub(crate) dropped: Vec<(String, u64)>,
    /// Each with a number above those, which changes with its type.
    pub(crate) widened: Vec<(String, u64)>,
}

/// A table's definition before its last redefinition, as far as it is known.
pub(crate) struct FormerDefinition {
    /// Changes before this LSN may be of it.
    pub(crate) until: u64,
    /// Names that columns had, by `attnum`.
    pub(crate) names: BTreeSet<(i16, String)>,
}

impl Slot {
    /// The publication's record, and those of its tables that exist.
    async fn recorded_and_present(
        &self,
        session: &Session,
    ) -> Result<(PublicationRecord, Vec<Table>), Failure> {
        let mut published = PublicationRecord::read(session, self)
            .await?
            .ok_or_else(|| self.publication_lost())?;
        published.tables.retain(|table| !table.is_gone);
        let oids: Vec<u32> = published.tables.iter().map(|table| table.oid).collect();
        let present =
            catalog::load_relations(session, catalog::relations_by_oid(session, &oids).await?).await?;
        Ok((published, present))
    }

    /// As [`oms_connector::ColumnChanges::captured_tables`].
    pub(crate) async fn captured_tables(&self, session: &Session) -> Result<Vec<CapturedTable>, Failure> {
        let asked = wal::inserted(session).await?.position;
        let change = |name: &TableName, lsn: Option<u64>, effect: SchemaEffect, how: &str| {
            let position = LsnPosition {
                lsn: lsn?,
                part: 0,
                ..asked
            };
            Some(SchemaChange {
                position: Some(position.into()),
                ..SchemaChange::of_table(name, effect, format!("{name} {how}"))
            })
        };
        let redefinition = |is_gone: bool| match is_gone {
            true => SchemaEffect::Removal,
            false => SchemaEffect::Definition,
        };
        for _ in 0..AWAIT_WATCH.0 {
            let record = PublicationRecord::read(session, self).await?;
            let record = record.ok_or_else(|| self.publication_lost())?;
            if let Some(compared) = &record.compared
                && (compared.lsn > asked.lsn || compared.fingerprint == fingerprint(session, &record).await?)
            {
                let tables = record.tables.into_iter().map(|table| {
                    let how = if table.how.is_empty() {
                        "is new"
                    } else {
                        &table.how
                    };
                    let adjusted = "has other defaults, indexes or constraints";
                    let changes = [
                        (table.redefined_at, redefinition(table.is_gone), how),
                        (table.replaced_at, SchemaEffect::Rows, how),
                        (table.adjusted_at, SchemaEffect::Alteration, adjusted),
                        (
                            table.columns_changed_at,
                            SchemaEffect::Columns,
                            "has other columns",
                        ),
                    ];
                    let changes = changes
                        .into_iter()
                        .filter_map(|(lsn, effect, how)| change(&table.name, lsn, effect, how));
                    CapturedTable {
                        changes: changes.collect(),
                        name: table.name,
                        is_view: false,
                        is_gone: table.is_gone,
                        obstacle: table.obstacle,
                    }
                });
                let views = record.views.into_iter().flatten().map(|view| {
                    let is_gone = view.checksum.is_none();
                    let how = if is_gone {
                        "was dropped"
                    } else {
                        "has a new definition"
                    };
                    let last = change(&view.name, view.changed_at, redefinition(is_gone), how);
                    CapturedTable {
                        changes: Vec::from_iter(last.map(|last| SchemaChange {
                            are_views: true,
                            description: format!("the view {}", last.description),
                            ..last
                        })),
                        name: view.name,
                        is_view: true,
                        is_gone,
                        obstacle: None,
                    }
                });
                return Ok(tables.chain(views).collect());
            }
            tokio::time::sleep(AWAIT_WATCH.1).await;
        }
        Err(Failure::new(
            codes::src::TRANSIENT,
            "the Store has not seen the last schema change yet",
        ))
    }

    /// Of the tables that were redefined under `incremental.ddl: follow`, by OID.
    pub(crate) async fn former_definitions(
        &self,
        session: &Session,
    ) -> Result<BTreeMap<u32, FormerDefinition>, Failure> {
        let record = PublicationRecord::read(session, self).await?.unwrap_or_default();
        let former = |table: PublishedTable| {
            let until = table.redefined_at.filter(|_| !table.is_gone)?;
            let names = table.former_names;
            Some((table.oid, FormerDefinition { until, names }))
        };
        Ok(record.tables.into_iter().filter_map(former).collect())
    }

    /// The published tables that were changed otherwise than by added and dropped columns, and how.
    pub(crate) async fn redefined_tables(
        &self,
        session: &Session,
    ) -> Result<Vec<(TableName, String)>, Failure> {
        let (published, present) = self.recorded_and_present(session).await?;
        let widens = published.takes_widening();
        let redefined = published.tables.into_iter().filter_map(|mut record| {
            let how = match present.iter().find(|table| table.relation.oid == record.oid) {
                Some(table) => record
                    .redefined
                    .take()
                    .or_else(|| compare(&mut record, table, widens))?,
                None => "was dropped".to_owned(),
            };
            Some((record.name, how))
        });
        Ok(redefined.collect())
    }

    /// The published tables whose columns are not those of the start, whether a watch has recorded that yet or not.
    pub(crate) async fn altered_tables(&self, session: &Session) -> Result<Vec<AlteredTable>, Failure> {
        let (published, present) = self.recorded_and_present(session).await?;
        let widens = published.takes_widening();
        let altered = published.tables.into_iter().filter_map(|mut record| {
            let table = present.iter().find(|table| table.relation.oid == record.oid)?;
            let is_followed = record.redefined.is_none() && compare(&mut record, table, widens).is_none();
            let added = table
                .columns
                .iter()
                .filter(|column| record.added_columns.contains(&column.number));
            let dropped = record
                .columns
                .iter()
                .filter(|(number, _)| record.dropped_columns.contains(number));
            let id = |number: i16| u64::from(record.oid) << 16 | u64::from(number.unsigned_abs());
            let widened = table
                .columns
                .iter()
                .filter(|column| record.widened_columns.contains(&column.number));
            let version = |column: &Attribute| {
                let text = format!(
                    "{} {:?} {:?}",
                    id(column.number),
                    published::column(column),
                    record.redefined_at
                );
                1 << 60
                    | u64::from(oms_plan::server_id(&text)) << 16
                    | u64::from(column.number.unsigned_abs())
            };
            let altered = AlteredTable {
                widened: widened
                    .map(|column| (column.name.clone(), version(column)))
                    .collect(),
                name: record.name.clone(),
                added: added.cloned().collect(),
                dropped: dropped
                    .map(|(number, (name, ..))| (name.clone(), id(*number)))
                    .collect(),
            };
            (is_followed && altered.added.len() + altered.dropped.len() + altered.widened.len() > 0)
                .then_some(altered)
        });
        Ok(altered.collect())
    }
}

/// Records added and dropped columns, with `widens` also widened ones, and says what else has changed.
pub(super) fn compare(record: &mut PublishedTable, table: &Table, widens: bool) -> Option<String> {
    if *table.name() != record.name {
        return Some(format!("was renamed to {}", table.name()));
    }
    if published::key(table) != record.key && !record.key.is_empty() {
        return Some("has another key".to_owned());
    }
    for column in &table.columns {
        let (now, name) = (published::column(column), &column.name);
        match record.columns.get(&column.number) {
            Some(before) if *before == now => {}
            Some((before, ..)) if before != name => {
                return Some(format!("has its column `{before}` renamed to `{name}`"));
            }
            Some((_, oid, modifier))
                if widens
                    && types::widens((*oid, *modifier), (now.1, now.2))
                    && !record.was_rewritten(table) =>
            {
                record.columns.insert(column.number, now);
                record.widened_columns.insert(column.number);
            }
            Some(_) => return Some(format!("has its column `{name}` changed to {}", column.declared)),
            None if record.columns.values().any(|(before, ..)| before == name) => {
                return Some(format!("has its column `{name}` dropped and added again"));
            }
            None if column.generated.is_none() && column.in_older_rows().is_none() => {
                return Some(format!(
                    "has the new column `{name}` with a default whose values were not logged"
                ));
            }
            None => {
                record.columns.insert(column.number, now);
                record.added_columns.insert(column.number);
            }
        }
    }
    let dropped = record
        .columns
        .keys()
        .filter(|number| table.column_index(**number).is_none());
    record.dropped_columns = dropped.copied().collect();
    None
}
