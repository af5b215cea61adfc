//! Assembles log events into transactions and dispatches them.

use std::{collections::VecDeque, pin::Pin, sync::Arc};

use oms_core::{
    AppliedSet, ApplyMode, EventCoordinates, Failure, Gtid, LogEvent, LoggedDdl, Position, Row, RowChange,
    RowOp, TransactionOrigin,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    AfterDdl, DdlHandler, EventFeed, EventSource, SyncConfig, SyncEnd,
    event_origins::CommittedOrigins,
    generated::GeneratedColumnCheck,
    lane::QueuedTransaction,
    running::{RunDispatcher, RunInterruption},
    stream::StreamedTransaction,
    window::{PositionBounds, StopOrdering, TransactionTreatment},
};
use crate::{ApplyError, cascade::CascadeActions};

/// Bytes that a change occupies besides its rows' buffers.
const CHANGE_OVERHEAD: usize = size_of::<RowOp>();

fn change_bytes(before: Option<&Row>, after: Option<&Row>) -> usize {
    before.map_or(0, Row::size) + after.map_or(0, Row::size) + CHANGE_OVERHEAD
}

type FetchResult = Result<(Box<dyn EventFeed>, Option<Vec<LogEvent>>), Failure>;
type PendingFetch<'a> = Pin<Box<dyn Future<Output = FetchResult> + Send + 'a>>;

/// Reads the next events in a task of its own, so that decoding runs in parallel with the dispatch of earlier events.
fn fetch(mut feed: Box<dyn EventFeed>, bytes: usize) -> PendingFetch<'static> {
    let reading = AbortOnDropHandle::new(tokio::spawn(async move {
        let events = feed.next(bytes).await?;
        Ok((feed, events))
    }));

    Box::pin(async move {
        match reading.await {
            Ok(fetched) => fetched,
            Err(error) => Err(ApplyError::Protocol(format!("reading the log broke off: {error}")).into()),
        }
    })
}

/// The transaction that is being read.
struct OpenTransaction {
    number: u64,
    /// The source's identifier of the transaction.
    id: Option<Gtid>,
    /// The origin attached to its rows, if they are streamed or the source reports their log event.
    origin: Option<Arc<TransactionOrigin>>,
    rows: usize,
    bytes: usize,
    stage: AssemblyMode,
}

/// What happens to the rows of the open transaction.
enum AssemblyMode {
    /// The transaction's rows are collected.
    Collect(Vec<RowOp>),
    /// The transaction is at the destination already.
    Skip,
    /// The transaction is large, and its treatment depends on where it ends. Its rows are discarded until the end
    /// is found; then it is read again.
    Measure,
    /// The transaction's rows go to the destination as they come.
    Stream(StreamedTransaction),
}

/// A large transaction that was read once, in [`AssemblyMode::Measure`], to find its end.
struct MeasuredTransaction {
    number: u64,
    /// The aborted transactions directly before it. They had the same number, so this tells it from them.
    aborts: u32,
    end: Position,
    time_us: i64,
}

/// How reading continues after an event.
enum Continuation {
    /// The next event is read.
    Go,
    /// The stop position is reached.
    Stop,
    /// A DDL statement has redefined tables, which ends the run.
    Redefined,
}

impl Continuation {
    /// The continuation after an event at a position with this order relative to the stop position.
    fn after(stop: StopOrdering) -> Self {
        match stop {
            StopOrdering::Before => Self::Go,
            StopOrdering::At | StopOrdering::After => Self::Stop,
        }
    }
}

/// Reads events from the feed and assembles them into transactions.
pub(super) struct TransactionAssembler<'a> {
    source: &'a dyn EventSource,
    config: &'a SyncConfig,
    window: PositionBounds,
    /// Transactions after the first watermark that are at the destination already.
    above: AppliedSet,
    tables: usize,
    fetching: Option<PendingFetch<'a>>,
    events: VecDeque<LogEvent>,
    open: Option<OpenTransaction>,
    /// Aborted transactions since the last position.
    aborts: u32,
    measured: Option<MeasuredTransaction>,
    /// The feed, paused while a DDL statement is handled: the events after the statement are not read ahead.
    held: Option<Box<dyn EventFeed>>,
    pub(super) generated: Option<GeneratedColumnCheck>,
    pub(super) definitions: Option<&'a dyn DdlHandler>,
    pub(super) cascades: Option<CascadeActions>,
    pub(super) drain: CancellationToken,
}

impl<'a> TransactionAssembler<'a> {
    pub(super) fn new(
        source: &'a dyn EventSource,
        config: &'a SyncConfig,
        window: PositionBounds,
        above: AppliedSet,
        tables: usize,
    ) -> Self {
        Self {
            source,
            config,
            window,
            above,
            tables,
            fetching: None,
            events: VecDeque::new(),
            open: None,
            aborts: 0,
            measured: None,
            held: None,
            generated: None,
            definitions: None,
            cascades: None,
            drain: CancellationToken::new(),
        }
    }

    /// Reads until the run ends.
    pub(super) async fn run(&mut self, running: &mut RunDispatcher<'_>) -> Result<SyncEnd, RunInterruption> {
        if self.window.stop(&running.tracker.watermark().position)? != StopOrdering::Before {
            return self.finish_at_stop(running).await;
        }

        loop {
            self.collect_rows();
            if self.events.is_empty() {
                self.read_on(running).await?;
            }

            if self.may_drain(running) {
                running.settle().await?;
                return Ok(SyncEnd::Drained(running.tracker.watermark().clone()));
            }
            let Some(event) = self.events.pop_front() else {
                if self.open.is_some() {
                    return Err(ApplyError::Protocol("the feed ended within a transaction".into()).into());
                }
                running.settle().await?;
                return Ok(SyncEnd::FeedEnded(running.tracker.watermark().clone()));
            };

            let continuation = match event {
                LogEvent::Begin { id } => {
                    self.on_begin(running, id)?;
                    Continuation::Go
                }
                LogEvent::Coordinates(event) => {
                    self.on_coordinates(running, event);
                    Continuation::Go
                }
                LogEvent::Note(_) => Continuation::Go,
                LogEvent::Row(change) => {
                    self.on_row(running, change).await?;
                    Continuation::Go
                }
                LogEvent::Abort => {
                    self.on_abort(running).await?;
                    Continuation::Go
                }
                LogEvent::Commit {
                    position,
                    source_time_us,
                } => self.on_commit(running, position, source_time_us).await?,
                LogEvent::Heartbeat {
                    position,
                    source_time_us,
                } => self.on_heartbeat(running, position, source_time_us)?,
                LogEvent::Ddl(ddl) => self.on_ddl(running, *ddl).await?,
            };

            match continuation {
                Continuation::Go => {}
                Continuation::Stop => return self.finish_at_stop(running).await,
                Continuation::Redefined => {
                    return Ok(SyncEnd::Redefined(running.tracker.watermark().clone()));
                }
            }
        }
    }

    /// Whether the run is asked to end, and no transaction after the last one read is at the destination.
    fn may_drain(&self, running: &RunDispatcher<'_>) -> bool {
        if self.open.is_some() || !self.drain.is_cancelled() {
            return false;
        }
        self.highest_applied()
            .is_none_or(|highest| highest < running.tracker.next_number())
    }

    /// The highest transaction that was applied above the watermark when the run began.
    fn highest_applied(&self) -> Option<u64> {
        self.above.ranges().last().map(|range| range.1)
    }

    async fn finish_at_stop(&mut self, running: &mut RunDispatcher<'_>) -> Result<SyncEnd, RunInterruption> {
        running.settle().await?;
        Ok(SyncEnd::Reached(running.tracker.watermark().clone()))
    }

    /// Waits for further events. There are none afterwards only when the feed has ended or the run drains.
    async fn read_on(&mut self, running: &mut RunDispatcher<'_>) -> Result<(), RunInterruption> {
        while self.events.is_empty() && !self.may_drain(running) {
            running.wait_for_memory().await?;

            let mut fetching = self.next_fetch(running);
            let Some(fetched) = running.step_or(&mut fetching).await? else {
                // The dispatcher handled something else first. Keep the fetch: it is not cancel safe.
                self.fetching = Some(fetching);
                continue;
            };

            let (feed, Some(events)) = fetched? else {
                return Ok(());
            };
            self.queue_events(running, events)?;

            if matches!(self.events.back(), Some(LogEvent::Ddl(_))) {
                self.held = Some(feed);
            } else {
                self.fetching = Some(fetch(feed, self.config.feed_bytes));
            }
        }
        Ok(())
    }

    /// Takes the fetch that is under way, or starts one from the paused feed or from a new feed.
    fn next_fetch(&mut self, running: &RunDispatcher<'_>) -> PendingFetch<'a> {
        let held = self.held.take();
        if let Some(fetching) = self.fetching.take() {
            return fetching;
        }

        let bytes = self.config.feed_bytes;
        if let Some(feed) = held {
            return fetch(feed, bytes);
        }

        // There is no feed only at the start and after a drain, so every transaction that was begun is applied.
        let from = running.tracker.watermark().position.clone();
        let source = self.source;
        Box::pin(async move {
            let feed = source.open(&from).await?;
            fetch(feed, bytes).await
        })
    }

    /// Checks fetched events, adds the changes that foreign keys made, and queues them all.
    fn queue_events(
        &mut self,
        running: &RunDispatcher<'_>,
        mut events: Vec<LogEvent>,
    ) -> Result<(), RunInterruption> {
        if let Some(generated) = &self.generated {
            generated.check(&events)?;
        }
        if let Some(cascades) = &self.cascades {
            events = cascades.add(events)?;
        }

        running.gauge.add(rows_bytes(&events));
        self.events = events.into();
        Ok(())
    }

    fn require_no_open_transaction(&self, what: &str) -> Result<(), ApplyError> {
        match self.open {
            None => Ok(()),
            Some(_) => Err(ApplyError::Protocol(format!("{what} within a transaction"))),
        }
    }

    fn on_begin(&mut self, running: &RunDispatcher<'_>, id: Option<Gtid>) -> Result<(), RunInterruption> {
        self.require_no_open_transaction("a transaction begins")?;

        let number = running.tracker.next_number();
        let stage = if self.above.contains(number) {
            AssemblyMode::Skip
        } else {
            AssemblyMode::Collect(Vec::new())
        };
        self.open = Some(OpenTransaction {
            number,
            id,
            origin: None,
            rows: 0,
            bytes: 0,
            stage,
        });
        Ok(())
    }

    fn on_coordinates(&mut self, running: &RunDispatcher<'_>, event: Box<EventCoordinates>) {
        if self.config.origins
            && let Some(open) = &mut self.open
        {
            open.origin = Some(Arc::new(TransactionOrigin {
                number: open.number,
                id: open.id.clone(),
                source_time_us: None,
                behind: running.tracker.last_position().clone(),
                event: Some(event),
                end: None,
            }));
        }
    }

    fn keeps_cascades(&self) -> bool {
        self.cascades.is_some() || self.config.range_deletes || self.config.resolves_conflicts
    }

    /// Takes the leading rows that only have to be collected, as nearly all do. Others are left to
    /// [`TransactionAssembler::on_row`].
    fn collect_rows(&mut self) {
        let keeps_cascades = self.keeps_cascades();
        let Some(OpenTransaction {
            stage: AssemblyMode::Collect(ops),
            rows,
            bytes,
            origin,
            ..
        }) = &mut self.open
        else {
            return;
        };

        while let Some(LogEvent::Row(change)) = self.events.front_mut() {
            let total_bytes = *bytes + change_bytes(change.before.as_ref(), change.after.as_ref());
            if total_bytes > self.config.large_bytes
                || *rows >= self.config.large_rows
                || change.table as usize >= self.tables
            {
                return;
            }

            *rows += 1;
            *bytes = total_bytes;
            ops.push(RowOp {
                table: change.table,
                mode: ApplyMode::Strict,
                before: change.before.take(),
                after: change.after.take(),
                origin: origin.clone(),
                cascades: change.cascades && keeps_cascades,
            });
            self.events.pop_front();
        }
    }

    /// Collects, streams or discards a row of the open transaction.
    async fn on_row(
        &mut self,
        running: &mut RunDispatcher<'_>,
        change: RowChange,
    ) -> Result<(), RunInterruption> {
        let is_relayed = self.config.resolves_conflicts && change.table == RowOp::RELAYED;
        if change.table as usize >= self.tables && !is_relayed {
            return Err(ApplyError::Protocol(format!("a change of table number {}", change.table)).into());
        }

        let bytes = change_bytes(change.before.as_ref(), change.after.as_ref());
        let keeps_cascades = self.keeps_cascades();
        let Some(open) = &mut self.open else {
            return Err(ApplyError::Protocol("a row outside a transaction".into()).into());
        };
        let op = RowOp {
            table: change.table,
            mode: ApplyMode::Strict,
            before: change.before,
            after: change.after,
            origin: open.origin.clone(),
            cascades: change.cascades && keeps_cascades,
        };

        match &mut open.stage {
            AssemblyMode::Skip | AssemblyMode::Measure => running.gauge.remove(bytes),
            AssemblyMode::Collect(ops) => {
                ops.push(op);
                open.rows += 1;
                open.bytes += bytes;
                if open.bytes > self.config.large_bytes || open.rows > self.config.large_rows {
                    self.escalate(running).await?;
                }
            }
            AssemblyMode::Stream(streaming) => match self.window.mode(&streaming.treatment, op.table) {
                Some(mode) => streaming.push(running, RowOp { mode, ..op }, bytes).await?,
                None => running.gauge.remove(bytes),
            },
        }
        Ok(())
    }

    /// Stops collecting the open transaction, which has become too large. It is streamed if its treatment is known,
    /// and measured otherwise.
    async fn escalate(&mut self, running: &mut RunDispatcher<'_>) -> Result<(), RunInterruption> {
        let Some(open) = &mut self.open else {
            return Ok(());
        };
        let AssemblyMode::Collect(ops) = std::mem::replace(&mut open.stage, AssemblyMode::Measure) else {
            return Ok(());
        };
        let number = open.number;
        let collected_bytes = open.bytes;

        let Some(treatment) = self.streaming_treatment(running, number)? else {
            running.gauge.remove(collected_bytes);
            return Ok(());
        };

        let origin = self.ensure_streaming_origin(running);
        let mut streaming =
            StreamedTransaction::begin(running, number, treatment, self.config.feed_bytes).await?;
        for op in ops {
            let bytes = change_bytes(op.before.as_ref(), op.after.as_ref());
            let origin = op.origin.clone().or_else(|| origin.clone());
            match self.window.mode(&streaming.treatment, op.table) {
                Some(mode) => {
                    let op = RowOp { mode, origin, ..op };
                    streaming.push(running, op, bytes).await?;
                }
                None => running.gauge.remove(bytes),
            }
        }

        if let Some(open) = &mut self.open {
            open.stage = AssemblyMode::Stream(streaming);
        }
        Ok(())
    }

    /// The treatment with which the open transaction can be streamed; `None` if its end must be found first.
    fn streaming_treatment(
        &mut self,
        running: &RunDispatcher<'_>,
        number: u64,
    ) -> Result<Option<TransactionTreatment>, ApplyError> {
        if let Some(measured) = &self.measured
            && measured.number == number
            && measured.aborts == self.aborts
        {
            return self.window.treatment(&measured.end).map(Some);
        }

        // Conflict resolution needs the time and position of the commit in the origin of each row.
        if self.config.resolves_conflicts {
            return Ok(None);
        }
        // Later transactions are applied already. If this one ends in an abort, its keys were never compared with
        // theirs and its rows may conflict. So it must not be written before its end is known.
        if self.highest_applied().is_some_and(|highest| highest > number) {
            return Ok(None);
        }

        self.window.treatment_before_end(running.tracker.last_position())
    }

    /// Returns the origin for the streamed rows of the open transaction. Creates it if one is needed and missing.
    fn ensure_streaming_origin(&mut self, running: &RunDispatcher<'_>) -> Option<Arc<TransactionOrigin>> {
        let open = self.open.as_mut()?;
        if self.config.origins && open.origin.is_none() {
            let mut origin = TransactionOrigin {
                number: open.number,
                id: open.id.clone(),
                source_time_us: None,
                behind: running.tracker.last_position().clone(),
                event: None,
                end: None,
            };
            if self.config.resolves_conflicts
                && let Some(measured) = &self.measured
            {
                origin.source_time_us = Some(measured.time_us);
                origin.end = Some(measured.end.clone());
            }
            open.origin = Some(Arc::new(origin));
        }
        open.origin.clone()
    }

    async fn on_abort(&mut self, running: &mut RunDispatcher<'_>) -> Result<(), RunInterruption> {
        let Some(open) = self.open.take() else {
            return Err(ApplyError::Protocol("an abort outside a transaction".into()).into());
        };

        self.aborts += 1;
        match open.stage {
            AssemblyMode::Skip | AssemblyMode::Measure => {}
            AssemblyMode::Collect(_) => running.gauge.remove(open.bytes),
            AssemblyMode::Stream(streaming) => streaming.abort(running).await?,
        }
        Ok(())
    }

    /// Ends the open transaction and hands it to the dispatcher, unless it lies after the stop position.
    async fn on_commit(
        &mut self,
        running: &mut RunDispatcher<'_>,
        position: Position,
        time_us: i64,
    ) -> Result<Continuation, RunInterruption> {
        let Some(open) = self.open.take() else {
            return Err(ApplyError::Protocol("a commit outside a transaction".into()).into());
        };

        let stop = self.window.stop(&position)?;
        if stop == StopOrdering::After {
            if let AssemblyMode::Stream(streaming) = open.stage {
                streaming.abort(running).await?;
            }
            return Ok(Continuation::Stop);
        }

        running.make_room().await?;
        let aborts = std::mem::take(&mut self.aborts);
        match open.stage {
            AssemblyMode::Measure => {
                self.measured = Some(MeasuredTransaction {
                    number: open.number,
                    aborts,
                    end: position,
                    time_us,
                });
                self.reopen(running).await?;
                return Ok(Continuation::Go);
            }
            AssemblyMode::Skip => {
                let number = running.tracker.begin(position, time_us);
                running.pass(number);
            }
            AssemblyMode::Stream(streaming) => {
                let number = running.tracker.begin(position, time_us);
                streaming.commit(running, number).await?;
            }
            AssemblyMode::Collect(mut ops) => {
                let treatment = self.window.treatment(&position)?;
                let origin = if self.config.origins && !ops.is_empty() {
                    Some(self.committed_origin(running, open.number, open.id, &position, time_us))
                } else {
                    None
                };
                let event_origins = CommittedOrigins::new(&position, time_us);
                let skipped_bytes = self.prepare_rows(running, &mut ops, &treatment, origin, event_origins);

                let end = position.clone();
                let number = running.tracker.begin(position, time_us);
                if ops.is_empty() {
                    running.pass(number);
                } else {
                    let transaction = QueuedTransaction {
                        number,
                        previous: 0,
                        ops,
                        bytes: open.bytes - skipped_bytes,
                        end,
                    };
                    running.dispatch(transaction).await?;
                }
            }
        }
        Ok(Continuation::after(stop))
    }

    /// The origin of a collected transaction that commits at `end`.
    fn committed_origin(
        &self,
        running: &RunDispatcher<'_>,
        number: u64,
        id: Option<Gtid>,
        end: &Position,
        time_us: i64,
    ) -> Arc<TransactionOrigin> {
        let end = if self.config.resolves_conflicts {
            Some(end.clone())
        } else {
            None
        };
        Arc::new(TransactionOrigin {
            number,
            id,
            source_time_us: Some(time_us),
            behind: running.tracker.last_position().clone(),
            event: None,
            end,
        })
    }

    /// Sets the mode and origin of collected rows, and removes the rows that the treatment skips. A row without the
    /// origin of a log event gets `origin`. Returns the bytes of the removed rows.
    fn prepare_rows(
        &self,
        running: &RunDispatcher<'_>,
        ops: &mut Vec<RowOp>,
        treatment: &TransactionTreatment,
        origin: Option<Arc<TransactionOrigin>>,
        mut event_origins: CommittedOrigins<'_>,
    ) -> usize {
        let mut skipped_bytes = 0;
        ops.retain_mut(|op| {
            let Some(mode) = self.window.mode(treatment, op.table) else {
                let bytes = change_bytes(op.before.as_ref(), op.after.as_ref());
                running.gauge.remove(bytes);
                skipped_bytes += bytes;
                return false;
            };

            op.mode = mode;
            op.origin = match op.origin.take() {
                Some(of_event) => Some(event_origins.complete(of_event)),
                None => origin.clone(),
            };
            true
        });
        skipped_bytes
    }

    /// Closes the feed, so that the last transaction is read again from its beginning.
    async fn reopen(&mut self, running: &mut RunDispatcher<'_>) -> Result<(), RunInterruption> {
        running.drain().await?;

        let unread: Vec<LogEvent> = std::mem::take(&mut self.events).into();
        running.gauge.remove(rows_bytes(&unread));
        self.fetching = None;
        self.held = None;
        Ok(())
    }

    fn on_heartbeat(
        &mut self,
        running: &mut RunDispatcher<'_>,
        position: Position,
        time_us: i64,
    ) -> Result<Continuation, RunInterruption> {
        self.require_no_open_transaction("a heartbeat")?;
        let stop = self.window.stop(&position)?;
        if stop == StopOrdering::After {
            return Ok(Continuation::Stop);
        }

        self.aborts = 0;
        running.heartbeat(position, time_us);
        Ok(Continuation::after(stop))
    }

    async fn on_ddl(
        &mut self,
        running: &mut RunDispatcher<'_>,
        ddl: LoggedDdl,
    ) -> Result<Continuation, RunInterruption> {
        self.require_no_open_transaction("a statement")?;
        let stop = self.window.stop(&ddl.position)?;
        if stop == StopOrdering::After {
            return Ok(Continuation::Stop);
        }

        let Some(handler) = self.definitions else {
            running.settle().await?;
            return Err(ApplyError::not_followed(&ddl).into());
        };
        let after = if handler.concerns(&ddl) {
            replicate_ddl(running, handler, &ddl).await?
        } else {
            AfterDdl::Continue
        };

        self.aborts = 0;
        running.heartbeat(ddl.position, ddl.source_time_us);
        if after == AfterDdl::Redefined {
            running.settle().await?;
            return Ok(Continuation::Redefined);
        }
        Ok(Continuation::after(stop))
    }
}

/// Makes everything before a DDL statement durable, then lets the handler replicate the statement.
async fn replicate_ddl(
    running: &mut RunDispatcher<'_>,
    handler: &dyn DdlHandler,
    ddl: &LoggedDdl,
) -> Result<AfterDdl, RunInterruption> {
    running.settle().await?;
    let durable = running.tracker.watermark().clone();

    // The lanes are idle meanwhile. If the connection of one breaks, the run ends and the next run gets the statement again.
    let mut replicating = handler.on_ddl(ddl, &durable);
    loop {
        if let Some(after) = running.step_or(&mut replicating).await? {
            return Ok(after?);
        }
    }
}

fn rows_bytes(events: &[LogEvent]) -> usize {
    events
        .iter()
        .map(|event| match event {
            LogEvent::Row(change) => change_bytes(change.before.as_ref(), change.after.as_ref()),
            _ => 0,
        })
        .sum()
}
