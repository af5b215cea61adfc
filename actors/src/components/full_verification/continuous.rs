//! Continuous verification for a prepared switchover: compares all rows under load, then the rows that change, and the
//! last of those after writes have stopped.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::SchemaFindings;
use oms_core::{Failure, Sink, codes, summary_of_counts_or};
use oms_meta::{MetaCommand, MetaState, VerificationOrder, VerificationWork, opens_logs, verification_order};
use oms_proto::{
    meta::{ProjectRecord, ReportSwitchover, report_switchover::Outcome as ReportOutcome},
    v1::SwitchStepKind,
};
use oms_verify::{ChangeTracker, VerifyPlan};

use super::{
    slot_hold::SlotHold,
    tracked_logs,
    tracking_session::{REPORT_PAUSE, TrackingSession},
};
use crate::{
    Behavior, Context, Metadata, ReportedFact, RunCompletion,
    components::full_verification::FullVerification, switchover_ends::SwitchoverDatabases,
};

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
pub(super) struct OrderedVerification {
    pub(super) order: VerificationOrder,
    pub(super) ends: SwitchoverDatabases,
    pub(super) verification: FullVerification,
}

impl ContinuousVerification {
    pub(super) async fn current_order(
        &self,
        context: &Context,
    ) -> Result<Option<OrderedVerification>, Failure> {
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

    pub(super) async fn report(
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

    /// Returns when the sub-step `verified` has begun, or another attempt of `prepared` than the one that is `done`.
    async fn next_work(
        &self,
        context: &Context,
        done: VerificationOrder,
    ) -> Result<VerificationWork, Failure> {
        loop {
            let changed = self.metadata.next_change();
            let state = self.metadata.state()?;
            let order = state
                .project(context.id.project().as_str())
                .and_then(verification_order);
            match order.map(|order| order.work) {
                Some(work @ VerificationWork::Conclude) => return Ok(work),
                Some(work @ VerificationWork::Prepare) if order != Some(done) => return Ok(work),
                _ => {}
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
        let logs = tracked_logs::change_logs(&asked.ends, &plan.tables).await?;
        let resumed = ChangeTracker::resume(plan, &logs, order.tracking).await?;
        if !preparing || resumed.as_ref().is_some_and(|tracker| tracker.lost().is_none()) {
            return Ok(resumed);
        }

        // The rows that this run has compared may have changed unseen. And only a new attempt ends the lost tracker's hold on a slot.
        let holds_slot = resumed.is_some()
            && asked.ends.source.capabilities().needs_slot
            && !opens_logs(&asked.ends.scope.record);
        if holds_slot || plan.results.runs().await?.contains(&plan.run) {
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
        let mut running: Option<ChangeTracker> = None;

        loop {
            Box::pin(self.await_backlog(context)).await?;
            let Some(asked) = self.current_order(context).await? else {
                // The component is about to be stopped.
                return std::future::pending().await;
            };
            let preparing = asked.order.work == VerificationWork::Prepare;
            let mut found = SchemaFindings::default();
            if preparing {
                found = asked.verification.compare_schemas(context).await?;
            }

            let (plan, tracker) = Box::pin(self.plan(context, &asked, &found, running.take())).await?;
            let Some(tracker) = tracker else {
                let next = tokio::select! {
                    next = self.next_work(context, asked.order) => next?,
                    never = idle(context) => match never {},
                };
                if next == VerificationWork::Conclude {
                    return Box::pin(self.conclude(context, None)).await;
                }
                continue;
            };

            let mut slot_hold = SlotHold::new(asked.ends.source.capabilities().needs_slot);
            if let Some(position) = tracker.resume_position() {
                slot_hold.advance(context, position).await?;
            }
            let mut following = TrackingSession {
                owner: self,
                context,
                asked: &asked,
                tracker,
                slot_hold,
                reported: None,
            };
            if preparing {
                // The Store has kept its replication slot from advancing until now.
                context.reporter.facts(ReportedFact::CaughtUp).await?;
                if let Some(ended) = Box::pin(following.prepare(plan, &found)).await? {
                    return Ok(ended);
                }
            }

            let next = tokio::select! {
                biased;
                next = self.next_work(context, asked.order) => next?,
                Err(failure) = Box::pin(following.keep_current()) => return Err(failure),
            };
            if next == VerificationWork::Conclude {
                return Box::pin(self.conclude(context, Some(following))).await;
            }
            running = Some(following.tracker);
        }
    }

    /// Waits for what must be applied before a preparation. That may change the project's tables.
    async fn await_backlog(&self, context: &Context) -> Result<(), Failure> {
        let asked = self.current_order(context).await?;
        let Some(asked) = asked.filter(|asked| asked.order.work == VerificationWork::Prepare) else {
            return Ok(());
        };

        asked.verification.await_backlog(context).await?;
        if asked.order.attempt > 1 {
            // DDL of the time since the last attempt may be in the backlog, or take hours at the destination.
            asked.verification.await_applied(context).await?;
        }
        Ok(())
    }

    /// Plans the ordered run. A tracker that is `running` keeps its claim and its connections.
    async fn plan(
        &self,
        context: &Context,
        asked: &OrderedVerification,
        found: &SchemaFindings,
        running: Option<ChangeTracker>,
    ) -> Result<(VerifyPlan, Option<ChangeTracker>), Failure> {
        if let Some(tracker) = running.filter(|tracker| tracker.lost().is_none()) {
            let recorder = tracker.plan().recorder.clone();
            let plan = asked.verification.plan_with(context, found, recorder).await?;
            return Ok((plan, Some(tracker)));
        }

        let plan = asked.verification.plan(context, found).await?;
        let tracker = self.tracker(context, asked, &plan).await?;
        Ok((plan, tracker))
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

        let recorder = following
            .as_ref()
            .map(|following| following.tracker.plan().recorder.clone());
        let mut plan = match recorder {
            Some(recorder) => verification.plan_with(context, &found, recorder).await?,
            None => verification.plan(context, &found).await?,
        };
        let mut message = String::new();
        if let Some(following) = &mut following {
            following.report().await?;
            plan.narrowed = following.remaining_rows(&plan).await?;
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

/// Shows the watchdog that waiting is no stall.
async fn idle(context: &Context) -> ! {
    loop {
        context.progress.advance();
        tokio::time::sleep(REPORT_PAUSE).await;
    }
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
