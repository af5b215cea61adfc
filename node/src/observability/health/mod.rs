//! Computes the health of projects and groups, and attaches it to API responses. The API, metrics and alerts take it
//! from here, and derive nothing themselves.

mod anti_entropy;
mod conflicts;
mod finding;
mod group;
mod judge;
mod programs;
mod progress;
mod stale_topics;
mod switchover;
#[cfg(test)]
mod tests;
mod waits;

use oms_meta::MetaState;
use oms_proto::{meta::ProjectRecord, v1::Project};

pub(crate) use self::{
    finding::{Finding, FindingCause, findings},
    group::group_health,
    progress::{ProgressByComponent, backlog_age_ms, observe, retention_used_percent},
    stale_topics::finding as stale_topics_finding,
    switchover::writes_stopped_at_ms,
};
use crate::api::Backend;

/// Sets `health`, and the `next_step` of the last switchover, in copies of projects of `state`. Asks each other node at most once.
pub(crate) async fn attach(backend: &Backend, state: &MetaState, projects: &mut [Project]) {
    let dependents = judge::DependentProjects::from_state(state);
    let mut records: Vec<&ProjectRecord> = Vec::new();
    for project in projects.iter() {
        records.extend(state.project(&project.id));
    }
    let records = dependents.with_all(records);
    let progress = Box::pin(observe(&backend.observer, &records)).await;
    let now_ms = backend.metadata.now_ms();
    for project in projects {
        let record = state.project(&project.id);
        project.health =
            record.and_then(|record| judge::judge(state, &dependents, record, &progress, now_ms));

        let next_step = state.next_step(project);
        if let Some(switchover) = project.switchovers.last_mut() {
            switchover.set_next_step(next_step);
        }
    }
}
