//! Joins a sub-project that replicates its tables itself, as up to level 8: hold, drain, join. No command creates one any more.
//!
//! The project settles at a position, and the sub-project at one that is not earlier. The project then skips the changes of the
//! new tables up to there, so each change is applied once.

use oms_proto::{
    meta::{JoinObjects, ProjectRecord},
    v1::{JoinPhase, ObjectChangeState, ProjectState, StepKind},
};
use oms_types::codes;

use super::rules::OldRule;
use crate::{
    MetaState,
    project::{
        bump,
        changes::{
            continue_sync, end, has_reached_replication, is_under_way, merge_sub_project, settle_sync,
            settled,
        },
        release, running_state,
        steps::is_passed,
    },
    state::{CommandResult, project_id, refuse},
};

/// The next phase of merging a sub-project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JoinTransition {
    /// The project's incremental synchronization settles.
    Hold,
    /// The sub-project's incremental synchronization settles, not before this position.
    Drain(String),
    /// The project takes over the objects after this position.
    Join(String),
}

/// The phase that is due, if any. A function of both records: proposed by the controller, checked again when applied.
pub(crate) fn due_transition(parent: &ProjectRecord, sub: &ProjectRecord) -> Option<JoinTransition> {
    let project = parent.public.as_ref()?;
    let sub_project = sub.public.as_ref()?;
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

    let change = project.changes.last().filter(|change| is_under_way(change))?;
    match change.phase() {
        JoinPhase::Unspecified => {
            let ready = sub_project.steps.iter().all(|step| is_passed(step.state()))
                && has_reached_replication(project);
            let continues = sub_project
                .steps
                .iter()
                .any(|step| step.kind() == StepKind::IncrTransfer);
            (ready && continues).then_some(JoinTransition::Hold)
        }
        JoinPhase::Hold => settled(parent).map(|position| JoinTransition::Drain(position.clone())),
        JoinPhase::Drain => settled(sub).map(|position| JoinTransition::Join(position.clone())),
    }
}

impl MetaState {
    pub(crate) fn join_sub_project(
        &mut self,
        now: i64,
        command: &JoinObjects,
        sub: &ProjectRecord,
        next: JoinTransition,
    ) -> CommandResult {
        let sub_id = project_id(sub);
        let keeps_whole = !self.replays(OldRule::SelectionByName);
        if let Some(record) = self.project_mut(sub_id) {
            match &next {
                JoinTransition::Hold => {}
                JoinTransition::Drain(min_position) => settle_sync(record, now, min_position),
                JoinTransition::Join(_) => release(record, false),
            }
            bump(record, now)?;
        }

        let Some(record) = self.project_mut(&command.project) else {
            return refuse(codes::api::INTERNAL, "the project is gone");
        };
        match &next {
            JoinTransition::Hold => settle_sync(record, now, ""),
            JoinTransition::Drain(_) => {}
            JoinTransition::Join(position) => {
                merge_sub_project(record, sub, position, keeps_whole);
                continue_sync(record, now);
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
