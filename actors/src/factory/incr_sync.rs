//! Builds a project's incremental synchronization component.

use std::{sync::Arc, time::Duration};

use oms_apply::SyncConfig;
use oms_connector::SourceOptions;
use oms_core::{
    ComponentKind, Failure, LoopFilter, LoopPrevention, Position, TableName, codes, site_component,
};
use oms_meta::emergency_switchover;
use oms_plan::{
    NewTables, Operation, all_mappings, facts, filtered, mappings, merged,
    options::{conflicts::conflict_rules, incremental},
    position, table_name, transforms,
};
use oms_proto::{
    meta::{ComponentFacts, ProjectRecord},
    v1::ProjectSpec,
};
use oms_transform::{MergedSource, MergedTables};

use super::{AssignedComponent, ddl, shared_log};
use crate::{
    Behavior,
    components::incr_sync::{
        IncrSync, IncrSyncSettings, ProjectTopology, SettleTarget, UserInterventions,
        kept_objects::ObjectKeeper,
    },
    definitions::{manual_ddl::DdlPosition, new_tables::NewTableWatch, settings::DdlReplicationSettings},
    destination::DestinationGuard,
    prechecks::cascades::cascade_scope,
    table_sync::settings::SafeModeTables,
};

impl AssignedComponent<'_> {
    pub(super) fn incr_sync(&self, guard: Arc<DestinationGuard>) -> Result<Arc<dyn Behavior>, Failure> {
        let (id, project, spec, source) = (self.id.project(), self.project, &self.spec, &self.source);
        let filter = LoopFilter::of(id).with_notes();
        let has_markers = source.capabilities().loop_prevention == LoopPrevention::LogMarker;
        let relays = self.factory.metadata.state()?.relays(project);
        let server = source.as_source()?.source(SourceOptions {
            loop_filter: (has_markers && !relays).then(|| filter.clone()),
            ..self.source_options(id.as_str())
        })?;
        let history = self.history(&server)?;
        let (log, left_out) = filtered(history.source.clone(), project);
        let follows_catalog = spec.replicates_ddl() && source.capabilities().column_changes;
        let merged = spec
            .merge_tables
            .then(|| MergedSource::new(log.clone(), merged(project)).with_backfill(follows_catalog));
        let log = merged.clone().map_or(log, |merged| Arc::new(merged));
        let dialect = match self.obstacle(Operation::SkipTransaction) {
            None => Some(self.destination.as_destination()?.dialect()),
            Some(_) => None,
        };
        let columns = match spec.publishes() {
            _ if !source.capabilities().column_changes => None,
            true => source.as_source()?.column_changes(project),
            false => source.route_to(&self.destination)?.column_changes(project),
        };
        let ([sink, copy_sink], settings) = (self.sync_sinks()?, self.sync_settings()?);
        let table_states = self.table_states([sink.clone(), copy_sink], columns.clone(), &settings)?;
        let sync = IncrSync::new(log, sink, self.factory.log_registry.clone(), settings)
            .guarded(guard)
            .watching(self.new_table_watch()?)
            .with_object_keeper(self.object_keeper())
            .keeping_conflicts(project.public.as_ref().is_some_and(|p| !p.group.is_empty()))
            .in_topology(self.topology().filter(|_| !relays))
            .with_history(history)
            .leaving_out(left_out)
            .comparing_columns(columns, spec.follows_columns() || follows_catalog)
            .with_table_states(table_states, follows_catalog)
            .regrouping(merged.clone().filter(|_| follows_catalog))
            .after(interventions(project)?)
            .diagnosing(dialect)
            .truncating(
                source
                    .capabilities()
                    .logs_truncate
                    .then(|| shared_tables(project, spec)),
            )
            .cascading(cascade_scope(spec, &project.selection))
            .reconciling(self.reconciles())
            .counting_loops(Arc::new(move || filter.transactions()));
        Ok(Arc::new(match spec.replicates_ddl() && !follows_catalog {
            true => sync.following(DdlReplicationSettings {
                merged,
                group: self.group_link(),
                ..ddl::follow_settings(project, spec, source, &self.destination, server)?
            }),
            false => sync,
        }))
    }

    fn new_table_watch(&self) -> Result<Option<NewTableWatch>, Failure> {
        let project = self.project.public.as_ref();
        // A sub-project has the spec of the added objects alone.
        if project.is_some_and(|p| !p.parent.is_empty()) || self.source.capabilities().cells {
            return Ok(None);
        }
        // Selecting nothing still clears an earlier report.
        let selection = match self.spec.replicates_ddl() {
            true => NewTables::of(&ProjectSpec::default())?,
            false => NewTables::of(&self.spec)?,
        };
        Ok(Some(NewTableWatch {
            metadata: self.metadata(),
            source: self.source.clone(),
            selection,
        }))
    }

    /// None while it settles, so that a stop of writes is not made longer.
    fn object_keeper(&self) -> Option<ObjectKeeper> {
        let project = self.project;
        let is_whole = project
            .public
            .as_ref()
            .is_some_and(|p| p.parent.is_empty() && p.group.is_empty());
        let can_switch = is_whole && !self.spec.publishes() && self.obstacle(Operation::Switchover).is_none();
        let keeps = can_switch && !project.settle && emergency_switchover(project).is_none();
        keeps.then(|| ObjectKeeper::new(self.metadata()))
    }

    fn sync_settings(&self) -> Result<IncrSyncSettings, Failure> {
        let (project, spec, source) = (self.project, &self.spec, self.source.capabilities());
        let store = facts(project, ComponentKind::Store).unwrap_or_default();
        let import = facts(project, ComponentKind::FullImport).unwrap_or_default();
        let start = position(Some(&store.store_start))?.ok_or_else(|| {
            Failure::new(
                codes::api::INTERNAL,
                "the Store has not recorded its start position",
            )
        })?;
        // A queue may have forgotten the checkpoint; then it resumes where the component was known to be last.
        let forgets = self
            .destination
            .as_queue()
            .is_ok_and(|queue| queue.may_forget_checkpoints());
        let accepted = project.destination.as_ref().is_some_and(|d| d.accepted);
        let noted = facts(project, ComponentKind::IncrSync).filter(|_| forgets || accepted);
        let start = position(noted.as_ref().map(|f| f.applied.as_str()))?.unwrap_or(start);
        let filters_new_tables = spec.replicates_ddl() && spec.incremental.is_some_and(|i| i.dml.is_some());
        let mut config = SyncConfig::from_spec(spec, source);
        // The captured changes must be applied without the source.
        if emergency_switchover(project).is_some() {
            config.reselect = oms_apply::ReselectScope::Never;
        }
        Ok(IncrSyncSettings {
            tables: mappings(project),
            start,
            // A resumption comes after the import, so its bound is the later one.
            safe_until: position(project.public.as_ref().map(|p| p.safe_mode_until.as_str()))?
                .or(position(Some(&import.safe_until))?),
            snapshots: snapshots(project, &import)?,
            config,
            log_project: shared_log::read_by(project),
            publishes: spec.publishes(),
            source_awaits_apply: source.awaits_apply,
            // A link that relays for a join is its destination's only writer.
            conflicts: match self.factory.metadata.state()?.relays(project) {
                true => None,
                false => spec.conflicts.as_ref().map(conflict_rules),
            },
            caught_up: Duration::from_secs(incremental::resolved(spec, source).caught_up_seconds.into()),
            settle: match project.settle {
                true => Some(SettleTarget {
                    position: position(Some(&project.settle_behind))?,
                    is_log_end: emergency_switchover(project).is_some_and(|s| s.captured.is_some()),
                }),
                false => None,
            },
            always_safe: if source.range_changes || source.upserts || filters_new_tables {
                SafeModeTables::All
            } else {
                let filtered = transforms(spec, &project.selection).into_iter();
                let filtered = filtered.filter(|(_, choice)| !choice.changes.is_all());
                SafeModeTables::Listed(filtered.map(|(name, _)| name).collect())
            },
        })
    }

    /// `None` if nothing can replicate back to the source.
    fn topology(&self) -> Option<ProjectTopology> {
        let source = self.source.sink().ok().filter(|_| !self.spec.publishes())?;
        Some(ProjectTopology {
            metadata: self.metadata(),
            project: self.id.project().clone(),
            destination: self.destination.clone(),
            source_records: source.records(&site_component(self.id.project()))?,
            logs_dir: self.factory.logs_dir.clone(),
        })
    }
}

/// The tables whose rows at the destination hold all changes up to a position, with that position.
pub(super) fn snapshots(
    project: &ProjectRecord,
    import: &ComponentFacts,
) -> Result<Vec<(TableName, Position)>, Failure> {
    let mut snapshots = Vec::new();
    for s in &import.snapshots {
        if let (Some(table), Some(p)) = (&s.table, position(Some(&s.position))?) {
            snapshots.push((table_name(table), p));
        }
    }
    // Of a table that joined, a sub-project has applied what is before that position; it counts instead of earlier ones.
    for j in &project.joined {
        if let (Some(table), Some(p)) = (&j.table, position(Some(&j.position))?) {
            let name = table_name(table);
            snapshots.retain(|(other, _)| *other != name);
            snapshots.push((name, p));
        }
    }
    Ok(snapshots)
}

fn interventions(project: &ProjectRecord) -> Result<UserInterventions, Failure> {
    let stops = project.stops.clone().unwrap_or_default();
    let mut interventions = UserInterventions {
        skipped: stops.skipped,
        follows_late: stops.follows_late,
        ..UserInterventions::default()
    };
    for ddl in &stops.applied_ddl {
        let in_transaction = ddl.in_transaction;
        let at = position(Some(&ddl.position))?.map(|position| DdlPosition {
            position,
            in_transaction,
        });
        interventions.applied_ddl.extend(at);
    }
    Ok(interventions)
}

/// The tables whose destination may hold other rows than theirs.
pub(super) fn shared_tables(project: &ProjectRecord, spec: &ProjectSpec) -> Vec<TableName> {
    let (all, shapes) = (all_mappings(project), transforms(spec, &project.selection));
    // Where DDL is replicated, the merged tables are those of each run.
    let merged = match spec.replicates_ddl() {
        true => MergedTables::default(),
        false => merged(project),
    };
    let shared = all.iter().filter(|table| {
        let has_all_changes = shapes
            .get(&table.source)
            .is_none_or(|shape| shape.changes.is_all());
        let is_merged = merged.is_hidden(&table.source) || merged.members(&table.source).is_some();
        !has_all_changes || is_merged || spec.conflicts.is_some()
    });
    shared.map(|table| table.source.clone()).collect()
}
