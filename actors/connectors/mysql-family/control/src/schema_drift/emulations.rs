//! Tells the user, in one item each, which triggers and length limits omsnode leaves at the destination.

use std::collections::BTreeSet;

use oms_core::{ObjectKind, TableName, listed};
use oms_plan::items;
use oms_schema::{
    Flavor, Loss, MigrationPlan, NOT_NULL_CHECK_PREFIX, ObjectState, ReferenceAction, SourceTraits,
};
use oms_sql::quote_identifier;

use super::SchemaComparison;

/// The end of a trigger's name, and what the application notices of that kind.
const CONSEQUENCES: [(&str, &str); 2] = [
    ("_default_insert", "An INSERT of NULL gets the column's default."),
    (
        "_generated_update",
        "At OceanBase, an UPDATE of a table with such a generated column may run the ON UPDATE actions of its children.",
    ),
];

impl SchemaComparison<'_> {
    /// Opens the item for the triggers that stand for defaults and generated columns.
    pub(super) fn report_emulations(&mut self, plan: &MigrationPlan) {
        let (mut tables, mut consequences, mut removals) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        // Only schema migration creates them.
        for record in plan
            .objects
            .iter()
            .map(|object| &object.record)
            .filter(|_| !self.recorded.is_empty())
        {
            let name = &record.name;
            let table = TableName::new(&name.database, &name.table);
            if name.kind == ObjectKind::Check && name.part.starts_with(NOT_NULL_CHECK_PREFIX) {
                removals.push(format!(
                    "ALTER TABLE {table} DROP CHECK {}",
                    quote_identifier(&name.part)
                ));
                consequences
                    .insert("A check stands for NOT NULL, and must be dropped before its column is renamed.");
            } else if name.kind == ObjectKind::Trigger && !self.is_skipped(record) {
                removals.push(format!(
                    "DROP TRIGGER {}",
                    TableName::new(&name.database, &name.part)
                ));
                consequences.extend(
                    CONSEQUENCES
                        .iter()
                        .filter(|(end, _)| name.part.ends_with(end))
                        .map(|(_, text)| *text),
                );
                tables.insert(table.to_string());
                if record.state == ObjectState::Ready && self.definers.choose("").is_none() {
                    self.dependents
                        .push(format!("trigger/{}.{} (root)", name.database, name.part));
                }
            }
        }
        if tables.is_empty() {
            return;
        }
        let why = format!(
            "triggers compute defaults or generated columns of {}. After such a column is dropped or renamed, writes to its table \
             fail until the trigger is changed. {}",
            listed(&Vec::from_iter(tables)),
            Vec::from_iter(consequences).join(" ")
        );
        let what =
            "accept them; these statements remove them later, once the application sets those columns itself";
        self.found.add(items::left(
            "emulations".to_owned(),
            what.to_owned(),
            &removals,
            why,
        ));
    }

    /// Lists the columns that OceanBase sets to the present time when a foreign key changes their row. MySQL leaves them alone.
    pub(super) fn report_cascade_times(&mut self, plan: &MigrationPlan, source: &SourceTraits) {
        let tables = plan
            .objects
            .iter()
            .filter_map(|object| object.definition.as_ref());
        let updated = tables.filter(|table| {
            table
                .foreign_keys
                .iter()
                .any(|key| matches!(key.actions(), [Some(ReferenceAction::SetNull), _] | [_, Some(_)]))
        });
        let columns: Vec<String> = updated
            .flat_map(|table| {
                table
                    .columns
                    .iter()
                    .filter(|c| c.on_update_now.is_some())
                    .map(|c| format!("{}.{}", table.name, c.name))
            })
            .collect();
        if !columns.is_empty()
            && self.traits.flavor == Flavor::OceanBase
            && source.flavor != Flavor::OceanBase
        {
            let what = format!(
                "unlike at the source, these also get the present time when a foreign key changes their row: {}",
                listed(&columns)
            );
            self.found.add(items::done("cascade-times".to_owned(), what));
        }
    }

    /// Lists the columns that got a length in order to keep their defaults.
    pub(super) fn report_text_limits(&mut self, plan: &MigrationPlan) {
        let mut columns = Vec::new();
        for record in plan.objects.iter().map(|object| &object.record) {
            let limited = record
                .notes
                .iter()
                .filter(|note| note.loss == Some(Loss::TextLength));
            columns.extend(
                limited.map(|note| format!("{} of {} is {}", note.object, record.name.table, note.to)),
            );
        }
        if !columns.is_empty() {
            let what = format!(
                "to keep their defaults, these refuse longer values: {}",
                listed(&columns)
            );
            self.found.add(items::done("text-limits".to_owned(), what));
        }
    }
}
