//! One run of the apply engine: claims the destination, plans the run, and applies the change log until the engine ends.

use std::{cmp::Ordering, collections::BTreeMap, sync::Arc, time::Duration};

use oms_apply::{SyncEnd, SyncPlan, Synchronizer, resume_or_initialize};
use oms_core::{
    AppliedSet, ApplyCheckpoint, ClaimToken, Failure, Position, SinkOptions, TableMap, TablePair,
};
use tokio_util::sync::CancellationToken;

use super::{IncrSync, SettleTarget, numbering, progress::note_applied, table_map, tables::SchemaOrigin};
use crate::{
    Context,
    change_log::{
        followed_log::CurrentLogHandle,
        log_feed::{LogEventSource, PositionIndex},
    },
    table_sync::{TableCoordinator, copy::run_input::ApplyRunInput},
};

/// How often the applied position is recorded in the metadata, for a Store that must recreate its log.
const APPLIED_REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The interval of that report where the source waits for it.
const AWAITED_REPORT_INTERVAL: Duration = Duration::from_millis(100);

impl IncrSync {
    fn token(context: &Context) -> ClaimToken {
        ClaimToken {
            component: context.id.clone(),
            epoch: context.epoch,
        }
    }

    pub(super) async fn claim(
        &self,
        context: &Context,
        pairs: Arc<Vec<TablePair>>,
    ) -> Result<ApplyRunInput, Failure> {
        let options = SinkOptions {
            tables: pairs.clone(),
            lanes: self.settings.config.lanes,
        };
        context.progress.advance();
        let claim = match self.sink.claim(Self::token(context), options).await {
            Ok(claim) => claim,
            Err(failure) => return Err(self.reclaim_after(context, failure).await),
        };
        if let Some(states) = &self.table_states {
            states.renew(context, claim.clone());
        }
        let restart = match &self.guard {
            Some(guard) => Box::pin(guard.admit(context, &*claim)).await?,
            None => None,
        };
        let start = restart.as_ref().unwrap_or(&self.settings.start);
        let mut checkpoint = resume_or_initialize(&*claim, start).await?;
        if checkpoint.watermark.position.ends_polling_cycle() {
            Box::pin(numbering::end_at_cycle(context, &*claim, &mut checkpoint)).await?;
        }
        if self.settings.source_awaits_apply {
            // These numbers may name other transactions by now.
            checkpoint.above = AppliedSet::default();
        }
        for number in &self.recovery.interventions.skipped {
            if !checkpoint.contains(*number) {
                context.log.warn(format!("transaction {number} is skipped"));
                checkpoint.above.insert(*number);
            }
        }
        context.progress.update(|p| p.work = None);
        context.log.info(format!(
            "claimed as {}.{}; continuing after transaction {} at {}",
            context.epoch,
            claim.number(),
            checkpoint.watermark.applied,
            checkpoint.watermark.position
        ));
        Ok(ApplyRunInput {
            pairs,
            claim,
            checkpoint,
            link: None,
        })
    }

    /// Claims without tables after a table has failed a claim, and gives that failure back. The failed claim may have fenced the
    /// one under which the table would be parked.
    async fn reclaim_after(&self, context: &Context, failure: Failure) -> Failure {
        let passes = failure.is_transient() || failure.is_fenced();
        let Some(states) = self.table_states.as_ref().filter(|_| !passes) else {
            return failure;
        };

        let options = SinkOptions {
            tables: Arc::default(),
            lanes: self.settings.config.lanes,
        };
        match self.sink.claim(Self::token(context), options).await {
            Ok(claim) => {
                states.renew(context, claim);
                failure
            }
            Err(other) => {
                context.log.warn(format!("the claim has failed: {failure}"));
                other
            }
        }
    }

    /// The checkpoint's position, if it has settled there.
    ///
    /// The checkpoint is that of a claim, so no earlier owner adds to it; without transactions above the watermark it is
    /// one position of the log. Before the end of full import the copied rows are ahead of it, so it is not where they stand.
    pub(super) fn settled<'c>(
        &self,
        settle: &SettleTarget,
        checkpoint: &'c ApplyCheckpoint,
    ) -> Option<&'c Position> {
        let at = &checkpoint.watermark.position;
        let far_enough = settle.position.as_ref().is_none_or(|target| at >= target);
        let replays = !settle.is_log_end && self.safe_until().is_some_and(|end| *at < end);
        (checkpoint.above.is_empty() && far_enough && !replays).then_some(at)
    }

    /// Changes up to here may be at the destination already.
    pub(super) fn safe_until(&self) -> Option<Position> {
        let replayed = || self.table_states.as_ref()?.replay_end();
        self.settings.safe_until.clone().or_else(replayed)
    }

    pub(super) fn plan(
        &self,
        pairs: Arc<Vec<TablePair>>,
        from: &Position,
        stop_at: Option<Position>,
    ) -> SyncPlan {
        let tables = TableMap::new(pairs.iter().map(|p| p.source.clone()).collect());
        let skip_until: BTreeMap<u32, Position> = self
            .settings
            .snapshots
            .iter()
            .filter(|(_, position)| position.partial_cmp(from) != Some(Ordering::Less))
            .filter_map(|(name, position)| tables.find(name).map(|i| (i, position.clone())))
            .collect();
        let mut always_safe = self.settings.always_safe.among(&tables);
        let damaged = self
            .table_states
            .iter()
            .flat_map(|states| states.awaiting_repair());
        always_safe.extend(damaged.filter_map(|name| tables.find(&name)));
        SyncPlan {
            tables: pairs,
            foreign_keys: Vec::new(),
            skip_until,
            safe_until: self.safe_until(),
            always_safe,
            stop_at,
        }
    }

    pub(super) fn feed(
        &self,
        context: &Context,
        tables: Arc<TableMap>,
        marks: Arc<PositionIndex>,
        link: Arc<CurrentLogHandle>,
    ) -> LogEventSource {
        LogEventSource {
            log_registry: self.log_registry.clone(),
            project: self
                .settings
                .log_project
                .clone()
                .unwrap_or_else(|| context.id.project().clone()),
            reader: context.id.project().clone(),
            source: self.source.clone(),
            tables,
            marks,
            link,
            log: context.log.clone(),
        }
    }

    /// Applies until the engine ends.
    pub(super) async fn round(
        &self,
        context: &Context,
        synchronizer: &Synchronizer,
        round: ApplyRunInput,
        definitions: &SchemaOrigin,
        coordinator: Option<&TableCoordinator>,
        drain: &CancellationToken,
        caught_up: &mut bool,
    ) -> Result<Option<SyncEnd>, Failure> {
        let list = match definitions {
            SchemaOrigin::Replicated(_, list) => Some(&**list),
            SchemaOrigin::Catalog | SchemaOrigin::Manual(_) => None,
        };
        let tables = table_map(&round.pairs, definitions.tracks_ddl() || self.follows_catalog());
        let marks = Arc::new(PositionIndex::default());
        let link = Arc::new(CurrentLogHandle::default());
        let log = self.feed(context, tables.clone(), Arc::default(), Arc::default());
        let numbered = Box::pin(numbering::check(&round.checkpoint, &*self.source, &log));
        match context.cancel.run_until_cancelled(numbered).await {
            Some(checked) => checked?,
            None => return Ok(None),
        }
        let feed = self.feed(context, tables, marks.clone(), link.clone());
        let progress = synchronizer.progress();
        let first = round.checkpoint.watermark.position.clone();
        let pause = match self.settings.source_awaits_apply {
            true => AWAITED_REPORT_INTERVAL,
            false => APPLIED_REPORT_INTERVAL,
        };
        let note = note_applied(context, first, progress.clone(), pause, &self.counters.noted_at);
        let attend = async {
            match coordinator {
                Some(coordinator) => {
                    coordinator
                        .watch_main_stream(synchronizer.progress(), drain)
                        .await
                }
                None => std::future::pending().await,
            }
        };
        let publish = self.publish_progress(
            context,
            progress,
            synchronizer.counters(),
            marks,
            link,
            list,
            coordinator,
            caught_up,
        );
        tokio::select! {
            end = round.run(synchronizer, feed, self.table_states.as_ref(), &context.cancel) => end.map(Some),
            failed = publish => failed.map(|()| None),
            failed = note => failed.map(|()| None),
            failed = attend => failed.map(|()| None),
        }
    }
}
