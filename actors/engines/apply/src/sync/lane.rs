//! A lane: an apply worker that owns one connection to the destination.

use std::{sync::Arc, time::Duration};

use oms_core::{
    AppliedSet, Applier, ContinuityProof, Failure, LaneState, Position, RowOp, TRACES, Watermark,
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, Span, field::Empty};

use super::{
    MemoryGauge, SyncConfig,
    pacing::{batch_size::BatchSize, pace::BatchCost, permits::WritePermits},
    reason::FirstFailure,
    statistics::UncommittedCounts,
};

/// Up to so many rows a batch is offered as a whole to a destination that is near.
const MAX_SINGLE_CALL_ROWS: usize = 64;

/// A complete source transaction, queued for a lane.
#[derive(Debug)]
pub(super) struct QueuedTransaction {
    pub(super) number: u64,
    /// The transaction dispatched before this one, to any lane; 0: none in this run.
    pub(super) previous: u64,
    pub(super) ops: Vec<RowOp>,
    pub(super) bytes: usize,
    pub(super) end: Position,
}

/// A work item sent to a lane.
#[derive(Debug)]
pub(super) enum LaneWork {
    /// Apply it, alone or together with those that follow.
    Apply(QueuedTransaction),
    /// Write the watermark without rows.
    Mark {
        /// Also sends the source time of the watermark.
        timed: bool,
    },
    /// Apply a transaction in parts, alone.
    Stream {
        number: u64,
        parts: mpsc::Receiver<StreamPart>,
    },
}

/// The watermark up to which everything is committed, with its source time.
#[derive(Clone, Debug)]
pub(super) struct TimedWatermark {
    pub(super) watermark: Watermark,
    /// The source's time there, once it is known.
    pub(super) time_us: Option<i64>,
}

/// A part of a transaction that does not fit into memory.
#[derive(Debug)]
pub(super) enum StreamPart {
    /// More rows and their bytes.
    Rows(Vec<RowOp>, usize),
    /// The transaction commits at this position.
    Commit(Position),
    /// The source rolled the transaction back.
    Abort,
}

/// The outcome of a work item, sent by a lane to the engine.
#[derive(Debug)]
pub(super) enum LaneReport {
    /// Committed: these transactions, and the state that was written with them.
    Committed {
        lane: u32,
        numbers: Vec<u64>,
        rows: u64,
        bytes: u64,
        watermark: Watermark,
        /// The cost, if the commit was a batch.
        effort: Option<BatchCost>,
    },
    /// A streamed transaction was given up as the log asked.
    Aborted,
    /// The lane has ended; its open transaction is void.
    Failed,
}

/// Why a lane leaves its loop.
enum LaneExit {
    Halted,
    Failed(Failure),
}

impl LaneExit {
    fn with_context(self, what: String) -> Self {
        match self {
            Self::Failed(failure) => Self::Failed(failure.in_batch(what)),
            Self::Halted => Self::Halted,
        }
    }
}

impl From<Failure> for LaneExit {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

pub(super) struct Lane {
    pub(super) number: u32,
    pub(super) applier: Box<dyn Applier>,
    pub(super) work: mpsc::Receiver<LaneWork>,
    pub(super) reports: mpsc::Sender<LaneReport>,
    /// The watermark; everything up to it is committed.
    pub(super) mark: watch::Receiver<TimedWatermark>,
    /// Applied transactions that the lane's row of the fence table must keep listing.
    pub(super) above: AppliedSet,
    /// Number and end of the latest transaction that the lane has taken.
    pub(super) newest: Option<(u64, Position)>,
    /// Closed by the first failure and when the run ends: nothing new is begun after it.
    pub(super) halt: CancellationToken,
    /// Where the first failure is kept.
    pub(super) reason: Arc<FirstFailure>,
    pub(super) gauge: Arc<MemoryGauge>,
    pub(super) config: SyncConfig,
    pub(super) size: BatchSize,
    pub(super) permits: Arc<WritePermits>,
    pub(super) tally: UncommittedCounts,
    /// In strict order: the last transaction that any lane has committed.
    pub(super) turn: Option<Arc<watch::Sender<u64>>>,
}

/// Rows handed to one `write`, which connectors turn into multi-row statements.
struct WriteBatch {
    /// The transaction that was dispatched before the first of the batch.
    previous: u64,
    numbers: Vec<u64>,
    /// In strict order what was written, to be able to write it again, and its bytes.
    kept: Vec<Vec<RowOp>>,
    kept_bytes: usize,
    rows: usize,
    bytes: usize,
    /// Taken from the queue but not part of the batch.
    next: Option<LaneWork>,
}

impl Lane {
    /// Works until the queue is closed, the run halts, or something fails.
    pub(super) async fn run(mut self) {
        let mut next = None;
        loop {
            let work = match next.take() {
                Some(work) => work,
                None => {
                    let received = tokio::select! {
                        biased;
                        () = self.halt.cancelled() => None,
                        work = self.work.recv() => work,
                    };
                    match received {
                        Some(work) => work,
                        None => return,
                    }
                }
            };
            if self.halt.is_cancelled() {
                return;
            }
            let done = match work {
                LaneWork::Apply(first) => {
                    let span = self.span();
                    self.apply(first).instrument(span).await.map(|later| next = later)
                }
                LaneWork::Mark { timed } => self.mark(timed).await,
                LaneWork::Stream { number, parts } => {
                    let span = self.span();
                    self.stream(number, parts).instrument(span).await
                }
            };
            match done {
                Ok(()) => {}
                Err(LaneExit::Halted) => return,
                Err(LaneExit::Failed(failure)) => {
                    self.reason.keep(failure);
                    self.halt.cancel();
                    // The engine may be gone already; then nobody wants to know.
                    let _ = self.reports.send(LaneReport::Failed).await;
                    return;
                }
            }
        }
    }

    /// A trace of its own: that of the step would last for weeks.
    fn span(&self) -> Span {
        let component = self.tally.statistics.component.as_str();
        tracing::trace_span!(target: TRACES, parent: None, "apply", component, lane = self.number, rows = Empty, bytes = Empty)
    }

    /// One destination transaction of one or more source transactions. Gives back the work it took
    /// from the queue and did not do.
    async fn apply(&mut self, first: QueuedTransaction) -> Result<Option<LaneWork>, LaneExit> {
        let taken_up = Instant::now();
        let permits = self.permits.clone();
        let permit = permits.take(self.number).await;
        let begun = Instant::now();
        let mut batch = WriteBatch {
            previous: first.previous,
            numbers: Vec::new(),
            kept: Vec::new(),
            kept_bytes: 0,
            rows: 0,
            bytes: 0,
            next: Some(LaneWork::Apply(first)),
        };
        let mut open = false;
        let mut committed = None;
        loop {
            let (ops, bytes, what) = self.gather(&mut batch);
            if !ops.is_empty() {
                batch.rows += ops.len();
                self.tally.add(&ops, &self.config);
                if !open && self.may_go_at_once(&batch) {
                    let tried = self.try_at_once(&ops, &batch.numbers).await;
                    committed = tried.map_err(|leave| leave.with_context(what.clone()))?;
                    if committed.is_some() {
                        drop(ops);
                        self.gauge.release(bytes);
                        break;
                    }
                }
                let step = if open {
                    ApplierCall::Write(&ops)
                } else {
                    ApplierCall::BeginWriting(&ops)
                };
                let written = self.call_applier(step).await;
                open = true;
                if self.turn.is_some() {
                    batch.kept.push(ops);
                    batch.kept_bytes += bytes;
                } else {
                    drop(ops);
                    self.gauge.release(bytes);
                }
                written.map_err(|leave| leave.with_context(what))?;
            }
            // Work that came meanwhile is left to the next batch: were it taken, a steady load would put the commit off
            // again and again.
            if batch.next.is_none() && !self.is_full(&batch) && !self.config.linger.is_zero() {
                batch.next = self.next_work(&batch, begun.elapsed()).await;
            }
            if !self.fits(&batch) || self.is_full(&batch) || begun.elapsed() >= self.config.batch_age {
                break;
            }
            if self.halt.is_cancelled() {
                return Err(self.give_up().await);
            }
        }
        let writing = begun.elapsed();
        let delay = self.applier.batch_overhead();
        self.size.written(batch.rows, batch.bytes, writing, delay);
        // In strict order the lane whose turn it is may need the permit.
        let _permit = self.turn.is_none().then_some(permit);
        if committed.is_none() {
            self.take_turn(&batch).await?;
        }
        let WriteBatch {
            numbers,
            rows,
            bytes,
            next,
            kept,
            kept_bytes,
            ..
        } = batch;
        drop(kept);
        self.gauge.remove(kept_bytes);
        let last = numbers.last().copied();
        let committing = Instant::now();
        let watermark = match committed {
            Some(watermark) => watermark,
            None => self.commit(&numbers).await?,
        };
        let effort = BatchCost {
            took: taken_up.elapsed(),
            strain: self.size.strain(rows, bytes, writing + committing.elapsed()),
        };
        self.report(watermark, numbers, rows as u64, bytes as u64, Some(effort))
            .await;
        if let (Some(turn), Some(last)) = (&self.turn, last) {
            turn.send_replace(last);
        }
        Ok(next)
    }

    /// Whether the batch is complete, free to commit, and small beside a round trip.
    fn may_go_at_once(&self, batch: &WriteBatch) -> bool {
        (batch.rows <= MAX_SINGLE_CALL_ROWS || self.applier.batch_overhead().is_some())
            && !self.fits(batch)
            && !self.halt.is_cancelled()
            && self
                .turn
                .as_ref()
                .is_none_or(|turn| *turn.borrow() == batch.previous)
    }

    /// Returns the watermark that was written, if the destination has committed. As a commit it is not interrupted by a halt.
    async fn try_at_once(&mut self, ops: &[RowOp], numbers: &[u64]) -> Result<Option<Watermark>, LaneExit> {
        let state = self.state_with(numbers);
        if !self.applier.try_at_once(ops, &state).await? {
            return Ok(None);
        }
        self.above = state.above;
        Ok(Some(state.watermark))
    }

    /// Returns the next queued work. Under a backlog it waits briefly for it ([`SyncConfig::linger`]).
    async fn next_work(&mut self, batch: &WriteBatch, age: Duration) -> Option<LaneWork> {
        if let Ok(work) = self.work.try_recv() {
            return Some(work);
        }
        let writes = u32::try_from(batch.rows / self.config.write_rows.max(1)).unwrap_or(u32::MAX);
        let earned = self.config.linger.saturating_mul(writes).saturating_sub(age);
        if earned.is_zero() {
            return None;
        }
        timeout(earned.min(self.config.linger), self.work.recv())
            .await
            .ok()?
    }

    /// Whether what comes next may go into the batch.
    fn fits(&self, batch: &WriteBatch) -> bool {
        match &batch.next {
            Some(LaneWork::Apply(next)) => {
                self.turn.is_none() || batch.numbers.last().is_none_or(|last| *last == next.previous)
            }
            _ => false,
        }
    }

    /// In strict order waits until everything before the batch is committed.
    ///
    /// The locks of the open transaction may keep an earlier one waiting although they change no common row: a server
    /// locks more than that. So they are not held for long.
    async fn take_turn(&mut self, batch: &WriteBatch) -> Result<(), LaneExit> {
        let Some(turn) = self.turn.clone() else {
            return Ok(());
        };
        let mut turns = turn.subscribe();
        let in_time = {
            let mine = turns.wait_for(|committed| *committed == batch.previous);
            tokio::select! {
                biased;
                () = self.halt.cancelled() => None,
                done = timeout(self.config.turn_timeout, mine) => Some(done.is_ok()),
            }
        };
        match in_time {
            None => return Err(self.give_up().await),
            Some(true) => return Ok(()),
            Some(false) => {}
        }
        self.applier.rollback().await?;
        let waited = tokio::select! {
            biased;
            () = self.halt.cancelled() => false,
            // Never an error: this lane holds the sender.
            done = turns.wait_for(|committed| *committed == batch.previous) => done.is_ok(),
        };
        if !waited {
            return Err(LaneExit::Halted);
        }
        for (at, ops) in batch.kept.iter().enumerate() {
            let step = if at == 0 {
                ApplierCall::BeginWriting(ops)
            } else {
                ApplierCall::Write(ops)
            };
            self.call_applier(step)
                .await
                .map_err(|leave| leave.with_context("executed again in its turn".to_owned()))?;
        }
        Ok(())
    }

    fn is_full(&self, batch: &WriteBatch) -> bool {
        self.size.is_reached(batch.rows, batch.bytes)
    }

    /// Joins the operations of waiting transactions, as far as they fit into the batch.
    fn gather(&mut self, batch: &mut WriteBatch) -> (Vec<RowOp>, usize, String) {
        let mut ops: Vec<RowOp> = Vec::new();
        let mut bytes = 0;
        let mut first = 0;
        let mut end: Option<(u64, Position)> = None;
        let mut rows = batch.rows;
        loop {
            let fits = self.fits(batch);
            match batch.next.take() {
                Some(LaneWork::Apply(transaction)) if fits => {
                    bytes += transaction.bytes;
                    batch.bytes += transaction.bytes;
                    rows += transaction.ops.len();
                    batch.numbers.push(transaction.number);
                    if first == 0 {
                        first = transaction.number;
                    }
                    end = Some((transaction.number, transaction.end));
                    if ops.is_empty() {
                        ops = transaction.ops;
                    } else {
                        ops.extend(transaction.ops);
                    }
                }
                Some(other) => {
                    batch.next = Some(other);
                    break;
                }
                None => {}
            }
            if self.size.is_reached(rows, batch.bytes)
                || self.size.fills_window(rows, batch.numbers.len())
                || ops.len() >= self.config.write_rows
            {
                break;
            }
            match self.work.try_recv() {
                Ok(work) => batch.next = Some(work),
                Err(_) => break,
            }
        }
        let what = match &end {
            Some((last, position)) if *last == first => format!("transaction {first}, ending at {position}"),
            Some((last, position)) => {
                format!("transactions {first} to {last} of the lane, the last ending at {position}")
            }
            None => String::new(),
        };
        self.newest = self
            .newest
            .take()
            .into_iter()
            .chain(end)
            .max_by_key(|(number, _)| *number);
        (ops, bytes, what)
    }

    async fn mark(&mut self, timed: bool) -> Result<(), LaneExit> {
        self.call_applier(ApplierCall::Begin).await?;
        // Read after all work that was queued before, so everything up to the reported time is written.
        let time_us = self.mark.borrow().time_us;
        if let Some(time_us) = time_us.filter(|_| timed) {
            self.call_applier(ApplierCall::TellTime(time_us)).await?;
        }
        let watermark = self.commit(&[]).await?;
        self.report(watermark, Vec::new(), 0, 0, None).await;
        Ok(())
    }

    /// One source transaction in one destination transaction, in parts.
    async fn stream(&mut self, number: u64, mut parts: mpsc::Receiver<StreamPart>) -> Result<(), LaneExit> {
        self.call_applier(ApplierCall::BeginStreamed).await?;
        let (mut rows, mut total) = (0, 0);
        loop {
            let part = tokio::select! {
                biased;
                () = self.halt.cancelled() => None,
                part = parts.recv() => part,
            };
            match part {
                Some(StreamPart::Rows(ops, bytes)) => {
                    rows += ops.len() as u64;
                    self.tally.add(&ops, &self.config);
                    total += bytes as u64;
                    let written = self.call_applier(ApplierCall::Write(&ops)).await;
                    drop(ops);
                    self.gauge.remove(bytes);
                    written.map_err(|leave| leave.with_context(format!("large transaction {number}")))?;
                }
                Some(StreamPart::Commit(end)) => {
                    self.newest = Some((number, end));
                    let watermark = self.commit(&[number]).await?;
                    self.report(watermark, vec![number], rows, total, None).await;
                    return Ok(());
                }
                Some(StreamPart::Abort) => {
                    self.tally.roll_back();
                    self.applier.rollback().await?;
                    let _ = self.reports.send(LaneReport::Aborted).await;
                    return Ok(());
                }
                None => return Err(self.give_up().await),
            }
        }
    }

    /// Commits these transactions, and returns the watermark that was written with them.
    async fn commit(&mut self, numbers: &[u64]) -> Result<Watermark, LaneExit> {
        if self.halt.is_cancelled() {
            return Err(self.give_up().await);
        }
        let state = self.state_with(numbers);
        // Not interrupted by a halt: the engine waits for a while, and a commit cut off is unknown.
        self.applier.commit(&state).await?;
        self.above = state.above;
        Ok(state.watermark)
    }

    /// The state that the lane's row holds once these transactions are committed.
    fn state_with(&self, numbers: &[u64]) -> LaneState {
        let watermark = self.mark.borrow().watermark.clone();
        let mut above = self.above.clone();
        for number in numbers {
            above.insert(*number);
        }
        above.remove_through(watermark.applied);
        let newest = ContinuityProof(self.newest.clone().filter(|(number, _)| above.contains(*number)));
        LaneState {
            watermark,
            above,
            newest,
        }
    }

    async fn report(
        &mut self,
        watermark: Watermark,
        numbers: Vec<u64>,
        rows: u64,
        bytes: u64,
        effort: Option<BatchCost>,
    ) {
        self.tally.commit();
        Span::current().record("rows", rows).record("bytes", bytes);
        let report = LaneReport::Committed {
            lane: self.number,
            numbers,
            rows,
            bytes,
            watermark,
            effort,
        };
        let _ = self.reports.send(report).await;
    }

    /// One step of the applier. A halt in the middle drops the step; the connection is then closed
    /// with the lane, and the server rolls back.
    async fn call_applier(&mut self, step: ApplierCall<'_>) -> Result<(), LaneExit> {
        let applier = &mut self.applier;
        let work = async {
            match step {
                ApplierCall::Begin => applier.begin().await,
                ApplierCall::BeginStreamed => applier.begin_streamed().await,
                ApplierCall::BeginWriting(ops) => applier.begin_writing(ops).await,
                ApplierCall::Write(ops) => applier.write(ops).await,
                ApplierCall::TellTime(time_us) => applier.tell_time(time_us).await,
            }
        };
        tokio::select! {
            biased;
            () = self.halt.cancelled() => Err(LaneExit::Halted),
            done = work => done.map_err(LaneExit::Failed),
        }
    }

    /// Rolls back between two steps; if that takes long, closing the connection does it.
    async fn give_up(&mut self) -> LaneExit {
        let _ = timeout(Duration::from_secs(1), self.applier.rollback()).await;
        LaneExit::Halted
    }
}

enum ApplierCall<'a> {
    Begin,
    BeginStreamed,
    BeginWriting(&'a [RowOp]),
    Write(&'a [RowOp]),
    TellTime(i64),
}
