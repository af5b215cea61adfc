//! Assembles log events into transactions and dispatches them.

use std::{collections::VecDeque, pin::Pin, sync::Arc};

use oms_core::{
    AppliedSet, ApplyMode, EventCoordinates, Failure, Gtid, LogEvent, LoggedDdl, Position, RowChange, RowOp,
    TransactionOrigin,
};

use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    AfterDdl, DdlHandler, EventFeed, EventSource, SyncConfig, SyncEnd,
    event_origins::CommittedOrigins,
    lane::QueuedTransaction,
    running::{RunDispatcher, RunInterruption},
    stream::StreamedTransaction,
    window::{PositionBounds, StopOrdering},
};
use crate::{ApplyError, cascade::CascadeActions};

/// Bytes that a change occupies besides its rows' buffers.
const CHANGE_OVERHEAD: usize = size_of::<RowOp>();

fn change_bytes(before: Option<&oms_core::Row>, after: Option<&oms_core::Row>) -> usize {
    before.map_or(0, oms_core::Row::size) + after.map_or(0, oms_core::Row::size) + CHANGE_OVERHEAD
}

type FetchResult = Result<(Box<dyn EventFeed>, Option<Vec<LogEvent>>), Failure>;
type PendingFetch<'a> = Pin<Box<dyn Future<Output = FetchResult> + Send + 'a>>;

/// Reads on while what was read is given to the lanes: decoding has a thread of its own where there are several.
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
    /// The source's name of it.
    id: Option<Gtid>,
    /// The origin attached to its rows, if they are streamed or the source reports their log event.
    origin: Option<Arc<TransactionOrigin>>,
    rows: usize,
    bytes: usize,
    stage: AssemblyMode,
}

enum AssemblyMode {
    /// The transaction's rows are collected.
    Collect(Vec<RowOp>),
    /// The transaction is at the destination already.
    Skip,
    /// Only its end is looked for: it is large, and how it is treated depends on its end.
    Measure,
    /// The transaction's rows go to the destination as they come.
    Stream(StreamedTransaction),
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
    /// Where and when a large transaction ends that was read once for this, and which one: its number, and
    /// the aborted ones directly before it.
    measured: Option<(u64, u32, Position, i64)>,
    /// The feed, while a DDL statement is dealt with: what follows it is not read ahead.
    held: Option<Box<dyn EventFeed>>,
    pub(super) generated: Option<super::generated::GeneratedColumnCheck>,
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
            let end = match event {
                LogEvent::Begin { id } => self.on_begin(running, id)?,
                LogEvent::Coordinates(event) => {
                    self.on_coordinates(running, event);
                    false
                }
                LogEvent::Note(_) => false,
                LogEvent::Row(change) => self.on_row(running, change).await?,
                LogEvent::Abort => self.on_abort(running).await?,
                LogEvent::Commit {
                    position,
                    source_time_us,
                } => self.on_commit(running, position, source_time_us).await?,
                LogEvent::Heartbeat {
                    position,
                    source_time_us,
                } => self.on_heartbeat(running, position, source_time_us)?,
                LogEvent::Ddl(ddl) => match self.on_ddl(running, *ddl).await? {
                    DdlContinuation::Stop => true,
                    DdlContinuation::Go => false,
                    DdlContinuation::Redefined => {
                        return Ok(SyncEnd::Redefined(running.tracker.watermark().clone()));
                    }
                },
            };
            if end {
                return self.finish_at_stop(running).await;
            }
        }
    }

    /// Whether the run is asked to end, and no transaction after the last one read is at the destination.
    fn may_drain(&self, running: &RunDispatcher<'_>) -> bool {
        let is_passed = |range: &(u64, u64)| range.1 < running.tracker.next_number();
        self.open.is_none() && self.drain.is_cancelled() && self.above.ranges().last().is_none_or(is_passed)
    }

    async fn finish_at_stop(&mut self, running: &mut RunDispatcher<'_>) -> Result<SyncEnd, RunInterruption> {
        running.settle().await?;
        Ok(SyncEnd::Reached(running.tracker.watermark().clone()))
    }

    /// Waits for further events. There are none afterwards only when the feed has ended or the run drains.
    async fn read_on(&mut self, running: &mut RunDispatcher<'_>) -> Result<(), RunInterruption> {
        while self.events.is_empty() && !self.may_drain(running) {
            running.wait_for_memory().await?;
            let mut fetching = match (self.fetching.take(), self.held.take()) {
                (Some(fetching), _) => fetching,
                (None, Some(feed)) => fetch(feed, self.config.feed_bytes),
                (None, None) => {
                    // Only at the start and after a drain, so everything begun is applied.
                    let from = running.tracker.watermark().position.clone();
                    let (source, bytes) = (self.source, self.config.feed_bytes);
                    Box::pin(async move { fetch(source.open(&from).await?, bytes).await })
                }
            };
            match running.step_or(&mut fetching).await? {
                None => self.fetching = Some(fetching),
                Some(fetched) => {
                    let (feed, Some(events)) = fetched? else {
                        return Ok(());
                    };
                    if let Some(generated) = &self.generated {
                        generated.check(&events)?;
                    }
                    let events = match &self.cascades {
                        Some(cascades) => cascades.add(events)?,
                        None => events,
                    };
                    running.gauge.add(rows_bytes(&events));
                    self.events = events.into();
                    if matches!(self.events.back(), Some(LogEvent::Ddl(_))) {
                        self.held = Some(feed);
                    } else {
                        self.fetching = Some(fetch(feed, self.config.feed_bytes));
                    }
                }
            }
        }
        Ok(())
    }

    fn require_no_open_transaction(&self, what: &str) -> Result<(), ApplyError> {
        match self.open {
            None => Ok(()),
            Some(_) => Err(ApplyError::Protocol(format!("{what} within a transaction"))),
        }
    }

    fn on_begin(&mut self, running: &RunDispatcher<'_>, id: Option<Gtid>) -> Result<bool, RunInterruption> {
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
        Ok(false)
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
            let all = *bytes + change_bytes(change.before.as_ref(), change.after.as_ref());
            if all > self.config.large_bytes
                || *rows >= self.config.large_rows
                || change.table as usize >= self.tables
            {
                return;
            }
            (*rows, *bytes) = (*rows + 1, all);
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

    async fn on_row(
        &mut self,
        running: &mut RunDispatcher<'_>,
        change: RowChange,
    ) -> Result<bool, RunInterruption> {
        let bytes = change_bytes(change.before.as_ref(), change.after.as_ref());
        let keeps_cascades = self.keeps_cascades();
        let is_relayed = self.config.resolves_conflicts && change.table == RowOp::RELAYED;
        if change.table as usize >= self.tables && !is_relayed {
            return Err(ApplyError::Protocol(format!("a change of table number {}", change.table)).into());
        }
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
        Ok(false)
    }

    /// The open transaction has become too large to collect.
    async fn escalate(&mut self, running: &mut RunDispatcher<'_>) -> Result<(), RunInterruption> {
        let Some(open) = &mut self.open else {
            return Ok(());
        };
        let AssemblyMode::Collect(ops) = std::mem::replace(&mut open.stage, AssemblyMode::Measure) else {
            return Ok(());
        };
        let known = match &self.measured {
            Some((number, aborts, end, _)) if (*number, *aborts) == (open.number, self.aborts) => {
                Some(self.window.treatment(end)?)
            }
            _ if self.config.resolves_conflicts => None,
            // Later ones are applied already. If this one will be aborted it was never compared
            // with them and may not fit; so it must not be written before its end is known.
            _ if self.above.ranges().last().is_some_and(|r| r.1 > open.number) => None,
            _ => self
                .window
                .treatment_before_end(running.tracker.last_position())?,
        };
        let Some(treatment) = known else {
            running.gauge.remove(open.bytes);
            return Ok(());
        };
        let number = open.number;
        if self.config.origins && open.origin.is_none() {
            let measured = self.measured.as_ref().filter(|_| self.config.resolves_conflicts);
            open.origin = Some(Arc::new(TransactionOrigin {
                number,
                id: open.id.clone(),
                source_time_us: measured.map(|m| m.3),
                behind: running.tracker.last_position().clone(),
                event: None,
                end: measured.map(|m| m.2.clone()),
            }));
        }
        let origin = open.origin.clone();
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

    async fn on_abort(&mut self, running: &mut RunDispatcher<'_>) -> Result<bool, RunInterruption> {
        let Some(open) = self.open.take() else {
            return Err(ApplyError::Protocol("an abort outside a transaction".into()).into());
        };
        self.aborts += 1;
        match open.stage {
            AssemblyMode::Skip | AssemblyMode::Measure => {}
            AssemblyMode::Collect(_) => running.gauge.remove(open.bytes),
            AssemblyMode::Stream(streaming) => streaming.abort(running).await?,
        }
        Ok(false)
    }

    async fn on_commit(
        &mut self,
        running: &mut RunDispatcher<'_>,
        position: Position,
        time_us: i64,
    ) -> Result<bool, RunInterruption> {
        let Some(open) = self.open.take() else {
            return Err(ApplyError::Protocol("a commit outside a transaction".into()).into());
        };
        let stop = self.window.stop(&position)?;
        if stop == StopOrdering::After {
            if let AssemblyMode::Stream(streaming) = open.stage {
                streaming.abort(running).await?;
            }
            return Ok(true);
        }
        running.make_room().await?;
        let aborts = std::mem::take(&mut self.aborts);
        match open.stage {
            AssemblyMode::Measure => {
                self.measured = Some((open.number, aborts, position, time_us));
                self.reopen(running).await?;
                return Ok(false);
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
                let mut bytes = open.bytes;
                let origin = (self.config.origins && !ops.is_empty()).then(|| {
                    Arc::new(TransactionOrigin {
                        number: open.number,
                        id: open.id,
                        source_time_us: Some(time_us),
                        behind: running.tracker.last_position().clone(),
                        event: None,
                        end: self.config.resolves_conflicts.then(|| position.clone()),
                    })
                });
                let mut events = CommittedOrigins::new(&position, time_us);
                ops.retain_mut(|op| match self.window.mode(&treatment, op.table) {
                    Some(mode) => {
                        op.mode = mode;
                        op.origin = match op.origin.take() {
                            Some(of_event) => Some(events.complete(of_event)),
                            None => origin.clone(),
                        };
                        true
                    }
                    None => {
                        let dropped = change_bytes(op.before.as_ref(), op.after.as_ref());
                        running.gauge.remove(dropped);
                        bytes -= dropped;
                        false
                    }
                });
                let end = position.clone();
                let number = running.tracker.begin(position, time_us);
                if ops.is_empty() {
                    running.pass(number);
                } else {
                    let transaction = QueuedTransaction {
                        number,
                        previous: 0,
                        ops,
                        bytes,
                        end,
                    };
                    running.dispatch(transaction).await?;
                }
            }
        }
        Ok(stop == StopOrdering::At)
    }

    /// Reads the last transaction again from its beginning.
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
    ) -> Result<bool, RunInterruption> {
        self.require_no_open_transaction("a heartbeat")?;
        match self.window.stop(&position)? {
            StopOrdering::After => Ok(true),
            stop => {
                self.aborts = 0;
                running.heartbeat(position, time_us);
                Ok(stop == StopOrdering::At)
            }
        }
    }

    async fn on_ddl(
        &mut self,
        running: &mut RunDispatcher<'_>,
        ddl: LoggedDdl,
    ) -> Result<DdlContinuation, RunInterruption> {
        self.require_no_open_transaction("a statement")?;
        let stop = self.window.stop(&ddl.position)?;
        if stop == StopOrdering::After {
            return Ok(DdlContinuation::Stop);
        }
        let mut after = AfterDdl::Continue;
        match self.definitions {
            None => {
                running.settle().await?;
                return Err(ApplyError::not_followed(&ddl).into());
            }
            Some(definitions) if definitions.concerns(&ddl) => {
                running.settle().await?;
                let durable = running.tracker.watermark().clone();
                let mut carried = definitions.on_ddl(&ddl, &durable);
                // Lanes rest meanwhile; a lane whose connection breaks ends the run, which carries on with the statement.
                after = loop {
                    if let Some(after) = running.step_or(&mut carried).await? {
                        break after?;
                    }
                };
            }
            Some(_) => {}
        }
        self.aborts = 0;
        running.heartbeat(ddl.position, ddl.source_time_us);
        if after == AfterDdl::Redefined {
            running.settle().await?;
            return Ok(DdlContinuation::Redefined);
        }
        Ok(match stop {
            StopOrdering::At => DdlContinuation::Stop,
            StopOrdering::Before | StopOrdering::After => DdlContinuation::Go,
        })
    }
}

/// How reading continues after a DDL statement.
enum DdlContinuation {
    Go,
    Stop,
    Redefined,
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
