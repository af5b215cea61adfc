//! Restricts a verification to the tables that the user has named.

use std::collections::BTreeSet;

use oms_connector::SchemaFindings;
use oms_core::{Failure, TableName};
use oms_meta::running_partial_verification;
use oms_proto::meta::ProjectRecord;
use oms_verify::VerifyPlan;

/// The group of record lists with the results of all partial verifications.
const GROUP: &str = "partial";

/// The group of record lists with the results of one partial verification.
pub fn partial_results_group(run: u32) -> String {
    format!("{GROUP}/{run}")
}

/// A partial verification under way.
pub(crate) struct PartialRun {
    pub(super) number: u32,
    pub(super) tables: BTreeSet<TableName>,
    /// The project's verdict has differences that only an earlier partial run lists.
    keeps_earlier: bool,
}

impl PartialRun {
    pub(crate) fn of(record: &ProjectRecord) -> Option<Self> {
        let partial = running_partial_verification(record)?;

        Some(Self {
            number: partial.run,
            tables: partial
                .tables
                .iter()
                .map(|t| TableName::new(&t.database, &t.table))
                .collect(),
            keeps_earlier: record.verified_tables.iter().any(|table| table.partial_run != 0),
        })
    }

    pub(super) fn restrict_findings(&self, found: &mut SchemaFindings) {
        found.unlisted.clear();
        found.missing.clear();
        found.differing.retain(|table, _| self.tables.contains(table));
    }

    /// Leaves the other tables out, and keeps the results apart from those of the project's runs.
    pub(super) async fn restrict_plan(&self, mut plan: VerifyPlan) -> Result<VerifyPlan, Failure> {
        plan.tables.retain(|pair| self.tables.contains(&pair.source.name));
        plan.unpaired.retain(|(table, ..)| self.tables.contains(table));

        let group = partial_results_group(self.number);
        if !self.keeps_earlier && plan.results.within(&group).runs().await?.is_empty() {
            plan.recorder.remove_lists(GROUP).await?;
        }
        Ok(plan.within(&group))
    }
}
