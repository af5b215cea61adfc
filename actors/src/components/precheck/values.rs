//! Looks for values that will not fit, in a source that has values which other products lack.

use std::time::Duration;

use oms_core::{Failure, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, TableName, codes, listed};
use oms_meta::has_step;
use oms_plan::{Findings, all_mappings};
use oms_proto::{
    meta::ProjectRecord,
    v1::{self, Finding, FindingSeverity, StepKind},
};

use crate::{
    Context,
    components::precheck::Precheck,
    prechecks::{items::api_item, value_scan::ValueScan},
};

const KEY: PrecheckKey = PrecheckKey::DbDataType;
/// An assessment reads for longer.
const SCAN_TIME_BUDGET: Duration = Duration::from_secs(15);
const ACTION: &str = "Correct the rows at the source, or set a rule for their type or column, for example `omsnode project set PROJECT \
    'values.rules=[{\"type\":\"numeric\",\"action\":\"clamp\"}]'`. Then resume.";

impl Precheck {
    /// The item, if the project copies rows of such a source to tables.
    pub(crate) async fn values_item(&self, context: &Context) -> Result<Option<v1::PrecheckItem>, Failure> {
        let copies = has_step(&self.spec, StepKind::FullTransfer) && !self.spec.publishes();
        if !copies || !self.source.capabilities().converts_values {
            return Ok(None);
        }
        let id = context.id.project().as_str();
        let Some(record) = self.metadata.state()?.project(id).cloned() else {
            return Ok(None);
        };
        context.progress.advance();
        let mut findings = Findings::default();
        if let Err(failure) = self.scan_values(&record, &mut findings).await {
            findings.failed(KEY.as_str(), "values that may not fit", &failure);
        }
        let skipped = self.spec.precheck.as_ref().map(|p| p.skip.as_slice());
        Ok(Some(api_item(
            &item(&findings.into_sorted()),
            skipped.unwrap_or_default(),
        )))
    }

    async fn scan_values(&self, record: &ProjectRecord, findings: &mut Findings) -> Result<(), Failure> {
        let tables = all_mappings(record);
        let names: Vec<TableName> = tables.iter().map(|m| m.destination.clone()).collect();
        let existing = self.destination.sink()?.load_tables(&names).await?;
        let mut planned = Vec::new();
        if has_step(&self.spec, StepKind::StructTransfer) {
            let route = self.source.route_to(&self.destination)?;
            planned = route.plan_schema(&self.spec, &self.selection).await?.objects;
        }
        let scan = ValueScan {
            record,
            spec: &self.spec,
            selection: &self.selection,
            tables: &tables,
            source: &self.source,
            destination: &self.destination,
            budget: SCAN_TIME_BUDGET,
            with_literals: false,
        };
        Box::pin(scan.run(&planned, existing, findings)).await
    }
}

fn describe(finding: &Finding) -> String {
    let subjects = finding.subjects.iter();
    let subjects: Vec<String> = subjects.map(|s| format!("{} ({})", s.name, s.detail)).collect();
    match subjects.is_empty() {
        true => finding.title.clone(),
        false => format!("{}: {}", finding.title, listed(&subjects)),
    }
}

fn item(findings: &[Finding]) -> PrecheckItem {
    let code = codes::precheck::VALUES_UNFIT;
    let (mut unfit, mut unknown) = (Vec::new(), Vec::new());
    for finding in findings {
        if finding.code == code.as_str() {
            unfit.push(describe(finding));
        } else if finding.severity() != FindingSeverity::Note {
            unknown.push(describe(finding));
        }
    }
    let passed = |message: String| PrecheckItem::passed(KEY, PrecheckSide::Source, message);
    if !unfit.is_empty() {
        PrecheckItem {
            status: PrecheckStatus::Failed,
            skippable: true,
            code: Some(code),
            action: ACTION.to_owned(),
            ..passed(unfit.join("; "))
        }
    } else if !unknown.is_empty() {
        PrecheckItem {
            status: PrecheckStatus::NotChecked,
            action: "`omsnode assess --budget` reads for as long as you allow.".to_owned(),
            ..passed(unknown.join("; "))
        }
    } else {
        passed("all present values fit the destination's columns".to_owned())
    }
}
