//! Leaves tables that full import cannot finish to incremental synchronization: those whose definition has changed since schema
//! migration, and all that remain when the source no longer serves the snapshot that the import reads.

use std::{collections::BTreeSet, sync::Arc};

use oms_connector::{ColumnChanges, SchemaEffect};
use oms_copy::ImportReport;
use oms_core::{Claim, ColumnType, Failure, Sink, Source, TableName, TableNameMapping, TablePair, codes};
use oms_meta::MetaCommand;
use oms_plan::qualified_name;
use oms_proto::meta::{RequestTableCopy, TableRequest};

use crate::{Context, Metadata, pairs::load_pairs_each, plural::counted};

/// Decides which tables a full import may leave to incremental synchronization.
pub(crate) struct ImportHandover {
    pub(crate) metadata: Metadata,
    /// The source as it is now, if the import reads an earlier snapshot.
    pub(crate) present: Option<Arc<dyn Source>>,
    /// `None` unless the source logs no DDL.
    pub(crate) catalog: Option<Arc<dyn ColumnChanges>>,
    /// The tables that may be rebuilt without asking.
    pub(crate) rebuildable: BTreeSet<TableName>,
}

/// Whether a column of the source may be longer, or have more members, than schema migration would have left it at the destination.
fn has_outgrown(pair: &TablePair) -> bool {
    use ColumnType as T;
    pair.source.columns.iter().any(|column| {
        let there = pair
            .destination
            .column_index(&column.name)
            .and_then(|at| pair.destination.columns.get(at));
        there.is_some_and(|there| match (&column.ty, &there.ty) {
            (T::VarChar { length, .. }, T::VarChar { length: room, .. }) => length > room,
            (T::Integer { bytes, .. }, T::Integer { bytes: room, .. }) => bytes > room,
            (T::Enum { members, .. }, T::Enum { members: room, .. }) => members.len() > room.len(),
            // The labels of PostgreSQL's enums are not in their type.
            (T::VarChar { .. }, T::Enum { .. }) => true,
            _ => false,
        })
    })
}

impl ImportHandover {
    /// Whether this failure says that the source no longer serves the import's snapshot, and the import may end all the same.
    pub(crate) fn has_expired(&self, failure: &Failure) -> bool {
        let is_followed = failure.code() == codes::src::REDEFINED && !self.rebuildable.is_empty();
        self.present.is_some() && (failure.code() == codes::src::LOG_PURGED || is_followed)
    }

    /// Pairs the tables, except those that have changed and the children of their cascades, which are added to `changed`.
    pub(crate) async fn pairs(
        &self,
        (source, sink): (&dyn Source, &dyn Sink),
        tables: &[TableNameMapping],
        changed: &mut BTreeSet<TableName>,
    ) -> Result<Vec<TablePair>, Failure> {
        let (mut pairs, mut cause) = (Vec::new(), None);
        for (table, pair) in load_pairs_each(source, sink, tables).await? {
            match pair {
                Ok(pair) => pairs.push(pair),
                Err(failure)
                    if [codes::dst::COLUMN_MISSING, codes::src::TABLE_MISSING].contains(&failure.code()) =>
                {
                    changed.insert(table.source);
                    cause.get_or_insert(failure);
                }
                Err(failure) => return Err(failure),
            }
        }
        while let Some(child) = pairs
            .iter()
            .position(|p| p.source.cascades.iter().any(|key| changed.contains(&key.parent)))
        {
            changed.insert(pairs.remove(child).source.name.clone());
        }
        cause
            .filter(|_| !changed.is_subset(&self.rebuildable))
            .map_or(Ok(pairs), Err)
    }

    /// Takes the failures out of the report that a copy will overcome. Adds the tables that have changed meanwhile to `changed`.
    pub(crate) async fn drop_recoverable_failures(
        &self,
        source: &dyn Source,
        (pairs, report): (&[TablePair], &mut ImportReport),
        changed: &mut BTreeSet<TableName>,
    ) -> Result<(), Failure> {
        report.tables.retain(|table| {
            !table
                .failure
                .as_ref()
                .is_some_and(|failure| self.has_expired(failure))
        });
        for table in report
            .tables
            .iter()
            .filter(|t| t.failure.is_some() && self.rebuildable.contains(&t.table))
        {
            let read = pairs.iter().find(|pair| pair.source.name == table.table);
            let has_changed = match source.load_tables(std::slice::from_ref(&table.table)).await {
                Ok(now) => now
                    .first()
                    .zip(read)
                    .is_some_and(|(now, read)| now.columns != read.source.columns),
                Err(failure) if failure.is_transient() => return Err(failure),
                Err(failure) => failure.code() == codes::src::TABLE_MISSING,
            };
            let is_bad_value = table
                .failure
                .as_ref()
                .is_some_and(|f| f.code() == codes::dst::VALUE_NOT_REPRESENTABLE);
            let has_changed = has_changed
                || is_bad_value && (read.is_some_and(has_outgrown) || self.was_altered(&table.table).await?);
            changed.extend(has_changed.then(|| table.table.clone()));
        }
        report.tables.retain(|table| !changed.contains(&table.table));
        Ok(())
    }

    /// Whether the Store has seen a change of the table in the catalog.
    async fn was_altered(&self, name: &TableName) -> Result<bool, Failure> {
        let Some(catalog) = &self.catalog else {
            return Ok(false);
        };
        let tables = catalog.captured_tables().await?;
        Ok(tables
            .iter()
            .any(|t| t.name == *name && t.redefinition().or(t.last(SchemaEffect::Columns)).is_some()))
    }

    /// Requests rebuilds of the `changed` tables, and copies of the other `unfinished` ones. Only those with a chunk checkpoint are
    /// emptied for that: other rows are not the import's.
    pub(crate) async fn request(
        &self,
        (context, claim): (&Context, &dyn Claim),
        unfinished: &BTreeSet<TableName>,
        changed: &BTreeSet<TableName>,
    ) -> Result<(), Failure> {
        let mut request = TableRequest {
            rebuilt: changed.iter().map(qualified_name).collect(),
            ..TableRequest::default()
        };
        for table in unfinished.difference(changed) {
            match claim.receipts(table, 0, 1).await?.is_empty() {
                true => request.added.push(qualified_name(table)),
                false => request.emptied.push(qualified_name(table)),
            }
        }
        let command = RequestTableCopy {
            project: context.id.project().to_string(),
            request: Some(request),
            import_epoch: context.epoch.0,
        };
        self.metadata
            .propose(MetaCommand::RequestTableCopy(command))
            .await?;
        context.log.warn(format!(
            "incremental synchronization copies {} whose definition has changed, or whose rows the source no longer shows as at the start",
            counted(unfinished.union(changed).count(), "table")
        ));
        Ok(())
    }
}
