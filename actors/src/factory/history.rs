//! Builds a project's schema history settings.

use std::{collections::BTreeMap, sync::Arc};

use oms_core::{Failure, Position, Source, TableName};
use oms_plan::{all_mappings, merged, position, table_name};
use oms_proto::{meta::ProjectRecord, v1::LostChanges};

use super::{AssignedComponent, incr_sync::shared_tables};
use crate::definitions::{BaselineReader, HistorySettings, HistorySource};

impl AssignedComponent<'_> {
    /// `server` is the source without filters and merged tables.
    pub(super) fn history(&self, server: &Arc<dyn Source>) -> Result<HistorySettings, Failure> {
        let project = self.project;

        let imported = imported_tables(project).into_iter().collect();
        Ok(HistorySettings {
            source: Arc::new(HistorySource::new(server.clone())),
            reader: self.baseline_reader(server)?,
            tables: all_mappings(project),
            joined: joined_tables(project)?,
            imported: self.plan.positions.imported.clone().map(|end| (imported, end)),
            sent_truncates: self.sent_truncates()?,
        })
    }

    /// See [`HistorySettings::sent_truncates`].
    fn sent_truncates(&self) -> Result<BTreeMap<TableName, Option<Position>>, Failure> {
        let (project, spec) = (self.project, &self.spec);
        let debezium = spec.kafka.as_ref().and_then(|kafka| kafka.debezium.as_ref());
        if !debezium.is_some_and(|options| options.send_truncates) {
            return Ok(BTreeMap::new());
        }

        let mut copied: BTreeMap<_, _> = self.plan.positions.snapshots.iter().cloned().collect();
        let shared = shared_tables(project, spec);
        let names = all_mappings(project).into_iter().map(|table| table.source);
        Ok(names
            .filter(|name| !shared.contains(name))
            .map(|name| {
                let snapshot = copied.remove(&name);
                (name, snapshot)
            })
            .collect())
    }

    /// The baseline that full import stores; `None` if nothing will use it.
    pub(super) fn import_baseline(
        &self,
        server: &Arc<dyn Source>,
    ) -> Result<Option<(BaselineReader, Vec<TableName>)>, Failure> {
        let is_used = self.plan.synchronizes && !self.plan.follows_ddl();
        Ok(self
            .baseline_reader(server)?
            .filter(|_| is_used)
            .map(|reader| (reader, imported_tables(self.project))))
    }

    /// Whether the captured log has the DDL that changes definitions.
    pub(super) fn captures_ddl(&self) -> bool {
        let source = self.source.capabilities();
        if self.spec.replicates_ddl() && source.ddl_replication {
            return true;
        }
        if !source.net_changes {
            return !(source.cells || source.logs_truncate);
        }

        // Otherwise capture ends at DDL. A project that reconciles goes on from there by itself, whereas a captured statement
        // would stop it until somebody confirms it.
        let reconciles = self
            .spec
            .incremental
            .is_some_and(|options| options.lost_changes() == LostChanges::Reconcile);
        source.prefers_transactions && !reconciles
    }

    /// `None` if the captured log has no DDL that changes definitions.
    fn baseline_reader(&self, server: &Arc<dyn Source>) -> Result<Option<BaselineReader>, Failure> {
        let schema = self.source.as_source()?.schema_reader(server.clone());
        Ok(self.captures_ddl().then(|| BaselineReader {
            server: server.clone(),
            schema,
        }))
    }
}

/// A table with all that are merged into it.
fn with_members(tables: &oms_transform::MergedTables, name: TableName) -> Vec<TableName> {
    tables
        .members(&name)
        .map_or_else(|| vec![name.clone()], <[_]>::to_vec)
}

/// The tables that the last full import read.
fn imported_tables(project: &ProjectRecord) -> Vec<TableName> {
    let mut all: Vec<TableName> = all_mappings(project)
        .into_iter()
        .map(|table| table.source)
        .collect();
    if let Some(recopy) = project.recopy.as_ref().filter(|recopy| recopy.partial) {
        let (merged, named) = (merged(project), recopy.emptied.iter().chain(&recopy.repaired));
        let named: Vec<TableName> = named
            .flat_map(|name| with_members(&merged, table_name(name)))
            .collect();
        all.retain(|name| named.contains(name));
    }
    all
}

/// The tables that were added or copied again, with the position at which they join.
pub(super) fn joined_tables(project: &ProjectRecord) -> Result<BTreeMap<TableName, Position>, Failure> {
    let (merged, mut all) = (merged(project), BTreeMap::new());
    for joined in &project.joined {
        let table = joined
            .table
            .as_ref()
            .map(table_name)
            .filter(|table| !merged.is_hidden(table));
        if let (Some(table), Some(at)) = (table, position(Some(&joined.position))?) {
            all.extend(
                with_members(&merged, table)
                    .into_iter()
                    .map(|name| (name, at.clone())),
            );
        }
    }
    Ok(all)
}
