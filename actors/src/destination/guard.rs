//! Checks the destination before, during and after each run of a component.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{ApplyCheckpoint, Claim, ComponentKind, Failure, Position, codes};
use oms_meta::{MetaCommand, MetaState, direction_ended, switched_over};
use oms_plan::requested_tables;
use oms_proto::{
    meta::{DestinationState, ProjectRecord, ReportComponent},
    v1::{ObjectChangeState, ProjectState},
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    ProjectDestination,
    continuity::{is_lost, noted_position, precedes_manual_ddl, tables_of_topic},
    end::{parent, writers},
    hidden_tables, production,
};
use crate::{Behavior, Context, Metadata, ReportedFact, RunCompletion};

/// The interval between checks during a run; longer where a check takes more than this share of the time.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const CHECK_PAUSE_FACTOR: u32 = 20;
/// Before a loss is checked a second time: the hidden tables may be loading, or a partition's new leader catching up.
const RECHECK_DELAY: Duration = Duration::from_secs(2);
/// For a call that must not hold up the report of an error, or a release.
const BRIEF_CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// For the last note of a component that stops.
const FINAL_NOTE_TIMEOUT: Duration = Duration::from_millis(500);

/// Keeps a component from writing to a destination that has lost data, or whose direction has ended.
pub(crate) struct DestinationGuard {
    pub(crate) metadata: Metadata,
    pub(crate) destination: ProjectDestination,
    /// The component treats a topic that has lost messages as the fault of its tables.
    pub(crate) restores_topics: bool,
}

fn record_of<'s>(state: &'s MetaState, context: &Context) -> Result<&'s ProjectRecord, Failure> {
    state
        .project(context.id.project().as_str())
        .ok_or_else(|| Failure::new(codes::apply::FENCED, "the project was deleted"))
}

fn committed(context: &Context) -> Option<ApplyCheckpoint> {
    context.progress.read().0.committed
}

/// Ends a run, so that the check before the next one decides.
fn restart(reason: impl Into<String>) -> Failure {
    Failure::new(codes::dst::TRANSIENT, reason)
}

impl DestinationGuard {
    /// Checks a new claim of incremental synchronization. Gives the position of the first checkpoint, if it replaces a lost one.
    ///
    /// # Errors
    /// `OMS-APPLY-0016`.
    pub(crate) async fn admit(
        &self,
        context: &Context,
        claim: &dyn Claim,
    ) -> Result<Option<Position>, Failure> {
        let state = self.metadata.state()?;
        let (record, committed) = (record_of(&state, context)?, committed(context));
        let found = claim.checkpoint().await?;
        if let Some(rewind) = self
            .destination
            .rewind(record, committed.as_ref(), found.as_ref())?
        {
            context.progress.update(|p| p.applied = None);
            if !self.restores_topics {
                self.destination.check_evidence(record).await?;
            }
            context
                .log
                .warn(format!("{rewind}; later changes are applied again"));
            context
                .reporter
                .facts(ReportedFact::VerificationExpired(rewind))
                .await?;
            if let Some(found) = &found {
                context
                    .reporter
                    .facts(ReportedFact::Applied(found.watermark.position.clone()))
                    .await?;
            }
        }
        // The noted position lags, so it may never show that the statement was passed.
        if let Some(found) = found.as_ref().filter(|_| !self.destination.is_queue())
            && precedes_manual_ddl(record, &found.watermark.position)?
        {
            self.mark(context, claim, None).await?;
        }
        context.progress.update(|p| p.committed = found);
        Ok(committed
            .map(|c| c.watermark.position)
            .or(noted_position(record)?))
    }

    /// From now on the destination must have all that was written so far. `imported_at` is the end of the source's log after
    /// a finished import.
    pub(crate) async fn mark(
        &self,
        context: &Context,
        claim: &dyn Claim,
        imported_at: Option<&Position>,
    ) -> Result<(), Failure> {
        let state = self.metadata.state()?;
        let (record, kind) = (record_of(&state, context)?, context.id.kind());
        if self.destination.is_queue() {
            return self.note_topics(context, record).await;
        }
        let number = self
            .destination
            .write_marker(kind, claim, self.metadata.now_ms(), imported_at)
            .await?;
        // The new marker stands for the earlier one from now on.
        self.destination.check_evidence(record).await?;
        let mut marked = DestinationState::default();
        match kind {
            ComponentKind::FullImport => marked.import_marker = number,
            _ => marked.join_marker = number,
        }
        self.report(context, marked).await
    }

    /// [`Self::mark`], if incremental synchronization has settled for objects to join: their sub-project's markers are removed.
    pub(crate) async fn mark_join(&self, context: &Context, claim: &dyn Claim) -> Result<(), Failure> {
        let state = self.metadata.state()?;
        let change = record_of(&state, context)?
            .public
            .as_ref()
            .and_then(|p| p.changes.last());
        match change.is_some_and(|c| c.state() == ObjectChangeState::Integrating) {
            true => self.mark(context, claim, None).await,
            false => Ok(()),
        }
    }

    async fn note_position(&self, context: &Context) -> Result<(), Failure> {
        let noted = noted_position(record_of(&*self.metadata.state()?, context)?)?;
        match committed(context).zip(noted) {
            Some((last, noted))
                if last.watermark.position > noted && !context.progress.read().0.holds_log =>
            {
                context
                    .reporter
                    .facts(ReportedFact::Applied(last.watermark.position))
                    .await
            }
            _ => Ok(()),
        }
    }

    async fn note_topics(&self, context: &Context, record: &ProjectRecord) -> Result<(), Failure> {
        let (mut topic_ends, losses) = self.destination.read_topics(record).await?;
        for (topic, loss) in losses {
            if context.id.kind() != ComponentKind::FullImport
                || !self.restores_topics
                || !tables_of_topic(record, &topic)?.is_subset(&requested_tables(record))
            {
                return Err(loss);
            }
            // The import has left the topic to incremental synchronization, which must find the loss.
            topic_ends.retain(|end| end.topic != topic);
            topic_ends.extend(
                record
                    .destination
                    .iter()
                    .flat_map(|d| &d.topic_ends)
                    .filter(|end| end.topic == topic)
                    .cloned(),
            );
        }

        if topic_ends.is_empty()
            || record
                .destination
                .as_ref()
                .is_some_and(|d| d.topic_ends == topic_ends)
        {
            return Ok(());
        }
        self.report(
            context,
            DestinationState {
                topic_ends,
                ..Default::default()
            },
        )
        .await
    }

    pub(crate) async fn report(
        &self,
        context: &Context,
        destination: DestinationState,
    ) -> Result<(), Failure> {
        let report = ReportComponent {
            project: context.id.project().to_string(),
            kind: context.id.kind().as_str().to_owned(),
            epoch: context.epoch.0,
            destination: Some(destination),
            ..Default::default()
        };
        self.metadata.propose(MetaCommand::ReportComponent(report)).await
    }

    /// Only reads: a claim would create hidden tables in the way of a dump that is being loaded. Returns whether a replay is due.
    async fn check(&self, context: &Context) -> Result<bool, Failure> {
        let (state, destination) = (self.metadata.state()?, &self.destination);
        let record = record_of(&state, context)?;
        destination.refuse_ended(record).await?;
        production::refuse_run(&*self.metadata, &state, record, context.id.kind()).await?;
        // A verification shows what a destination lacks.
        if context.id.kind() != ComponentKind::FullVerification && !self.restores_topics {
            destination.check_evidence(record).await?;
        }
        if context.id.kind() != ComponentKind::IncrSync || destination.is_queue() {
            return Ok(false);
        }
        let found = destination.checkpoint().await?;
        destination.check_later_copy(record, found.as_ref()).await?;
        Ok(destination
            .rewind(record, committed(context).as_ref(), found.as_ref())?
            .is_some())
    }

    async fn before_run(&self, context: &Context) -> Result<(), Failure> {
        match self.check(context).await {
            Ok(false) => return Ok(()),
            // Such an account cannot claim either. A schema migration needs no privilege on the hidden tables.
            Err(failure) if failure.code() == codes::dst::PRIVILEGE_MISSING => {
                context
                    .log
                    .warn(format!("the destination's fence cannot be read: {failure}"));
                return Ok(());
            }
            Err(failure) if !is_lost(&failure) => return Err(failure),
            Ok(true) | Err(_) => {}
        }
        context.progress.update(|p| p.applied = None);
        sleep(RECHECK_DELAY).await;
        self.check(context).await.map(drop)
    }

    /// Describes how the destination differs from what the running component has written, or that it is down while the run is idle.
    async fn probe(&self, context: &Context, committed: Option<&ApplyCheckpoint>) -> Option<String> {
        let destination = &self.destination;
        let probing = async {
            let state = self.metadata.state()?;
            let record = record_of(&state, context)?;
            if destination.is_queue() {
                destination.refuse_ended(record).await?;
                self.note_topics(context, record).await?;
            } else if committed.is_some() {
                destination.check_evidence(record).await?;
            }
            match committed {
                Some(_) => destination.rewind(record, committed, destination.checkpoint().await?.as_ref()),
                None => Ok(None),
            }
        };
        probing.await.unwrap_or_else(|failure: Failure| {
            tracing::debug!(component = %context.id, "checking the destination: {failure}");
            let stops = [
                codes::apply::DESTINATION_REWOUND,
                codes::apply::DIRECTION_ENDED,
                codes::message::TOPIC_MISSING,
            ];
            // An idle run writes nothing, so it would not notice.
            let is_down =
                committed.is_some() && failure.is_transient() && failure.code() != codes::dst::TRANSIENT;
            (is_down || stops.contains(&failure.code())).then(|| failure.text())
        })
    }

    /// Returns when the run must end.
    async fn watch(&self, context: &Context) -> Failure {
        let (mut before, mut is_handled) = (
            None,
            self.restores_topics && context.id.kind() == ComponentKind::FullImport,
        );
        // The run restores its topics before it reports a position.
        if self.restores_topics && context.id.kind() == ComponentKind::IncrSync {
            context.progress.update(|p| p.applied = None);
            while context.progress.read().0.applied.is_none() {
                sleep(FINAL_NOTE_TIMEOUT).await;
            }
        }
        loop {
            let (began, now) = (Instant::now(), committed(context));
            // While it commits, the fence finds a lost checkpoint.
            let idle = now.as_ref().filter(|_| now == before);
            // The import looks for lost topics when it begins.
            if let Some(reason) = self
                .probe(context, idle)
                .await
                .filter(|_| !std::mem::take(&mut is_handled))
            {
                return restart(reason);
            }
            // A check that timed out says nothing about the cost of the next.
            sleep(
                (began.elapsed().min(RECHECK_DELAY) * CHECK_PAUSE_FACTOR)
                    .max(CHECK_INTERVAL)
                    .saturating_sub(RECHECK_DELAY),
            )
            .await;
            before = committed(context);
            sleep(RECHECK_DELAY).await;
        }
    }

    /// Records the end that the removal of this component stands for.
    async fn record_end(&self, context: &Context) -> Result<(), Failure> {
        let state = self.metadata.state()?;
        let record = record_of(&state, context)?;
        let Some(project) = record.public.as_ref().filter(|_| parent(record).is_none()) else {
            return Ok(());
        };
        let (kind, mut kinds) = (context.id.kind(), writers(record));
        let recorded = match kind {
            // A switchover waits for the removal of the Store, and removes it once more when it is done.
            ComponentKind::Store
                if project.state() != ProjectState::Releasing && switched_over(project).is_none() =>
            {
                // The marks' own claim ends incremental synchronization. Writes are stopped, so both go at once.
                kinds.retain(|kind| *kind != ComponentKind::IncrSync);
                let marking = self.destination.mark_production(&*self.metadata, &state, record);
                return tokio::try_join!(Box::pin(marking), self.destination.record_end(&kinds)).map(drop);
            }
            ComponentKind::Store if project.state() != ProjectState::Releasing => {
                kinds.push(ComponentKind::Switchover);
                return self.destination.record_end(&kinds).await;
            }
            ComponentKind::IncrSync if direction_ended(record) => {
                self.destination
                    .record_end(&[kind, ComponentKind::Switchover])
                    .await
            }
            ComponentKind::IncrSync | ComponentKind::FullImport => self.destination.record_end(&[kind]).await,
            ComponentKind::SchemaMigration if kinds.is_empty() => {
                timeout(BRIEF_CALL_TIMEOUT, self.destination.record_end(&[kind]))
                    .await
                    .unwrap_or_else(|_| Err(restart("no answer")))
            }
            _ => Ok(()),
        };
        match recorded {
            // A project that could never write must still be releasable.
            Err(failure) if !failure.is_transient() || kinds.is_empty() => {
                context.log.warn(format!(
                    "the end of the project is not recorded at the destination: {failure}"
                ));
                Ok(())
            }
            recorded => recorded,
        }
    }
}

/// Wraps a component in the checks of a [`DestinationGuard`].
pub(crate) struct GuardedBehavior {
    pub(crate) guard: Arc<DestinationGuard>,
    pub(crate) inner: Arc<dyn Behavior>,
}

impl GuardedBehavior {
    async fn checked_run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let guard = &self.guard;
        context.progress.advance();
        match context
            .cancel
            .run_until_cancelled(guard.before_run(context))
            .await
        {
            Some(checked) => checked?,
            None => return Ok(RunCompletion::Stopped),
        }
        context.progress.update(|p| p.work = None);
        if ![ComponentKind::FullImport, ComponentKind::IncrSync].contains(&context.id.kind()) {
            return self.inner.run(context).await;
        }
        let before = committed(context);
        let failure = tokio::select! {
            ended = self.inner.run(context) => match ended {
                Err(failure) if !failure.is_transient() && !failure.is_fenced() && !is_lost(&failure) => failure,
                ended => return ended,
            },
            failure = guard.watch(context) => return Err(failure),
        };
        // A missing table or topic may be the first sign of a restore. A run that got nowhere is not repeated for that.
        let Some(now) = committed(context).filter(|now| before.as_ref() != Some(now)) else {
            return Err(failure);
        };
        let reason = timeout(BRIEF_CALL_TIMEOUT, guard.probe(context, Some(&now))).await;
        Err(reason.ok().flatten().map_or(failure, restart))
    }
}

#[async_trait]
impl Behavior for GuardedBehavior {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let ended = Box::pin(self.checked_run(context)).await;
        if ended
            .as_ref()
            .is_err_and(|failure| failure.code() == codes::apply::DIRECTION_ENDED)
        {
            // This cluster's own end may reach the destination before this node hears of it; the component is stopped then.
            self.guard.metadata.latest().await?;
            if timeout(FINAL_NOTE_TIMEOUT, context.cancel.cancelled())
                .await
                .is_ok()
            {
                return Ok(RunCompletion::Stopped);
            }
        }
        // The periodic note may be seconds old. The next owner compares with this one, or resumes from it.
        let is_final = |failure: &Failure| !failure.is_transient() && !failure.is_fenced();
        if ended.as_ref().err().is_none_or(is_final) {
            let _ = timeout(FINAL_NOTE_TIMEOUT, self.guard.note_position(context)).await;
        }
        ended
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.guard.record_end(context).await?;
        self.inner.remove(context).await?;
        hidden_tables::drop_unused(&*self.guard.metadata, context).await
    }

    fn keeps(&self, context: &Context) -> String {
        self.inner.keeps(context)
    }
}
