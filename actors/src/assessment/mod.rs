//! Assesses a migration: one report from the prechecks, the schema plan, the switchover's preview, the rows and the application's
//! statements. `node/docs/design/assessment.md` has the argument.

mod objects;
mod servers;
mod switchover;

use std::{collections::BTreeSet, time::Duration};

use oms_connector::{DataSource, RehearsedObjects, Route, Workload};
use oms_core::{Failure, PrecheckKey, TableName, TableNameMapping, TableSchema, codes};
use oms_meta::{MetaState, has_step};
use oms_plan::{Findings, all_mappings, options::schema::convert_options, spec_of};
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{
        AssessProjectRequest, Assessment, FindingSeverity, ObjectKind, ObjectState, PrecheckItem,
        PrecheckStatus, ProjectSpec, SchemaObject, Side, StepKind, StepState,
    },
};

use crate::{
    MetadataStore,
    prechecks::{
        items::{UNCHECKED_PREFIX, precheck_items},
        polling_cycle, redo_log,
        value_scan::ValueScan,
    },
};

const DEFAULT_BUDGET: Duration = Duration::from_secs(60);
/// Added to the lag, which varies.
const LAG_MARGIN: Duration = Duration::from_secs(2);

/// Assesses the project of a record, which need not be stored. Changes nothing at the source.
///
/// `lag` is that of its incremental synchronization, if it runs. The grants and the page are left to the caller.
///
/// # Errors
/// `OMS-API-0018` for a request that the project cannot fulfil; those of a server that does not answer at all. A part that fails
/// later is a finding "not checked".
pub async fn assess(
    metadata: &dyn MetadataStore,
    state: &MetaState,
    record: &ProjectRecord,
    request: &AssessProjectRequest,
    lag: Duration,
) -> Result<Assessment, Failure> {
    let spec = spec_of(record);
    let source = metadata.data_source(state, &record.source_id)?.for_project(&spec);
    let destination = metadata
        .data_source(state, &record.destination_id)?
        .for_project(&spec);
    source.refresh();
    destination.refresh();
    if spec.publishes() {
        let detail = "a queue has no application to move; use `omsnode project validate` and `omsnode project preview`";
        return Err(Failure::new(codes::api::NOT_ASSESSABLE, detail));
    }
    let route = source.route_to(&destination)?;
    let assessor = Assessor {
        metadata,
        state,
        record,
        request,
        spec,
        selection: record.selection.iter().filter(|o| !o.gone).cloned().collect(),
        tables: all_mappings(record),
        source,
        destination,
        route: &*route,
        budget: match request.budget_seconds {
            0 => DEFAULT_BUDGET,
            seconds => Duration::from_secs(seconds.into()),
        },
    };
    assessor.refuse_impossible(lag)?;
    Box::pin(assessor.run(lag)).await
}

fn is_awaited_index(object: &SchemaObject) -> bool {
    object.kind() == ObjectKind::Index && object.state() == ObjectState::Ready && !object.at_switchover
}

/// Makes one item of the same result at both ends.
fn merge_sides(items: Vec<PrecheckItem>) -> Vec<PrecheckItem> {
    let mut merged: Vec<PrecheckItem> = Vec::new();
    for item in items {
        let is_at_other_end = |earlier: &&mut PrecheckItem| {
            earlier.side != item.side
                && **earlier
                    == PrecheckItem {
                        side: earlier.side,
                        ..item.clone()
                    }
        };
        match merged.iter_mut().find(is_at_other_end) {
            Some(earlier) => earlier.set_side(Side::Both),
            None => merged.push(item),
        }
    }
    merged
}

/// The input of all parts of an assessment.
struct Assessor<'a> {
    metadata: &'a dyn MetadataStore,
    state: &'a MetaState,
    record: &'a ProjectRecord,
    request: &'a AssessProjectRequest,
    spec: ProjectSpec,
    selection: Vec<SelectedObject>,
    tables: Vec<TableNameMapping>,
    source: DataSource,
    destination: DataSource,
    route: &'a dyn Route,
    budget: Duration,
}

impl Assessor<'_> {
    /// The state of a step of a project that exists.
    fn step(&self, kind: StepKind) -> Option<StepState> {
        let mut steps = self.record.public.iter().flat_map(|project| &project.steps);
        steps.find(|step| step.kind() == kind).map(|step| step.state())
    }

    fn refuse_impossible(&self, lag: Duration) -> Result<(), Failure> {
        let request = self.request;
        let is_copying = self
            .step(StepKind::FullTransfer)
            .is_some_and(|s| s != StepState::Finished);
        let detail =
            if self.route.application().is_none() && (request.replay || !request.statements.is_empty()) {
                "statements are checked only between databases that speak MySQL's SQL"
            } else if request.replay && is_copying {
                "a replay needs the rows: wait until the full import has finished"
            } else if request.replay && lag > self.budget {
                "the destination lags by more than the time budget: wait until the project has caught up"
            } else {
                return Ok(());
            };
        Err(Failure::new(codes::api::NOT_ASSESSABLE, detail))
    }

    async fn run(&self, lag: Duration) -> Result<Assessment, Failure> {
        let mut findings = Findings::default();
        let mut report = Box::pin(self.header(&mut findings)).await?;
        let now_us = self.metadata.now_ms().saturating_mul(1_000);
        let checking = precheck_items(
            &self.spec,
            &self.source,
            &self.destination,
            &self.selection,
            now_us,
        );
        for item in merge_sides(Box::pin(checking).await?) {
            self.add_precheck(&item, &mut findings);
        }
        let planned = self.planned_objects().await.unwrap_or_else(|failure| {
            findings.failed(objects::KEY, "the conversion of objects", &failure);
            Vec::new()
        });
        objects::add(&self.spec, &planned, &mut findings);
        let names: Vec<TableName> = self.tables.iter().map(|m| m.destination.clone()).collect();
        let existing: Vec<Option<TableSchema>> = self.destination.sink()?.load_tables(&names).await?;
        let has_tables = existing.iter().all(Option::is_some);
        let scan = ValueScan {
            record: self.record,
            spec: &self.spec,
            selection: &self.selection,
            tables: &self.tables,
            source: &self.source,
            destination: &self.destination,
            budget: self.budget,
            with_literals: self.request.with_literals,
        };
        if let Err(failure) = Box::pin(scan.run(&planned, existing, &mut findings)).await {
            findings.failed(
                crate::prechecks::value_scan::KEY,
                "values that may not fit",
                &failure,
            );
        }
        if let Err(failure) = Box::pin(self.retention(&report, &mut findings)).await {
            findings.failed(servers::RETENTION, "the retention of the source's log", &failure);
        }
        let mut rehearsed = RehearsedObjects::new();
        if let Err(failure) = Box::pin(self.switchover(has_tables, &mut rehearsed, &mut findings)).await {
            findings.failed(
                switchover::KEY,
                "the switchover, and its changes to the source",
                &failure,
            );
        }
        Box::pin(self.application(lag, &rehearsed, &mut findings)).await;
        report.findings = findings.into_sorted();
        if report
            .findings
            .iter()
            .any(|f| PrecheckKey::DbTimezone.matches(&f.key))
        {
            // The precheck's warning names both zones as well.
            report.findings.retain(|f| f.key != "TIME_ZONE");
        }
        let all = report.findings.iter();
        report.blockers = all.filter(|f| f.severity() == FindingSeverity::Blocker).count() as u64;
        Ok(report)
    }

    /// The report without findings.
    async fn header(&self, findings: &mut Findings) -> Result<Assessment, Failure> {
        let from = self.source.probe().await.map_err(|f| f.context("source"))?;
        let to = self
            .destination
            .probe()
            .await
            .map_err(|f| f.context("destination"))?;
        servers::compare(&from, &to, findings);
        let names: BTreeSet<&TableName> = self.tables.iter().map(|m| &m.source).collect();
        let databases: BTreeSet<String> = names.iter().map(|name| name.database.clone()).collect();
        let databases = Vec::from_iter(databases);
        let objects = self.source.as_source()?.catalog().objects(&databases).await?;
        let mut report = Assessment {
            source: servers::describe(&self.source, &from),
            destination: servers::describe(&self.destination, &to),
            at_ms: self.metadata.now_ms(),
            tables: names.len() as u64,
            ..Assessment::default()
        };
        for table in objects.values().flatten().filter(|o| names.contains(&o.name)) {
            report.estimated_rows = report.estimated_rows.saturating_add(table.estimated_rows);
            report.estimated_bytes = report.estimated_bytes.saturating_add(table.estimated_bytes);
        }
        Ok(report)
    }

    fn add_precheck(&self, item: &PrecheckItem, findings: &mut Findings) {
        let has_imported = self
            .step(StepKind::FullTransfer)
            .is_some_and(|s| s != StepState::Init);
        // The former only sums up the objects, which are reported one by one.
        let precedes_import =
            PrecheckKey::DbTableEmpty.matches(&item.key) || PrecheckKey::DbDirectLoad.matches(&item.key);
        if PrecheckKey::DbSchemaConversion.matches(&item.key) || precedes_import && has_imported {
            return;
        }
        let message = item.message.trim_start_matches(UNCHECKED_PREFIX);
        let is_about_polling = polling_cycle::KEY.matches(&item.key) || redo_log::KEY.matches(&item.key);
        let severity = match item.status() {
            PrecheckStatus::Passed if is_about_polling => FindingSeverity::Note,
            PrecheckStatus::Passed => return,
            PrecheckStatus::Failed => FindingSeverity::Blocker,
            _ if item.unchecked => FindingSeverity::NotChecked,
            _ => FindingSeverity::Warning,
        };
        let title = match item.side() {
            Side::Source | Side::Destination => format!("at the {}: {message}", item.side().name()),
            Side::Both | Side::Unspecified => message.to_owned(),
        };
        findings.entry(severity, &item.key, &title).action(&item.action);
    }

    /// The project's recorded schema objects, with the user's decisions; else a new plan.
    async fn planned_objects(&self) -> Result<Vec<SchemaObject>, Failure> {
        if !self.record.objects.is_empty() || !has_step(&self.spec, StepKind::StructTransfer) {
            return Ok(self.record.objects.clone());
        }
        Ok(self.route.plan_schema(&self.spec, &self.selection).await?.objects)
    }

    async fn application(&self, lag: Duration, rehearsed: &RehearsedObjects, findings: &mut Findings) {
        const KEY: &str = "STATEMENTS";
        let Some(check) = self.route.application() else {
            let title = "the application's statements: the two ends do not speak the same SQL";
            findings
                .entry(FindingSeverity::NotChecked, KEY, title)
                .action("Port the application to the destination's SQL, and test it there.");
            return;
        };
        let names = convert_options(&self.spec, &self.selection).renames;
        let omitted = self.request.omitted_executions;
        if omitted > 0 {
            let title = format!("executions for whose statements the request had no room: {omitted}");
            findings
                .entry(FindingSeverity::NotChecked, KEY, &title)
                .action("Split the log, and assess each part.");
        }
        let workload = Workload {
            statements: &self.request.statements,
            spec: &self.spec,
            selection: &self.selection,
            names: &names,
            rehearsed,
            awaits_indexes: self.record.objects.iter().any(is_awaited_index),
            budget: self.budget,
            replay_lag: self.request.replay.then(|| lag + LAG_MARGIN),
            with_literals: self.request.with_literals,
        };
        if let Err(failure) = check.statements(&workload, findings).await {
            findings.failed(KEY, "the application's remaining statements", &failure);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_result_at_both_ends_is_merged() {
        let item = |side: Side, message: &str| PrecheckItem {
            side: side.into(),
            message: message.to_owned(),
            ..Default::default()
        };
        let items = vec![
            item(Side::Source, "a"),
            item(Side::Source, "b"),
            item(Side::Destination, "a"),
        ];
        assert_eq!(
            merge_sides(items),
            [item(Side::Both, "a"), item(Side::Source, "b")]
        );
    }
}
