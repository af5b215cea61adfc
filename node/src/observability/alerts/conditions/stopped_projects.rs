//! The condition of failed and paused projects for which their source keeps log.

use std::collections::BTreeMap;

use oms_meta::MetaState;
use oms_proto::v1::{AlertLevel, ProjectState};

use super::{AlertConditions, AlertSubject};

/// Log that a source may keep for a paused project without an alert.
const PAUSED_LOG_BYTES: u64 = 1 << 30;

impl AlertConditions {
    /// Adds the failed and paused projects for which their source keeps log. `retained` has the bytes by project id, if known.
    pub(in crate::observability::alerts) fn of_retained_logs(
        &mut self,
        state: &MetaState,
        retained: &BTreeMap<String, Option<u64>>,
    ) {
        const EVENT: &str = "oms_source_log_retained";
        for project in state.projects().filter_map(|record| record.public.as_ref()) {
            let Some((spec, bytes)) = project.spec.as_ref().zip(retained.get(&project.id)) else {
                continue;
            };
            let level = match spec.alert_level() {
                AlertLevel::Unspecified => AlertLevel::Low,
                level => level,
            };
            let Some(thresholds) = state.alert_thresholds(level) else {
                continue;
            };
            let Some(bytes) = *bytes else {
                self.unseen.insert(format!("{EVENT}/{}", project.id));
                continue;
            };
            let timing = if bytes >= PAUSED_LOG_BYTES {
                (0, None)
            } else if bytes > 0 && project.state() == ProjectState::Failed {
                let failed_at_ms = project.error.as_ref().map(|error| error.failed_at_ms);
                (thresholds.failed_ms, failed_at_ms.filter(|at| *at > 0))
            } else {
                continue;
            };
            // A full disk stops the application, whatever the project's level.
            let subject = AlertSubject {
                id: project.id.clone(),
                name: spec.name.clone(),
                project: &project.id,
                level: AlertLevel::High,
            };
            let message = format!(
                "The source keeps {} MiB of WAL for the project, which is {}, and that grows until its disk is full. Resume or release the project.",
                bytes.div_ceil(1 << 20),
                project.state().name()
            );
            self.add(EVENT, &subject, timing, message);
        }
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::{
        meta::{ProjectRecord, State},
        v1::{Project, ProjectSpec},
    };
    use prost::Message as _;

    use super::*;

    #[test]
    fn log_that_is_kept_for_a_stopped_project_raises_an_alert() {
        let conditions = |state: ProjectState, bytes: Option<u64>| {
            let projects = vec![ProjectRecord {
                public: Some(Project {
                    id: "p_1".into(),
                    spec: Some(ProjectSpec::default()),
                    state: state as i32,
                    ..Default::default()
                }),
                ..Default::default()
            }];
            let stored = State {
                projects,
                ..Default::default()
            };
            let state = MetaState::restore(&stored.encode_to_vec()).unwrap();
            let mut all = AlertConditions::default();
            all.of_retained_logs(&state, &BTreeMap::from([("p_1".to_owned(), bytes)]));
            all
        };
        let delay = |state, bytes| conditions(state, Some(bytes)).found.first().map(|c| c.after_ms);
        assert_eq!(delay(ProjectState::Failed, 1), Some(900_000));
        assert_eq!(delay(ProjectState::Failed, 0), None);
        assert_eq!(delay(ProjectState::Suspend, 1), None);
        assert_eq!(delay(ProjectState::Suspend, PAUSED_LOG_BYTES), Some(0));
        assert!(conditions(ProjectState::Failed, None).is_unseen("oms_source_log_retained/p_1"));
    }
}
