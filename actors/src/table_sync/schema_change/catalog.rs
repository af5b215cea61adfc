//! Turns the schema changes of a source that logs no DDL into table states.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_connector::{CapturedTable, ColumnChanges, SchemaChange, SchemaEffect};
use oms_core::{Failure, Position, TableName, TableNameMapping, codes};
use oms_plan::all_mappings;

use super::{
    history::CatalogHistory,
    merged::{MergedGroups, NewMember},
    policy::{ChangePolicy, edited_objects},
};
use crate::{
    definitions::{Decision, SchemaChangeRefusal},
    table_sync::{
        TableStates, TableSyncSettings,
        outcome::CatalogChanges,
        state::{
            record::TableStateRecord,
            selection::TableSelection,
            transitions::{CopyMode, DetachedTable, ParkCause},
        },
    },
};

/// A table of the source's catalog, with what the project knew of it before its changes were read.
struct CatalogEntry<'a> {
    captured: &'a CapturedTable,
    /// The table's state, unless it is streaming or unknown.
    detached: Option<&'a DetachedTable>,
    /// The position of its last change that was acted on.
    seen: Option<&'a Position>,
    /// The metadata lists it among the project's tables.
    is_listed: bool,
}

/// What the tables that were dropped or renamed mean for the project.
struct GoneTables<'a> {
    /// One of them has a filter.
    has_filtered: bool,
    /// Those whose new names are not selected.
    unselected: BTreeSet<&'a TableName>,
    /// The databases that have lost all their tables, other than by a rename within the selection. The catalog shows no DROP SCHEMA.
    emptied_databases: BTreeSet<&'a str>,
}

/// The facts about the project that decide what a change of one table leads to.
#[derive(Clone, Copy, Debug, Default)]
struct ChangeRules<'a> {
    /// The destination is a queue.
    publishes: bool,
    /// A renamed column matters: a filter names the table's columns, or merged tables must agree on them.
    depends_on_names: bool,
    /// The start of the present copy set, if there is one.
    copy_set_start: Option<&'a Position>,
}

/// The action for a change that is not handled as a redefinition of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChangeAction {
    /// Send the rows to the queue again. If that is not allowed, report the topic as stale.
    Resend(CopyMode),
    /// Report the topic as stale.
    ReportStale,
    /// Compare, rebuild or park the table, as for a change with this effect.
    TakeOver(SchemaEffect),
    /// Only record the change: the table's rows still replicate.
    Skip,
    /// Record the change, and let a copy of the table begin again with the new definition.
    RestartCopy,
}

/// Whether a changed table's rows are sent to a queue again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resending {
    Scheduled,
    /// The destination is no queue, the table is not selected, or the user must ask for it.
    NotAllowed,
}

impl<'a> CatalogEntry<'a> {
    fn new(captured: &'a CapturedTable, record: &'a TableStateRecord, is_listed: bool) -> Self {
        Self {
            captured,
            detached: record.tables.get(&captured.name),
            seen: record.seen_changes.get(&captured.name),
            is_listed,
        }
    }

    /// Whether the table is neither listed nor has a state yet.
    fn is_unknown(&self) -> bool {
        !self.is_listed && self.detached.is_none()
    }

    /// Whether the source has created the table, and the destination does not have it yet.
    fn is_new(&self) -> bool {
        match self.detached {
            Some(table) => table.is_new(),
            None => !self.is_listed,
        }
    }

    /// Whether the user has asked for a copy of the table since the change.
    fn is_requested_after(&self, change: &SchemaChange) -> bool {
        match (self.detached, &change.position) {
            (Some(table), Some(at)) => table.was_requested_after(at),
            _ => false,
        }
    }

    /// Whether the change still needs an action. A dropped table needs one whatever was requested.
    fn is_due(&self, change: &SchemaChange) -> bool {
        change.is_after(self.seen) && (self.captured.is_gone || !self.is_requested_after(change))
    }

    /// The table's last redefinition. For a table that has none, a change without a position stands for its creation.
    fn redefinition(&self) -> SchemaChange {
        if let Some(change) = self.captured.redefinition() {
            return change.clone();
        }

        let name = &self.captured.name;
        let effect = if self.captured.is_gone {
            SchemaEffect::Removal
        } else {
            SchemaEffect::Definition
        };
        SchemaChange::of_table(name, effect, format!("{name} is new"))
    }

    /// The refusal of the table's redefinition.
    fn refusal(&self, gone: &GoneTables<'_>) -> SchemaChangeRefusal {
        let name = &self.captured.name;
        let obstacle = if !self.captured.is_gone {
            (self.is_new() && gone.has_filtered).then_some("it may be a renamed table that had a filter")
        } else if self.is_new() {
            None
        } else if gone.unselected.contains(name) {
            Some(SchemaChangeRefusal::LEFT_SELECTION)
        } else {
            let is_emptied = gone.emptied_databases.contains(name.database.as_str());
            is_emptied.then_some(SchemaChangeRefusal::DROPPED_DATABASE)
        };

        SchemaChangeRefusal {
            obstacle,
            ..SchemaChangeRefusal::default()
        }
    }

    /// How a redefined table is sent to a queue again. If rows may be gone, only a rebuild removes their messages.
    fn resend_mode(&self) -> CopyMode {
        match self.captured.last(SchemaEffect::Rows) {
            Some(change) if change.is_after(self.seen) => CopyMode::Rebuild,
            _ => CopyMode::Recopy,
        }
    }

    /// Decides what one new change of the table leads to.
    fn action_for(&self, change: &SchemaChange, rules: ChangeRules<'_>) -> ChangeAction {
        let changes_values = change.effect == SchemaEffect::Values;
        if changes_values && rules.publishes {
            let mode = if change.backfills {
                CopyMode::Recopy
            } else {
                CopyMode::Rebuild
            };
            return ChangeAction::Resend(mode);
        }
        if change.backfills {
            return ChangeAction::ReportStale;
        }

        if self.is_due(change) {
            if change.may_rename && rules.depends_on_names {
                return ChangeAction::TakeOver(SchemaEffect::Definition);
            }
            if changes_values {
                return ChangeAction::TakeOver(SchemaEffect::Values);
            }
        }

        // For a queue, the worker continues with the new columns.
        let is_during_copy_set = rules
            .copy_set_start
            .is_some_and(|start| change.is_after(Some(start)));
        if is_during_copy_set && !rules.publishes {
            ChangeAction::RestartCopy
        } else {
            ChangeAction::Skip
        }
    }
}

/// Captured tables or views by name.
type CapturedByName = BTreeMap<TableName, CapturedTable>;

/// Separates the views from the tables.
fn views_and_tables(mut captured: Vec<CapturedTable>) -> (CapturedByName, CapturedByName) {
    // For a name that was dropped and created again, the new table comes last and so replaces the old one.
    captured.sort_by_key(|table| !table.is_gone);
    captured
        .into_iter()
        .map(|table| (table.name.clone(), table))
        .partition(|(_, table)| table.is_view)
}

/// The position of a table's last change of any effect.
fn last_change_position(table: &CapturedTable) -> Option<&Position> {
    let positions = table.changes.iter().filter_map(|change| change.position.as_ref());
    positions.reduce(|last, at| if last < at { at } else { last })
}

/// Follows the catalog of a source that logs no DDL, and alters the destination's tables in place where it can.
pub(crate) struct CatalogFollower {
    pub(super) settings: Arc<TableSyncSettings>,
    pub(super) states: Arc<TableStates>,
    pub(super) history: Arc<CatalogHistory>,
    pub(super) policy: Arc<ChangePolicy>,
    pub(super) merged: Arc<MergedGroups>,
}

impl CatalogFollower {
    pub(crate) fn new(
        states: Arc<TableStates>,
        history: Arc<CatalogHistory>,
        policy: Arc<ChangePolicy>,
        merged: Arc<MergedGroups>,
    ) -> Self {
        Self {
            settings: states.settings.clone(),
            states,
            history,
            policy,
            merged,
        }
    }

    /// The project's tables as the metadata lists them now.
    pub(crate) fn listed_tables(&self) -> Result<Vec<TableNameMapping>, Failure> {
        self.settings.with_project(all_mappings)
    }

    /// Acts on the changes that capture has found in the catalog.
    pub(crate) async fn follow_catalog(&self) -> Result<CatalogChanges, Failure> {
        let Some(catalog) = self.settings.catalog.as_deref() else {
            return Ok(CatalogChanges::NotFound);
        };
        let before = self.states.record();
        let follows = self.settings.plan.follows_ddl();
        if !follows {
            self.refuse_redefined(catalog).await?;
        }

        let captured = match catalog.captured_tables().await {
            // The Store stops the project, and knows whether the source has also lost commits.
            Err(lost) if !follows && lost.code() == codes::src::LOG_PURGED => {
                return Ok(CatalogChanges::NotFound);
            }
            captured => captured?,
        };
        let (views, tables) = views_and_tables(captured);
        let selection = self.settings.selection()?;

        let seen_changes = self
            .follow_captured_tables(catalog, &tables, &before, &selection)
            .await?;
        let mut seen_views = BTreeMap::new();
        for view in views.into_values() {
            if let Some(at) = self.follow_view(&view, &selection).await? {
                seen_views.insert(view.name, at);
            }
        }

        let has_new_changes = seen_changes != before.seen_changes;
        self.states
            .update(|record| {
                if has_new_changes {
                    record.is_aligned = false;
                }
                record.seen_changes = seen_changes;
                record.seen_views = seen_views;
            })
            .await?;
        self.states.report().await?;

        if has_new_changes || before.tables != self.states.record().tables {
            Ok(CatalogChanges::Found)
        } else {
            Ok(CatalogChanges::NotFound)
        }
    }

    /// Acts on the changes of those tables that concern the project. Returns the position of each one's last change.
    async fn follow_captured_tables(
        &self,
        catalog: &dyn ColumnChanges,
        tables: &CapturedByName,
        record: &TableStateRecord,
        selection: &TableSelection<'_>,
    ) -> Result<BTreeMap<TableName, Position>, Failure> {
        let follows = self.settings.plan.follows_ddl();
        let gone = self.gone_tables(tables, selection);

        let mut seen_changes = BTreeMap::new();
        for (name, table) in tables {
            let entry = CatalogEntry::new(table, record, selection.listed.contains_key(name));
            let is_selected = !table.is_gone && selection.destination(name).is_some();
            let has_table_state = entry.detached.is_some_and(|state| !state.is_view);
            let concerns_project = entry.is_listed || (follows && is_selected) || has_table_state;
            if !concerns_project {
                continue;
            }

            self.follow_table(catalog, &entry, record, &gone).await?;
            if let Some(at) = last_change_position(table) {
                seen_changes.insert(name.clone(), at.clone());
            }
        }
        Ok(seen_changes)
    }

    fn gone_tables<'t>(&self, tables: &'t CapturedByName, selection: &TableSelection<'_>) -> GoneTables<'t> {
        let gone = || tables.values().filter(|table| table.is_gone);
        let is_selected = |name: &TableName| selection.destination(name).is_some();

        let mut emptied_databases: BTreeSet<&str> =
            gone().map(|table| table.name.database.as_str()).collect();
        for table in tables.values() {
            let remains = !table.is_gone || table.renamed_to.is_some();
            if remains && selection.listed.contains_key(&table.name) {
                emptied_databases.remove(table.name.database.as_str());
            }
        }

        let unselected = gone().filter(|table| table.renamed_to.as_ref().is_some_and(|to| !is_selected(to)));
        GoneTables {
            has_filtered: gone().any(|table| self.policy.is_filtered(&table.name)),
            unselected: unselected.map(|table| &table.name).collect(),
            emptied_databases,
        }
    }

    /// Schedules the replacement of a changed view. Returns the position of its last change that was acted on.
    async fn follow_view(
        &self,
        view: &CapturedTable,
        selection: &TableSelection<'_>,
    ) -> Result<Option<Position>, Failure> {
        let name = &view.name;
        let record = self.states.record();
        let seen = record.seen_views.get(name);

        // A table of the same name must be dropped before the view is created.
        let is_table =
            selection.listed.contains_key(name) || record.tables.get(name).is_some_and(|t| !t.is_view);
        let is_replicated = !is_table && selection.destination(name).is_some();
        let change = match view.redefinition() {
            Some(change) if is_replicated && change.is_after(seen) => change,
            _ => return Ok(seen.cloned()),
        };

        let is_edited = self.settings.with_project(edited_objects)?.contains(name);
        let mut obstacle = self.policy.rebuild_obstacle(&BTreeSet::new()).await?;
        if obstacle.is_none() && is_edited {
            obstacle = Some("it was edited by hand".to_owned());
        }

        if let Some(obstacle) = obstacle {
            let (context, _) = self.states.owner()?;
            context
                .log
                .warn(format!("{}; it is not replaced: {obstacle}", change.description));
        } else {
            self.policy.detach(change, None).await?;
        }
        Ok(change.position.clone())
    }

    /// Acts on the changes of one table. `record` has the states from before any change was acted on.
    async fn follow_table(
        &self,
        catalog: &dyn ColumnChanges,
        entry: &CatalogEntry<'_>,
        record: &TableStateRecord,
        gone: &GoneTables<'_>,
    ) -> Result<(), Failure> {
        let table = entry.captured;
        let redefinition = entry.redefinition();
        let refusal = entry.refusal(gone);

        if !table.is_gone
            && let Some(obstacle) = &table.obstacle
        {
            // The table is parked whatever the policy, because it returns by itself once the cause is removed.
            let failure = Failure::new(
                refusal.code,
                format!("its changes cannot be captured: {obstacle}"),
            );
            return self
                .policy
                .detach(&redefinition, Some(ParkCause::from(&failure)))
                .await;
        }

        // A redefinition leads to a new copy, which covers the table's other changes.
        if entry.is_due(&redefinition) || entry.is_unknown() {
            return self
                .follow_redefinition(catalog, entry, &redefinition, refusal)
                .await;
        }

        let rules = ChangeRules {
            publishes: self.settings.publishes(),
            depends_on_names: self.policy.is_filtered(&table.name) || self.settings.merges,
            copy_set_start: record.copy_set.as_ref().map(|copy_set| &copy_set.from),
        };
        for change in table.changes.iter().filter(|change| change.is_after(entry.seen)) {
            let action = entry.action_for(change, rules);
            self.act_on_change(&table.name, change, action).await?;
        }
        Ok(())
    }

    /// Schedules the copy of a table that was created, redefined or dropped, or parks it.
    async fn follow_redefinition(
        &self,
        catalog: &dyn ColumnChanges,
        entry: &CatalogEntry<'_>,
        change: &SchemaChange,
        refusal: SchemaChangeRefusal,
    ) -> Result<(), Failure> {
        let name = &entry.captured.name;

        if !entry.captured.is_gone {
            if let Some(obstacle) = catalog.copy_obstacle(name).await? {
                return self.policy.detach(change, Some(ParkCause::from(&obstacle))).await;
            }
            if entry.is_listed
                && self.resend(change, name, entry.resend_mode()).await? == Resending::Scheduled
            {
                return Ok(());
            }
        }

        if entry.is_unknown()
            && Box::pin(self.merged.add_merge_member(name, change, refusal)).await? == NewMember::Handled
        {
            return Ok(());
        }

        // A requested copy has the user's consent, and a new table needs none because it replaces nothing.
        let replaces_nothing = entry.is_new() && refusal.obstacle.is_none();
        if entry.is_requested_after(change) || replaces_nothing {
            return self.policy.detach(change, None).await;
        }
        self.policy.take_over_or_stop(change, refusal).await
    }

    /// Carries out the decision of [`CatalogEntry::action_for`].
    async fn act_on_change(
        &self,
        name: &TableName,
        change: &SchemaChange,
        action: ChangeAction,
    ) -> Result<(), Failure> {
        match action {
            ChangeAction::Resend(mode) => {
                if self.resend(change, name, mode).await? == Resending::NotAllowed {
                    self.report_stale_after(name, change).await?;
                }
            }
            ChangeAction::ReportStale => self.report_stale_after(name, change).await?,
            ChangeAction::TakeOver(effect) => {
                let change = SchemaChange {
                    effect,
                    ..change.clone()
                };
                self.policy
                    .take_over_or_stop(&change, SchemaChangeRefusal::default())
                    .await?;
            }
            ChangeAction::Skip => self.history.record_event(change, Decision::Skip).await?,
            ChangeAction::RestartCopy => {
                self.history.record_event(change, Decision::Skip).await?;
                self.states.update(|record| record.restart(name)).await?;
            }
        }
        Ok(())
    }

    /// Schedules resending a changed table's rows to a queue, while its changes continue.
    async fn resend(
        &self,
        change: &SchemaChange,
        name: &TableName,
        mode: CopyMode,
    ) -> Result<Resending, Failure> {
        let Some(destination) = self.settings.selection()?.destination(name) else {
            return Ok(Resending::NotAllowed);
        };
        if !self.settings.publishes() || self.policy.rebuild_obstacle(&change.objects).await?.is_some() {
            return Ok(Resending::NotAllowed);
        }

        let now_ms = self.settings.metadata.now_ms();
        let table = DetachedTable::waiting(destination, mode, change.description.clone(), now_ms);
        self.states.update(|record| record.resend(name, table)).await?;
        self.history.record_event(change, Decision::Rebuild).await?;
        Ok(Resending::Scheduled)
    }

    /// Reports that a change has left the table's topic stale.
    async fn report_stale_after(&self, name: &TableName, change: &SchemaChange) -> Result<(), Failure> {
        self.states
            .stale_topics()
            .report_stale([(name.clone(), change.description.clone())].into())
            .await?;
        Ok(())
    }

    /// Without `incremental.ddl: follow`: refuses to copy a table whose changes can no longer be decoded.
    pub(crate) async fn refuse_redefined(&self, catalog: &dyn ColumnChanges) -> Result<(), Failure> {
        let record = self.states.record();
        let copied = record.waiting().chain(record.members());
        let names: Vec<TableName> = copied.map(|(name, _)| name.clone()).collect();
        if names.is_empty() {
            return Ok(());
        }

        match catalog.redefined(&names).await? {
            Some((name, how)) => {
                Err(Failure::new(codes::apply::DDL_NOT_FOLLOWED, format!("{name} {how}")).of_table(&name))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{ContinuityProof, LsnPosition};

    use super::*;

    fn name() -> TableName {
        TableName::new("d", "t")
    }

    fn position(lsn: u64) -> Position {
        Position::from(LsnPosition {
            system: 1,
            lsn,
            part: 0,
            proof: ContinuityProof::default(),
        })
    }

    /// A change at position 10.
    fn change(effect: SchemaEffect) -> SchemaChange {
        SchemaChange {
            position: Some(position(10)),
            ..SchemaChange::of_table(&name(), effect, String::new())
        }
    }

    /// The action for a change of a listed table that has this state.
    fn action(
        change: &SchemaChange,
        detached: Option<&DetachedTable>,
        rules: ChangeRules<'_>,
    ) -> ChangeAction {
        let captured = CapturedTable {
            name: name(),
            changes: vec![change.clone()],
            is_view: false,
            is_gone: false,
            renamed_to: None,
            obstacle: None,
        };
        let entry = CatalogEntry {
            captured: &captured,
            detached,
            seen: None,
            is_listed: true,
        };
        entry.action_for(change, rules)
    }

    #[test]
    fn changed_values_take_a_table_over_unless_a_later_copy_is_requested() {
        let values = change(SchemaEffect::Values);
        let rules = ChangeRules::default();
        let requested = DetachedTable {
            requested_at: Some(position(20)),
            ..DetachedTable::waiting(name(), CopyMode::Recopy, String::new(), 0)
        };

        assert_eq!(
            action(&values, None, rules),
            ChangeAction::TakeOver(SchemaEffect::Values)
        );
        assert_eq!(action(&values, Some(&requested), rules), ChangeAction::Skip);
    }

    #[test]
    fn a_queue_gets_changed_values_again_and_is_stale_after_other_backfills() {
        let queue = ChangeRules {
            publishes: true,
            ..ChangeRules::default()
        };
        let mut values = change(SchemaEffect::Values);
        assert_eq!(
            action(&values, None, queue),
            ChangeAction::Resend(CopyMode::Rebuild)
        );

        values.backfills = true;
        assert_eq!(
            action(&values, None, queue),
            ChangeAction::Resend(CopyMode::Recopy)
        );

        let mut columns = change(SchemaEffect::Columns);
        columns.backfills = true;
        assert_eq!(action(&columns, None, queue), ChangeAction::ReportStale);
    }

    #[test]
    fn a_rename_is_a_redefinition_only_where_names_matter() {
        let mut rename = change(SchemaEffect::Alteration);
        rename.may_rename = true;
        let filtered = ChangeRules {
            depends_on_names: true,
            ..ChangeRules::default()
        };

        assert_eq!(action(&rename, None, ChangeRules::default()), ChangeAction::Skip);
        assert_eq!(
            action(&rename, None, filtered),
            ChangeAction::TakeOver(SchemaEffect::Definition)
        );
    }

    #[test]
    fn a_change_after_the_start_of_a_copy_set_restarts_a_copy_except_to_a_queue() {
        let columns = change(SchemaEffect::Columns);
        let earlier = position(5);
        let later = position(20);
        let mut rules = ChangeRules {
            copy_set_start: Some(&later),
            ..ChangeRules::default()
        };
        assert_eq!(action(&columns, None, rules), ChangeAction::Skip);

        rules.copy_set_start = Some(&earlier);
        assert_eq!(action(&columns, None, rules), ChangeAction::RestartCopy);

        rules.publishes = true;
        assert_eq!(action(&columns, None, rules), ChangeAction::Skip);
    }
}
