//! Computes a project's health from the metadata and its components' progress, without I/O or clock.

use std::collections::{BTreeMap, BTreeSet};

use oms_meta::MetaState;
use oms_proto::{
    meta::ProjectRecord,
    v1::{Health, HealthState, LocalizedText, Project, ProjectState, StepKind, StepState, Verdict},
};

use super::{
    anti_entropy,
    finding::{Finding, FindingCause, findings, is_running, step_name, text},
    progress::{
        ProgressByComponent, change_detection, completion, is_incr_sync, is_live, lag_ms, progress_of,
        step_state,
    },
    switchover::{old_database, under_way, writes_stopped_at_ms},
    waits::add_wait,
};
use crate::{failure_report, observability::actions};

/// The reverse projects and sub-projects of each project, by its id.
pub(super) struct DependentProjects<'s>(BTreeMap<&'s str, Vec<&'s ProjectRecord>>);

impl<'s> DependentProjects<'s> {
    pub(super) fn from_state(state: &'s MetaState) -> Self {
        let mut all: BTreeMap<&'s str, Vec<&'s ProjectRecord>> = BTreeMap::new();
        for record in state.projects() {
            let Some(project) = &record.public else { continue };
            let owner = [&project.parent, &project.reverse_of]
                .into_iter()
                .find(|id| !id.is_empty());
            if let Some(owner) = owner {
                all.entry(owner.as_str()).or_default().push(record);
            }
        }
        Self(all)
    }

    /// These projects and all that depend on them, each once, in this order.
    pub(super) fn with_all(&self, mut records: Vec<&'s ProjectRecord>) -> Vec<&'s ProjectRecord> {
        let mut known: BTreeSet<&str> = records.iter().copied().map(id_of).collect();
        let mut next = 0;
        while let Some(record) = records.get(next).copied() {
            next += 1;
            for dependent in self.0.get(id_of(record)).into_iter().flatten().copied() {
                if known.insert(id_of(dependent)) {
                    records.push(dependent);
                }
            }
        }
        records
    }
}

fn id_of(record: &ProjectRecord) -> &str {
    record.public.as_ref().map_or("", |project| project.id.as_str())
}

/// The health of a project: its own, or that of a related project in worse trouble. `None` for an empty record.
pub(super) fn judge<'s>(
    state: &MetaState,
    dependents: &DependentProjects<'s>,
    record: &'s ProjectRecord,
    progress: &ProgressByComponent,
    now_ms: i64,
) -> Option<Health> {
    let project = record.public.as_ref()?;
    let own = own_health(state, record, progress, now_ms)?;
    if project.state() == ProjectState::Released {
        return Some(own);
    }
    let mut others: Vec<(&Project, Health)> = Vec::new();
    for other in dependents.with_all(vec![record]).into_iter().skip(1) {
        let (Some(dependent), Some(mut health)) = (&other.public, own_health(state, other, progress, now_ms))
        else {
            continue;
        };
        if health.state() == HealthState::Inactive && is_paused_reverse(dependent, project) {
            health.set_state(HealthState::NeedsYou);
        }
        others.push((dependent, health));
    }
    others.extend(old_database_health(state, project, progress, now_ms));

    let clocks = others.iter().map(|(_, health)| health.writes_stopped_at_ms);
    let stopped_at_ms = clocks
        .chain([own.writes_stopped_at_ms])
        .filter(|at_ms| *at_ms != 0)
        .min();
    let bound = rank(own.state(), false).min(rank(HealthState::Healthy, false));
    let worst = others
        .into_iter()
        .filter(|(_, health)| rank(health.state(), false) < bound)
        .min_by_key(|(_, health)| rank(health.state(), false));
    let mut health = match worst {
        Some((dependent, health)) => inherited(project, own, dependent, health),
        None => own,
    };
    health.writes_stopped_at_ms = stopped_at_ms.unwrap_or_default();
    health.rank = rank(health.state(), stopped_at_ms.is_some());
    Some(health)
}

/// The health of the project that has switched over to this one, if its watch of the old database has found something. The user
/// looks at the project that replicates.
fn old_database_health<'s>(
    state: &'s MetaState,
    project: &Project,
    progress: &ProgressByComponent,
    now_ms: i64,
) -> Option<(&'s Project, Health)> {
    let record = state.project(&project.reverse_of)?;
    let forward = record
        .public
        .as_ref()
        .filter(|forward| !old_database(forward).is_empty())?;

    Some((forward, own_health(state, record, progress, now_ms)?))
}

/// Whether `dependent` is a paused reverse project on which `project` relies. A switchover pauses it on purpose.
fn is_paused_reverse(dependent: &Project, project: &Project) -> bool {
    dependent.reverse_of == project.id
        && dependent.state() == ProjectState::Suspend
        && (is_running(project) || project.state() == ProjectState::Finished)
        && under_way(project).is_none()
}

fn inherited(project: &Project, own: Health, dependent: &Project, mut health: Health) -> Health {
    let (en, zh) = if dependent.id == project.reverse_of {
        ("Forward project", "正向项目")
    } else if dependent.reverse_of.is_empty() {
        ("Sub-project", "子项目")
    } else {
        ("Reverse project", "反向项目")
    };
    let name = dependent.spec.as_ref().map_or("", |spec| spec.name.as_str());
    let summary = health.summary.take().unwrap_or_default();
    for action in own.actions {
        if !health.actions.contains(&action) {
            health.actions.push(action);
        }
    }
    Health {
        summary: Some(text(
            format!("{en} {name}: {}", summary.en),
            format!("{zh} {name}：{}", summary.zh),
        )),
        caused_by: dependent.id.clone(),
        lag_ms: own.lag_ms.max(health.lag_ms),
        verdict: own.verdict,
        change_detection: own.change_detection,
        ..health
    }
}

fn own_health(
    state: &MetaState,
    record: &ProjectRecord,
    progress: &ProgressByComponent,
    now_ms: i64,
) -> Option<Health> {
    let project = record.public.as_ref()?;
    let found = findings(state, record, progress, now_ms);
    let worst = found.iter().min_by_key(|finding| rank(finding.state(), false));
    let (health, since_ms, summary) = match worst {
        Some(finding) => (finding.state(), finding.since_ms, finding.summary.clone()),
        None if is_running(project) => (
            HealthState::Healthy,
            healthy_since_ms(record, project, progress),
            anti_entropy::with_limits(activity(project), state, record),
        ),
        None => inactive(record, project),
    };
    let stopped_at_ms = writes_stopped_at_ms(project);
    let completion = completion(record, progress).filter(|_| is_running(project));
    let mut health = Health {
        state: health as i32,
        since_ms,
        summary: Some(summary),
        lag_ms: lag_ms(record, progress, now_ms),
        verdict: verdict(record, project, &found) as i32,
        writes_stopped_at_ms: stopped_at_ms.unwrap_or_default(),
        caused_by: String::new(),
        failure: worst
            .and_then(|finding| finding.error.as_ref())
            .map(failure_report::render),
        actions: actions::offered(state, project),
        rank: 0,
        percent: completion.map(|(percent, _)| percent),
        eta_seconds: completion.and_then(|(_, eta_seconds)| eta_seconds),
        change_detection: change_detection(record, progress),
    };

    add_wait(&mut health, record, project, progress, now_ms);
    health.rank = rank(health.state(), stopped_at_ms.is_some());
    Some(health)
}

/// Stopped writes come before everything else.
pub(super) fn rank(state: HealthState, writes_stopped: bool) -> u32 {
    let of_state = match state {
        HealthState::Failed => 1,
        HealthState::NeedsYou => 2,
        HealthState::Retrying => 3,
        HealthState::Behind => 4,
        HealthState::Healthy => 5,
        HealthState::Inactive | HealthState::Unspecified => 6,
    };
    if writes_stopped { of_state } else { 10 + of_state }
}

fn verdict(record: &ProjectRecord, project: &Project, found: &[Finding]) -> Verdict {
    let has_diverged = found.iter().any(|finding| {
        matches!(
            finding.cause,
            FindingCause::TablesParked
                | FindingCause::TablesIncomplete
                | FindingCause::TablesNotReplicated
                | FindingCause::TopicsStale
                | FindingCause::OldDatabaseWritten
                | FindingCause::SiteRestarted
        )
    });
    if found
        .iter()
        .any(|finding| finding.cause == FindingCause::SitesDiffer)
    {
        return Verdict::Different;
    }
    match project.verification {
        Some(result) if !result.consistent => Verdict::Different,
        _ if project.verification_expiry.is_some() => Verdict::Expired,
        Some(_) if has_diverged => Verdict::Expired,
        // An emergency cut-over may have lost the source's last commits.
        Some(_) if oms_meta::switched_over(project).is_some_and(|s| s.emergency) => Verdict::Expired,
        Some(_) => Verdict::Equal,
        // A repair or a copy has voided the result.
        None if !project.interventions.is_empty() && !record.verified_tables.is_empty() => Verdict::Expired,
        None => Verdict::Unspecified,
    }
}

/// The latest of the project's start and of its live components' assignments and recoveries.
fn healthy_since_ms(record: &ProjectRecord, project: &Project, progress: &ProgressByComponent) -> i64 {
    let mut since_ms = project.started_at_ms;
    for component in record.components.iter().filter(|c| is_live(c)) {
        let recovered =
            progress_of(progress, project, component).map(|p| p.retried_at_ms.max(p.lag_crossed_at_ms));
        since_ms = since_ms
            .max(component.assigned_at_ms)
            .max(recovered.unwrap_or_default());
    }
    since_ms
}

/// Describes the current activity of a healthy project.
fn activity(project: &Project) -> LocalizedText {
    let mut steps = project.steps.iter().rev();
    // Capture runs beside the steps that follow it.
    let running =
        steps.find(|s| s.state() == StepState::Running && s.kind() != StepKind::TransferIncrLogPull);
    let kind = running.map_or(StepKind::Unspecified, |step| step.kind());
    if running.is_none() && step_state(project, StepKind::IncrTransfer) == StepState::Monitoring {
        return text("The destination keeps up with the source.", "目标端已追平源端。");
    }
    let (en, zh) = step_name(kind);
    text(format!("{en} is running."), format!("{zh}正在进行。"))
}

fn inactive(record: &ProjectRecord, project: &Project) -> (HealthState, i64, LocalizedText) {
    let steps_ended = project.steps.iter().map(|step| step.finished_at_ms);
    let ended_at_ms = steps_ended.fold(project.created_at_ms, i64::max);
    let (since_ms, en, zh) = match project.state() {
        ProjectState::Suspend => {
            let stopped = record
                .components
                .iter()
                .filter(|c| !is_live(c) || is_incr_sync(c));
            let since_ms = stopped.map(|c| c.updated_at_ms).fold(ended_at_ms, i64::max);
            (since_ms, "The project is paused.", "项目已暂停。")
        }
        ProjectState::Finished => (ended_at_ms, "The project has finished.", "项目已完成。"),
        ProjectState::Releasing => (0, "The project is being released.", "项目正在释放。"),
        ProjectState::Released => (project.updated_at_ms, "The project is released.", "项目已释放。"),
        _ => (
            project.created_at_ms,
            "The project has not been started.",
            "项目尚未启动。",
        ),
    };
    (HealthState::Inactive, since_ms, text(en, zh))
}
