//! Adds tables to a running project by copying them within the project, tracked by its table states. The sub-project
//! checks and creates the objects. Its step of full import has no component: it shows how far that copy is.
//!
//! One command selects the tables, requests their copy and restarts the Store and incremental synchronization, so no owner
//! has the tables without the request. The addition succeeds only when every request has been taken and none of its tables
//! is still being copied or parked. An abort removes the tables as a removal does, and restores the earlier spec.

use std::collections::BTreeSet;

use oms_proto::{
    meta::{ProjectRecord, QualifiedName, TableRequest},
    v1::{
        ErrorInfo, ObjectChange, ObjectChangeState, ObjectName, Project, ProjectSpec, ProjectState, Step,
        StepKind, StepState, TableState, TableStatus,
    },
};
use oms_types::{ComponentKind, codes};

use super::{end, forget_objects, is_under_way, join, quoted, restart_component, spec};
use crate::{
    project::{release, running_state, table_states::add_request, verification},
    state::{CommandResult, MetaState, project_id, refuse},
    steps_of,
};

/// The copy progress of the tables of an addition.
pub(crate) enum CopyState {
    UnderWay,
    /// One of the tables is parked, with this error.
    Parked(ErrorInfo),
    Streaming,
}

/// The addition whose tables the project is copying, or has parked.
pub fn copied_addition(record: &ProjectRecord) -> Option<&ObjectChange> {
    let last = record.public.as_ref()?.changes.last();
    last.filter(|change| change.selected && is_under_way(change))
}

/// The steps of the sub-project.
pub(super) fn steps(spec: &ProjectSpec) -> Vec<Step> {
    let mut steps = steps_of(spec);
    steps.retain(|step| matches!(step.kind(), StepKind::TransferPrecheck | StepKind::StructTransfer));
    steps.push(Step {
        kind: StepKind::FullTransfer as i32,
        state: StepState::Init as i32,
        ..Default::default()
    });
    steps
}

fn names(change: &ObjectChange) -> BTreeSet<(&str, &str)> {
    let objects = change.objects.iter();
    objects
        .map(|object| (object.database.as_str(), object.table.as_str()))
        .collect()
}

fn name_of(status: &TableStatus) -> QualifiedName {
    let name = status.table.clone().unwrap_or_default();
    QualifiedName {
        database: name.database,
        table: name.table,
    }
}

/// The addition's tables that the main stream leaves out.
fn detached(record: &ProjectRecord) -> Vec<&TableStatus> {
    let added = copied_addition(record).map(names).unwrap_or_default();
    let is_added = |name: &ObjectName| added.contains(&(name.database.as_str(), name.table.as_str()));
    let states = record.public.iter().flat_map(|project| &project.table_states);
    states
        .filter(|status| {
            status.state() != TableState::Incomplete && status.table.as_ref().is_some_and(is_added)
        })
        .collect()
}

/// The copy progress of a sub-project's tables. `None` unless the parent has taken in its objects.
pub(crate) fn copy_state(state: &MetaState, sub: &Project) -> Option<CopyState> {
    let parent = state.projects.get(&sub.parent)?;
    copied_addition(parent).filter(|change| change.sub_project == sub.id)?;

    let tables = detached(parent);
    let parked = tables
        .iter()
        .filter_map(|status| Some((name_of(status), status.error.clone()?)));
    // A child that is parked with its parent has this code, and does not name the cause.
    let cause = parked.min_by_key(|(_, error)| error.code == codes::apply::TABLE_NOT_STREAMING.as_str());
    if let Some((name, error)) = cause {
        let message = format!("{}: {}", quoted(&name.database, &name.table), error.message);
        return Some(CopyState::Parked(ErrorInfo { message, ..error }));
    }

    let mut requests = parent.table_requests.iter();
    let lists_all = requests.all(|request| request.number <= parent.taken_table_request)
        && parent.public.as_ref()?.unlisted_table_states == 0;
    Some(if tables.is_empty() && lists_all {
        CopyState::Streaming
    } else {
        CopyState::UnderWay
    })
}

/// Whether the copy must begin, or the addition end.
pub(super) fn is_due(parent: &ProjectRecord, sub: &ProjectRecord) -> bool {
    let (Some(project), Some(sub_project)) = (&parent.public, &sub.public) else {
        return false;
    };
    let waits = |step: &Step| step.kind() == StepKind::FullTransfer && step.state() == StepState::Running;
    project.state() == ProjectState::RunningModifying
        && match copied_addition(parent) {
            None => sub_project.steps.iter().any(waits) && join::has_reached_replication(project),
            Some(_) => sub_project.state() == ProjectState::Finished,
        }
}

fn request(record: &mut ProjectRecord, added: Vec<QualifiedName>, now: i64) {
    let request = TableRequest {
        added,
        ..Default::default()
    };
    add_request(record, request, now);
}

/// Lets the parked tables of the addition wait for another copy.
pub(super) fn retry(record: &mut ProjectRecord, now: i64) {
    let parked = detached(record)
        .into_iter()
        .filter(|status| status.error.is_some());
    let parked = parked.map(name_of).collect();
    request(record, parked, now);
}

/// Clears the requests' added tables, so that they are not added again if the destination loses its table states. Returns
/// the position at which the last of them joined.
fn close(record: &mut ProjectRecord) -> String {
    for request in &mut record.table_requests {
        request.added.clear();
    }
    let mut components = record.components.iter_mut();
    let sync = components.find(|component| component.kind == ComponentKind::IncrSync.as_str());
    sync.and_then(|component| component.facts.as_mut())
        .map(|facts| std::mem::take(&mut facts.settled))
        .unwrap_or_default()
}

/// Selects the sub-project's objects, and has their changes captured and their rows copied.
fn begin(record: &mut ProjectRecord, sub: &ProjectRecord, now: i64) {
    join::merge_sub_project(record, sub, "", true);
    let tables = sub.selection.iter().filter(|object| !object.view);
    request(
        record,
        tables.filter_map(|object| object.source.clone()).collect(),
        now,
    );

    join::continue_sync(record, now);
    for component in &mut record.components {
        if component.kind == ComponentKind::Store.as_str() {
            restart_component(component, now);
        }
    }

    // The skip applied to the verification of the other tables.
    let is_skipped =
        |step: &Step| step.kind() == StepKind::FullVerifier && step.state() == StepState::Skipped;
    if record
        .public
        .iter()
        .flat_map(|project| &project.steps)
        .any(is_skipped)
    {
        verification::reset(record);
    }
    if let Some(change) = record
        .public
        .as_mut()
        .and_then(|project| project.changes.last_mut())
    {
        change.selected = true;
    }
}

/// Ends the addition as succeeded.
pub(super) fn succeed(record: &mut ProjectRecord, now: i64) {
    let position = close(record);
    if let Some(project) = record.public.as_mut() {
        if let Some(change) = project.changes.last_mut() {
            end(change, ObjectChangeState::Succeeded, now);
            change.position = position;
        }
        project.set_state(running_state(project));
    }
}

impl MetaState {
    /// Begins the copy or ends the addition, whichever [`is_due`].
    pub(super) fn advance_copy(&mut self, now: i64, id: &str, sub: &ProjectRecord) -> CommandResult {
        let Some(record) = self.project_mut(id) else {
            return refuse(codes::api::INTERNAL, "the project is gone");
        };
        let sub_id = project_id(sub);
        if copied_addition(record).is_some() {
            succeed(record, now);
            self.change_sub_project(now, sub_id, |sub| release(sub, false));
        } else {
            let spec = record.public.as_ref().and_then(|project| project.spec.as_ref());
            let databases = spec.map(|spec| spec.databases.clone()).unwrap_or_default();
            begin(record, sub, now);
            self.change_sub_project(now, sub_id, |sub| {
                // A table belongs to one project.
                sub.selection.clear();
                sub.parent_databases = databases;
            });
            self.expire_verification(now, id, "tables were added");
        }
        self.bump_project(now, id)
    }

    /// Takes the objects of the [`copied_addition`] out of the project again, if it has one.
    pub(super) fn abort_copy(&mut self, now: i64, id: &str) {
        let Some(change) = self
            .projects
            .get(id)
            .and_then(|record| copied_addition(record))
            .cloned()
        else {
            return;
        };
        let sub = self.projects.get(&change.sub_project);
        let databases = sub.map(|sub| sub.parent_databases.clone());
        let is_polled = self.is_polled(id);
        let Some(record) = self.project_mut(id) else {
            return;
        };

        let added = names(&change);
        let is_added = |database: &str, table: &str| added.contains(&(database, table));
        forget_objects(record, &is_added, is_polled, now);
        close(record);

        if let Some(project) = record.public.as_mut() {
            project.table_states.retain(|status| {
                !status
                    .table
                    .as_ref()
                    .is_some_and(|table| is_added(&table.database, &table.table))
            });
            if let Some((spec, databases)) = project.spec.as_mut().zip(databases) {
                spec.databases = databases;
                spec::deselect(spec, &change.objects, &record.selection, true);
            }
        }
        self.expire_verification(now, id, "an addition of tables was aborted");
    }
}
