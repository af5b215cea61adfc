//! The moving parts of a run: lanes, locks, the watermark.

use std::{future::Future, sync::Arc, time::Duration};

use futures::future::{BoxFuture, OptionFuture};
use oms_core::{AppliedSet, Applier, Claim, Counters, Failure, LaneId, RowOp, Watermark};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, Interval, MissedTickBehavior, interval, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    ApplyProgress, CommitOrder, MemoryGauge, Setback, SyncConfig, SyncPlan, Tracker,
    lane::{Lane, LaneReport, LaneWork, Mark, Transaction},
    pace::{Pace, Timed},
    reason::Reason,
    scheduler::Scheduler,
};
use crate::{ApplyError, KeyExtractor, TransactionKeys};

/// Why a run leaves its loop early.
#[derive(Debug)]
pub(super) enum Halt {
    Cancelled,
    Failed(Failure),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<ApplyError> for Halt {
    fn from(error: ApplyError) -> Self {
        Self::Failed(error.into())
    }
}

/// The state of a run. Only the engine's own future touches it.
pub(super) struct Running<'a> {
    pub(super) tracker: Tracker,
    pub(super) gauge: Arc<MemoryGauge>,
    config: &'a SyncConfig,
    counters: &'a Counters,
    progress: &'a watch::Sender<ApplyProgress>,
    cancel: &'a CancellationToken,
    claim: &'a dyn Claim,
    keys: KeyExtractor,
    pub(super) scheduler: Scheduler,
    lanes: Vec<mpsc::Sender<LaneWork>>,
    opening: Option<BoxFuture<'a, Result<Box<dyn Applier>, Failure>>>,
    pace: Pace<'a>,
    look: Interval,
    turn: Option<Arc<watch::Sender<u64>>>,
    /// What the claim's checkpoint names above its watermark: every lane's row begins with it.
    above: AppliedSet,
    report: mpsc::Sender<LaneReport>,
    tasks: JoinSet<()>,
    reports: mpsc::Receiver<LaneReport>,
    halt: CancellationToken,
    reason: Arc<Reason>,
    mark: watch::Sender<Mark>,
    /// When the destination was last told how far the source was read.
    told: Instant,
    /// The highest watermark that some lane has written.
    durable: Watermark,
    marking: bool,
    tick: Interval,
    /// Set while a streamed transaction waits for its roll-back.
    aborting: bool,
    pub(super) streaming: bool,
}

/// What a run lends to its parts.
pub(super) struct Environment<'a> {
    pub(super) plan: &'a SyncPlan,
    pub(super) config: &'a SyncConfig,
    pub(super) counters: &'a Counters,
    pub(super) progress: &'a watch::Sender<ApplyProgress>,
    pub(super) cancel: &'a CancellationToken,
    pub(super) setback: &'a Setback,
}

impl<'a> Running<'a> {
    /// Starts the lanes.
    pub(super) async fn start(
        claim: &'a dyn Claim,
        environment: Environment<'a>,
        watermark: Watermark,
        above: &AppliedSet,
    ) -> Result<Self, Failure> {
        let Environment {
            plan,
            config,
            counters,
            progress,
            cancel,
            setback,
        } = environment;
        let count = config.lanes.max(1);
        let gauge = Arc::new(MemoryGauge::default());
        let halt = CancellationToken::new();
        let reason = Arc::new(Reason::default());
        let mark = watch::Sender::new(Mark {
            watermark: watermark.clone(),
            time_us: None,
        });
        let (report, reports) = mpsc::channel(count as usize * 4);
        let turn = (config.commit_order == CommitOrder::Strict).then(|| Arc::new(watch::Sender::new(0)));
        let mut running = Self {
            tracker: Tracker::new(watermark.clone()),
            gauge,
            config,
            counters,
            progress,
            cancel,
            keys: KeyExtractor::new(&plan.tables, &plan.foreign_keys),
            scheduler: Scheduler::new(config.commit_order),
            claim,
            lanes: Vec::new(),
            opening: None,
            pace: Pace::new(config, setback),
            look: every(config.climb_interval),
            turn,
            above: above.clone(),
            report,
            tasks: JoinSet::new(),
            reports,
            halt,
            reason,
            mark,
            durable: watermark,
            told: Instant::now(),
            marking: false,
            tick: every(config.mark_interval),
            aborting: false,
            streaming: false,
        };
        while running.lanes.len() < running.pace.lanes() {
            let opened = claim.applier(running.next_lane()).await;
            let applier = opened.map_err(|failure| running.noted(failure))?;
            running.add_lane(applier);
        }
        running.show();
        Ok(running)
    }

    /// Begins to open a lane that is to work and does not exist yet. A lane stays when there are fewer later: it ends what it
    /// has and is given nothing more, so nothing that its row names is lost, and its own set goes on when it is needed again.
    ///
    /// A destination that cannot be reached lets nobody in for long, and the lanes that there are learn of it sooner: what
    /// happens to them counts meanwhile, and so does a cancellation.
    fn open_lane(&mut self) {
        if self.opening.is_none() && self.lanes.len() < self.pace.lanes() {
            self.opening = Some(self.claim.applier(self.next_lane()));
        }
    }

    fn next_lane(&self) -> LaneId {
        LaneId(u32::try_from(self.lanes.len()).unwrap_or(u32::MAX))
    }

    fn add_lane(&mut self, applier: Box<dyn Applier>) {
        // Never full: no more than `window` transactions are in flight, and one mark.
        let (work, queue) = mpsc::channel(self.config.window + 2);
        let lane = Lane {
            number: self.next_lane().0,
            applier,
            work: queue,
            reports: self.report.clone(),
            mark: self.mark.subscribe(),
            above: self.above.clone(),
            halt: self.halt.clone(),
            reason: self.reason.clone(),
            gauge: self.gauge.clone(),
            config: self.config.clone(),
            turn: self.turn.clone(),
        };
        self.tasks.spawn(lane.run());
        self.lanes.push(work);
        self.scheduler.add_lane();
    }

    /// Passes a failure of the destination on.
    fn noted(&self, failure: Failure) -> Failure {
        if failure.is_transient() {
            self.pace.failed();
        }
        failure
    }

    /// Ends the lanes: open transactions are rolled back, commits under way are waited for a while.
    pub(super) async fn shut_down(mut self) {
        self.halt.cancel();
        self.opening = None;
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
        self.show();
    }

    /// Waits until something happens to the lanes, or the other future is ready.
    pub(super) async fn step_or<T>(
        &mut self,
        other: &mut (impl Future<Output = T> + Unpin),
    ) -> Result<Option<T>, Halt> {
        self.open_lane();
        tokio::select! {
            biased;
            () = self.cancel.cancelled() => Err(Halt::Cancelled),
            report = self.reports.recv() => {
                self.on_report(report)?;
                Ok(None)
            }
            ended = self.tasks.join_next() => Err(self.on_lane_ended(ended)),
            Some(opened) = OptionFuture::from(self.opening.as_mut()) => {
                self.opening = None;
                self.add_lane(opened.map_err(|failure| self.noted(failure))?);
                self.hand_out().map(|()| None)
            }
            _ = self.tick.tick() => {
                self.on_tick()?;
                Ok(None)
            }
            _ = self.look.tick(), if self.config.climb.is_some() => {
                self.pace.look(self.is_saturated());
                Ok(None)
            }
            value = other => Ok(Some(value)),
        }
    }

    /// Waits until something happens to the lanes.
    pub(super) async fn step(&mut self) -> Result<(), Halt> {
        self.step_or(&mut std::future::pending::<()>()).await.map(|_| ())
    }

    fn on_report(&mut self, report: Option<LaneReport>) -> Result<(), Halt> {
        match report {
            Some(LaneReport::Committed {
                lane,
                numbers,
                rows,
                bytes,
                watermark,
                took,
            }) => {
                if let Some(took) = took {
                    self.pace.committed(Timed {
                        transactions: numbers.len(),
                        rows,
                        bytes,
                        took,
                    });
                }
                self.counters.add_rows(rows, bytes);
                self.counters.add_transactions(numbers.len() as u64);
                if numbers.is_empty() {
                    self.marking = false;
                }
                let newer = watermark.applied > self.durable.applied
                    || watermark.applied == self.durable.applied && numbers.is_empty();
                if newer {
                    self.durable = watermark;
                }
                let mut moved = false;
                for number in numbers {
                    self.scheduler.committed(lane, number)?;
                    moved |= self.tracker.complete(number);
                }
                if moved {
                    self.publish();
                }
                self.show();
                self.hand_out()
            }
            Some(LaneReport::Aborted) => {
                self.aborting = false;
                Ok(())
            }
            Some(LaneReport::Failed) | None => Err(self.on_lane_ended(None)),
        }
    }

    fn on_lane_ended(&mut self, ended: Option<Result<(), tokio::task::JoinError>>) -> Halt {
        self.halt.cancel();
        if let Some(failure) = self.reason.take() {
            return Halt::Failed(self.noted(failure));
        }
        match ended {
            Some(Err(error)) => ApplyError::Protocol(format!("a lane broke off: {error}")).into(),
            _ => lost_lane(),
        }
    }

    fn on_tick(&mut self) -> Result<(), Halt> {
        let idle = self.scheduler.busy().all(|lane| lane != 0);
        let moved = idle && self.durable != *self.tracker.watermark();
        // Not only where nothing happens: one table may be idle while others change.
        let timed = self
            .config
            .heartbeat
            .is_some_and(|every| self.told.elapsed() >= every);
        if (moved || timed) && !self.streaming && !self.marking {
            self.send(0, LaneWork::Mark { timed })?;
            self.marking = true;
            if timed {
                self.told = Instant::now();
            }
        }
        self.show();
        Ok(())
    }

    /// Whether the lanes have as much to do as they can take, so that their number decides how fast it goes.
    fn is_saturated(&self) -> bool {
        self.scheduler.rows() >= self.pace.lanes() * self.config.batch_rows / 2
            || self.scheduler.in_flight() >= self.config.window / 2
            || self.is_over_budget()
    }

    /// Tells the lanes the watermark.
    fn publish(&self) {
        self.mark.send_replace(Mark {
            watermark: self.tracker.watermark().clone(),
            time_us: self.tracker.time_us(),
        });
    }

    fn show(&self) {
        self.progress.send_replace(ApplyProgress {
            watermark: Some(self.tracker.watermark().clone()),
            durable: Some(self.durable.clone()),
            source_time_us: self.tracker.time_us(),
            transactions_in_flight: self.tracker.span(),
            lanes: self.pace.lanes(),
            bytes_in_memory: self.gauge.now(),
            peak_bytes: self.gauge.peak(),
            streaming: self.streaming,
        });
    }

    pub(super) fn send(&mut self, lane: u32, work: LaneWork) -> Result<(), Halt> {
        let Some(queue) = self.lanes.get(lane as usize) else {
            return Err(ApplyError::Protocol(format!("there is no lane {lane}")).into());
        };
        match queue.try_send(work) {
            Ok(()) => Ok(()),
            // The lane has ended; it says why.
            Err(mpsc::error::TrySendError::Closed(_)) => Err(self.on_lane_ended(None)),
            Err(mpsc::error::TrySendError::Full(_)) => {
                Err(ApplyError::Protocol(format!("the queue of lane {lane} overflowed")).into())
            }
        }
    }

    /// Notes a transaction that is not written: nothing of it is wanted, or it is at the
    /// destination already.
    pub(super) fn pass(&mut self, number: u64) {
        if self.tracker.complete(number) {
            self.publish();
        }
    }

    pub(super) fn heartbeat(&mut self, position: oms_core::Position, time_us: i64) {
        self.tracker.heartbeat(position, time_us);
        if self.tracker.span() == 0 {
            self.publish();
            self.show();
        }
    }

    /// Waits until another transaction may be begun.
    pub(super) async fn make_room(&mut self) -> Result<(), Halt> {
        // Rows share blocks of memory, so one that waits keeps its neighbours alive although they are written.
        let most_bytes = self.config.memory_bytes.saturating_add(self.config.batch_bytes);
        while self.tracker.span() >= self.config.window.max(1) || self.tracker.span_bytes() > most_bytes {
            self.step().await?;
        }
        Ok(())
    }

    /// Takes the next transaction. It goes to a lane now, or when a commit makes way for it.
    pub(super) fn dispatch(&mut self, transaction: Transaction) -> Result<(), Halt> {
        let keys = self.locks_of(&transaction)?;
        self.scheduler.push(transaction, keys);
        self.hand_out()
    }

    fn hand_out(&mut self) -> Result<(), Halt> {
        let (active, size) = (self.pace.lanes(), self.pace.batch());
        while let Some((lane, transaction)) = self.scheduler.next(active, size) {
            self.send(lane, LaneWork::Apply(transaction))?;
        }
        self.pace.occupied(self.scheduler.busy().count());
        Ok(())
    }

    /// A single lane keeps the order by itself and needs no locks. Images that lack a key are refused all the same.
    fn locks_of(&self, transaction: &Transaction) -> Result<TransactionKeys, Failure> {
        let whole = |op: &RowOp| match (&op.before, &op.after) {
            (Some(before), Some(after)) => !before.is_partial() && !after.is_partial(),
            (Some(row), None) | (None, Some(row)) => !row.is_partial(),
            (None, None) => false,
        };
        if self.config.lanes <= 1 && transaction.ops.iter().all(whole) {
            return Ok(TransactionKeys::default());
        }
        self.keys
            .extract(&transaction.ops)
            .map_err(|e| Failure::from(e).context(format_args!("transaction ending at {}", transaction.end)))
    }

    /// Waits until nothing is in flight.
    pub(super) async fn drain(&mut self) -> Result<(), Halt> {
        while self.scheduler.in_flight() > 0 || self.marking {
            self.step().await?;
        }
        Ok(())
    }

    /// Waits until a streamed transaction is rolled back.
    pub(super) async fn wait_aborted(&mut self) -> Result<(), Halt> {
        self.aborting = true;
        while self.aborting {
            self.step().await?;
        }
        Ok(())
    }

    /// Drains and makes the watermark durable.
    pub(super) async fn settle(&mut self) -> Result<(), Halt> {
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

    /// Waits until reading may go on.
    pub(super) async fn wait_for_memory(&mut self) -> Result<(), Halt> {
        while self.is_over_budget() {
            let gauge = self.gauge.clone();
            self.step_or(&mut std::pin::pin!(gauge.released())).await?;
        }
        Ok(())
    }

    /// Whether reading must pause.
    fn is_over_budget(&self) -> bool {
        self.gauge.now() > self.config.memory_bytes && self.scheduler.in_flight() > 0
    }
}

fn every(period: Duration) -> Interval {
    let mut tick = interval(period);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    tick
}

fn lost_lane() -> Halt {
    ApplyError::Protocol("a lane ended without a reason".into()).into()
}
