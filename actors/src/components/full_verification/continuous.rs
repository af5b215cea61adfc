//! Continuous verification for a prepared switchover: compares all rows under load, then the rows that change, and the
//! last of those after writes have stopped.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_connector::SchemaFindings;
use oms_core::{Failure, Sink, TableName, codes, counted, summary_of_counts_or};
use oms_meta::{MetaCommand, MetaState, VerificationOrder, VerificationWork, verification_order};
use oms_proto::{
    meta::{ProjectRecord, ReportSwitchover, report_switchover::Outcome as ReportOutcome},
    v1::{ChangeVerification, SwitchStepKind},
};
use oms_verify::{ChangeTracker, RemainingRows, TableResult, TableVerdict, UntrackedReason, VerifyPlan};
use tokio::time::Instant;

use super::{slot_hold::SlotHold, tracked_logs};
use crate::{
    Behavior, Context, Metadata, ReportedFact, RunCompletion,
    components::full_verification::FullVerification, switchover_ends::SwitchoverDatabases,
};

/// The shortest pause between rounds. They also pause twice as long as the logs took to read, which matters where these
/// are polled.
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// The interval between reports of what is not tracked.
const REPORT_PAUSE: Duration = Duration::from_secs(1);

/// Builds the verification that a project's record specifies.
pub(crate) type VerificationFactory =
    Box<dyn Fn(&MetaState, &ProjectRecord) -> Result<FullVerification, Failure> + Send + Sync>;

/// Runs from the sub-step `prepared` to `verified`. Its state is stored at the destination, so that the next owner can
/// resume.
pub(crate) struct ContinuousVerification {
    pub(crate) metadata: Metadata,
    pub(crate) verification_of: VerificationFactory,
    pub(crate) sink: Arc<dyn Sink>,
}

/// The verification that the metadata currently orders, with its databases.
struct OrderedVerification {
    order: VerificationOrder,
    ends: SwitchoverDatabases,
    verification: FullVerification,
}

/// A tracker at work.
struct TrackingSession<'a> {
    owner: &'a ContinuousVerification,
    context: &'a Context,
    asked: &'a OrderedVerification,
    tracker: ChangeTracker,
    slot_hold: SlotHold,
    reported: Option<(ChangeVerification, Instant)>,
}

impl TrackingSession<'_> {
    /// One round and the pause after it. Cancel safe.
    async fn round(&mut self) -> Result<(), Failure> {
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

    /// Rounds before the sub-step `prepared` is done: there it is worth beginning again.
    async fn strict_round(&mut self) -> Result<(), Failure> {
        self.round().await?;
        match self.tracker.lost() {
            Some(why) => Err(Failure::new(codes::switchover::CHANGES_NOT_TRACKED, why)),
            None => Ok(()),
        }
    }

    async fn until_lost(&mut self) -> Result<Infallible, Failure> {
        loop {
            self.strict_round().await?;
        }
    }

    async fn run_forever(&mut self) -> Result<Infallible, Failure> {
        loop {
            self.round().await?;
        }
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

    async fn report(&mut self) -> Result<(), Failure> {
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
                Err(failure) = self.until_lost() => return Err(failure),
            };
            if let Some(warning) = self.tracker.finish_baseline(baseline)? {
                self.context.log.warn(warning);
            }
        }
        Ok(())
    }

    /// Verifies all rows; after a failed attempt only what that left open. `Some`: it has ended so, and the sub-step is not done.
    async fn prepare(
        &mut self,
        mut plan: VerifyPlan,
        found: &SchemaFindings,
    ) -> Result<Option<RunCompletion>, Failure> {
        plan.narrowed = self.left_by_last_attempt(&plan).await?;
        let (results, run, asked) = (plan.results.clone(), plan.run, self.asked);
        let verified = tokio::select! {
            verified = asked.verification.verify(self.context, plan, found) => verified?,
            Err(failure) = self.until_lost() => return Err(failure),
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
        Box::pin(self.scan_baselines()).await?;
        self.tracker.await_present();
        while !self.tracker.has_caught_up() {
            self.strict_round().await?;
        }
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
        self.report().await?;
        let rows: u64 = verified.tables.iter().map(|t| t.rows).sum();
        let message = format!(
            "{} in {} were verified under load; changed rows are verified continuously",
            counted(rows, "row"),
            counted(verified.tables.len(), "table")
        );
        self.owner
            .report(self.context, asked.order, ReportOutcome::Prepared(message))
            .await?;
        Ok(None)
    }

    /// The rows to compare again after an earlier attempt: its differences and the rows that changed since.
    async fn left_by_last_attempt(
        &mut self,
        plan: &VerifyPlan,
    ) -> Result<BTreeMap<TableName, RemainingRows>, Failure> {
        let runs = plan.results.runs().await?.into_iter();
        let Some(last) = runs
            .filter(|run| (self.tracker.first_run()..plan.run).contains(run))
            .max()
        else {
            return Ok(BTreeMap::new());
        };
        let (last, mut left) = (plan.results.run(last).await?, self.tracker.left(plan));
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

impl ContinuousVerification {
    async fn current_order(&self, context: &Context) -> Result<Option<OrderedVerification>, Failure> {
        let state = self.metadata.latest().await?;
        let record = state.project(context.id.project().as_str());
        let Some((record, order)) = record.and_then(|r| Some((r, verification_order(r)?))) else {
            return Ok(None);
        };
        Ok(Some(OrderedVerification {
            order,
            ends: SwitchoverDatabases::of(&*self.metadata, &state, record)?,
            verification: (self.verification_of)(&state, record)?,
        }))
    }

    async fn report(
        &self,
        context: &Context,
        order: VerificationOrder,
        outcome: ReportOutcome,
    ) -> Result<(), Failure> {
        let body = MetaCommand::ReportSwitchover(ReportSwitchover {
            project: context.id.project().to_string(),
            epoch: context.epoch.0,
            number: order.number,
            step: SwitchStepKind::Prepared as i32,
            attempt: order.attempt,
            outcome: Some(outcome),
            ..Default::default()
        });
        match self.metadata.propose(body).await {
            // The switchover has moved on.
            Err(failure) if failure.code() == codes::api::CONFLICT => Ok(()),
            proposed => proposed,
        }
    }

    /// Returns when the sub-step `verified` has begun.
    async fn until_asked_to_conclude(&self, context: &Context) -> Result<(), Failure> {
        loop {
            let changed = self.metadata.next_change();
            let state = self.metadata.state()?;
            let order = state
                .project(context.id.project().as_str())
                .and_then(verification_order);
            if order.is_some_and(|o| o.work == VerificationWork::Conclude) {
                return Ok(());
            }
            if !changed.await {
                return std::future::pending().await;
            }
        }
    }

    /// The tracker of this switchover, which begins while it is prepared. `None`: there is none, and all rows are compared at rest.
    async fn tracker(
        &self,
        context: &Context,
        asked: &OrderedVerification,
        plan: &VerifyPlan,
    ) -> Result<Option<ChangeTracker>, Failure> {
        let (order, preparing) = (asked.order, asked.order.work == VerificationWork::Prepare);
        let logs = tracked_logs::change_logs(&asked.ends).await?;
        let resumed = ChangeTracker::resume(plan, &logs, order.tracking).await?;
        if !preparing || resumed.as_ref().is_some_and(|tracker| tracker.lost().is_none()) {
            return Ok(resumed);
        }
        if plan.results.runs().await?.contains(&plan.run) {
            // The rows that this run has compared may have changed unseen.
            let why = resumed
                .as_ref()
                .and_then(ChangeTracker::lost)
                .unwrap_or("its checkpoint is gone");
            return Err(Failure::new(codes::switchover::CHANGES_NOT_TRACKED, why));
        }
        if let Some(why) = tracked_logs::unusable(&asked.ends, self.metadata.now_ms()).await? {
            let message = format!("all rows will be compared while writes are stopped: {why}");
            context.log.warn(message.clone());
            let known = tracked_logs::all_untracked(&plan.tables, &why);
            self.report(context, order, ReportOutcome::ChangeVerification(known))
                .await?;
            self.report(context, order, ReportOutcome::Prepared(message))
                .await?;
            return Ok(None);
        }
        ChangeTracker::begin(plan, &logs, order.tracking).await.map(Some)
    }

    async fn work(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let Some(asked) = self.current_order(context).await? else {
            // The component is about to be stopped.
            return std::future::pending().await;
        };
        let preparing = asked.order.work == VerificationWork::Prepare;
        if preparing {
            asked.verification.await_backlog(context).await?;
        }
        let found = match preparing {
            true => asked.verification.compare_schemas(context).await?,
            false => SchemaFindings::default(),
        };
        let plan = asked.verification.plan(context, &found).await?;
        let Some(tracker) = self.tracker(context, &asked, &plan).await? else {
            let alive = async {
                loop {
                    context.progress.advance();
                    tokio::time::sleep(REPORT_PAUSE).await;
                }
            };
            tokio::select! {
                begun = self.until_asked_to_conclude(context) => begun?,
                () = alive => {}
            }
            return self.conclude(context, None).await;
        };
        let mut slot_hold = SlotHold::new(asked.ends.source.capabilities().needs_slot);
        if let Some(position) = tracker.resume_position() {
            slot_hold.advance(context, position).await?;
        }
        if preparing {
            // The Store has kept its replication slot from advancing until now.
            context.reporter.facts(ReportedFact::CaughtUp).await?;
        }
        let mut following = TrackingSession {
            owner: self,
            context,
            asked: &asked,
            tracker,
            slot_hold,
            reported: None,
        };
        if preparing && let Some(ended) = following.prepare(plan, &found).await? {
            return Ok(ended);
        }
        tokio::select! {
            biased;
            begun = self.until_asked_to_conclude(context) => begun?,
            Err(failure) = following.run_forever() => return Err(failure),
        }
        self.conclude(context, Some(following)).await
    }

    /// Compares the keys that are left, and all rows of the tables that are not tracked.
    async fn conclude(
        &self,
        context: &Context,
        mut following: Option<TrackingSession<'_>>,
    ) -> Result<RunCompletion, Failure> {
        let Some(OrderedVerification { verification, .. }) = self.current_order(context).await? else {
            return std::future::pending().await;
        };
        let last_keys = async {
            match &mut following {
                Some(following) => following.tracker.conclude().await,
                None => Ok(0),
            }
        };
        let (found, keys) = tokio::try_join!(verification.compare_schemas(context), last_keys)?;
        let mut plan = verification.plan(context, &found).await?;
        let mut message = String::new();
        if let Some(following) = &mut following {
            following.report().await?;
            let rows = rows_compared(&plan).await?;
            for (table, keys) in following.tracker.left(&plan) {
                let rows = rows.get(&table).copied().unwrap_or_default();
                plan.narrowed.insert(table, RemainingRows { keys, rows });
            }
            let whole = plan.tables.len().saturating_sub(plan.narrowed.len());
            let counts = [(keys, "changed row", "read"), (whole, "table", "read completely")];
            message = format!(
                "; in the write stop: {}",
                summary_of_counts_or(&counts, "no row had to be read again")
            );
        }
        let verified = verification.verify(context, plan, &found).await?;
        Ok(verified.map_or(RunCompletion::Stopped, |v| RunCompletion::Done(v.line + &message)))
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

#[async_trait]
impl Behavior for ContinuousVerification {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let ended = context
            .cancel
            .run_until_cancelled(Box::pin(self.work(context)))
            .await;
        ended.unwrap_or(Ok(RunCompletion::Stopped))
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.sink.forget(&context.id).await
    }

    fn keeps(&self, context: &Context) -> String {
        self.sink.keeps(&context.id)
    }
}
