//! Runs the apply engine in a loop, starting a new run whenever the tables or their definitions change.

use std::{sync::Arc, time::Duration};

use oms_apply::{SyncConfig, SyncEnd, SyncPlan, Synchronizer};
use oms_core::{Failure, TableName, codes};
use oms_plan::server_charsets;
use tokio_util::sync::CancellationToken;

use super::{
    IncrSync,
    conflicts::ConflictResolution,
    table_map,
    tables::{RunStart, RunTables, SchemaOrigin},
};
use crate::{
    Context, ReportedFact, RunCompletion,
    definitions::manual_ddl::ManualDdl,
    pairs::with_reproduced_keys,
    table_sync::{
        TableCoordinator,
        copy::run_input::ApplyRunInput,
        refused_rows::failed_change::{FailedChangeSearch, is_about_a_row},
    },
};

/// The interval between polls of the end of the source's log while settling.
const SETTLE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state that outlives single runs of the apply engine, even one that a table's error ended.
struct ApplySession {
    manual: Arc<ManualDdl>,
    coordinator: Option<TableCoordinator>,
    synchronizer: Option<Synchronizer>,
    caught_up: bool,
    resolution: ConflictResolution,
}

impl IncrSync {
    /// Begins or ends a batch of copies at the checkpoint of a new claim. Says whether the tables must be read again.
    async fn advance_copies(
        &self,
        context: &Context,
        coordinator: &mut TableCoordinator,
        definitions: &SchemaOrigin,
        round: &ApplyRunInput,
    ) -> Result<bool, Failure> {
        let checkpoint = &round.checkpoint;
        let at = &checkpoint.watermark.position;
        let has_begun = coordinator.start(context, checkpoint).await?;
        let holds_log = coordinator.needs_log_after().is_some();
        context.progress.update(|p| p.holds_log = holds_log);
        if has_begun {
            return Ok(true);
        }
        let Some(tables) = coordinator.finish(checkpoint).await? else {
            return Ok(false);
        };
        let changed = match definitions {
            _ if tables.is_empty() => return Ok(true),
            SchemaOrigin::Replicated(follower, _) => {
                let doubted = coordinator.requested(&tables);
                follower
                    .take_back(&tables, &doubted, &self.ddl_log(context), at)
                    .await?
            }
            SchemaOrigin::Manual(history) => history.take_back(&tables).await.map(|()| Vec::new())?,
            SchemaOrigin::Catalog => Vec::new(),
        };
        match changed.is_empty() {
            true => {
                Box::pin(self.note_added(context, round, &tables)).await?;
                coordinator.join().await?;
            }
            false => coordinator.restart(&changed).await?,
        }
        Ok(true)
    }

    /// Records that added tables are about to join, and where. With an idle source the checkpoint would not show that the
    /// destination went back to before their copy.
    async fn note_added(
        &self,
        context: &Context,
        round: &ApplyRunInput,
        tables: &[TableName],
    ) -> Result<(), Failure> {
        let Some(states) = &self.table_states else {
            return Ok(());
        };
        let added = states.being_added()?;
        if !tables.iter().any(|name| added.contains(name)) {
            return Ok(());
        }
        if let Some(guard) = &self.guard {
            guard.mark(context, &*round.claim, None).await?;
        }
        let at = round.checkpoint.watermark.position.clone();
        context.reporter.facts(ReportedFact::Settled(at)).await
    }

    /// Whether the run failed in a link of a group whose destination has got DDL since it began.
    async fn has_outdated_pairs(&self, failure: &Failure) -> Result<bool, Failure> {
        match self
            .schema
            .follow
            .as_ref()
            .and_then(|follow| follow.group.as_ref())
        {
            Some(link) => Box::pin(link.is_outdated(&*self.sink, failure)).await,
            None => Ok(false),
        }
    }

    pub(super) async fn restore_topics(&self) -> Result<bool, Failure> {
        match (&self.table_states, &self.guard) {
            (Some(states), Some(guard)) => Box::pin(states.restore_topics(guard)).await,
            _ => Ok(false),
        }
    }

    pub(super) async fn renew_topics(&self) -> Result<(), Failure> {
        match (&self.table_states, &self.guard) {
            (Some(states), Some(guard)) => Box::pin(states.renew_topics(guard)).await,
            _ => Ok(()),
        }
    }

    /// Gets past a failure without stopping the project, where tables can be repaired, rebuilt or parked.
    async fn recover(&self, context: &Context, failure: Failure) -> Result<(), Failure> {
        let redefined = [codes::apply::DDL_NOT_FOLLOWED, codes::dst::COLUMN_MISSING];
        match &self.table_states {
            None => Err(failure),
            Some(_) if failure.code() == codes::message::TOPIC_MISSING && self.restore_topics().await? => {
                Ok(())
            }
            Some(states) if failure.code() == codes::apply::POSITION_BEHIND_STORE && self.reconciles() => {
                let passing = Box::pin(self.pass_gap(context, states));
                context
                    .cancel
                    .run_until_cancelled(passing)
                    .await
                    .unwrap_or(Ok(()))
            }
            // A restart of the component would interrupt the copies. Without the source it cannot continue anyway.
            Some(_) if self.follows_catalog() && failure.code() == codes::src::COLUMNS_CHANGED => {
                self.source.current_position().await.map(drop)
            }
            Some(states) if self.follows_catalog() && redefined.contains(&failure.code()) => {
                states.rebuild(failure).await
            }
            Some(states) => states.park(failure).await,
        }
    }

    /// The failure of a run, with the transaction that caused it where that can be found.
    async fn diagnose(
        &self,
        context: &Context,
        failure: Failure,
        failed: &Synchronizer,
        mut plan: SyncPlan,
        manual: &Arc<ManualDdl>,
        definitions: &SchemaOrigin,
        resolution: &mut ConflictResolution,
    ) -> Failure {
        let Some(dialect) = self
            .recovery
            .dialect
            .as_deref()
            .filter(|_| is_about_a_row(&failure))
        else {
            return failure;
        };
        let reached = failed
            .progress()
            .borrow()
            .watermark
            .as_ref()
            .map_or(0, |w| w.applied);
        let diagnosing = async {
            let mut round = self.claim(context, plan.tables.clone()).await?;
            round.link = Box::pin(self.link(context, &round, resolution)).await?;
            let ddl = self.ddl_handler(&round, definitions, manual);
            if plan.stop_at.is_none() {
                plan.stop_at = Some(self.source.current_position().await?);
            }
            let tables = table_map(&round.pairs, definitions.tracks_ddl() || self.follows_catalog());
            let (charsets, parks) = (
                server_charsets(),
                self.table_states.as_ref().is_some_and(|s| s.parks()),
            );
            let log = round.engine_feed(Box::new(self.feed(
                context,
                tables,
                Arc::default(),
                Arc::default(),
            )));
            let diagnosis = FailedChangeSearch {
                plan,
                config: &round.engine_config(self.settings.config.clone()),
                ddl,
                claim: round.engine_claim(),
                checkpoint: round.checkpoint,
                log: &*log,
                last_number: reached.saturating_add(self.settings.config.window as u64),
                key_format: Some((dialect, &*charsets)),
                parks,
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
        let mut session = ApplySession {
            manual: Arc::new(ManualDdl {
                applied: self.recovery.interventions.applied_ddl.clone(),
                reporter: context.reporter.clone(),
            }),
            coordinator: None,
            synchronizer: None,
            caught_up: false,
            resolution: std::mem::take(&mut self.recovery.resolution.lock()),
        };

        let result = self.apply_until_done(context, &mut session).await;
        if let Err(failure) = self.report_conflicts(context, &mut session.resolution).await {
            context
                .log
                .warn(format!("the last conflicts raise no alert: {failure}"));
        }
        if result.as_ref().is_err_and(Failure::is_transient) {
            *self.recovery.resolution.lock() = session.resolution;
        }
        result
    }

    async fn apply_until_done(
        &self,
        context: &Context,
        session: &mut ApplySession,
    ) -> Result<RunCompletion, Failure> {
        loop {
            match Box::pin(self.apply(context, session)).await {
                Err(failure) if session.coordinator.is_some() => {
                    Box::pin(self.recover(context, failure)).await?
                }
                Err(failure) => {
                    if !self.has_outdated_pairs(&failure).await? {
                        return Err(failure);
                    }
                }
                Ok(Some(completion)) => return Ok(completion),
                Ok(None) => {}
            }
        }
    }

    /// Runs the engine from the checkpoint, again and again, until it fails or is stopped. `None`: it must be called again.
    async fn apply(
        &self,
        context: &Context,
        session: &mut ApplySession,
    ) -> Result<Option<RunCompletion>, Failure> {
        let settings = &self.settings;
        let ApplySession {
            manual,
            coordinator,
            synchronizer,
            caught_up,
            resolution,
        } = session;
        let config = match settings.publishes {
            true => settings.config.clone().for_messages(self.sink.heartbeat()),
            false => settings.config.clone(),
        };
        // Both may wait for the log.
        let opening = Box::pin(self.open_definitions(context, manual, coordinator));
        let Some(opened) = context.cancel.run_until_cancelled(opening).await else {
            return Ok(Some(RunCompletion::Stopped));
        };
        let (mut definitions, mut start) = opened?;
        // Writes may be stopped, and the first look is usually the last.
        let mut settle_pause = Duration::ZERO;
        loop {
            if let Some(states) = &self.table_states {
                Box::pin(states.take_requests()).await?;
                self.renew_topics().await?;
            }
            let reading = Box::pin(self.run_tables(context, &mut definitions, &start));
            let Some(tables) = context.cancel.run_until_cancelled(reading).await else {
                return Ok(Some(RunCompletion::Stopped));
            };
            let RunTables {
                pairs,
                until,
                unsaved,
            } = tables?;
            let replay_end = self.replay_end(&start.at)?;
            resolution.is_replay = replay_end.is_some();
            let until = until
                .into_iter()
                .chain(replay_end)
                .reduce(|a, b| if b < a { b } else { a });
            let last = settings.settle.as_ref().filter(|settle| settle.is_log_end);
            let log_end = last.and_then(|settle| settle.position.clone());
            let until = until.filter(|until| log_end.as_ref().is_none_or(|end| until <= end));
            if let Some(coordinator) = coordinator {
                let has_keys = pairs.iter().any(|pair| !pair.source.cascades.is_empty());
                let has_ties = has_keys && !self.source.logs_cascades().await?;
                if Box::pin(coordinator.detach_tied(&pairs, has_ties)).await? {
                    continue;
                }
            }
            let pairs = with_reproduced_keys(pairs, &*self.source, Some(&self.cascades)).await?;
            let mut round = self.claim(context, pairs.clone()).await?;
            if round.checkpoint.watermark.applied < start.checkpoint.applied {
                let message = "the checkpoint went back while the definitions were read";
                return Err(Failure::new(codes::dst::TRANSIENT, message));
            }
            if let Some(tables) = unsaved {
                tables.save(&*round.claim.record_writer()?).await?;
            }
            if let Some(states) = &self.table_states {
                Box::pin(states.check_message_keys(&pairs)).await?;
            }
            let ddl = self.ddl_handler(&round, &definitions, manual);
            if let SchemaOrigin::Replicated(_, list) = &definitions {
                list.report().await?;
            }
            if let Some(coordinator) = coordinator {
                let advancing = Box::pin(self.advance_copies(context, coordinator, &definitions, &round));
                match context.cancel.run_until_cancelled(advancing).await.transpose()? {
                    None => return Ok(Some(RunCompletion::Stopped)),
                    Some(true) => continue,
                    Some(false) => {}
                }
            }
            let stop_at = match &settings.settle {
                None => None,
                Some(settle) => {
                    let all_stream = coordinator
                        .as_ref()
                        .filter(|_| !settle.is_log_end)
                        .map_or(Ok(true), TableCoordinator::all_stream)?;
                    if let Some(at) = self.settled(settle, &round.checkpoint).filter(|_| all_stream) {
                        if let Some(guard) = &self.guard {
                            Box::pin(guard.mark_join(context, &*round.claim)).await?;
                        }
                        context.log.info(format!("settled at {at}"));
                        context.reporter.facts(ReportedFact::Settled(at.clone())).await?;
                        context.cancel.cancelled().await;
                        return Ok(Some(RunCompletion::Stopped));
                    }
                    match log_end {
                        Some(end) => Some(end),
                        None => Some(self.source.current_position().await?),
                    }
                }
            };
            match context
                .cancel
                .run_until_cancelled(Box::pin(self.link(context, &round, resolution)))
                .await
            {
                Some(link) => round.link = link?,
                None => return Ok(Some(RunCompletion::Stopped)),
            }
            let mut plan = self.plan(
                pairs,
                &round.checkpoint.watermark.position,
                until.clone().or(stop_at),
            );
            if let Some(states) = &self.table_states {
                plan.safe_until = states.settings.safe_until(plan.safe_until).await?;
            }
            let next = match synchronizer.take() {
                Some(before) => before.succeeded_by(plan.clone()),
                None => {
                    Synchronizer::new(plan.clone(), config.clone()).counting(self.statistics(context).clone())
                }
            };
            let drain = CancellationToken::new();
            // A heartbeat says that all earlier changes were sent.
            let heartbeat = config.heartbeat.filter(|_| self.detached().is_empty());
            let next = next.with_config(round.engine_config(SyncConfig {
                heartbeat,
                ..config.clone()
            }));
            let next = next
                .following(ddl)
                .remembering(self.recovery.failure_memory.clone());
            let next = &*synchronizer.insert(next.draining(drain.clone()));
            let claim = round.claim.clone();
            let end = tokio::select! {
                end = Box::pin(self.round(context, next, round, &definitions, coordinator.as_ref(), &drain, caught_up)) => end,
                failed = Box::pin(self.watch_topology(context, resolution, &*claim, &drain)) => failed.map(|()| None),
            };
            let end = match end {
                Ok(end) => end,
                Err(failure) => {
                    if self.has_outdated_pairs(&failure).await? {
                        return Ok(None);
                    }
                    if let SchemaOrigin::Manual(history) = &definitions {
                        Box::pin(history.forget_misfit(&failure)).await?;
                    }
                    // A row with a new enum label can precede the log's signal of that change.
                    if self.follows_catalog()
                        && is_about_a_row(&failure)
                        && Box::pin(self.follow_catalog()).await?
                    {
                        return Ok(None);
                    }
                    if self
                        .table_states
                        .as_ref()
                        .is_some_and(|states| states.begins_to_skip(&failure))
                    {
                        return Ok(None);
                    }
                    let failure = self.awaiting_new_log(failure);
                    let failure = Box::pin(self.diagnose(
                        context,
                        failure,
                        next,
                        plan,
                        manual,
                        &definitions,
                        resolution,
                    ))
                    .await;
                    let applied = next
                        .progress()
                        .borrow()
                        .watermark
                        .clone()
                        .map_or(start.at, |watermark| watermark.position);
                    return match self.table_states.as_ref().filter(|_| self.follows_catalog()) {
                        Some(states) => Box::pin(states.pass_refused_row(failure, &applied))
                            .await
                            .map(|()| None),
                        None => Err(failure),
                    };
                }
            };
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
                Some(SyncEnd::Drained(watermark)) => {
                    start = RunStart {
                        at: watermark.position.clone(),
                        checkpoint: watermark,
                    };
                }
                None | Some(SyncEnd::Cancelled) => return Ok(Some(RunCompletion::Stopped)),
                Some(SyncEnd::Reached(watermark)) if until.is_some() => {
                    context
                        .log
                        .info(format!("the tables are read again at {}", watermark.position));
                    start = RunStart {
                        at: until.unwrap_or(start.at),
                        checkpoint: watermark,
                    };
                }
                // The next claim shows whether this is where it settles.
                Some(SyncEnd::Reached(watermark)) if settings.settle.is_some() => tokio::select! {
                    () = context.cancel.cancelled() => return Ok(Some(RunCompletion::Stopped)),
                    () = tokio::time::sleep(std::mem::replace(&mut settle_pause, SETTLE_POLL_INTERVAL)) => start.checkpoint = watermark,
                },
                Some(SyncEnd::Reached(w) | SyncEnd::FeedEnded(w)) => {
                    return Ok(Some(RunCompletion::Done(format!("applied up to {}", w.position))));
                }
            }
        }
    }
}
