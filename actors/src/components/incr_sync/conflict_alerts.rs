//! Reports the tables that have had conflicts to the metadata, from which the alerts are raised.

use std::collections::{BTreeMap, BTreeSet};

use oms_bidirectional::ConflictTables;
use oms_core::{Failure, Sink, TableName};
use oms_proto::meta::{ProjectRecord, RecentTables};

use super::kept_orphans::KeptOrphans;
use crate::{Context, ReportedFact};

/// For how long after a discarded write its alert fires.
pub const CONFLICT_ALERT_MS: i64 = 3_600_000;
/// The interval between reports that name no further table.
const REPORT_INTERVAL_MS: i64 = 60_000;
/// The most tables that one report names.
pub(super) const LISTED_TABLES: usize = 20;

/// The tables of one alert.
#[derive(Default)]
struct AlertTables {
    /// The time of each table's last conflict.
    times: BTreeMap<String, i64>,
    reported: RecentTables,
}

impl AlertTables {
    fn note(&mut self, tables: BTreeSet<TableName>, now_ms: i64) {
        self.times.retain(|_, at_ms| now_ms - *at_ms <= CONFLICT_ALERT_MS);
        for TableName { database, table } in tables {
            self.times.insert(format!("{database}.{table}"), now_ms);
        }
    }

    /// The next report, if it names other tables than the last one or enough time lies between their conflicts.
    fn due_report(&self) -> Option<RecentTables> {
        let report = RecentTables {
            at_ms: *self.times.values().max()?,
            tables: self.times.keys().take(LISTED_TABLES).cloned().collect(),
            first_conflict: 0,
        };
        let is_due =
            report.tables != self.reported.tables || report.at_ms - self.reported.at_ms >= REPORT_INTERVAL_MS;
        is_due.then_some(report)
    }
}

/// The conflicts of a link, over all of its runs.
#[derive(Default)]
pub(super) struct ConflictAlerts {
    discarded: AlertTables,
    /// `None` until the last report was read.
    orphans: Option<KeptOrphans>,
    orphaned_at_ms: Option<i64>,
}

impl ConflictAlerts {
    pub(super) fn note(&mut self, tables: ConflictTables, now_ms: i64) {
        self.discarded.note(tables.discarded, now_ms);
        if tables.has_orphans {
            self.orphaned_at_ms = Some(now_ms);
        }
    }

    pub(super) async fn report_discarded(&mut self, context: &Context) -> Result<(), Failure> {
        if let Some(report) = self.discarded.due_report() {
            context
                .reporter
                .facts(ReportedFact::WritesDiscarded(report.clone()))
                .await?;
            self.discarded.reported = report;
        }
        Ok(())
    }

    /// `record` is the link's project.
    pub(super) async fn report_orphans(
        &mut self,
        context: &Context,
        sink: &dyn Sink,
        record: &ProjectRecord,
    ) -> Result<(), Failure> {
        let Some(records) = sink.records(&context.id) else {
            return Ok(());
        };
        let now_ms = context.clock.now_ms();
        let orphans = self.orphans.get_or_insert_with(|| {
            let mut facts = record
                .components
                .iter()
                .filter_map(|component| component.facts.as_ref());
            KeptOrphans::new(facts.find_map(|facts| facts.orphans.clone()).unwrap_or_default())
        });

        if let Some(at_ms) = self.orphaned_at_ms {
            orphans.expect_records(at_ms);
        }

        // A failed check leaves the alert as it is, and does not hold up replication.
        let checked = orphans.check(sink, &*records, now_ms).await;
        let checked =
            checked.inspect_err(|failure| tracing::warn!(%failure, "kept orphans were not checked"));
        let Ok(Some(report)) = checked else {
            return Ok(());
        };

        let fact = ReportedFact::OrphansKept(report.clone());
        context.reporter.facts(fact).await?;
        orphans.note_reported(report);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continuous_conflicts_cost_a_report_a_minute_and_one_for_each_table() {
        let mut alert = AlertTables::default();
        let mut reports = 0;
        for second in 1..=600 {
            let table = TableName::new("d", if second == 90 { "u" } else { "t" });
            alert.note([table].into(), second * 1_000);
            if let Some(report) = alert.due_report() {
                alert.reported = report;
                reports += 1;
            }
        }

        assert_eq!(reports, 11);
        assert_eq!(alert.reported.tables, ["d.t", "d.u"]);
    }
}
