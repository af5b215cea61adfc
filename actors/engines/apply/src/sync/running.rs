//! The dispatcher of a run: manages its lanes, key locks and watermark.

use std::{collections::VecDeque, future::Future, sync::Arc, time::Duration};

use oms_core::{
    AppliedSet, Applier, Claim, Failure, LaneId, Position, ProgressCounters, RowOp, TablePair, UnknownErrors,
    Watermark,
};
use tokio::{
    sync::{mpsc, watch},
    task::{JoinError, JoinSet},
    time::{Instant, Interval, MissedTickBehavior, interval, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    ApplyProgress, CommitOrder, FailureMemory, MemoryGauge, SyncConfig, SyncPlan, WatermarkTracker,
    feed::EventSource,
    lane::{CommitReport, Lane, LaneReport, LaneWork, QueuedTransaction, TimedWatermark},
    opening::open_appliers,
    pacing::{batch_size::BatchSize, pace::LaneScaler, permits::WritePermits},
    reason::FirstFailure,
    reselect::Reselector,
    statistics::{ApplyStatistics, UncommittedCounts},
};
use crate::{ApplyError, DependencyGraph, KeyExtractor, LanePlacement, TransactionKeys};

/// At a fast destination, a lane with fewer rows than this gets more work although other lanes are idle.
const FEW_ROWS: usize = 32;

/// Why a run leaves its loop early.
#[derive(Debug)]
pub(super) enum RunInterruption {
    Cancelled,
    Failed(Failure),
}

impl From<Failure> for RunInterruption {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<ApplyError> for RunInterruption {
    fn from(error: ApplyError) -> Self {
        Self::Failed(error.into())
    }
}

/// The dispatcher's side of a lane.
struct LaneHandle {
    work: mpsc::Sender<LaneWork>,
    /// The apply worker's uncommitted transactions, in commit order.
    in_flight: VecDeque<InFlight>,
    /// The rows of those transactions.
    rows: usize,
}

/// A transaction that was dispatched and is not committed yet.
struct InFlight {
    number: u64,
    keys: TransactionKeys,
    rows: usize,
}

/// Holds the state of a run and dispatches transactions to its lanes. Only the engine's own future accesses it.
pub(super) struct RunDispatcher<'a> {
    pub(super) tracker: WatermarkTracker,
    pub(super) gauge: Arc<MemoryGauge>,
    config: &'a SyncConfig,
    counters: &'a ProgressCounters,
    statistics: &'a Arc<ApplyStatistics>,
    tables: &'a Arc<Vec<TablePair>>,
    progress: &'a watch::Sender<ApplyProgress>,
    cancel: &'a CancellationToken,
    claim: &'a dyn Claim,
    source: &'a dyn EventSource,
    reselector: Option<Arc<Reselector>>,
    keys: KeyExtractor,
    graph: DependencyGraph,
    lanes: Vec<LaneHandle>,
    /// Decides how many lanes get work; the others finish what they have.
    pace: LaneScaler<'a>,
    permits: Arc<WritePermits>,
    /// When the throughput is sampled; `None` if the lane count is fixed.
    sample_tick: Option<Interval>,
    /// The lane that got the latest transaction.
    latest_lane: u32,
    /// The number of the latest transaction that was dispatched; 0 before the first.
    latest_number: u64,
    /// In strict commit order: the last transaction that any lane has committed.
    turn: Option<Arc<watch::Sender<u64>>>,
    /// The applied transactions above the watermark of the claim's checkpoint. Every lane's row begins with them.
    above: AppliedSet,
    report: mpsc::Sender<LaneReport>,
    tasks: JoinSet<()>,
    reports: mpsc::Receiver<LaneReport>,
    halt: CancellationToken,
    reason: Arc<FirstFailure>,
    mark: watch::Sender<TimedWatermark>,
    /// When the destination last received a heartbeat.
    last_heartbeat: Instant,
    /// The highest watermark that some lane has written.
    durable: Watermark,
    last_committed: Option<u64>,
    /// Set while lane 0 has a [`LaneWork::Mark`] to commit.
    marking: bool,
    tick: Interval,
    /// Set while a streamed transaction waits for its roll-back.
    aborting: bool,
    pub(super) streaming: bool,
}

/// The plan, configuration and shared handles that a run borrows.
pub(super) struct RunContext<'a> {
    pub(super) plan: &'a SyncPlan,
    pub(super) source: &'a dyn EventSource,
    pub(super) config: &'a SyncConfig,
    pub(super) counters: &'a ProgressCounters,
    pub(super) statistics: &'a Arc<ApplyStatistics>,
    pub(super) progress: &'a watch::Sender<ApplyProgress>,
    pub(super) cancel: &'a CancellationToken,
    pub(super) failure_memory: &'a FailureMemory,
    pub(super) reselector: Option<Arc<Reselector>>,
}

impl<'a> RunDispatcher<'a> {
    /// Starts the lanes.
    pub(super) async fn start(
        claim: &'a dyn Claim,
        context: RunContext<'a>,
        watermark: Watermark,
        above: &AppliedSet,
    ) -> Result<Self, Failure> {
        let RunContext {
            plan,
            source,
            config,
            counters,
            statistics,
            progress,
            cancel,
            failure_memory,
            reselector,
        } = context;

        let max_lanes = config.lanes.max(1) as usize;
        let mark = watch::Sender::new(TimedWatermark {
            watermark: watermark.clone(),
            time_us: None,
        });
        let (report, reports) = mpsc::channel(max_lanes * 4);
        let turn = if config.commit_order == CommitOrder::Strict {
            Some(Arc::new(watch::Sender::new(0)))
        } else {
            None
        };
        let sample_tick = if config.adaptive.is_some() {
            Some(every(config.adapt_interval))
        } else {
            None
        };
        let keys = config.key_extractor(plan);

        let mut running = Self {
            tracker: WatermarkTracker::new(watermark.clone()),
            gauge: Arc::default(),
            config,
            counters,
            statistics,
            tables: &plan.tables,
            progress,
            cancel,
            keys,
            graph: DependencyGraph::new(),
            claim,
            source,
            reselector,
            lanes: Vec::new(),
            pace: LaneScaler::new(config, failure_memory, watermark.applied),
            permits: Arc::new(WritePermits::new(max_lanes)),
            sample_tick,
            latest_lane: 0,
            latest_number: 0,
            turn,
            above: above.clone(),
            report,
            tasks: JoinSet::new(),
            reports,
            halt: CancellationToken::new(),
            reason: Arc::default(),
            mark,
            durable: watermark,
            last_committed: None,
            last_heartbeat: Instant::now(),
            marking: false,
            tick: every(config.mark_interval),
            aborting: false,
            streaming: false,
        };

        while running.lanes.len() < running.pace.lanes() {
            let opened = open_appliers(running.claim, running.next_lane(), running.pace.lanes()).await;
            let appliers = opened.map_err(|failure| running.pace.failed(failure))?;
            for applier in appliers {
                running.add_lane(applier);
            }
        }

        running.report_progress();
        Ok(running)
    }

    /// Opens the active lanes that do not exist yet. A lane stays open when the lane count falls later: it finishes
    /// its queue and gets no more work. So its checkpoint row keeps listing its applied transactions, and the lane
    /// continues that list when it is activated again.
    ///
    /// Connecting to an unreachable destination takes long, and existing lanes notice sooner. So their failures and a
    /// cancellation are handled meanwhile.
    async fn open_lanes(&mut self) -> Result<(), RunInterruption> {
        while self.lanes.len() < self.pace.lanes() {
            let mut opening = Box::pin(open_appliers(self.claim, self.next_lane(), self.pace.lanes()));
            let appliers = loop {
                if let Some(opened) = self.step_or(&mut opening).await? {
                    break opened.map_err(|failure| self.pace.failed(failure))?;
                }
            };
            for applier in appliers {
                self.add_lane(applier);
            }
        }
        Ok(())
    }

    fn next_lane(&self) -> LaneId {
        LaneId(u32::try_from(self.lanes.len()).unwrap_or(u32::MAX))
    }

    fn add_lane(&mut self, applier: Box<dyn Applier>) {
        let applier = match &self.reselector {
            Some(reselector) => reselector.clone().wrap(applier),
            None => applier,
        };

        // Never full: no more than `window` transactions are in flight, and one mark.
        let (work, queue) = mpsc::channel(self.config.window + 2);
        let lane = Lane {
            number: self.next_lane().0,
            applier,
            work: queue,
            reports: self.report.clone(),
            mark: self.mark.subscribe(),
            above: self.above.clone(),
            newest: None,
            halt: self.halt.clone(),
            reason: self.reason.clone(),
            gauge: self.gauge.clone(),
            config: self.config.clone(),
            size: BatchSize::new(self.config, self.pace.unbatched_until()),
            permits: self.permits.clone(),
            tally: UncommittedCounts::new(self.statistics.clone(), self.tables.clone()),
            turn: self.turn.clone(),
        };

        self.tasks.spawn(UnknownErrors::inherit(lane.run()));
        self.lanes.push(LaneHandle {
            work,
            in_flight: VecDeque::new(),
            rows: 0,
        });
    }

    /// Ends the lanes. Open transactions are rolled back; commits under way get [`SyncConfig::stop_grace`] to end.
    pub(super) async fn shut_down(mut self) {
        self.halt.cancel();
        self.lanes.clear();

        // The lanes may be about to report, and the queue of reports is bounded.
        self.reports.close();
        while self.reports.try_recv().is_ok() {}

        let tasks = &mut self.tasks;
        let joined = timeout(self.config.stop_grace, async {
            while tasks.join_next().await.is_some() {}
        });
        if joined.await.is_err() {
            tracing::warn!("a commit at the destination did not end in time; its connection is closed");
            self.tasks.shutdown().await;
        }
        self.report_progress();
    }

    /// Handles one report or timer, or returns the output of `other` if that is ready first. `other` is only
    /// borrowed, so the caller can resume it.
    pub(super) async fn step_or<T>(
        &mut self,
        other: &mut (impl Future<Output = T> + Unpin),
    ) -> Result<Option<T>, RunInterruption> {
        tokio::select! {
            biased;
            () = self.cancel.cancelled() => Err(RunInterruption::Cancelled),
            report = self.reports.recv() => {
                self.on_report(report)?;
                Ok(None)
            }
            ended = self.tasks.join_next() => Err(self.on_lane_ended(ended)),
            _ = self.tick.tick() => {
                self.on_tick()?;
                Ok(None)
            }
            () = next_sample_tick(&mut self.sample_tick) => {
                self.on_sample_tick();
                Ok(None)
            }
            value = other => Ok(Some(value)),
        }
    }

    /// Waits for one report or timer, and handles it.
    pub(super) async fn step(&mut self) -> Result<(), RunInterruption> {
        self.step_or(&mut std::future::pending::<()>()).await?;
        Ok(())
    }

    fn on_report(&mut self, report: Option<LaneReport>) -> Result<(), RunInterruption> {
        match report {
            Some(LaneReport::Committed(commit)) => self.on_commit(commit),
            Some(LaneReport::Aborted) => {
                self.aborting = false;
                Ok(())
            }
            Some(LaneReport::Failed) | None => Err(self.on_lane_ended(None)),
        }
    }

    /// Counts a lane's commit, releases the locks of its transactions, and advances the watermark.
    fn on_commit(&mut self, commit: CommitReport) -> Result<(), RunInterruption> {
        if let Some(cost) = commit.cost {
            self.pace.committed(commit.rows, cost);
        }
        self.counters.add_rows(commit.rows, commit.bytes);
        self.counters.add_transactions(commit.numbers.len() as u64);

        let is_mark = commit.numbers.is_empty();
        if is_mark {
            self.marking = false;
        }
        // A mark may advance the position without a new transaction.
        let applied = commit.watermark.applied;
        if applied > self.durable.applied || (is_mark && applied == self.durable.applied) {
            self.durable = commit.watermark;
        }
        if let Some(&last) = commit.numbers.last() {
            self.last_committed = Some(last);
        }

        let mut watermark_moved = false;
        for number in commit.numbers {
            self.release_locks(number, commit.lane)?;
            watermark_moved |= self.tracker.complete(number);
        }
        self.count_occupied();

        if watermark_moved {
            self.pace.applied(self.tracker.watermark().applied);
            self.publish();
        }
        self.report_progress();
        Ok(())
    }

    /// Halts the other lanes, and returns why the lane ended.
    fn on_lane_ended(&mut self, ended: Option<Result<(), JoinError>>) -> RunInterruption {
        self.halt.cancel();

        if let Some(failure) = self.reason.take() {
            let applied = self.tracker.watermark().applied;
            return RunInterruption::Failed(self.pace.lane_failed(failure, applied, self.latest_number));
        }
        match ended {
            Some(Err(error)) => ApplyError::Protocol(format!("a lane broke off: {error}")).into(),
            _ => lost_lane(),
        }
    }

    /// Asks lane 0 to write the watermark when a checkpoint or a heartbeat is due.
    fn on_tick(&mut self) -> Result<(), RunInterruption> {
        let is_idle = self.lanes.first().is_some_and(|lane| lane.in_flight.is_empty());
        let checkpoint_due = is_idle
            && self
                .source
                .needs_checkpoint(&self.durable, self.tracker.watermark());
        // Heartbeats are also sent under load: one table may be idle while others change.
        let heartbeat_due = self
            .config
            .heartbeat
            .is_some_and(|period| self.last_heartbeat.elapsed() >= period);

        if (checkpoint_due || heartbeat_due) && !self.streaming && !self.marking {
            self.send(0, LaneWork::Mark { timed: heartbeat_due })?;
            self.marking = true;
            if heartbeat_due {
                self.last_heartbeat = Instant::now();
            }
        }

        self.report_progress();
        Ok(())
    }

    /// Whether the lanes have all the work that they can take, so that their number limits the throughput.
    fn is_saturated(&self) -> bool {
        let rows: usize = self.lanes.iter().map(|lane| lane.rows).sum();
        rows >= self.pace.lanes() * self.config.batch_rows / 2
            || self.in_flight() >= self.config.window / 2
            || self.is_over_budget()
    }

    fn on_sample_tick(&mut self) {
        let saturated = self.is_saturated();
        self.pace.sample_throughput(saturated);
        self.permits.leave_open(self.pace.lanes());
    }

    fn count_occupied(&mut self) {
        let busy_lanes = self.busy_lanes();
        self.pace.occupied(busy_lanes);
    }

    /// The number of lanes that have uncommitted rows.
    fn busy_lanes(&self) -> usize {
        self.lanes.iter().filter(|lane| lane.rows > 0).count()
    }

    /// Tells the lanes the watermark.
    fn publish(&self) {
        self.mark.send_replace(TimedWatermark {
            watermark: self.tracker.watermark().clone(),
            time_us: self.tracker.time_us(),
        });
    }

    fn report_progress(&self) {
        self.progress.send_replace(ApplyProgress {
            watermark: Some(self.tracker.watermark().clone()),
            durable: Some(self.durable.clone()),
            last_committed: self.last_committed,
            source_time_us: self.tracker.time_us(),
            transactions_in_flight: self.tracker.span(),
            lanes: self.pace.lanes(),
            busy_lanes: self.busy_lanes(),
            bytes_in_memory: self.gauge.now(),
            peak_bytes: self.gauge.peak(),
            streaming: self.streaming,
        });
    }

    /// Queues work for a lane, without waiting.
    pub(super) fn send(&mut self, lane: u32, work: LaneWork) -> Result<(), RunInterruption> {
        let Some(handle) = self.lanes.get_mut(lane as usize) else {
            return Err(ApplyError::Protocol(format!("there is no lane {lane}")).into());
        };

        match handle.work.try_send(work) {
            Ok(()) => Ok(()),
            // The lane has ended, and has recorded why.
            Err(mpsc::error::TrySendError::Closed(_)) => Err(self.on_lane_ended(None)),
            Err(mpsc::error::TrySendError::Full(_)) => {
                Err(ApplyError::Protocol(format!("the queue of lane {lane} overflowed")).into())
            }
        }
    }

    /// Notes a transaction that is not written: nothing of it is wanted, or it is at the
    /// destination already.
    pub(super) fn pass(&mut self, number: u64) {
        let is_first = self.tracker.time_us().is_none();
        if self.tracker.complete(number) {
            self.publish();
            // The lag is known from now on; a switchover waits for that with writes stopped.
            if is_first {
                self.report_progress();
            }
        }
    }

    /// Advances the position without a transaction.
    pub(super) fn heartbeat(&mut self, position: Position, time_us: i64) {
        self.tracker.heartbeat(position, time_us);
        if self.tracker.span() == 0 {
            self.publish();
            self.report_progress();
        }
    }

    /// Waits until another transaction may be begun.
    pub(super) async fn make_room(&mut self) -> Result<(), RunInterruption> {
        while self.tracker.span() >= self.config.window.max(1) {
            self.step().await?;
        }
        Ok(())
    }

    /// Gives a transaction to a lane; waits while it conflicts with several.
    pub(super) async fn dispatch(
        &mut self,
        mut transaction: QueuedTransaction,
    ) -> Result<(), RunInterruption> {
        let keys = self.locks_of(&transaction)?;

        // Opening lanes stalls dispatch for a dozen round trips, and only an independent transaction can use a new lane.
        if self.lanes.len() < self.pace.lanes() && self.graph.place(&keys) == LanePlacement::Anywhere {
            self.open_lanes().await?;
        }

        let mut has_waited = false;
        let lane = loop {
            match self.graph.place(&keys) {
                LanePlacement::Anywhere => break self.free_lane(),
                LanePlacement::OnLane(lane) if (lane as usize) < self.pace.lanes() => break lane,
                // A deactivated lane gets no more work: wait until it has committed the conflicting transactions.
                LanePlacement::OnLane(_) => {}
                LanePlacement::Wait => has_waited = true,
            }
            self.step().await?;
        };
        if has_waited {
            self.pace.waited();
        }

        transaction.previous = self.latest_number;
        self.latest_lane = lane;
        self.latest_number = transaction.number;

        self.graph.enter(&keys, lane);
        let rows = transaction.ops.len();
        self.track_in_flight(transaction.number, lane, keys, rows);
        self.send(lane, LaneWork::Apply(transaction))
    }

    /// The keys that a transaction locks.
    ///
    /// A single lane keeps the order by itself and needs no locks. The keys of partial images are still extracted,
    /// to refuse an image that lacks its key.
    fn locks_of(&self, transaction: &QueuedTransaction) -> Result<TransactionKeys, Failure> {
        if self.config.resolves_conflicts {
            return Ok(TransactionKeys::default());
        }
        if self.config.lanes <= 1 && transaction.ops.iter().all(has_full_images) {
            return Ok(TransactionKeys::default());
        }

        self.keys.extract(&transaction.ops).map_err(|error| {
            Failure::from(error).context(format_args!("transaction ending at {}", transaction.end))
        })
    }

    /// The lane for a transaction that conflicts with none: the latest lane if it should continue, or else the active
    /// lane with the least work.
    fn free_lane(&self) -> u32 {
        let active = &self.lanes[..self.pace.lanes().min(self.lanes.len())];
        let least_loaded = (0u32..)
            .zip(active)
            .min_by_key(|(_, lane)| (lane.rows, lane.in_flight.len()));
        let Some((least_number, least)) = least_loaded else {
            return 0;
        };

        match active.get(self.latest_lane as usize) {
            Some(latest) if self.stays_on_latest(latest, least) => self.latest_lane,
            _ => least_number,
        }
    }

    /// Whether the next transaction goes to the latest lane rather than to the one with the least work.
    ///
    /// Consecutive transactions on one lane share statements, and their numbers form one range in the checkpoint. An
    /// idle lane is preferred to that, except under a light load: concurrent commits wait for each other at the
    /// destination's disk, and each costs more than the few rows in it.
    fn stays_on_latest(&self, latest: &LaneHandle, least: &LaneHandle) -> bool {
        let is_far_ahead = latest.rows >= least.rows + self.config.batch_rows / 4;
        if is_far_ahead {
            return false;
        }

        if least.in_flight.is_empty() {
            latest.rows < FEW_ROWS && self.pace.has_short_batches()
        } else {
            true
        }
    }

    fn track_in_flight(&mut self, number: u64, lane: u32, keys: TransactionKeys, rows: usize) {
        if let Some(handle) = self.lanes.get_mut(lane as usize) {
            handle.in_flight.push_back(InFlight { number, keys, rows });
            handle.rows += rows;
        }
        self.count_occupied();
    }

    /// Releases the locks of a transaction that a lane has committed.
    fn release_locks(&mut self, number: u64, lane: u32) -> Result<(), ApplyError> {
        let Some(handle) = self.lanes.get_mut(lane as usize) else {
            return Err(out_of_turn(number, lane));
        };
        let done = match handle.in_flight.pop_front() {
            Some(oldest) if oldest.number == number => oldest,
            _ => return Err(out_of_turn(number, lane)),
        };

        handle.rows -= done.rows;
        self.graph.leave(&done.keys, lane);
        Ok(())
    }

    /// How many transactions the lanes were given and have not committed.
    fn in_flight(&self) -> usize {
        self.lanes.iter().map(|lane| lane.in_flight.len()).sum()
    }

    /// Notes a transaction that was streamed to lane 0 and now commits.
    pub(super) fn note_streamed(&mut self, number: u64) {
        self.track_in_flight(number, 0, TransactionKeys::default(), 0);
    }

    /// Waits until nothing is in flight.
    pub(super) async fn drain(&mut self) -> Result<(), RunInterruption> {
        while self.in_flight() > 0 || self.marking {
            self.step().await?;
        }
        Ok(())
    }

    /// Waits until a streamed transaction is rolled back.
    pub(super) async fn wait_aborted(&mut self) -> Result<(), RunInterruption> {
        self.aborting = true;
        while self.aborting {
            self.step().await?;
        }
        Ok(())
    }

    /// Drains and makes the watermark durable.
    pub(super) async fn settle(&mut self) -> Result<(), RunInterruption> {
        self.drain().await?;

        while self.durable != *self.tracker.watermark() {
            if !self.marking {
                self.send(0, LaneWork::Mark { timed: false })?;
                self.marking = true;
            }
            self.step().await?;
        }
        Ok(())
    }

    /// Waits until reading may continue.
    pub(super) async fn wait_for_memory(&mut self) -> Result<(), RunInterruption> {
        while self.is_over_budget() {
            let gauge = self.gauge.clone();
            self.step_or(&mut std::pin::pin!(gauge.released())).await?;
        }
        Ok(())
    }

    /// Whether reading must pause.
    fn is_over_budget(&self) -> bool {
        self.gauge.now() > self.config.memory_bytes && self.in_flight() > 0
    }
}

/// Whether the change has an image, and none of its images is partial.
fn has_full_images(op: &RowOp) -> bool {
    match (&op.before, &op.after) {
        (Some(before), Some(after)) => !before.is_partial() && !after.is_partial(),
        (Some(row), None) | (None, Some(row)) => !row.is_partial(),
        (None, None) => false,
    }
}

fn every(period: Duration) -> Interval {
    let mut tick = interval(period);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    tick
}

/// Waits for the end of the sampling interval; forever if the lane count is fixed.
async fn next_sample_tick(sample_tick: &mut Option<Interval>) {
    match sample_tick {
        Some(sample_tick) => {
            sample_tick.tick().await;
        }
        None => std::future::pending().await,
    }
}

fn lost_lane() -> RunInterruption {
    ApplyError::Protocol("a lane ended without a reason".into()).into()
}

fn out_of_turn(number: u64, lane: u32) -> ApplyError {
    ApplyError::Protocol(format!("lane {lane} committed transaction {number} out of turn"))
}
