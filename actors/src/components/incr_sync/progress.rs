//! Publishes the lag and counters of incremental synchronization, and records its applied position in the metadata.

use std::{sync::Arc, time::Duration};

use oms_apply::{ApplyProgress, ApplyStatistics};
use oms_core::{Failure, LoopFilter, Position, ProgressCounters, Watermark, counted};
use oms_proto::v1::TableCounts;
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use super::{IncrSync, catch_up::CatchUpRule};
use crate::{
    Context, ReportedFact,
    change_log::{log_feed::PositionIndex, resuming_reader::CurrentLogHandle},
    definitions::TableList,
    table_sync::{TableCoordinator, copy::import_progress::left_out_summary},
};

/// How often progress is published and the change log's retention point is advanced.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The parts of a run from which its progress is read.
pub(super) struct ProgressSources<'a> {
    pub(super) engine: watch::Receiver<ApplyProgress>,
    pub(super) counters: Arc<ProgressCounters>,
    pub(super) positions: Arc<PositionIndex>,
    pub(super) current_log: Arc<CurrentLogHandle>,
    pub(super) table_list: Option<&'a TableList>,
    pub(super) coordinator: Option<&'a TableCoordinator>,
}

impl ProgressSources<'_> {
    fn is_in_ddl(&self) -> bool {
        self.table_list.is_some_and(TableList::in_ddl)
    }

    /// Tells the change log from where it is still needed. A later run begins at the destination's durable position, not at
    /// the one that this run has reached in memory, and a copy may need an earlier one.
    async fn advance_retention(&self, durable: Option<&Watermark>) -> Result<(), Failure> {
        let needed_by_copies = self.coordinator.and_then(TableCoordinator::needs_log_after);
        let Some(durable) = durable else {
            return Ok(());
        };
        let needed = match &needed_by_copies {
            Some(earlier) if *earlier < durable.position => earlier,
            _ => &durable.position,
        };

        if let Some((log_id, seq)) = self.positions.passed(needed) {
            self.current_log.needs_from(log_id, seq).await?;
        }
        Ok(())
    }
}

/// The age of the last applied change, if it is known. A source whose clock is ahead has no lag.
fn lag_ms(context: &Context, state: &ApplyProgress) -> Option<u64> {
    let source_time_ms = state.source_time_us? / 1_000;
    let lag_ms = context.clock.now_ms().saturating_sub(source_time_ms);
    Some(u64::try_from(lag_ms).unwrap_or(0))
}

fn is_lagging(lag_ms: Option<u64>) -> bool {
    lag_ms.is_some_and(|lag_ms| lag_ms > crate::BEHIND_MS)
}

impl IncrSync {
    /// Summarizes what loop prevention filtered out, with a leading comma; empty if nothing.
    fn loop_summary(&self) -> String {
        match self.counters.loops.as_ref().map(LoopFilter::transactions) {
            None | Some(0) => String::new(),
            Some(n) => format!(", {} of the other direction left out", counted(n, "transaction")),
        }
    }

    pub(super) fn statistics(&self, context: &Context) -> &Arc<ApplyStatistics> {
        self.counters
            .statistics
            .get_or_init(|| Arc::new(ApplyStatistics::of(context.id.to_string())))
    }

    /// Publishes the counts per table, if they have changed.
    fn publish_counts(&self, context: &Context, published_commits: &mut u64) {
        let statistics = self.statistics(context);
        let commits = statistics.commits();

        // Runs follow each other quickly during a series of DDL statements.
        let mut published_at = self.counters.published_at.lock();
        let is_recent = published_at.is_some_and(|at| at.elapsed() < PROGRESS_INTERVAL / 2);
        if is_recent || *published_commits == commits {
            return;
        }
        *published_commits = commits;
        *published_at = Some(Instant::now());

        let tables = statistics.tables().into_iter().map(|(name, counts)| TableCounts {
            database: name.database,
            table: name.table,
            inserts: counts.inserts,
            updates: counts.updates,
            deletes: counts.deletes,
            ..TableCounts::default()
        });
        let tables = Arc::new(tables.collect());
        context.progress.update(|progress| {
            progress.tables = tables;
            progress.commits = commits;
        });
    }

    /// Publishes progress until dropped.
    pub(super) async fn publish_progress(
        &self,
        context: &Context,
        sources: ProgressSources<'_>,
        caught_up: &mut bool,
    ) -> Result<(), Failure> {
        let mut tick = tokio::time::interval(PROGRESS_INTERVAL);
        let mut published_commits = 0;
        let mut catch_up = CatchUpRule::new(self.settings.caught_up, self.settings.polled_since_ms);

        // The first lag is published at once: a switchover waits for that of its reverse project while writes are stopped.
        let mut first_lag = sources.engine.clone();
        let mut awaits_lag = !*caught_up;

        loop {
            let lag_is_known = async { first_lag.wait_for(|p| p.source_time_us.is_some()).await.is_ok() };
            tokio::select! {
                _ = tick.tick() => {}
                _ = lag_is_known, if awaits_lag => awaits_lag = false,
            }

            self.publish_counts(context, &mut published_commits);

            let state = sources.engine.borrow().clone();
            let Some(watermark) = &state.watermark else {
                continue;
            };
            let has_work = self.publish_sample(context, &sources, &state, watermark).await?;

            let is_busy = has_work || sources.is_in_ddl();
            if !*caught_up
                && let Some(applied_us) = state.source_time_us
                && catch_up.is_met(context.clock.now_ms(), applied_us / 1_000, is_busy)
            {
                context.reporter.facts(ReportedFact::CaughtUp).await?;
                context.log.info(format!("caught up at {}", watermark.position));
                *caught_up = true;
            }
        }
    }

    /// Advances the log's retention point to a state of the engine, and publishes that state. Returns whether the engine has
    /// rows to apply.
    async fn publish_sample(
        &self,
        context: &Context,
        sources: &ProgressSources<'_>,
        state: &ApplyProgress,
        watermark: &Watermark,
    ) -> Result<bool, Failure> {
        let done = sources.counters.read();
        let committed = state.committed();
        let lag_ms = lag_ms(context, state);

        sources.advance_retention(state.durable.as_ref()).await?;

        let has_work = (state.transactions_in_flight > 0 || state.streaming) && !sources.is_in_ddl();
        // A transaction that is larger than memory advances while it is read.
        let streamed = if state.streaming {
            sources.positions.reads()
        } else {
            0
        };
        let busy_lanes = state.busy_lanes.max(state.streaming.into());
        let copy = sources
            .coordinator
            .map(TableCoordinator::worker_progress)
            .unwrap_or_default();

        context.progress.update(|progress| {
            progress.retrying = copy.retrying;
            progress.retried_at_ms = copy.retried_at_ms;
            progress.held_back = copy.held_back;

            progress.work = has_work.then_some(watermark.applied.wrapping_add(streamed));
            progress.rows = done.rows;
            progress.bytes = done.bytes;
            progress.objects = done.transactions;
            progress.writing_ms += busy_lanes as u64 * PROGRESS_INTERVAL.as_millis() as u64;

            if is_lagging(lag_ms) != is_lagging(progress.lag_ms) {
                progress.lag_crossed_at_ms = context.clock.now_ms();
            }
            progress.lag_ms = lag_ms;
            if let Some(source_time_us) = state.source_time_us {
                progress.source_time_ms = source_time_us / 1_000;
            }

            progress.position = watermark.position.to_string();
            progress.detail = self.describe_run(sources, state);
            progress.applied = Some(watermark.position.clone());
            progress.committed = committed;
        });
        Ok(has_work)
    }

    /// The line that tells the user what the run is doing.
    fn describe_run(&self, sources: &ProgressSources<'_>, state: &ApplyProgress) -> String {
        let activity = match state.transactions_in_flight {
            0 => String::new(),
            number => format!("{} in flight, ", counted(number, "transaction")),
        };
        let lanes = state.lanes;
        let place = sources.current_log.place();
        let left_out = left_out_summary(self.counters.left_out.as_deref());
        let loops = self.loop_summary();
        let copies = sources
            .coordinator
            .map(TableCoordinator::describe)
            .unwrap_or_default();

        format!("{activity}lanes: {lanes}, {place}{left_out}{loops}{copies}")
    }
}

/// Records the destination's durable position in the metadata, periodically, until dropped. `noted_at` carries the period
/// over from the last run.
///
/// Each note is at or before the checkpoint of any later claim, so a Store that begins there misses
/// nothing. Without one it begins at the project's start, which is right, too. No note is made while a copy needs the log.
pub(super) async fn note_applied(
    context: &Context,
    first: Position,
    progress: watch::Receiver<ApplyProgress>,
    pause: Duration,
    noted_at: &Mutex<Option<Instant>>,
) -> Result<(), Failure> {
    let mut noted = None;
    let mut durable = first;

    let due = noted_at.lock().map(|at| at + pause);
    if let Some(due) = due
        && due > Instant::now()
    {
        tokio::time::sleep_until(due).await;
        durable = durable_position(&progress).unwrap_or(durable);
    }

    loop {
        if noted.as_ref() != Some(&durable) && !context.progress.read().0.holds_log {
            *noted_at.lock() = Some(Instant::now());
            let applied = ReportedFact::Applied(durable.clone());
            match context.reporter.facts(applied).await {
                Ok(()) => noted = Some(durable.clone()),
                // The next note replaces this one.
                Err(failure) if failure.is_transient() => {
                    tracing::debug!(component = %context.id, "not noted yet: {failure}");
                }
                Err(failure) => return Err(failure),
            }
        }

        tokio::time::sleep(pause).await;
        durable = durable_position(&progress).unwrap_or(durable);
    }
}

fn durable_position(progress: &watch::Receiver<ApplyProgress>) -> Option<Position> {
    let durable = progress.borrow().durable.clone()?;
    Some(durable.position)
}
