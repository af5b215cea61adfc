//! Follows the schema changes of a source that logs no DDL without copying rows.
//!
//! The catalog shows only the present, while the main stream may be behind. So changes that let a table accept more are made at
//! once, and the others when the stream has passed the last change.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{ColumnChanges, SchemaChange, SchemaEffect, TableAlteration};
use oms_core::{Claim, Failure, Position, Record, TableName, codes};
use oms_schema::{AlterScope, ChangeStage, ColumnHistory, PlannedChange, TablePart};

use super::{alter::TriedChange, catalog::CatalogFollower, merged::alter_merged_once};
use crate::{
    definitions::{Decision, Permissions, SchemaChangeRefusal, decide},
    table_sync::{
        outcome::{CatalogChanges, PreparedTables, StateChange},
        refused_rows::failed_change::is_about_a_row,
        state::{record::TableStateRecord, transitions::TablePhase},
    },
};

/// The record list that has one record for each dropped column that was handled. A drop is handled only once, so that a column
/// of that name which the user keeps or adds afterwards stays.
const DROPPED_COLUMNS_LIST: &str = "dropped-columns";

/// The position that the main stream must reach before tables are restricted: the latest of its own position `at`, the last
/// schema change, and the end of safe mode.
fn restriction_position<'a>(
    record: &'a TableStateRecord,
    at: &'a Position,
    safe_until: Option<&'a Position>,
) -> &'a Position {
    let mut latest = at;
    for position in record.seen_changes.values().chain(safe_until) {
        if latest < position {
            latest = position;
        }
    }
    latest
}

/// Whether the table needs the change before its next rows, wherever the main stream is.
fn is_needed_at_once(record: &TableStateRecord, table: &TableName, change: &PlannedChange) -> bool {
    if change.stage <= ChangeStage::Relax {
        return true;
    }

    // The comparison of a table that has left the stream needs its new key.
    let may_change_key = matches!(change.difference.part, TablePart::Type | TablePart::Unique);
    let state = record.tables.get(table);
    may_change_key && state.is_some_and(|state| state.phase == TablePhase::Waiting)
}

/// Leaves only those changes in the plan that are made now, with the main stream at `at`. Returns the streaming tables that
/// have further changes, each with the position at which those are made.
fn defer_restrictions(
    plan: &mut [TableAlteration],
    record: &TableStateRecord,
    at: &Position,
    restrict_at: &Position,
) -> BTreeMap<TableName, Position> {
    let mut deferred = BTreeMap::new();
    for TableAlteration { names, changes, .. } in plan {
        let is_streaming = !record.tables.contains_key(&names.source);
        if is_streaming && restrict_at == at {
            continue;
        }

        let planned = changes.len();
        changes.retain(|change| is_needed_at_once(record, &names.source, change));
        if is_streaming && changes.len() < planned {
            deferred.insert(names.source.clone(), restrict_at.clone());
        }
    }
    deferred
}

/// Fails for the first table of the plan that cannot be altered in place.
fn check_alterable(plan: &[TableAlteration]) -> Result<(), Failure> {
    for TableAlteration { names, refusal, .. } in plan {
        if let Some(why) = refusal {
            let failure = Failure::new(
                codes::dst::COLUMN_MISSING,
                format!("{}: {why}", names.destination),
            );
            return Err(failure.of_table(&names.source));
        }
    }
    Ok(())
}

/// The destination's first refusal of a change without which its table cannot go on.
fn blocking_refusal(tried: Vec<TriedChange>, record: &TableStateRecord) -> Option<Failure> {
    for TriedChange {
        table,
        change,
        refusal,
        ..
    } in tried
    {
        // An index that is not unique refuses no row, so it may stay.
        let is_harmless = change.difference.part == TablePart::Index;
        if let Some(refusal) = refusal
            && !is_harmless
            && is_needed_at_once(record, &table, &change)
        {
            return Some(refusal.of_table(&table));
        }
    }
    None
}

/// Adds the dropped columns of the histories to [`DROPPED_COLUMNS_LIST`].
async fn record_dropped_columns(
    claim: &dyn Claim,
    histories: BTreeMap<TableName, ColumnHistory>,
) -> Result<(), Failure> {
    for history in histories.into_values() {
        for (column, number) in history.dropped {
            let record = Record {
                list: DROPPED_COLUMNS_LIST.to_owned(),
                number,
                content: column.into(),
            };
            claim.record_writer()?.put(&[record]).await?;
        }
    }
    Ok(())
}

impl CatalogFollower {
    /// The position at which the main stream must pause for changes that wait.
    pub(crate) fn alteration_position(&self) -> Option<Position> {
        self.states.record().altering.values().next().cloned()
    }

    /// Alters the tables before a run from `at`.
    pub(crate) async fn alter_in_place(
        &self,
        at: &Position,
        safe_until: Option<Position>,
    ) -> Result<PreparedTables, Failure> {
        let settings = &self.settings;
        let record = self.states.record();
        let (context, claim) = self.states.owner()?;

        let Some(catalog) = settings.catalog.as_deref() else {
            return Ok(PreparedTables::Current);
        };
        let Some(scope) = self.alter_scope() else {
            return Ok(PreparedTables::Current);
        };
        let alters_all = scope == AlterScope::InPlace;

        let restrict_at = restriction_position(&record, at, safe_until.as_ref());
        let is_nothing_due = record.altering.is_empty() || restrict_at > at;
        if record.is_aligned && is_nothing_due && !settings.merges {
            return Ok(PreparedTables::Current);
        }

        let histories = self.column_histories(catalog, scope).await?;
        let mut plan = self.plan_alterations(&histories, scope).await?;

        // The plan may show a change that has not been acted on. If that changes a state, the plan is out of date.
        if Box::pin(self.follow_catalog()).await? == CatalogChanges::Found {
            return Ok(PreparedTables::Outdated);
        }
        if alters_all
            && settings.merges
            && Box::pin(self.merged.follow_merged_tables(&plan)).await? == StateChange::Changed
        {
            return Ok(PreparedTables::Outdated);
        }

        check_alterable(&plan)?;
        alter_merged_once(&mut plan);
        let deferred = defer_restrictions(&mut plan, &record, at, restrict_at);

        let tried = Box::pin(settings.alter(&context, &*claim, plan, alters_all)).await?;
        let were_changes_expected = !record.is_aligned || !record.altering.is_empty();
        let has_changed = were_changes_expected && tried.iter().any(|tried| tried.refusal.is_none());
        self.record_alterations(&tried, at).await?;

        if let Some(refusal) = blocking_refusal(tried, &record) {
            if !alters_all {
                return Err(refusal);
            }
            Box::pin(self.policy.rebuild(refusal)).await?;
            return Ok(PreparedTables::Outdated);
        }

        if !settings.publishes() {
            record_dropped_columns(&*claim, histories).await?;
        }
        self.states
            .update(|record| {
                record.altering = deferred;
                record.is_aligned = alters_all;
            })
            .await?;
        self.states.report().await?;

        if has_changed {
            Ok(PreparedTables::Outdated)
        } else {
            Ok(PreparedTables::Current)
        }
    }

    /// The changes that the project's DDL policy allows in place; `None` if it allows none.
    fn alter_scope(&self) -> Option<AlterScope> {
        if !self.executes_effect(SchemaEffect::Columns) {
            None
        } else if self.executes_effect(SchemaEffect::Alteration) {
            Some(AlterScope::InPlace)
        } else {
            Some(AlterScope::Columns)
        }
    }

    fn executes_effect(&self, effect: SchemaEffect) -> bool {
        decide(effect, Permissions::new(self.settings.plan.ddl, false)) == Decision::Execute
    }

    /// The tables to plan changes for, each with the changes of its columns. Drops that were handled before are left out.
    async fn column_histories(
        &self,
        catalog: &dyn ColumnChanges,
        scope: AlterScope,
    ) -> Result<BTreeMap<TableName, ColumnHistory>, Failure> {
        let mut captured = catalog.column_histories().await?;
        let (context, _) = self.states.owner()?;
        let handled_drops = match self.settings.sink.records(&context.id) {
            Some(records) => records.read(DROPPED_COLUMNS_LIST, 0, u32::MAX).await?,
            None => Vec::new(),
        };

        let mut histories = BTreeMap::new();
        for name in self.settings.selection()?.listed.into_keys() {
            if !self.states.takes_columns(&name) {
                continue;
            }

            let mut history = captured.remove(&name).unwrap_or_default();
            history
                .dropped
                .retain(|(_, number)| handled_drops.iter().all(|record| record.number != *number));
            if scope == AlterScope::InPlace || history != ColumnHistory::default() {
                histories.insert(name, history);
            }
        }
        Ok(histories)
    }

    /// Plans the changes. If there are any, plans again once the statements of former owners have ended.
    async fn plan_alterations(
        &self,
        histories: &BTreeMap<TableName, ColumnHistory>,
        scope: AlterScope,
    ) -> Result<Vec<TableAlteration>, Failure> {
        let plan = self.settings.alterations(histories.clone(), scope).await?;
        if plan.iter().all(|table| table.changes.is_empty()) {
            return Ok(plan);
        }

        self.settle_ddl().await?;
        self.settings.alterations(histories.clone(), scope).await
    }

    /// Waits until no statement of a former owner runs, whose effect a plan would miss.
    async fn settle_ddl(&self) -> Result<(), Failure> {
        let destinations = self.settings.selection()?.listed.into_values();
        let databases: BTreeSet<String> = destinations.map(|table| table.database).collect();
        let databases: Vec<&str> = databases.iter().map(String::as_str).collect();

        let (_, claim) = self.states.owner()?;
        let mut session = claim.definer(&[]).await?;
        session.settle(&databases).await?;
        session.close().await;
        Ok(())
    }

    /// Adds the changes that were tried to the schema history.
    async fn record_alterations(&self, tried: &[TriedChange], at: &Position) -> Result<(), Failure> {
        for TriedChange {
            table,
            change,
            notes,
            refusal,
        } in tried
        {
            let Some(history) = self.history.open().await? else {
                continue;
            };

            let description = format!("{table}: {}", change.difference.change());
            let event = SchemaChange {
                position: Some(at.clone()),
                ..SchemaChange::of_table(table, SchemaEffect::Alteration, description)
            };
            let executed: &[String] = if refusal.is_none() {
                &change.statements
            } else {
                &[]
            };
            history
                .record(&event, Decision::Execute, executed, notes.clone())
                .await?;
        }
        Ok(())
    }

    /// Schedules the comparison of a table whose refused row precedes its last change. The row may belong to a
    /// definition that is gone again, as after DROP NOT NULL and SET NOT NULL. Gives any other failure back.
    pub(crate) async fn pass_refused_row(&self, failure: Failure, applied: &Position) -> Result<(), Failure> {
        let Some(name) = failure.table() else {
            return Err(failure);
        };

        let record = self.states.record();
        let is_streaming = !record.tables.contains_key(name);
        let has_later_change = record.seen_changes.get(name).is_some_and(|at| at > applied);
        if !is_streaming || !has_later_change || !is_about_a_row(&failure) || self.settings.publishes() {
            return Err(failure);
        }

        let description = format!(
            "a row of an earlier definition of {name} was refused ({})",
            failure.code()
        );
        let change = SchemaChange::of_table(name, SchemaEffect::Values, description);
        match self
            .policy
            .take_over(&change, SchemaChangeRefusal::default())
            .await?
        {
            Some(_obstacle) => Err(failure),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{ContinuityProof, LsnPosition, TableNameMapping};
    use oms_schema::{TableDefinition, differences};

    use super::*;
    use crate::table_sync::state::transitions::{CopyMode, DetachedTable};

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

    /// A plan for one table that relaxes a column, and restricts a column's nullability and a unique key.
    fn plan() -> Vec<TableAlteration> {
        let wanted = TableDefinition::parse("CREATE TABLE `t` (`id` int, `n` int)").unwrap();
        let baseline = TableDefinition::parse("CREATE TABLE `t` (`id` int)").unwrap();

        // The decisions read only the part and the stage of a change.
        let mut changes = Vec::new();
        for (part, stage) in [
            (TablePart::Column, ChangeStage::Relax),
            (TablePart::Nullability, ChangeStage::Restrict),
            (TablePart::Unique, ChangeStage::Restrict),
        ] {
            let mut difference = differences(&wanted, &baseline).remove(0);
            difference.part = part;
            changes.push(PlannedChange {
                difference,
                stage,
                statements: Vec::new(),
            });
        }

        vec![TableAlteration {
            names: TableNameMapping {
                source: name(),
                destination: name(),
            },
            wanted,
            baseline,
            changes,
            refusal: None,
            own_indexes: Vec::new(),
            losses: Vec::new(),
        }]
    }

    fn parts(plan: &[TableAlteration]) -> Vec<TablePart> {
        plan[0]
            .changes
            .iter()
            .map(|change| change.difference.part)
            .collect()
    }

    #[test]
    fn restrictions_wait_for_the_last_change_and_the_end_of_safe_mode() {
        let record = TableStateRecord {
            seen_changes: BTreeMap::from([(name(), position(20))]),
            ..TableStateRecord::default()
        };
        let before_change = position(10);
        let after_change = position(30);

        assert_eq!(*restriction_position(&record, &before_change, None), position(20));
        assert_eq!(*restriction_position(&record, &after_change, None), after_change);
        assert_eq!(
            *restriction_position(&record, &before_change, Some(&after_change)),
            after_change
        );
    }

    #[test]
    fn a_streaming_table_is_only_relaxed_while_the_stream_lags() {
        let mut plan = plan();

        let deferred = defer_restrictions(
            &mut plan,
            &TableStateRecord::default(),
            &position(10),
            &position(20),
        );

        assert_eq!(parts(&plan), [TablePart::Column]);
        assert_eq!(deferred, BTreeMap::from([(name(), position(20))]));
    }

    #[test]
    fn a_streaming_table_gets_all_changes_once_the_stream_has_arrived() {
        let mut plan = plan();

        let deferred = defer_restrictions(
            &mut plan,
            &TableStateRecord::default(),
            &position(20),
            &position(20),
        );

        assert_eq!(
            parts(&plan),
            [TablePart::Column, TablePart::Nullability, TablePart::Unique]
        );
        assert!(deferred.is_empty());
    }

    #[test]
    fn a_waiting_table_gets_its_new_key_at_once_and_does_not_pause_the_stream() {
        let mut plan = plan();
        let waiting = DetachedTable::waiting(name(), CopyMode::Repair, String::new(), 0);
        let record = TableStateRecord {
            tables: BTreeMap::from([(name(), waiting)]),
            ..TableStateRecord::default()
        };

        let deferred = defer_restrictions(&mut plan, &record, &position(10), &position(20));

        assert_eq!(parts(&plan), [TablePart::Column, TablePart::Unique]);
        assert!(deferred.is_empty());
    }
}
