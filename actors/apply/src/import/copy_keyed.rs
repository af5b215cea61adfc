//! Copies one chunk of a table that has a key.

use std::sync::atomic::Ordering;

use oms_core::{
    ChunkEnds, ChunkRange, ChunkReceipt, ExistingRows, Failure, KeyOrder, TRACES, TablePair, WriteOutcome,
    codes,
};

use tokio::time::Instant;
use tracing::Instrument as _;

use super::{
    ChunkPlan, ExistingPolicy,
    pass::{CopyFailure, ImportPass, WorkerConnections},
    retries::RetryState,
};

/// Fewest rows of a chunk, however large they are.
const LEAST_ROWS: u64 = 50;

struct Copied {
    rows: u64,
    bytes: u64,
    kept: u64,
}

impl ImportPass {
    /// Takes the next chunk of the table and copies it.
    pub(super) async fn copy_chunk(
        &self,
        table: usize,
        pair: &TablePair,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        let mut retries = RetryState::new(&self.config.retry);
        let taken = loop {
            match self.take(table, pair, connections).await {
                Ok(taken) => break taken,
                Err(failure) => {
                    connections.drop_all();
                    self.again(&mut retries, failure).await?;
                }
            }
        };
        let Some((number, range)) = taken else {
            return Ok(());
        };
        retries.reset();
        loop {
            self.back_pressure.released().await;
            let span = self.span(pair, number);
            match self
                .copy_range(table, pair, number, &range, connections)
                .instrument(span)
                .await
            {
                Ok(copied) => return self.note(table, pair, &range, &copied).await,
                Err(failure) => {
                    connections.drop_all();
                    self.again(&mut retries, failure).await?;
                }
            }
        }
    }

    /// A trace of its own for a chunk.
    pub(super) fn span(&self, pair: &TablePair, number: u64) -> tracing::Span {
        tracing::trace_span!(target: TRACES, parent: None, "chunk", component = %self.component, table = %pair.source.name, number)
    }

    /// Waits before a repetition, unless the failure stands or ends the pass.
    pub(super) async fn again(&self, retries: &mut RetryState, failure: Failure) -> Result<(), CopyFailure> {
        if failure.is_transient() {
            self.load.troubles.fetch_add(1, Ordering::Relaxed);
        }
        match CopyFailure::from(failure) {
            CopyFailure::Table(failure) => retries
                .pause(failure, &self.progress)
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
        let receipts = self.claim.receipts(&pair.source.name).await?;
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

    async fn copy_range(
        &self,
        table: usize,
        pair: &TablePair,
        number: u64,
        range: &ChunkRange,
        connections: &mut WorkerConnections,
    ) -> Result<Copied, Failure> {
        let existing = match self.config.existing {
            ExistingPolicy::Stop => ExistingRows::Replace,
            ExistingPolicy::Ignore => ExistingRows::Ignore,
        };
        let (reader, writer) = connections.both(self).await?;
        let (reading, writing) = (&self.progress.reading, &self.progress.writing);
        reading
            .during(reader.read_chunk(pair.source.clone(), range, KeyOrder::Any))
            .await?;
        let mut batch = reading.during(reader.next_batch(self.config.batch_bytes)).await?;
        let mut copied = Copied {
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
        while let Some(rows) = batch.take() {
            let (count, bytes) = (rows.rows.len() as u64, rows.bytes);
            let alone = rows.room.is_some();
            large |= alone;
            let begun = Instant::now();
            let write = async {
                // A large row is gone before its room is given back.
                let rows = rows;
                let written = writing.during(writer.write(&rows.rows)).await;
                self.load.wrote(count, bytes, begun.elapsed());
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
        let receipt = ChunkReceipt {
            table: pair.source.name.clone(),
            number,
            range: range.clone(),
            rows: copied.rows,
            bytes: copied.bytes,
            snapshot: None,
        };
        writing.during(writer.commit(&receipt)).await?;
        if large {
            // Connections keep buffers of the size of what went through them.
            connections.drop_all();
        }
        Ok(copied)
    }

    async fn note(
        &self,
        table: usize,
        pair: &TablePair,
        range: &ChunkRange,
        copied: &Copied,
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
            let rows = (bytes / mean.max(1)).clamp(LEAST_ROWS, self.config.chunk_rows.max(LEAST_ROWS));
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
