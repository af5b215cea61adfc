//! Merges a sub-project's objects into its parent project in three phases: hold, drain, join.

use oms_proto::{
    meta::{ComponentRecord, JoinObjects, ProjectRecord, SnapshotPosition, command::Body},
    v1::{JoinPhase, ObjectChangeState, Project, ProjectState, StepKind},
};
use oms_types::{ComponentKind, codes};

use super::{copy, end, is_under_way, public, restart_component, spec};
use crate::{
    MetaCommand,
    project::{bump, release, running_state, steps::is_passed},
    replay::OldRule,
    state::{CommandResult, MetaState, refuse},
};

/// The next phase of merging a sub-project.
#[derive(Clone, Debug, PartialEq, Eq)]
enum JoinTransition {
    /// The project's incremental synchronization settles.
    Hold,
    /// The sub-project's incremental synchronization settles, not before this position.
    Drain(String),
    /// The project takes over the objects after this position.
    Join(String),
}

fn incr_sync(record: &ProjectRecord) -> Option<&ComponentRecord> {
    record
        .components
        .iter()
        .find(|c| c.kind == ComponentKind::IncrSync.as_str())
}

/// The position at which incremental synchronization has settled, if it has.
pub(crate) fn settled(record: &ProjectRecord) -> Option<&String> {
    let facts = incr_sync(record)?.facts.as_ref()?;
    Some(&facts.settled).filter(|p| record.settle && !p.is_empty())
}

/// Whether the project has finished all work on its rows that precedes pure replication.
pub(super) fn follows(project: &Project) -> bool {
    project
        .steps
        .iter()
        .filter(|s| s.kind() != StepKind::FullVerifier)
        .all(|s| is_passed(s.state()))
}

/// The phase that is due, if any. A function of both records: proposed by the controller, checked again when applied.
fn due_transition(parent: &ProjectRecord, sub: &ProjectRecord) -> Option<JoinTransition> {
    let (project, sub_project) = (parent.public.as_ref()?, sub.public.as_ref()?);
    let runs = matches!(
        project.state(),
        ProjectState::RunningModifying | ProjectState::RunningMerging
    );
    let sub_runs = matches!(
        sub_project.state(),
        ProjectState::Running | ProjectState::Finished
    );
    if !runs || !sub_runs {
        return None;
    }
    let change = project.changes.last().filter(|c| is_under_way(c))?;
    match change.phase() {
        JoinPhase::Unspecified => {
            let ready = sub_project.steps.iter().all(|s| is_passed(s.state())) && follows(project);
            let continues = sub_project
                .steps
                .iter()
                .any(|s| s.kind() == StepKind::IncrTransfer);
            match (ready, continues) {
                (false, _) => None,
                (true, true) => Some(JoinTransition::Hold),
                // Nothing follows the rows: there is no position to agree on.
                (true, false) if sub_project.state() == ProjectState::Finished => {
                    Some(JoinTransition::Join(String::new()))
                }
                (true, false) => None,
            }
        }
        JoinPhase::Hold => settled(parent).map(|p| JoinTransition::Drain(p.clone())),
        JoinPhase::Drain => settled(sub).map(|p| JoinTransition::Join(p.clone())),
    }
}

/// The command that brings objects closer to their project, if that is its turn.
pub(crate) fn next_join(state: &MetaState, record: &ProjectRecord, project: &Project) -> Option<MetaCommand> {
    let change = project.changes.last().filter(|c| is_under_way(c))?;
    let sub = state.projects.get(&change.sub_project)?;
    let is_due = match sub.copied_by_parent {
        true => copy::is_due(record, sub),
        false => due_transition(record, sub).is_some(),
    };
    is_due.then(|| {
        Body::JoinObjects(JoinObjects {
            project: project.id.clone(),
            expected_version: project.version,
            number: change.number,
        })
    })
}

/// Restarts incremental synchronization, to settle or to continue, and discards its earlier report.
pub(crate) fn restart(record: &mut ProjectRecord, now: i64, settle: bool, behind: &str) {
    record.settle = settle;
    behind.clone_into(&mut record.settle_behind);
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
pub(super) fn merge_sub_project(
    record: &mut ProjectRecord,
    sub: &ProjectRecord,
    position: &str,
    keeps_whole: bool,
) {
    let added = |database: &str, table: &str| {
        sub.selection
            .iter()
            .filter_map(|o| o.source.as_ref())
            .any(|s| s.database == database && s.table == table)
    };
    let is_added = |j: &SnapshotPosition| j.table.as_ref().is_some_and(|t| added(&t.database, &t.table));
    record.joined.retain(|j| !is_added(j));
    if !position.is_empty() {
        let names = sub.selection.iter().filter(|o| !o.view);
        record.joined.extend(
            names
                .filter_map(|o| o.source.clone())
                .map(|table| SnapshotPosition {
                    table: Some(table),
                    position: position.to_owned(),
                }),
        );
    }
    record.selection.extend(sub.selection.iter().cloned());
    record.objects.retain(|o| !added(&o.database, &o.table));
    record
        .objects
        .extend(sub.objects.iter().filter(|o| !o.table.is_empty()).cloned());
    record.verified_tables.retain(|t| !added(&t.database, &t.table));
    record.verified_tables.extend(sub.verified_tables.iter().cloned());
    let of_sub = sub.public.as_ref().and_then(|p| p.spec.as_ref());
    if let (Some(spec), Some(of_sub)) = (record.public.as_mut().and_then(|p| p.spec.as_mut()), of_sub) {
        spec::add_to(
            spec,
            &of_sub.databases,
            &sub.selection,
            &record.selection,
            keeps_whole,
        );
        if let Some(values) = &of_sub.values {
            spec.add_large_objects(&values.large_objects);
        }
    }
}

impl MetaState {
    pub(crate) fn join_objects(&mut self, now: i64, c: &JoinObjects) -> CommandResult {
        let Some(parent) = self.projects.get(&c.project).cloned() else {
            return refuse(
                codes::api::NOT_FOUND,
                format!("project {} does not exist", c.project),
            );
        };
        let project = public(&parent)?;
        let change = project.changes.last().filter(|k| k.number == c.number);
        let sub = change.and_then(|k| self.projects.get(&k.sub_project)).cloned();
        let next = match sub.as_ref().filter(|_| project.version == c.expected_version) {
            Some(sub) if !sub.copied_by_parent => due_transition(&parent, sub),
            Some(sub) if copy::is_due(&parent, sub) => return self.advance_copy(now, &c.project, sub),
            _ => None,
        };
        let (Some(next), Some(sub), Some(change)) = (next, sub, change) else {
            return refuse(codes::api::CONFLICT, "the project has changed");
        };
        let sub_id = change.sub_project.clone();
        let keeps_whole = !self.replays(OldRule::SelectionByName);
        if let Some(record) = self.project_mut(&sub_id) {
            match &next {
                JoinTransition::Hold => {}
                JoinTransition::Drain(behind) => restart(record, now, true, behind),
                JoinTransition::Join(_) => release(record, false),
            }
            bump(record, now)?;
        }
        let Some(record) = self.project_mut(&c.project) else {
            return refuse(codes::api::INTERNAL, "the project is gone");
        };
        match &next {
            JoinTransition::Hold => restart(record, now, true, ""),
            JoinTransition::Drain(_) => {}
            JoinTransition::Join(position) => {
                merge_sub_project(record, &sub, position, keeps_whole);
                if !position.is_empty() {
                    restart(record, now, false, "");
                }
            }
        }
        if let Some(project) = record.public.as_mut() {
            if let Some(change) = project.changes.last_mut() {
                match next {
                    JoinTransition::Hold => {
                        change.set_state(ObjectChangeState::Integrating);
                        change.set_phase(JoinPhase::Hold);
                    }
                    JoinTransition::Drain(_) => change.set_phase(JoinPhase::Drain),
                    JoinTransition::Join(position) => {
                        end(change, ObjectChangeState::Succeeded, now);
                        change.position = position;
                    }
                }
            }
            project.set_state(running_state(project));
        }
        bump(record, now)
    }
}
