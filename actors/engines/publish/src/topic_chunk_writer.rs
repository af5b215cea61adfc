//! Publishes full import chunks to their topics.

use std::sync::Arc;

use async_trait::async_trait;
use oms_codec::SnapshotMarker;
use oms_core::{
    ChunkReceipt, ChunkWriter, ExistingRows, Failure, LaneId, MessageProducer, Row, WriteOutcome,
};
use parking_lot::Mutex;

use crate::{composer::MessageComposer, receipt_store::ReceiptStore, snapshot_markers::SnapshotMarkers};

/// The state that a claim's chunk writers share: the free lanes and the current chunk checkpoints.
#[derive(Debug, Default)]
pub(crate) struct ImportState {
    pub(crate) free: Mutex<Vec<LaneId>>,
    pub(crate) receipts: Mutex<ReceiptStore>,
    /// Where messages mark the first and last rows.
    pub(crate) markers: Option<Mutex<SnapshotMarkers>>,
}

/// Writes chunks on one lane. Releases the lane when dropped, unless a transaction is open or its outcome is unknown.
pub(crate) struct TopicChunkWriter {
    pub(crate) import: Arc<ImportState>,
    pub(crate) lane: LaneId,
    pub(crate) producer: Option<Box<dyn MessageProducer>>,
    pub(crate) composer: MessageComposer,
    pub(crate) table: u32,
    /// A transaction is under way, or its end is not known.
    pub(crate) open: bool,
    /// Where messages mark the last row: the latest, until it is known whether others follow.
    pub(crate) held: Option<Row>,
}

impl TopicChunkWriter {
    fn producer(&mut self) -> Result<&mut Box<dyn MessageProducer>, Failure> {
        self.producer.as_mut().ok_or_else(no_producer)
    }

    /// Sends rows, the first with this marker.
    async fn send(&mut self, rows: &[Row], mut marker: SnapshotMarker) -> Result<(), Failure> {
        let mut rest = rows;
        while !rest.is_empty() {
            let (messages, done) = self
                .composer
                .rows(self.table, rest, std::mem::take(&mut marker))?;
            let producer = self.producer.as_mut().ok_or_else(no_producer)?;
            let context = self.composer.context();
            let written = context.write(messages, &mut **producer).await;
            written.map_err(|failure| self.composer.with_table(failure))?;
            rest = rest.get(done..).unwrap_or_default();
        }
        Ok(())
    }

    /// Sends rows that are not the table's last.
    async fn send_front(&mut self, rows: &[Row]) -> Result<(), Failure> {
        let markers = self.import.markers.as_ref().filter(|_| !rows.is_empty());
        let marker = markers.map(|markers| markers.lock().next_row(self.table));
        self.send(rows, marker.unwrap_or_default()).await
    }
}

fn no_producer() -> Failure {
    Failure::new(oms_core::codes::apply::INTERNAL, "a writer without a producer")
}

impl Drop for TopicChunkWriter {
    fn drop(&mut self) {
        // The producer goes first: a lane has one at a time.
        self.producer = None;
        if !self.open {
            self.import.free.lock().push(self.lane);
        }
    }
}

#[async_trait]
impl ChunkWriter for TopicChunkWriter {
    async fn begin(&mut self, table: u32, _existing: ExistingRows) -> Result<(), Failure> {
        self.table = table;
        self.open = true;
        self.composer.forget();
        self.held = self
            .import
            .markers
            .as_ref()
            .and_then(|markers| markers.lock().carried(table));
        self.producer()?.begin().await
    }

    async fn write(&mut self, rows: &[Row]) -> Result<WriteOutcome, Failure> {
        match rows.split_last().filter(|_| self.import.markers.is_some()) {
            Some((last, front)) => {
                let held = self.held.replace(last.clone());
                self.send_front(held.as_slice()).await?;
                self.send_front(front).await?;
            }
            None => self.send_front(rows).await?,
        }
        Ok(WriteOutcome {
            written: rows.len() as u64,
            kept: 0,
        })
    }

    async fn commit(&mut self, receipt: &ChunkReceipt) -> Result<(), Failure> {
        let markers = self.import.markers.as_ref();
        let marker =
            markers.and_then(|markers| markers.lock().end_chunk(self.table, receipt, self.held.is_some()));
        if let Some(marker) = marker {
            let last = self.held.take();
            self.send(last.as_slice(), marker).await?;
        }
        let merge = self.import.receipts.lock().begin(receipt);
        let notes = merge.notes(receipt)?;
        let committed = self.producer()?.commit_notes(&notes).await;
        if let Err(failure) = committed {
            self.import.receipts.lock().abort(receipt, &merge, &failure);
            return Err(self.composer.with_table(failure));
        }
        self.open = false;
        // Before the store allows the next merge, so that the markers get merges in their order.
        if let Some(markers) = &self.import.markers {
            let mut markers = markers.lock();
            markers.carry(self.table, self.held.take());
            markers.merge(self.table, &merge);
        }
        self.import.receipts.lock().commit(receipt, &merge);
        Ok(())
    }
}
