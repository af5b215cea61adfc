//! Compares and applies the keys, checks and defaults of tables.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::DriftAction;
use oms_core::{Failure, ObjectKind, TableName, listed};
use oms_plan::options::schema::{convert_options, resolved, stops_at_losses};
use oms_proto::{
    meta::SelectedObject,
    v1::{self, ConstraintMoment, ObjectState, SchemaBaseline},
};
use oms_schema::{
    DriftOrigin, DriftPart, Loss, MigrationPlan, ObjectRecord, PlanRequest, SourceObject, SourceTraits,
    TableDefinition, TableDrift, plan, table_drift,
};

use super::{
    SchemaComparison,
    findings::item_name,
    losses::{DEFERRED_FOREIGN_KEYS, LostBehaviour, describe_loss},
    recorded_definition,
};
use crate::switchover::conversion_triggers::restores_default;

fn source_of(record: &ObjectRecord) -> TableName {
    TableName::new(&record.source.database, &record.source.table)
}

/// A foreign key goes before the unique key that it refers to, and comes after it.
fn apply_order(drift: &TableDrift) -> u8 {
    match (drift.part, &drift.wanted) {
        (DriftPart::ForeignKey, None) => 0,
        (DriftPart::ForeignKey, Some(_)) => 2,
        _ => 1,
    }
}

fn describe_drift(drift: &TableDrift) -> String {
    match &drift.wanted {
        Some(clause) => format!("the source has {clause}"),
        None => "the source has none".to_owned(),
    }
}

impl SchemaComparison<'_> {
    /// The source's definition of a table when the destination last agreed with it.
    fn former_text(&self, table: &TableName) -> Option<&str> {
        // Replicated DDL keeps the destination current, and the record is old.
        if self.replays_ddl {
            return None;
        }
        match self
            .baselines
            .get(table)
            .filter(|b| !b.table_definition.is_empty())
        {
            Some(baseline) => Some(baseline.table_definition.as_str()),
            None => recorded_definition(self.recorded.get(table)?),
        }
    }

    /// The earlier definitions, converted as the present ones are.
    fn former_tables(
        &self,
        present: &MigrationPlan,
        source: &SourceTraits,
        selection: &[SelectedObject],
    ) -> BTreeMap<TableName, TableDefinition> {
        let mut options = convert_options(&self.spec, selection);
        options.renames.lower_case = self.traits.lower_case_names;
        let tables = present
            .objects
            .iter()
            .filter(|o| o.record.source.kind == ObjectKind::Table);
        let limited = tables.clone().filter(|o| {
            o.record
                .notes
                .iter()
                .any(|note| note.loss == Some(Loss::TextLength))
        });
        options.longest_values = limited.map(|o| (source_of(&o.record), 0)).collect();
        let objects = tables.filter_map(|o| {
            Some(SourceObject {
                name: o.record.source.clone(),
                definition: Ok(self.former_text(&source_of(&o.record))?.to_owned()),
            })
        });
        let former = plan(PlanRequest {
            objects: objects.collect(),
            source,
            destination: &self.traits,
            options: &options,
            existing_tables: &BTreeMap::new(),
            existing_objects: &BTreeSet::new(),
        });
        let objects = former.objects.into_iter();
        objects
            .filter_map(|o| Some((source_of(&o.record), o.definition?)))
            .collect()
    }

    /// The destination's table, or why it cannot be read.
    async fn existing_table(&mut self, name: &TableName) -> Result<Result<TableDefinition, String>, Failure> {
        match self.destination.catalog().create_table(name).await {
            Ok(text) => Ok(TableDefinition::parse(&text).map_err(|error| error.to_string())),
            Err(failure) if failure.is_transient() => Err(failure),
            Err(failure) => Ok(Err(failure.text())),
        }
    }

    /// Whether the user edited, skipped or removed the table (`part` empty) or one of its constraints in schema migration.
    fn is_decided(&self, table: &TableName, part: &str) -> bool {
        let decided = |o: &v1::SchemaObject| {
            o.edited || matches!(o.state(), ObjectState::Skipped | ObjectState::Removed)
        };
        if part.is_empty() {
            return self.recorded.get(table).is_some_and(|o| decided(o));
        }
        self.scope.record.objects.iter().any(|o| {
            matches!(o.kind(), v1::ObjectKind::ForeignKey | v1::ObjectKind::Check)
                && o.part == part
                && o.table == table.table
                && o.database == table.database
                && decided(o)
        })
    }

    /// The losses of an object's conversion that the user has not decided about yet, each with its item's error.
    pub(super) fn undecided_losses(&self, record: &ObjectRecord) -> Vec<(LostBehaviour, String)> {
        let name = source_of(record);
        let is_users = !self.owns_schema || self.is_decided(&name, "");
        // With `lossy: stop` the user has accepted those that schema migration met.
        let shown = self.recorded.get(&name).filter(|_| stops_at_losses(&self.spec));
        let mut losses = Vec::new();
        for note in &record.notes {
            let Some(loss) = LostBehaviour::from_note(note) else {
                continue;
            };
            let mut accepted = shown.iter().flat_map(|o| &o.conversions);
            // No definition of the user's can have these.
            let is_inevitable = matches!(
                loss.kind,
                "row-security" | "policy" | "rule" | DEFERRED_FOREIGN_KEYS
            );
            if (is_inevitable || !is_users) && !accepted.any(|c| c.part == note.object && c.what == note.what)
            {
                losses.push((loss, describe_loss(note)));
            }
        }
        losses
    }

    /// Whether schema migration has yet to create it: constraints may wait for the switchover.
    fn is_deferred(&self, drift: &TableDrift) -> bool {
        let options = resolved(&self.spec);
        let moment = match drift.part {
            DriftPart::ForeignKey => options.foreign_keys(),
            DriftPart::Check => options.checks(),
            DriftPart::Default | DriftPart::Unique => return false,
        };
        moment == ConstraintMoment::Switchover
            && self.action != DriftAction::AfterWriteStop
            && drift.wanted.is_some()
            && drift.statements.len() == 1
    }

    /// Whether omsnode applies a difference. One that it does not apply becomes an item.
    fn applies(&mut self, table: &TableName, drift: &TableDrift) -> bool {
        let name = item_name(drift.part.name(), table, &drift.name);
        if self.found.is_accepted(&name) {
            return false;
        }
        let obstacle = if drift.origin == DriftOrigin::Both {
            Some("it has changed at the source, and the destination's is not the one that omsnode created")
        } else if self.is_decided(table, "") || self.is_decided(table, &drift.name) {
            Some("it has changed at the source, and the destination's definition is the user's")
        } else if self.scope.is_read_back {
            Some("it has changed at the source, and DDL at the destination would stop the reverse project")
        } else {
            None
        };
        let is_intended = !self.owns_schema
            || !self.scope.record.ddl_decisions.is_empty()
            || drift.origin == DriftOrigin::Destination
            || (drift.origin == DriftOrigin::Unknown && obstacle.is_some());
        if is_intended {
            let what = format!(
                "left as the user made it at the destination; {}",
                describe_drift(drift)
            );
            self.found.record_resolved(name, &what, None);
        } else if let Some(obstacle) = obstacle {
            self.found.open(
                name,
                &format!("{obstacle}; {}", describe_drift(drift)),
                &drift.statements,
            );
        }
        !is_intended && obstacle.is_none()
    }

    /// Whether the destination took all statements.
    async fn apply(&mut self, table: &TableName, drift: &TableDrift) -> Result<bool, Failure> {
        let name = item_name(drift.part.name(), table, &drift.name);
        for (at, statement) in drift.statements.iter().enumerate() {
            if let Err(refusal) = self.execute(statement).await? {
                let why = format!(
                    "the destination refuses it ({refusal}); {}",
                    describe_drift(drift)
                );
                self.found
                    .open(name, &why, drift.statements.get(at..).unwrap_or_default());
                return Ok(false);
            }
            self.found.keys_changed |= self.action == DriftAction::BeforeWriteStop
                && matches!(drift.part, DriftPart::Unique | DriftPart::ForeignKey);
        }
        let change = drift.statements.join("; ");
        if self.action != DriftAction::List {
            self.found
                .record_resolved(name, &format!("applied: {change}"), None);
        }
        self.found.changes.push(change);
        Ok(true)
    }

    pub(super) async fn tables(
        &mut self,
        present: &MigrationPlan,
        source: &SourceTraits,
        selection: &[SelectedObject],
    ) -> Result<(), Failure> {
        let formers = self.former_tables(present, source, selection);
        // Of merged tables, the first gives the definition.
        let compared: BTreeSet<TableName> = self.scope.tables().into_iter().collect();
        let (mut due, mut unsettled) = (Vec::<(&ObjectRecord, TableDrift)>::new(), BTreeSet::new());
        let mut deferrable = Vec::new();
        for object in &present.objects {
            let (record, from) = (&object.record, source_of(&object.record));
            if record.source.kind != ObjectKind::Table || !compared.contains(&from) {
                continue;
            }
            let (mut losses, former) = (self.undecided_losses(record), formers.get(&from));
            let keys = losses
                .iter()
                .filter(|(loss, _)| loss.kind == DEFERRED_FOREIGN_KEYS);
            deferrable.extend(keys.map(|(loss, _)| format!("{}.{}", from.table, loss.part)));
            losses.retain(|(loss, _)| loss.kind != DEFERRED_FOREIGN_KEYS);
            let Some(wanted) = &object.definition else {
                let why = record.error.as_ref().map_or("", |e| e.text.as_str());
                self.found.record_resolved(
                    item_name("table", &from, ""),
                    &format!("not compared: {why}"),
                    None,
                );
                continue;
            };
            let to = TableName::new(&record.name.database, &record.name.table);
            let has_changed = former.is_some_and(|former| {
                !table_drift(&to, (wanted, Some(former)), former, &self.traits).is_empty()
            });
            // While writes are stopped, only what can have news is read.
            if matches!(
                self.action,
                DriftAction::BeforeVerification | DriftAction::AfterWriteStop
            ) && former.is_some()
                && !has_changed
                && losses.is_empty()
            {
                continue;
            }
            let existing = self.existing_table(&to).await?;
            for (loss, why) in losses {
                if loss.kind == "default" && restores_default(&self.scope.earlier, &to, &loss.part, &why) {
                    continue;
                }
                if !existing.as_ref().is_ok_and(|table| loss.is_made_up_for(table)) {
                    self.found
                        .open(item_name(loss.kind, &from, &loss.part), &why, &[]);
                }
            }
            let existing = match existing {
                Ok(existing) => existing,
                Err(why) if has_changed => {
                    let why =
                        format!("it has changed at the source, and cannot be read at the destination: {why}");
                    self.found.open(item_name("table", &from, ""), &why, &[]);
                    continue;
                }
                Err(why) => {
                    self.found.record_resolved(
                        item_name("table", &from, ""),
                        &format!("not compared: {why}"),
                        None,
                    );
                    continue;
                }
            };
            for drift in table_drift(&to, (wanted, former), &existing, &self.traits) {
                if self.is_deferred(&drift) {
                    continue;
                }
                if self.applies(&from, &drift) {
                    due.push((record, drift));
                } else if drift.origin != DriftOrigin::Destination {
                    unsettled.insert(from.clone());
                }
            }
        }
        if !deferrable.is_empty() {
            let why = format!(
                "deferrable foreign keys ({}) are checked for each row, so a transaction must write a parent before its \
                 children, and delete it after them: {}",
                deferrable.len(),
                listed(&deferrable)
            );
            self.found.open(DEFERRED_FOREIGN_KEYS.to_owned(), &why, &[]);
        }
        // The DDL that made the difference may still be on its way.
        if self.replays_ddl && !matches!(self.action, DriftAction::List | DriftAction::AfterWriteStop) {
            return Ok(());
        }
        due.sort_by_key(|(_, drift)| apply_order(drift));
        for (record, drift) in &due {
            let table = source_of(record);
            if !self.apply(&table, drift).await? {
                unsettled.insert(table);
            }
        }
        for (record, _) in due {
            let table = source_of(record);
            if self.action != DriftAction::List && !unsettled.contains(&table) {
                let name = item_name("table", &table, "");
                let baseline = SchemaBaseline {
                    database: table.database,
                    name: table.table,
                    table_definition: record.source_definition.clone(),
                    ..SchemaBaseline::default()
                };
                self.found.record_resolved(
                    name,
                    "has the source's keys, checks and defaults",
                    Some(baseline),
                );
            }
        }
        Ok(())
    }
}
