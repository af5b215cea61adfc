//! Commands on the results that a project's components report: schema objects, precheck items and verified tables.

use std::collections::{BTreeMap, BTreeSet};

use oms_proto::{
    meta::{DecideObject, ProjectRecord, SetPrecheckItems, SetVerifiedTables, UpsertObjects},
    v1::{ObjectDecision, ObjectState, SchemaObject, VerifiedTable},
};
use oms_types::{ComponentKind, ErrorCode, codes};

use crate::{
    project::bump,
    state::{CommandResult, MetaState, refuse},
};

type Key<'a> = (i32, &'a str, &'a str, &'a str);

fn key(object: &SchemaObject) -> Key<'_> {
    (object.kind, &object.database, &object.table, &object.part)
}

impl MetaState {
    /// The project's record, if the component still has the caller's epoch. A former owner is refused as fenced.
    pub(crate) fn owned_project(
        &mut self,
        project: &str,
        kind: ComponentKind,
        epoch: u64,
    ) -> Result<&mut ProjectRecord, (ErrorCode, String)> {
        let record = self.existing_project_mut(project)?;
        let current = record
            .components
            .iter()
            .find(|component| component.kind == kind.as_str())
            .map_or(0, |component| component.epoch);
        if current != epoch {
            return Err((
                codes::apply::FENCED,
                format!("the epoch of {project}.{kind} is {current}, not {epoch}"),
            ));
        }
        Ok(record)
    }

    pub(crate) fn upsert_objects(&mut self, now: i64, command: &UpsertObjects) -> CommandResult {
        let record = self.owned_project(&command.project, ComponentKind::SchemaMigration, command.epoch)?;

        let named: BTreeSet<Key<'_>> = command.objects.iter().map(key).collect();
        if command.replace {
            record.objects.retain(|old| named.contains(&key(old)));
        }

        let recorded = record.objects.iter().map(key).zip(0..);
        let indexes: BTreeMap<Key<'_>, usize> = recorded.filter(|(key, _)| named.contains(key)).collect();
        let places: Vec<Option<usize>> = command
            .objects
            .iter()
            .map(|object| indexes.get(&key(object)).copied())
            .collect();

        for (object, place) in command.objects.iter().zip(places) {
            match place.and_then(|index| record.objects.get_mut(index)) {
                Some(slot) => *slot = object.clone(),
                None => record.objects.push(object.clone()),
            }
        }
        bump(record, now)
    }

    /// Retries, skips, removes or edits a failed schema object. A request without a name is for all failed objects.
    pub(crate) fn decide_object(&mut self, now: i64, command: &DecideObject) -> CommandResult {
        let Some(request) = &command.request else {
            return refuse(codes::api::INVALID_ARGUMENT, "the decision is missing");
        };
        let record = self.existing_project_mut(&request.project)?;

        let decision = request.decision();
        let is_for_all = request.table.is_empty() && request.database.is_empty();
        if decision == ObjectDecision::Unspecified || (is_for_all && decision == ObjectDecision::Edit) {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "name the object and one of retry, skip, remove, edit",
            );
        }
        if decision == ObjectDecision::Edit
            && request
                .statements
                .iter()
                .all(|statement| statement.trim().is_empty())
        {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "an edit needs at least one statement",
            );
        }

        let has_failed = |state: ObjectState| {
            matches!(
                state,
                ObjectState::Failed | ObjectState::NotObtained | ObjectState::NotSupported
            )
        };
        let mut decided = 0u64;
        for object in &mut record.objects {
            let is_named = object.kind == request.kind
                && object.database == request.database
                && object.table == request.table
                && object.part == request.part;
            if !(is_named || is_for_all) {
                continue;
            }
            if !has_failed(object.state()) {
                if is_for_all {
                    continue;
                }
                return refuse(
                    codes::api::WRONG_STATE,
                    format!(
                        "the object is {}; only objects that failed can be decided",
                        object.state().name()
                    ),
                );
            }
            decided += 1;
            apply_decision(object, decision, &request.statements);
        }

        if decided == 0 && !is_for_all {
            return refuse(
                codes::api::NOT_FOUND,
                format!(
                    "`{}`.`{}` is not an object of this project",
                    request.database, request.table
                ),
            );
        }
        bump(record, now)
    }

    pub(crate) fn set_precheck_items(&mut self, now: i64, command: &SetPrecheckItems) -> CommandResult {
        let record = self.owned_project(&command.project, ComponentKind::Precheck, command.epoch)?;
        record.precheck_items.clone_from(&command.items);
        bump(record, now)
    }

    pub(crate) fn set_verified_tables(&mut self, now: i64, command: &SetVerifiedTables) -> CommandResult {
        let record = self.owned_project(&command.project, ComponentKind::FullVerification, command.epoch)?;
        if super::partial_verification::take_results(record, &command.tables) {
            return bump(record, now);
        }
        if command.replace {
            record.verified_tables.clear();
        }
        upsert_verified_tables(&mut record.verified_tables, &command.tables);
        bump(record, now)
    }
}

fn apply_decision(object: &mut SchemaObject, decision: ObjectDecision, statements: &[String]) {
    // A retried object keeps its error until it was tried: the error tells the next run that this project did not create
    // what is there.
    if decision != ObjectDecision::Retry {
        object.error = None;
    }

    match decision {
        ObjectDecision::Unspecified => {}
        ObjectDecision::Retry => object.set_state(ObjectState::Ready),
        ObjectDecision::Skip => object.set_state(ObjectState::Skipped),
        ObjectDecision::Remove => object.set_state(ObjectState::Removed),
        ObjectDecision::Edit => {
            object.statements = statements.to_vec();
            object.edited = true;
            object.set_state(ObjectState::Ready);
        }
    }
}

/// Replaces the results of known tables, and appends the others in their order.
fn upsert_verified_tables(stored: &mut Vec<VerifiedTable>, reported: &[VerifiedTable]) {
    let mut places = BTreeMap::new();
    for (place, table) in stored.iter().enumerate() {
        places
            .entry((table.database.clone(), table.table.clone()))
            .or_insert(place);
    }

    for table in reported {
        let name = (table.database.clone(), table.table.clone());
        let place = *places.entry(name).or_insert(stored.len());
        match stored.get_mut(place) {
            Some(slot) => *slot = table.clone(),
            None => stored.push(table.clone()),
        }
    }
}
