//! Resumes the copy of a table in a new snapshot: writes the rows that the destination lacks, and deletes those that the snapshot lacks.
//!
//! `node/docs/design/snapshot-and-log.md` has the argument.

use std::{path::PathBuf, sync::Arc};

use oms_core::{ChunkReceipt, CopyReader, Failure, Position, TablePair, codes};

use super::{
    copy::{BatchSequence, SnapshotOutcome, number_of},
    kept_rows::KeptRows,
    markers::TableTotals,
};
use crate::{
    cascade::markers::FIRST_MARKER,
    pass::{CopyFailure, ImportPass, WorkerConnections},
};

/// The destination reader and spill directory for resuming a table in a new snapshot.
#[derive(Clone, Debug)]
pub struct SnapshotResume {
    /// Reads back the destination's rows.
    pub reader: Arc<dyn CopyReader>,
    /// The directory of temporary files.
    pub spill_dir: PathBuf,
}

/// A table whose copied rows are kept.
pub(crate) struct ResumedTable {
    kept: KeptRows,
    /// The number of its next checkpoint.
    next_number: u64,
}

/// The reason why resuming ended early.
enum ResumeError {
    Failed(CopyFailure),
    /// The copied rows cannot be compared or deleted, so the table must be emptied.
    Unusable(Failure),
}

impl From<CopyFailure> for ResumeError {
    fn from(failure: CopyFailure) -> Self {
        Self::Failed(failure)
    }
}

impl ResumeError {
    /// Classifies a failure that a copy from the start would not meet.
    fn of_copied_rows(failure: Failure) -> Self {
        match CopyFailure::from(failure) {
            CopyFailure::Table(failure) if !failure.is_transient() => Self::Unusable(failure),
            other => Self::Failed(other),
        }
    }
}

impl ImportPass {
    /// `None` if the table must be emptied, whose reason is logged.
    fn unless_unusable<T>(
        &self,
        pair: &TablePair,
        result: Result<T, ResumeError>,
    ) -> Result<Option<T>, CopyFailure> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(ResumeError::Failed(failure)) => Err(failure),
            Err(ResumeError::Unusable(failure)) => {
                let (name, reason) = (&pair.source.name, failure.detail());
                self.progress
                    .log(format!("{name} is copied from its start: {reason}"));
                Ok(None)
            }
        }
    }

    /// Counts a step that writes no rows as progress.
    fn note_step(&self) {
        self.counters.add_transactions(1);
        self.progress.retry(None);
    }

    /// Reads the checksums of the rows that an earlier snapshot has left. `None` if there are none, or they cannot be kept.
    pub(crate) async fn load_copied_rows(
        &self,
        table: usize,
        pair: &TablePair,
        receipts: &[ChunkReceipt],
        connections: &mut WorkerConnections,
    ) -> Result<Option<ResumedTable>, CopyFailure> {
        let written = TableTotals::written(receipts);
        let Some(resume) = self.resume.as_ref().filter(|_| written.rows > 0) else {
            return Ok(None);
        };
        let loading = async {
            let copy = resume.reader.open(pair).map_err(ResumeError::Unusable)?;
            // Before the read, because a queue's writer sends a row that it has held back with this commit.
            self.mark_resumed(table, pair, None, connections).await?;
            let creating = KeptRows::new(copy, &resume.spill_dir, written.rows);
            let mut kept = creating.await.map_err(ResumeError::of_copied_rows)?;
            while self
                .progress
                .long_calls
                .during(kept.load_batch())
                .await
                .map_err(ResumeError::of_copied_rows)?
            {
                self.note_step();
            }
            // The rows may be from before this copy, and then a consumer who began with it has not seen them.
            if self.sink.announces() && kept.unmatched() > written.rows {
                let reason = "its topic has more rows than its checkpoints count";
                return Err(ResumeError::Unusable(Failure::new(
                    codes::import::DESTINATION_NOT_EMPTY,
                    reason,
                )));
            }
            Ok(kept)
        };
        let Some(kept) = self.unless_unusable(pair, Box::pin(loading).await)? else {
            return Ok(None);
        };
        let rows = kept.unmatched();
        let bytes = (written.bytes / written.rows).saturating_mul(rows);
        self.work.restore(table, rows, bytes, None);
        self.progress.set(table, rows, bytes);
        let numbers = receipts.iter().map(|receipt| receipt.number);
        let last = numbers.filter(|number| *number < FIRST_MARKER).max();
        Ok(Some(ResumedTable {
            kept,
            next_number: last.map_or(0, |number| number + 1),
        }))
    }

    /// Makes the table equal to the snapshot that the reader is in.
    pub(crate) async fn resume_rows(
        self: &Arc<Self>,
        table: usize,
        pair: &TablePair,
        resumed: ResumedTable,
        snapshot: &Position,
        connections: &mut WorkerConnections,
    ) -> Result<SnapshotOutcome, CopyFailure> {
        let (mut kept, name) = (resumed.kept, &pair.source.name);
        let mut batches = BatchSequence::new(table, pair, snapshot, resumed.next_number);
        let rows = kept.unmatched();
        self.progress.log(format!(
            "{name} resumes in a new snapshot, which is compared with its {rows} copied rows"
        ));
        let resuming = async {
            let mut deleted = 0;
            // A stale row may hold a unique value of a missing one.
            if !pair.destination.keys.is_empty() && !self.sink.announces() {
                kept.record_matches().await.map_err(ResumeError::of_copied_rows)?;
                Box::pin(self.subtract_snapshot(pair, &mut kept, None, connections)).await?;
                deleted += Box::pin(self.delete_stale_rows(table, pair, &mut kept)).await?;
                kept.match_again();
            }
            let totals =
                Box::pin(self.subtract_snapshot(pair, &mut kept, Some(&mut batches), connections)).await;
            let totals = match (totals, batches.finish().await) {
                (_, Err(pass @ CopyFailure::Pass(_))) => return Err(pass.into()),
                (totals, finished) => totals.and_then(|totals| Ok(finished.map(|()| totals)?))?,
            };
            connections.drop_writer();
            deleted += Box::pin(self.delete_stale_rows(table, pair, &mut kept)).await?;
            Ok((totals, deleted))
        };
        let Some((totals, deleted)) = self.unless_unusable(pair, Box::pin(resuming).await)? else {
            connections.drop_reader();
            return Ok(SnapshotOutcome::NotResumable(table));
        };
        self.mark_resumed(table, pair, Some((snapshot, totals)), connections)
            .await?;
        self.work.restore(table, totals.rows, totals.bytes, None);
        self.progress.set(table, totals.rows, totals.bytes);
        let written = batches.rows();
        self.progress.log(format!(
            "{name} is complete: {written} rows were written, and {deleted} stale ones deleted"
        ));
        Ok(SnapshotOutcome::Complete)
    }

    /// Reads the whole table in the snapshot, matches the copied rows, and gives the others to `batches`.
    async fn subtract_snapshot(
        self: &Arc<Self>,
        pair: &TablePair,
        kept: &mut KeptRows,
        mut batches: Option<&mut BatchSequence<'_>>,
        connections: &mut WorkerConnections,
    ) -> Result<TableTotals, ResumeError> {
        let reader = connections.reader(self).await.map_err(CopyFailure::from)?;
        reader
            .read_all(pair.source.clone())
            .await
            .map_err(CopyFailure::from)?;
        let mut totals = TableTotals::default();
        loop {
            let mut batch = self.next_batch(connections).await.map_err(CopyFailure::from)?;
            let bytes = batch.bytes;
            if batch.rows.is_empty() {
                return Ok(totals);
            }
            totals.rows += batch.rows.len() as u64;
            totals.bytes += bytes;
            kept.subtract(&mut batch)
                .await
                .map_err(ResumeError::of_copied_rows)?;

            // Rows that are not copied are the same load for the source and the network.
            match batches.as_deref_mut().filter(|_| !batch.rows.is_empty()) {
                Some(batches) => {
                    self.throttle.pass(0, bytes.saturating_sub(batch.bytes)).await;
                    batches.write_throttled(self, batch, connections).await?;
                }
                None => {
                    self.throttle.pass(0, bytes).await;
                    self.note_step();
                }
            }
        }
    }

    /// Deletes the copied rows that are still unmatched, and returns their number.
    async fn delete_stale_rows(
        &self,
        table: usize,
        pair: &TablePair,
        kept: &mut KeptRows,
    ) -> Result<u64, ResumeError> {
        let deleting = async {
            while kept.unmatched() > 0 {
                kept.collect_stale_batch().await?;
                self.note_step();
            }
            let mut deleted = 0;
            if let Some(mut stale) = kept.take_stale() {
                loop {
                    let handles = stale.next_batch().await?;
                    if handles.is_empty() {
                        break;
                    }
                    self.back_pressure.released().await;
                    self.throttle.pass(handles.len() as u64, 0).await;
                    self.progress
                        .long_calls
                        .during(self.claim.delete_rows(number_of(table), &handles))
                        .await?;
                    deleted += handles.len() as u64;
                    self.note_step();
                }
            }
            // Also one that an interrupted attempt has added. Without incremental synchronization nothing else would drop it.
            self.sink
                .drop_lookup_indexes(std::slice::from_ref(&pair.destination.name))
                .await?;
            Ok(deleted)
        };
        Box::pin(deleting).await.map_err(ResumeError::of_copied_rows)
    }
}
