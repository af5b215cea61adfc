//! Turns the schema changes of a source that logs no DDL into table states.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{CapturedTable, ColumnChanges, SchemaChange, SchemaEffect};
use oms_core::{Failure, Position, TableName, TableNameMapping, codes};
use oms_plan::all_mappings;

use super::policy::{edited_objects, not_rebuilt};
use crate::{
    definitions::{Decision, SchemaChangeRefusal},
    table_sync::{
        TableStates,
        state::{
            record::TableStateRecord,
            selection::TableSelection,
            transitions::{CopyMode, DetachedTable, ParkCause},
        },
    },
};

impl TableStates {
    /// The project's tables as the metadata lists them now.
    pub(crate) fn listed_tables(&self) -> Result<Vec<TableNameMapping>, Failure> {
        self.settings.with_project(all_mappings)
    }

    /// Whether the destination's table is going to be replaced, so that its definition no longer matters.
    pub(crate) fn is_rebuilt(&self, name: &TableName) -> bool {
        self.record()
            .tables
            .get(name)
            .is_some_and(|table| table.mode == CopyMode::Rebuild)
    }

    /// Whether added and dropped columns are replicated to the destination's present table.
    pub(crate) fn takes_columns(&self, name: &TableName) -> bool {
        !self.is_rebuilt(name)
            && self
                .record()
                .tables
                .get(name)
                .is_none_or(|table| !table.is_parked())
    }

    /// Judges the changes that capture has found in the catalog. Says whether there were any.
    pub(crate) async fn follow_catalog(&self) -> Result<bool, Failure> {
        let Some(catalog) = self.settings.catalog.as_deref() else {
            return Ok(false);
        };
        let (before, follows) = (self.record(), self.settings.plan.follows_ddl());
        if !follows {
            self.refuse_redefined(catalog).await?;
        }
        let mut captured = match catalog.captured_tables().await {
            // The Store stops the project, and knows whether the source has also lost commits.
            Err(lost) if !follows && lost.code() == codes::src::LOG_PURGED => return Ok(false),
            captured => captured?,
        };
        // For a name that was dropped and created again, the new table counts.
        captured.sort_by_key(|table| !table.is_gone);
        let (views, captured): (BTreeMap<_, _>, BTreeMap<_, _>) = captured
            .into_iter()
            .map(|t| (t.name.clone(), t))
            .partition(|(_, table)| table.is_view);
        let selection = self.settings.selection()?;
        let hides_something =
            |table: &CapturedTable| table.is_gone && self.settings.filtered.contains(&table.name);
        let may_expose = captured.values().any(hides_something);
        let mut seen = BTreeMap::new();
        for table in captured.values() {
            let is_listed = selection.listed.contains_key(&table.name);
            let is_new = !table.is_gone && selection.destination(&table.name).is_some();
            if is_listed || follows && is_new || before.tables.get(&table.name).is_some_and(|t| !t.is_view) {
                self.follow_table(catalog, table, &before, is_listed, may_expose)
                    .await?;
                let positions = table.changes.iter().filter_map(|change| change.position.as_ref());
                let last = positions.reduce(|a, b| if a < b { b } else { a });
                seen.extend(last.map(|at| (table.name.clone(), at.clone())));
            }
        }
        let mut seen_views = BTreeMap::new();
        for view in views.into_values() {
            let seen = self.follow_view(&view, &selection).await?;
            seen_views.extend(seen.map(|at| (view.name, at)));
        }
        let has_news = seen != before.seen_changes;
        self.update(|record| {
            record.is_aligned &= !has_news;
            (record.seen_changes, record.seen_views) = (seen, seen_views);
        })
        .await?;
        self.report().await?;
        Ok(has_news || before.tables != self.record().tables)
    }

    /// Schedules the replacement of a changed view. Returns the position of its last change that was acted on.
    async fn follow_view(
        &self,
        view: &CapturedTable,
        selection: &TableSelection<'_>,
    ) -> Result<Option<Position>, Failure> {
        let (name, record) = (&view.name, self.record());
        let seen = record.seen_views.get(name);
        // A table of its name must go first.
        let is_table =
            selection.listed.contains_key(name) || record.tables.get(name).is_some_and(|t| !t.is_view);
        let is_followed = !is_table && selection.destination(name).is_some();
        let Some(change) = view
            .redefinition()
            .filter(|change| is_followed && change.is_after(seen))
        else {
            return Ok(seen.cloned());
        };
        let is_edited = self.settings.with_project(edited_objects)?.contains(name);
        let edited = is_edited.then(|| "it was edited by hand".to_owned());
        match self.rebuild_obstacle(&BTreeSet::new()).await?.or(edited) {
            Some(obstacle) => self
                .owner()?
                .0
                .log
                .warn(format!("{}; it is not replaced: {obstacle}", change.description)),
            None => self.detach(change, None).await?,
        }
        Ok(change.position.clone())
    }

    /// Schedules resending a changed table's rows to a queue, while its changes continue. Returns whether that is allowed.
    async fn resend(&self, change: &SchemaChange, name: &TableName, mode: CopyMode) -> Result<bool, Failure> {
        let destination = self.settings.selection()?.destination(name);
        let Some(destination) = destination.filter(|_| self.settings.publishes()) else {
            return Ok(false);
        };
        if self.rebuild_obstacle(&change.objects).await?.is_some() {
            return Ok(false);
        }
        let table = DetachedTable::waiting(
            destination,
            mode,
            change.description.clone(),
            self.settings.metadata.now_ms(),
        );
        self.update(|record| record.resend(name, table)).await?;
        self.record_event(change, Decision::Rebuild).await?;
        Ok(true)
    }

    async fn follow_table(
        &self,
        catalog: &dyn ColumnChanges,
        table: &CapturedTable,
        record: &TableStateRecord,
        is_listed: bool,
        may_expose: bool,
    ) -> Result<(), Failure> {
        let (name, detached) = (&table.name, record.tables.get(&table.name));
        let seen = record.seen_changes.get(name);
        let is_requested = |change: &SchemaChange| {
            let known = detached.zip(change.position.as_ref());
            known.is_some_and(|(table, at)| table.was_requested_after(at))
        };
        let is_due =
            |change: &SchemaChange| change.is_after(seen) && (table.is_gone || !is_requested(change));
        let is_new = detached.map_or(!is_listed, |t| t.is_new());
        let change = table.redefinition().cloned().unwrap_or_else(|| {
            let effect = match table.is_gone {
                true => SchemaEffect::Removal,
                false => SchemaEffect::Definition,
            };
            SchemaChange::of_table(name, effect, format!("{name} is new"))
        });
        let refusal = SchemaChangeRefusal {
            obstacle: (is_new && may_expose && !table.is_gone)
                .then_some("it may be a renamed table that had a filter"),
            ..SchemaChangeRefusal::default()
        };
        if let Some(obstacle) = table.obstacle.as_ref().filter(|_| !table.is_gone) {
            // Whatever the policy: it comes back by itself once the cause is removed.
            let message = format!("its changes cannot be captured: {obstacle}");
            return self
                .detach(
                    &change,
                    Some(ParkCause::from(&Failure::new(refusal.code, message))),
                )
                .await;
        }
        if is_due(&change) || !is_listed && detached.is_none() {
            if !table.is_gone
                && let Some(obstacle) = catalog.copy_obstacle(name).await?
            {
                return self.detach(&change, Some(ParkCause::from(&obstacle))).await;
            }
            let mode = match table
                .last(SchemaEffect::Rows)
                .is_some_and(|rows| rows.is_after(seen))
            {
                true => CopyMode::Rebuild,
                false => CopyMode::Recopy,
            };
            if is_listed && !table.is_gone && self.resend(&change, name, mode).await? {
                return Ok(());
            }
            if !is_listed
                && detached.is_none()
                && Box::pin(self.add_merge_member(name, &change, refusal)).await?
            {
                return Ok(());
            }
            // A new table replaces nothing.
            if is_requested(&change) || is_new && refusal.obstacle.is_none() {
                return self.detach(&change, None).await;
            }
            return match self.take_over(&change, refusal).await? {
                Some(obstacle) => Err(not_rebuilt(&change, &obstacle)),
                None => Ok(()),
            };
        }
        for change in table.changes.iter().filter(|change| change.is_after(seen)) {
            // Filters name columns, and merged tables must agree on them.
            let breaks_names = change.may_rename && (self.is_filtered(name) || self.settings.merges);
            if change.effect == SchemaEffect::Values && self.settings.publishes() {
                let mode = if change.backfills {
                    CopyMode::Recopy
                } else {
                    CopyMode::Rebuild
                };
                if !self.resend(change, name, mode).await? {
                    self.report_stale([(name.clone(), change.description.clone())].into())
                        .await?;
                }
            } else if change.backfills {
                self.report_stale([(name.clone(), change.description.clone())].into())
                    .await?;
            } else if (change.effect == SchemaEffect::Values || breaks_names) && is_due(change) {
                let change = SchemaChange {
                    effect: if breaks_names {
                        SchemaEffect::Definition
                    } else {
                        change.effect
                    },
                    ..change.clone()
                };
                if let Some(obstacle) = self.take_over(&change, SchemaChangeRefusal::default()).await? {
                    return Err(not_rebuilt(&change, &obstacle));
                }
            } else {
                self.record_event(change, Decision::Skip).await?;
                // For a queue, the worker continues with the new columns.
                if !self.settings.publishes()
                    && record
                        .batch
                        .as_ref()
                        .is_some_and(|batch| change.is_after(Some(&batch.from)))
                {
                    self.update(|record| record.restart(name)).await?;
                }
            }
        }
        Ok(())
    }

    /// Without `incremental.ddl: follow`: refuses to copy a table whose changes can no longer be decoded.
    pub(crate) async fn refuse_redefined(&self, catalog: &dyn ColumnChanges) -> Result<(), Failure> {
        let record = self.record();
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
