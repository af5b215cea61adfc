//! Adds to a project's health what its steps without progress wait for.

use oms_proto::{
    meta::ProjectRecord,
    v1::{Health, HealthState, Project},
};

use super::{
    finding::step_name,
    progress::{ProgressByComponent, is_live, progress_of},
};

/// Appends the first wait to the summary, a lock wait before others. A blocked project is behind, however small its lag.
pub(super) fn add_wait(
    health: &mut Health,
    record: &ProjectRecord,
    project: &Project,
    progress: &ProgressByComponent,
    now_ms: i64,
) {
    let live = record.components.iter().filter(|component| is_live(component));
    let waits = live.filter_map(|component| {
        let wait = progress_of(progress, project, component)?.wait.as_ref()?;
        Some((component.step(), wait, wait.description.as_ref()?))
    });
    let Some((step, wait, description)) = waits.min_by_key(|(_, wait, _)| !wait.is_blocked) else {
        return;
    };

    let (step_en, step_zh) = step_name(step);
    let seconds = now_ms.saturating_sub(wait.since_ms).max(0) / 1_000;
    let summary = health.summary.get_or_insert_default();
    summary.en += &format!(" {step_en} has waited {seconds} s {}.", description.en);
    summary.zh += &format!("{step_zh}已等待 {seconds} 秒：{}。", description.zh);

    if wait.is_blocked && health.state() == HealthState::Healthy {
        health.set_state(HealthState::Behind);
        health.since_ms = wait.since_ms;
    }
}
