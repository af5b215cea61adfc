//! Takes the tables whose copy a schema change has stopped out of the copy set. The main stream has not seen that change yet.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_connector::{CapturedTable, SchemaEffect};
use oms_core::{Failure, TableMap, TableName, TablePair, codes};
use oms_plan::{cascade_ties, qualified_name, tied_tables, with_descendants};
use oms_proto::meta::TableRequest;

use super::FullImport;
use crate::{
    definitions::{
        ddl_tables::{added_columns, affected_by},
        for_each_ddl,
    },
    load_pairs_each,
    table_sync::copy::fill::CopySetFill,
};

/// A change log that is full never reaches the present.
const LOG_SCAN_TIMEOUT: Duration = Duration::from_secs(300);

impl FullImport {
    /// Requests rebuilds of the `changed` tables and their descendants. Says whether there are any, and all may be rebuilt.
    async fn rebuild(
        &self,
        fill: &CopySetFill,
        pairs: &[TablePair],
        changed: BTreeSet<TableName>,
    ) -> Result<bool, Failure> {
        let tables = with_descendants(changed, &cascade_ties(pairs.iter().map(|pair| &*pair.source)));
        if tables.is_empty() || !tables.is_subset(&self.settings.import.rebuildable) {
            return Ok(false);
        }
        let request = TableRequest {
            rebuilt: tables.iter().map(qualified_name).collect(),
            ..TableRequest::default()
        };
        self.request(&fill.context, request).await.map(|()| true)
    }

    /// [`Self::rebuild`] for the tables that are gone, or have columns that the destination lacks.
    pub(super) async fn rebuild_unpaired(&self, fill: &CopySetFill) -> Result<bool, Failure> {
        if self.settings.import.rebuildable.is_empty() {
            return Ok(false);
        }
        let (mut pairs, mut failed) = (Vec::new(), BTreeSet::new());
        let mut changed = BTreeSet::new();
        for (table, pair) in
            load_pairs_each(&*self.source, &*self.settings.sink, &fill.targets(|_| true)).await?
        {
            match pair {
                Ok(pair) => pairs.push(pair),
                Err(failure)
                    if [codes::dst::COLUMN_MISSING, codes::src::TABLE_MISSING].contains(&failure.code()) =>
                {
                    changed.extend([table.source])
                }
                Err(_) => failed.extend([table.source]),
            }
        }
        changed.extend(self.redefined(fill, failed).await?);
        self.rebuild(fill, &pairs, changed).await
    }

    /// [`Self::rebuild`] for the tables that have changed, among the `stopped` ones and those tied to them.
    pub(super) async fn rebuild_redefined(
        &self,
        fill: &CopySetFill,
        pairs: &[TablePair],
        stopped: BTreeSet<TableName>,
    ) -> Result<bool, Failure> {
        let suspects = tied_tables(stopped, &cascade_ties(pairs.iter().map(|pair| &*pair.source)));
        self.rebuild(fill, pairs, self.redefined(fill, suspects).await?)
            .await
    }

    /// The tables that may be rebuilt and have changed since schema migration.
    async fn redefined(
        &self,
        fill: &CopySetFill,
        mut tables: BTreeSet<TableName>,
    ) -> Result<BTreeSet<TableName>, Failure> {
        let (settings, mut changed) = (&self.settings, BTreeSet::new());
        tables.retain(|name| settings.import.rebuildable.contains(name));
        let Some(start) = fill.copy_set.as_of.as_ref().filter(|_| !tables.is_empty()) else {
            return Ok(changed);
        };
        if let Some(catalog) = &settings.catalog {
            let captured = catalog.captured_tables().await?.into_iter();
            let has_changed = |t: &CapturedTable| {
                t.is_gone
                    || t.redefinition()
                        .or(t.last(SchemaEffect::Columns))
                        .or(t.last(SchemaEffect::Alteration))
                        .is_some()
            };
            changed.extend(captured.filter(has_changed).map(|table| table.name));
        } else {
            let source = (settings.source)(None)?;
            let now = source.current_position().await?;
            let log = settings.change_log(
                &fill.context,
                source,
                Arc::new(TableMap::default().following_definitions()),
            );
            let mut reindexed = BTreeSet::new();
            let scanning = for_each_ddl(&log, start, &now, |ddl| {
                let affected = affected_by(&ddl);
                match added_columns(&ddl).is_some_and(|added| added.is_empty()) {
                    true => reindexed.extend(affected.changed),
                    false => changed.extend(affected.changed.into_iter().chain(affected.dropped)),
                }
                Ok(())
            });
            tokio::time::timeout(LOG_SCAN_TIMEOUT, scanning)
                .await
                .unwrap_or(Ok(()))?;
            // A change of indexes or checks seldom stops a copy, so it counts only if no other explains the stop.
            if tables.is_disjoint(&changed) {
                changed = reindexed;
            }
        }
        // Capture begins after schema migration, and has missed what changed in between.
        if let Some(route) = settings.route.as_ref().filter(|_| tables.is_disjoint(&changed)) {
            let found = settings
                .with_project(|project| route.schema_check(project))?
                .compare()
                .await?;
            changed.extend(found.differing.into_keys().chain(found.lacking_partitions));
        }
        Ok(&tables & &changed)
    }
}
