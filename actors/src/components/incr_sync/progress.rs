//! Publishes the lag and counters of incremental synchronization, and records its applied position in the metadata.

use std::{sync::Arc, time::Duration};

use oms_apply::{ApplyProgress, ApplyStatistics};
use oms_core::{Failure, LoopFilter, Position, ProgressCounters, counted};
use oms_proto::v1::TableCounts;
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use super::{IncrSync, catch_up::CatchUpRule};
use crate::{
    Context, ReportedFact,
    change_log::{followed_log::CurrentLogHandle, log_feed::PositionIndex},
    definitions::TableList,
    table_sync::{TableCoordinator, copy::import_progress::left_out_summary},
};

/// How often progress is published and the change log's retention point is advanced.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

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
    fn publish_counts(&self, context: &Context, published: &mut u64) {
        let statistics = self.statistics(context);
        let commits = statistics.commits();
        let mut published_at = self.counters.published_at.lock();
        // Runs follow each other quickly during a series of DDL statements.
        let is_recent = published_at.is_some_and(|at| at.elapsed() < PROGRESS_INTERVAL / 2);
        if is_recent || std::mem::replace(published, commits) == commits {
            return;
        }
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
        context
            .progress
            .update(|p| (p.tables, p.commits) = (tables, commits));
    }

    /// Publishes progress until dropped.
    pub(super) async fn publish_progress(
        &self,
        context: &Context,
        progress: watch::Receiver<ApplyProgress>,
        counters: Arc<ProgressCounters>,
        marks: Arc<PositionIndex>,
        link: Arc<CurrentLogHandle>,
        list: Option<&TableList>,
        tables: Option<&TableCoordinator>,
        caught_up: &mut bool,
    ) -> Result<(), Failure> {
        let (mut tick, mut published) = (tokio::time::interval(PROGRESS_INTERVAL), 0);
        // A switchover waits for the first lag of its reverse project while writes are stopped.
        let (mut first_lag, mut awaits_lag) = (progress.clone(), !*caught_up);
        let mut catch_up = CatchUpRule::new(self.settings.caught_up, self.settings.polled_since_ms);

        loop {
            let lag_is_known = async { first_lag.wait_for(|p| p.source_time_us.is_some()).await.is_ok() };
            tokio::select! {
                _ = tick.tick() => {}
                _ = lag_is_known, if awaits_lag => awaits_lag = false,
            }
            self.publish_counts(context, &mut published);
            let now = progress.borrow().clone();
            let done = counters.read();
            let committed = now.committed();
            let Some(watermark) = now.watermark else { continue };
            let lag_ms = now
                .source_time_us
                .map(|t| u64::try_from(context.clock.now_ms().saturating_sub(t / 1_000)).unwrap_or_default());
            // A later run begins where the destination says, not where this one has come in memory.
            let of_copies = tables.and_then(TableCoordinator::needs_log_after);
            let needed = now.durable.map(|durable| match &of_copies {
                Some(earlier) if *earlier < durable.position => earlier.clone(),
                _ => durable.position,
            });
            if let Some((log_id, seq)) = needed.and_then(|needed| marks.passed(&needed)) {
                link.needs_from(log_id, seq).await?;
            }
            let has_work =
                (now.transactions_in_flight > 0 || now.streaming) && !list.is_some_and(TableList::in_ddl);
            // A transaction that is larger than memory advances while it is read.
            let streamed = if now.streaming { marks.batches() } else { 0 };
            let copy = tables.map(TableCoordinator::worker_progress).unwrap_or_default();
            context.progress.update(|p| {
                (p.retrying, p.retried_at_ms, p.held_back) =
                    (copy.retrying, copy.retried_at_ms, copy.held_back);
                p.work = has_work.then_some(watermark.applied.wrapping_add(streamed));
                p.rows = done.rows;
                p.bytes = done.bytes;
                p.objects = done.transactions;
                let is_behind = |lag_ms: Option<u64>| lag_ms.is_some_and(|lag| lag > crate::BEHIND_MS);
                if is_behind(lag_ms) != is_behind(p.lag_ms) {
                    p.lag_crossed_at_ms = context.clock.now_ms();
                }
                p.lag_ms = lag_ms;
                p.source_time_ms = now.source_time_us.map_or(p.source_time_ms, |t| t / 1_000);
                p.writing_ms +=
                    now.busy_lanes.max(now.streaming.into()) as u64 * PROGRESS_INTERVAL.as_millis() as u64;
                p.position = watermark.position.to_string();
                let activity = match now.transactions_in_flight {
                    0 => String::new(),
                    number => format!("{} in flight, ", counted(number, "transaction")),
                };
                p.detail = format!(
                    "{activity}lanes: {}, {}{}{}{}",
                    now.lanes,
                    link.place(),
                    left_out_summary(self.counters.left_out.as_deref()),
                    self.loop_summary(),
                    tables.map(TableCoordinator::describe).unwrap_or_default()
                );
                p.applied = Some(watermark.position.clone());
                p.committed = committed;
            });

            let is_busy = has_work || list.is_some_and(TableList::in_ddl);
            if !*caught_up
                && let Some(applied_us) = now.source_time_us
                && catch_up.is_met(context.clock.now_ms(), applied_us / 1_000, is_busy)
            {
                context.reporter.facts(ReportedFact::CaughtUp).await?;
                context.log.info(format!("caught up at {}", watermark.position));
                *caught_up = true;
            }
        }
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
    if let Some(due) = due.filter(|due| *due > Instant::now()) {
        tokio::time::sleep_until(due).await;
        durable = progress
            .borrow()
            .durable
            .clone()
            .map_or(durable, |now| now.position);
    }

    loop {
        if noted.as_ref() != Some(&durable) && !context.progress.read().0.holds_log {
            *noted_at.lock() = Some(Instant::now());
            match context
                .reporter
                .facts(ReportedFact::Applied(durable.clone()))
                .await
            {
                Ok(()) => noted = Some(durable.clone()),
                // The next note says more.
                Err(failure) if failure.is_transient() => {
                    tracing::debug!(component = %context.id, "not noted yet: {failure}");
                }
                Err(failure) => return Err(failure),
            }
        }
        tokio::time::sleep(pause).await;
        if let Some(now) = progress.borrow().durable.clone() {
            durable = now.position;
        }
    }
}
