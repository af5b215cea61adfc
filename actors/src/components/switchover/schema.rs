//! Compares the schemas of both ends for a switchover, and applies the source's changes.

use oms_connector::{DriftAction, DriftReport};
use oms_core::{Failure, summary_of_counts};
use oms_plan::items;
use oms_proto::{
    meta::report_switchover::Outcome as ReportOutcome,
    v1::{SwitchStepKind, SwitchStepState, SwitchoverItem},
};

use super::{SubStepReport, unwatched_writes};
use crate::switchover_ends::SwitchoverDatabases;

impl SwitchoverDatabases {
    async fn schema_drift(&self, action: DriftAction) -> Result<DriftReport, Failure> {
        crate::switchover_ends::schema_drift(
            &self.source,
            &self.destination,
            self.id.project(),
            &self.scope,
            action,
        )
        .await
    }

    /// For a dry run: what a switchover would change at the destination, and the items that would need the user or inform them.
    /// The number is that of the triggers and events, which are created while writes are stopped.
    pub async fn planned_changes(&self) -> Result<(Vec<String>, Vec<SwitchoverItem>, u64), Failure> {
        let drift = self.schema_drift(DriftAction::List).await?;
        let mut all = self.server_objects()?.list().await?.items;
        let programs = all.iter().filter(|item| item.program.is_some()).count() as u64;
        all.retain(|item| item.needs_user() || item.blocks_traffic);
        all.extend(drift.items);
        if let Some(message) = self.unwatched_writes() {
            all.push(items::done("old-database".to_owned(), message));
        }
        Ok((drift.changes, all, programs))
    }

    /// Describes the writes that the watch after this switchover cannot detect.
    pub(super) fn unwatched_writes(&self) -> Option<String> {
        unwatched_writes(self.source.capabilities()).filter(|_| self.scope.has_reverse())
    }
}

/// Adds the comparison to a report, if the switchover has one.
pub(super) async fn add_to(
    mut report: SubStepReport,
    ends: &SwitchoverDatabases,
    action: DriftAction,
) -> Result<SubStepReport, Failure> {
    if !ends.scope.switchover().is_some_and(|s| s.compares_schemas) {
        return Ok(report);
    }
    let drift = ends.schema_drift(action).await?;
    if let ReportOutcome::Done(message)
    | ReportOutcome::SchemaApplied(message)
    | ReportOutcome::ProgramsCreated(message) = &mut report.outcome
    {
        let verb = if action == DriftAction::List {
            "to apply"
        } else {
            "applied"
        };
        let is_open =
            |i: &&SwitchoverItem| i.needs_user() && !items::is_done_by_user(ends.scope.items(), &i.name);
        let remaining = drift.items.iter().filter(is_open).count();
        if remaining > 0 || !drift.changes.is_empty() {
            message.push_str(&format!(
                "; {}",
                summary_of_counts(&[
                    (drift.changes.len(), "schema change", verb),
                    (remaining, "difference", "remaining")
                ])
            ));
        }
    }
    if action == DriftAction::BeforeWriteStop && !drift.changes.is_empty() {
        Box::pin(rehearse_again(&mut report, ends)).await?;
    }
    report.items.extend(drift.items);
    report.items = items::bounded(report.items)?;
    report.keys_changed = drift.keys_changed;
    Ok(report)
}

/// Tries the triggers and events again if one was refused: it may use a view that has just been created.
async fn rehearse_again(report: &mut SubStepReport, ends: &SwitchoverDatabases) -> Result<(), Failure> {
    let mut known = report.items.iter().chain(ends.scope.items());
    if !known.any(|i| i.program.is_some() && i.needs_user()) {
        return Ok(());
    }
    let mut tried = ends.server_objects()?.list().await?.items;
    tried.retain(|i| i.program.is_some() || i.name == items::EVENT_SCHEDULER);
    report
        .items
        .retain(|i| tried.iter().all(|again| again.name != i.name));
    report.items.append(&mut tried);
    Ok(())
}

/// The first work of `prepared`. A retry also repeats the precheck's work on accounts and routines.
pub(super) async fn apply(ends: &SwitchoverDatabases) -> Result<SubStepReport, Failure> {
    let is_retried = ends.scope.switchover().is_some_and(|switchover| {
        let mut steps = switchover.steps.iter();
        steps.any(|s| s.kind() == SwitchStepKind::Prepared && s.attempt > 1)
    });
    let report = match is_retried {
        true => {
            let objects = ends.server_objects()?;
            let mut listed = objects.prepare().await?;
            listed.items.extend(ends.check_read_only().await?);
            if objects.hidden().await?.is_empty() {
                items::close_unlisted(ends.scope.items(), &mut listed.items);
            }
            SubStepReport::with_objects(ReportOutcome::SchemaApplied, listed)
        }
        false => ReportOutcome::SchemaApplied("the schemas were compared".to_owned()).into(),
    };
    add_to(report, ends, DriftAction::BeforeWriteStop).await
}

/// The precheck only lists the changes, unless there is no `prepared` to apply them.
pub(super) async fn add_to_precheck(
    report: SubStepReport,
    ends: &SwitchoverDatabases,
) -> Result<SubStepReport, Failure> {
    let is_prepared = ends.scope.switchover().is_some_and(|switchover| {
        switchover
            .steps
            .iter()
            .any(|s| s.kind() == SwitchStepKind::Prepared && s.state() != SwitchStepState::Skipped)
    });
    let action = match is_prepared {
        true => DriftAction::List,
        false => DriftAction::BeforeWriteStop,
    };
    add_to(report, ends, action).await
}
