//! Copies whole tables in one consistent snapshot: a table without a key, or tables changed by cascading foreign keys.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{
    ChunkRange, ChunkReceipt, ChunkWriter, ExistingRows, Failure, Position, Retry, RowBatch, TablePair,
    UnknownErrors,
};

use tokio::time::Instant;
use tracing::Instrument as _;

use super::{markers::TableTotals, ranges::RangeOutcome, resume::ResumedTable, writers::SnapshotWriters};
use crate::{
    TableState,
    cascade::sets::SnapshotSet,
    merged_receipts,
    pass::{CopyFailure, ImportPass, WorkerConnections},
};

/// The result of an attempt to copy tables from one snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotOutcome {
    Complete,
    /// A new copy in ranges has lost its snapshot. Another could, too, so the table must be read by one query.
    RangesLost,
    /// The copied rows of this table cannot be kept, so it must be emptied. The snapshot is lost.
    NotResumable(usize),
}

/// The batches that one query gives of a table, each with its own checkpoint.
pub(crate) struct BatchSequence<'t> {
    table: usize,
    pair: &'t TablePair,
    snapshot: &'t Position,
    next_number: u64,
    written: TableTotals,
    writers: SnapshotWriters,
}

impl<'t> BatchSequence<'t> {
    pub(crate) fn new(table: usize, pair: &'t TablePair, snapshot: &'t Position, first_number: u64) -> Self {
        Self {
            table,
            pair,
            snapshot,
            next_number: first_number,
            written: TableTotals::default(),
            writers: SnapshotWriters::default(),
        }
    }

    /// The rows of all batches so far.
    pub(crate) fn rows(&self) -> u64 {
        self.written.rows
    }

    /// Writes a batch as the throttle allows, in parts of at most a second's worth. As a whole it would overdraw the
    /// throttle for minutes under a low limit, and no worker would commit, or notice a lost destination, until then.
    pub(crate) async fn write_throttled(
        &mut self,
        pass: &Arc<ImportPass>,
        mut batch: RowBatch,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        while !batch.rows.is_empty() {
            let (max_rows, max_bytes) = pass.tuning.borrow().bound_chunk(u64::MAX, u64::MAX);
            let part = take_part(&mut batch, max_rows, max_bytes);

            pass.throttle.pass(part.rows.len() as u64, part.bytes).await;
            self.write(pass, part, connections).await?;
        }
        Ok(())
    }

    /// Commits a batch, or gives it to an idle writer. An empty one ends the table, so [`Self::finish`] must precede it.
    pub(crate) async fn write(
        &mut self,
        pass: &Arc<ImportPass>,
        batch: RowBatch,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        let pair = self.pair;
        let receipt = receipt(pair, self.next_number, &batch, self.snapshot);
        self.next_number += 1;
        self.written.rows += receipt.rows;
        self.written.bytes += receipt.bytes;
        // Messages keep their order, and only one large row is in memory at a time.
        let is_parallel = pair.key.is_none()
            && !pass.sink.announces()
            && self.written.bytes > pass.config.chunk_bytes
            && !batch.rows.is_empty()
            && batch.bytes <= 2 * pass.config.batch_bytes as u64;
        if is_parallel && self.writers.has_room(pass)? {
            self.writers.start(pass, self.table, pair, batch, receipt);
            return Ok(());
        }
        pass.write_batch(self.table, pair, &batch, &receipt, connections)
            .await
    }

    /// Waits for every write. Call it after a failure, too.
    pub(crate) async fn finish(&mut self) -> Result<(), CopyFailure> {
        self.writers.finish().await
    }
}

/// Takes the first rows of a batch that fit the limits by its mean row size; at least one.
fn take_part(batch: &mut RowBatch, max_rows: u64, max_bytes: u64) -> RowBatch {
    let all_rows = batch.rows.len() as u64;
    let mean_row_bytes = batch.bytes / all_rows.max(1);
    let rows = max_rows.min(max_bytes / mean_row_bytes.max(1)).max(1);
    if rows >= all_rows {
        return std::mem::take(batch);
    }

    let bytes = rows * mean_row_bytes;
    batch.bytes -= bytes;
    RowBatch {
        rows: batch.rows.drain(..rows as usize).collect(),
        bytes,
        room: batch.room.clone(),
    }
}

impl ImportPass {
    /// Copies the tables in one snapshot, unless all are complete. `first` stands for them among the work.
    pub(crate) async fn copy_set(
        self: &Arc<Self>,
        first: usize,
        group: &SnapshotSet,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        connections.shard.make_local(self);
        self.work.exhaust(first);
        let mut retries = Retry::new(self.config.retry);
        let mut by_ranges = self.may_copy_ranges(group);
        let mut not_resumable = BTreeSet::new();
        loop {
            match Box::pin(self.copy_once(group, by_ranges, &not_resumable, connections)).await {
                Ok(SnapshotOutcome::RangesLost) => by_ranges = false,
                Ok(SnapshotOutcome::NotResumable(table)) => {
                    not_resumable.insert(table);
                }
                Ok(SnapshotOutcome::Complete) => {
                    for table in group.tables.iter().filter(|table| **table != first) {
                        self.progress.enter(*table, TableState::Finished);
                    }
                    return Ok(());
                }
                Err(CopyFailure::Table(failure)) => {
                    connections.drop_all();
                    not_resumable.clear();
                    self.wait_for_retry(&mut retries, failure).await?;
                }
                Err(pass) => return Err(pass),
            }
        }
    }

    async fn copy_once(
        self: &Arc<Self>,
        group: &SnapshotSet,
        by_ranges: bool,
        not_resumable: &BTreeSet<usize>,
        connections: &mut WorkerConnections,
    ) -> Result<SnapshotOutcome, CopyFailure> {
        let mut members = Vec::new();
        for &table in &group.tables {
            if let Some(pair) = self.tables.get(table) {
                members.push((
                    table,
                    pair,
                    merged_receipts::read(&*self.claim, &pair.source.name).await?,
                ));
            }
        }
        // Only the checkpoint that ends a snapshot has no rows.
        let end = |receipts: &[ChunkReceipt]| {
            let last = receipts.iter().max_by_key(|r| r.number);
            last.filter(|r| r.rows == 0).and_then(|r| r.snapshot.clone())
        };
        if let Some(snapshot) = members.first().and_then(|m| end(&m.2))
            && members.iter().all(|m| end(&m.2).as_ref() == Some(&snapshot))
        {
            for (table, _, receipts) in &members {
                let TableTotals { rows, bytes } = TableTotals::of_complete(receipts);
                self.work.restore(*table, rows, bytes, Some(snapshot.clone()));
                self.progress.set(*table, rows, bytes);
            }
            return Ok(SnapshotOutcome::Complete);
        }
        let ranged = members.first().filter(|_| by_ranges);
        if let Some((table, pair, receipts)) = ranged
            && Box::pin(self.resume_ranges(*table, pair, receipts, connections)).await?
                == RangeOutcome::Complete
        {
            return Ok(SnapshotOutcome::Complete);
        }
        let mut resumed = Vec::new();
        for (table, pair, _) in &members {
            let preparing = self.keep_or_empty(*table, pair, not_resumable, connections);
            resumed.push(Box::pin(preparing).await?);
        }
        let reader = connections.reader(self).await?;
        let snapshot = reader.begin_consistent(&group.watched).await?;
        if let Some((table, pair, _)) = ranged.filter(|_| resumed.iter().all(Option::is_none)) {
            match Box::pin(self.begin_ranges(*table, pair, &snapshot, connections)).await? {
                RangeOutcome::Complete => return Ok(SnapshotOutcome::Complete),
                RangeOutcome::SnapshotLost => return Ok(SnapshotOutcome::RangesLost),
                RangeOutcome::NotBegun => {}
            }
        }
        for (at, ((table, pair, _), resumed)) in members.iter().zip(resumed).enumerate() {
            self.progress.enter(*table, TableState::Running);
            match self
                .copy_rows(*table, pair, resumed, &snapshot, connections)
                .await
            {
                Err(CopyFailure::Table(failure)) if at > 0 => {
                    let with = format!("{}, which is read in the same snapshot", pair.source.name);
                    return Err(CopyFailure::Table(failure.context(with)));
                }
                Ok(SnapshotOutcome::Complete) => {}
                other => return other,
            }
        }
        let done = connections.reader(self).await?;
        if done.end_consistent().await.is_err() {
            // All rows are written; only the connection is of no use any more.
            connections.drop_reader();
        }
        for table in &group.tables {
            self.work.set_snapshot(*table, snapshot.clone());
        }
        Ok(SnapshotOutcome::Complete)
    }

    /// Keeps the table's rows from an earlier snapshot if it can be resumed. Otherwise removes them.
    pub(crate) async fn keep_or_empty(
        &self,
        table: usize,
        pair: &TablePair,
        not_resumable: &BTreeSet<usize>,
        connections: &mut WorkerConnections,
    ) -> Result<Option<ResumedTable>, CopyFailure> {
        let receipts = merged_receipts::read(&*self.claim, &pair.source.name).await?;
        self.remove_handle(table, pair, &receipts, connections).await?;
        if !not_resumable.contains(&table)
            && let Some(resumed) =
                Box::pin(self.load_copied_rows(table, pair, &receipts, connections)).await?
        {
            return Ok(Some(resumed));
        }
        self.empty_table(table, pair, !receipts.is_empty()).await?;
        Ok(None)
    }

    async fn empty_table(&self, table: usize, pair: &TablePair, begun: bool) -> Result<(), CopyFailure> {
        let mut clear = begun;
        if !clear && self.sink.has_rows(&pair.destination.name).await? {
            if pair.key.is_some() {
                return Err(CopyFailure::Table(self.not_empty(pair, "")));
            }
            if self.config.check_empty {
                let more = " and has no key to tell them from those of the source; resuming empties it first";
                return Err(CopyFailure::Table(self.not_empty(pair, more)));
            }
            clear = true;
        }
        if clear {
            self.claim.clear_table(number_of(table)).await?;
        }
        self.work.restore(table, 0, 0, None);
        self.progress.set(table, 0, 0);
        Ok(())
    }

    /// Copies a table from the snapshot that the reader is in. Unless it is `resumed`, it must be empty.
    pub(crate) async fn copy_rows(
        self: &Arc<Self>,
        table: usize,
        pair: &TablePair,
        resumed: Option<ResumedTable>,
        snapshot: &Position,
        connections: &mut WorkerConnections,
    ) -> Result<SnapshotOutcome, CopyFailure> {
        if let Some(resumed) = resumed {
            return Box::pin(self.resume_rows(table, pair, resumed, snapshot, connections)).await;
        }
        connections
            .reader(self)
            .await?
            .read_all(pair.source.clone())
            .await?;
        let mut batches = BatchSequence::new(table, pair, snapshot, 0);
        let copying = async {
            loop {
                let batch = self.next_batch(connections).await?;
                if batch.rows.is_empty() {
                    return Ok(());
                }
                batches.write_throttled(self, batch, connections).await?;
            }
        };
        let copied: Result<(), CopyFailure> = Box::pin(copying).await;
        match batches.finish().await {
            Err(pass @ CopyFailure::Pass(_)) => return Err(pass),
            finished => copied.and(finished)?,
        }
        // The last checkpoint stands for all before it.
        batches.write(self, RowBatch::default(), connections).await?;
        Ok(SnapshotOutcome::Complete)
    }

    /// The next rows of the reader's query; none at its end.
    pub(crate) async fn next_batch(&self, connections: &mut WorkerConnections) -> Result<RowBatch, Failure> {
        loop {
            let reading = connections
                .reader(self)
                .await?
                .next_batch(self.config.batch_bytes);
            let read = self.progress.reading.during(reading).await;
            match read {
                Ok(Some(batch)) if batch.rows.is_empty() => {}
                Ok(batch) => return Ok(batch.unwrap_or_default()),
                Err(failure) => {
                    connections.drop_reader();
                    return Err(failure);
                }
            }
        }
    }

    /// Commits a batch of a snapshot. The rows are still in memory, so a failure to write them does not cost the snapshot.
    pub(crate) async fn write_batch(
        &self,
        table: usize,
        pair: &TablePair,
        batch: &RowBatch,
        receipt: &ChunkReceipt,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        let mut retries = Retry::new(self.config.retry);
        loop {
            self.back_pressure.released().await;
            let attempt = async {
                let writer = connections.writer(self).await?;
                let begun = Instant::now();
                let writing = self
                    .progress
                    .writing
                    .during(write(&mut **writer, table, batch, receipt));
                writing.instrument(self.span(pair, receipt.number)).await?;
                Ok::<_, Failure>(begun.elapsed())
            };
            let written = attempt.await;
            match written {
                Ok(took) => {
                    self.load.record_write(receipt.rows, receipt.bytes, took);
                    UnknownErrors::note_progress();
                    break;
                }
                Err(failure) => {
                    connections.drop_writer();
                    self.wait_for_retry(&mut retries, failure).await?;
                }
            }
        }
        self.work.add(table, receipt.rows, receipt.bytes);
        self.progress.add(table, receipt.rows, receipt.bytes);
        self.counters.add_rows(receipt.rows, receipt.bytes);
        self.counters.add_transactions(1);
        Ok(())
    }
}

pub(crate) fn number_of(table: usize) -> u32 {
    u32::try_from(table).unwrap_or(u32::MAX)
}

fn receipt(pair: &TablePair, number: u64, batch: &RowBatch, snapshot: &Position) -> ChunkReceipt {
    ChunkReceipt {
        table: pair.source.name.clone(),
        number,
        range: ChunkRange::default(),
        rows: batch.rows.len() as u64,
        bytes: batch.bytes,
        snapshot: Some(snapshot.clone()),
    }
}

async fn write(
    writer: &mut dyn ChunkWriter,
    table: usize,
    batch: &RowBatch,
    receipt: &ChunkReceipt,
) -> Result<(), Failure> {
    writer.begin(number_of(table), ExistingRows::Replace).await?;
    if !batch.rows.is_empty() {
        writer.write(&batch.rows).await?;
    }
    writer.commit(receipt).await
}
