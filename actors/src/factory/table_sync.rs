//! Builds the table states of a project's incremental synchronization.

use std::sync::Arc;

use oms_connector::SourceOptions;
use oms_core::{Failure, LoopFilter, LoopPrevention, Sink};
use oms_plan::{
    NewTables, TableOperation, captured_tables,
    options::{full, incremental},
    table_obstacle, transformed, transforms,
};

use super::Assignment;
use crate::{
    IncrSyncSettings,
    components::{CopySourceFactory, TableStates, TableSyncSettings, cascade_scope},
};

impl Assignment<'_> {
    /// `None` if the project cannot copy single tables.
    pub(super) fn table_states(
        &self,
        sink: Arc<dyn Sink>,
        sync: &IncrSyncSettings,
    ) -> Result<Option<Arc<TableStates>>, Failure> {
        let (project, spec, capabilities) = (self.project, &self.spec, self.source.capabilities());
        if table_obstacle(TableOperation::Copy, spec, capabilities).is_some() {
            return Ok(None);
        }
        let route = self.source.route_to(&self.destination)?;
        let destination = self.destination.as_destination()?;
        let rebuilder = destination.rebuilder(route);
        let is_sub_project = project.public.as_ref().is_some_and(|p| !p.parent.is_empty());
        let automatic_rebuild = match table_obstacle(TableOperation::AutomaticRebuild, spec, capabilities) {
            Some(obstacle) => Err(obstacle),
            None if rebuilder.is_none() => Err("tables of this destination cannot be replaced".to_owned()),
            None if is_sub_project => Err("it is being added to its project".to_owned()),
            None => Ok(incremental::max_rebuild_bytes(spec)),
        };
        let settings = TableSyncSettings {
            metadata: self.metadata(),
            project: self.id.project().clone(),
            log_registry: self.factory.log_registry.clone(),
            source: self.copy_source(),
            sink,
            rebuilder,
            import: full::config(spec),
            tuning: self.import_tuning(),
            apply: sync.config.clone(),
            cascades: cascade_scope(spec, &project.selection),
            always_safe: sync.always_safe.clone(),
            replays_onto_backup: incremental::replays_onto_backup(spec),
            // A sub-project takes no requests, so its tables could not come back.
            parks: spec.parks_tables() && !is_sub_project,
            skips_bad_values: (spec.skips_bad_values() && !is_sub_project).then(|| destination.dialect()),
            automatic_rebuild,
            filtered: transforms(spec, &project.selection).into_keys().collect(),
            new_tables: spec.replicates_ddl().then(|| NewTables::of(spec)).transpose()?,
        };
        Ok(Some(Arc::new(TableStates::new(settings))))
    }

    fn copy_source(&self) -> CopySourceFactory {
        let has_markers = self.source.capabilities().loop_prevention == LoopPrevention::LogMarker;
        let options = SourceOptions {
            tables: captured_tables(self.project),
            loop_filter: has_markers.then(|| LoopFilter::of(self.id.project())),
            standby: true,
            lock_tables: full::resolved(&self.spec).lock_keyless_tables,
            ..self.source_options(&format!("{}.tables", self.id))
        };
        let (source, project) = (self.source.clone(), self.project.clone());
        Box::new(move |as_of| {
            let options = SourceOptions {
                as_of: as_of.cloned(),
                ..options.clone()
            };
            Ok(transformed(source.as_source()?.source(options)?, &project).0)
        })
    }
}
