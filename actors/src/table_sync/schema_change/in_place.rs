//! Follows the schema changes of a source that logs no DDL without copying rows.
//!
//! The catalog shows only the present, while the main stream may be behind. So changes that let a table accept more are made at
//! once, and the others when the stream has passed the last change.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{ColumnChanges, SchemaChange, SchemaEffect, TableAlteration};
use oms_core::{Failure, Position, Record, TableName, codes};
use oms_schema::{AlterScope, ChangeStage, ColumnHistory, PlannedChange, TablePart};

use super::{alter::TriedChange, merged::alter_merged_once};
use crate::{
    definitions::{Decision, Permissions, SchemaChangeRefusal, decide},
    table_sync::{
        refused_rows::failed_change::is_about_a_row, state::transitions::TablePhase,
        table_states::TableStates,
    },
};

/// The list of records with one for each dropped column: what the user makes of it afterwards must stay.
const DROPPED_COLUMNS_LIST: &str = "dropped-columns";

impl TableStates {
    /// The position at which the main stream must pause for changes that wait.
    pub(crate) fn alteration_position(&self) -> Option<Position> {
        self.record().altering.values().next().cloned()
    }

    async fn column_histories(
        &self,
        catalog: &dyn ColumnChanges,
        scope: AlterScope,
    ) -> Result<BTreeMap<TableName, ColumnHistory>, Failure> {
        let (mut known, mut histories) = (catalog.column_histories().await?, BTreeMap::new());
        let made = match self.settings.sink.records(&self.owner()?.0.id) {
            Some(records) => records.read(DROPPED_COLUMNS_LIST, 0, u32::MAX).await?,
            None => Vec::new(),
        };
        for name in self
            .settings
            .selection()?
            .listed
            .into_keys()
            .filter(|name| self.takes_columns(name))
        {
            let mut history = known.remove(&name).unwrap_or_default();
            history
                .dropped
                .retain(|(_, number)| made.iter().all(|record| record.number != *number));
            if scope == AlterScope::InPlace || history != ColumnHistory::default() {
                histories.insert(name, history);
            }
        }
        Ok(histories)
    }

    /// Waits until no statement of a former owner runs, whose effect a plan would miss.
    async fn settle_ddl(&self) -> Result<(), Failure> {
        let databases: BTreeSet<String> = self
            .settings
            .selection()?
            .listed
            .into_values()
            .map(|to| to.database)
            .collect();
        let mut session = self.owner()?.1.definer(&[]).await?;
        session
            .settle(&Vec::from_iter(databases.iter().map(String::as_str)))
            .await?;
        session.close().await;
        Ok(())
    }

    /// Alters the tables before a run from `at`. Says whether a definition or a state has changed.
    pub(crate) async fn alter_in_place(
        &self,
        at: &Position,
        safe_until: Option<Position>,
    ) -> Result<bool, Failure> {
        let (settings, record, (context, claim)) = (&self.settings, self.record(), self.owner()?);
        let follows =
            |effect| decide(effect, Permissions::new(settings.plan.ddl, false)) == Decision::Execute;
        let Some(catalog) = settings
            .catalog
            .as_deref()
            .filter(|_| follows(SchemaEffect::Columns))
        else {
            return Ok(false);
        };
        let scope = if follows(SchemaEffect::Alteration) {
            AlterScope::InPlace
        } else {
            AlterScope::Columns
        };
        let last = record
            .seen_changes
            .values()
            .chain(&safe_until)
            .fold(at, |a, b| if a < b { b } else { a });
        if record.is_aligned && (record.altering.is_empty() || last > at) && !settings.merges {
            return Ok(false);
        }
        let histories = self.column_histories(catalog, scope).await?;
        let mut plan = settings.alterations(histories.clone(), scope).await?;
        if plan.iter().any(|table| !table.changes.is_empty()) {
            self.settle_ddl().await?;
            plan = settings.alterations(histories.clone(), scope).await?;
        }
        // The plan may show a change that has not been judged.
        if Box::pin(self.follow_catalog()).await?
            || scope == AlterScope::InPlace
                && settings.merges
                && Box::pin(self.follow_merged_tables(&plan)).await?
        {
            return Ok(true);
        }
        if let Some((names, why)) = plan
            .iter()
            .find_map(|table| Some((&table.names, table.refusal.as_ref()?)))
        {
            return Err(Failure::new(
                codes::dst::COLUMN_MISSING,
                format!("{}: {why}", names.destination),
            )
            .of_table(&names.source));
        }
        alter_merged_once(&mut plan);
        // The comparison of a table that has left the stream needs its new key.
        let is_needed = |table: &TableName, change: &PlannedChange| {
            change.stage <= ChangeStage::Relax
                || matches!(change.difference.part, TablePart::Type | TablePart::Unique)
                    && record
                        .tables
                        .get(table)
                        .is_some_and(|t| t.phase == TablePhase::Waiting)
        };
        let mut altering = BTreeMap::new();
        for TableAlteration { names, changes, .. } in &mut plan {
            let (is_streaming, planned) = (!record.tables.contains_key(&names.source), changes.len());
            changes.retain(|change| is_needed(&names.source, change) || is_streaming && last == at);
            altering.extend(
                (is_streaming && changes.len() < planned).then(|| (names.source.clone(), last.clone())),
            );
        }
        let tried = Box::pin(settings.alter(&context, &*claim, plan, scope == AlterScope::InPlace)).await?;
        let has_changed = tried.iter().any(|tried| tried.refusal.is_none())
            && (!record.is_aligned || !record.altering.is_empty());
        self.record_alterations(&tried, at).await?;
        if let Some((table, refusal)) = tried
            .into_iter()
            // An index that is not unique refuses no row, so it may stay.
            .filter(|t| is_needed(&t.table, &t.change) && t.change.difference.part != TablePart::Index)
            .find_map(|t| Some((t.table, t.refusal?)))
        {
            let refusal = refusal.of_table(&table);
            return if scope == AlterScope::InPlace {
                Box::pin(self.rebuild(refusal)).await.map(|()| true)
            } else {
                Err(refusal)
            };
        }
        for (column, number) in histories
            .into_values()
            .flat_map(|history| history.dropped)
            .filter(|_| !settings.publishes())
        {
            claim
                .record_writer()?
                .put(&[Record {
                    list: DROPPED_COLUMNS_LIST.to_owned(),
                    number,
                    content: column.into(),
                }])
                .await?;
        }
        self.update(|now| (now.altering, now.is_aligned) = (altering, scope == AlterScope::InPlace))
            .await?;
        self.report().await?;
        Ok(has_changed)
    }

    /// Schedules the comparison of a table whose refused row precedes its last change. The row may belong to a
    /// definition that is gone again, as after DROP NOT NULL and SET NOT NULL. Gives any other failure back.
    pub(crate) async fn pass_refused_row(&self, failure: Failure, applied: &Position) -> Result<(), Failure> {
        let record = self.record();
        let has_changed = |name: &&TableName| {
            !record.tables.contains_key(name) && record.seen_changes.get(name).is_some_and(|at| at > applied)
        };
        let Some(name) = failure
            .table()
            .filter(has_changed)
            .filter(|_| is_about_a_row(&failure) && !self.settings.publishes())
        else {
            return Err(failure);
        };
        let change = SchemaChange::of_table(
            name,
            SchemaEffect::Values,
            format!(
                "a row of an earlier definition of {name} was refused ({})",
                failure.code()
            ),
        );
        self.take_over(&change, SchemaChangeRefusal::default())
            .await?
            .map_or(Ok(()), |_| Err(failure))
    }

    async fn record_alterations(&self, tried: &[TriedChange], at: &Position) -> Result<(), Failure> {
        for TriedChange {
            table,
            change,
            notes,
            refusal,
        } in tried
        {
            let event = SchemaChange {
                position: Some(at.clone()),
                ..SchemaChange::of_table(
                    table,
                    SchemaEffect::Alteration,
                    format!("{table}: {}", change.difference.change()),
                )
            };
            if let Some(history) = self.catalog_history().await? {
                history
                    .record(
                        &event,
                        Decision::Execute,
                        if refusal.is_none() {
                            &change.statements
                        } else {
                            &[]
                        },
                        notes.clone(),
                    )
                    .await?;
            }
        }
        Ok(())
    }
}
