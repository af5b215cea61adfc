//! Decides whether a schema change or an error of a table leads to a rebuild, parks the table, or stops the project.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use oms_connector::{SchemaChange, SchemaEffect};
use oms_core::{Failure, Position, TableName, TablePair, TableSchema, codes};
use oms_plan::{CascadeTie, with_descendants};
use oms_proto::{
    meta::ProjectRecord,
    v1::{ObjectKind, ObjectState, SchemaObject},
};

use crate::{
    definitions::{Decision, Permissions, SchemaChangeRefusal, decide},
    table_sync::{
        TableStates,
        batch::formation::present_tables,
        settings::TableSyncSettings,
        state::transitions::{CopyMode, DetachedTable, ParkCause, TableOrigin},
    },
};

/// The properties of the streaming tables in the main stream's last run.
#[derive(Debug, Default)]
pub(crate) struct StreamingTables {
    pairs: Arc<Vec<TablePair>>,
    has_ties: bool,
    extended: OnceLock<BTreeSet<TableName>>,
}

impl StreamingTables {
    pub(crate) fn new(pairs: Arc<Vec<TablePair>>, has_ties: bool) -> Self {
        Self {
            pairs,
            has_ties,
            extended: OnceLock::new(),
        }
    }

    /// The source's definition of a table.
    pub(crate) fn definition(&self, name: &TableName) -> Option<Arc<TableSchema>> {
        let pair = self.pairs.iter().find(|pair| pair.source.name == *name)?;
        Some(pair.source.clone())
    }

    pub(crate) fn ties(&self) -> Vec<CascadeTie> {
        let tied = self.pairs.iter().filter(|_| self.has_ties);
        oms_plan::cascade_ties(tied.map(|pair| &*pair.source))
    }

    /// Whether the table has columns that only the destination has.
    fn is_extended(&self, name: &TableName) -> bool {
        self.extended
            .get_or_init(|| {
                let extended = self.pairs.iter().filter(|pair| {
                    let stored = pair.destination.columns.iter().filter(|c| c.generated.is_none());
                    stored.count() > pair.columns.len()
                });
                extended.map(|pair| pair.source.name.clone()).collect()
            })
            .contains(name)
    }
}

/// The tables and views that the user has created or edited at the destination.
pub(crate) fn edited_objects(project: &ProjectRecord) -> BTreeSet<TableName> {
    let destination = |o: &SchemaObject| TableName::new(&o.destination_database, &o.destination_table);
    // Only the first of the merged tables is created.
    let created = project
        .objects
        .iter()
        .filter(|o| o.kind() == ObjectKind::Table && o.started_at_ms != 0);
    let created: BTreeSet<TableName> = created.map(destination).collect();
    let is_users = |o: &&SchemaObject| {
        let was_there = o.kind() == ObjectKind::Table && !created.contains(&destination(o));
        o.state() != ObjectState::Removed && (o.edited || was_there)
    };
    project
        .objects
        .iter()
        .filter(is_users)
        .map(|o| TableName::new(&o.database, &o.table))
        .collect()
}

const OWN_ROWS: &str = "may have rows that only the destination has";

impl TableSyncSettings {
    /// The customization that a rebuild of this table would lose or expose. `edited` are the project's [`edited_objects`].
    pub(crate) fn customization(
        &self,
        project: &ProjectRecord,
        edited: &BTreeSet<TableName>,
        name: &TableName,
    ) -> Option<&'static str> {
        if self.filtered.contains(name) && !self.resendable.contains(name) {
            Some("has a filter or a choice of columns")
        } else if edited.contains(name) {
            Some("was created or edited by hand at the destination")
        } else {
            project.existing_rows_accepted.then_some(OWN_ROWS)
        }
    }
}

impl TableStates {
    /// [`TableSyncSettings::customization`], or one that the main stream has found.
    pub(crate) fn customization(
        &self,
        project: &ProjectRecord,
        edited: &BTreeSet<TableName>,
        name: &TableName,
    ) -> Option<String> {
        let found = if self.streaming.lock().is_extended(name) {
            Some("has columns that only the destination has")
        } else {
            self.record().kept.contains(name).then_some(OWN_ROWS)
        };
        Some(format!(
            "{name} {}",
            self.settings.customization(project, edited, name).or(found)?
        ))
    }

    /// Why these tables are not rebuilt without asking.
    pub(crate) async fn rebuild_obstacle(
        &self,
        tables: &BTreeSet<TableName>,
    ) -> Result<Option<String>, Failure> {
        let limit = match &self.settings.automatic_rebuild {
            Ok(limit) => *limit,
            Err(obstacle) => return Ok(Some(obstacle.to_string())),
        };
        let mut group = self
            .settings
            .selection()?
            .with_merged_tables(&self.record(), tables);
        group = with_descendants(group, &self.streaming.lock().ties());
        let customized = |project: &ProjectRecord| {
            let edited = edited_objects(project);
            group
                .iter()
                .find_map(|name| self.customization(project, &edited, name))
        };
        if let Some(customization) = self.settings.with_project(customized)? {
            return Ok(Some(customization));
        }
        let bytes: u64 = match present_tables(&*(self.settings.source)(None)?, &Vec::from_iter(group)).await {
            Ok(present) => present.iter().map(|table| table.estimated_bytes).sum(),
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => return Ok(Some(failure.to_string())),
        };
        Ok((bytes > limit).then(|| {
            format!(
                "it would copy about {} MiB, and `incremental.max_rebuild_mib` is {}",
                bytes.div_ceil(1 << 20),
                limit >> 20
            )
        }))
    }

    /// Whether the user has asked for copies of all its tables since the change.
    pub(crate) fn were_requested_after(&self, change: &SchemaChange) -> bool {
        let record = self.record();
        change.objects.iter().all(|name| {
            let table = record.tables.get(name).zip(change.position.as_ref());
            table.is_some_and(|(table, at)| table.was_requested_after(at))
        })
    }

    /// Whether a rebuild of the table was requested after a position.
    pub(crate) fn is_rebuilt_after(&self, name: &TableName, at: &Position) -> bool {
        self.record()
            .tables
            .get(name)
            .is_some_and(|table| table.mode == CopyMode::Rebuild && table.was_requested_after(at))
    }

    /// Whether the table has a filter or a choice of columns.
    pub(crate) fn is_filtered(&self, name: &TableName) -> bool {
        self.settings.filtered.contains(name)
    }

    /// Whether a filter may no longer hide what it should, after this change or an earlier one: filters name tables and columns.
    fn may_expose(&self, change: &SchemaChange) -> bool {
        let record = self.record();
        let is_marked = |name: &TableName| record.tables.get(name).is_some_and(|table| table.may_expose);
        change.may_rename && !self.settings.filtered.is_disjoint(&change.objects)
            || change.objects.iter().any(is_marked)
    }

    /// Compares, rebuilds or parks the tables of a change. If none is allowed, gives why they are not rebuilt: the project must stop.
    pub(crate) async fn take_over(
        &self,
        change: &SchemaChange,
        refusal: SchemaChangeRefusal,
    ) -> Result<Option<String>, Failure> {
        let record = self.record();
        let is_queued = |name: &TableName| {
            let table = record.tables.get(name);
            table.is_some_and(|t| t.mode == CopyMode::Rebuild && !t.is_parked() && t.requested_at.is_none())
        };
        let obstacle = if let Some(obstacle) = refusal.obstacle {
            Some(obstacle.to_owned())
        } else if self.may_expose(change) {
            Some("a filter or a choice of columns may no longer hide what it should".to_owned())
        } else if change.objects.iter().all(is_queued) {
            None
        } else if change.are_views {
            self.rebuild_obstacle(&BTreeSet::new()).await?
        } else {
            self.rebuild_obstacle(&change.objects).await?
        };
        let is_parked = |name: &TableName| record.tables.get(name).is_some_and(DetachedTable::is_parked);
        let permissions = Permissions {
            may_compare: change.effect == SchemaEffect::Values && self.may_compare(change).await?,
            may_rebuild: obstacle.is_none(),
            may_park: self.settings.parks
                || change.objects.is_subset(&self.being_added()?)
                || change.objects.iter().all(is_parked),
            ..Permissions::new(self.settings.plan.ddl, self.settings.publishes())
        };
        match decide(change.effect, permissions) {
            Decision::Compare => {
                self.record_event(change, Decision::Compare).await?;
                self.repair(|name| change.objects.contains(name), &change.description)
                    .await?;
            }
            Decision::Rebuild => self.detach(change, None).await?,
            Decision::Park => {
                let failure = Failure::new(
                    refusal.code,
                    not_rebuilt(change, &obstacle.unwrap_or_default()).detail(),
                );
                self.detach(change, Some(ParkCause::from(&failure))).await?;
            }
            _ => return self.record_event(change, Decision::Stop).await.map(|()| obstacle),
        }
        Ok(None)
    }

    /// Whether a comparison by key makes the tables right, and overwrites nothing of the user's.
    async fn may_compare(&self, change: &SchemaChange) -> Result<bool, Failure> {
        let (settings, names) = (&self.settings, &change.objects);
        let has_own_rows = settings.conflicts.is_some()
            || !settings
                .with_project(oms_plan::tables_with_own_rows)?
                .is_disjoint(names)
            || !self.record().kept.is_disjoint(names);
        let is_merged = settings.selection()?.with_merged_tables(&self.record(), names) != *names;
        let present = present_tables(&*(settings.source)(None)?, &Vec::from_iter(names.clone())).await?;
        Ok(!has_own_rows && !is_merged && present.iter().all(|table| table.row_key().is_some()))
    }

    /// Lets the tables of a change wait for their rebuild, or parks them.
    pub(crate) async fn detach(
        &self,
        change: &SchemaChange,
        cause: Option<ParkCause>,
    ) -> Result<(), Failure> {
        let now_ms = self.settings.metadata.now_ms();
        let selection = self.settings.selection()?;
        let may_expose = cause.is_some() && self.may_expose(change);
        let table = |name: &TableName| {
            let destination = selection.destination(name)?;
            let table = DetachedTable {
                is_view: change.are_views,
                origin: match change.are_views || selection.listed.contains_key(name) {
                    true => TableOrigin::Replicated,
                    false => TableOrigin::New,
                },
                may_expose,
                may_be_gone: change.may_remove() && self.settings.new_tables.is_some(),

                ..DetachedTable::waiting(destination, CopyMode::Rebuild, change.description.clone(), now_ms)
            };
            Some((
                name.clone(),
                cause.iter().cloned().fold(table, DetachedTable::parked),
            ))
        };
        if self
            .detach_all(change.objects.iter().filter_map(table).collect())
            .await?
        {
            self.record_event(
                change,
                if cause.is_some() {
                    Decision::Park
                } else {
                    Decision::Rebuild
                },
            )
            .await?;
        }
        Ok(())
    }

    /// Parks the table of a failure if the project asks for that, or it is being added. Otherwise gives the failure back.
    pub(crate) async fn park(&self, failure: Failure) -> Result<(), Failure> {
        let (record, passes) = (self.record(), failure.is_transient() || failure.is_fenced());
        let added = self.being_added()?;
        let parks = |name: &TableName| {
            self.settings.parks || added.contains(name) && record.tables.contains_key(name)
        };
        if let Some(name) = failure
            .table()
            .filter(|_| failure.code() == codes::apply::DDL_NOT_FOLLOWED)
        {
            let change = SchemaChange::of_table(name, SchemaEffect::Definition, failure.detail().to_owned());
            self.record_event(
                &change,
                decide(
                    change.effect,
                    Permissions {
                        may_park: parks(name),
                        ..Permissions::default()
                    },
                ),
            )
            .await?;
        }
        let Some(name) = failure.table().filter(|name| !passes && parks(name)) else {
            return Err(failure);
        };
        let known = record.tables.get(name).cloned();
        let destination = self.settings.selection()?.destination(name);
        let Some(destination) = destination.filter(|_| !known.as_ref().is_some_and(DetachedTable::is_parked))
        else {
            return Err(failure);
        };
        let now_ms = self.settings.metadata.now_ms();
        let table = known
            .unwrap_or_else(|| DetachedTable::waiting(destination, CopyMode::Recopy, String::new(), now_ms));
        let table = table.parked(ParkCause::from(&failure));
        self.detach_all(vec![(name.clone(), table)]).await.map(drop)
    }

    /// Rebuilds the table of a failure that a schema change has caused, or parks it. Otherwise gives the failure back.
    pub(crate) async fn rebuild(&self, failure: Failure) -> Result<(), Failure> {
        let (record, passes) = (self.record(), failure.is_transient() || failure.is_fenced());
        let is_left_out = |name: &&TableName| {
            record
                .tables
                .get(*name)
                .is_some_and(|t| t.mode == CopyMode::Rebuild && !t.is_streamed())
        };
        let Some(name) = failure.table().filter(|name| !passes && !is_left_out(name)) else {
            return self.park(failure).await;
        };
        let change = SchemaChange::of_table(name, SchemaEffect::Definition, failure.detail().to_owned());
        let refusal = SchemaChangeRefusal {
            code: failure.code(),
            obstacle: (failure.code() == codes::dst::PRIVILEGE_MISSING).then_some("that would not help"),
        };
        match self.take_over(&change, refusal).await? {
            Some(obstacle) => Err(not_rebuilt(&change, &obstacle)),
            None => Ok(()),
        }
    }
}

/// The stop for a change that needs the user's decision.
pub(crate) fn not_rebuilt(change: &SchemaChange, obstacle: &str) -> Failure {
    let message = format!("{}; it is not rebuilt: {obstacle}", change.description);
    change.objects.first().into_iter().fold(
        Failure::new(codes::apply::TABLE_NOT_STREAMING, message),
        Failure::about_table,
    )
}
