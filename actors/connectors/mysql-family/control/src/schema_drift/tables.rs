//! Compares and applies the keys, checks and defaults of tables.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::DriftAction;
use oms_core::{Failure, ObjectKind, TableName, listed};
use oms_plan::{
    ItemKind,
    options::schema::{convert_options, resolved, stops_at_losses},
};
use oms_proto::{
    meta::SelectedObject,
    v1::{self, ConstraintMoment, ObjectState, SchemaBaseline},
};
use oms_schema::{
    ChangeOrigin, DefaultValue, Difference, Element, ForeignKeyPolicy, IndexDefinition, MigrationPlan,
    ObjectRecord, SourceTraits, TableDefinition, TablePart, differences,
};

use super::{
    SchemaComparison,
    findings::item_name,
    losses::{DEFERRED_FOREIGN_KEYS, LostBehaviour, describe_loss},
};
use crate::{
    schema_check::baseline::{converted_baselines, recorded_definition, source_of},
    switchover::conversion_triggers::restores_default,
};

/// A foreign key goes before the unique key that it refers to, and comes after it.
fn apply_order(drift: &Difference) -> u8 {
    match (drift.part, &drift.wanted) {
        (TablePart::ForeignKey, None) => 0,
        (TablePart::ForeignKey, Some(_)) => 2,
        _ => 1,
    }
}

/// Whether a missing unique key has the columns of the destination's primary key, as where one end is partitioned otherwise.
/// It would enforce nothing, and could be built while writes are stopped.
fn repeats_primary_key(difference: &Difference, table: &TableDefinition) -> bool {
    let (Some(Element::Index(wanted)), None) = (&difference.wanted, &difference.existing) else {
        return false;
    };

    let columns = |key: &IndexDefinition| {
        let names = key.whole_columns()?.into_iter().map(str::to_lowercase);
        Some(names.collect::<BTreeSet<_>>())
    };
    let primary = table.primary_key().and_then(columns);
    wanted.is_unique() && primary.is_some() && columns(wanted) == primary
}

/// A difference that a switchover deals with.
struct SwitchoverDrift {
    difference: Difference,
    item: String,
    statements: Vec<String>,
}

impl SwitchoverDrift {
    fn describe(&self) -> String {
        let wanted = self
            .difference
            .wanted
            .as_ref()
            .map(|wanted| wanted.sql(self.difference.part));
        format!("the source has {}", wanted.as_deref().unwrap_or("none"))
    }
}

impl SchemaComparison<'_> {
    /// The kind in the name of a difference's item; `None` if it is left to the verification, or to the user without a word.
    fn item_kind(&self, difference: &Difference) -> Option<&'static str> {
        let is_sources = !matches!(
            difference.origin,
            ChangeOrigin::Destination | ChangeOrigin::NoBaseline
        );
        let adds = match &difference.wanted {
            Some(Element::Column(column)) => {
                column.default.as_ref().is_some_and(|d| *d != DefaultValue::Null)
                    || difference.origin == ChangeOrigin::Destination
            }
            wanted => wanted.is_some(),
        };
        Some(match difference.part {
            TablePart::Nullability if difference.former.is_some() => "not-null",
            _ if !(is_sources || adds || self.is_stray_cascade(difference))
                || difference.is_primary_key() =>
            {
                return None;
            }
            TablePart::Default => "default",
            TablePart::Check => "check",
            TablePart::Unique => "unique",
            TablePart::ForeignKey => "foreign-key",
            TablePart::Index if difference.origin == ChangeOrigin::Source => "index",
            _ => return None,
        })
    }

    /// Whether a foreign key that the source lacks would change rows at the destination.
    fn is_stray_cascade(&self, difference: &Difference) -> bool {
        let acts =
            matches!(&difference.existing, Some(Element::ForeignKey(key)) if key.actions() != [None, None]);
        acts && difference.wanted.is_none()
            && self.scope.earlier.is_empty()
            && convert_options(&self.spec, &[]).foreign_keys != ForeignKeyPolicy::Omit
    }

    /// The baseline of each table, by its name at the source.
    fn table_baselines(
        &self,
        present: &MigrationPlan,
        source: &SourceTraits,
        selection: &[SelectedObject],
    ) -> BTreeMap<TableName, TableDefinition> {
        let of_switchover = |table: &TableName| {
            Some(self.baselines.get(table)?.table_definition.as_str()).filter(|text| !text.is_empty())
        };
        let mut baselines = converted_baselines(
            present,
            source,
            &self.traits,
            convert_options(&self.spec, selection),
            |table| of_switchover(table).or_else(|| recorded_definition(self.recorded.get(table)?)),
        );
        for (from, to) in self.scope.all_tables() {
            if let Some(applied) = self
                .scope
                .applied
                .get(&to)
                .filter(|_| self.spec.replicates_ddl() || of_switchover(&from).is_none())
            {
                baselines.insert(from, applied.clone());
            }
        }
        baselines
    }

    /// Replicated DDL may have lost what the destination lacks, and an earlier release kept no baseline of it.
    fn doubt_origin(&self, difference: &mut Difference) {
        let is_doubted =
            self.replays_ddl || self.spec.replicates_ddl() && difference.part == TablePart::ForeignKey;
        if is_doubted && difference.wanted.is_some() && difference.origin != ChangeOrigin::Source {
            difference.origin = ChangeOrigin::NoBaseline;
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
    fn is_deferred(&self, drift: &Difference) -> bool {
        let options = resolved(&self.spec);
        let moment = match drift.part {
            TablePart::ForeignKey => options.foreign_keys(),
            TablePart::Check => options.checks(),
            _ => return false,
        };
        moment == ConstraintMoment::Switchover
            && self.action != DriftAction::AfterWriteStop
            && drift.existing.is_none()
    }

    /// Whether omsnode applies a difference. One that it does not apply becomes an item.
    fn applies(&mut self, table: &TableName, drift: &SwitchoverDrift) -> bool {
        let (difference, name) = (&drift.difference, drift.item.clone());
        if self.found.is_accepted(&name) {
            return false;
        }
        let obstacle = if difference.origin == ChangeOrigin::Both
            || difference.origin == ChangeOrigin::Unproven && difference.part != TablePart::Default
            || drift.statements.is_empty()
        {
            Some("it has changed at the source, and the destination's is not the one that omsnode created")
        } else if self.is_decided(table, "") || self.is_decided(table, difference.name()) {
            Some("it has changed at the source, and the destination's definition is the user's")
        } else if self.scope.is_read_back {
            Some("it has changed at the source, and DDL at the destination would stop the reverse project")
        } else {
            None
        };
        // The old database changes only by statements: other differences are those of the forward conversion.
        let is_conversion = self.replays_ddl && !self.scope.earlier.is_empty();
        let is_intended = !self.owns_schema
            || !self.scope.record.ddl_decisions.is_empty()
            || difference.origin == ChangeOrigin::Destination
            || difference.origin == ChangeOrigin::NoBaseline
                && (obstacle.is_some() || is_conversion || difference.wanted.is_none());
        let is_late = self.replays_ddl
            || matches!(
                self.action,
                DriftAction::BeforeVerification | DriftAction::AfterWriteStop
            );
        if is_intended && self.is_stray_cascade(difference) {
            self.found.open(
                name,
                "only the destination has this foreign key, whose action changes rows",
                &drift.statements,
            );
        } else if is_intended {
            self.found.record_resolved(
                name,
                &format!(
                    "left as the user made it at the destination; {}",
                    drift.describe()
                ),
                None,
            );
        } else if difference.part == TablePart::Index && (is_late || obstacle.is_some()) {
            self.found.record_resolved(
                name,
                &format!("run this after the switchover: {}", drift.statements.join("; ")),
                None,
            );
        } else if let Some(obstacle) = obstacle {
            self.found.open(
                name,
                &format!("{obstacle}; {}", drift.describe()),
                &drift.statements,
            );
        } else {
            return true;
        }
        false
    }

    /// Whether the destination took all statements.
    async fn apply(&mut self, drift: &SwitchoverDrift) -> Result<bool, Failure> {
        let name = drift.item.clone();
        for (at, statement) in drift.statements.iter().enumerate() {
            if let Err(refusal) = self.execute(statement).await? {
                let why = format!("the destination refuses it ({refusal}); {}", drift.describe());
                self.found
                    .open(name, &why, drift.statements.get(at..).unwrap_or_default());
                return Ok(false);
            }
            self.found.keys_changed |= self.action == DriftAction::BeforeWriteStop
                && matches!(drift.difference.part, TablePart::Unique | TablePart::ForeignKey);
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
        let formers = self.table_baselines(present, source, selection);
        // The first of the merged tables supplies the definition.
        let compared: BTreeSet<TableName> = self.scope.tables().into_iter().collect();
        let (mut due, mut unsettled) = (Vec::<(&ObjectRecord, SwitchoverDrift)>::new(), BTreeSet::new());
        let mut deferrable = Vec::new();
        let tables = present
            .objects
            .iter()
            .map(|o| &o.record)
            .filter(|r| r.source.kind == ObjectKind::Table && compared.contains(&source_of(r)));
        let names: Vec<TableName> = tables
            .map(|r| TableName::new(&r.name.database, &r.name.table))
            .collect();
        let definitions = self.destination.definitions(&names).await?;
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
                    item_name(ItemKind::Table, &from, ""),
                    &format!("not compared: {why}"),
                    None,
                );
                continue;
            };
            let to = TableName::new(&record.name.database, &record.name.table);
            let (wanted, former) = (
                self.traits.explicit(wanted, &to),
                former.map(|former| self.traits.explicit(former, &to)),
            );
            let has_changed = former
                .as_ref()
                .is_some_and(|former| !differences(&wanted, former).is_empty());
            // While writes are stopped, only tables that may have changed are compared.
            if matches!(
                self.action,
                DriftAction::BeforeVerification | DriftAction::AfterWriteStop
            ) && !self.replays_ddl
                && former.is_some()
                && !has_changed
                && losses.is_empty()
            {
                continue;
            }
            let existing = definitions.parse(&to).unwrap_or(Err(String::new()));
            for (loss, why) in losses {
                if loss.kind == "default" && restores_default(&self.scope.earlier, &to, &loss.part, &why) {
                    continue;
                }
                if !existing.as_ref().is_ok_and(|table| loss.is_made_up_for(table)) {
                    self.found.open(
                        item_name(ItemKind::named(loss.kind), &from, &loss.part),
                        &why,
                        &[],
                    );
                }
            }
            let mut existing = match existing {
                Ok(existing) => self.traits.explicit(&existing, &to),
                Err(why) if has_changed => {
                    let why =
                        format!("it has changed at the source, and cannot be read at the destination: {why}");
                    self.found.open(item_name(ItemKind::Table, &from, ""), &why, &[]);
                    continue;
                }
                Err(why) => {
                    self.found.record_resolved(
                        item_name(ItemKind::Table, &from, ""),
                        &format!("not compared: {why}"),
                        None,
                    );
                    continue;
                }
            };
            for (at, mut difference) in oms_schema::drift(&wanted, former.as_ref(), &existing)
                .into_iter()
                .enumerate()
            {
                self.doubt_origin(&mut difference);
                let counts = !self.is_deferred(&difference)
                    && !repeats_primary_key(&difference, &existing)
                    && (difference.is_certain || difference.origin != ChangeOrigin::NoBaseline);
                let Some(kind) = self.item_kind(&difference).filter(|_| counts) else {
                    continue;
                };
                let name = match difference.name() {
                    "" => (at + 1).to_string(),
                    name => name.to_owned(),
                };
                let mut altered = existing.clone();
                let drift = SwitchoverDrift {
                    item: item_name(ItemKind::named(kind), &from, &name),
                    statements: difference.apply(&to, &mut altered, &self.traits),
                    difference,
                };
                if self.applies(&from, &drift) {
                    existing = altered;
                    due.push((record, drift));
                } else if drift.difference.origin != ChangeOrigin::Destination {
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
        due.sort_by_key(|(_, drift)| apply_order(&drift.difference));
        for (record, drift) in &due {
            let table = source_of(record);
            if !self.apply(drift).await? {
                unsettled.insert(table);
            }
        }
        for (record, _) in due {
            let table = source_of(record);
            if self.action != DriftAction::List && !unsettled.contains(&table) {
                let name = item_name(ItemKind::Table, &table, "");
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
