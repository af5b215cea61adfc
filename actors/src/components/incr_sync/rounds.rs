//! Runs the apply engine in a loop, starting a new run whenever the tables or their definitions change.

use std::{sync::Arc, time::Duration};

use oms_apply::{DdlHandler, SyncEnd, SyncPlan, Synchronizer};
use oms_core::{Failure, codes};
use oms_plan::server_charsets;

use super::{
    IncrSync, Round, table_map,
    tables::{RunStart, RunTables, SchemaOrigin},
};
use crate::{
    Context, ReportedFact, RunCompletion,
    components::{
        failed_change::{FailedChangeSearch, is_about_a_row},
        manual_ddl::ManualDdl,
        pairs::with_reproduced_keys,
    },
};

/// Between two looks at the end of the source's log while settling.
const SETTLE: Duration = Duration::from_millis(100);

impl IncrSync {
    /// The handler of a run's statements, under its claim.
    fn ddl_handler(
        &self,
        round: &Round,
        definitions: &SchemaOrigin,
        manual: &Arc<ManualDdl>,
    ) -> Arc<dyn DdlHandler> {
        match (definitions, &self.truncation) {
            (SchemaOrigin::Replicated(follower, list), _) => {
                follower.renew(round.claim.clone());
                list.clone()
            }
            (SchemaOrigin::Manual(history), _) => {
                history.renew(round.claim.clone());
                history.clone()
            }
            (SchemaOrigin::Catalog, Some(truncation)) => {
                Arc::new(truncation.under(round.claim.clone(), round.pairs.clone(), manual.clone()))
            }
            (SchemaOrigin::Catalog, None) => manual.clone(),
        }
    }

    /// The failure of a run, with the transaction that caused it where that can be found.
    async fn diagnose(
        &self,
        context: &Context,
        (failure, failed): (Failure, &Synchronizer),
        mut plan: SyncPlan,
        (manual, definitions): (&Arc<ManualDdl>, &SchemaOrigin),
    ) -> Failure {
        let Some(dialect) = self.dialect.as_deref().filter(|_| is_about_a_row(&failure)) else {
            return failure;
        };
        let reached = failed
            .progress()
            .borrow()
            .watermark
            .as_ref()
            .map_or(0, |w| w.applied);
        let diagnosing = async {
            let round = self.claim(context, plan.tables.clone()).await?;
            let ddl = self.ddl_handler(&round, definitions, manual);
            if plan.stop_at.is_none() {
                plan.stop_at = Some(self.source.current_position().await?);
            }
            let tables = table_map(&round.pairs, definitions.tracks_ddl());
            let diagnosis = FailedChangeSearch {
                plan,
                config: &self.settings.config,
                ddl,
                claim: round.claim,
                checkpoint: round.checkpoint,
                log: &self.feed(context, tables, Arc::default(), Arc::default()),
                last_number: reached.saturating_add(self.settings.config.window as u64),
                dialect,
                charsets: &*server_charsets(),
            };
            diagnosis.run(context).await
        };
        match diagnosing.await {
            Ok(found) => found.unwrap_or(failure),
            Err(other) if other.is_fenced() => other,
            Err(other) => {
                context
                    .log
                    .warn(format!("the change that failed was not found: {other}"));
                failure
            }
        }
    }

    pub(super) async fn synchronize(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let settings = &self.settings;
        let config = match settings.publishes {
            true => settings.config.clone().for_messages(self.sink.heartbeat()),
            false => settings.config.clone(),
        };
        let manual = Arc::new(ManualDdl {
            applied: self.interventions.applied_ddl.clone(),
            reporter: context.reporter.clone(),
        });
        // Both may wait for the log.
        let opening = Box::pin(self.open_definitions(context, &manual));
        let Some(opened) = context.cancel.run_until_cancelled(opening).await else {
            return Ok(RunCompletion::Stopped);
        };
        let (mut definitions, mut start) = opened?;
        let mut synchronizer: Option<Synchronizer> = None;
        let mut caught_up = false;
        loop {
            let reading = Box::pin(self.run_tables(context, &mut definitions, &start));
            let Some(tables) = context.cancel.run_until_cancelled(reading).await else {
                return Ok(RunCompletion::Stopped);
            };
            let RunTables {
                pairs,
                until,
                unsaved,
            } = tables?;
            let pairs = with_reproduced_keys(pairs, &*self.source, self.cascades.as_ref()).await?;
            let round = self.claim(context, pairs.clone()).await?;
            if round.checkpoint.watermark.applied < start.checkpoint.applied {
                let words = "the checkpoint went back while the definitions were read";
                return Err(Failure::new(codes::dst::TRANSIENT, words));
            }
            if let Some(tables) = unsaved {
                tables.save(&*round.claim.record_writer()?).await?;
            }
            let ddl = self.ddl_handler(&round, &definitions, &manual);
            if let SchemaOrigin::Replicated(_, list) = &definitions {
                list.report().await?;
            }
            let stop_at = match &settings.settle {
                None => None,
                Some(settle) => {
                    if let Some(at) = self.settled(settle, &round.checkpoint) {
                        if let Some(guard) = &self.guard {
                            Box::pin(guard.mark_join(context, &*round.claim)).await?;
                        }
                        context.log.info(format!("settled at {at}"));
                        context.reporter.facts(ReportedFact::Settled(at.clone())).await?;
                        context.cancel.cancelled().await;
                        return Ok(RunCompletion::Stopped);
                    }
                    Some(self.source.current_position().await?)
                }
            };
            let plan = self.plan(pairs, until.clone().or(stop_at));
            let next = match synchronizer.take() {
                Some(before) => before.succeeded_by(plan.clone()),
                None => {
                    Synchronizer::new(plan.clone(), config.clone()).counting(self.statistics(context).clone())
                }
            };
            let next = next.following(ddl).remembering(self.failure_memory.clone());
            let end = match self
                .round(context, &next, round, &definitions, &mut caught_up)
                .await
            {
                Ok(end) => end,
                Err(failure) => {
                    if let SchemaOrigin::Manual(history) = &definitions {
                        Box::pin(history.forget_misfit(&failure)).await?;
                    }
                    let ddl = (&manual, &definitions);
                    return Err(Box::pin(self.diagnose(context, (failure, &next), plan, ddl)).await);
                }
            };
            synchronizer = Some(next);
            match end {
                Some(SyncEnd::Redefined(watermark)) => {
                    context
                        .log
                        .info(format!("definitions changed at {}", watermark.position));
                    start = RunStart {
                        at: watermark.position.clone(),
                        checkpoint: watermark,
                    };
                }
                None | Some(SyncEnd::Cancelled) => return Ok(RunCompletion::Stopped),
                Some(SyncEnd::Reached(watermark)) if until.is_some() => {
                    context
                        .log
                        .info(format!("the tables are read again at {}", watermark.position));
                    start = RunStart {
                        at: until.unwrap_or(start.at),
                        checkpoint: watermark,
                    };
                }
                // The next claim tells whether this is where it settles.
                Some(SyncEnd::Reached(watermark)) if settings.settle.is_some() => tokio::select! {
                    () = context.cancel.cancelled() => return Ok(RunCompletion::Stopped),
                    () = tokio::time::sleep(SETTLE) => start.checkpoint = watermark,
                },
                Some(SyncEnd::Reached(w) | SyncEnd::FeedEnded(w)) => {
                    return Ok(RunCompletion::Done(format!("applied up to {}", w.position)));
                }
            }
        }
    }
}
