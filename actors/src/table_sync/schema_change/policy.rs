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
use parking_lot::Mutex;

use super::history::CatalogHistory;
use crate::{
    definitions::{Decision, Permissions, SchemaChangeRefusal, decide},
    table_sync::{
        TableStates,
        copy_set::formation::present_tables,
        outcome::StateChange,
        settings::TableSyncSettings,
        state::{
            record::TableStateRecord,
            transitions::{CopyMode, DetachedTable, ParkCause, TableOrigin},
        },
    },
};

/// The properties of the streaming tables in the main stream's last run.
#[derive(Debug, Default)]
struct StreamingTables {
    pairs: Arc<Vec<TablePair>>,
    has_ties: bool,
    /// The tables with columns that only the destination has, found on first use.
    extended: OnceLock<BTreeSet<TableName>>,
}

impl StreamingTables {
    fn new(pairs: Arc<Vec<TablePair>>, has_ties: bool) -> Self {
        Self {
            pairs,
            has_ties,
            extended: OnceLock::new(),
        }
    }

    /// The source's definition of a table.
    fn definition(&self, name: &TableName) -> Option<Arc<TableSchema>> {
        let pair = self.pairs.iter().find(|pair| pair.source.name == *name)?;
        Some(pair.source.clone())
    }

    fn ties(&self) -> Vec<CascadeTie> {
        if !self.has_ties {
            return Vec::new();
        }
        oms_plan::cascade_ties(self.pairs.iter().map(|pair| &*pair.source))
    }

    /// Whether the table has columns that only the destination has.
    fn is_extended(&self, name: &TableName) -> bool {
        let extended = self.extended.get_or_init(|| {
            self.pairs
                .iter()
                .filter(|pair| has_own_columns(pair))
                .map(|pair| pair.source.name.clone())
                .collect()
        });
        extended.contains(name)
    }
}

/// Whether the destination's table stores columns that get no value from the source.
fn has_own_columns(pair: &TablePair) -> bool {
    let stored = pair
        .destination
        .columns
        .iter()
        .filter(|column| column.generated.is_none());
    stored.count() > pair.columns.len()
}

/// The tables and views that the user has created or edited at the destination.
pub(crate) fn edited_objects(project: &ProjectRecord) -> BTreeSet<TableName> {
    // Of several merged tables only the first is created, so created tables are known by their destinations.
    let created: BTreeSet<TableName> = project
        .objects
        .iter()
        .filter(|object| object.kind() == ObjectKind::Table && object.started_at_ms != 0)
        .map(destination_name)
        .collect();

    let mut edited = BTreeSet::new();
    for object in &project.objects {
        let existed_before =
            object.kind() == ObjectKind::Table && !created.contains(&destination_name(object));
        if object.state() != ObjectState::Removed && (object.edited || existed_before) {
            edited.insert(TableName::new(&object.database, &object.table));
        }
    }
    edited
}

fn destination_name(object: &SchemaObject) -> TableName {
    TableName::new(&object.destination_database, &object.destination_table)
}

/// The obstacle of a rebuild that would copy more than `limit` bytes.
fn size_obstacle(bytes: u64, limit: u64) -> Option<String> {
    if bytes <= limit {
        return None;
    }
    Some(format!(
        "it would copy about {} MiB, and `incremental.max_rebuild_mib` is {}",
        bytes.div_ceil(1 << 20),
        limit >> 20
    ))
}

/// Whether a rebuild of the table is under way that nobody had to ask for.
fn is_rebuilt_unasked(table: &DetachedTable) -> bool {
    table.mode == CopyMode::Rebuild && !table.is_parked() && table.requested_at.is_none()
}

/// Whether each table of the change has a state, and that state passes the test.
fn all_states(record: &TableStateRecord, change: &SchemaChange, test: fn(&DetachedTable) -> bool) -> bool {
    change
        .objects
        .iter()
        .all(|name| record.tables.get(name).is_some_and(test))
}

/// Whether a failure says nothing about its table: a retry may succeed, or another owner has taken over.
fn is_temporary(failure: &Failure) -> bool {
    failure.is_transient() || failure.is_fenced()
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

/// Takes tables out of the main stream after a schema change or an error, as far as the project allows that.
pub(crate) struct ChangePolicy {
    pub(super) settings: Arc<TableSyncSettings>,
    pub(super) states: Arc<TableStates>,
    history: Arc<CatalogHistory>,
    streaming: Mutex<StreamingTables>,
}

impl ChangePolicy {
    pub(crate) fn new(states: Arc<TableStates>, history: Arc<CatalogHistory>) -> Self {
        Self {
            settings: states.settings.clone(),
            states,
            history,
            streaming: Mutex::default(),
        }
    }

    /// Notes the tables of the main stream's next run. With `has_ties`, the actions of their foreign keys are reproduced.
    pub(crate) fn note_streaming(&self, pairs: Arc<Vec<TablePair>>, has_ties: bool) {
        *self.streaming.lock() = StreamingTables::new(pairs, has_ties);
    }

    /// The ties of the streaming tables.
    pub(crate) fn streaming_ties(&self) -> Vec<CascadeTie> {
        self.streaming.lock().ties()
    }

    /// The source's definition of a streaming table.
    pub(crate) fn streaming_definition(&self, name: &TableName) -> Option<Arc<TableSchema>> {
        self.streaming.lock().definition(name)
    }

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
            self.states.record().kept.contains(name).then_some(OWN_ROWS)
        };

        let customization = self.settings.customization(project, edited, name).or(found)?;
        Some(format!("{name} {customization}"))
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

        // A rebuild also covers the tables that are merged with these, and their descendants.
        let merged = self
            .settings
            .selection()?
            .with_merged_tables(&self.states.record(), tables);
        let ties = self.streaming_ties();
        let group = Vec::from_iter(with_descendants(merged, &ties));
        if let Some(customization) = self.first_customization(&group)? {
            return Ok(Some(customization));
        }

        let source = (self.settings.source)(None)?;
        let bytes: u64 = match present_tables(&*source, &group).await {
            Ok(present) => present.iter().map(|table| table.estimated_bytes).sum(),
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => return Ok(Some(failure.to_string())),
        };
        Ok(size_obstacle(bytes, limit))
    }

    /// The [`Self::customization`] of the first of these tables that has one.
    pub(super) fn first_customization(&self, tables: &[TableName]) -> Result<Option<String>, Failure> {
        self.settings.with_project(|project| {
            let edited = edited_objects(project);
            tables
                .iter()
                .find_map(|name| self.customization(project, &edited, name))
        })
    }

    /// Whether the user has asked for copies of all its tables since the change.
    pub(crate) fn were_requested_after(&self, change: &SchemaChange) -> bool {
        let record = self.states.record();
        change
            .objects
            .iter()
            .all(|name| match (record.tables.get(name), &change.position) {
                (Some(table), Some(at)) => table.was_requested_after(at),
                _ => false,
            })
    }

    /// Whether a rebuild of the table was requested after a position.
    pub(crate) fn is_rebuilt_after(&self, name: &TableName, at: &Position) -> bool {
        self.states
            .record()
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
        let record = self.states.record();
        let renames_filtered_table =
            change.may_rename && !self.settings.filtered.is_disjoint(&change.objects);
        let was_exposed_earlier = change
            .objects
            .iter()
            .any(|name| record.tables.get(name).is_some_and(|table| table.may_expose));
        renames_filtered_table || was_exposed_earlier
    }

    /// Compares, rebuilds or parks the tables of a change. If none is allowed, gives why they are not rebuilt: the project must stop.
    pub(crate) async fn take_over(
        &self,
        change: &SchemaChange,
        refusal: SchemaChangeRefusal,
    ) -> Result<Option<String>, Failure> {
        let record = self.states.record();
        let obstacle = self.change_obstacle(change, refusal, &record).await?;

        let may_compare = change.effect == SchemaEffect::Values && self.may_compare(change).await?;
        let may_park = self.settings.parks
            || change.objects.is_subset(&self.settings.being_added()?)
            || all_states(&record, change, DetachedTable::is_parked);
        let permissions = Permissions {
            may_compare,
            may_rebuild: obstacle.is_none(),
            may_park,
            ..Permissions::new(self.settings.plan.ddl, self.settings.publishes())
        };

        match decide(change.effect, permissions) {
            Decision::Compare => {
                self.history.record_event(change, Decision::Compare).await?;
                self.repair(|name| change.objects.contains(name), &change.description)
                    .await?;
            }
            Decision::Rebuild => self.detach(change, None).await?,
            Decision::Park => {
                let stop = not_rebuilt(change, obstacle.as_deref().unwrap_or(""));
                let failure = Failure::new(refusal.code, stop.detail());
                self.detach(change, Some(ParkCause::from(&failure))).await?;
            }
            _ => {
                self.history.record_event(change, Decision::Stop).await?;
                return Ok(obstacle);
            }
        }
        Ok(None)
    }

    /// As [`Self::take_over`], but an obstacle becomes the failure that stops the project.
    pub(super) async fn take_over_or_stop(
        &self,
        change: &SchemaChange,
        refusal: SchemaChangeRefusal,
    ) -> Result<(), Failure> {
        match self.take_over(change, refusal).await? {
            Some(obstacle) => Err(not_rebuilt(change, &obstacle)),
            None => Ok(()),
        }
    }

    /// Why the tables of this change are not rebuilt without asking.
    async fn change_obstacle(
        &self,
        change: &SchemaChange,
        refusal: SchemaChangeRefusal,
        record: &TableStateRecord,
    ) -> Result<Option<String>, Failure> {
        if let Some(obstacle) = refusal.obstacle {
            return Ok(Some(obstacle.to_owned()));
        }
        if self.may_expose(change) {
            let obstacle = "a filter or a choice of columns may no longer hide what it should";
            return Ok(Some(obstacle.to_owned()));
        }
        if all_states(record, change, is_rebuilt_unasked) {
            return Ok(None);
        }

        // Views have no rows, so only the project's policy can forbid replacing them.
        let no_tables = BTreeSet::new();
        let tables = if change.are_views {
            &no_tables
        } else {
            &change.objects
        };
        self.rebuild_obstacle(tables).await
    }

    /// Whether a comparison by key makes the tables right, and overwrites nothing of the user's.
    async fn may_compare(&self, change: &SchemaChange) -> Result<bool, Failure> {
        let settings = &self.settings;
        let names = &change.objects;

        let has_own_rows = settings.conflicts.is_some()
            || !settings
                .with_project(oms_plan::tables_with_own_rows)?
                .is_disjoint(names)
            || !self.states.record().kept.is_disjoint(names);
        let is_merged = settings
            .selection()?
            .with_merged_tables(&self.states.record(), names)
            != *names;

        let source = (settings.source)(None)?;
        let present = present_tables(&*source, &Vec::from_iter(names.clone())).await?;
        let have_keys = present.iter().all(|table| table.row_key().is_some());

        Ok(!has_own_rows && !is_merged && have_keys)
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
        let may_be_gone = change.may_remove() && self.settings.new_tables.is_some();

        let mut tables = Vec::new();
        for name in &change.objects {
            let Some(destination) = selection.destination(name) else {
                continue;
            };
            let origin = if change.are_views || selection.listed.contains_key(name) {
                TableOrigin::Replicated
            } else {
                TableOrigin::New
            };
            let mut table = DetachedTable {
                is_view: change.are_views,
                origin,
                may_expose,
                may_be_gone,
                ..DetachedTable::waiting(destination, CopyMode::Rebuild, change.description.clone(), now_ms)
            };
            if let Some(cause) = &cause {
                table = table.parked(cause.clone());
            }
            tables.push((name.clone(), table));
        }

        if self.states.detach_all(tables).await? == StateChange::Changed {
            let decision = if cause.is_some() {
                Decision::Park
            } else {
                Decision::Rebuild
            };
            self.history.record_event(change, decision).await?;
        }
        Ok(())
    }

    /// Parks the table of a failure if the project asks for that, or it is being added. Otherwise gives the failure back.
    pub(crate) async fn park(&self, failure: Failure) -> Result<(), Failure> {
        let record = self.states.record();
        let is_temporary = is_temporary(&failure);
        let added = self.settings.being_added()?;
        let Some(name) = failure.table() else {
            return Err(failure);
        };
        let state = record.tables.get(name);
        let may_park = self.settings.parks || (added.contains(name) && state.is_some());

        if failure.code() == codes::apply::DDL_NOT_FOLLOWED {
            let change = SchemaChange::of_table(name, SchemaEffect::Definition, failure.detail().to_owned());
            let permissions = Permissions {
                may_park,
                ..Permissions::default()
            };
            self.history
                .record_event(&change, decide(change.effect, permissions))
                .await?;
        }

        if is_temporary || !may_park {
            return Err(failure);
        }
        let Some(destination) = self.settings.selection()?.destination(name) else {
            return Err(failure);
        };
        if state.is_some_and(DetachedTable::is_parked) {
            return Err(failure);
        }

        let now_ms = self.settings.metadata.now_ms();
        let table = match state {
            Some(table) => table.clone(),
            None => DetachedTable::waiting(destination, CopyMode::Recopy, String::new(), now_ms),
        };
        let parked = table.parked(ParkCause::from(&failure));
        self.states.detach_all(vec![(name.clone(), parked)]).await?;
        Ok(())
    }

    /// Rebuilds the table of a failure that a schema change has caused, or parks it. Otherwise gives the failure back.
    pub(crate) async fn rebuild(&self, failure: Failure) -> Result<(), Failure> {
        let record = self.states.record();
        let state = failure.table().and_then(|name| record.tables.get(name));
        // A second rebuild would fail in the same way.
        let is_being_rebuilt =
            state.is_some_and(|table| table.mode == CopyMode::Rebuild && !table.is_streamed());
        let may_rebuild = !is_temporary(&failure) && !is_being_rebuilt;
        let name = match failure.table() {
            Some(name) if may_rebuild => name,
            _ => return self.park(failure).await,
        };

        let change = SchemaChange::of_table(name, SchemaEffect::Definition, failure.detail().to_owned());
        let refusal = SchemaChangeRefusal {
            code: failure.code(),
            obstacle: (failure.code() == codes::dst::PRIVILEGE_MISSING).then_some("that would not help"),
        };
        self.take_over_or_stop(&change, refusal).await
    }
}

/// The stop for a change that needs the user's decision.
pub(crate) fn not_rebuilt(change: &SchemaChange, obstacle: &str) -> Failure {
    let message = format!("{}; it is not rebuilt: {obstacle}", change.description);
    let failure = Failure::new(codes::apply::TABLE_NOT_STREAMING, message);
    match change.objects.first() {
        Some(table) => failure.about_table(table),
        None => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rebuild_above_the_limit_has_an_obstacle() {
        let limit = 2 << 20;

        assert_eq!(size_obstacle(limit, limit), None);
        assert!(size_obstacle(limit + 1, limit).unwrap().contains("about 3 MiB"));
    }
}
