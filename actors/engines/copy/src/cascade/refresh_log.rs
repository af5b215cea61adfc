//! Reads the changes that a cascade set's tables and their parents got during the copy.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use oms_apply::EventFeed;
use oms_core::{
    Capture, CapturedRecord, DecodeProgress, Failure, LogDecoder, LogEvent, LoggedDdl, Position, TableMap,
    codes,
};
use tokio::time::{Instant, timeout};

use super::{
    added_columns::{NewColumn, places, project},
    chunked::RefreshError,
    refresh_plan::RefreshPlan,
    stale_rows::{LoggedActions, StaleRows},
};
use crate::pass::ImportPass;

/// Bytes of rows that are decoded at a time.
const FEED_BYTES: usize = 1 << 20;
/// Bytes of keys, and time, after which what was collected is refreshed.
const SEGMENT_BYTES: usize = 2 << 20;
const SEGMENT_TIME: Duration = Duration::from_secs(10);
/// A change log that is silent for so long may be full, which only the end of the import cures.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// An import's access to the change log, which lets it copy cascade sets by chunks.
#[async_trait]
pub trait ImportLog: Send + Sync + std::fmt::Debug {
    /// A position whose changes are in every row that the import reads.
    fn start(&self) -> Position;

    /// Whether the source and the destination are the same database product.
    fn is_same_product(&self) -> bool;

    /// Opens a feed of these tables' changes after a position. It may begin earlier.
    async fn open(&self, tables: Arc<TableMap>, from: &Position) -> Result<Box<dyn EventFeed>, Failure>;

    /// The columns that a statement adds, if any. `None` if it may also change a value, a unique key or a foreign key.
    fn added_columns(&self, ddl: &LoggedDdl) -> Option<Vec<NewColumn>>;

    /// Whether chunks may come from a standby, and so lack changes that an earlier snapshot had.
    fn may_lag(&self) -> bool;

    /// Reports to the user why tables are copied again, or in one snapshot.
    fn warn(&self, text: String);
}

/// The source's own log.
struct CaptureFeed {
    capture: Box<dyn Capture>,
    decoder: Box<dyn LogDecoder>,
    /// A record that is decoded in part.
    begun: Option<CapturedRecord>,
}

#[async_trait]
impl EventFeed for CaptureFeed {
    async fn next(&mut self, max_bytes: usize) -> Result<Option<Vec<LogEvent>>, Failure> {
        let mut events = Vec::new();
        while events.is_empty() {
            let record = match self.begun.take() {
                Some(record) => record,
                None => self.capture.next().await?,
            };
            if self.decoder.decode_part(&record, &mut events, max_bytes)? == DecodeProgress::More {
                self.begun = Some(record);
            }
        }
        Ok(Some(events))
    }
}

/// A cursor over logged changes. It reads the change log, and the source's own log once that fails.
pub(crate) struct LogCursor<'c> {
    pass: &'c ImportPass,
    log: &'c dyn ImportLog,
    plan: &'c RefreshPlan,
    tables: Arc<TableMap>,
    /// The import's numbers of those tables.
    numbers: Vec<usize>,
    /// The places of the import's columns in the logged rows of tables that have got more, by the import's number.
    places: BTreeMap<usize, Vec<usize>>,
    /// The position before the first statement that added a column.
    before_added: Option<Position>,
    feed: Option<Box<dyn EventFeed>>,
    events: VecDeque<LogEvent>,
    /// The failure after which the change log is no longer read.
    change_log_failure: Option<Failure>,
    /// The end of the last transaction that was collected.
    pub(crate) reached: Position,
    pub(crate) is_in_transaction: bool,
    pub(super) seen: LoggedActions,
}

fn order(a: &Position, b: &Position) -> Result<Ordering, RefreshError> {
    let unordered = || RefreshError::Unusable(format!("the positions {a} and {b} cannot be compared"));
    a.partial_cmp(b).ok_or_else(unordered)
}

impl<'c> LogCursor<'c> {
    pub(crate) fn new(
        pass: &'c ImportPass,
        log: &'c dyn ImportLog,
        plan: &'c RefreshPlan,
        from: Position,
    ) -> Self {
        let numbers = plan.watched();
        let pairs = numbers.iter().filter_map(|number| pass.tables.get(*number));
        Self {
            pass,
            log,
            plan,
            tables: Arc::new(TableMap::new(pairs.map(|pair| pair.source.clone()).collect())),
            numbers,
            places: BTreeMap::new(),
            before_added: None,
            feed: None,
            events: VecDeque::new(),
            change_log_failure: None,
            reached: from,
            is_in_transaction: false,
            seen: LoggedActions::default(),
        }
    }

    /// The position from which a new cursor can go on. It would not know the columns that were added before.
    pub(crate) fn checkpoint(&self) -> Position {
        self.before_added.as_ref().unwrap_or(&self.reached).clone()
    }

    /// Collects the next segment of the log, and returns whether it includes the last change up to `end`.
    ///
    /// A segment may end inside a transaction, and `end` must then stay the same for the next one.
    pub(super) async fn collect(&mut self, end: &Position) -> Result<(StaleRows, bool), RefreshError> {
        let (mut stale, began) = (StaleRows::default(), Instant::now());
        while order(&self.reached, end)?.is_lt() {
            if stale.bytes >= SEGMENT_BYTES || (self.events.is_empty() && began.elapsed() >= SEGMENT_TIME) {
                return Ok((stale, false));
            }
            let (position, added) = match self.next(end).await? {
                LogEvent::Begin { .. } => {
                    self.is_in_transaction = true;
                    continue;
                }
                LogEvent::Coordinates(_) | LogEvent::Note(_) => continue,
                LogEvent::Abort => {
                    self.is_in_transaction = false;
                    continue;
                }
                LogEvent::Row(mut change) => {
                    let unknown =
                        || RefreshError::Unusable("the log has a change of an unknown table".to_owned());
                    let table = *self.numbers.get(change.table as usize).ok_or_else(unknown)?;
                    if let Some(places) = self.places.get(&table) {
                        project(&mut change, places)?;
                    }
                    stale.note(self.plan, table, &change, &mut self.seen)?;
                    continue;
                }
                LogEvent::Commit { position, .. } | LogEvent::Heartbeat { position, .. } => {
                    (position, Some(Vec::new()))
                }
                LogEvent::Ddl(ddl) if ddl.context.unrelated => (ddl.position.clone(), Some(Vec::new())),
                LogEvent::Ddl(ddl) => (ddl.position.clone(), self.log.added_columns(&ddl)),
            };
            self.is_in_transaction = false;
            if order(&position, end)?.is_gt() {
                // A snapshot at `end` lacks this transaction, so a later one must get it again.
                self.rewind();
                break;
            }
            if order(&position, &self.reached)?.is_gt() {
                let is_followed = match added {
                    Some(added) => self.add_columns(&added).await?,
                    None => false,
                };
                if !is_followed {
                    let reason =
                        format!("a statement that ends at {position} has changed one of them or a parent");
                    return Err(RefreshError::Redefined(reason, end.clone()));
                }
                self.reached = position;
            }
        }
        Ok((stale, true))
    }

    /// Decodes the rows after the statement that follows `reached` with its columns. `false` if their definitions are unknown.
    async fn add_columns(&mut self, added: &[NewColumn]) -> Result<bool, Failure> {
        let pass = self.pass;
        for column in added {
            let Some(at) = self.tables.find(&column.table).map(|at| at as usize) else {
                continue;
            };
            let present = match pass.source.load_tables(std::slice::from_ref(&column.table)).await {
                Ok(present) => present,
                Err(failure) if failure.is_transient() => return Err(failure),
                Err(_) => return Ok(false),
            };
            let mut tables: Vec<_> = self.tables.iter().cloned().collect();
            let widened = self.numbers.get(at).and_then(|number| {
                let table = tables.get_mut(at)?;
                *table = Arc::new(column.add_to(table, present.first()?)?);
                Some((*number, places(&pass.tables.get(*number)?.source, table)?))
            });
            let Some((number, found)) = widened else {
                return Ok(false);
            };
            self.places.insert(number, found);
            self.tables = Arc::new(TableMap::new(tables));
            self.before_added = Some(self.checkpoint());
            self.rewind();
        }
        Ok(true)
    }

    fn rewind(&mut self) {
        self.feed = None;
        self.events.clear();
    }

    async fn next(&mut self, end: &Position) -> Result<LogEvent, RefreshError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            if self.change_log_failure.is_none() {
                let silent = || Failure::new(codes::dst::TRANSIENT, "the change log gives no changes");
                let read = timeout(STALL_TIMEOUT, self.read()).await;
                let Err(failure) = read.unwrap_or_else(|_| Err(silent())) else {
                    continue;
                };
                tracing::warn!(code = %failure.code(), "the import reads the source's log itself: {failure}");
                self.change_log_failure = Some(failure);
                self.rewind();
                return Ok(LogEvent::Abort);
            }
            let Err(failure) = self.read().await else {
                continue;
            };
            return Err(match self.change_log_failure.take() {
                _ if failure.is_transient() => failure.into(),
                // The change log may still have it.
                Some(first) if first.is_transient() && failure.code() == codes::src::LOG_PURGED => {
                    first.into()
                }
                _ if failure.code() == codes::schema::DEFINITION_DIFFERS => RefreshError::Redefined(
                    format!("their changes have other columns ({failure})"),
                    end.clone(),
                ),
                _ => RefreshError::Unusable(format!("their changes cannot be read ({failure})")),
            });
        }
    }

    async fn read(&mut self) -> Result<(), Failure> {
        let (source, log) = (self.pass.source.clone(), self.log);
        let (tables, from) = (self.tables.clone(), self.reached.clone());
        let mut feed: Box<dyn EventFeed> = match self.feed.take() {
            Some(feed) => feed,
            None if self.change_log_failure.is_none() => log.open(tables, &from).await?,
            None => {
                let capture = source.open_capture(&from).await?;
                Box::new(CaptureFeed {
                    capture,
                    decoder: source.decoder(tables, &from)?,
                    begun: None,
                })
            }
        };
        let events = feed.next(FEED_BYTES).await?;
        let events = events.ok_or_else(|| Failure::new(codes::dst::TRANSIENT, "the log has ended"))?;
        (self.feed, self.events) = (Some(feed), events.into());
        Ok(())
    }
}
