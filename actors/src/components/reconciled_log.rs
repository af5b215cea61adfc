//! Bridges a gap in the source's log by comparing rows.
//!
//! The destination equals the source as of the applied position, and the change log begins later, so the changes in
//! between are lost. They are replaced by one transaction that holds the difference between the current destination and
//! the source as of a later position, and that ends at that position. It is applied like any other: atomically with its
//! position. The reasoning is in `node/docs/design/oceanbase-source.md`.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use oms_apply::{EventFeed, EventSource};
use oms_core::{Failure, LogEvent, Position, Row, RowChange, Sink, Source, TablePair, codes};
use oms_verify::{Charsets, Reconciler, ReconcilerOutput, SourceAndSink};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::log_feed::LogEventSource;
use crate::{ComponentLog, Live};

/// Changes on their way from the comparison.
const WAITING: usize = 4;
/// Bytes of events that are read at once while a place to go on from is looked for.
const LOOK_BYTES: usize = 1 << 20;

/// Opens a source whose readers see all rows as of a position.
pub type AsOfSourceFactory = Arc<dyn Fn(&Position) -> Result<Arc<dyn Source>, Failure> + Send + Sync>;

/// The settings for reconciling rows when the source has lost the changes that are needed next.
#[derive(Clone)]
pub struct ReconcileSettings {
    /// Whether that is wanted. Otherwise it stops.
    pub wanted: Live<bool>,
    /// DDL is replicated, so the tables must be the same before and after the gap.
    pub follows_ddl: bool,
    /// Shows the source as it was.
    pub as_of: AsOfSourceFactory,
    /// Decodes texts where both sides use different character sets.
    pub charsets: Arc<dyn Charsets>,
}

/// The change log, with any gap filled by comparing the rows of the source and the destination.
pub(crate) struct ReconciledLog {
    pub(crate) log: LogEventSource,
    /// `None`: what is lacking stops the component.
    pub(crate) how: Option<ReconcileSettings>,
    pub(crate) pairs: Arc<Vec<TablePair>>,
    pub(crate) sink: Arc<dyn Sink>,
    /// Transactions of the lost log that are applied beyond the position to go on from: so many numbers are taken.
    pub(crate) ahead: u64,
}

#[async_trait]
impl EventSource for ReconciledLog {
    async fn open(&self, from: &Position) -> Result<Box<dyn EventFeed>, Failure> {
        let opened = self.log.open(from).await;
        let Some(how) = &self.how else { return opened };
        // It may have been asked for while the log was waited for.
        let (feed, comparison) = match opened {
            Ok(feed) => (feed, None),
            Err(failure) if failure.code() == codes::apply::POSITION_BEHIND_STORE && how.wanted.now() => {
                let (feed, comparison) = self.compare(how, from).await?;
                (feed, Some(comparison))
            }
            Err(failure) => return Err(failure),
        };
        Ok(Box::new(ReconciledFeed {
            feed,
            comparison,
            wanted: how.wanted.clone(),
        }))
    }
}

impl ReconciledLog {
    /// Begins to compare as of a position from which the log is there.
    async fn compare(
        &self,
        how: &ReconcileSettings,
        from: &Position,
    ) -> Result<(Box<dyn EventFeed>, Comparison), Failure> {
        // The log comes to the present within a round. Earlier positions that it has may not be shown any more.
        let now = self.log.source.current_position().await?;
        let mut feed = self.log.open_at(&now, false).await?;
        let (at, source_time_us, rest) = next_border(&mut *feed).await?;
        if how.follows_ddl
            && !matches!((from, &at), (Position::Scn(a), Position::Scn(b)) if a.shape == b.shape)
        {
            let words = format!(
                "tables were created or redefined after {from}, and that DDL is lost with the changes. Apply it at the destination, \
                 then recopy all tables; for a reverse project use `restart-capture`, `verify` and `repair`"
            );
            return Err(Failure::new(codes::apply::POSITION_BEHIND_STORE, words));
        }
        self.log.log.warn(format!(
            "the source has lost the changes after {from}: all rows are compared with those it had at {at}"
        ));
        let sides = SourceAndSink {
            source: (how.as_of)(&at)?,
            sink: self.sink.clone(),
        };
        let (sender, changes) = mpsc::channel(WAITING);
        let reconciler = Reconciler::new(self.pairs.clone(), Arc::new(sides), how.charsets.clone());
        let running = AbortOnDropHandle::new(tokio::spawn(reconciler.run(sender)));
        let comparison = Comparison {
            changes,
            running,
            begun: false,
            ahead: (self.ahead, from.clone()),
            at,
            source_time_us,
            rest,
            pairs: self.pairs.clone(),
            changed: BTreeMap::new(),
            log: self.log.log.clone(),
        };
        Ok((feed, comparison))
    }
}

/// The next position of the log, and the events that were read behind it.
async fn next_border(feed: &mut dyn EventFeed) -> Result<(Position, i64, Vec<LogEvent>), Failure> {
    while let Some(events) = feed.next(LOOK_BYTES).await.map_err(again)? {
        let mut events = events.into_iter();
        while let Some(event) = events.next() {
            if let LogEvent::Commit {
                position,
                source_time_us,
            }
            | LogEvent::Heartbeat {
                position,
                source_time_us,
            } = event
            {
                return Ok((position, source_time_us, events.collect()));
            }
        }
    }
    Err(Failure::new(codes::apply::INTERNAL, "the change log has ended"))
}

/// What another attempt fixes: the log was begun anew, or the source has meanwhile lost what it was to be compared as of.
fn again(failure: Failure) -> Failure {
    let passes = [
        codes::apply::POSITION_BEHIND_STORE,
        codes::src::LOG_PURGED,
        codes::src::REDEFINED,
        // Changes of before a table was redefined, which will not be needed.
        codes::schema::DEFINITION_DIFFERS,
    ];
    if passes.contains(&failure.code()) {
        Failure::new(codes::src::TRANSIENT, failure.to_string())
    } else {
        failure
    }
}

/// A comparison that takes the place of lost changes.
struct Comparison {
    changes: mpsc::Receiver<ReconcilerOutput>,
    running: AbortOnDropHandle<Result<(), Failure>>,
    begun: bool,
    /// How many numbers are taken, and by transactions from which position on.
    ahead: (u64, Position),
    at: Position,
    source_time_us: i64,
    /// Events behind that position which were read already.
    rest: Vec<LogEvent>,
    pairs: Arc<Vec<TablePair>>,
    /// By table: rows that had to be changed.
    changed: BTreeMap<u32, u64>,
    log: Arc<ComponentLog>,
}

impl Comparison {
    /// The next events of its transaction; `true`: these are the last.
    async fn next(&mut self, max_bytes: usize) -> Result<(Vec<LogEvent>, bool), Failure> {
        let mut events = Vec::new();
        if !std::mem::replace(&mut self.begun, true) {
            // Transactions are known by their numbers. What had these is at the destination, or not: the comparison tells.
            for _ in 0..self.ahead.0 {
                events.push(LogEvent::Begin { id: None });
                events.push(LogEvent::Commit {
                    position: self.ahead.1.clone(),
                    source_time_us: self.source_time_us,
                });
            }
            events.push(LogEvent::Begin { id: None });
        }
        let mut bytes = 0;
        while bytes < max_bytes {
            match self.changes.recv().await {
                Some(ReconcilerOutput::Change(change)) => {
                    bytes += size(&change);
                    *self.changed.entry(change.table).or_default() += 1;
                    events.push(LogEvent::Row(change));
                }
                Some(ReconcilerOutput::Anew) => {
                    self.changed.clear();
                    events.extend([LogEvent::Abort, LogEvent::Begin { id: None }]);
                }
                None => {
                    let ran = (&mut self.running).await;
                    ran.map_err(|e| Failure::new(codes::apply::INTERNAL, e.to_string()))??;
                    self.log.info(self.words());
                    events.push(LogEvent::Commit {
                        position: self.at.clone(),
                        source_time_us: self.source_time_us,
                    });
                    events.append(&mut self.rest);
                    return Ok((events, true));
                }
            }
        }
        Ok((events, false))
    }

    fn words(&self) -> String {
        let table = |(number, rows): (&u32, &u64)| {
            let name = self
                .pairs
                .get(*number as usize)
                .map(|p| p.source.name.to_string());
            format!("{}: {rows}", name.unwrap_or_default())
        };
        let changed: Vec<String> = self.changed.iter().map(table).collect();
        let changed = if changed.is_empty() {
            "no row differed".to_owned()
        } else {
            format!(
                "changes of rows that make up for what was lost: {}",
                changed.join(", ")
            )
        };
        format!("compared with the source as of {}; {changed}", self.at)
    }
}

fn size(change: &RowChange) -> usize {
    let rows = [&change.before, &change.after].into_iter().flatten();
    rows.map(Row::size).sum()
}

struct ReconciledFeed {
    feed: Box<dyn EventFeed>,
    /// Comes before what the log gives.
    comparison: Option<Comparison>,
    /// Whether to begin again where it can go on only by comparing.
    wanted: Live<bool>,
}

impl ReconciledFeed {
    fn judged(&self, failure: Failure) -> Failure {
        if self.wanted.now() {
            again(failure)
        } else {
            failure
        }
    }
}

#[async_trait]
impl EventFeed for ReconciledFeed {
    async fn next(&mut self, max_bytes: usize) -> Result<Option<Vec<LogEvent>>, Failure> {
        let Some(comparison) = &mut self.comparison else {
            let read = self.feed.next(max_bytes).await;
            return read.map_err(|failure| self.judged(failure));
        };
        let (events, is_last) = comparison.next(max_bytes).await.map_err(again)?;
        if is_last {
            self.comparison = None;
        }
        Ok(Some(events))
    }
}
