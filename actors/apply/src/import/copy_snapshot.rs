//! Copies whole tables in one consistent snapshot: a table without a key, or tables changed by cascading foreign keys.

use oms_core::{
    ChunkRange, ChunkReceipt, ChunkWriter, ExistingRows, Failure, Position, RowBatch, SnapshotReader,
    TablePair,
};

use tokio::time::Instant;
use tracing::Instrument as _;

use super::{
    TableState,
    groups::SnapshotGroup,
    pass::{CopyFailure, ImportPass, WorkerConnections},
    retries::RetryState,
};

impl ImportPass {
    /// Copies the tables in one snapshot, from the beginning unless all are complete. `first` stands for them among the work.
    pub(super) async fn copy_group(
        &self,
        first: usize,
        group: &SnapshotGroup,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        self.work.exhaust(first);
        let mut retries = RetryState::new(&self.config.retry);
        loop {
            match self.copy_once(group, connections).await {
                Ok(()) => {
                    for table in group.tables.iter().filter(|table| **table != first) {
                        self.progress.enter(*table, TableState::Finished);
                    }
                    return Ok(());
                }
                Err(CopyFailure::Table(failure)) => {
                    connections.drop_all();
                    self.again(&mut retries, failure).await?;
                }
                Err(pass) => return Err(pass),
            }
        }
    }

    async fn copy_once(
        &self,
        group: &SnapshotGroup,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        let mut members = Vec::new();
        for &table in &group.tables {
            if let Some(pair) = self.tables.get(table) {
                members.push((table, pair, self.claim.receipts(&pair.source.name).await?));
            }
        }
        // Only the chunk that says "that was all" has no rows.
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
            return Ok(());
        }
        for (table, pair, receipts) in &members {
            self.empty(*table, pair, !receipts.is_empty()).await?;
        }
        let reader = connections.reader(self).await?;
        let snapshot = reader.begin_consistent(&group.watched).await?;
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
        Ok(())
    }

    /// Removes what an earlier snapshot has left of a table.
    async fn empty(&self, table: usize, pair: &TablePair, begun: bool) -> Result<(), CopyFailure> {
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
    async fn copy_rows(
        &self,
        table: usize,
        pair: &TablePair,
        snapshot: &Position,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        let reader = connections.reader(self).await?;
        reader.read_all(pair.source.clone()).await?;
        let mut number = 0;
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
            // The rows are still in memory, so a failure to write them does not cost the snapshot.
            let mut retries = RetryState::new(&self.config.retry);
            loop {
                self.back_pressure.released().await;
                let (_, writer) = connections.both(self).await?;
                let begun = Instant::now();
                let writing = self
                    .progress
                    .writing
                    .during(write(&mut **writer, table, &batch, &receipt));
                match writing.instrument(self.span(pair, number)).await {
                    Ok(()) => {
                        self.load.wrote(receipt.rows, receipt.bytes, begun.elapsed());
                        break;
                    }
                    Err(failure) => {
                        connections.drop_writer();
                        self.again(&mut retries, failure).await?;
                    }
                }
            }
            self.work.add(table, receipt.rows, receipt.bytes);
            self.progress.add(table, receipt.rows, receipt.bytes);
            self.counters.add_rows(receipt.rows, receipt.bytes);
            self.counters.add_transactions(1);
            number += 1;
            if end {
                return Ok(());
            }
        }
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
