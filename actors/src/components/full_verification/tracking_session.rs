//! Runs a switchover's change tracker: its rounds, its reports, and the sub-step `prepared`.

use std::{collections::BTreeMap, time::Duration};

use oms_connector::SchemaFindings;
use oms_core::{Failure, TableName, codes, counted};
use oms_proto::{meta::report_switchover::Outcome as ReportOutcome, v1::ChangeVerification};
use oms_verify::{ChangeTracker, RemainingRows, TableResult, TableVerdict, UntrackedReason, VerifyPlan};
use tokio::time::Instant;

use super::{
    continuous::{ContinuousVerification, OrderedVerification},
    slot_hold::SlotHold,
    tracked_logs,
};
use crate::{Context, RunCompletion};

/// The shortest pause between rounds. They also pause twice as long as the logs took to read, which matters where these
/// are polled.
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// The interval between reports of what is not tracked.
pub(super) const REPORT_PAUSE: Duration = Duration::from_secs(1);

/// A tracker at work.
pub(super) struct TrackingSession<'a> {
    pub(super) owner: &'a ContinuousVerification,
    pub(super) context: &'a Context,
    pub(super) asked: &'a OrderedVerification,
    pub(super) tracker: ChangeTracker,
    pub(super) slot_hold: SlotHold,
    pub(super) reported: Option<(ChangeVerification, Instant)>,
}

impl TrackingSession<'_> {
    /// One round and the pause after it. Cancel safe.
    pub(super) async fn round(&mut self) -> Result<(), Failure> {
        // First, so that a polling cycle shows every row that was applied before it is compared.
        let applied = self.owner.sink.applied(&self.asked.ends.incr_sync()).await?;
        let began = Instant::now();
        self.tracker.read_logs().await?;
        let pause = (began.elapsed() * 2).clamp(MIN_PAUSE, MAX_PAUSE);
        if let Some(applied) = applied {
            self.tracker.compare_applied(&applied.watermark.position).await?;
            let needed = self
                .tracker
                .resume_position()
                .unwrap_or(&applied.watermark.position);
            self.slot_hold.advance(self.context, needed).await?;
        }
        self.context.progress.advance();
        if self
            .reported
            .as_ref()
            .is_none_or(|(_, at)| at.elapsed() > REPORT_PAUSE)
        {
            self.report().await?;
        }
        tokio::time::sleep(pause).await;
        Ok(())
    }

    /// Before the sub-step `prepared` is done, a lost log makes it begin again.
    fn require_logs(&self) -> Result<(), Failure> {
        match self.tracker.lost() {
            Some(why) => Err(Failure::new(codes::switchover::CHANGES_NOT_TRACKED, why)),
            None => Ok(()),
        }
    }

    async fn until_lost(&mut self) -> Result<(), Failure> {
        while self.tracker.lost().is_none() {
            self.round().await?;
        }
        Ok(())
    }

    /// Runs rounds until all that is committed by now has been applied and compared, or a log is lost.
    pub(super) async fn catch_up(&mut self) -> Result<(), Failure> {
        self.tracker.await_present();
        while !self.tracker.has_caught_up() && self.tracker.lost().is_none() {
            self.round().await?;
        }
        Ok(())
    }

    /// Makes the result of a verification last, once its differences are noted.
    pub(super) async fn finish_verification(&mut self) -> Result<(), Failure> {
        Box::pin(self.scan_baselines()).await?;
        self.catch_up().await?;
        self.tracker.mark_verified().await
    }

    /// Rows that differ for good. Where a reverse project runs they may be changes that it has not applied yet.
    fn differing(&self) -> Vec<(&TableName, usize)> {
        match self.asked.ends.scope.is_read_back {
            true => Vec::new(),
            false => self.tracker.differing(),
        }
    }

    fn known(&self) -> ChangeVerification {
        let untracked = self.tracker.untracked().into_iter();
        ChangeVerification {
            differing_rows: self.differing().iter().map(|(_, rows)| *rows as u64).sum(),
            ..tracked_logs::untracked_report(
                untracked
                    .map(|(table, rows, why)| (table.clone(), rows, why.to_string()))
                    .collect(),
            )
        }
    }

    pub(super) async fn report(&mut self) -> Result<(), Failure> {
        let known = self.known();
        if self.reported.as_ref().is_none_or(|(before, _)| *before != known) {
            let outcome = ReportOutcome::ChangeVerification(known.clone());
            self.owner.report(self.context, self.asked.order, outcome).await?;
        }
        self.reported = Some((known, Instant::now()));
        Ok(())
    }

    /// Sums the tables without a key and looks for orphans below cascades, while the logs are read.
    async fn scan_baselines(&mut self) -> Result<(), Failure> {
        for task in self.tracker.baseline_tasks() {
            self.context.progress.advance();
            let scan = self.tracker.begin_baseline(task).await;
            let baseline = tokio::select! {
                baseline = scan => baseline,
                lost = self.until_lost() => return lost,
            };
            if let Some(warning) = self.tracker.finish_baseline(baseline)? {
                self.context.log.warn(warning);
            }
        }
        Ok(())
    }

    /// Verifies all rows; after a failed attempt only what that left open. `Some`: it has ended so, and the sub-step is not done.
    pub(super) async fn prepare(
        &mut self,
        mut plan: VerifyPlan,
        found: &SchemaFindings,
    ) -> Result<Option<RunCompletion>, Failure> {
        if self.tracker.is_prepared() {
            self.catch_up().await?;
            self.reverify_now().await?;
            self.require_logs()?;

            // Otherwise a run records the differences, so that the user can list them.
            if !found.differ() && plan.unpaired.is_empty() && !self.has_differences() {
                let message = "the changes since the last preparation were verified".to_owned();
                return self.report_prepared(message).await.map(|()| None);
            }
        }

        plan.narrowed = self.left_by_last_attempt(&plan).await?;
        let results = plan.results.clone();
        let run = plan.run;
        let asked = self.asked;
        let verified = tokio::select! {
            verified = asked.verification.verify(self.context, plan, found) => verified?,
            lost = self.until_lost() => return lost.and(self.require_logs()).map(|()| None),
        };
        let Some(verified) = verified else {
            return Ok(Some(RunCompletion::Stopped));
        };
        self.tracker.read_logs().await?;
        let untracked = self.tracker.untracked().into_iter();
        let redefined: Vec<TableName> = untracked
            .filter(|t| matches!(t.2, UntrackedReason::Ddl | UntrackedReason::NotCompared(_)))
            .map(|t| t.0.clone())
            .collect();
        let open = |t: &&TableResult| t.verdict != TableVerdict::Consistent && !redefined.contains(&t.source);
        for table in verified.tables.iter().filter(open) {
            if table.verdict != TableVerdict::Different || table.differences() > table.unsettled {
                return Ok(Some(RunCompletion::Done(verified.line)));
            }
            // The unsettled rows changed all the time.
            let mut unsettled = results.run(run).await?.differences(&table.source).await?;
            let keys = unsettled.take(usize::MAX).await?.into_iter().map(|d| d.key);
            self.tracker.suspect(&table.source, keys.collect());
        }

        if self.tracker.is_prepared() {
            self.catch_up().await?;
        } else {
            Box::pin(self.finish_verification()).await?;
        }
        self.require_logs()?;
        self.reverify_now().await?;

        let differing = self.differing();
        if !differing.is_empty() {
            let named = differing
                .iter()
                .take(10)
                .map(|(table, rows)| format!("{table} ({})", counted(*rows, "row")));
            let message = format!(
                "rows that changed during the verification differ: {}; after `retry`, `omsnode project diff` lists them",
                named.collect::<Vec<_>>().join(", ")
            );
            return Err(Failure::new(codes::switchover::DIFFERENT, message));
        }
        let rows: u64 = verified.tables.iter().map(|t| t.rows).sum();
        let message = format!(
            "{} in {} were verified under load; changed rows are verified continuously",
            counted(rows, "row"),
            counted(verified.tables.len(), "table")
        );
        self.report_prepared(message).await?;
        Ok(None)
    }

    fn has_differences(&self) -> bool {
        let mut untracked = self.tracker.untracked().into_iter();

        !self.differing().is_empty()
            || untracked.any(|(_, _, why)| *why == UntrackedReason::TooManyDifferences)
    }

    async fn report_prepared(&mut self, message: String) -> Result<(), Failure> {
        self.report().await?;
        self.owner
            .report(self.context, self.asked.order, ReportOutcome::Prepared(message))
            .await
    }

    /// The rows in which the tracked tables may still differ.
    pub(super) async fn remaining_rows(
        &mut self,
        plan: &VerifyPlan,
    ) -> Result<BTreeMap<TableName, RemainingRows>, Failure> {
        let compared = rows_compared(plan).await?;

        let mut remaining = BTreeMap::new();
        for (table, keys) in self.tracker.left(plan) {
            let rows = compared.get(&table).copied().unwrap_or_default();
            remaining.insert(table, RemainingRows { keys, rows });
        }
        Ok(remaining)
    }

    /// The rows to compare again after an earlier attempt: its differences and the rows that changed since.
    async fn left_by_last_attempt(
        &mut self,
        plan: &VerifyPlan,
    ) -> Result<BTreeMap<TableName, RemainingRows>, Failure> {
        if self.tracker.is_prepared() {
            return self.remaining_rows(plan).await;
        }

        let runs = plan.results.runs().await?.into_iter();
        let Some(last) = runs
            .filter(|run| (self.tracker.first_run()..plan.run).contains(run))
            .max()
        else {
            return Ok(BTreeMap::new());
        };
        let last = plan.results.run(last).await?;
        let mut left = self.tracker.left(plan);
        let mut narrowed = BTreeMap::new();
        for table in last.tables().await? {
            let Some(mut keys) = left.remove(&table.source) else {
                continue;
            };
            match table.verdict {
                TableVerdict::Consistent => {}
                TableVerdict::Different => {
                    let found = last.differences(&table.source).await?.take(usize::MAX).await?;
                    keys.extend(found.into_iter().map(|d| d.key));
                }
                TableVerdict::Failed | TableVerdict::Unfinished => continue,
            }
            narrowed.insert(
                table.source,
                RemainingRows {
                    keys,
                    rows: table.rows,
                },
            );
        }
        Ok(narrowed)
    }
}

/// The row count of each table in the runs before the plan's.
async fn rows_compared(plan: &VerifyPlan) -> Result<BTreeMap<TableName, u64>, Failure> {
    let mut rows = BTreeMap::new();
    for run in plan
        .results
        .runs()
        .await?
        .into_iter()
        .filter(|run| *run < plan.run)
    {
        let tables = plan.results.run(run).await?.tables().await?.into_iter();
        rows.extend(tables.filter(|t| t.rows > 0).map(|t| (t.source, t.rows)));
    }
    Ok(rows)
}
