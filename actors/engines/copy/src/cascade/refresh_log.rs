//! Reads the changes that the tables of cascade sets and their parents got during the copy.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use oms_apply::EventFeed;
use oms_core::{
    Capture, CapturedRecord, DecodeProgress, Failure, LogDecoder, LogEvent, LoggedDdl, Position, TableMap,
    TableName, TableSchema, codes,
};
use tokio::time::timeout;

use super::added_columns::{NewColumn, places, project};
use crate::{pass::ImportPass, snapshot::copy::number_of};

/// Bytes of rows that are decoded at a time. They double from the first to the most, so that a feed which DDL soon ends has read
/// little in vain.
const FIRST_FEED_BYTES: usize = 4 << 10;
const MAX_FEED_BYTES: usize = 1 << 20;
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

    /// The tables that a statement from a feed of `tables` may change, in any letter case. It includes every such table of the
    /// feed, or is empty if they are unknown.
    fn changed_tables(&self, ddl: &LoggedDdl, tables: &TableMap) -> Vec<TableName>;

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

/// A table as the log has it.
struct LoggedTable {
    schema: Arc<TableSchema>,
    /// The places of the import's columns, once it has got more.
    places: Option<Vec<usize>>,
}

/// Reads the events of a changing selection of tables from the change log, and from the source's own log once that fails.
pub(super) struct LogReader<'r> {
    pass: &'r ImportPass,
    log: &'r dyn ImportLog,
    /// By the import's numbers.
    watched: BTreeMap<usize, LoggedTable>,
    /// The numbers of all tables that were ever watched, by their names in lower case.
    by_name: BTreeMap<TableName, BTreeSet<usize>>,
    feed: Option<Box<dyn EventFeed>>,
    feed_bytes: usize,
    /// The feed's tables, and the import's numbers of them.
    decoded: Arc<TableMap>,
    numbers: Vec<usize>,
    /// The feed's tables that have got a column or are no longer watched. A new feed costs as much as all tables, so this one
    /// stays until it meets rows that it cannot decode.
    outdated: BTreeSet<usize>,
    events: VecDeque<LogEvent>,
    /// The failure after which the change log is no longer read.
    change_log_failure: Option<Failure>,
}

fn lower_case(name: &TableName) -> TableName {
    TableName::new(name.database.to_lowercase(), name.table.to_lowercase())
}

impl<'r> LogReader<'r> {
    pub(super) fn new(pass: &'r ImportPass, log: &'r dyn ImportLog) -> Self {
        Self {
            pass,
            log,
            watched: BTreeMap::new(),
            by_name: BTreeMap::new(),
            feed: None,
            feed_bytes: FIRST_FEED_BYTES,
            decoded: Arc::default(),
            numbers: Vec::new(),
            outdated: BTreeSet::new(),
            events: VecDeque::new(),
            change_log_failure: None,
        }
    }

    /// Adds a table. Its events come after the next [`Self::close`].
    pub(super) fn watch(&mut self, table: usize) {
        if let Some(pair) = self.pass.tables.get(table) {
            self.by_name
                .entry(lower_case(&pair.source.name))
                .or_default()
                .insert(table);
            self.watched.entry(table).or_insert_with(|| LoggedTable {
                schema: pair.source.clone(),
                places: None,
            });
        }
    }

    pub(super) fn unwatch(&mut self, table: usize) {
        self.watched.remove(&table);
        self.outdated.insert(table);
    }

    pub(super) fn decoded_tables(&self) -> &TableMap {
        &self.decoded
    }

    /// The tables that a name may mean, watched now or before. A server that folds names logs statements as they were typed.
    pub(super) fn numbers_ignoring_case(&self, name: &TableName) -> BTreeSet<usize> {
        self.by_name.get(&lower_case(name)).cloned().unwrap_or_default()
    }

    pub(super) fn watched_number(&self, name: &TableName) -> Option<usize> {
        let number = *self.numbers.get(self.decoded.find(name)? as usize)?;
        self.watched.contains_key(&number).then_some(number)
    }

    /// The watched table that a failure names.
    pub(super) fn table_of(&self, failure: &Failure) -> Option<usize> {
        let fields = failure.fields();
        self.watched_number(&TableName::new(fields.database, fields.table))
    }

    /// Decodes the table's later rows with this column. `false` if its definition is unknown.
    pub(super) async fn add_column(&mut self, table: usize, column: &NewColumn) -> Result<bool, Failure> {
        let pass = self.pass;
        let present = match pass.source.load_tables(std::slice::from_ref(&column.table)).await {
            Ok(present) => present,
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(_) => return Ok(false),
        };

        let widened = self.watched.get(&table).and_then(|before| {
            let schema = Arc::new(column.add_to(&before.schema, present.first()?)?);
            let places = places(&pass.tables.get(table)?.source, &schema)?;
            Some(LoggedTable {
                schema,
                places: Some(places),
            })
        });
        let Some(widened) = widened else {
            return Ok(false);
        };

        self.watched.insert(table, widened);
        self.outdated.insert(table);
        Ok(true)
    }

    pub(super) fn close(&mut self) {
        self.feed = None;
        self.events.clear();
    }

    /// The next event. Rows have the import's table numbers and columns. A closed reader begins after `reached`, and
    /// [`LogEvent::Abort`] announces that it does so again.
    pub(super) async fn next(&mut self, reached: &Position) -> Result<LogEvent, Failure> {
        loop {
            let mut change = match self.events.pop_front() {
                Some(LogEvent::Row(change)) => change,
                Some(event) => return Ok(event),
                None => match Box::pin(self.read_in_time(reached)).await {
                    Ok(()) => continue,
                    Err(failure) => return self.recover(failure).map(|()| LogEvent::Abort),
                },
            };

            let Some(&number) = self.numbers.get(change.table as usize) else {
                return Err(Failure::new(
                    codes::apply::INTERNAL,
                    "the log has a change of an unknown table",
                ));
            };
            let Some(table) = self.watched.get(&number) else {
                continue;
            };
            if self.outdated.contains(&number) {
                self.close();
                return Ok(LogEvent::Abort);
            }

            if let Some(places) = &table.places {
                project(&mut change, places)?;
            }
            change.table = number_of(number);
            return Ok(LogEvent::Row(change));
        }
    }

    /// Closes the feed after a failure, which is returned unless another feed may get further.
    fn recover(&mut self, failure: Failure) -> Result<(), Failure> {
        self.close();
        if !failure.is_transient() {
            if !self.outdated.is_empty() {
                return Ok(());
            }
            // The source's log has the same rows.
            if self.table_of(&failure).is_some() {
                return Err(failure);
            }
        }

        match self.change_log_failure.take() {
            None => {
                tracing::warn!(code = %failure.code(), "the import reads the source's log itself: {failure}");
                self.change_log_failure = Some(failure);
                Ok(())
            }
            // The change log may still have it.
            Some(first) if first.is_transient() && failure.code() == codes::src::LOG_PURGED => Err(first),
            Some(_) => Err(failure),
        }
    }

    async fn read_in_time(&mut self, reached: &Position) -> Result<(), Failure> {
        if self.change_log_failure.is_some() {
            return self.read(reached).await;
        }
        let read = timeout(STALL_TIMEOUT, self.read(reached)).await;
        read.unwrap_or_else(|_| {
            Err(Failure::new(
                codes::dst::TRANSIENT,
                "the change log gives no changes",
            ))
        })
    }

    async fn read(&mut self, reached: &Position) -> Result<(), Failure> {
        let mut feed = match self.feed.take() {
            Some(feed) => feed,
            None => self.open(reached).await?,
        };
        let events = feed.next(self.feed_bytes).await?;
        let events = events.ok_or_else(|| Failure::new(codes::dst::TRANSIENT, "the log has ended"))?;

        self.feed = Some(feed);
        self.feed_bytes = (self.feed_bytes * 2).min(MAX_FEED_BYTES);
        self.events = events.into();
        Ok(())
    }

    async fn open(&mut self, from: &Position) -> Result<Box<dyn EventFeed>, Failure> {
        let schemas = self.watched.values().map(|table| table.schema.clone()).collect();
        self.decoded = Arc::new(TableMap::new(schemas));
        self.numbers = self.watched.keys().copied().collect();
        self.outdated.clear();
        self.feed_bytes = FIRST_FEED_BYTES;

        if self.change_log_failure.is_none() {
            return self.log.open(self.decoded.clone(), from).await;
        }
        let source = &self.pass.source;
        let capture = source.open_capture(from).await?;
        Ok(Box::new(CaptureFeed {
            capture,
            decoder: source.decoder(self.decoded.clone(), from)?,
            begun: None,
        }))
    }
}
