//! Consumes the changefeed's topic on a blocking thread.

use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

use oms_core::{CapturedRecord, CapturedTables, Failure, TableName, codes};
use oms_kafka::{TopicMessage, TopicReader};
use tokio::{runtime::Handle, sync::mpsc::Sender};

use super::{
    changefeed::Changefeed,
    continuity::proof_of,
    entry,
    lookup::RowLookup,
    message::{self, Event, EventBody},
    sorter::EventSorter,
};

const POLL_TIMEOUT: Duration = Duration::from_millis(50);
/// The interval between releases of sorted events while messages keep coming. Each costs a request to the brokers.
const RELEASE_INTERVAL: Duration = Duration::from_millis(200);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How long the partition with the lowest mark may be waited for. TiCDC sends a mark every second, unless its
/// checkpoint stands still.
const RESOLVED_MARK_TIMEOUT: Duration = Duration::from_secs(15);

/// The read state of one partition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PartitionReadState {
    paused: bool,
    /// For how long it was waited for since its last message. Time in which the Store takes nothing does not count.
    waited: Duration,
}

/// Reads the changefeed's topic, passes its events through the sorter and sends the released records.
pub(super) struct ChangefeedConsumer {
    pub(super) changefeed: Changefeed,
    pub(super) reader: TopicReader,
    pub(super) partitions: Vec<PartitionReadState>,
    pub(super) sorter: EventSorter,
    pub(super) lookup: RowLookup,
    /// The captured tables, in lower case; `None`: all.
    pub(super) tables: Option<HashSet<TableName>>,
    pub(super) records: Sender<Result<CapturedRecord, Failure>>,
    pub(super) runtime: Handle,
}

/// The names of a fixed list of tables, as [`ChangefeedConsumer::tables`] has them.
pub(super) fn folded(tables: &CapturedTables) -> Option<HashSet<TableName>> {
    match tables {
        CapturedTables::These(names) => Some(names.iter().map(super::decoder::folded).collect()),
        CapturedTables::Selected { .. } => None,
    }
}

impl ChangefeedConsumer {
    /// Returns when the capture was dropped, or has been sent a failure.
    pub(super) fn run(mut self) {
        if let Err(failure) = self.follow() {
            // Nobody may be listening any more.
            let _ = self.records.blocking_send(Err(failure));
        }
    }

    fn follow(&mut self) -> Result<(), Failure> {
        let records = self.records.clone();
        let mut emit = |record| records.blocking_send(Ok(record)).map_err(|_| capture_ended());
        let (mut looked, mut told) = (Instant::now(), Instant::now());
        while !records.is_closed() {
            let is_idle = !self.read_one()?;
            if !is_idle && looked.elapsed() < RELEASE_INTERVAL {
                continue;
            }
            if self.sorter.can_release() {
                self.expect_same_partitions()?;
                self.sorter.release(&mut emit)?;
                told = Instant::now();
            } else if told.elapsed() >= HEARTBEAT_INTERVAL {
                emit(self.sorter.heartbeat())?;
                told = Instant::now();
            }
            self.throttle_partitions()?;
            looked = Instant::now();
        }
        Ok(())
    }

    /// Whether a message came.
    fn read_one(&mut self) -> Result<bool, Failure> {
        let (zone, tables) = (&self.changefeed.zone, self.tables.as_ref());
        let wanted = |table: &TableName| captures(tables, table);
        let read = |m: TopicMessage<'_>| (proof_of(m), message::events_of(m.key, m.value, zone, &wanted));
        let Some((proof, events)) = self.reader.poll(POLL_TIMEOUT, read)? else {
            let waiting = self.partitions.iter_mut().filter(|reading| !reading.paused);
            waiting.for_each(|reading| reading.waited += POLL_TIMEOUT);
            return Ok(false);
        };
        let (partition, offset) = (proof.partition, proof.offset);
        self.sorter.last_message = Some(proof);
        // During a large transaction no partition gets a mark, and only some get rows.
        let all_wait = self.sorter.is_lowest(partition);
        for (number, reading) in self.partitions.iter_mut().enumerate() {
            if number == partition || all_wait {
                reading.waited = Duration::ZERO;
            }
        }
        let taken = self
            .sorter
            .read(partition, offset)
            .and(events)
            .and_then(|events| {
                let mut events = events.into_iter();
                events.try_for_each(|event| self.take(partition, event))
            });
        taken.map(|()| true).map_err(|failure| {
            failure.context(format!(
                "after {}: topic `{}`, partition {partition}, offset {offset}",
                self.sorter.position(),
                self.changefeed.topic.name()
            ))
        })
    }

    fn take(&mut self, partition: usize, Event { tso, body }: Event) -> Result<(), Failure> {
        let entries = match body {
            EventBody::Resolved => {
                self.sorter.resolve(partition, tso);
                return Ok(());
            }
            _ if !self
                .sorter
                .is_after_position(tso, matches!(body, EventBody::Ddl { .. })) =>
            {
                return Ok(());
            }
            EventBody::Ddl { table, statement } => vec![entry::of_ddl(&table, &statement)],
            EventBody::Row(row) if !captures(self.tables.as_ref(), &row.table) => {
                vec![entry::of_foreign_table()]
            }
            EventBody::Row(mut row) => {
                if row.is_incomplete {
                    self.runtime.block_on(async {
                        tokio::select! {
                            completed = Box::pin(self.lookup.complete(&mut row, tso)) => completed,
                            () = self.records.closed() => Err(capture_ended()),
                        }
                    })?;
                }
                entry::of_row(&row)
            }
        };
        let mut entries = entries.into_iter();
        entries.try_for_each(|entry| self.sorter.hold(partition, tso, entry))
    }

    /// A partition that was added before the marks were written may hold rows below them.
    fn expect_same_partitions(&self) -> Result<(), Failure> {
        let count = self.reader.partitions()?;
        if count == self.partitions.len() {
            return Ok(());
        }
        let topic = self.changefeed.topic.name();
        let message = format!("topic `{topic}` has {count} partitions now; reading begins again with all");
        Err(Failure::new(codes::src::TRANSIENT, message))
    }

    /// Pauses partitions that are far ahead until the others have caught up, and gives up on one that stays silent.
    fn throttle_partitions(&mut self) -> Result<(), Failure> {
        for (partition, reading) in self.partitions.iter_mut().enumerate() {
            let is_lowest = self.sorter.is_lowest(partition);
            if is_lowest && reading.waited >= RESOLVED_MARK_TIMEOUT {
                let message = format!(
                    "partition {partition} of topic `{}` has had no message for {} s; changes are captured up to {}",
                    self.changefeed.topic.name(),
                    RESOLVED_MARK_TIMEOUT.as_secs(),
                    self.sorter.position()
                );
                return Err(Failure::new(codes::tidb::CHANGEFEED_SILENT, message));
            }
            let pauses = !is_lowest && (reading.paused || self.sorter.is_far_ahead(partition));
            if pauses != reading.paused {
                self.reader.pause(partition, pauses)?;
                reading.paused = pauses;
            }
        }
        Ok(())
    }
}

fn captures(tables: Option<&HashSet<TableName>>, table: &TableName) -> bool {
    tables.is_none_or(|tables| tables.contains(&super::decoder::folded(table)))
}

fn capture_ended() -> Failure {
    Failure::new(codes::src::TRANSIENT, "the capture has ended")
}
