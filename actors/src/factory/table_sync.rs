//! Builds the settings with which full import and incremental synchronization copy tables.

use std::{collections::BTreeSet, sync::Arc};

use oms_apply::{FailureMemory, SyncConfig};
use oms_connector::SourceOptions;
use oms_copy::{ImportConfig, ImportTuning};
use oms_core::{ComponentKind, Failure, LoopFilter, LoopPrevention, Sink, TableName};
use oms_meta::copied_addition;
use oms_plan::{
    NewTables, ProjectRole, RemovalMessages, RouteRefusal, captured_tables, filtered_by, message_options,
    options::{conflicts::conflict_rules, full, incremental},
    table_transforms, transforms,
};
use oms_proto::v1::ProjectSpec;
use oms_verify::VerifyOptions;

use super::AssignedComponent;
use crate::{
    LiveOption, SafeModeTables,
    prechecks::cascades::cascade_scope,
    table_sync::{CopySourceFactory, TableSyncSettings, copy_component},
};

impl AssignedComponent<'_> {
    /// An option as the spec has it at any time. While added tables are copied, that is their sub-project's spec.
    fn live_option<T: Copy + Send + Sync + 'static>(&self, read: fn(&ProjectSpec) -> T) -> LiveOption<T> {
        let (metadata, id, first) = (self.metadata(), self.id.project().clone(), read(&self.spec));
        LiveOption::new(move || {
            let state = metadata.state().ok();
            let record = state.as_ref().and_then(|s| s.project(id.as_str()));
            let addition = record.and_then(copied_addition);
            let sub = addition.and_then(|change| state.as_ref()?.project(&change.sub_project));
            let spec = sub.or(record).and_then(|r| r.public.as_ref()?.spec.as_ref());
            spec.map_or(first, read)
        })
    }

    fn safe_mode_tables(&self) -> SafeModeTables {
        let (project, spec, source) = (self.project, &self.spec, self.source.capabilities());
        let filters_new_tables = spec.replicates_ddl() && spec.incremental.is_some_and(|i| i.dml.is_some());
        if source.range_changes || source.upserts || filters_new_tables {
            SafeModeTables::All
        } else {
            let filtered = transforms(spec, &project.selection).into_iter();
            let filtered = filtered.filter(|(_, choice)| !choice.changes.is_all());
            SafeModeTables::Listed(filtered.map(|(name, _)| name).collect())
        }
    }

    pub(super) fn table_sync_settings(&self) -> Result<TableSyncSettings, Failure> {
        let (project, spec, source) = (self.project, &self.spec, &self.source);
        let catalog = source
            .as_source()?
            .column_changes(project)
            .filter(|_| source.capabilities().column_changes);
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
        let is_import = self.id.kind() == ComponentKind::FullImport;
        let claimant = if is_import {
            self.id.clone()
        } else {
            copy_component(self.id.project())?
        };
        let topics = self
            .topic_sink()?
            .filter(|_| !is_import)
            .map(|sink| sink.with_copies(self.id.clone(), claimant.clone()));
        let (sink, topics): (Arc<dyn Sink>, _) = match topics {
            Some((main, copies)) => (Arc::new(main), Some(Arc::new(copies))),
            None => (self.sink()?, None),
        };
        let copy_sink = topics.clone().map_or(sink.clone(), |topics| topics);
        let servers = [source, &self.destination].map(|side| {
            let connection = side.record.connection.as_ref();
            connection.map(|c| (&c.host, c.port, &c.standby_host, &c.database))
        });
        // Without a position such a source chooses the snapshot itself, which other nodes would not share.
        let is_shared = self.plan.positions.start.is_some() || !source.capabilities().as_of_reads;
        let apply = SyncConfig::from_spec(spec, source.capabilities());
        Ok(TableSyncSettings {
            plan: self.plan.clone(),
            claimant,
            shards: is_shared.then(|| self.node_shards()),
            servers: format!("{servers:?}"),
            may_lag: !is_import
                || source
                    .record
                    .connection
                    .as_ref()
                    .is_none_or(|c| !c.standby_host.is_empty()),
            read_limit: self.live_option(|spec| VerifyOptions::from_spec(spec, true).pacing),
            metadata: self.metadata(),
            project: self.id.project().clone(),
            log_registry: self.factory.log_registry.clone(),
            log_project: super::shared_log::read_by(project).unwrap_or_else(|| self.id.project().clone()),
            source: self.copy_source(),
            catalog,
            sink,
            copy_sink,
            topics,
            rebuilder,
            route: source.route_to(&self.destination).ok(),
            import: ImportConfig::from_spec(spec),
            resume: self.snapshot_resume()?,
            tuning: self.live_option(ImportTuning::from_spec),
            apply: match spec.publishes() {
                true => apply.for_messages(None),
                false => apply,
            },
            conflicts: spec.conflicts.as_ref().map(conflict_rules),
            merges: spec.merge_tables,
            cascades: cascade_scope(spec, &project.selection),
            is_same_product: source.capabilities().product == self.destination.capabilities().product,
            failure_memory: FailureMemory::default(),
            always_safe: self.safe_mode_tables(),
            replays_onto_backup: incremental::replays_onto_backup(spec),
            // A sub-project takes no requests, so its tables could not come back.
            parks: spec.parks_tables() && !is_sub_project,
            skips_bad_values: dialect.filter(|_| spec.skips_bad_values() && !is_sub_project),
            automatic_rebuild,
            filtered: transforms(spec, &project.selection).into_keys().collect(),
            resendable: self.resendable_tables(),
            removals: message_options(spec)
                .as_ref()
                .map(RemovalMessages::of)
                .unwrap_or_default(),
            new_tables: spec.replicates_ddl().then(|| NewTables::of(spec)).transpose()?,
        })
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
        let source = self.source.clone();
        let choice = table_transforms(&self.spec, &self.project.selection);

        Box::new(move |as_of| {
            let options = SourceOptions {
                as_of: as_of.cloned(),
                ..options.clone()
            };
            Ok(filtered_by(source.as_source()?.source(options)?, choice.clone()).0)
        })
    }
}
