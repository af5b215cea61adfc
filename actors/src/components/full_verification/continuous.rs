//! Continuous verification for a prepared switchover: compares all rows under load, then the rows that change, and the
//! last of those after writes have stopped.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::SchemaFindings;
use oms_core::{Failure, Sink, codes, summary_of_counts_or};
use oms_meta::{MetaCommand, MetaState, VerificationOrder, VerificationWork, verification_order};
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
            Err(failure) = following.keep_current() => return Err(failure),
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
