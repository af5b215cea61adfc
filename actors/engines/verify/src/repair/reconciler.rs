//! Finds the rows to write and to delete so that a table at the destination equals the source's.
//!
//! Unlike in a verification, nothing is re-checked: a caller whose source changes meanwhile must replay those changes in safe
//! mode, or read the source in a consistent snapshot.

use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use oms_core::{ChunkEnds, ChunkRange, Failure, SnapshotReader, TablePair, Throttle};
use tokio::sync::Mutex;

use super::{CorrectionWriter, RepairJournal, corrections::CorrectionFinder};
use crate::{
    Charsets, DifferenceKey, ReaderFactory, Side, VerifyError, VerifyOptions,
    compare::{KeyRule, TableRule},
    results::{DoneChunk, TableJournal},
    scan::{
        ChecksumHeuristic, ChunkCursor, ChunkPlan, ChunkScan, ChunkScanMethod, ChunkScanResult, NextChunk,
        ReadThrottle, ReaderPair,
    },
};

/// Compares all rows of a table with a key, and gives the changes that correct the destination.
pub struct Reconciler {
    pair: TablePair,
    sides: Arc<dyn ReaderFactory>,
    charsets: Arc<dyn Charsets>,
    options: VerifyOptions,
    is_ordered: bool,
    throttle: Arc<ReadThrottle>,
    journal: Option<RepairJournal>,
}

/// The outcome of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScanOutcome {
    Compared,
    /// A server gives keys in another order than we believed.
    Disordered,
}

impl Reconciler {
    /// `is_ordered`: the source can give the keys in order, which it cannot of merged tables.
    pub fn new(
        pair: TablePair,
        sides: Arc<dyn ReaderFactory>,
        charsets: Arc<dyn Charsets>,
        is_ordered: bool,
    ) -> Self {
        Self {
            pair,
            sides,
            charsets,
            options: VerifyOptions {
                recheck_rounds: 1,
                ..VerifyOptions::default()
            },
            is_ordered,
            throttle: Arc::new(Throttle::unlimited().into()),
            journal: None,
        }
    }

    /// Sets the number of workers, and the options that limit how much is read at once.
    #[must_use]
    pub fn with_options(mut self, options: VerifyOptions) -> Self {
        self.throttle.set(options.pacing);
        self.options = VerifyOptions {
            recheck_rounds: 1,
            ignore_destination_only: false,
            ..options
        };
        self
    }

    /// Gives no deletes if `keeps_rows`. Call it after [`Self::with_options`].
    #[must_use]
    pub fn keeping_rows(mut self, keeps_rows: bool) -> Self {
        self.options.ignore_destination_only = keeps_rows;
        self
    }

    /// Reads through this throttle.
    #[must_use]
    pub fn with_throttle(self, throttle: Arc<ReadThrottle>) -> Self {
        Self { throttle, ..self }
    }

    /// Records each corrected chunk in the journal, and skips the chunks that it has.
    #[must_use]
    pub fn with_journal(self, journal: Option<RepairJournal>) -> Self {
        Self { journal, ..self }
    }

    /// Compares the table with several workers, which take turns at the writer.
    ///
    /// # Errors
    /// Fails if a database or the writer does; with `OMS-VERIFY-0003` for a table that cannot be compared, or has no key.
    pub fn run<'a>(&'a self, writer: &'a mut dyn CorrectionWriter) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let mut workers: Vec<_> = (0..self.options.workers.max(1)).map(|_| None).collect();
            Ok(self.compare(&mut workers, false, writer).await?)
        })
    }

    /// Like [`Self::run`], but one worker reads the source through a reader that is in a consistent snapshot. Gives that back.
    ///
    /// # Errors
    /// Fails like [`Self::run`].
    pub fn run_in_snapshot<'a>(
        &'a self,
        source: Box<dyn SnapshotReader>,
        writer: &'a mut dyn CorrectionWriter,
    ) -> BoxFuture<'a, Result<Box<dyn SnapshotReader>, Failure>> {
        Box::pin(async move {
            let destination = self.sides.open(Side::Destination).await?;
            let mut workers = [Some(ReaderPair { source, destination })];
            self.compare(&mut workers, true, writer).await?;

            let [readers] = workers;
            Ok(readers
                .ok_or(VerifyError::Internal("a snapshot was closed"))?
                .source)
        })
    }

    /// `workers` has the readers of each worker, which it opens for its first chunk.
    async fn compare(
        &self,
        workers: &mut [Option<ReaderPair>],
        is_in_snapshot: bool,
        writer: &mut dyn CorrectionWriter,
    ) -> Result<(), VerifyError> {
        let rule = TableRule::new(self.pair.clone(), self.charsets.clone(), true)?;
        let Some(key) = &rule.key else {
            return Err(VerifyError::NotComparable {
                table: self.pair.source.name.clone(),
                detail: "it has no key by which rows could be repaired; copy it again".to_owned(),
            });
        };

        let was_disordered = match &self.journal {
            Some(journal) => journal.has_chunks(&rule, ChunkScanMethod::LookUp).await?,
            None => false,
        };
        if self.is_ordered && key.is_ordered() && !was_disordered {
            let merge = self
                .plan_scan(&rule, key, ChunkScanMethod::Merge, Side::Source, writer)
                .await?;
            if merge.run(workers).await? == ScanOutcome::Compared {
                return Ok(());
            }

            tracing::info!(table = %self.pair.source.name, "the ranges of both sides do not match: looking keys up");
            for readers in workers.iter_mut() {
                match readers {
                    Some(open) if is_in_snapshot => {
                        open.destination = self.sides.open(Side::Destination).await?
                    }
                    _ => *readers = None,
                }
            }
        }

        // One side after the other: under the destination's collation, the delete of `a` could hit a new row `A`.
        for side in [Side::Source, Side::Destination] {
            if side == Side::Destination && self.options.ignore_destination_only {
                break;
            }
            let look_up = self
                .plan_scan(&rule, key, ChunkScanMethod::LookUp, side, writer)
                .await?;
            if look_up.run(workers).await? == ScanOutcome::Disordered {
                return Err(VerifyError::Internal("looking keys up depends on their order"));
            }
        }
        Ok(())
    }

    /// Plans the scan of the chunks that the journal lacks.
    async fn plan_scan<'s>(
        &'s self,
        rule: &'s TableRule,
        key: &'s KeyRule,
        method: ChunkScanMethod,
        side: Side,
        writer: &'s mut dyn CorrectionWriter,
    ) -> Result<RepairScan<'s>, VerifyError> {
        let mut journal = None;
        let mut done = Vec::new();
        if let Some(stored) = &self.journal {
            let (opened, state) = stored.open(rule, method).await?;
            journal = Some(Mutex::new(opened));
            done = state.chunks;
        }

        Ok(RepairScan {
            reconciler: self,
            rule,
            key,
            method,
            checksums: ChecksumHeuristic::default(),
            cursor: Mutex::new(ChunkCursor::new(&[side], &done)),
            ends: Mutex::new(ChunkEnds::new(key.scan_view(side))),
            writer: Mutex::new(writer),
            journal,
        })
    }
}

/// A scan along the keys of one side, shared by the workers.
struct RepairScan<'s> {
    reconciler: &'s Reconciler,
    rule: &'s TableRule,
    key: &'s KeyRule,
    method: ChunkScanMethod,
    checksums: ChecksumHeuristic,
    cursor: Mutex<ChunkCursor>,
    /// Locked after `cursor`.
    ends: Mutex<ChunkEnds>,
    /// There is only one, because concurrent replacements deadlock at unique keys.
    writer: Mutex<&'s mut dyn CorrectionWriter>,
    journal: Option<Mutex<TableJournal>>,
}

impl RepairScan<'_> {
    async fn run(self, workers: &mut [Option<ReaderPair>]) -> Result<ScanOutcome, VerifyError> {
        let mut running = Vec::new();
        for readers in workers {
            running.push(Box::pin(self.work(readers)));
        }

        if try_join_all(running).await?.contains(&ScanOutcome::Disordered) {
            return Ok(ScanOutcome::Disordered);
        }
        Ok(ScanOutcome::Compared)
    }

    /// Compares, corrects and records chunks until none is left.
    async fn work(&self, readers: &mut Option<ReaderPair>) -> Result<ScanOutcome, VerifyError> {
        let scan = ChunkScan {
            rule: self.rule,
            key: self.key,
            options: &self.reconciler.options,
            pace: &self.reconciler.throttle,
            digesting: &self.checksums,
        };
        while let Some(chunk) = self.take_chunk(readers).await? {
            let readers = self.connect(readers).await?;
            let ChunkScanResult::Done(outcome) = scan.run(readers, &chunk, self.method).await? else {
                // The other workers finish their chunks, so that no write is broken off.
                *self.cursor.lock().await = ChunkCursor::exhausted();
                return Ok(ScanOutcome::Disordered);
            };
            self.ends.lock().await.saw(&chunk.range, outcome.held);

            self.correct(&outcome.candidates, readers).await?;
            self.record(&chunk).await?;
        }
        Ok(ScanOutcome::Compared)
    }

    async fn connect<'r>(
        &self,
        readers: &'r mut Option<ReaderPair>,
    ) -> Result<&'r mut ReaderPair, VerifyError> {
        match readers {
            Some(open) => Ok(open),
            None => Ok(readers.insert(ReaderPair::open(self.reconciler.sides.as_ref()).await?)),
        }
    }

    async fn take_chunk(&self, readers: &mut Option<ReaderPair>) -> Result<Option<NextChunk>, VerifyError> {
        let mut cursor = self.cursor.lock().await;
        match cursor.plan() {
            ChunkPlan::Exhausted => Ok(None),
            ChunkPlan::Known(chunk) => Ok(Some(chunk)),
            ChunkPlan::OpenEnded { side, number, after } => {
                let reader = self.connect(readers).await?.get(side);
                let rows = self.reconciler.throttle.chunk_rows(&self.reconciler.options);
                let mut ends = self.ends.lock().await;
                let through = ends
                    .next(reader, self.key.scan_view(side), after.as_ref(), rows)
                    .await?;

                cursor.planned(through.clone());
                let range = ChunkRange { after, through };
                Ok(Some(NextChunk { side, number, range }))
            }
        }
    }

    async fn correct(
        &self,
        differing: &[DifferenceKey],
        readers: &mut ReaderPair,
    ) -> Result<(), VerifyError> {
        let finder = CorrectionFinder {
            rule: self.rule,
            options: &self.reconciler.options,
            pace: &self.reconciler.throttle,
        };
        for keys in differing.chunks(finder.lookup_size()) {
            let corrections = finder.find(self.key, keys, readers).await?;
            self.writer.lock().await.write(corrections).await?;
        }
        Ok(())
    }

    async fn record(&self, chunk: &NextChunk) -> Result<(), VerifyError> {
        let (Some(journal), Some(stored)) = (&self.journal, &self.reconciler.journal) else {
            return Ok(());
        };
        let done = DoneChunk::new(chunk.side, chunk.number, &chunk.range);
        stored.record(&mut *journal.lock().await, &done).await
    }
}
