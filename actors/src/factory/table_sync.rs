//! Builds the table states of a project's incremental synchronization.

use std::{collections::BTreeSet, sync::Arc};

use oms_apply::FailureMemory;
use oms_connector::{ColumnChanges, SourceOptions};
use oms_copy::ImportConfig;
use oms_core::{Failure, LoopFilter, LoopPrevention, Sink, TableName};
use oms_plan::{
    MessageOrigin, NewTables, Operation, ProjectRole, RemovalMessages, RouteRefusal, captured_tables,
    filtered, message_options, message_settings,
    options::{full, incremental},
    transforms,
};

use super::AssignedComponent;
use crate::{
    components::incr_sync::IncrSyncSettings,
    prechecks::cascades::cascade_scope,
    table_sync::{CopySourceFactory, TableStates, TableSyncSettings, copy_component},
};

impl AssignedComponent<'_> {
    /// `None` if the project cannot copy single tables.
    pub(super) fn table_states(
        &self,
        [sink, copy_sink]: [Arc<dyn Sink>; 2],
        catalog: Option<Arc<dyn ColumnChanges>>,
        sync: &IncrSyncSettings,
    ) -> Result<Option<Arc<TableStates>>, Failure> {
        let (project, spec) = (self.project, &self.spec);
        // A copy would lose the rows that only the destination has.
        if self.plan.role == ProjectRole::Link {
            return Ok(None);
        }
        // Any project of such a source can be set to reconcile, which says that the destination has no rows of its own.
        if self.obstacle(Operation::CopyTable).is_some() && self.reconciles().is_none() {
            return Ok(None);
        }
        let (rebuilder, dialect) = match spec.publishes() {
            true => (None, None),
            false => {
                let destination = self.destination.as_destination()?;
                let route = self.source.route_to(&self.destination)?;
                (destination.rebuilder(route), Some(destination.dialect()))
            }
        };
        let is_sub_project = self.plan.role == ProjectRole::Addition;
        let automatic_rebuild = match self.plan.automatic_rebuild.clone() {
            Ok(_) if rebuilder.is_none() && !spec.publishes() => Err(RouteRefusal::NoShadowTables),
            planned => planned,
        };
        let messages = message_options(spec).map(|o| message_settings(&o, &MessageOrigin::default()));
        let copies = copy_component(self.id.project())?;
        let topics = self
            .topic_sink()?
            .map(|sink| sink.with_copies(self.id.clone(), copies).1);
        let settings = TableSyncSettings {
            metadata: self.metadata(),
            project: self.id.project().clone(),
            log_registry: self.factory.log_registry.clone(),
            log_project: sync.log_project.as_ref().unwrap_or(self.id.project()).clone(),
            source: self.copy_source(),
            catalog,
            sink,
            copy_sink,
            topics: topics.map(|sink| (sink, self.factory.logs_dir.clone())),
            rebuilder,
            import: ImportConfig::from_spec(spec),
            resume: self.snapshot_resume()?,
            tuning: self.import_tuning(),
            apply: match spec.publishes() {
                true => sync.config.clone().for_messages(None),
                false => sync.config.clone(),
            },
            merges: spec.merge_tables,
            cascades: cascade_scope(spec, &project.selection),
            is_same_product: self.is_same_product(),
            failure_memory: FailureMemory::default(),
            always_safe: sync.always_safe.clone(),
            replays_onto_backup: incremental::replays_onto_backup(spec),
            // A sub-project takes no requests, so its tables could not come back.
            parks: spec.parks_tables() && !is_sub_project,
            skips_bad_values: dialect.filter(|_| spec.skips_bad_values() && !is_sub_project),
            automatic_rebuild,
            filtered: transforms(spec, &project.selection).into_keys().collect(),
            resendable: self.resendable_tables(),
            format_without_truncate: messages.filter(|m| !m.can_truncate()).map(|m| m.format.name()),
            removals: message_options(spec)
                .as_ref()
                .map(RemovalMessages::of)
                .unwrap_or_default(),
            new_tables: spec.replicates_ddl().then(|| NewTables::of(spec)).transpose()?,
        };
        Ok(Some(Arc::new(TableStates::new(settings))))
    }

    /// The filtered tables that may be sent to a queue again: the source's log shows every rename, and no DML filter keeps rows
    /// at consumers.
    pub(super) fn resendable_tables(&self) -> BTreeSet<TableName> {
        if !self.spec.publishes() || self.source.capabilities().column_changes {
            return BTreeSet::new();
        }
        let filtered = transforms(&self.spec, &self.project.selection).into_iter();
        filtered
            .filter(|(_, transform)| transform.changes.is_all())
            .map(|(name, _)| name)
            .collect()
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
            Ok(filtered(source.as_source()?.source(options)?, &project).0)
        })
    }
}
