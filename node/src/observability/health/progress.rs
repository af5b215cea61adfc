//! Fetches the progress of components, and reads lag and completion from it.

use std::collections::BTreeMap;

use futures::future::join_all;
use oms_core::ComponentKind;
use oms_proto::{
    meta::{ComponentRecord, ProjectRecord},
    v1::{ChangeDetection, ComponentState, Project, ProjectState, StepKind, StepProgress, StepState},
};

use crate::agent::observer::ComponentObserver;

/// Progress by component id. A component whose node did not answer is absent.
pub(crate) type ProgressByComponent = BTreeMap<String, StepProgress>;

/// The progress of the projects' live components, and the last of their incremental synchronization.
pub(crate) async fn observe(observer: &ComponentObserver, records: &[&ProjectRecord]) -> ProgressByComponent {
    let mut observations = Vec::new();
    for record in records {
        let may_lag = record.public.as_ref().is_some_and(follows_source);
        for component in &record.components {
            if is_live(component) || (may_lag && is_incr_sync(component)) {
                observations.push(observer.component(record, component));
            }
        }
    }
    let observed = join_all(observations).await.into_iter().flatten();
    observed
        .filter_map(|component| Some((component.id, component.progress?)))
        .collect()
}

pub(super) fn progress_of<'p>(
    all: &'p ProgressByComponent,
    project: &Project,
    component: &ComponentRecord,
) -> Option<&'p StepProgress> {
    all.get(&format!("{}.{}", project.id, component.kind))
}

pub(super) fn is_live(component: &ComponentRecord) -> bool {
    matches!(
        component.state(),
        ComponentState::Assigned | ComponentState::Running
    )
}

pub(super) fn is_incr_sync(component: &ComponentRecord) -> bool {
    component.kind == ComponentKind::IncrSync.as_str()
}

pub(super) fn step_state(project: &Project, kind: StepKind) -> StepState {
    let step = project.steps.iter().find(|step| step.kind() == kind);
    step.map_or(StepState::Unspecified, |step| step.state())
}

/// How the project's Store finds the changes of a polled source.
pub(super) fn change_detection(
    record: &ProjectRecord,
    all: &ProgressByComponent,
) -> Option<Box<ChangeDetection>> {
    let project = record.public.as_ref()?;
    let mut components = record.components.iter();
    components.find_map(|component| progress_of(all, project, component)?.change_detection.clone())
}

/// Whether incremental synchronization has begun, and has not ended permanently.
fn follows_source(project: &Project) -> bool {
    let has_ended = matches!(
        project.state(),
        ProjectState::Finished | ProjectState::Releasing | ProjectState::Released
    ) || project.switchovers.iter().any(|s| s.forward_stopped);
    !has_ended
        && matches!(
            step_state(project, StepKind::IncrTransfer),
            StepState::Running | StepState::Monitoring | StepState::Failed
        )
}

/// The destination's replication lag. It keeps growing while nothing is applied.
pub(super) fn lag_ms(record: &ProjectRecord, all: &ProgressByComponent, now_ms: i64) -> Option<u64> {
    let project = record.public.as_ref().filter(|project| follows_source(project))?;
    let component = record.components.iter().find(|c| is_incr_sync(c))?;
    let age =
        |at_ms: i64| (at_ms > 0).then(|| u64::try_from(now_ms.saturating_sub(at_ms)).unwrap_or_default());
    let progress = progress_of(all, project, component);
    let measured = progress.and_then(|p| p.lag_ms);
    let of_last_change = progress.and_then(|p| age(p.source_time_ms));
    if !is_live(component) {
        // A node that was restarted has forgotten the last change, which is older than the stop.
        of_last_change.max(age(component.updated_at_ms))
    } else if progress.is_some_and(|p| p.retrying.is_some()) {
        of_last_change.or(measured)
    } else {
        measured
    }
}

/// The percentage and the seconds left of the first running step whose end is known.
pub(super) fn completion(record: &ProjectRecord, all: &ProgressByComponent) -> Option<(u32, Option<u64>)> {
    let project = record.public.as_ref()?;
    let mut running = project.steps.iter().filter(|s| s.state() == StepState::Running);
    running.find_map(|step| {
        let mut components = record.components.iter();
        let component = components.find(|c| c.step == step.kind && is_live(c))?;
        let p = progress_of(all, project, component)?;
        let (done, total) = match p.total_rows {
            0 => (p.objects, p.total_objects),
            total => (p.rows, total),
        };
        // The total is an estimate: only a finished step is complete.
        let percent = done.saturating_mul(100).checked_div(total)?.min(99);
        let eta_seconds = (p.eta_seconds > 0 && p.retrying.is_none()).then_some(p.eta_seconds);
        Some((u32::try_from(percent).ok()?, eta_seconds))
    })
}

/// The age of the oldest change that is not applied. Until incremental synchronization begins, that is the first captured one.
pub(crate) fn backlog_age_ms(record: &ProjectRecord, all: &ProgressByComponent, now_ms: i64) -> Option<u64> {
    let project = record.public.as_ref()?;
    if step_state(project, StepKind::IncrTransfer) != StepState::Init {
        return lag_ms(record, all, now_ms);
    }

    let capture = project
        .steps
        .iter()
        .find(|step| step.kind() == StepKind::TransferIncrLogPull)?;
    let started_at_ms = Some(capture.started_at_ms).filter(|ms| *ms > 0)?;
    u64::try_from(now_ms.saturating_sub(started_at_ms)).ok()
}

/// The share of the source's log retention, by time or by bytes, that is used by changes which a Store still needs, or
/// would need again without its change log: those of the last `backlog_age_ms`.
pub(crate) fn retention_used_percent(p: &StepProgress, backlog_age_ms: u64) -> Option<u64> {
    let behind_ms = p.lag_ms.unwrap_or_default();
    let shares = [
        p.kept_ms
            .map(|kept| (behind_ms.max(backlog_age_ms), behind_ms.saturating_add(kept))),
        p.retained_bytes.zip(p.retained_limit_bytes),
    ];
    shares
        .into_iter()
        .flatten()
        .map(|(used, all)| used.saturating_mul(100).checked_div(all).unwrap_or(100))
        .max()
}
