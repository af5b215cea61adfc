//! Resumes a table that one query reads: in a new snapshot, the rows that are already copied are checked and not written again.
//!
//! `node/docs/design/snapshot-and-log.md` has the argument.

use oms_core::{ChunkRange, ChunkReceipt, Position, RowBatch, StorageEngineClass, TablePair};

use super::{
    pass::{CopyFailure, ImportPass, WorkerConnections},
    scan_checkpoints::{InterruptedScan, ScanPrefix},
};

/// The most bytes of a span that is written late, in batches. One has at most a batch of each worker, unless its rows have changed.
const MISSING_BATCHES: u64 = 128;

/// Removes at most so many rows from the front of a batch, and returns them.
fn take_front(batch: &mut RowBatch, rows: u64) -> RowBatch {
    let count = batch.rows.len().min(usize::try_from(rows).unwrap_or(usize::MAX));
    let rows: Vec<_> = batch.rows.drain(..count).collect();
    let bytes = rows.iter().map(|row| row.size() as u64).sum();
    batch.bytes = batch.bytes.saturating_sub(bytes);
    RowBatch {
        rows,
        bytes,
        room: None,
    }
}

impl ImportPass {
    /// Whether the table's checkpoints tell exactly which rows the destination has.
    pub(super) fn has_exact_checkpoints(&self, pair: &TablePair) -> bool {
        self.config.resumes_snapshots
            && !self.sink.announces()
            && StorageEngineClass::of(&pair.destination.engine) != StorageEngineClass::TableLocks
    }

    /// Reads the new query up to the end of the interrupted one, and writes the rows that are missing there.
    ///
    /// Returns the rows up to that end and the rest of the last batch. `None` if the query has other rows.
    pub(super) async fn skip_copied_rows(
        &self,
        (table, pair): (usize, &TablePair),
        (scan, snapshot): (&InterruptedScan, &Position),
        connections: &mut WorkerConnections,
    ) -> Result<Option<(ScanPrefix, RowBatch)>, CopyFailure> {
        let (mut prefix, mut batch) = (ScanPrefix::default(), RowBatch::default());
        for span in &scan.spans {
            let (after, mut missing) = (prefix.bound()?, RowBatch::default());
            while prefix.rows() < span.end_rows {
                if batch.rows.is_empty() {
                    // It may hold the room that the reader needs for the next one.
                    drop(batch);
                    batch = self.next_batch(connections).await?;
                    // No row is copied, but the source and the network have the same load.
                    self.throttle.pass(0, batch.bytes).await;
                    self.counters.add_transactions(1);
                    self.progress.retry(None);
                }
                let read = take_front(&mut batch, span.end_rows - prefix.rows());
                if read.rows.is_empty() || missing.bytes > MISSING_BATCHES * self.config.batch_bytes as u64 {
                    return Ok(None);
                }
                prefix.extend(&read.rows);
                if span.missing.is_some() {
                    missing.bytes += read.bytes;
                    missing.rows.extend(read.rows);
                }
            }
            let through = prefix.bound()?;
            if through.as_ref() != Some(&span.end) {
                return Ok(None);
            }
            if let Some(number) = span.missing {
                let receipt = ChunkReceipt {
                    table: pair.source.name.clone(),
                    number,
                    range: ChunkRange { after, through },
                    rows: missing.rows.len() as u64,
                    bytes: missing.bytes,
                    snapshot: Some(snapshot.clone()),
                };
                self.throttle.pass(receipt.rows, 0).await;
                self.write_batch((table, pair), &missing, &receipt, connections)
                    .await?;
            }
        }
        Ok(Some((prefix, batch)))
    }
}
