//! Copies one chunk of a table that has a key.

use std::sync::atomic::Ordering;

use oms_core::{
    ChunkEnds, ChunkRange, ChunkReceipt, ChunkWriter, ExistingRows, Failure, KeyOrder, Retry, RowBatch,
    SnapshotReader, TRACES, TablePair, WriteOutcome, codes,
};
use tokio::time::Instant;
use tracing::Instrument as _;

use super::{
    ChunkPlan, ExistingPolicy,
    cascade::key_collations::{is_plain_ascii, non_ascii_reason},
    merged_receipts,
    pass::{CopyFailure, ImportPass, WorkerConnections},
};

/// Fewest rows of a chunk, however large they are.
const MIN_CHUNK_ROWS: u64 = 50;

/// The rows and bytes of a committed chunk, and how many existing rows were kept instead.
#[derive(Default, serde::Serialize, serde::Deserialize)]
pub(super) struct ChunkTotals {
    pub(super) rows: u64,
    pub(super) bytes: u64,
    pub(super) kept: u64,
}

impl ImportPass {
    /// Takes the next chunk of the table and copies it.
    pub(super) async fn copy_chunk(
        &self,
        table: usize,
        pair: &TablePair,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        let mut retries = Retry::new(self.config.retry);
        let taken = loop {
            match self.take_chunk(table, pair, connections).await {
                Ok(taken) => break taken,
                Err(failure) => {
                    connections.drop_all();
                    self.wait_for_retry(&mut retries, failure).await?;
                }
            }
        };
        let Some((number, range)) = taken else {
            return Ok(());
        };

        // Shards do not check values, so a chunk that needs the ASCII check is copied here.
        let needs_ascii_check = !self.work.ascii_columns(table).is_empty();
        if !needs_ascii_check
            && let Some(copied) = Box::pin(self.copy_on_shard(pair, number, &range, connections)).await?
        {
            return self.record_chunk(table, pair, &range, &copied).await;
        }

        retries.reset();
        loop {
            self.back_pressure.released().await;

            let span = self.span(pair, number);
            let attempt = self
                .copy_range(table, pair, number, &range, connections)
                .instrument(span)
                .await;
            match attempt {
                Ok(copied) => return self.record_chunk(table, pair, &range, &copied).await,
                Err(failure) => {
                    connections.drop_all();
                    self.wait_for_retry(&mut retries, failure).await?;
                }
            }
        }
    }

    /// Starts a separate trace for a chunk.
    pub(super) fn span(&self, pair: &TablePair, number: u64) -> tracing::Span {
        tracing::trace_span!(target: TRACES, parent: None, "chunk", component = %self.component, table = %pair.source.name, number)
    }

    /// Waits before a retry. Fails if the failure is permanent, has lasted too long, or ends the pass.
    pub(super) async fn wait_for_retry(
        &self,
        retries: &mut Retry,
        failure: Failure,
    ) -> Result<(), CopyFailure> {
        if failure.is_transient() {
            self.load.troubles.fetch_add(1, Ordering::Relaxed);
        }

        match CopyFailure::from(failure) {
            CopyFailure::Table(failure) => retries
                .pause(failure, |f| self.progress.retry(Some(f)))
                .await
                .map_err(CopyFailure::Table),
            CopyFailure::Pass(failure) => Err(CopyFailure::Pass(failure)),
        }
    }

    /// Takes the number and key range of the table's next chunk; `None` if all are taken.
    async fn take_chunk(
        &self,
        table: usize,
        pair: &TablePair,
        connections: &mut WorkerConnections,
    ) -> Result<Option<(u64, ChunkRange)>, Failure> {
        let Some(plan) = self.work.plans.get(table) else {
            return Ok(None);
        };

        let mut plan = plan.lock().await;
        if plan.is_none() {
            let chunks = self.restore_plan(table, pair).await?;
            *plan = Some((chunks, ChunkEnds::new(&pair.source)));
        }
        let Some((plan, ends)) = plan.as_mut() else {
            return Ok(None);
        };

        // Unfinished chunks of earlier passes come first. For a new chunk, the source finds the upper bound.
        let mut taken = plan.take_gap();
        if taken.is_none()
            && let Some(after) = plan.frontier()
        {
            let target_rows = self.work.target_rows(table);
            let (max_rows, _) = self.tuning.borrow().bound_chunk(target_rows, u64::MAX);
            let rows = target_rows.min(max_rows);

            let reader = connections.reader(self).await?;
            let end = self
                .progress
                .reading
                .during(ends.next(reader.as_mut(), &pair.source, after, rows))
                .await?;
            taken = plan.advance(end);
        }

        if plan.is_empty() {
            self.work.exhaust(table);
        }
        Ok(taken)
    }

    /// Plans the table's remaining chunks, and restores its progress, from the chunk checkpoints at the destination.
    async fn restore_plan(&self, table: usize, pair: &TablePair) -> Result<ChunkPlan, Failure> {
        let receipts = merged_receipts::read(&*self.claim, &pair.source.name).await?;
        if receipts.is_empty()
            && self.config.existing == ExistingPolicy::Stop
            && self.config.check_empty
            && self.sink.has_rows(&pair.destination.name).await?
        {
            return Err(self.not_empty(pair, ""));
        }

        let rows = receipts.iter().map(|r| r.rows).sum();
        let bytes = receipts.iter().map(|r| r.bytes).sum();
        self.work.restore(table, rows, bytes, None);
        self.progress.set(table, rows, bytes);

        Ok(ChunkPlan::after(receipts)?)
    }

    /// Makes one attempt to copy a chunk over these connections.
    pub(super) async fn copy_range(
        &self,
        table: usize,
        pair: &TablePair,
        number: u64,
        range: &ChunkRange,
        connections: &mut WorkerConnections,
    ) -> Result<ChunkTotals, Failure> {
        let existing = match self.config.existing {
            ExistingPolicy::Stop => ExistingRows::Replace,
            ExistingPolicy::Ignore => ExistingRows::Ignore,
        };

        let (reader, _) = connections.reader_and_writer(self).await?;
        self.progress
            .reading
            .during(reader.read_chunk(pair.source.clone(), range, KeyOrder::Any))
            .await?;

        let receipt = ChunkReceipt {
            table: pair.source.name.clone(),
            number,
            range: range.clone(),
            rows: 0,
            bytes: 0,
            snapshot: None,
        };
        self.write_chunk(table, receipt, existing, connections).await
    }

    /// Commits the rows that the reader has begun to read, together with this checkpoint and their totals.
    pub(super) async fn write_chunk(
        &self,
        table: usize,
        mut receipt: ChunkReceipt,
        existing: ExistingRows,
        connections: &mut WorkerConnections,
    ) -> Result<ChunkTotals, Failure> {
        let (reader, writer) = connections.reader_and_writer(self).await?;
        let writing = &self.progress.writing;

        // The destination's transaction begins only once the first rows are read and the throttle lets them pass.
        let mut next = self.read_next_batch(reader.as_mut()).await?;
        if let Some(batch) = &next {
            self.throttle.pass(batch.rows.len() as u64, batch.bytes).await;
        }
        let table_number = u32::try_from(table).unwrap_or(u32::MAX);
        writing.during(writer.begin(table_number, existing)).await?;

        let ascii_columns = self.work.ascii_columns(table);
        let mut copied = ChunkTotals::default();
        let mut had_large_row = false;
        while let Some(batch) = next.take() {
            if !batch.rows.iter().all(|row| is_plain_ascii(row, &ascii_columns)) {
                let failure = Failure::new(codes::import::COPIED_AGAIN, non_ascii_reason(&receipt.table));
                return Err(failure.about_table(&receipt.table));
            }

            copied.rows += batch.rows.len() as u64;
            copied.bytes += batch.bytes;
            had_large_row |= batch.room.is_some();

            let (outcome, following) = self
                .write_and_read_next(batch, reader.as_mut(), writer.as_mut())
                .await?;
            copied.kept += outcome.kept;

            next = following;
            if let Some(batch) = &next {
                self.throttle.pass(batch.rows.len() as u64, batch.bytes).await;
            }
        }

        receipt.rows = copied.rows;
        receipt.bytes = copied.bytes;
        writing.during(writer.commit(&receipt)).await?;

        if had_large_row {
            // A connection keeps buffers as large as the largest row that went through it.
            connections.drop_all();
        }
        Ok(copied)
    }

    /// Writes a batch and reads the next one: concurrently, unless the batch holds a large row.
    async fn write_and_read_next(
        &self,
        batch: RowBatch,
        reader: &mut dyn SnapshotReader,
        writer: &mut dyn ChunkWriter,
    ) -> Result<(WriteOutcome, Option<RowBatch>), Failure> {
        // A large row holds a part of the memory budget, which the next read may have to wait for.
        if batch.room.is_some() {
            let outcome = self.write_row_batch(batch, writer).await?;
            let next = self.read_next_batch(reader).await?;
            return Ok((outcome, next));
        }

        let (outcome, next) = tokio::join!(self.write_row_batch(batch, writer), self.read_next_batch(reader));
        Ok((outcome?, next?))
    }

    async fn read_next_batch(&self, reader: &mut dyn SnapshotReader) -> Result<Option<RowBatch>, Failure> {
        let reading = &self.progress.reading;
        reading.during(reader.next_batch(self.config.batch_bytes)).await
    }

    /// Writes a batch and drops it, which frees a large row and then returns its part of the memory budget.
    async fn write_row_batch(
        &self,
        batch: RowBatch,
        writer: &mut dyn ChunkWriter,
    ) -> Result<WriteOutcome, Failure> {
        let begun = Instant::now();
        let written = self.progress.writing.during(writer.write(&batch.rows)).await;
        self.load
            .record_write(batch.rows.len() as u64, batch.bytes, begun.elapsed());
        written
    }

    /// Counts a committed chunk, adapts the chunk size, and enforces the limit on conflicts.
    pub(super) async fn record_chunk(
        &self,
        table: usize,
        pair: &TablePair,
        range: &ChunkRange,
        copied: &ChunkTotals,
    ) -> Result<(), CopyFailure> {
        self.work.add(table, copied.rows, copied.bytes);
        self.progress.add(table, copied.rows, copied.bytes);
        self.counters.add_rows(copied.rows, copied.bytes);
        self.counters.add_transactions(1);

        if let Some(plan) = self.work.plans.get(table)
            && let Some((_, ends)) = plan.lock().await.as_mut()
        {
            ends.saw(range, copied.rows);
        }
        self.adapt_chunk_size(table, copied);

        self.record_conflicts(table, pair, range, copied.kept)
    }

    /// Sizes the table's next chunks by the mean row size of a copied one.
    fn adapt_chunk_size(&self, table: usize, copied: &ChunkTotals) {
        let Some(mean_row_bytes) = copied.bytes.checked_div(copied.rows) else {
            return;
        };

        let (_, max_bytes) = self
            .tuning
            .borrow()
            .bound_chunk(u64::MAX, self.config.chunk_bytes);
        let fitting_rows = max_bytes / mean_row_bytes.max(1);

        // The configured limit wins over the minimum.
        let max_rows = self.config.chunk_rows.max(1);
        let rows = fitting_rows.max(MIN_CHUNK_ROWS).min(max_rows);
        self.work.set_target_rows(table, rows);
    }

    /// Counts the rows of a chunk that the destination had already. Fails the table if it has too many.
    fn record_conflicts(
        &self,
        table: usize,
        pair: &TablePair,
        range: &ChunkRange,
        kept: u64,
    ) -> Result<(), CopyFailure> {
        if kept == 0 {
            return Ok(());
        }

        let total = self
            .work
            .conflict(table, range, kept, self.config.listed_conflicts);
        if total > self.config.max_conflicts {
            let message = format!("{}: {total} rows", pair.destination.name);
            let failure = Failure::new(codes::import::TOO_MANY_CONFLICTS, message);
            return Err(CopyFailure::Table(failure));
        }
        Ok(())
    }
}
