//! Merges a sub-project's objects into its project, and orders incremental synchronization to settle or to continue.
//!
//! To settle is to stop at an exact position, with no transaction applied above it. The order raises the epoch and discards
//! the earlier position in one command, so a position in the record always comes from an owner that has seen the present
//! order. The design is in `node/docs/design/changing-projects.md`.

use oms_proto::{
    meta::{ComponentRecord, JoinObjects, ProjectRecord, SnapshotPosition, command::Body},
    v1::{Project, ProjectState, StepKind},
};
use oms_types::{ComponentKind, codes};

use super::{copy, is_under_way, public, restart_component, spec};
use crate::{
    MetaCommand,
    project::{release, steps::is_passed},
    replay::{OldRule, sub_projects::due_transition},
    state::{CommandResult, MetaState, project_id, refuse},
};

fn incr_sync(record: &ProjectRecord) -> Option<&ComponentRecord> {
    record
        .components
        .iter()
        .find(|component| component.kind == ComponentKind::IncrSync.as_str())
}

/// The position at which incremental synchronization has settled, if it has.
pub(crate) fn settled(record: &ProjectRecord) -> Option<&String> {
    let facts = incr_sync(record)?.facts.as_ref()?;
    Some(&facts.settled).filter(|position| record.settle && !position.is_empty())
}

/// Whether the project has finished all work on its rows that precedes pure replication.
pub(crate) fn has_reached_replication(project: &Project) -> bool {
    project
        .steps
        .iter()
        .filter(|step| step.kind() != StepKind::FullVerifier)
        .all(|step| is_passed(step.state()))
}

/// The command that advances an addition of objects, if one is due.
pub(crate) fn next_join(state: &MetaState, record: &ProjectRecord, project: &Project) -> Option<MetaCommand> {
    let change = project.changes.last().filter(|change| is_under_way(change))?;
    let sub = state.projects.get(&change.sub_project)?;
    let is_due = if sub.copied_by_parent {
        copy::is_due(record, sub)
    } else {
        has_copied(project, sub) || due_transition(record, sub).is_some()
    };
    is_due.then(|| {
        Body::JoinObjects(JoinObjects {
            project: project.id.clone(),
            expected_version: project.version,
            number: change.number,
        })
    })
}

/// Restarts incremental synchronization with the order to settle, not before `min_position` unless that is empty.
pub(crate) fn settle_sync(record: &mut ProjectRecord, now: i64, min_position: &str) {
    record.settle = true;
    min_position.clone_into(&mut record.settle_behind);
    restart_sync(record, now);
}

/// Restarts incremental synchronization without an order to settle, so that it continues from its checkpoint.
pub(crate) fn continue_sync(record: &mut ProjectRecord, now: i64) {
    record.settle = false;
    record.settle_behind.clear();
    restart_sync(record, now);
}

/// Raises the epoch of incremental synchronization, and discards the position at which it had settled.
fn restart_sync(record: &mut ProjectRecord, now: i64) {
    for component in &mut record.components {
        if component.kind == ComponentKind::IncrSync.as_str() {
            restart_component(component, now);
            if let Some(facts) = component.facts.as_mut() {
                facts.settled.clear();
            }
        }
    }
}

/// Moves the sub-project's objects into the project, which applies their changes after the position.
pub(crate) fn merge_sub_project(
    record: &mut ProjectRecord,
    sub: &ProjectRecord,
    position: &str,
    keeps_whole: bool,
) {
    let is_added = |database: &str, table: &str| {
        sub.selection
            .iter()
            .filter_map(|object| object.source.as_ref())
            .any(|source| source.database == database && source.table == table)
    };
    let is_of_added_table = |joined: &SnapshotPosition| {
        joined
            .table
            .as_ref()
            .is_some_and(|table| is_added(&table.database, &table.table))
    };

    record.joined.retain(|joined| !is_of_added_table(joined));
    if !position.is_empty() {
        let tables = sub.selection.iter().filter(|object| !object.view);
        record
            .joined
            .extend(
                tables
                    .filter_map(|object| object.source.clone())
                    .map(|table| SnapshotPosition {
                        table: Some(table),
                        position: position.to_owned(),
                    }),
            );
    }

    record.selection.extend(sub.selection.iter().cloned());
    record
        .objects
        .retain(|object| !is_added(&object.database, &object.table));
    record.objects.extend(
        sub.objects
            .iter()
            .filter(|object| !object.table.is_empty())
            .cloned(),
    );
    record
        .verified_tables
        .retain(|table| !is_added(&table.database, &table.table));
    record.verified_tables.extend(sub.verified_tables.iter().cloned());

    let sub_spec = sub.public.as_ref().and_then(|project| project.spec.as_ref());
    if let (Some(spec), Some(sub_spec)) = (
        record.public.as_mut().and_then(|project| project.spec.as_mut()),
        sub_spec,
    ) {
        spec::add_to(
            spec,
            &sub_spec.databases,
            &sub.selection,
            &record.selection,
            keeps_whole,
        );
        if let Some(values) = &sub_spec.values {
            spec.add_large_objects(&values.large_objects);
        }
    }
}

impl MetaState {
    pub(crate) fn join_objects(&mut self, now: i64, command: &JoinObjects) -> CommandResult {
        let parent = self.existing_project(&command.project)?.clone();
        let project = public(&parent)?;
        let change = project
            .changes
            .last()
            .filter(|change| change.number == command.number);
        let sub = change
            .and_then(|change| self.projects.get(&change.sub_project))
            .cloned();

        let refuse_stale = || refuse(codes::api::CONFLICT, "the project has changed");
        match sub
            .as_ref()
            .filter(|_| project.version == command.expected_version)
        {
            Some(sub) if sub.copied_by_parent && copy::is_due(&parent, sub) => {
                self.advance_copy(now, &command.project, sub)
            }
            Some(sub) if !sub.copied_by_parent && has_copied(project, sub) => {
                let keeps_whole = !self.replays(OldRule::SelectionByName);
                self.change_sub_project(now, project_id(sub), |sub| release(sub, false));
                if let Some(record) = self.project_mut(&command.project) {
                    merge_sub_project(record, sub, "", keeps_whole);
                    copy::succeed(record, now);
                }
                self.bump_project(now, &command.project)
            }
            Some(sub) if !sub.copied_by_parent => due_transition(&parent, sub)
                .map_or_else(refuse_stale, |next| {
                    self.join_sub_project(now, command, sub, next)
                }),
            _ => refuse_stale(),
        }
    }
}

/// Whether the sub-project of a project without incremental synchronization has finished.
fn has_copied(project: &Project, sub: &ProjectRecord) -> bool {
    let is_done = |sub: &Project| {
        sub.state() == ProjectState::Finished
            && sub
                .steps
                .iter()
                .all(|step| is_passed(step.state()) && step.kind() != StepKind::IncrTransfer)
    };
    project.state() == ProjectState::RunningModifying
        && has_reached_replication(project)
        && sub.public.as_ref().is_some_and(is_done)
}
