//! The conditions that follow from the findings of a project's health.

use oms_meta::{AlertThresholds, MetaState};
use oms_proto::v1::{AlertLevel, Project};

use super::{AlertConditions, AlertSubject};
use crate::observability::health::{self, Finding, FindingCause};

impl AlertConditions {
    /// The alert of a finding of the project's health. No message has an error's text, which may hold a row's key.
    pub(super) fn of_finding(
        &mut self,
        subject: &AlertSubject<'_>,
        finding: &Finding,
        publishes: bool,
        thresholds: AlertThresholds,
    ) {
        const AT_ONCE: (u64, Option<i64>) = (0, None);
        const DETAILS: &str = "`omsnode project show` has the details.";
        let lasting = (
            thresholds.failed_ms,
            Some(finding.since_ms).filter(|at_ms| *at_ms > 0),
        );
        let summary = finding.summary.en.as_str();
        let (failed, delay) = if publishes {
            ("oms_sync_failed", "oms_sync_delay")
        } else {
            ("oms_migration_failed", "oms_migration_delay")
        };
        match &finding.cause {
            FindingCause::Failed => {
                let message = format!("The project has failed with {}. {DETAILS}", finding.titled_code());
                self.add(failed, subject, lasting, message);
            }
            FindingCause::SwitchoverWaits => {
                let message = format!("{summary} `omsnode project switchover show` has the details.");
                self.add("oms_switchover_waiting", subject, lasting, message);
            }
            FindingCause::OldDatabaseWritten => {
                let message =
                    format!("{summary} Stop the writer, and run `omsnode project switchover clear`.");
                self.add("oms_old_database_written", &subject.urgent(), AT_ONCE, message);
            }
            FindingCause::OldDatabaseGap | FindingCause::OldDatabaseUnwatched => {
                let timing = if finding.cause == FindingCause::OldDatabaseGap {
                    AT_ONCE
                } else {
                    lasting
                };
                let message = format!("{summary} The cause is {}. {DETAILS}", finding.titled_code());
                self.add("oms_old_database_unwatched", subject, timing, message);
            }
            FindingCause::TablesParked => {
                let message = format!("{summary} `omsnode project show` has the causes.");
                self.add("oms_table_parked", subject, AT_ONCE, message);
            }
            FindingCause::TablesIncomplete => {
                let message = format!("{summary} `omsnode project skipped-changes` has their keys.");
                self.add("oms_table_incomplete", subject, AT_ONCE, message);
            }
            FindingCause::TriggersUnguarded => {
                let message = format!("{summary} Check the rows that they write.");
                self.add("oms_trigger_unguarded", subject, AT_ONCE, message);
            }
            FindingCause::ProgramsDiffer => {
                let message = format!("{summary} `omsnode project logs` has the reasons.");
                self.add("oms_programs_differ", subject, lasting, message);
            }
            FindingCause::TablesNotReplicated => {
                let message = format!("{summary} `omsnode project objects add` adds them.");
                self.add("oms_table_not_replicated", subject, AT_ONCE, message);
            }
            FindingCause::TopicsStale => self.add("oms_topic_stale", subject, AT_ONCE, summary.to_owned()),
            FindingCause::Differences => self.add(
                "oms_verification_differences",
                subject,
                AT_ONCE,
                summary.to_owned(),
            ),
            FindingCause::PrechecksFailed => {
                let message = format!(
                    "{summary} They are repeated each hour. To accept one, pause the project and add it to `precheck.skip`."
                );
                self.add("oms_precheck_failed", subject, AT_ONCE, message);
            }
            FindingCause::Unverified => {
                let message = format!(
                    "{summary} `omsnode project show` has the reason. Remove it and run `omsnode project verify`, \
                     or set `verify.only_on_request`."
                );
                self.add("oms_verification_skipped", subject, AT_ONCE, message);
            }
            FindingCause::Retrying(kind) => {
                let message = format!("It keeps retrying after {}.", finding.titled_code());
                self.add(
                    "oms_component_retrying",
                    &subject.component(kind),
                    lasting,
                    message,
                );
            }
            FindingCause::Behind { lag_ms, caught_up } if *caught_up && *lag_ms > thresholds.delay_ms => {
                let message = format!("{summary} `omsnode project diagnose` says why.");
                self.add(delay, &subject.component("incr-sync"), AT_ONCE, message);
            }
            FindingCause::LagUnknown => {
                self.unseen.insert(format!("{delay}/{}.incr-sync", subject.id));
            }
            FindingCause::AdditionFailed => {
                let message = format!("{summary} The cause is {}. {DETAILS}", finding.titled_code());
                self.add("oms_addition_failed", subject, lasting, message);
            }
            FindingCause::AntiEntropyFailed => {
                let message = format!("{summary} The cause is {}. {DETAILS}", finding.titled_code());
                self.add("oms_anti_entropy_failed", subject, AT_ONCE, message);
            }
            FindingCause::SitesDiffer => {
                let message = format!("{summary} `omsnode project verify` finds the rows.");
                self.add("oms_sites_differ", subject, AT_ONCE, message);
            }
            FindingCause::DivergenceRepaired => {
                let message =
                    format!("{summary} `omsnode project conflicts` has the rows that were replaced.");
                self.add("oms_sites_diverged", subject, AT_ONCE, message);
            }
            FindingCause::WritesDiscarded => {
                let message = format!(
                    "{summary} `omsnode group conflicts` or `project conflicts` lists and restores them."
                );
                self.add("oms_writes_discarded", subject, AT_ONCE, message);
            }
            FindingCause::OrphansKept => {
                let message = format!(
                    "{summary} `omsnode group conflicts` or `project conflicts` lists them. \
                     Where a parent has lost a unique value, `--reassign DATABASE.TABLE` gives its children to the winner."
                );
                self.add("oms_orphans_kept", subject, AT_ONCE, message);
            }
            // Data lost in a restart raises an alert once it is found.
            FindingCause::SiteRestarted => {}
            // Replication is not affected.
            FindingCause::ObjectsNotKept => {}
            // A release has its ticket, and a node its own alert.
            FindingCause::ReleaseRetries | FindingCause::Unobserved | FindingCause::Behind { .. } => {}
        }
    }

    /// Applications are down, so this fires at the level high, and at once if the switchover cannot continue by itself.
    pub(super) fn of_stopped_writes(
        &mut self,
        state: &MetaState,
        subject: &AlertSubject<'_>,
        project: &Project,
        findings: &[Finding],
    ) {
        let Some(since_ms) = health::writes_stopped_at_ms(project) else {
            return;
        };
        let obstacle = findings.iter().find(|finding| {
            matches!(
                finding.cause,
                FindingCause::Failed | FindingCause::SwitchoverWaits
            )
        });
        let (after_ms, why) = match obstacle {
            Some(finding) => (0, finding.summary.en.as_str()),
            None => (
                state
                    .alert_thresholds(AlertLevel::High)
                    .map_or(0, |high| high.failed_ms),
                "The switchover is running.",
            ),
        };
        let message = format!("Writes are stopped. {why} `omsnode project switchover show` has the details.");
        self.add(
            "oms_writes_stopped",
            &subject.urgent(),
            (after_ms, Some(since_ms)),
            message,
        );
    }
}
