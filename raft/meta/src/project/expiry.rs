//! Expiry of verifications: after a refused, skipped or lost change, an earlier "equal" proves nothing.

use oms_proto::{
    Feature,
    meta::ProjectRecord,
    v1::{Project, ProjectState, Step, StepKind, StepState, VerificationExpiry, VerifiedTable},
};

use super::{partial_verification, scheduled_verification, verification};
use crate::{
    project::bump,
    replay::OldRule,
    state::{MetaState, project_id},
    switchover::{forward_stopped, repeat_expired_steps, under_way, under_way_mut},
};

/// The most characters in a reason.
const MAX_REASON: usize = 500;

impl MetaState {
    /// Expires the verification of a project, of the projects that read its change log, and of the opposite direction.
    pub(crate) fn expire_verification(&mut self, now: i64, id: &str, reason: &str) {
        if self.replays(OldRule::NoVerificationExpiry) {
            return;
        }
        let Some(project) = self.projects.get(id).and_then(|record| record.public.as_ref()) else {
            return;
        };
        let mut affected = vec![id.to_owned()];
        affected.extend(self.log_readers(id).map(|record| project_id(record).to_owned()));
        affected.extend(
            self.opposite_project(project)
                .map(|record| project_id(record).to_owned()),
        );
        let reason: String = reason.chars().take(MAX_REASON).collect();
        for id in affected {
            if let Some(record) = self.project_mut(&id) {
                expire(record, now, &reason);
            }
        }
    }

    /// Expires the verification because a table was parked or copied. A switchover that has not stopped writes keeps its tracked
    /// changes: the source's log shows what the table has missed, and the destination's log shows the copy.
    pub(crate) fn expire_by_table(&mut self, now: i64, id: &str, reason: &str) {
        let switchover = self
            .projects
            .get(id)
            .and_then(|record| under_way(record.public.as_ref()?));
        let before = switchover
            .filter(|switchover| self.supports(Feature::Reverification) && !switchover.is_in_write_stop())
            .map(|switchover| switchover.expirations);

        self.expire_verification(now, id, reason);

        if let Some(before) = before
            && let Some(switchover) = self.project_mut(id).and_then(under_way_mut)
        {
            let added = switchover.expirations.saturating_sub(before);
            switchover.table_expirations = switchover.table_expirations.saturating_add(added);
        }
    }

    /// Expires the earlier verification of both directions because a switchover has found differences. The switchover's own
    /// verification continues. With `keeps_tables` the results per table are those that show the differences.
    pub(crate) fn expire_by_differences(&mut self, now: i64, id: &str, keeps_tables: bool) {
        const REASON: &str = "a switchover has found differences";
        if self.replays(OldRule::NoVerificationExpiry) {
            return;
        }
        let says_equal = |project: &Project| project.verification.is_some_and(|result| result.consistent);
        let project = self.projects.get(id).and_then(|record| record.public.as_ref());
        let opposite = project
            .and_then(|project| self.opposite_project(project))
            .filter(|record| record.public.as_ref().is_some_and(says_equal))
            .map(|record| project_id(record).to_owned());
        if let Some(opposite) = opposite
            && let Some(record) = self.project_mut(&opposite)
        {
            expire(record, now, REASON);
        }
        if let Some(record) = self.project_mut(id)
            && let Some(project) = record.public.as_mut().filter(|project| can_expire(project))
        {
            mark_expired(project, now, REASON);
            verification::reopen_step(project, |step| step.state() != StepState::Skipped);
            record
                .verified_tables
                .retain(|table| keeps_tables || differs(table));
        }
    }
}

/// Whether the project has not ended, and has a verification, finished or under way, that could be relied on.
fn can_expire(project: &Project) -> bool {
    use ProjectState as State;
    let has_begun = |step: &Step| {
        step.kind() == StepKind::FullVerifier && !matches!(step.state(), StepState::Init | StepState::Skipped)
    };
    let has_ended = forward_stopped(project)
        || matches!(
            project.state(),
            State::Finished | State::Releasing | State::Released
        );
    !has_ended
        && (project.verification.is_some()
            || project.verification_expiry.is_some()
            || project.steps.iter().any(has_begun)
            || !project.switchovers.is_empty())
}

fn mark_expired(project: &mut Project, now: i64, reason: &str) {
    project.verification_expiry = Some(VerificationExpiry {
        reason: reason.to_owned(),
        at_ms: now,
    });
    // A step that a scheduled run has left unchecked is not queued, and would look as if the user had skipped it.
    let is_skipped =
        |step: &Step| step.kind() == StepKind::FullVerifier && step.state() == StepState::Skipped;
    if !project.steps.iter().any(is_skipped) {
        scheduled_verification::return_step(project);
    }
    // Known differences stay: alerts and repairs need them.
    project.verification.take_if(|result| result.consistent);
}

pub(super) fn differs(table: &VerifiedTable) -> bool {
    table.error.is_some() || [table.source_only, table.destination_only, table.mismatched] != [0; 3]
}

fn expire(record: &mut ProjectRecord, now: i64, reason: &str) {
    partial_verification::discard(record);
    let Some(project) = record.public.as_mut().filter(|project| can_expire(project)) else {
        return;
    };
    mark_expired(project, now, reason);
    record.verified_tables.retain(differs);

    let mut steps = project.steps.iter();
    let is_queued =
        steps.any(|step| step.kind() == StepKind::FullVerifier && step.state() == StepState::Init);
    if !is_queued || under_way(project).is_some() {
        requeue(record);
    }
    repeat_expired_steps(record, now, reason);
    // `bump` only refuses an empty record.
    let _ = bump(record, now);
}

/// Whether this step repeats an expired verification, or is a scheduled one. Nobody asked for that run, so it holds up no request.
pub(crate) fn is_reverification(project: &Project, step: &Step) -> bool {
    (project.verification_expiry.is_some() || project.scheduled_verification.is_some())
        && step.kind() == StepKind::FullVerifier
        && matches!(step.state(), StepState::Init | StepState::Running)
}

/// If the verification has expired, stops the run under way and queues one of all rows. A skipped step stays skipped.
/// A scheduled run is queued again too.
pub(crate) fn requeue(record: &mut ProjectRecord) {
    if record
        .public
        .as_ref()
        .is_some_and(|project| project.verification_expiry.is_some())
    {
        verification::queue(record, |step| step.state() != StepState::Skipped);
    } else {
        scheduled_verification::give_way(record);
    }
}

/// Ends the queued verification step, whose place a switchover has taken.
pub(crate) fn end_reverification(project: &mut Project, state: StepState, summary: &str, now: i64) {
    let index = project
        .steps
        .iter()
        .position(|step| is_reverification(project, step));
    if let Some(step) = index.and_then(|index| project.steps.get_mut(index)) {
        step.set_state(state);
        step.started_at_ms = now;
        step.finished_at_ms = now;
        summary.clone_into(&mut step.summary);
    }
}
