//! Turns the schema changes of a source that logs no DDL into table states.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{CapturedTable, ColumnChanges};
use oms_core::{Failure, Position, TableName, TableNameMapping, codes};
use oms_plan::{all_mappings, mappings};

use super::{
    SchemaChange, TableStates,
    policy::not_rebuilt,
    record::{CopyMode, ParkCause, TablePhase, TableStateRecord},
};

fn is_after(change: Option<&Position>, known: Option<&Position>) -> bool {
    change.is_some_and(|change| known.is_none_or(|known| change > known))
}

impl TableStates {
    /// The project's tables as the metadata lists them now.
    pub(crate) fn listed_tables(&self) -> Result<Vec<TableNameMapping>, Failure> {
        self.settings.with_project(mappings)
    }

    /// Whether the destination's table is going to be replaced, so that its definition no longer matters.
    pub(super) fn is_rebuilt(&self, name: &TableName) -> bool {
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

    /// Under `incremental.ddl: follow`: detaches the tables that are new or have changed. Says whether any state has changed.
    pub(crate) async fn follow_catalog(&self, catalog: &dyn ColumnChanges) -> Result<bool, Failure> {
        let before = self.record();
        let mut captured = catalog.captured_tables().await?;
        // Of a name that was dropped and created again, the new table counts.
        captured.sort_by_key(|table| !table.is_gone);
        let captured: BTreeMap<TableName, CapturedTable> =
            captured.into_iter().map(|t| (t.name.clone(), t)).collect();
        let listed: BTreeSet<TableName> = self
            .settings
            .with_project(|project| all_mappings(project).into_iter().map(|m| m.source).collect())?;
        let hides_something =
            |table: &CapturedTable| table.is_gone && self.settings.filtered.contains(&table.name);
        let may_expose = captured.values().any(hides_something);
        let mut seen = BTreeMap::new();
        for table in captured.values() {
            let is_listed = listed.contains(&table.name);
            let is_new = || {
                let selects = |project: &_| self.settings.destination(project, &table.name).is_some();
                self.settings
                    .with_project(selects)
                    .map(|is_selected| is_selected && !table.is_gone)
            };
            if is_listed || before.tables.contains_key(&table.name) || is_new()? {
                self.follow_table(table, &before, (is_listed, may_expose)).await?;
                let changes = [&table.redefined_at, &table.adjusted_at].into_iter().flatten();
                let last = changes.reduce(|a, b| if a < b { b } else { a });
                seen.extend(last.map(|at| (table.name.clone(), at.clone())));
            }
        }
        self.update(|record| record.seen_changes = seen).await?;
        self.report().await?;
        Ok(before.tables != self.record().tables)
    }

    async fn follow_table(
        &self,
        table: &CapturedTable,
        record: &TableStateRecord,
        (is_listed, may_expose): (bool, bool),
    ) -> Result<(), Failure> {
        let (name, detached) = (&table.name, record.tables.get(&table.name));
        let is_due = |at: &Option<Position>| {
            let is_known = |at: &Position| detached.is_some_and(|t| t.was_requested_after(at));
            is_after(at.as_ref(), record.seen_changes.get(name))
                && (table.is_gone || table.obstacle.is_some() || !at.as_ref().is_some_and(is_known))
        };
        let is_new = detached.map_or(!is_listed, |t| t.is_new);
        let mut change = SchemaChange {
            objects: BTreeSet::from([name.clone()]),
            are_views: false,
            may_remove: table.is_gone,
            obstacle: (is_new && may_expose && !table.is_gone)
                .then_some("it may be a renamed table that had a filter"),
            code: codes::apply::TABLE_NOT_STREAMING,
            reason: format!(
                "{name} {}",
                if table.how.is_empty() {
                    "is new"
                } else {
                    &table.how
                }
            ),
        };
        if let Some(obstacle) = table.obstacle.as_ref().filter(|_| !table.is_gone) {
            // Whatever the policy: it comes back by itself once the cause is removed.
            let words = format!("its changes cannot be captured: {obstacle}");
            return self
                .detach(&change, Some(ParkCause::from(&Failure::new(change.code, words))))
                .await;
        }
        if is_due(&table.redefined_at) || !is_listed && detached.is_none() {
            let is_requested = detached
                .zip(table.redefined_at.as_ref())
                .is_some_and(|(t, at)| t.was_requested_after(at));
            // A new table replaces nothing.
            if is_requested || is_new && change.obstacle.is_none() {
                return self.detach(&change, None).await;
            }
            return match self.take_over(&change).await? {
                Some(obstacle) => Err(not_rebuilt(&change, &obstacle)),
                None => Ok(()),
            };
        }
        if is_due(&table.adjusted_at) {
            change.reason = format!("{name} has other defaults, indexes or constraints");
            match self.rebuild_obstacle(&change.objects).await? {
                Some(obstacle) if !is_new => {
                    let words = format!(
                        "{}, which the destination lacks; it is not rebuilt: {obstacle}",
                        change.reason
                    );
                    self.owner()?.0.log.warn(words);
                }
                _ => return self.detach(&change, None).await,
            }
        }
        let from = record.batch.as_ref().map(|batch| &batch.from);
        if from.is_some() && is_after(table.columns_changed_at.as_ref(), from) {
            self.update(|record| record.restart(name)).await?;
        }
        Ok(())
    }

    /// Without `incremental.ddl: follow`: refuses to copy a table whose changes can no longer be decoded.
    pub(crate) async fn refuse_redefined(&self, catalog: &dyn ColumnChanges) -> Result<(), Failure> {
        let record = self.record();
        let copied = record
            .in_phase(TablePhase::Waiting)
            .chain(record.in_phase(TablePhase::Copying));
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
