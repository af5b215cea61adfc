//! Applies the changes of a batch's tables from the project's change log, never beyond the main stream.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_apply::{AfterDdl, DdlHandler, SyncConfig, SyncEnd, SyncPlan, Synchronizer};
use oms_bidirectional::{Link, SiteTables};
use oms_core::{
    Claim, ConflictRules, Failure, LoggedDdl, Position, Source, TableMap, TableName, TablePair, Watermark,
    codes,
};
use tokio::{sync::watch, time::Instant};

use super::run_input::ApplyRunInput;
use crate::{
    Context,
    table_sync::{
        TableStates,
        refused_rows::failed_change::{FailedChangeSearch, is_about_a_row},
        schema_change::ddl::announce_truncation,
        settings::SafeModeTables,
        topics::stale::TRUNCATED,
    },
};

/// The main stream waits for the last round. After a round as short as this, or no shorter than the one before, that is the next.
const SHORT_ROUND: Duration = Duration::from_secs(2);
/// Lanes and bytes beside those of the main stream.
const APPLY_WORKERS: u32 = 4;
const MEMORY_BYTES: usize = 32 << 20;

/// The copies of a batch, complete but for the changes since its start.
#[derive(Clone)]
pub(crate) struct CatchUp {
    pub(crate) states: Arc<TableStates>,
    pub(crate) context: Context,
    pub(crate) source: Arc<dyn Source>,
    pub(crate) pairs: Arc<Vec<TablePair>>,
    pub(crate) snapshots: Vec<(TableName, Position)>,
    pub(crate) safe_until: Position,
}

/// Passes DDL, which the main stream has judged. It does not see a TRUNCATE that is logged as a change of rows: that is sent to a
/// queue, and otherwise lets the copy begin again.
struct TruncateOnly {
    states: Arc<TableStates>,
    queue: Option<Arc<dyn Claim>>,
    pairs: Arc<Vec<TablePair>>,
    snapshots: Vec<(TableName, Position)>,
}

#[async_trait]
impl DdlHandler for TruncateOnly {
    fn concerns(&self, ddl: &LoggedDdl) -> bool {
        !ddl.context.truncated.is_empty()
    }

    async fn on_ddl(&self, ddl: &LoggedDdl, _: &Watermark) -> Result<AfterDdl, Failure> {
        let truncated = &ddl.context.truncated;
        let Some(claim) = &self.queue else {
            let failure = Failure::new(codes::src::COLUMNS_CHANGED, ddl.statement.clone());
            return Err(truncated.iter().fold(failure, Failure::of_table));
        };
        for (number, pair) in (0..).zip(self.pairs.iter()) {
            let name = &pair.source.name;
            let is_in_snapshot = self
                .snapshots
                .iter()
                .any(|(table, at)| table == name && ddl.position <= *at);
            if truncated.contains(name) && !is_in_snapshot {
                announce_truncation(&**claim, ddl, number, pair).await?;
                if !self.states.settings.removals.truncates {
                    self.states
                        .report_stale([(name.clone(), TRUNCATED.to_owned())].into())
                        .await?;
                }
            }
        }
        Ok(AfterDdl::Continue)
    }
}

impl CatchUp {
    /// Follows the main stream until it is close to it, and past the end of safe mode.
    pub(crate) async fn follow(&self, main: &mut watch::Receiver<Position>) -> Result<(), Failure> {
        let mut before = Duration::MAX;
        loop {
            // A full change log stalls the main stream until this has released a part of it.
            drop(tokio::time::timeout(SHORT_ROUND, main.wait_for(|at| *at >= self.safe_until)).await);
            let (target, began) = (main.borrow().clone(), Instant::now());
            let reached = self.run_to(&target).await?;
            let is_ready = target >= self.safe_until && reached <= target;
            self.context.progress.update(|p| p.applied = Some(reached));
            let took = began.elapsed();
            if is_ready && (took <= SHORT_ROUND || took >= before) {
                return Ok(());
            }
            before = took;
        }
    }

    /// Follows the main stream up to a position and no further, and gives its own position.
    pub(crate) async fn follow_to(
        &self,
        end: &Position,
        main: &mut watch::Receiver<Position>,
    ) -> Result<Position, Failure> {
        loop {
            drop(tokio::time::timeout(SHORT_ROUND, main.wait_for(|at| at >= end)).await);
            let passed = main.borrow().clone();
            let is_last = passed >= *end;
            let reached = Box::pin(self.run_to(if is_last { end } else { &passed })).await?;
            self.context
                .progress
                .update(|p| p.applied = Some(reached.clone()));
            if is_last {
                return Ok(reached);
            }
        }
    }

    /// Applies every change up to a position that the main stream has passed, and gives its own position.
    pub(crate) async fn run_to(&self, target: &Position) -> Result<Position, Failure> {
        let rules = self
            .states
            .settings
            .conflicts
            .as_ref()
            .filter(|_| self.safe_until < *target);
        if rules.is_some() {
            // Changes that the copied rows may hold already are no conflicts.
            Box::pin(self.apply(&self.safe_until, None)).await?;
        }
        match Box::pin(self.apply(target, rules)).await {
            Err(failure) if self.states.begins_to_skip(&failure) => Box::pin(self.apply(target, rules)).await,
            reached => reached,
        }
    }

    async fn apply(&self, target: &Position, rules: Option<&ConflictRules>) -> Result<Position, Failure> {
        let settings = &self.states.settings;
        let config = SyncConfig {
            lanes: settings.apply.lanes.min(APPLY_WORKERS),
            adaptive: None,
            memory_bytes: MEMORY_BYTES,
            ..settings.apply.clone()
        };
        let claim = || async {
            let claim = self
                .states
                .settings
                .claim(self.context.epoch, self.pairs.clone(), config.lanes)
                .await?;
            let lost = || {
                Failure::new(
                    codes::apply::POSITION_BEHIND_STORE,
                    "the copy has lost its checkpoint",
                )
            };
            let checkpoint = claim.checkpoint().await?.ok_or_else(lost)?;
            let link = match rules {
                Some(_) => Some(Link::new(
                    SiteTables::of_link(self.pairs.to_vec(), rules)?,
                    self.source.logs_cascades().await?,
                    None,
                )),
                None => None,
            };
            Ok::<_, Failure>(ApplyRunInput {
                pairs: self.pairs.clone(),
                claim,
                checkpoint,
                link,
            })
        };
        let run = claim().await?;
        let config = run.engine_config(config.clone());
        let tables = Arc::new(TableMap::new(
            self.pairs.iter().map(|p| p.source.clone()).collect(),
        ));
        let snapshots = self.snapshots.iter();
        let plan = SyncPlan {
            tables: self.pairs.clone(),
            foreign_keys: Vec::new(),
            skip_until: snapshots
                .filter_map(|(name, at)| Some((tables.find(name)?, at.clone())))
                .collect(),
            safe_until: settings.safe_until(Some(self.safe_until.clone())).await?,
            always_safe: match self.states.record().is_prefilling() {
                true => SafeModeTables::All.among(&tables),
                false => settings.always_safe.among(&tables),
            },
            stop_at: Some(target.clone()),
        };
        let log = || settings.change_log(&self.context, self.source.clone(), tables.clone());
        let ddl = Arc::new(TruncateOnly {
            states: self.states.clone(),
            queue: settings.publishes().then(|| run.claim.clone()),
            pairs: self.pairs.clone(),
            snapshots: self.snapshots.clone(),
        });
        let engine = Synchronizer::new(plan.clone(), config.clone()).following(ddl.clone());
        let engine = engine.remembering(settings.failure_memory.clone());

        let failure = match run
            .run(&engine, log(), Some(&self.states), &self.context.cancel)
            .await
        {
            Ok(SyncEnd::Reached(reached)) => return Ok(reached.position),
            Ok(_) => return Err(Failure::new(codes::dst::TRANSIENT, "catching up was interrupted")),
            Err(failure) if is_about_a_row(&failure) && !settings.publishes() => failure,
            Err(failure) => return Err(failure),
        };
        let run = claim().await?;
        let log = run.engine_feed(Box::new(log()));
        let search = FailedChangeSearch {
            plan,
            config: &config,
            ddl,
            claim: run.engine_claim(),
            last_number: run
                .checkpoint
                .watermark
                .applied
                .saturating_add(config.window as u64),
            checkpoint: run.checkpoint,
            log: &*log,
            key_format: None,
            parks: true,
        };
        Err(Box::pin(search.run(&self.context)).await?.unwrap_or(failure))
    }
}
