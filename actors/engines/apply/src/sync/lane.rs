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

/// The most rows of a batch that is offered in a single call to a destination with a short round trip.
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
    /// A destination transaction has committed.
    Committed(CommitReport),
    /// A streamed transaction was rolled back, as at the source.
    Aborted,
    /// The lane has ended; its open transaction is void.
    Failed,
}

/// What a lane has committed in one destination transaction.
#[derive(Debug)]
pub(super) struct CommitReport {
    pub(super) lane: u32,
    /// The source transactions; none for a [`LaneWork::Mark`].
    pub(super) numbers: Vec<u64>,
    pub(super) rows: u64,
    pub(super) bytes: u64,
    /// The watermark that was written with them.
    pub(super) watermark: Watermark,
    /// The cost, if the commit was a batch.
    pub(super) cost: Option<BatchCost>,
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

/// An apply worker. It runs as a task of its own and commits the work of its queue in order.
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
    /// Cancelled by the first failure and when the run ends: nothing new is begun after it.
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

/// The source transactions that commit in one destination transaction.
struct WriteBatch {
    /// The transaction that was dispatched before the first of the batch.
    previous: u64,
    numbers: Vec<u64>,
    /// In strict order: the rows of each write so far, to write them again after a rollback.
    kept: Vec<Vec<RowOp>>,
    kept_bytes: usize,
    rows: usize,
    bytes: usize,
    /// Taken from the queue but not part of the batch.
    next: Option<LaneWork>,
}

impl WriteBatch {
    fn starting_with(first: QueuedTransaction) -> Self {
        Self {
            previous: first.previous,
            numbers: Vec::new(),
            kept: Vec::new(),
            kept_bytes: 0,
            rows: 0,
            bytes: 0,
            next: Some(LaneWork::Apply(first)),
        }
    }
}

/// Rows handed to one `write`, which connectors turn into multi-row statements.
struct GatheredRows {
    ops: Vec<RowOp>,
    bytes: usize,
    /// Names their transactions in error messages.
    description: String,
}

/// How the wait for a batch's turn to commit ended.
enum TurnWait {
    Reached,
    TimedOut,
    Halted,
}

impl Lane {
    /// Works until the queue is closed, the run halts, or something fails.
    pub(super) async fn run(mut self) {
        match self.process_queue().await {
            Ok(()) | Err(LaneExit::Halted) => {}
            Err(LaneExit::Failed(failure)) => {
                self.reason.keep(failure);
                self.halt.cancel();
                // The send fails only if the engine has ended, and then no report is needed.
                let _ = self.reports.send(LaneReport::Failed).await;
            }
        }
    }

    async fn process_queue(&mut self) -> Result<(), LaneExit> {
        // Work that the last batch took from the queue and did not include.
        let mut left_over = None;
        loop {
            let received = match left_over.take() {
                Some(work) => Some(work),
                None => tokio::select! {
                    biased;
                    () = self.halt.cancelled() => None,
                    work = self.work.recv() => work,
                },
            };
            let Some(work) = received else {
                return Ok(());
            };
            if self.halt.is_cancelled() {
                return Err(LaneExit::Halted);
            }

            match work {
                LaneWork::Apply(first) => {
                    let span = self.span();
                    left_over = self.apply(first).instrument(span).await?;
                }
                LaneWork::Mark { timed } => self.mark(timed).await?,
                LaneWork::Stream { number, parts } => {
                    let span = self.span();
                    self.stream(number, parts).instrument(span).await?;
                }
            }
        }
    }

    /// Starts a separate trace for a destination transaction, because the step's trace would last for weeks.
    fn span(&self) -> Span {
        let component = self.tally.statistics.component.as_str();
        tracing::trace_span!(target: TRACES, parent: None, "apply", component, lane = self.number, rows = Empty, bytes = Empty)
    }

    /// Applies one or more source transactions in one destination transaction. Returns the work that it took from
    /// the queue and did not do.
    async fn apply(&mut self, first: QueuedTransaction) -> Result<Option<LaneWork>, LaneExit> {
        let taken_up = Instant::now();
        let permits = self.permits.clone();
        let permit = permits.take(self.number).await;

        let begun = Instant::now();
        let mut batch = WriteBatch::starting_with(first);
        let committed = self.write_batch(&mut batch, begun).await?;
        let write_time = begun.elapsed();
        let overhead = self.applier.batch_overhead();
        self.size.written(batch.rows, batch.bytes, write_time, overhead);

        // In strict order the lane whose turn it is may need the permit. Otherwise it is held through the commit.
        if self.turn.is_some() {
            drop(permit);
        }
        if committed.is_none() {
            self.take_turn(&batch).await?;
        }
        drop(batch.kept);
        self.gauge.remove(batch.kept_bytes);

        let committing = Instant::now();
        let watermark = match committed {
            Some(watermark) => watermark,
            None => self.commit(&batch.numbers).await?,
        };

        let cost = BatchCost {
            took: taken_up.elapsed(),
            strain: self
                .size
                .strain(batch.rows, batch.bytes, write_time + committing.elapsed()),
        };
        let last = batch.numbers.last().copied();
        self.report(
            watermark,
            batch.numbers,
            batch.rows as u64,
            batch.bytes as u64,
            Some(cost),
        )
        .await;

        // Passes the turn to the next transaction.
        if let Some(turn) = &self.turn
            && let Some(last) = last
        {
            turn.send_replace(last);
        }
        Ok(batch.next)
    }

    /// Writes queued transactions until the batch is full or old, or no more work fits into it. Returns the written
    /// watermark if the destination has committed the batch in a single call; otherwise the transaction stays open.
    async fn write_batch(
        &mut self,
        batch: &mut WriteBatch,
        begun: Instant,
    ) -> Result<Option<Watermark>, LaneExit> {
        let mut is_open = false;
        loop {
            let GatheredRows {
                ops,
                bytes,
                description,
            } = self.gather(batch);
            if !ops.is_empty() {
                batch.rows += ops.len();
                self.tally.add(&ops, &self.config);

                if !is_open && self.may_go_at_once(batch) {
                    let tried = self.try_at_once(&ops, &batch.numbers).await;
                    let committed = tried.map_err(|exit| exit.with_context(description.clone()))?;
                    if committed.is_some() {
                        self.release_rows(ops, bytes);
                        return Ok(committed);
                    }
                }

                let call = if is_open {
                    ApplierCall::Write(&ops)
                } else {
                    ApplierCall::BeginWriting(&ops)
                };
                let written = self.call_applier(call).await;
                is_open = true;

                if self.turn.is_some() {
                    batch.kept.push(ops);
                    batch.kept_bytes += bytes;
                } else {
                    self.release_rows(ops, bytes);
                }
                written.map_err(|exit| exit.with_context(description))?;
            }

            // Unless the lane lingers, work that arrived during the write is left to the next batch. Otherwise a
            // steady load would postpone the commit again and again.
            if batch.next.is_none() && !self.is_full(batch) && !self.config.linger.is_zero() {
                batch.next = self.next_work(batch, begun.elapsed()).await;
            }

            if !self.fits(batch) || self.is_full(batch) || begun.elapsed() >= self.config.batch_age {
                return Ok(None);
            }
            if self.halt.is_cancelled() {
                return Err(self.give_up().await);
            }
        }
    }

    /// Frees written rows, then returns their bytes to the memory budget.
    fn release_rows(&self, ops: Vec<RowOp>, bytes: usize) {
        drop(ops);
        self.gauge.release(bytes);
    }

    /// Whether the batch may be written and committed in a single call: it is cheap compared with a round trip,
    /// complete, and free to commit.
    fn may_go_at_once(&self, batch: &WriteBatch) -> bool {
        (batch.rows <= MAX_SINGLE_CALL_ROWS || self.applier.batch_overhead().is_some())
            && !self.fits(batch)
            && !self.halt.is_cancelled()
            && self
                .turn
                .as_ref()
                .is_none_or(|turn| *turn.borrow() == batch.previous)
    }

    /// Offers the rows and their commit to the destination in a single call. Returns the written watermark if it has
    /// committed. Like every commit, the call is not interrupted by a halt.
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

        // Each full write allows the batch one more `linger` of age.
        let writes = u32::try_from(batch.rows / self.config.write_rows.max(1)).unwrap_or(u32::MAX);
        let remaining = self.config.linger.saturating_mul(writes).saturating_sub(age);
        if remaining.is_zero() {
            return None;
        }

        let wait = remaining.min(self.config.linger);
        timeout(wait, self.work.recv()).await.ok().flatten()
    }

    /// Whether the next work may join the batch. In strict order a batch holds only consecutive transactions.
    fn fits(&self, batch: &WriteBatch) -> bool {
        let Some(LaneWork::Apply(next)) = &batch.next else {
            return false;
        };
        self.turn.is_none() || batch.numbers.last().is_none_or(|last| *last == next.previous)
    }

    /// In strict order, waits until everything before the batch is committed.
    ///
    /// The locks of the open transaction may block an earlier one although they change no common row, because a server
    /// locks more than the changed rows. So after [`SyncConfig::turn_timeout`] the batch is rolled back, and written
    /// again in its turn.
    async fn take_turn(&mut self, batch: &WriteBatch) -> Result<(), LaneExit> {
        let Some(turn) = self.turn.clone() else {
            return Ok(());
        };
        let mut turns = turn.subscribe();

        let first_wait = {
            let own_turn = turns.wait_for(|committed| *committed == batch.previous);
            tokio::select! {
                biased;
                () = self.halt.cancelled() => TurnWait::Halted,
                waited = timeout(self.config.turn_timeout, own_turn) => match waited {
                    Ok(_) => TurnWait::Reached,
                    Err(_) => TurnWait::TimedOut,
                },
            }
        };
        match first_wait {
            TurnWait::Reached => return Ok(()),
            TurnWait::Halted => return Err(self.give_up().await),
            TurnWait::TimedOut => self.applier.rollback().await?,
        }

        let has_turn = tokio::select! {
            biased;
            () = self.halt.cancelled() => false,
            // Never an error: this lane holds the sender.
            waited = turns.wait_for(|committed| *committed == batch.previous) => waited.is_ok(),
        };
        if !has_turn {
            return Err(LaneExit::Halted);
        }
        self.write_again(batch).await
    }

    /// Writes the rows of a batch that was rolled back, in a new transaction.
    async fn write_again(&mut self, batch: &WriteBatch) -> Result<(), LaneExit> {
        for (index, ops) in batch.kept.iter().enumerate() {
            let call = if index == 0 {
                ApplierCall::BeginWriting(ops)
            } else {
                ApplierCall::Write(ops)
            };
            self.call_applier(call)
                .await
                .map_err(|exit| exit.with_context("executed again in its turn".to_owned()))?;
        }
        Ok(())
    }

    fn is_full(&self, batch: &WriteBatch) -> bool {
        self.size.is_reached(batch.rows, batch.bytes)
    }

    /// Joins the rows of queued transactions for one write, as far as they fit into the batch.
    fn gather(&mut self, batch: &mut WriteBatch) -> GatheredRows {
        let mut ops: Vec<RowOp> = Vec::new();
        let mut bytes = 0;
        // The number of the first transaction, and the number and end of the last.
        let mut first = 0;
        let mut last: Option<(u64, Position)> = None;

        loop {
            let fits = self.fits(batch);
            match batch.next.take() {
                Some(LaneWork::Apply(transaction)) if fits => {
                    batch.numbers.push(transaction.number);
                    batch.bytes += transaction.bytes;
                    bytes += transaction.bytes;

                    if first == 0 {
                        first = transaction.number;
                    }
                    last = Some((transaction.number, transaction.end));

                    // The first transaction's vector is reused, which saves a copy.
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

            let batch_rows = batch.rows + ops.len();
            if self.size.is_reached(batch_rows, batch.bytes)
                || self.size.fills_window(batch_rows, batch.numbers.len())
                || ops.len() >= self.config.write_rows
            {
                break;
            }

            match self.work.try_recv() {
                Ok(work) => batch.next = Some(work),
                Err(_) => break,
            }
        }

        let mut description = String::new();
        if let Some((number, end)) = last {
            description = describe_transactions(first, number, &end);
            self.note_newest(number, end);
        }
        GatheredRows {
            ops,
            bytes,
            description,
        }
    }

    /// Records a transaction as the newest of the lane, unless a later one is recorded.
    fn note_newest(&mut self, number: u64, end: Position) {
        if self.newest.as_ref().is_none_or(|(newest, _)| number >= *newest) {
            self.newest = Some((number, end));
        }
    }

    /// Commits the watermark without rows. If `timed`, also tells the destination the source time of the watermark.
    async fn mark(&mut self, timed: bool) -> Result<(), LaneExit> {
        self.call_applier(ApplierCall::Begin).await?;

        // The time is read after all work that was queued before, so everything up to the reported time is written.
        let time_us = self.mark.borrow().time_us;
        if timed && let Some(time_us) = time_us {
            self.call_applier(ApplierCall::TellTime(time_us)).await?;
        }

        let watermark = self.commit(&[]).await?;
        self.report(watermark, Vec::new(), 0, 0, None).await;
        Ok(())
    }

    /// Applies one source transaction, which arrives in parts, in one destination transaction.
    async fn stream(&mut self, number: u64, mut parts: mpsc::Receiver<StreamPart>) -> Result<(), LaneExit> {
        self.call_applier(ApplierCall::BeginStreamed).await?;

        let mut total_rows = 0;
        let mut total_bytes = 0;
        loop {
            let part = tokio::select! {
                biased;
                () = self.halt.cancelled() => None,
                part = parts.recv() => part,
            };

            match part {
                Some(StreamPart::Rows(ops, bytes)) => {
                    total_rows += ops.len() as u64;
                    total_bytes += bytes as u64;
                    self.tally.add(&ops, &self.config);

                    let written = self.call_applier(ApplierCall::Write(&ops)).await;
                    drop(ops);
                    self.gauge.remove(bytes);
                    written.map_err(|exit| exit.with_context(format!("large transaction {number}")))?;
                }
                Some(StreamPart::Commit(end)) => {
                    self.newest = Some((number, end));
                    let watermark = self.commit(&[number]).await?;
                    self.report(watermark, vec![number], total_rows, total_bytes, None)
                        .await;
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
        // A halt does not interrupt the commit, whose outcome would then be unknown. The engine waits a while for it.
        self.applier.commit(&state).await?;
        self.above = state.above;
        Ok(state.watermark)
    }

    /// The state that the lane's checkpoint row holds once these transactions are committed.
    fn state_with(&self, numbers: &[u64]) -> LaneState {
        let watermark = self.mark.borrow().watermark.clone();

        let mut above = self.above.clone();
        for number in numbers {
            above.insert(*number);
        }
        above.remove_through(watermark.applied);

        let newest = match &self.newest {
            Some((number, end)) if above.contains(*number) => ContinuityProof(Some((*number, end.clone()))),
            _ => ContinuityProof(None),
        };
        LaneState {
            watermark,
            above,
            newest,
        }
    }

    /// Counts a commit and reports it to the dispatcher.
    async fn report(
        &mut self,
        watermark: Watermark,
        numbers: Vec<u64>,
        rows: u64,
        bytes: u64,
        cost: Option<BatchCost>,
    ) {
        self.tally.commit();
        Span::current().record("rows", rows).record("bytes", bytes);

        let commit = CommitReport {
            lane: self.number,
            numbers,
            rows,
            bytes,
            watermark,
            cost,
        };
        let _ = self.reports.send(LaneReport::Committed(commit)).await;
    }

    /// Makes one call to the applier. A halt drops the call; the connection is then closed
    /// with the lane, and the server rolls back.
    async fn call_applier(&mut self, call: ApplierCall<'_>) -> Result<(), LaneExit> {
        let applier = &mut self.applier;
        let work = async {
            match call {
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

    /// Rolls back after a halt between two calls. If that takes long, closing the connection rolls back instead.
    async fn give_up(&mut self) -> LaneExit {
        let _ = timeout(Duration::from_secs(1), self.applier.rollback()).await;
        LaneExit::Halted
    }
}

/// A call to the applier that a halt may interrupt.
enum ApplierCall<'a> {
    Begin,
    BeginStreamed,
    BeginWriting(&'a [RowOp]),
    Write(&'a [RowOp]),
    TellTime(i64),
}

/// Names the transactions of one write, for error messages.
fn describe_transactions(first: u64, last: u64, end: &Position) -> String {
    if first == last {
        format!("transaction {first}, ending at {end}")
    } else {
        format!("transactions {first} to {last} of the lane, the last ending at {end}")
    }
}
