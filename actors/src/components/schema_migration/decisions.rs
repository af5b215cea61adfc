//! Merges the results of earlier runs and the user's decisions about objects into a fresh schema plan.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{TableName, codes};
use oms_plan::losses;
use oms_plan::{ItemKind, ItemName, can_be_prepared};
use oms_proto::v1::{self, ErrorInfo, ObjectState, SchemaObject};

use super::SchemaPhase;

/// Matches a planned object with its recorded one, by kind and names at the source.
pub(super) type SchemaObjectKey = (i32, String, String, String);

pub(super) fn key_of(o: &SchemaObject) -> SchemaObjectKey {
    (o.kind, o.database.clone(), o.table.clone(), o.part.clone())
}

pub(super) fn is(object: &SchemaObject, code: &str) -> bool {
    object.error.as_ref().is_some_and(|e| e.code == code)
}

/// Whether the object is a table that the destination has.
pub(super) fn exists_at_destination(object: &SchemaObject, tables: &BTreeSet<TableName>) -> bool {
    let name = TableName::new(&object.destination_database, &object.destination_table);
    object.kind() == v1::ObjectKind::Table && tables.contains(&name)
}

/// Whether the object belongs to this run.
pub(super) fn is_due(object: &SchemaObject, phase: SchemaPhase) -> bool {
    match phase {
        SchemaPhase::First => !object.at_switchover && !object.postponed,
        SchemaPhase::AfterRows => !object.at_switchover && object.postponed,
        SchemaPhase::BeforeWriteStop => can_be_prepared(object),
        // The source's triggers are only listed, without statements.
        SchemaPhase::Switchover => {
            object.at_switchover
                && (object.kind() != v1::ObjectKind::Trigger || !object.statements.is_empty())
        }
    }
}

/// Whether the object is a refused trigger for defaults, and an item of the switchover has said that it may be.
pub(super) fn is_announced_loss(object: &SchemaObject, items: &[v1::SwitchoverItem]) -> bool {
    let names = [
        ItemKind::DefaultTrigger.item_in(&object.database, &object.table),
        ItemKind::DefaultTrigger.remainder(),
    ];
    object.kind() == v1::ObjectKind::Trigger
        && object.state() == ObjectState::Failed
        && object.part.ends_with("_default_insert")
        && items
            .iter()
            .any(|i| !i.automatic && names.contains(&ItemName::parse(&i.name)))
}

/// Fails what would be created with a loss, unless the user has seen exactly these losses and tried again.
pub(super) fn stop_at_losses(
    objects: &mut [SchemaObject],
    recorded: &BTreeMap<SchemaObjectKey, &SchemaObject>,
    now_ms: i64,
) {
    for object in objects.iter_mut() {
        if object.state() != ObjectState::Ready || object.edited || object.at_switchover {
            continue;
        }
        let named: Vec<String> = losses(object)
            .map(|c| format!("{}: {}", c.part, c.what))
            .collect();
        if named.is_empty() {
            continue;
        }
        // A retried object keeps its error until it has been created, also when a run is cut off before it.
        let accepted = recorded
            .get(&key_of(object))
            .filter(|old| old.state() == ObjectState::Ready && old.conversions == object.conversions)
            .and_then(|old| old.error.clone());
        if accepted.is_none() {
            object.set_state(ObjectState::Failed);
        }
        object.error = accepted.or_else(|| {
            Some(ErrorInfo {
                code: codes::schema::CONVERSION_LOSES.as_str().to_owned(),
                message: named.join("; "),
                failed_at_ms: now_ms,
                fields: None,
            })
        });
    }
}

/// The record written before an edited table is created that was not there. Found with the table there, it says who
/// created it.
pub(super) fn begun(object: &SchemaObject, now_ms: i64) -> SchemaObject {
    SchemaObject {
        error: Some(ErrorInfo {
            code: codes::schema::OBJECT_FAILED.as_str().to_owned(),
            message: "its statement was begun, and how it ended was not recorded".to_owned(),
            failed_at_ms: now_ms,
            fields: None,
        }),
        ..object.clone()
    }
}

/// A table or view that this run does not create keeps the definition that it was created from: the switchover derives from it what
/// has changed at the source.
pub(super) fn keep_definition(
    fresh: &mut SchemaObject,
    recorded: &BTreeMap<SchemaObjectKey, &SchemaObject>,
    phase: SchemaPhase,
) {
    let Some(old) = recorded.get(&key_of(fresh)) else {
        return;
    };
    let exists = matches!(old.state(), ObjectState::Completed | ObjectState::Converted)
        && fresh.state() != ObjectState::Ready;
    if matches!(fresh.kind(), v1::ObjectKind::Table | v1::ObjectKind::View)
        && (phase != SchemaPhase::First || exists)
    {
        fresh.source_definition.clone_from(&old.source_definition);
    }
}

/// The postponed indexes that a table was created without, that the source still has, and that a fresh plan lacks. A plan does without
/// what the destination has refused since, also to another project. They are tried all the same, so that none is lost unnoticed.
pub(super) fn unplanned_indexes(
    planned: &[SchemaObject],
    recorded: &BTreeMap<SchemaObjectKey, &SchemaObject>,
) -> Vec<SchemaObject> {
    let fresh: BTreeMap<SchemaObjectKey, &SchemaObject> = planned.iter().map(|o| (key_of(o), o)).collect();
    let mut indexes = Vec::new();
    for (key, old) in recorded {
        if old.kind() != v1::ObjectKind::Index || !old.postponed || fresh.contains_key(key) {
            continue;
        }
        let table = (
            v1::ObjectKind::Table as i32,
            old.database.clone(),
            old.table.clone(),
            String::new(),
        );
        let was_created = recorded
            .get(&table)
            .is_some_and(|t| matches!(t.state(), ObjectState::Completed | ObjectState::Converted));
        let named = format!("{} (", oms_sql::quote_identifier(&old.part));
        let is_wanted = fresh
            .get(&table)
            .is_some_and(|t| t.state() != ObjectState::Ready && t.source_definition.contains(&named));
        if was_created && is_wanted {
            let mut index = (*old).clone();
            if index.state() == ObjectState::Failed {
                index.set_state(ObjectState::Ready);
            }
            indexes.push(index);
        }
    }
    indexes
}

/// Puts the user's decisions from the records over a fresh plan.
pub(super) fn overlay(
    fresh: &mut SchemaObject,
    recorded: &BTreeMap<SchemaObjectKey, &SchemaObject>,
    tables: &BTreeSet<TableName>,
) {
    let Some(old) = recorded.get(&key_of(fresh)) else {
        return;
    };
    (fresh.started_at_ms, fresh.ended_at_ms) = (old.started_at_ms, old.ended_at_ms);
    let differs = codes::schema::DESTINATION_DIFFERS.as_str();
    match old.state() {
        ObjectState::Skipped | ObjectState::Removed => {
            fresh.set_state(old.state());
            fresh.error = None;
        }
        ObjectState::Completed | ObjectState::Converted if fresh.state() == ObjectState::Completed => {
            // Found at the destination because an earlier run created it: how is what that run said.
            fresh.set_state(old.state());
        }
        ObjectState::Ready | ObjectState::Completed | ObjectState::Converted
            if fresh.kind() == v1::ObjectKind::View && is(fresh, differs) && !is(old, differs) =>
        {
            // An earlier run of this project saw that there was none and created it, even if
            // it ended before it could say so.
            fresh.set_state(match old.state() {
                ObjectState::Ready if fresh.notes.is_empty() => ObjectState::Completed,
                ObjectState::Ready => ObjectState::Converted,
                done => done,
            });
            fresh.error = None;
        }
        _ if old.edited => {
            fresh.edited = true;
            fresh.statements.clone_from(&old.statements);
            let there = is(fresh, differs) || exists_at_destination(fresh, tables);
            let created = matches!(old.state(), ObjectState::Completed | ObjectState::Converted);
            if created && there {
                // The user's statements made it so: they ran in an earlier run and must not run again.
                fresh.set_state(old.state());
                fresh.error = None;
            } else if there && is(old, codes::schema::OBJECT_FAILED.as_str()) {
                // The same, but that run ended before it could say so.
                fresh.set_state(ObjectState::Converted);
                fresh.error = None;
            } else if !matches!(fresh.state(), ObjectState::Completed | ObjectState::Converted) {
                fresh.set_state(ObjectState::Ready);
                fresh.error = None;
            }
        }
        _ => {}
    }
}
