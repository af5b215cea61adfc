//! Decides about merged tables: when they are equal enough to be copied, how a new one joins, and, for a source that logs no DDL,
//! which changes of their columns are made in place.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_connector::{SchemaChange, TableAlteration};
use oms_core::{BackfillValues, Column, Failure, TableName, TableNameMapping, TableSchema, codes};
use oms_schema::{ChangeStage, Difference, PlannedChange, TablePart, differences};
use oms_transform::{common_backfill, merge_problems, merged_schema};
use serde::{Deserialize, Serialize};

use super::policy::ChangePolicy;
use crate::{
    definitions::SchemaChangeRefusal,
    table_sync::{
        TableStates, TableSyncSettings,
        copy_set::formation::present_tables,
        outcome::StateChange,
        state::transitions::{CopyMode, DetachedTable, ParkCause, TablePhase},
    },
};

/// A column that only some merged tables have. The destination's rows of the others hold its backfill value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backfill {
    destination: TableName,
    column: String,
    /// An encoded row of that value.
    value: Vec<u8>,
}

/// The detached tables that are merged into one destination.
struct MergeGroup<'a> {
    /// The first of them and its state, which all share.
    name: &'a TableName,
    state: &'a DetachedTable,
    members: Vec<TableSchema>,
}

/// What became of a new table that may be merged with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NewMember {
    /// The table has a state that it shares with the others.
    Handled,
    /// The destination has no table that it is merged into, so it is a new table like any other.
    NotMerged,
}

fn awaits_equality(table: &DetachedTable) -> bool {
    matches!(&table.phase, TablePhase::Parked(cause) if cause.awaits_equality)
}

/// The columns that only some merged tables have once their due `changes` are made in place, or why they cannot be. A merged
/// table that adds a column must give its rows the `recorded` value, which they have at the destination.
fn backfills(
    destination: &TableName,
    members: &[TableSchema],
    values: &BackfillValues,
    changes: &[TableAlteration],
    recorded: &[Backfill],
) -> Result<Vec<Backfill>, String> {
    let merged =
        merged_schema(members).map_err(|problems| problems.into_iter().next().unwrap_or_default())?;
    let names: BTreeSet<&TableName> = members.iter().map(|member| &member.name).collect();
    let column_changes: Vec<&Difference> = changes
        .iter()
        .filter(|table| names.contains(&table.names.source))
        .flat_map(|table| &table.changes)
        .map(|change| &change.difference)
        .filter(|difference| difference.part == TablePart::Column)
        .collect();

    let mut partial = Vec::new();
    for column in &merged.columns {
        let name = &column.name;
        let due = column_changes.iter().find(|difference| difference.name() == name);
        let is_dropped = due.is_some_and(|difference| difference.wanted.is_none());
        if is_dropped {
            return Err(format!("only some have lost the column `{name}`"));
        }

        let is_partial = members.iter().any(|member| member.column_index(name).is_none());
        let earlier = recorded
            .iter()
            .find(|backfill| backfill.destination == *destination && backfill.column == *name);
        if !is_partial && earlier.is_none() && due.is_none() {
            continue;
        }

        let value = match shared_value(members, column, values) {
            Some(value) if earlier.is_none_or(|earlier| earlier.value == value) => value,
            _ => {
                return Err(format!(
                    "their rows did not all get the same constant in the new column `{name}`"
                ));
            }
        };
        if is_partial {
            partial.push(Backfill {
                destination: destination.clone(),
                column: name.clone(),
                value,
            });
        }
    }
    Ok(partial)
}

/// The encoded backfill value of a column, if all merged tables that have the column agree on it.
fn shared_value(members: &[TableSchema], column: &Column, values: &BackfillValues) -> Option<Vec<u8>> {
    let row = common_backfill(members, column, &|member: &TableName, column: &Column| {
        values.get(&(member.clone(), column.name.clone())).cloned()
    })?;
    Some(row.as_bytes().to_vec())
}

/// Names the first column of the merged table that one of the merged tables lacks.
fn missing_column(members: &[TableSchema], merged: &TableSchema) -> Option<String> {
    for member in members {
        for column in &merged.columns {
            if member.column_index(&column.name).is_none() {
                return Some(format!("{}: has no column `{}`", member.name, column.name));
            }
        }
    }
    None
}

/// Whether one of the changes concerns the same element as `difference`.
fn is_planned(changes: &[PlannedChange], difference: &Difference) -> bool {
    changes.iter().any(|change| {
        change.difference.part == difference.part && change.difference.name() == difference.name()
    })
}

/// Plans a change that several merged tables share only once, and restricts their destination only when all are equal.
pub(crate) fn alter_merged_once(plan: &mut Vec<TableAlteration>) {
    let mut firsts: BTreeMap<TableName, TableAlteration> = BTreeMap::new();
    for mut table in plan.drain(..) {
        let Some(first) = firsts.get_mut(&table.names.destination) else {
            firsts.insert(table.names.destination.clone(), table);
            continue;
        };

        if !differences(&table.wanted, &first.wanted).is_empty() {
            first.changes.retain(|change| change.stage <= ChangeStage::Relax);
        }
        table.changes.retain(|change| {
            change.stage <= ChangeStage::Relax && !is_planned(&first.changes, &change.difference)
        });
        first.changes.append(&mut table.changes);
    }
    plan.extend(firsts.into_values());
}

/// Keeps the tables that are merged into one destination in a common state.
pub(crate) struct MergedGroups {
    settings: Arc<TableSyncSettings>,
    states: Arc<TableStates>,
    policy: Arc<ChangePolicy>,
}

impl MergedGroups {
    pub(crate) fn new(states: Arc<TableStates>, policy: Arc<ChangePolicy>) -> Self {
        Self {
            settings: states.settings.clone(),
            states,
            policy,
        }
    }

    /// Why these merged tables cannot be copied in this mode yet. A rebuild creates the table from one of them, so it needs
    /// them equal.
    async fn member_problem(
        &self,
        destination: &TableName,
        members: &[TableSchema],
        mode: CopyMode,
    ) -> Result<Option<String>, Failure> {
        let settings = &self.settings;
        let rebuilds = mode == CopyMode::Rebuild;
        if settings.new_tables.is_none() || (rebuilds && settings.catalog.is_none()) {
            return Ok(merge_problems(members).into_iter().next());
        }

        let merged = match merged_schema(members) {
            Ok(merged) => merged,
            Err(problems) => return Ok(problems.into_iter().next()),
        };
        if !rebuilds {
            return Ok(None);
        }
        if let Some(problem) = missing_column(members, &merged) {
            return Ok(Some(problem));
        }

        // The rebuilder compares what these schemas lack: enum labels, and the unique keys whose old values are not logged.
        let Some(rebuilder) = &settings.rebuilder else {
            return Ok(None);
        };
        let tables: Vec<TableNameMapping> = members
            .iter()
            .map(|member| TableNameMapping {
                source: member.name.clone(),
                destination: destination.clone(),
            })
            .collect();
        let project = settings.with_project(Clone::clone)?;
        rebuilder.merge_problem(&project, &tables).await
    }

    /// Parks the merged tables whose definitions differ: a schema change has not reached all of them.
    pub(crate) async fn park_unequal_members(&self, present: &[TableSchema]) -> Result<StateChange, Failure> {
        if !self.settings.merges {
            return Ok(StateChange::Unchanged);
        }

        let record = self.states.record();
        let mut groups: BTreeMap<&TableName, MergeGroup<'_>> = BTreeMap::new();
        for schema in present {
            let Some(state) = record.tables.get(&schema.name) else {
                continue;
            };
            let group = groups.entry(&state.destination).or_insert(MergeGroup {
                name: &schema.name,
                state,
                members: Vec::new(),
            });
            group.members.push(schema.clone());
        }
        groups.retain(|_, group| group.members.len() > 1);

        let mut parked = Vec::new();
        for (destination, MergeGroup { name, state, members }) in groups {
            let Some(problem) = Box::pin(self.member_problem(destination, &members, state.mode)).await?
            else {
                continue;
            };
            let message =
                format!("the merged tables are copied once all have the same definition: {problem}");
            let cause = ParkCause {
                awaits_equality: true,
                ..ParkCause::from(&Failure::new(codes::schema::DEFINITION_DIFFERS, message))
            };
            parked.push((name.clone(), state.clone().parked(cause)));
        }
        self.states.detach_all(parked).await
    }

    /// Whether the source has these merged tables with equal definitions, as far as a copy in this mode needs that.
    async fn are_equal(
        &self,
        destination: &TableName,
        names: &[TableName],
        mode: CopyMode,
    ) -> Result<bool, Failure> {
        let source = (self.settings.source)(None)?;
        let members = present_tables(&*source, names).await?;
        if members.len() < 2 {
            return Ok(true);
        }

        let problem = Box::pin(self.member_problem(destination, &members, mode)).await?;
        Ok(problem.is_none())
    }

    /// Lets a new table join those that it is merged with: by a repair if it is defined like them, otherwise by a rebuild.
    pub(crate) async fn add_merge_member(
        &self,
        name: &TableName,
        change: &SchemaChange,
        refusal: SchemaChangeRefusal,
    ) -> Result<NewMember, Failure> {
        let record = self.states.record();
        let selection = self.settings.selection()?;
        let group = Vec::from_iter(selection.with_merged_tables(&record, &change.objects));
        let states: Vec<&DetachedTable> = group
            .iter()
            .filter_map(|member| record.tables.get(member))
            .collect();

        let Some(destination) = selection.destination(name) else {
            return Ok(NewMember::NotMerged);
        };
        if group.len() < 2 || states.iter().any(|table| table.is_new()) {
            return Ok(NewMember::NotMerged);
        }

        if refusal.obstacle.is_none()
            && let Some(mode) = self.new_member_mode(&group, states.first().copied())?
            && (mode == CopyMode::Rebuild || self.are_equal(&destination, &group, CopyMode::Rebuild).await?)
        {
            let now_ms = self.settings.metadata.now_ms();
            let table = DetachedTable::waiting(destination, mode, change.description.clone(), now_ms);
            self.states.detach_all(vec![(name.clone(), table)]).await?;
            return Ok(NewMember::Handled);
        }

        self.policy.take_over_or_stop(change, refusal).await?;
        Ok(NewMember::Handled)
    }

    /// The mode in which a new table may join a group without the user's consent. `state` is that of the group, unless it streams.
    fn new_member_mode(
        &self,
        group: &[TableName],
        state: Option<&DetachedTable>,
    ) -> Result<Option<CopyMode>, Failure> {
        // The table takes part in a copy that is already agreed on.
        if let Some(state) = state {
            return Ok((!state.is_parked()).then_some(state.mode));
        }

        // A repair deletes rows, so it has the conditions of a rebuild, except for the size limit.
        let may_repair =
            self.settings.automatic_rebuild.is_ok() && self.policy.first_customization(group)?.is_none();
        Ok(may_repair.then_some(CopyMode::Repair))
    }

    /// For a source that logs no DDL, between planning these changes and making them. Releases parked merged tables that
    /// have become equal, and rebuilds those whose destination cannot be altered in place. A changed state voids the plan.
    pub(crate) async fn follow_merged_tables(
        &self,
        changes: &[TableAlteration],
    ) -> Result<StateChange, Failure> {
        let before = self.states.record();
        let mut groups: BTreeMap<TableName, Vec<TableName>> = BTreeMap::new();
        for (name, destination) in self.settings.selection()?.listed {
            groups.entry(destination).or_default().push(name);
        }

        for (destination, names) in &groups {
            let state = names.first().and_then(|name| before.tables.get(name));
            if let Some(table) = state.filter(|table| awaits_equality(table)) {
                Box::pin(self.release_members(destination, names, table.mode)).await?;
            }
        }

        groups.retain(|_, names| names.len() > 1 && names.iter().all(|name| self.states.takes_columns(name)));
        let names: Vec<TableName> = groups.values().flatten().cloned().collect();
        let source = (self.settings.source)(None)?;
        let present = present_tables(&*source, &names).await?;
        let values = source.backfill_values(&present).await?;
        let mut present: BTreeMap<TableName, TableSchema> =
            present.into_iter().map(|t| (t.name.clone(), t)).collect();

        let mut partial = Vec::new();
        for (destination, names) in &groups {
            let members: Vec<TableSchema> = names.iter().filter_map(|name| present.remove(name)).collect();
            let Some(first) = members.first() else { continue };
            match backfills(destination, &members, &values, changes, &before.backfills) {
                Ok(found) => partial.extend(found),
                Err(why) => {
                    let message =
                        format!("the tables that are merged into {destination} have changed: {why}");
                    let failure = Failure::new(codes::apply::DDL_NOT_FOLLOWED, message).of_table(&first.name);
                    Box::pin(self.policy.rebuild(failure)).await?;
                }
            }
        }
        self.states.update(|record| record.backfills = partial).await?;

        if before.tables == self.states.record().tables {
            Ok(StateChange::Unchanged)
        } else {
            Ok(StateChange::Changed)
        }
    }

    /// Lets parked merged tables wait for their copy if they have become equal.
    async fn release_members(
        &self,
        destination: &TableName,
        names: &[TableName],
        mode: CopyMode,
    ) -> Result<(), Failure> {
        match self.are_equal(destination, names, mode).await {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err(failure) if failure.is_transient() => return Err(failure),
            // The copy meets any other error again, and reports it.
            Err(_) => {}
        }

        self.states
            .update(|record| record.release_merged(destination))
            .await
            .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{ColumnType, Key, KeyPart, RowBuilder, Value};

    use super::*;

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    /// The merged tables `0`, `1`, …, each with the column `n` and this backfill value, or without that column.
    fn judged(
        members: &[Option<i64>],
        due: &[TableAlteration],
        recorded: &[Backfill],
    ) -> Result<Vec<Backfill>, String> {
        let column = |name: &str| Column {
            name: name.to_owned(),
            ty: ColumnType::Integer {
                bytes: 4,
                unsigned: false,
            },
            nullable: false,
            generated: None,
            invisible: false,
            declared: Default::default(),
        };
        let mut schemas = Vec::new();
        let mut values = BackfillValues::new();
        for (number, value) in members.iter().enumerate() {
            let mut schema = TableSchema {
                name: name(&number.to_string()),
                engine: String::new(),
                columns: vec![column("id")].into(),
                keys: vec![Key {
                    name: "PRIMARY".to_owned(),
                    primary: true,
                    parts: vec![KeyPart {
                        column: Some(0),
                        prefix: None,
                    }],
                }],
                estimated_rows: 0,
                estimated_bytes: 0,
                cascades: Vec::new(),
            };
            if let Some(value) = value {
                schema.columns.push(column("n"));
                let row = RowBuilder::build([Value::Int(*value)].into_iter()).unwrap();
                values.insert((schema.name.clone(), "n".to_owned()), row);
            }
            schemas.push(schema);
        }
        backfills(&name("all"), &schemas, &values, due, recorded)
    }

    fn change(member: &str, adds: bool) -> TableAlteration {
        let of = |has: bool| {
            oms_schema::TableDefinition::parse(&format!(
                "CREATE TABLE `t` (`id` int{})",
                if has { ", `n` int" } else { "" }
            ))
            .unwrap()
        };
        let change = oms_schema::PlannedChange {
            difference: differences(&of(adds), &of(!adds)).remove(0),
            stage: ChangeStage::Relax,
            statements: vec!["ALTER".to_owned()],
        };
        TableAlteration {
            names: TableNameMapping {
                source: name(member),
                destination: name("all"),
            },
            wanted: of(adds),
            baseline: of(!adds),
            changes: vec![change],
            refusal: None,
            own_indexes: Vec::new(),
            losses: Vec::new(),
        }
    }

    #[test]
    fn a_column_is_added_in_place_while_all_rows_get_one_value() {
        let added = [change("0", true)];
        let recorded = judged(&[Some(7), None], &added, &[]).unwrap();
        assert_eq!(recorded.len(), 1);
        assert_eq!(judged(&[Some(7), None], &[], &recorded), Ok(recorded.clone()));
        assert_eq!(judged(&[Some(7), Some(7)], &[], &recorded), Ok(Vec::new()));
        judged(&[Some(7), Some(8)], &[], &recorded).unwrap_err();
        judged(&[Some(8), Some(8)], &[], &recorded).unwrap_err();
        judged(&[Some(7), Some(8)], &added, &[]).unwrap_err();
        // After the rebuild.
        assert_eq!(judged(&[Some(7), Some(8)], &[], &[]), Ok(Vec::new()));
    }

    #[test]
    fn a_column_is_dropped_once_and_only_when_all_have_lost_it() {
        let mut dropped = vec![change("0", false), change("1", false)];
        judged(&[None, Some(7)], &dropped[..1], &[]).unwrap_err();
        assert_eq!(judged(&[None, None], &dropped, &[]), Ok(Vec::new()));
        for mut plan in [
            std::mem::take(&mut dropped),
            vec![change("0", true), change("1", true)],
        ] {
            alter_merged_once(&mut plan);
            assert_eq!(plan.iter().flat_map(|table| &table.changes).count(), 1);
        }
    }
}
