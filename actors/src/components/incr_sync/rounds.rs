//! The runs of the engine, one after the other: a new one begins wherever the tables or their definitions change.

use std::{sync::Arc, time::Duration};

use oms_apply::{DdlHandler, SyncEnd, SyncPlan, Synchronizer};
use oms_core::{Failure, Mapping, Position, TablePair, codes};
use oms_plan::server_charsets;

use super::{IncrSync, Round, table_map};
use crate::{
    Completion, Context, Facts,
    components::{
        definitions::{Follower, TableList, has_definitions},
        failed_change::{Diagnosis, is_about_a_row},
        manual_ddl::{ManualDdl, check_definitions},
        pairs::{load_pairs, with_reproduced_keys},
    },
};

/// Between two looks at the end of the source's log while settling.
const SETTLE: Duration = Duration::from_millis(100);

/// DDL replication, once it has begun.
struct Replication {
    follower: Arc<Follower>,
    list: Arc<TableList>,
}

/// The earliest of positions of one log.
fn earliest(positions: impl IntoIterator<Item = Position>) -> Option<Position> {
    positions.into_iter().reduce(|a, b| if b < a { b } else { a })
}

impl IncrSync {
    /// Begins DDL replication if it is wanted and can begin here, and gives the position of the checkpoint with it.
    ///
    /// Where it was turned on late, it cannot while a statement is ahead in the log: the definitions before it are not known.
    async fn replicate_ddl(
        &self,
        context: &Context,
        backlog_applied: bool,
    ) -> Result<Option<(Replication, Position)>, Failure> {
        let Some(follow) = &self.follow else {
            return Ok(None);
        };
        let waits = match self.sink.records(&context.id) {
            Some(records) if self.interventions.follows_late => !has_definitions(&*records).await?,
            _ => false,
        };
        if waits && !backlog_applied {
            return Ok(None);
        }
        let (follower, at) = match self.follower(context, follow).await {
            Err(failure) if waits && failure.code() == codes::apply::DDL_TOO_EARLY => return Ok(None),
            opened => opened?,
        };
        let list = Arc::new(TableList::new(
            follower.clone(),
            context.reporter.clone(),
            &self.settings.tables,
        ));
        Ok(Some((Replication { follower, list }, at)))
    }

    /// The tables of a run from `at` without DDL replication, and the position at which they change next.
    async fn fixed_tables(
        &self,
        context: &Context,
        at: Option<&Position>,
    ) -> Result<(Arc<Vec<TablePair>>, Option<Position>), Failure> {
        let at = at.unwrap_or(&self.settings.start);
        let later = || self.interventions.recopied.iter().filter(|(_, joins)| at < joins);
        let is_present = |m: &&Mapping| !later().any(|(table, _)| *table == m.source);
        let tables: Vec<Mapping> = self.settings.tables.iter().filter(is_present).cloned().collect();
        // Columns are compared after the definitions are read: of a later change, the log tells.
        let mut pairs = load_pairs(&*self.source, &*self.sink, &tables).await;
        while Box::pin(self.follow_columns(context)).await? {
            pairs = load_pairs(&*self.source, &*self.sink, &tables).await;
        }
        let pairs = match pairs {
            Ok(pairs) => pairs,
            Err(failure) => return Err(Box::pin(self.cause_of(failure, &tables)).await),
        };
        let follows_from = match self.follow {
            Some(_) => Some(self.source.current_position().await?),
            None => None,
        };
        Ok((
            pairs,
            earliest(later().map(|(_, joins)| joins.clone()).chain(follows_from)),
        ))
    }

    /// What deals with the statements of a run, under its claim.
    fn ddl_handler(
        &self,
        round: &Round,
        replication: Option<&Replication>,
        manual: &Arc<ManualDdl>,
    ) -> Arc<dyn DdlHandler> {
        match (replication, &self.truncation) {
            (Some(Replication { follower, list }), _) => {
                follower.renew(round.claim.clone());
                list.clone()
            }
            (None, Some(truncation)) => {
                Arc::new(truncation.under(round.claim.clone(), round.pairs.clone(), manual.clone()))
            }
            (None, None) => manual.clone(),
        }
    }

    /// Refuses to pass DDL that was applied by hand if rows after it would be read with a later definition.
    async fn check_manual_ddl(
        &self,
        context: &Context,
        manual: &ManualDdl,
        round: &Round,
    ) -> Result<(), Failure> {
        let from = &round.checkpoint.watermark.position;
        if !manual.passes_any(from) {
            return Ok(());
        }
        let read_at = self.source.current_position().await?;
        let log = self.feed(
            context,
            table_map(&round.pairs, false),
            Arc::default(),
            Arc::default(),
        );
        let checking = check_definitions(context, &log, &round.pairs, (from, &read_at));
        context
            .cancel
            .run_until_cancelled(checking)
            .await
            .unwrap_or(Ok(()))
    }

    /// The failure of a run, with the transaction that caused it where that can be found.
    async fn diagnose(
        &self,
        context: &Context,
        (failure, failed): (Failure, &Synchronizer),
        mut plan: SyncPlan,
        (manual, replication): (&Arc<ManualDdl>, Option<&Replication>),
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
            let ddl = self.ddl_handler(&round, replication, manual);
            if plan.stop_at.is_none() {
                plan.stop_at = Some(self.source.current_position().await?);
            }
            let tables = table_map(&round.pairs, replication.is_some());
            let diagnosis = Diagnosis {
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

    pub(super) async fn synchronize(&self, context: &Context) -> Result<Completion, Failure> {
        let settings = &self.settings;
        let config = match settings.publishes {
            true => settings.config.clone().for_messages(self.sink.heartbeat()),
            false => settings.config.clone(),
        };
        let manual = Arc::new(ManualDdl {
            applied: self.interventions.applied_ddl.clone(),
            reporter: context.reporter.clone(),
        });
        // Up to `at` everything is applied; it is needed only where tables come and go.
        let (mut replication, mut at) = self.replicate_ddl(context, false).await?.unzip();
        if at.is_none() && !self.interventions.recopied.is_empty() {
            at = self
                .sink
                .applied(&context.id)
                .await?
                .map(|c| c.watermark.position);
        }
        let mut synchronizer: Option<Synchronizer> = None;
        let mut caught_up = false;
        loop {
            // Where tables join: up to there the run goes without them.
            let (pairs, joins) = match (&replication, &at) {
                (Some(replication), Some(at)) => {
                    let joins = replication.follower.stand_at(at).await?;
                    (replication.follower.pairs().await?, joins)
                }
                _ => self.fixed_tables(context, at.as_ref()).await?,
            };
            let pairs = with_reproduced_keys(pairs, &*self.source, self.cascades.as_ref()).await?;
            let round = self.claim(context, pairs.clone()).await?;
            let ddl = self.ddl_handler(&round, replication.as_ref(), &manual);
            match &replication {
                Some(replication) => replication.list.report().await?,
                // A log that has only TRUNCATE describes its own rows.
                None if self.truncation.is_some() => {}
                None => self.check_manual_ddl(context, &manual, &round).await?,
            }
            let stop_at = match &settings.settle {
                None => None,
                Some(settle) => {
                    if let Some(at) = self.settled(settle, &round.checkpoint) {
                        if let Some(guard) = &self.guard {
                            Box::pin(guard.mark_join(context, &*round.claim)).await?;
                        }
                        context.log.info(format!("settled at {at}"));
                        context.reporter.facts(Facts::Settled(at.clone())).await?;
                        context.cancel.cancelled().await;
                        return Ok(Completion::Stopped);
                    }
                    Some(self.source.current_position().await?)
                }
            };
            let plan = self.plan(pairs, joins.clone().or(stop_at));
            let next = match synchronizer.take() {
                Some(before) => before.succeeded_by(plan.clone()),
                None => {
                    Synchronizer::new(plan.clone(), config.clone()).counting(self.statistics(context).clone())
                }
            };
            let next = next.following(ddl).remembering(self.failure_memory.clone());
            let list = replication.as_ref().map(|replication| &*replication.list);
            let end = match self.round(context, &next, round, list, &mut caught_up).await {
                Ok(end) => end,
                Err(failure) => {
                    let ddl = (&manual, replication.as_ref());
                    return Err(Box::pin(self.diagnose(context, (failure, &next), plan, ddl)).await);
                }
            };
            synchronizer = Some(next);
            match end {
                Some(SyncEnd::Redefined(watermark)) => {
                    context
                        .log
                        .info(format!("definitions changed at {}", watermark.position));
                    at = Some(watermark.position);
                }
                None | Some(SyncEnd::Cancelled) => return Ok(Completion::Stopped),
                Some(SyncEnd::Reached(watermark)) if joins.is_some() => {
                    context
                        .log
                        .info(format!("the tables are read again at {}", watermark.position));
                    at = joins;
                    if replication.is_none()
                        && let Some((begun, from)) = self.replicate_ddl(context, true).await?
                    {
                        (replication, at) = (Some(begun), Some(from));
                    }
                }
                // The next claim tells whether this is where it settles.
                Some(SyncEnd::Reached(_)) if settings.settle.is_some() => tokio::select! {
                    () = context.cancel.cancelled() => return Ok(Completion::Stopped),
                    () = tokio::time::sleep(SETTLE) => {}
                },
                Some(SyncEnd::Reached(w) | SyncEnd::FeedEnded(w)) => {
                    return Ok(Completion::Done(format!("applied up to {}", w.position)));
                }
            }
        }
    }
}
