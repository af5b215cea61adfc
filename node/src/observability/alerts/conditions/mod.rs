//! Computes the alert conditions that currently hold for nodes, projects and components.

mod components;
mod findings;
mod nodes;
mod stopped_projects;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use oms_meta::{ClusterView, MetaState};
use oms_proto::v1::{Alert, AlertLevel, ComponentState, ProjectState, Step, StepKind, StepState};

use crate::observability::health::{self, ProgressByComponent};

/// A problem that raises an alert if it persists.
pub(super) struct AlertCondition {
    /// The event, `/`, and the id of what it is about.
    pub(super) key: String,
    pub(super) alert: Alert,
    /// For how long it must last.
    pub(super) after_ms: u64,
    /// When the condition began, if that is known.
    pub(super) since_ms: Option<i64>,
}

/// The conditions found in one evaluation, and the subjects that could not be observed.
#[derive(Default)]
pub(super) struct AlertConditions {
    pub(super) found: Vec<AlertCondition>,
    /// Ids of what could not be seen: its alerts neither fire nor resolve.
    pub(super) unseen: BTreeSet<String>,
}

/// The node, project or component that an alert is about.
struct AlertSubject<'a> {
    id: String,
    name: String,
    project: &'a str,
    level: AlertLevel,
}

impl AlertSubject<'_> {
    /// A component of this project.
    fn component(&self, kind: &str) -> Self {
        Self {
            id: format!("{}.{kind}", self.id),
            name: format!("{}.{kind}", self.name),
            project: self.project,
            level: self.level,
        }
    }

    /// This subject at the level high, for problems that harm the application whatever the project's level.
    fn urgent(&self) -> Self {
        Self {
            id: self.id.clone(),
            name: self.name.clone(),
            project: self.project,
            level: AlertLevel::High,
        }
    }
}

impl AlertConditions {
    pub(super) fn evaluate(
        state: &MetaState,
        view: &ClusterView,
        progress: &ProgressByComponent,
        now_ms: i64,
    ) -> Self {
        let mut all = Self::default();
        all.of_nodes(state, view, now_ms);
        for (record, project) in state
            .projects()
            .filter_map(|record| Some((record, record.public.as_ref()?)))
        {
            let Some(spec) = project
                .spec
                .as_ref()
                .filter(|_| project.state() != ProjectState::Released)
            else {
                continue;
            };
            let level = Some(spec.alert_level())
                .filter(|level| *level != AlertLevel::Unspecified)
                .unwrap_or(AlertLevel::Low);
            let Some(thresholds) = state.alert_thresholds(level) else {
                continue;
            };
            let subject = AlertSubject {
                id: project.id.clone(),
                name: spec.name.clone(),
                project: &project.id,
                level,
            };
            let findings = health::findings(state, record, progress, now_ms);
            for finding in &findings {
                all.of_finding(&subject, finding, spec.publishes(), thresholds);
            }
            all.of_stopped_writes(state, &subject, project, &findings);
            if project.verification.is_none() {
                // A repair voids the result. Only a verification that finds both ends equal resolves the alert.
                all.unseen
                    .insert(format!("oms_verification_differences/{}", subject.id));
            }
            if project.steps.iter().any(is_verifying) {
                // The next run may be skipped too, so only its end resolves the alert.
                all.unseen
                    .insert(format!("oms_verification_skipped/{}", subject.id));
            }
            let source = state
                .data_source(&record.source_id)
                .and_then(|stored| stored.public.as_ref());
            let backlog_age_ms = health::backlog_age_ms(record, progress, now_ms).unwrap_or_default();
            for component in record
                .components
                .iter()
                .filter(|c| matches!(c.state(), ComponentState::Running | ComponentState::Assigned))
            {
                let subject = subject.component(&component.kind);
                match progress.get(&subject.id) {
                    Some(p) => {
                        all.of_component(&subject, thresholds, project, component);
                        all.of_retention(state, &subject, p, backlog_age_ms);
                        if let Some(detection) = &p.change_detection {
                            all.of_scanning(&subject, detection);
                            all.of_net_changes(&subject, spec, source);
                        }
                    }
                    None => drop(all.unseen.insert(subject.id)),
                }
            }
        }
        all
    }

    fn add(
        &mut self,
        event: &str,
        subject: &AlertSubject<'_>,
        (after_ms, since_ms): (u64, Option<i64>),
        message: String,
    ) {
        let alert = Alert {
            event: event.to_owned(),
            level: subject.level as i32,
            subject: subject.name.clone(),
            project: subject.project.to_owned(),
            message,
            ..Alert::default()
        };
        self.found.push(AlertCondition {
            key: format!("{event}/{}", subject.id),
            alert,
            after_ms,
            since_ms,
        });
    }

    /// Whether the condition of this key could not be observed.
    pub(super) fn is_unseen(&self, key: &str) -> bool {
        self.unseen.contains(key)
            || key
                .split_once('/')
                .is_some_and(|(_, id)| self.unseen.contains(id))
    }
}

fn is_verifying(step: &Step) -> bool {
    step.kind() == StepKind::FullVerifier && matches!(step.state(), StepState::Init | StepState::Running)
}
