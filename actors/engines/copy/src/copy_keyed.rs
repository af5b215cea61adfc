//! Copies one chunk of a table that has a key.

use std::sync::atomic::Ordering;

use oms_core::{
    ChunkEnds, ChunkRange, ChunkReceipt, ExistingRows, Failure, KeyOrder, Retry, TRACES, TablePair,
    WriteOutcome, codes,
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
            match self.take(table, pair, connections).await {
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
        // Shards do not check values.
        let is_checked = !self.work.ascii_columns(table).is_empty();
        if !is_checked
            && let Some(copied) = Box::pin(self.copy_on_shard(pair, number, &range, connections)).await?
        {
            return self.record_chunk(table, pair, &range, &copied).await;
        }
        retries.reset();
        loop {
            self.back_pressure.released().await;
            let span = self.span(pair, number);
            match self
                .copy_range(table, pair, number, &range, connections)
                .instrument(span)
                .await
            {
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
            pass => Err(pass),
        }
    }

    async fn take(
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
            let chunks = self.prepare(table, pair).await?;
            *plan = Some((chunks, ChunkEnds::new(&pair.source)));
        }
        let Some((plan, ends)) = plan.as_mut() else {
            return Ok(None);
        };
        let mut taken = plan.take_gap();
        if taken.is_none()
            && let Some(after) = plan.frontier()
        {
            let rows = self.work.target_rows(table);
            let (most, _) = self.tuning.borrow().bound_chunk(rows, u64::MAX);
            let rows = rows.min(most);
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

    async fn prepare(&self, table: usize, pair: &TablePair) -> Result<ChunkPlan, Failure> {
        let receipts = merged_receipts::read(&*self.claim, &pair.source.name).await?;
        let first = receipts.is_empty();
        if first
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
        let (reading, writing) = (&self.progress.reading, &self.progress.writing);
        let mut batch = reading.during(reader.next_batch(self.config.batch_bytes)).await?;
        let mut copied = ChunkTotals {
            rows: 0,
            bytes: 0,
            kept: 0,
        };
        // The destination's transaction begins when there is something to write, and when it may be written.
        if let Some(rows) = &batch {
            self.throttle.pass(rows.rows.len() as u64, rows.bytes).await;
        }
        writing
            .during(writer.begin(u32::try_from(table).unwrap_or(u32::MAX), existing))
            .await?;
        let mut large = false;
        let ascii_columns = self.work.ascii_columns(table);
        while let Some(rows) = batch.take() {
            if !rows.rows.iter().all(|row| is_plain_ascii(row, &ascii_columns)) {
                let failure = Failure::new(codes::import::COPIED_AGAIN, non_ascii_reason(&receipt.table));
                return Err(failure.about_table(&receipt.table));
            }
            let (count, bytes) = (rows.rows.len() as u64, rows.bytes);
            let alone = rows.room.is_some();
            large |= alone;
            let begun = Instant::now();
            let write = async {
                // A large row is gone before its room is given back.
                let rows = rows;
                let written = writing.during(writer.write(&rows.rows)).await;
                self.load.record_write(count, bytes, begun.elapsed());
                written
            };
            let (written, next) = if alone {
                let written = write.await?;
                (
                    Ok(written),
                    reading.during(reader.next_batch(self.config.batch_bytes)).await,
                )
            } else {
                // The next rows are read while these are written.
                tokio::join!(write, reading.during(reader.next_batch(self.config.batch_bytes)))
            };
            let WriteOutcome { kept, .. } = written?;
            copied.rows += count;
            copied.bytes += bytes;
            copied.kept += kept;
            batch = next?;
            if let Some(rows) = &batch {
                self.throttle.pass(rows.rows.len() as u64, rows.bytes).await;
            }
        }
        (receipt.rows, receipt.bytes) = (copied.rows, copied.bytes);
        writing.during(writer.commit(&receipt)).await?;
        if large {
            // Connections keep buffers of the size of what went through them.
            connections.drop_all();
        }
        Ok(copied)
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
        if let Some(mean) = copied.bytes.checked_div(copied.rows) {
            let (_, bytes) = self
                .tuning
                .borrow()
                .bound_chunk(u64::MAX, self.config.chunk_bytes);
            let rows =
                (bytes / mean.max(1)).clamp(MIN_CHUNK_ROWS, self.config.chunk_rows.max(MIN_CHUNK_ROWS));
            self.work
                .set_target_rows(table, rows.min(self.config.chunk_rows.max(1)));
        }
        if copied.kept > 0 {
            let total = self
                .work
                .conflict(table, range, copied.kept, self.config.listed_conflicts);
            if total > self.config.max_conflicts {
                return Err(CopyFailure::Table(Failure::new(
                    codes::import::TOO_MANY_CONFLICTS,
                    format!("{}: {total} rows", pair.destination.name),
                )));
            }
        }
        Ok(())
    }
}
