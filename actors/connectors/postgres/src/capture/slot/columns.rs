//! Compares a table's columns with those recorded in the publication's comment.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use oms_connector::{CapturedTable, SchemaChange, SchemaEffect};
use oms_core::{Failure, LsnPosition, TableName, codes};
use oms_schema::{ColumnHistory, DefaultValue};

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

/// The changes of columns that need no new copy. Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Followed {
    /// Added and dropped columns.
    Columns,
    Widening,
    /// Other names, types and keys.
    InPlace,
}

/// A table's definition before its last redefinition, as far as it is known.
pub(crate) struct FormerDefinition {
    /// Changes before this LSN may be of it.
    pub(crate) until: u64,
    /// Names that columns had, by `attnum`.
    pub(crate) names: BTreeSet<(i16, String)>,
    /// The columns that were added without a rewrite. Older rows have NULL unless the catalog has their value.
    pub(crate) added: BTreeSet<i16>,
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
            let is_current = match &record.compared {
                Some(compared) => {
                    compared.lsn > asked.lsn || compared.fingerprint == fingerprint(session, &record).await?
                }
                None => {
                    let (_, present) = self.recorded_and_present(session).await?;
                    present.iter().all(|table| {
                        record.tables.iter().all(|known| {
                            known.oid != table.relation.oid
                                || known.storage_change(table).is_none()
                                    && !(record.is_for_messages && known.lacks_columns_of(table))
                        })
                    })
                }
            };
            if is_current {
                let tables = record.tables.into_iter().map(|table| {
                    let how = if table.how.is_empty() {
                        "is new"
                    } else {
                        &table.how
                    };
                    let adjusted = "has other defaults, indexes or constraints";
                    let (unexplained_at, unexplained) = table.unexplained.unzip();
                    let renamed = change(
                        &table.name,
                        table.renamed_at,
                        SchemaEffect::Alteration,
                        "has a renamed column",
                    );
                    let changes = [
                        (table.redefined_at, redefinition(table.is_gone), how),
                        (table.replaced_at, SchemaEffect::Rows, how),
                        (
                            unexplained_at,
                            SchemaEffect::Values,
                            unexplained.as_deref().unwrap_or_default(),
                        ),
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
                    let backfills = [
                        (table.backfilled, SchemaEffect::Columns),
                        (table.rewritten_with, SchemaEffect::Values),
                    ];
                    let backfills = backfills.into_iter().filter_map(|(found, effect)| {
                        let (lsn, how) = found?;
                        Some(SchemaChange {
                            backfills: true,
                            ..change(&table.name, Some(lsn), effect, &how)?
                        })
                    });
                    CapturedTable {
                        changes: renamed
                            .map(|change| SchemaChange {
                                may_rename: true,
                                ..change
                            })
                            .into_iter()
                            .chain(backfills)
                            .chain(changes)
                            .collect(),
                        name: table.name,
                        is_view: false,
                        is_gone: table.is_gone,
                        renamed_to: table.renamed_to,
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
                        renamed_to: None,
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

    /// The former definitions of the tables that were redefined under `incremental.ddl: follow`, by OID.
    pub(crate) async fn former_definitions(
        &self,
        session: &Session,
    ) -> Result<BTreeMap<u32, FormerDefinition>, Failure> {
        let record = PublicationRecord::read(session, self).await?.unwrap_or_default();
        let former = |table: PublishedTable| {
            let rewritten_at = table.rewritten_with.map(|(at, _)| at);
            let until = table
                .redefined_at
                .max(rewritten_at)
                .filter(|_| record.is_for_messages);
            (
                table.oid,
                FormerDefinition {
                    until: until.unwrap_or_default(),
                    names: table.former_names,
                    added: table.added_columns,
                },
            )
        };
        Ok(record
            .tables
            .into_iter()
            .filter(|table| !table.is_gone)
            .map(former)
            .collect())
    }

    /// The published tables that were changed otherwise than by added and dropped columns, and how.
    pub(crate) async fn redefined_tables(
        &self,
        session: &Session,
    ) -> Result<Vec<(TableName, String)>, Failure> {
        let (published, present) = self.recorded_and_present(session).await?;
        let followed = published.followed();
        let redefined = published.tables.into_iter().filter_map(|mut record| {
            let how = match present.iter().find(|table| table.relation.oid == record.oid) {
                Some(table) => record
                    .redefined
                    .take()
                    .or_else(|| compare(&mut record, table, followed, 0))?,
                None => "was dropped".to_owned(),
            };
            Some((record.name, how))
        });
        Ok(redefined.collect())
    }

    /// As [`oms_connector::ColumnChanges::column_histories`], whether a watch has recorded the changes yet or not.
    pub(crate) async fn column_histories(
        &self,
        session: &Session,
    ) -> Result<BTreeMap<TableName, ColumnHistory>, Failure> {
        let (published, present) = self.recorded_and_present(session).await?;
        let followed = published.followed();
        let histories = published.tables.into_iter().filter_map(|mut record| {
            let table = present.iter().find(|table| table.relation.oid == record.oid)?;
            if record.redefined.is_some() || compare(&mut record, table, followed, 0).is_some() {
                return None;
            }
            let name = |number: &i16| Some(record.columns.get(number)?.0.clone());
            let value = |column: &Attribute| {
                if column.missing.is_none() {
                    Some(DefaultValue::Null)
                } else {
                    crate::schema::in_older_rows(column)
                }
            };
            let history = ColumnHistory {
                added: table
                    .columns
                    .iter()
                    .filter(|c| record.added_columns.contains(&c.number))
                    .map(|c| (c.name.clone(), value(c)))
                    .collect(),
                dropped: record
                    .dropped_columns
                    .iter()
                    .filter_map(|n| {
                        Some((
                            name(n)?,
                            u64::from(record.oid) << 16 | u64::from(n.unsigned_abs()),
                        ))
                    })
                    .collect(),
                renamed: record
                    .former_names
                    .iter()
                    .filter(|_| record.renamed_at.is_some())
                    .filter_map(|(n, former)| Some((former.clone(), name(n)?)))
                    .collect(),
                retyped: record.widened_columns.iter().filter_map(name).collect(),
            };
            Some((record.name, history))
        });
        Ok(histories.collect())
    }
}

/// Why a database cannot give its rows the values that they have in a new column at the source.
fn unlogged_values(column: &Attribute, followed: Followed, is_rewritten: bool) -> Option<&'static str> {
    if column.generated.is_some() || column.missing.is_some() {
        return None;
    }
    let in_place = followed == Followed::InPlace;

    match column.in_older_rows() {
        None if is_rewritten || !in_place => Some("with a default whose values were not logged"),
        Some(_) if is_rewritten && (in_place || column.not_null) => Some(
            "and was rewritten or truncated at the same time, so rows may have values that were not logged",
        ),
        _ => None,
    }
}

/// Records the changes that are `followed`, as of an LSN, and describes any other.
pub(super) fn compare(
    record: &mut PublishedTable,
    table: &Table,
    followed: Followed,
    at: u64,
) -> Option<String> {
    let (in_place, is_rewritten, known) = (
        followed == Followed::InPlace,
        record.was_rewritten(table),
        (record.columns.clone(), record.dropped_columns.len()),
    );
    let mut unexplained = record.storage_change(table);
    if *table.name() != record.name {
        return Some(format!("was renamed to {}", table.name()));
    }
    if published::key(table) != record.key && (in_place || !record.key.is_empty()) {
        unexplained = Some("has another key".to_owned());
        if !in_place {
            return unexplained;
        }
        record.key = published::key(table);
    }
    let labels = published::labels(table);
    for column in &table.columns {
        let (now, name, number) = (published::column(column), &column.name, column.number);
        let namesake = known
            .0
            .iter()
            .find(|(other, (former, ..))| **other != number && former == name)
            .map(|(other, _)| *other);
        // Changes in the log name their columns, so a name must mean one column.
        let was_renamed = record
            .former_names
            .iter()
            .any(|(other, former)| *other != number && former == name);
        match known.0.get(&number) {
            Some(before) if *before == now => {}
            Some((former, oid, modifier)) => {
                if former != name {
                    if !in_place || namesake.is_some() || was_renamed {
                        return Some(format!("has its column `{former}` renamed to `{name}`"));
                    }
                    record.former_names.insert((number, former.clone()));
                    record.former_names.remove(&(number, name.clone()));
                    record.renamed_at = Some(at);
                }
                if (*oid, *modifier) != (now.1, now.2) {
                    if followed == Followed::Columns
                        || is_rewritten
                        || !types::widens((*oid, *modifier), (now.1, now.2))
                    {
                        unexplained = Some(format!("has its column `{name}` changed to {}", column.declared));
                        if !in_place {
                            return unexplained;
                        }
                    }
                    record.widened_columns.insert(number);
                }
            }
            None => {
                // Only a rewrite gives older rows values that the catalog does not have.
                let is_unlogged = column.missing.is_none() && is_rewritten;
                if followed == Followed::Widening {
                    if is_unlogged {
                        let how = format!(
                            "has the new column `{name}`, and its rows may have values that were not logged"
                        );
                        record.rewritten_with = Some((at, how));
                        unexplained = None;
                    } else if column.missing.is_some() || column.generated.is_some() {
                        let how = format!("has the new column `{name}`, whose value no earlier message has");
                        record.backfilled = Some((at, how));
                    }
                } else if let Some(cause) = unlogged_values(column, followed, is_rewritten) {
                    return Some(format!("has the new column `{name}` {cause}"));
                }
                if namesake.is_some() || in_place && was_renamed {
                    unexplained = Some(format!("has its column `{name}` dropped and added again"));
                    if !in_place || was_renamed {
                        return unexplained;
                    }
                    record.columns.retain(|other, _| Some(*other) != namesake);
                }
                record.added_columns.insert(number);
            }
        }
        record.columns.insert(number, now);
        let mut present = labels.get(&number).into_iter().flatten();
        if !record
            .labels
            .get(&number)
            .into_iter()
            .flatten()
            .all(|label| present.any(|other| other == label))
        {
            return Some(format!(
                "has other enum labels or attributes in the type of its column `{name}`"
            ));
        }
    }
    record.dropped_columns = record
        .columns
        .keys()
        .filter(|number| table.column_index(**number).is_none())
        .copied()
        .collect();
    record.user_types = published::user_types(table);
    if known.0 != record.columns || known.1 != record.dropped_columns.len() {
        record.columns_changed_at = Some(at);
    }
    (record.labels, record.unexplained) = (
        labels,
        unexplained.map(|how| (at, how)).or(record.unexplained.take()),
    );
    None
}
