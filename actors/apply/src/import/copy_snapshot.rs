//! Copies whole tables in one consistent snapshot: a table without a key, or tables changed by cascading foreign keys.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{
    ChunkRange, ChunkReceipt, ChunkWriter, ExistingRows, Failure, Position, RowBatch, TablePair, Value,
};

use tokio::time::Instant;
use tracing::Instrument as _;

use super::{
    TableState,
    copy_ranges::RangeOutcome,
    group_markers::SCAN,
    groups::SnapshotGroup,
    merged_receipts,
    pass::{CopyFailure, ImportPass, WorkerConnections},
    retries::RetryState,
    row_lookup::build_row,
    scan_checkpoints::{InterruptedScan, ScanPrefix},
    snapshot_writers::SnapshotWriters,
};

/// The result of an attempt to copy tables from one snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SnapshotOutcome {
    Complete,
    /// A new copy in ranges has lost its snapshot. Another could, too, so the table must be read by one query.
    RangesLost,
    /// Copied rows of this table have changed at the source, so it must be emptied. The snapshot is lost.
    Changed(usize),
}

/// The place in a table's query from which rows are written.
#[derive(Default)]
struct ScanStart {
    prefix: ScanPrefix,
    /// Rows after the prefix that are already read.
    batch: RowBatch,
    /// The number of the next checkpoint.
    number: u64,
    /// The table has its marker.
    is_marked: bool,
}

impl ImportPass {
    /// Copies the tables in one snapshot, unless all are complete. `first` stands for them among the work.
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
        // A busy table is checked only once, or it could keep the others from ever being read.
        let mut changed = BTreeSet::new();
        loop {
            match Box::pin(self.copy_once(group, (by_ranges, &changed), connections)).await {
                Ok(SnapshotOutcome::RangesLost) => by_ranges = false,
                Ok(SnapshotOutcome::Changed(table)) => {
                    changed.insert(table);
                }
                Ok(SnapshotOutcome::Complete) => {
                    for table in group.tables.iter().filter(|table| **table != first) {
                        self.progress.enter(*table, TableState::Finished);
                    }
                    return Ok(());
                }
                Err(CopyFailure::Table(failure)) => {
                    connections.drop_all();
                    changed.clear();
                    self.wait_for_retry(&mut retries, failure).await?;
                }
                Err(pass) => return Err(pass),
            }
        }
    }

    async fn copy_once(
        self: &Arc<Self>,
        group: &SnapshotGroup,
        (by_ranges, changed): (bool, &BTreeSet<usize>),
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
                let rows = receipts.iter().map(|r| r.rows).sum();
                let bytes = receipts.iter().map(|r| r.bytes).sum();
                self.work.restore(*table, rows, bytes, Some(snapshot.clone()));
                self.progress.set(*table, rows, bytes);
            }
            return Ok(SnapshotOutcome::Complete);
        }
        let ranged = members.first().filter(|_| by_ranges);
        if let Some((table, pair, receipts)) = ranged
            && Box::pin(self.resume_ranges((*table, *pair), receipts, connections)).await?
                == RangeOutcome::Complete
        {
            return Ok(SnapshotOutcome::Complete);
        }
        let mut scans = Vec::new();
        for (table, pair, receipts) in &members {
            let preparing = self.keep_or_empty((*table, *pair), receipts, changed, connections);
            scans.push(Box::pin(preparing).await?);
        }
        let reader = connections.reader(self).await?;
        let snapshot = reader.begin_consistent(&group.watched).await?;
        if let Some((table, pair, _)) = ranged.filter(|_| scans.iter().all(Option::is_none)) {
            match Box::pin(self.begin_ranges((*table, *pair), &snapshot, connections)).await? {
                RangeOutcome::Complete => return Ok(SnapshotOutcome::Complete),
                RangeOutcome::SnapshotLost => return Ok(SnapshotOutcome::RangesLost),
                RangeOutcome::NotBegun => {}
            }
        }
        for (at, ((table, pair, _), scan)) in members.iter().zip(&scans).enumerate() {
            self.progress.enter(*table, TableState::Running);
            match self
                .copy_rows((*table, *pair), (scan.as_ref(), &snapshot), connections)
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

    /// Keeps the table's rows from an earlier snapshot if they can be checked, and have not `changed`. Otherwise removes them.
    pub(super) async fn keep_or_empty(
        &self,
        (table, pair): (usize, &TablePair),
        receipts: &[ChunkReceipt],
        changed: &BTreeSet<usize>,
        connections: &mut WorkerConnections,
    ) -> Result<Option<InterruptedScan>, CopyFailure> {
        let may_keep = self.has_exact_checkpoints(pair) && !changed.contains(&table);
        if let Some(scan) = InterruptedScan::from_receipts(receipts).filter(|_| may_keep) {
            self.work.restore(table, scan.rows, scan.bytes, None);
            self.progress.set(table, scan.rows, scan.bytes);
            return Ok(Some(scan));
        }
        self.remove_handle((table, pair), receipts, connections).await?;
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

    /// Copies the rows of a table from the snapshot that the reader is in, except those that `scan` has copied.
    pub(super) async fn copy_rows(
        self: &Arc<Self>,
        (table, pair): (usize, &TablePair),
        (scan, snapshot): (Option<&InterruptedScan>, &Position),
        connections: &mut WorkerConnections,
    ) -> Result<SnapshotOutcome, CopyFailure> {
        let name = &pair.source.name;
        let reader = connections.reader(self).await?;
        reader.read_all(pair.source.clone()).await?;
        let mut start = ScanStart::default();
        if let Some(scan) = scan {
            let rows = scan.rows;
            self.progress.log(format!(
                "{name} resumes in a new snapshot: its {rows} copied rows are read again and compared"
            ));
            // It may have been complete at the earlier position.
            self.mark_scan((table, pair), None, connections).await?;
            let skipping = self.skip_copied_rows((table, pair), (scan, snapshot), connections);
            let Some((prefix, batch)) = Box::pin(skipping).await? else {
                self.progress.log(format!(
                    "{name} is copied from its start, because copied rows have changed at the source"
                ));
                connections.drop_reader();
                return Ok(SnapshotOutcome::Changed(table));
            };
            start = ScanStart {
                prefix,
                batch,
                number: scan.next_number,
                is_marked: true,
            };
        }
        let mut writers = SnapshotWriters::default();
        let copying = self.copy_batches((table, pair), (start, snapshot), connections, &mut writers);
        let copied = Box::pin(copying).await;
        match writers.finish().await {
            Err(pass @ CopyFailure::Pass(_)) => Err(pass),
            finished => copied.and(finished).map(|()| SnapshotOutcome::Complete),
        }
    }

    async fn copy_batches(
        self: &Arc<Self>,
        (table, pair): (usize, &TablePair),
        (mut next, snapshot): (ScanStart, &Position),
        connections: &mut WorkerConnections,
        writers: &mut SnapshotWriters,
    ) -> Result<(), CopyFailure> {
        let (is_resumable, mut bytes) = (self.has_exact_checkpoints(pair), 0);
        loop {
            let batch = match Some(std::mem::take(&mut next.batch)).filter(|rest| !rest.rows.is_empty()) {
                Some(rest) => rest,
                None => self.next_batch(connections).await?,
            };
            let mut receipt = receipt(pair, next.number, &batch, snapshot);
            self.throttle.pass(receipt.rows, receipt.bytes).await;
            if batch.rows.is_empty() {
                // The last checkpoint stands for all before it.
                writers.finish().await?;
                return match next.is_marked {
                    true => self.mark_scan((table, pair), Some(snapshot), connections).await,
                    false => {
                        self.write_batch((table, pair), &batch, &receipt, connections)
                            .await
                    }
                };
            }
            if is_resumable {
                // Most tables have one batch, and are not worth another transaction.
                if !next.is_marked && next.number > 0 {
                    self.mark_scan((table, pair), None, connections).await?;
                    next.is_marked = true;
                }
                receipt.range.after = next.prefix.bound()?;
                next.prefix.extend(&batch.rows);
                receipt.range.through = next.prefix.bound()?;
            }
            (next.number, bytes) = (next.number + 1, bytes + receipt.bytes);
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

    /// Marks the table's checkpoints as resumable, and as complete at a position if there is one.
    async fn mark_scan(
        &self,
        table: (usize, &TablePair),
        complete: Option<&Position>,
        connections: &mut WorkerConnections,
    ) -> Result<(), CopyFailure> {
        // The bounds have all that a later query needs, so any handle will do.
        let handle = build_row([Value::UInt(1)].into_iter())?;
        self.write_marker(table, (SCAN, Some(&handle), complete), connections)
            .await
    }

    /// The next rows of the reader's query; none at its end.
    pub(super) async fn next_batch(&self, connections: &mut WorkerConnections) -> Result<RowBatch, Failure> {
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
