//! Builds a project's full import component.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use oms_connector::SourceOptions;
use oms_copy::{DirectLoadPolicy, ExistingPolicy, ImportConfig, ImportShardSettings, ImportTuning};
use oms_core::{ClaimToken, ComponentKind, Epoch, Failure, Position, Source, TableName, TableNameMapping};
use oms_meta::copied_addition;
use oms_plan::{
    Operation, captured_tables, facts, mappings, options::full, position, steps_include, table_name,
    transformed, transforms,
};
use oms_proto::{
    meta::{ProjectRecord, QualifiedName},
    v1::StepKind,
};

use super::{AssignedComponent, shared_log};
use crate::{
    Behavior, LiveOption,
    components::full_import::{
        FullImport, FullImportSettings,
        handover::ImportHandover,
        recopy::Recopy,
        shard::{ImportShardService, ShardAccess},
    },
    destination::DestinationGuard,
    prechecks::cascades::cascade_scope,
    shards::ShardService,
    table_sync::{edited_objects, import_log::ImportLogSettings, stopped_sync::StoppedSync},
};

impl AssignedComponent<'_> {
    /// The workers and limits of copies, as the spec has them at any time. While added tables are copied, that is their
    /// sub-project's.
    pub(super) fn import_tuning(&self) -> LiveOption<ImportTuning> {
        let (metadata, id, first) = (
            self.metadata(),
            self.id.project().clone(),
            ImportTuning::from_spec(&self.spec),
        );
        LiveOption::new(move || {
            let state = metadata.state().ok();
            let record = state.as_ref().and_then(|s| s.project(id.as_str()));
            let addition = record.and_then(copied_addition);
            let sub = addition.and_then(|change| state.as_ref()?.project(&change.sub_project));
            let spec = sub.or(record).and_then(|r| r.public.as_ref()?.spec.as_ref());
            spec.map_or(first, ImportTuning::from_spec)
        })
    }

    pub(super) fn is_same_product(&self) -> bool {
        self.source.capabilities().product == self.destination.capabilities().product
    }

    /// `None` without capture.
    fn import_log(&self, start: Option<Position>) -> Option<ImportLogSettings> {
        let connection = self.source.record.connection.as_ref();
        start.map(|start| ImportLogSettings {
            metadata: self.metadata(),
            log_registry: self.factory.log_registry.clone(),
            log_project: shared_log::read_by(self.project).unwrap_or_else(|| self.id.project().clone()),
            is_same_product: self.is_same_product(),
            may_lag: connection.is_none_or(|c| !c.standby_host.is_empty()),
            start,
        })
    }

    /// `None` unless incremental synchronization may empty and copy the import's tables.
    fn import_handover(&self) -> Result<Option<ImportHandover>, Failure> {
        let (project, spec) = (self.project, &self.spec);
        let is_possible = self.obstacle(Operation::CopyTable).is_none()
            && project.public.as_ref().is_some_and(|p| p.parent.is_empty())
            && !project.existing_rows_accepted
            && ImportConfig::from_spec(spec).existing != ExistingPolicy::Ignore;
        if !is_possible {
            return Ok(None);
        }
        let present = self.source.capabilities().as_of_reads.then(|| {
            self.source.as_source()?.source(SourceOptions {
                tables: captured_tables(project),
                ..self.source_options(&self.id.to_string())
            })
        });
        let mut rebuildable = BTreeSet::new();
        if self.obstacle(Operation::AutomaticRebuild).is_none() {
            let (filtered, edited) = (transforms(spec, &project.selection), edited_objects(project));
            rebuildable.extend(mappings(project).into_iter().map(|table| table.source));
            rebuildable.retain(|name| !filtered.contains_key(name) && !edited.contains(name));
            // Incremental synchronization judges their statements before it copies them.
            rebuildable.extend(self.resendable_tables());
        }
        Ok(Some(ImportHandover {
            metadata: self.metadata(),
            present: present.transpose()?,
            catalog: self.source.as_source()?.column_changes(project),
            rebuildable,
        }))
    }

    /// Rows are read as of the start of capture, where the source has them: then no change is in both.
    fn import_position(&self) -> Result<Option<Position>, Failure> {
        let store = facts(self.project, ComponentKind::Store).unwrap_or_default();
        position(Some(&store.store_start))
    }

    fn import_source(&self) -> Result<Arc<dyn Source>, Failure> {
        self.source.as_source()?.source(SourceOptions {
            tables: captured_tables(self.project),
            as_of: self.import_position()?,
            standby: true,
            imports: true,
            lock_tables: full::resolved(&self.spec).lock_keyless_tables,
            ..self.source_options(&self.id.to_string())
        })
    }

    /// The coordinator and a shard are built at different times, and a failover may lie between them.
    fn import_fingerprint(&self) -> Result<String, Failure> {
        let servers = [&self.source, &self.destination].map(|side| {
            let connection = side.record.connection.as_ref();
            connection.map(|c| (c.host.clone(), c.port, c.standby_host.clone(), c.database.clone()))
        });
        let as_of = self.import_position()?.as_ref().map(Position::encode);
        Ok(format!(
            "{servers:?} {as_of:?} {:?}",
            ImportConfig::from_spec(&self.spec).existing
        ))
    }

    /// `None` if the source may choose the snapshot of the copy itself, which other nodes would not share.
    fn import_shard_access(&self) -> Result<Option<ShardAccess>, Failure> {
        let fingerprint = self.import_fingerprint()?;
        let is_shared = self.import_position()?.is_some() || !self.source.capabilities().as_of_reads;
        Ok(is_shared.then(|| ShardAccess {
            shards: self.node_shards(),
            fingerprint,
        }))
    }

    pub(super) fn import_shard(&self) -> Result<Arc<dyn ShardService>, Failure> {
        let (source, left_out) = transformed(self.import_source()?, self.project);
        let settings = ImportShardSettings {
            source,
            sink: self.sink()?,
            token: ClaimToken {
                component: self.id.clone(),
                epoch: Epoch(self.component.epoch),
            },
            config: ImportConfig::from_spec(&self.spec),
            fingerprint: self.import_fingerprint()?,
            left_out,
        };
        Ok(Arc::new(ImportShardService::new(
            settings,
            mappings(self.project),
        )))
    }

    pub(super) fn full_import(&self, guard: Arc<DestinationGuard>) -> Result<Arc<dyn Behavior>, Failure> {
        let (project, spec) = (self.project, &self.spec);
        let store = facts(project, ComponentKind::Store).unwrap_or_default();
        let applied = facts(project, ComponentKind::IncrSync)
            .unwrap_or_default()
            .applied;
        let settings = FullImportSettings {
            tables: match &project.recopy {
                Some(recopy) if recopy.partial => named(project, &recopy.emptied),
                _ => mappings(project),
            },
            config: ImportConfig {
                check_empty: !project.existing_rows_accepted,
                direct_load: DirectLoadPolicy::from_spec(spec),
                ..ImportConfig::from_spec(spec)
            },
            tuning: self.import_tuning(),
            log_position: steps_include(project, StepKind::IncrTransfer),
            replay_from: position(Some(&applied))?.or(position(Some(&store.store_start))?),
        };
        let source = self.import_source()?;
        let baseline = self.import_baseline(&source)?;
        let (source, left_out) = transformed(source, project);
        let sink = self.sink()?;
        let import = FullImport::new(source.clone(), sink.clone(), settings)
            .with_baseline(baseline)
            .with_resume(self.snapshot_resume()?)
            .with_shards(self.import_shard_access()?)
            .cascading(cascade_scope(spec, &project.selection))
            .with_change_log(self.import_log(position(Some(&store.store_start))?))
            .guarded(guard.clone())
            .handing_over(self.import_handover()?)
            .leaving_out(left_out);
        let Some(recopy) = &project.recopy else {
            return Ok(Arc::new(import));
        };
        let sync = StoppedSync {
            epoch: sync_epoch(project),
            restart: position(Some(&store.store_start))?.filter(|_| recopy.all),
        };
        Ok(Arc::new(Recopy {
            import,
            guard,
            metadata: self.metadata(),
            source,
            sink,
            emptied: match recopy.all {
                true => mappings(project),
                false => named(project, &recopy.emptied),
            },
            repaired: named(project, &recopy.repaired),
            with_own_rows: oms_plan::tables_with_own_rows(self.project),
            merged: oms_plan::merged(project),
            sync: steps_include(project, StepKind::IncrTransfer).then_some(sync),
            prepared: OnceLock::new(),
        }))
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

/// The project's tables of these names at the source.
fn named(project: &ProjectRecord, names: &[QualifiedName]) -> Vec<TableNameMapping> {
    let names: BTreeSet<TableName> = names.iter().map(table_name).collect();
    let mut tables = mappings(project);
    tables.retain(|mapping| names.contains(&mapping.source));
    tables
}
