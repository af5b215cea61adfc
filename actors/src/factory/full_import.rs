//! Builds a project's full import component.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use oms_connector::SourceOptions;
use oms_copy::{DirectLoadPolicy, ExistingPolicy};
use oms_core::{ComponentKind, Epoch, Failure, TableName};
use oms_plan::{DestinationKind, Operation, captured_tables, mappings, options::full, transformed};
use oms_proto::meta::ProjectRecord;

use super::AssignedComponent;
use crate::{
    components::full_import::FullImport,
    destination::DestinationGuard,
    table_sync::{TableSyncSettings, copy::stopped_sync::StoppedSync, edited_objects},
};

impl AssignedComponent<'_> {
    /// The tables that are rebuilt without asking if a schema change stops their import.
    fn rebuildable_tables(&self, settings: &TableSyncSettings) -> BTreeSet<TableName> {
        let edited = edited_objects(self.project);
        let names = mappings(self.project).into_iter().map(|table| table.source);
        names
            .filter(|name| {
                settings.automatic_rebuild.is_ok()
                    && settings.customization(self.project, &edited, name).is_none()
            })
            .collect()
    }

    pub(super) fn full_import(&self, guard: Arc<DestinationGuard>) -> Result<FullImport, Failure> {
        let (project, spec, start) = (self.project, &self.spec, &self.plan.positions.start);
        let mut settings = self.table_sync_settings()?;
        settings.import.check_empty = !project.existing_rows_accepted;
        settings.import.direct_load = DirectLoadPolicy::from_spec(spec);
        settings.import.rebuildable = self.rebuildable_tables(&settings);
        // Rows are read as of the start of capture, where the source has them: then no change is in both.
        let server = self.source.as_source()?.source(SourceOptions {
            tables: captured_tables(project),
            as_of: start.clone(),
            standby: true,
            imports: true,
            lock_tables: full::resolved(spec).lock_keyless_tables,
            ..self.source_options(&self.id.to_string())
        })?;
        let (source, left_out) = transformed(server.clone(), project);
        let is_empty = settings.import.check_empty && settings.import.existing == ExistingPolicy::Stop;
        Ok(FullImport {
            settings: Arc::new(settings),
            source,
            left_out,
            guard,
            baseline: self.import_baseline(&server)?,
            topics: self
                .topic_sink()?
                .filter(|_| self.plan.synchronizes && self.plan.destination == DestinationKind::Kafka),
            sync: self.plan.synchronizes.then(|| StoppedSync {
                epoch: sync_epoch(project),
                recopies_all: true,
                restart: start
                    .clone()
                    .filter(|_| project.recopy.as_ref().is_some_and(|recopy| recopy.all)),
            }),
            outlasts_snapshot: self.source.capabilities().as_of_reads
                && is_empty
                && self.obstacle(Operation::CopyTable).is_none(),
            prepared: OnceLock::new(),
        })
    }
}

/// The epoch of the project's incremental synchronization, if it was ever assigned.
pub(super) fn sync_epoch(project: &ProjectRecord) -> Option<Epoch> {
    let sync = project
        .components
        .iter()
        .find(|c| c.kind == ComponentKind::IncrSync.as_str());
    sync.map(|component| Epoch(component.epoch))
}
