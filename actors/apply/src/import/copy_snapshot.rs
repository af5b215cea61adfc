//! Copies whole tables in one consistent snapshot: a table without a key, or tables changed by cascading foreign keys.

use std::sync::Arc;

use oms_core::{
    ChunkRange, ChunkReceipt, ChunkWriter, ExistingRows, Failure, Position, RowBatch, SnapshotReader,
    TablePair,
};

use tokio::time::Instant;
use tracing::Instrument as _;

use super::{
    TableState,
    copy_ranges::RangeOutcome,
    groups::SnapshotGroup,
    merged_receipts,
    pass::{CopyFailure, ImportPass, WorkerConnections},
    retries::RetryState,
    snapshot_writers::SnapshotWriters,
};

impl ImportPass {
    /// Copies the tables in one snapshot, from the beginning unless all are complete. `first` stands for them among the work.
    pub(super) async fn copy_group(
        self: &Arc<Self>,
        first: usize,
        group: &SnapshotGroup,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        connections.shard.make_local(self);
        self.work.exhaust(first);
        let mut retries = RetryState::new(&self.config.retry);
        let mut by_ranges = self.may_copy_ranges(group);
        loop {
            match Box::pin(self.copy_once(group, by_ranges, connections)).await {
                Ok(false) => by_ranges = false,
                Ok(true) => {
                    for table in group.tables.iter().filter(|table| **table != first) {
                        self.progress.enter(*table, TableState::Finished);
                    }
                    return Ok(());
                }
                Err(CopyFailure::Table(failure)) => {
                    connections.drop_all();
                    self.wait_for_retry(&mut retries, failure).await?;
                }
                Err(pass) => return Err(pass),
            }
        }
    }

    /// `false`: a new copy in ranges has lost its snapshot. Another could, too, so the table must be read by one query.
    async fn copy_once(
        self: &Arc<Self>,
        group: &SnapshotGroup,
        by_ranges: bool,
        connections: &mut WorkerConnections,
    ) -> Result<bool, CopyFailure> {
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
                let rows = receipts.iter().map(|r| r.rows).sum();
                let bytes = receipts.iter().map(|r| r.bytes).sum();
                self.work.restore(*table, rows, bytes, Some(snapshot.clone()));
                self.progress.set(*table, rows, bytes);
            }
            return Ok(true);
        }
        let ranged = members.first().filter(|_| by_ranges);
        if let Some((table, pair, receipts)) = ranged
            && Box::pin(self.resume_ranges((*table, *pair), receipts, connections)).await?
                == RangeOutcome::Complete
        {
            return Ok(true);
        }
        for (table, pair, receipts) in &members {
            Box::pin(self.abandon_ranges((*table, *pair), receipts, connections)).await?;
            self.empty_table(*table, pair, !receipts.is_empty()).await?;
        }
        let reader = connections.reader(self).await?;
        let snapshot = reader.begin_consistent(&group.watched).await?;
        if let Some((table, pair, _)) = ranged {
            match Box::pin(self.begin_ranges((*table, *pair), &snapshot, connections)).await? {
                RangeOutcome::Complete => return Ok(true),
                RangeOutcome::SnapshotLost => return Ok(false),
                RangeOutcome::NotBegun => {}
            }
        }
        for (at, (table, pair, _)) in members.iter().enumerate() {
            self.progress.enter(*table, TableState::Running);
            match self.copy_rows(*table, pair, &snapshot, connections).await {
                Err(CopyFailure::Table(failure)) if at > 0 => {
                    let with = format!("{}, which is read in the same snapshot", pair.source.name);
                    return Err(CopyFailure::Table(failure.context(with)));
                }
                copied => copied?,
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
        Ok(true)
    }

    /// Removes the table's rows from an earlier snapshot.
    pub(super) async fn empty_table(
        &self,
        table: usize,
        pair: &TablePair,
        begun: bool,
    ) -> Result<(), CopyFailure> {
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

    /// Copies all rows of a table from the snapshot that the reader is in.
    pub(super) async fn copy_rows(
        self: &Arc<Self>,
        table: usize,
        pair: &TablePair,
        snapshot: &Position,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        let mut writers = SnapshotWriters::default();
        let copied = Box::pin(self.copy_batches((table, pair), snapshot, connections, &mut writers)).await;
        match writers.finish().await {
            Err(pass @ CopyFailure::Pass(_)) => Err(pass),
            finished => copied.and(finished),
        }
    }

    async fn copy_batches(
        self: &Arc<Self>,
        (table, pair): (usize, &TablePair),
        snapshot: &Position,
        connections: &mut WorkerConnections,
        writers: &mut SnapshotWriters,
    ) -> Result<(), CopyFailure> {
        let reader = connections.reader(self).await?;
        reader.read_all(pair.source.clone()).await?;
        let (mut number, mut bytes) = (0, 0);
        loop {
            let reader = connections.reader(self).await?;
            let batch = match self
                .progress
                .reading
                .during(next_batch(&mut **reader, self.config.batch_bytes))
                .await
            {
                Ok(batch) => batch,
                Err(failure) => {
                    connections.drop_reader();
                    return Err(failure.into());
                }
            };
            let end = batch.rows.is_empty();
            let receipt = receipt(pair, number, &batch, snapshot);
            self.throttle.pass(receipt.rows, receipt.bytes).await;
            (number, bytes) = (number + 1, bytes + receipt.bytes);
            if end {
                // This checkpoint stands for all before it.
                writers.finish().await?;
                return self
                    .write_batch((table, pair), &batch, &receipt, connections)
                    .await;
            }
            // Messages keep their order, and only one large row is in memory at a time.
            let is_parallel = pair.key.is_none()
                && !self.sink.announces()
                && bytes > self.config.chunk_bytes
                && batch.bytes <= 2 * self.config.batch_bytes as u64;
            if is_parallel && writers.has_room(self)? {
                writers.start(self, (table, pair), batch, receipt);
            } else {
                self.write_batch((table, pair), &batch, &receipt, connections)
                    .await?;
            }
        }
    }

    /// Commits a batch of a snapshot. The rows are still in memory, so a failure to write them does not cost the snapshot.
    pub(super) async fn write_batch(
        &self,
        (table, pair): (usize, &TablePair),
        batch: &RowBatch,
        receipt: &ChunkReceipt,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        let mut retries = RetryState::new(&self.config.retry);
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

fn number_of(table: usize) -> u32 {
    u32::try_from(table).unwrap_or(u32::MAX)
}

/// The next rows; none at the end.
async fn next_batch(reader: &mut dyn SnapshotReader, bytes: usize) -> Result<RowBatch, Failure> {
    loop {
        match reader.next_batch(bytes).await? {
            None => return Ok(RowBatch::default()),
            Some(batch) if batch.rows.is_empty() => {}
            Some(batch) => return Ok(batch),
        }
    }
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
