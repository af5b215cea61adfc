//! Applies the changes of a copy set's tables from the project's change log, never beyond the main stream.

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
    change_log::log_feed::LogEventSource,
    table_sync::{
        TableSync,
        refused_rows::failed_change::{FailedChangeSearch, is_about_a_row},
        schema_change::ddl::announce_truncation,
        settings::SafeModeTables,
        topics::stale::TRUNCATED,
    },
};

/// The main stream pauses for the last round of a catch-up. So the tables join only after a round that was at most this long,
/// or no shorter than the round before.
const SHORT_ROUND: Duration = Duration::from_secs(2);
/// The apply workers and the memory of a catch-up, in addition to those of the main stream.
const APPLY_WORKERS: u32 = 4;
const MEMORY_BYTES: usize = 32 << 20;

/// The copies of a copy set, complete but for the changes since its start.
#[derive(Clone)]
pub(crate) struct CatchUp {
    pub(crate) table_sync: Arc<TableSync>,
    pub(crate) context: Context,
    pub(crate) source: Arc<dyn Source>,
    pub(crate) pairs: Arc<Vec<TablePair>>,
    pub(crate) snapshots: Vec<(TableName, Position)>,
    pub(crate) safe_until: Position,
}

/// Ignores DDL, on which the main stream has decided. The exception is a TRUNCATE that is logged as a change of rows, because the
/// main stream does not see it. It is sent to a queue; with any other destination the copy begins again.
struct TruncateOnly {
    table_sync: Arc<TableSync>,
    queue: Option<Arc<dyn Claim>>,
    pairs: Arc<Vec<TablePair>>,
    snapshots: Vec<(TableName, Position)>,
}

impl TruncateOnly {
    /// Whether the table was copied from a snapshot that includes the statement.
    fn is_in_snapshot(&self, name: &TableName, ddl: &LoggedDdl) -> bool {
        self.snapshots
            .iter()
            .any(|(table, at)| table == name && ddl.position <= *at)
    }
}

#[async_trait]
impl DdlHandler for TruncateOnly {
    fn concerns(&self, ddl: &LoggedDdl) -> bool {
        !ddl.context.truncated.is_empty()
    }

    async fn on_ddl(&self, ddl: &LoggedDdl, _: &Watermark) -> Result<AfterDdl, Failure> {
        let truncated = &ddl.context.truncated;
        let Some(claim) = &self.queue else {
            let mut failure = Failure::new(codes::src::COLUMNS_CHANGED, ddl.statement.clone());
            for name in truncated {
                failure = failure.of_table(name);
            }
            return Err(failure);
        };

        for (number, pair) in (0..).zip(self.pairs.iter()) {
            let name = &pair.source.name;
            if !truncated.contains(name) || self.is_in_snapshot(name, ddl) {
                continue;
            }

            announce_truncation(&**claim, ddl, number, pair).await?;
            if !self.table_sync.settings.removals.truncates {
                self.table_sync
                    .states
                    .stale_topics()
                    .report_stale([(name.clone(), TRUNCATED.to_owned())].into())
                    .await?;
            }
        }
        Ok(AfterDdl::Continue)
    }
}

impl CatchUp {
    /// Follows the main stream until it is close to it, and past the end of safe mode.
    pub(crate) async fn follow(&self, main: &mut watch::Receiver<Position>) -> Result<(), Failure> {
        let mut previous_round = Duration::MAX;
        loop {
            // The wait is limited, because a full change log stalls the main stream until a round has released a part of the log.
            drop(tokio::time::timeout(SHORT_ROUND, main.wait_for(|at| *at >= self.safe_until)).await);

            let target = main.borrow().clone();
            let began = Instant::now();
            let reached = self.run_to(&target).await?;
            let is_ready = target >= self.safe_until && reached <= target;
            self.context.progress.update(|p| p.applied = Some(reached));

            let round = began.elapsed();
            if is_ready && (round <= SHORT_ROUND || round >= previous_round) {
                return Ok(());
            }
            previous_round = round;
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
            let target = if is_last { end } else { &passed };
            let reached = Box::pin(self.run_to(target)).await?;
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
        let rules = if self.safe_until < *target {
            self.table_sync.settings.conflicts.as_ref()
        } else {
            None
        };
        if rules.is_some() {
            // Changes that the copied rows may hold already are no conflicts.
            Box::pin(self.apply(&self.safe_until, None)).await?;
        }

        match Box::pin(self.apply(target, rules)).await {
            Err(failure) if self.table_sync.bad_values.begins_to_skip(&failure) => {
                Box::pin(self.apply(target, rules)).await
            }
            reached => reached,
        }
    }

    /// Runs the apply engine once, up to `target`. If a row is refused, the failure names its table.
    async fn apply(&self, target: &Position, rules: Option<&ConflictRules>) -> Result<Position, Failure> {
        let settings = &self.table_sync.settings;
        let config = SyncConfig {
            lanes: settings.apply.lanes.min(APPLY_WORKERS),
            adaptive: None,
            memory_bytes: MEMORY_BYTES,
            ..settings.apply.clone()
        };
        let lanes = config.lanes;
        let run = self.claim_run(lanes, rules).await?;
        let config = run.engine_config(config);

        let tables = Arc::new(TableMap::new(
            self.pairs.iter().map(|pair| pair.source.clone()).collect(),
        ));
        let plan = self.sync_plan(&tables, target).await?;
        let ddl = Arc::new(TruncateOnly {
            table_sync: self.table_sync.clone(),
            queue: settings.publishes().then(|| run.claim.clone()),
            pairs: self.pairs.clone(),
            snapshots: self.snapshots.clone(),
        });
        let engine = Synchronizer::new(plan.clone(), config.clone())
            .following(ddl.clone())
            .remembering(settings.failure_memory.clone());

        let log = self.change_log(&tables);
        let failure = match run
            .run(&engine, log, Some(&self.table_sync), &self.context.cancel)
            .await
        {
            Ok(SyncEnd::Reached(reached)) => return Ok(reached.position),
            Ok(_) => return Err(Failure::new(codes::dst::TRANSIENT, "catching up was interrupted")),
            Err(failure) if is_about_a_row(&failure) && !settings.publishes() => failure,
            Err(failure) => return Err(failure),
        };

        // A second run applies the changes row by row, to find the one that fails.
        let run = self.claim_run(lanes, rules).await?;
        let log = run.engine_feed(Box::new(self.change_log(&tables)));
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
        let found = Box::pin(search.run(&self.context)).await?;
        Err(found.unwrap_or(failure))
    }

    /// Claims the destination for one run of the apply engine, and reads the copy set's checkpoint.
    async fn claim_run(&self, lanes: u32, rules: Option<&ConflictRules>) -> Result<ApplyRunInput, Failure> {
        let settings = &self.table_sync.settings;
        let claim = settings
            .claim(self.context.epoch, self.pairs.clone(), lanes)
            .await?;
        let Some(checkpoint) = claim.checkpoint().await? else {
            return Err(Failure::new(
                codes::apply::POSITION_BEHIND_STORE,
                "the copy has lost its checkpoint",
            ));
        };

        let link = if rules.is_some() {
            let tables = SiteTables::of_link(self.pairs.to_vec(), rules)?;
            let logs_cascades = self.source.logs_cascades().await?;
            Some(Link::new(tables, logs_cascades, None))
        } else {
            None
        };

        Ok(ApplyRunInput {
            pairs: self.pairs.clone(),
            claim,
            checkpoint,
            link,
        })
    }

    /// Which changes a run up to `target` skips, and which it applies in safe mode.
    async fn sync_plan(&self, tables: &TableMap, target: &Position) -> Result<SyncPlan, Failure> {
        let settings = &self.table_sync.settings;
        let skip_until = self
            .snapshots
            .iter()
            .filter_map(|(name, at)| Some((tables.find(name)?, at.clone())))
            .collect();

        let safe_until = settings.safe_until(Some(self.safe_until.clone())).await?;
        let always_safe = if self.table_sync.states.record().is_prefilling() {
            SafeModeTables::All.among(tables)
        } else {
            settings.always_safe.among(tables)
        };

        Ok(SyncPlan {
            tables: self.pairs.clone(),
            foreign_keys: Vec::new(),
            skip_until,
            safe_until,
            always_safe,
            stop_at: Some(target.clone()),
        })
    }

    fn change_log(&self, tables: &Arc<TableMap>) -> LogEventSource {
        let settings = &self.table_sync.settings;
        settings.change_log(&self.context, self.source.clone(), tables.clone())
    }
}
