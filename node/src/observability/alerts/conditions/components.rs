//! The conditions of running components: their state, the source's log retention, and how changes are found.

use oms_meta::{AlertThresholds, MetaState, Parameter};
use oms_proto::{
    meta::{ComponentRecord, Desired},
    v1::{ChangeDetection, ComponentState, DataSource, Project, ProjectSpec, ScanCause, StepProgress},
};

use super::{AlertConditions, AlertSubject};
use crate::{CONNECTORS, observability::health};

/// How long polling may scan without an alert, after it has used the redo log.
const FALLBACK_MS: u64 = 300_000;

impl AlertConditions {
    pub(super) fn of_component(
        &mut self,
        subject: &AlertSubject<'_>,
        thresholds: AlertThresholds,
        project: &Project,
        component: &ComponentRecord,
    ) {
        if component.desired() != Desired::Run && component.state() == ComponentState::Running {
            let message = format!(
                "The project is {}, and this component has not stopped on node {}.",
                project.state().name(),
                component.node
            );
            self.add(
                "oms_sync_status_inconsistent",
                subject,
                (thresholds.failed_ms, None),
                message,
            );
        }
    }

    pub(super) fn of_retention(
        &mut self,
        state: &MetaState,
        subject: &AlertSubject<'_>,
        p: &StepProgress,
        backlog_age_ms: u64,
    ) {
        let used = health::retention_used_percent(p, backlog_age_ms);
        if let Some(percent) = used.filter(|percent| *percent >= state.parameter(Parameter::LogUsedPercent)) {
            let message = format!(
                "{percent} % of the source's log retention is used by changes that are still needed. Raise the retention, or let the project catch up."
            );
            self.add("oms_source_log_expiring", &subject.urgent(), (0, None), message);
        }
    }

    /// A log that was never used raises no alert, unless it has missed rows.
    pub(super) fn of_scanning(&mut self, subject: &AlertSubject<'_>, detection: &ChangeDetection) {
        let (timing, message) = match detection.cause() {
            // This reason names a table and the remedy. The others may hold an error's text.
            ScanCause::LogMissedRows => ((0, None), format!("Polling scans: {}.", detection.reason)),
            ScanCause::LogUnavailable | ScanCause::LogIncomplete if detection.fell_back_at_ms > 0 => (
                (FALLBACK_MS, Some(detection.fell_back_at_ms)),
                "Polling has returned from the redo log to scanning, which loads the source and adds lag. `omsnode project show` has the reason.".to_owned(),
            ),
            _ => return,
        };
        self.add("oms_polling_scans", subject, timing, message);
    }

    /// A stream from an earlier release may poll without its user's choice. A new one is refused.
    pub(super) fn of_net_changes(
        &mut self,
        subject: &AlertSubject<'_>,
        spec: &ProjectSpec,
        source: Option<&DataSource>,
    ) {
        let Some(source) = source.filter(|source| oms_plan::refuses_net_changes(spec, source)) else {
            return;
        };
        let descriptor = source
            .connection
            .as_ref()
            .and_then(|connection| CONNECTORS.descriptor_of(connection).ok());
        if !descriptor.is_some_and(|descriptor| descriptor.capabilities.has_only_net_changes()) {
            return;
        }

        let message = format!(
            "The queue gets only net changes, without short-lived rows and intermediate versions. Open the redo log and run \
             `omsnode datasource update {} --capture redo`, or accept this with `--capture polling`.",
            source.name
        );
        self.add("oms_net_changes", subject, (0, None), message);
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::{
        meta::ProjectRecord,
        v1::{AlertLevel, KafkaOptions, Step, StepKind, StepState},
    };

    use super::*;
    use crate::observability::{alerts::conditions::tests::events, health::ProgressByComponent};

    #[test]
    fn only_a_return_to_scanning_and_missed_rows_raise_an_alert() {
        let detection = |cause: ScanCause, fell_back_at_ms| ChangeDetection {
            cause: cause as i32,
            fell_back_at_ms,
            ..Default::default()
        };
        let subject = AlertSubject {
            id: "p_1.store".into(),
            name: "shop.store".into(),
            project: "p_1",
            level: AlertLevel::Low,
        };

        for (cause, fell_back_at_ms, timing) in [
            (ScanCause::LogMissedRows, 0, Some((0, None))),
            (ScanCause::LogUnavailable, 7, Some((FALLBACK_MS, Some(7)))),
            (ScanCause::LogIncomplete, 7, Some((FALLBACK_MS, Some(7)))),
            (ScanCause::LogUnavailable, 0, None),
            (ScanCause::LogUnproven, 7, None),
            (ScanCause::TurnedOff, 7, None),
            (ScanCause::Unspecified, 0, None),
        ] {
            let mut all = AlertConditions::default();
            all.of_scanning(&subject, &detection(cause, fell_back_at_ms));
            let found = all.found.first().map(|found| (found.after_ms, found.since_ms));
            assert_eq!(found, timing, "{cause:?} since {fell_back_at_ms}");
        }

        let missed = events(AlertLevel::Low, false, |_, _, progress| {
            progress.change_detection = Some(Box::new(detection(ScanCause::LogMissedRows, 0)));
        });
        assert_eq!(missed, ["oms_polling_scans"]);
    }

    #[test]
    fn a_stream_that_polls_unasked_raises_an_alert() {
        use oms_proto::v1::{CaptureMethod, Connection, DataSourceKind};

        let subject = AlertSubject {
            id: "p_1.store".into(),
            name: "shop.store".into(),
            project: "p_1",
            level: AlertLevel::Low,
        };
        let stream = ProjectSpec {
            kafka: Some(KafkaOptions::default()),
            ..Default::default()
        };
        let alerts = |capture: CaptureMethod, is_capture_named| {
            let source = DataSource {
                connection: Some(Connection {
                    kind: DataSourceKind::from_name("oceanbase").unwrap().into(),
                    capture: capture.into(),
                    ..Default::default()
                }),
                is_capture_named,
                ..Default::default()
            };
            let mut all = AlertConditions::default();
            all.of_net_changes(&subject, &stream, Some(&source));
            all.found.len()
        };

        assert_eq!(alerts(CaptureMethod::Polling, false), 1);
        assert_eq!(alerts(CaptureMethod::Unspecified, false), 1);
        assert_eq!(alerts(CaptureMethod::Polling, true), 0);
        assert_eq!(alerts(CaptureMethod::Redo, false), 0);
    }

    #[test]
    fn the_retention_counts_from_the_applied_position() {
        let store = StepProgress {
            lag_ms: Some(0),
            kept_ms: Some(10_000),
            ..Default::default()
        };
        let step = |kind: StepKind, state: StepState| Step {
            kind: kind as i32,
            state: state as i32,
            started_at_ms: 1_000,
            ..Default::default()
        };
        let used_at_7_s = |incremental: StepState, lag_ms: u64| {
            let record = ProjectRecord {
                public: Some(Project {
                    id: "p_1".into(),
                    steps: vec![
                        step(StepKind::TransferIncrLogPull, StepState::Finished),
                        step(StepKind::IncrTransfer, incremental),
                    ],
                    ..Default::default()
                }),
                components: vec![ComponentRecord {
                    kind: "incr-sync".into(),
                    state: ComponentState::Running as i32,
                    ..Default::default()
                }],
                ..Default::default()
            };
            let applying = StepProgress {
                lag_ms: Some(lag_ms),
                ..Default::default()
            };
            let progress = ProgressByComponent::from([("p_1.incr-sync".to_owned(), applying)]);
            health::retention_used_percent(&store, health::backlog_age_ms(&record, &progress, 7_000).unwrap())
        };

        assert_eq!(used_at_7_s(StepState::Init, 0), Some(60), "during the import");
        assert_eq!(used_at_7_s(StepState::Monitoring, 0), Some(0));
        assert_eq!(used_at_7_s(StepState::Monitoring, 5_000), Some(50));
    }
}
