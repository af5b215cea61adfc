//! Captures changes from a changefeed's topic. See `node/docs/design/tidb-source.md` for the reasoning.

pub(crate) mod changefeed;
pub(crate) mod continuity;
pub(crate) mod decoder;
pub(crate) mod entry;
mod follower;
mod lookup;
pub(crate) mod message;
pub(crate) mod named_position;
mod sorter;
mod spool;
mod value;

use std::path::PathBuf;

use async_trait::async_trait;
use follower::{ChangefeedConsumer, PartitionReadState};
use lookup::RowLookup;
use oms_core::{Capture, CapturedRecord, CapturedTables, Failure, Position, TsoPosition, codes};
use oms_mysql_family::connection::Endpoint;
use sorter::EventSorter;
use spool::SortedSpool;
use tokio::{runtime::Handle, sync::mpsc};

use self::changefeed::Changefeed;

/// Bytes of changes that wait for a resolved mark in memory.
const HELD_BYTES: usize = 32 << 20;
/// Records between the thread that reads and the Store.
const QUEUED_RECORDS: usize = 32;

/// Receives records from the thread that consumes the topic. The thread ends when this is dropped.
pub(crate) struct TopicCapture {
    records: mpsc::Receiver<Result<CapturedRecord, Failure>>,
}

impl TopicCapture {
    /// Begins after a position.
    ///
    /// # Errors
    /// As [`Changefeed::offsets_after`].
    pub(crate) async fn start(
        changefeed: &Changefeed,
        endpoint: Endpoint,
        tables: &CapturedTables,
        spill_dir: PathBuf,
        from: TsoPosition,
    ) -> Result<Self, Failure> {
        let offsets = changefeed.offsets_after(&from).await?;
        let (sender, records) = mpsc::channel(QUEUED_RECORDS);
        let (changefeed, tables) = (changefeed.clone(), follower::folded(tables));
        let runtime = Handle::current();
        tokio::task::spawn_blocking(move || {
            let opened = changefeed.topic.reader();
            let reader = match opened.and_then(|reader| reader.start(&offsets).map(|()| reader)) {
                Ok(reader) => reader,
                Err(failure) => return drop(sender.blocking_send(Err(failure))),
            };
            let spool = SortedSpool::new(HELD_BYTES, spill_dir);
            let follower = ChangefeedConsumer {
                sorter: EventSorter::new(from, changefeed.topic.name(), &offsets, spool),
                partitions: vec![PartitionReadState::default(); offsets.len()],
                lookup: RowLookup::new(endpoint),
                records: sender,
                changefeed,
                reader,
                tables,
                runtime,
            };
            follower.run();
        });
        Ok(Self { records })
    }
}

#[async_trait]
impl Capture for TopicCapture {
    async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        let ended = || Err(Failure::new(codes::src::TRANSIENT, "reading the topic has ended"));
        self.records.recv().await.unwrap_or_else(ended)
    }

    async fn acknowledge(&mut self, _: &Position) -> Result<(), Failure> {
        Ok(())
    }
}
