//! Compares the schemas of both ends for a switchover, and applies the source's changes.

use oms_connector::{DriftAction, DriftReport};
use oms_core::Failure;
use oms_plan::items;
use oms_proto::{
    meta::report_switchover::Outcome as ReportOutcome,
    v1::{SwitchStepKind, SwitchStepState, SwitchoverItem},
};

use super::{Report, SwitchoverDatabases};
use crate::components::plural::counted;

impl SwitchoverDatabases {
    async fn schema_drift(&self, action: DriftAction) -> Result<DriftReport, Failure> {
        let route = self.source.route_to(&self.destination)?;
        route.schema_drift(&self.scope, action).await
    }

    /// For a dry run: what a switchover would change at the destination, and the items that would need the user or inform them.
    pub async fn planned_changes(&self) -> Result<(Vec<String>, Vec<SwitchoverItem>), Failure> {
        let drift = self.schema_drift(DriftAction::List).await?;
        let mut all = self.server_objects()?.list().await?.items;
        all.retain(SwitchoverItem::needs_user);
        all.extend(drift.items);
        Ok((drift.changes, all))
    }
}

/// Adds the comparison to a report, if the switchover has one.
pub(super) async fn add_to(
    mut report: Report,
    ends: &SwitchoverDatabases,
    action: DriftAction,
) -> Result<Report, Failure> {
    if !ends.scope.switchover().is_some_and(|s| s.compares_schemas) {
        return Ok(report);
    }
    let drift = ends.schema_drift(action).await?;
    if let ReportOutcome::Done(words)
    | ReportOutcome::SchemaApplied(words)
    | ReportOutcome::ProgramsCreated(words) = &mut report.said
    {
        let verb = if action == DriftAction::List {
            "to apply"
        } else {
            "applied"
        };
        let is_open =
            |i: &&SwitchoverItem| i.needs_user() && !items::is_done_by_user(ends.scope.items(), &i.name);
        let remaining = drift.items.iter().filter(is_open).count();
        words.push_str(&format!(
            "; {} {verb}, {} remaining",
            counted(drift.changes.len(), "schema change"),
            counted(remaining, "difference")
        ));
    }
    report.items.extend(drift.items);
    report.items = items::bounded(report.items)?;
    report.keys_changed = drift.keys_changed;
    Ok(report)
}

/// The first work of `prepared`. A retry also repeats the precheck's work on accounts and routines.
pub(super) async fn apply(ends: &SwitchoverDatabases) -> Result<Report, Failure> {
    let is_retried = ends.scope.switchover().is_some_and(|switchover| {
        let mut steps = switchover.steps.iter();
        switchover.moves_programs && steps.any(|s| s.kind() == SwitchStepKind::Prepared && s.attempt > 1)
    });
    let report = match is_retried {
        true => Report::of(
            ReportOutcome::SchemaApplied,
            ends.server_objects()?.prepare().await?,
        ),
        false => ReportOutcome::SchemaApplied("the schemas were compared".to_owned()).into(),
    };
    add_to(report, ends, DriftAction::BeforeWriteStop).await
}

/// The precheck only lists the changes, unless there is no `prepared` to apply them.
pub(super) async fn add_to_precheck(report: Report, ends: &SwitchoverDatabases) -> Result<Report, Failure> {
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
