//! Compares, creates, replaces and drops views, and gives them their definers.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::DriftAction;
use oms_core::{Failure, ObjectType, TableName, TableNameMapping, codes};
use oms_mysql_family::connection::{Endpoint, NOT_FOUND_ERRORS, Side};
use oms_plan::{ItemKind, ItemName, NewTables, SwitchoverScope, selected_table, server_id, table_name};
use oms_proto::{
    meta::SelectedObject,
    v1::{self, ObjectState, SchemaBaseline, SchemaObject},
};
use oms_schema::{ObjectRecord, ViewDefinition};

use super::{
    SchemaComparison, baselines,
    findings::{DriftFindings, item_name},
    view_statement::{create_or_replace, printed_definer, with_definer},
};
use crate::{
    schema_check::{OpenSource, baseline::recorded_definition},
    server::ServerSession,
};

/// `ER_SP_ALREADY_EXISTS`.
const ROUTINE_EXISTS: u16 = 1304;

/// The views that the project selects.
#[derive(Default)]
pub(super) struct SelectedViews {
    /// The views that the source has now.
    pub(super) present: Vec<SelectedObject>,
    /// The names at both ends of those that it no longer has.
    pub(super) dropped: Vec<(TableName, TableName)>,
}

/// The destination's object with a view's name.
enum ExistingView {
    Absent,
    /// A table, or a view that the account may not see or omsnode does not understand.
    Unreadable,
    /// A view, with the checksum of its print.
    Present(Box<ViewDefinition>, u32),
}

async fn existing_view(server: &mut ServerSession, name: &TableName) -> Result<ExistingView, Failure> {
    Ok(
        match server.value(&format!("SHOW CREATE VIEW {name}"), 1).await? {
            Ok(text) => match ViewDefinition::parse(&text) {
                Ok(view) => ExistingView::Present(Box::new(view), server_id(&text)),
                Err(_) => ExistingView::Unreadable,
            },
            Err(refusal) if NOT_FOUND_ERRORS.contains(&refusal.code) => ExistingView::Absent,
            Err(_) => ExistingView::Unreadable,
        },
    )
}

/// Whether the user, and not the conversion, has left the view out of schema migration.
fn is_left_out(object: &SchemaObject) -> bool {
    let is_untranslated = || {
        object
            .conversions
            .iter()
            .any(|c| c.part == "view" && c.severity() == v1::ConversionSeverity::NotMoved)
    };
    match object.state() {
        ObjectState::Removed => true,
        ObjectState::Skipped => !is_untranslated(),
        _ => false,
    }
}

/// Whether a view that could not be translated in schema migration has another query now. Only the notes have the source's text.
fn has_other_query(recorded: &SchemaObject, present: &ObjectRecord) -> bool {
    let mut then = recorded.conversions.iter();
    let untranslated = then.find(|c| c.part == "view" && c.severity() == v1::ConversionSeverity::NotMoved);
    untranslated.is_some_and(|then| !present.notes.iter().any(|now| now.from == then.from))
}

/// The view as the plan converts it, or why it does not.
fn converted_view(record: &ObjectRecord) -> Result<ViewDefinition, String> {
    // The plan says so of every view that exists.
    let exists = codes::schema::DESTINATION_DIFFERS.as_str();
    if let Some(error) = record.error.as_ref().filter(|e| e.code != exists) {
        return Err(error.text.clone());
    }
    let statement = record.statements.last().map_or("", String::as_str);
    ViewDefinition::parse(statement).map_err(|error| error.to_string())
}

impl SchemaComparison<'_> {
    pub(super) async fn selected_views(&self, source: &mut OpenSource<'_>) -> Result<SelectedViews, Failure> {
        let mut views = SelectedViews::default();
        if self.spec.schema.as_ref().is_some_and(|s| s.omit_views) {
            return Ok(views);
        }
        // By the name as the source compares it.
        let mut known: BTreeMap<TableName, (TableName, TableName)> = BTreeMap::new();
        for (from, baseline) in &self.baselines {
            if baseline.table_definition.is_empty() {
                let to = TableName::new(&baseline.destination_database, &baseline.destination_name);
                known.insert(source.folded(from), (from.clone(), to));
            }
        }
        for object in &self.scope.record.selection {
            if let (Some(from), Some(to)) = (&object.source, &object.destination)
                && object.view
                && !object.gone
            {
                known.insert(
                    source.folded(&table_name(from)),
                    (table_name(from), table_name(to)),
                );
            }
        }
        let (rules, present) = (NewTables::of(&self.spec)?, source.databases().await?);
        let mut databases: BTreeSet<String> = rules.databases(&present).into_keys().collect();
        databases.extend(known.values().map(|(from, _)| from.database.clone()));
        let mut seen = BTreeSet::new();
        for database in databases {
            for view in source.views(&database).await? {
                let name = TableName::new(&database, &view.table);
                if !seen.insert(source.folded(&name)) {
                    continue;
                }
                let names = known
                    .remove(&source.folded(&name))
                    .or_else(|| Some((name.clone(), rules.destination(&name)?)));
                views
                    .present
                    .extend(names.map(|(source, destination)| SelectedObject {
                        view: true,
                        ..selected_table(&TableNameMapping { source, destination })
                    }));
            }
        }
        views.dropped.extend(known.into_values());
        Ok(views)
    }

    /// The checksum of what the source printed for a view when the destination last agreed with it.
    fn former_checksum(&self, view: &TableName) -> Option<u32> {
        match self.baselines.get(view) {
            Some(baseline) => Some(baseline.source_checksum).filter(|sum| *sum != 0),
            None => recorded_definition(self.recorded.get(view)?).map(server_id),
        }
    }

    /// Whether the destination's view, which has this checksum, may be the user's work.
    fn is_users(&self, view: &TableName, checksum: u32) -> bool {
        let is_changed_there = match self.spec.replicates_ddl() {
            true => !self.scope.record.ddl_decisions.is_empty(),
            false => self
                .baselines
                .get(view)
                .is_some_and(|b| ![0, checksum].contains(&b.destination_checksum)),
        };
        !self.owns_schema
            || is_changed_there
            || self
                .recorded
                .get(view)
                .is_some_and(|o| o.edited || is_left_out(o))
    }

    pub(super) async fn dropped_view(&mut self, from: &TableName, to: &TableName) -> Result<(), Failure> {
        let name = item_name(ItemKind::View, from, "");
        let checksum = match existing_view(&mut self.destination, to).await? {
            ExistingView::Absent => return Ok(()),
            _ if self.found.is_accepted(&name) => return Ok(()),
            ExistingView::Present(_, checksum) => Some(checksum),
            ExistingView::Unreadable => None,
        };
        if checksum.is_none_or(|sum| self.is_users(from, sum)) || self.former_checksum(from).is_none() {
            self.found.record_resolved(
                name,
                "the source has dropped it; left as it is at the destination",
                None,
            );
            return Ok(());
        }
        let statement = format!("DROP VIEW IF EXISTS {to}");
        match self.execute(&statement).await? {
            Ok(()) if self.action == DriftAction::List => self.found.changes.push(statement),
            Ok(()) => {
                self.found
                    .record_resolved(name, "dropped, as at the source", None);
                self.found.changes.push(statement);
            }
            Err(refusal) => {
                let why = format!("the source has dropped it, and the destination refuses that ({refusal})");
                self.found.open(name, &why, &[statement]);
            }
        }
        Ok(())
    }

    pub(super) async fn view(&mut self, record: &ObjectRecord) -> Result<(), Failure> {
        let from = TableName::new(&record.source.database, &record.source.table);
        let to = TableName::new(&record.name.database, &record.name.table);
        let name = item_name(ItemKind::View, &from, "");
        if self.found.is_accepted(&name) || self.recorded.get(&from).is_some_and(|o| is_left_out(o)) {
            return Ok(());
        }
        for (loss, why) in self.undecided_losses(record) {
            // Whether a view that cannot be translated is missing is seen below.
            if loss.kind != "view" {
                self.found.open(
                    item_name(ItemKind::named(loss.kind), &from, &loss.part),
                    &why,
                    &[],
                );
            }
        }
        let (former, checksum) = (self.former_checksum(&from), server_id(&record.source_definition));
        // A replicated change may have been undone in a log that was lost.
        let mut interventions = self
            .scope
            .record
            .public
            .iter()
            .flat_map(|project| &project.interventions);
        let may_have_missed_ddl = self.spec.replicates_ddl()
            && !self.baselines.contains_key(&from)
            && interventions.any(|i| i.kind() == v1::InterventionKind::Recopy);
        let has_changed = match former {
            Some(former) => former != checksum || may_have_missed_ddl,
            None => self
                .recorded
                .get(&from)
                .is_some_and(|o| has_other_query(o, record)),
        };
        let (wanted, existing) = (
            converted_view(record),
            existing_view(&mut self.destination, &to).await?,
        );
        let is_same =
            matches!((&wanted, &existing), (Ok(a), ExistingView::Present(b, _)) if a.has_query_of(b));
        let statements: Vec<String> = wanted
            .iter()
            .map(|view| create_or_replace(&to, view, None))
            .collect();
        let (is_due, remark) = match &existing {
            ExistingView::Absent if !self.owns_schema || (former.is_some() && !has_changed) => (
                false,
                Some("the destination lacks it, and is left as the user made it"),
            ),
            ExistingView::Absent => (true, None),
            _ if former.is_none() && !is_same && !has_changed => (
                false,
                Some("not compared: omsnode did not create it at the destination"),
            ),
            _ if !has_changed => (false, None),
            ExistingView::Present(_, sum) if former.is_some() && !self.is_users(&from, *sum) => {
                (!(is_same && self.spec.replicates_ddl()), None)
            }
            _ if is_same => (false, None),
            _ => {
                let why =
                    "it has changed at the source, and the destination's was changed too or cannot be read";
                self.found.open(name, why, &statements);
                return Ok(());
            }
        };
        if let Some(remark) = remark {
            self.found.record_resolved(name, remark, None);
            return Ok(());
        }
        let (mut there, mut what) = (existing, "the destination has it".to_owned());
        let printed = ViewDefinition::parse(&record.source_definition).ok();
        // OceanBase prints neither a definer nor INVOKER. Its views keep those that the other end had.
        let printed = printed.and_then(|view| Some((view.definer?, view.invoker)));
        let has_security = printed.is_some();
        let kept = self.baselines.get(&from).map(|b| (b.definer.clone(), b.invoker));
        let (source_definer, invoker) = printed.or(kept).unwrap_or_default();
        let mut definer = self.definers.choose(&source_definer).map(str::to_owned);
        let own = self.definers.own.clone();
        let migrated = self
            .recorded
            .get(&from)
            .map(|view| printed_definer(&view.source_definition));
        let given = migrated
            .as_deref()
            .and_then(|definer| self.definers.choose(definer));
        // A definer that the user has set stays.
        if let ExistingView::Present(view, _) = &there
            && view
                .definer
                .as_deref()
                .is_some_and(|d| d != own && Some(d) != given)
        {
            definer.clone_from(&view.definer);
        }
        // The views of OceanBase work without their definer.
        let needs_definer = self.traits.supports.view_attributes && self.owns_schema && !invoker;
        if needs_definer && definer.is_none() {
            self.note_dependent(name.clone(), &source_definer);
        }
        if is_due {
            let mut view = match wanted {
                Ok(view) => view,
                Err(why) => {
                    self.found.open(name, &why, &[]);
                    return Ok(());
                }
            };
            view.invoker |= !has_security && matches!(&there, ExistingView::Present(old, _) if old.invoker);
            let (verb, statement) = match (&there, create_or_replace(&to, &view, None)) {
                // OR REPLACE needs the privilege DROP.
                (ExistingView::Absent, statement) => ("created", statement.replacen(" OR REPLACE", "", 1)),
                (_, statement) => ("replaced", statement),
            };
            if let Some(why) = self.create_view(record, &statement).await? {
                self.found.open(name, &why, &statements);
                return Ok(());
            }
            self.found.changes.push(format!("view {to} is {verb}"));
            what = format!("{verb} at the destination");
            there = existing_view(&mut self.destination, &to).await?;
        }
        if self.action == DriftAction::List {
            return Ok(());
        }
        // DDL replication may have replaced it by one that reads with the privileges of omsnode's account.
        if let ExistingView::Present(view, _) = &there
            && !has_security
            && invoker
            && !view.invoker
            && self.owns_schema
            && view.definer.as_ref() == Some(&own)
        {
            let view = ViewDefinition {
                invoker,
                ..(**view).clone()
            };
            let statement = create_or_replace(&to, &view, None);
            if let Err(refusal) = self.execute(&statement).await? {
                let why = format!("it has lost SQL SECURITY INVOKER at the destination ({refusal})");
                self.found.open(name, &why, &[statement]);
                return Ok(());
            }
            there = existing_view(&mut self.destination, &to).await?;
        }
        if let (ExistingView::Present(view, _), Some(definer)) = (&there, &definer)
            && self.traits.supports.view_attributes
            && self.owns_schema
            && view.definer.as_ref().is_some_and(|d| d != definer)
        {
            if let Err(refusal) = with_definer(&mut self.destination, &to, view, definer).await? {
                if needs_definer {
                    self.note_dependent(name.clone(), definer);
                }
                what.push_str(&format!(
                    "; its definer is omsnode's account instead of {definer} ({refusal})"
                ));
            }
            there = existing_view(&mut self.destination, &to).await?;
        }
        let baseline = SchemaBaseline {
            database: from.database,
            name: from.table,
            destination_database: to.database,
            destination_name: to.table,
            source_checksum: checksum,
            destination_checksum: match there {
                ExistingView::Present(_, sum) => sum,
                ExistingView::Absent | ExistingView::Unreadable => 0,
            },
            table_definition: String::new(),
            definer: source_definer,
            invoker,
        };
        self.found.record_resolved(name, &what, Some(baseline));
        Ok(())
    }

    /// Creates the functions that the plan puts before a view, and then the view. `Some`: why that failed.
    async fn create_view(
        &mut self,
        record: &ObjectRecord,
        statement: &str,
    ) -> Result<Option<String>, Failure> {
        let before = record
            .statements
            .split_last()
            .map(|(_, before)| before)
            .unwrap_or_default();
        let mut statements = before.to_vec();
        statements.push(statement.to_owned());
        for statement in &statements {
            if let Err(refusal) = self.execute(statement).await?
                && refusal.code != ROUTINE_EXISTS
            {
                // A function's settings may still be in force.
                self.has_settings = false;
                self.set_session().await?;
                return Ok(Some(format!(
                    "the destination refuses the source's view ({refusal})"
                )));
            }
        }
        Ok(None)
    }
}

/// Lists the views that were created, changed or dropped at a server since a switchover made it the primary.
pub(super) async fn list_changed(
    found: &mut DriftFindings,
    source: &Endpoint,
    scope: &SwitchoverScope,
) -> Result<(), Failure> {
    let mut server = ServerSession::open(source, Side::Source).await?;
    let mut known = baselines(scope);
    // Views that the user wrote or accepted then have an item and no baseline.
    let were_listed: BTreeSet<String> = scope
        .earlier
        .iter()
        .map(|item| ItemName::parse(&item.name))
        .filter(|name| name.kind == ItemKind::View)
        .filter_map(|name| Some(name.object?.split_once('.')?.1.to_lowercase()))
        .collect();
    let mut databases: BTreeSet<String> = scope.tables().into_iter().map(|t| t.database).collect();
    databases.extend(known.keys().map(|view| view.database.clone()));
    let mut changed = Vec::new();
    for database in databases {
        let objects = server.catalog().objects(&database).await?;
        for object in objects {
            if object.object_type != ObjectType::View {
                continue;
            }
            let former = known.remove(&object.name).map(|b| b.source_checksum);
            let present = match existing_view(&mut server, &object.name).await? {
                ExistingView::Present(_, sum) => Some(sum),
                ExistingView::Absent | ExistingView::Unreadable => None,
            };
            let was_listed = were_listed.contains(&object.name.table.to_lowercase());
            changed.extend(change_of(former, present, was_listed).map(|change| (object.name, change)));
        }
    }
    changed.extend(known.into_keys().map(|view| (view, "was dropped")));
    for (view, change) in changed {
        let why = format!(
            "it {change} at the source since the switchover, and is not translated for the destination"
        );
        found.open(item_name(ItemKind::View, &view, ""), &why, &[]);
    }
    Ok(())
}

/// Classifies the change of an existing view by its checksums at the switchover and now. A checksum that is not known proves nothing.
fn change_of(former: Option<u32>, present: Option<u32>, was_listed: bool) -> Option<&'static str> {
    match (former, present) {
        (None, _) if !was_listed => Some("was created"),
        (None | Some(0), _) | (_, None) => Some("may have been changed"),
        _ => (former != present).then_some("was changed"),
    }
}

#[cfg(test)]
mod tests {
    use super::change_of;

    #[test]
    fn only_a_view_with_its_former_checksum_is_unchanged() {
        for (former, present, was_listed, expected) in [
            (Some(7), Some(7), true, None),
            (Some(7), Some(8), true, Some("was changed")),
            (None, Some(8), false, Some("was created")),
            (None, Some(8), true, Some("may have been changed")),
            (Some(0), Some(8), true, Some("may have been changed")),
            (Some(7), None, true, Some("may have been changed")),
        ] {
            assert_eq!(change_of(former, present, was_listed), expected);
        }
    }
}
