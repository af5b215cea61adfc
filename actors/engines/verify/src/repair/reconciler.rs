//! Finds the rows to write and to delete so that a table at the destination equals the source's.
//!
//! Unlike in a verification, nothing is re-checked: a caller whose source changes meanwhile must replay those changes in safe
//! mode, or read the source in a consistent snapshot.

use std::sync::Arc;

use oms_core::{ChunkEnds, ChunkRange, Failure, Row, RowBuilder, SnapshotReader, TablePair, Throttle, Value};
use tokio::sync::mpsc;

use crate::{
    Charsets, DifferenceKey, ReaderFactory, Side, VerifyError, VerifyOptions,
    compare::{ComparisonForm, KeyRule, TableRule, is_utf8_family},
    scan::{
        ChecksumHeuristic, ChunkScan, ChunkScanMethod, ChunkScanResult, FetchedRow, LookupKey, NextChunk,
        ReadThrottle, ReaderPair, RowFetcher,
    },
};

/// Bytes of rows that are looked up together, by their mean size.
const LOOKUP_BYTES: u64 = 8 << 20;

/// A change for the destination, in the columns of the source. It may be given twice.
#[derive(Clone, Debug)]
pub enum RowCorrection {
    /// Write this row in place of those that have its key or another of its unique values.
    Replace(Row),
    /// Delete the row with this one's key.
    Delete(Row),
    /// Delete this row, which is in the destination's columns, because the source's cannot hold its key.
    DeleteUnconverted(Row),
}

/// Compares all rows of a table with a key, and gives the changes that correct the destination.
pub struct Reconciler {
    pair: TablePair,
    sides: Arc<dyn ReaderFactory>,
    charsets: Arc<dyn Charsets>,
    options: VerifyOptions,
    is_ordered: bool,
    throttle: Arc<ReadThrottle>,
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
                workers: 1,
                recheck_rounds: 1,
                ..VerifyOptions::default()
            },
            is_ordered,
            throttle: Arc::new(Throttle::unlimited().into()),
        }
    }

    /// Sets the options that limit how much is read at once.
    #[must_use]
    pub fn with_options(mut self, options: VerifyOptions) -> Self {
        self.throttle.set(options.pacing);
        self.options = VerifyOptions {
            workers: 1,
            recheck_rounds: 1,
            ignore_destination_only: false,
            ..options
        };
        self
    }

    /// Reads through this throttle.
    #[must_use]
    pub fn with_throttle(self, throttle: Arc<ReadThrottle>) -> Self {
        Self { throttle, ..self }
    }

    /// Compares the table. Ends early, without an error, when nobody takes the changes any more.
    ///
    /// # Errors
    /// Those of the databases; `OMS-VERIFY-0003` for a table that cannot be compared, or has no key.
    pub async fn run(self, changes: mpsc::Sender<RowCorrection>) -> Result<(), Failure> {
        let mut readers = ReaderPair::open(self.sides.as_ref()).await?;
        outcome(self.compare(&mut readers, false, &changes).await)
    }

    /// Like [`Self::run`], but reads the source only through a reader that is in a consistent snapshot, and gives that back.
    ///
    /// # Errors
    /// Those of [`Self::run`].
    pub async fn run_in_snapshot(
        self,
        source: Box<dyn SnapshotReader>,
        changes: mpsc::Sender<RowCorrection>,
    ) -> Result<Box<dyn SnapshotReader>, Failure> {
        let destination = self.sides.open(Side::Destination).await?;
        let mut readers = ReaderPair { source, destination };
        outcome(self.compare(&mut readers, true, &changes).await)?;
        Ok(readers.source)
    }

    async fn compare(
        &self,
        readers: &mut ReaderPair,
        is_in_snapshot: bool,
        output: &mpsc::Sender<RowCorrection>,
    ) -> Result<(), VerifyError> {
        let rule = TableRule::new(self.pair.clone(), self.charsets.clone(), true)?;
        let Some(key) = &rule.key else {
            return Err(VerifyError::NotComparable {
                table: self.pair.source.name.clone(),
                detail: "it has no key by which rows could be repaired; copy it again".to_owned(),
            });
        };
        let table = ReconciledTable {
            rule: &rule,
            options: &self.options,
            pace: &self.throttle,
            output,
        };
        if self.is_ordered && key.is_ordered() {
            if table
                .scan(key, ChunkScanMethod::Merge, Side::Source, readers)
                .await?
                == ScanOutcome::Compared
            {
                return Ok(());
            }
            tracing::info!(table = %self.pair.source.name, "keys are ordered differently: looking keys up");
            readers.destination = self.sides.open(Side::Destination).await?;
            if !is_in_snapshot {
                readers.source = self.sides.open(Side::Source).await?;
            }
        }
        for side in [Side::Source, Side::Destination] {
            if table.scan(key, ChunkScanMethod::LookUp, side, readers).await? == ScanOutcome::Disordered {
                return Err(VerifyError::Internal("looking keys up depends on their order"));
            }
        }
        Ok(())
    }
}

/// A comparison whose changes nobody takes any more has not failed.
fn outcome(compared: Result<(), VerifyError>) -> Result<(), Failure> {
    match compared {
        Ok(()) | Err(VerifyError::Cancelled) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// A table that is compared.
struct ReconciledTable<'t> {
    rule: &'t TableRule,
    options: &'t VerifyOptions,
    pace: &'t ReadThrottle,
    output: &'t mpsc::Sender<RowCorrection>,
}

impl ReconciledTable<'_> {
    async fn send_correction(&self, correction: RowCorrection) -> Result<(), VerifyError> {
        self.output
            .send(correction)
            .await
            .map_err(|_| VerifyError::Cancelled)
    }

    /// Compares chunk after chunk along the keys of a side.
    async fn scan(
        &self,
        key: &KeyRule,
        way: ChunkScanMethod,
        side: Side,
        readers: &mut ReaderPair,
    ) -> Result<ScanOutcome, VerifyError> {
        let view = key.scan_view(side);
        let mut ends = ChunkEnds::new(view);
        let digesting = ChecksumHeuristic::default();
        let scan = ChunkScan {
            rule: self.rule,
            key,
            options: self.options,
            pace: self.pace,
            digesting: &digesting,
        };
        let (mut after, mut number) = (None, 0);
        loop {
            let rows = self.options.chunk_rows.max(1);
            let through = ends.next(readers.get(side), view, after.as_ref(), rows).await?;
            let chunk = NextChunk {
                side,
                number,
                range: ChunkRange {
                    after,
                    through: through.clone(),
                },
            };
            let ChunkScanResult::Done(outcome) = scan.run(readers, &chunk, way).await? else {
                return Ok(ScanOutcome::Disordered);
            };
            ends.saw(&chunk.range, outcome.held);
            for some in outcome.candidates.chunks(self.lookup_size()) {
                self.send_corrections(key, some, readers).await?;
            }
            number += 1;
            after = through;
            if after.is_none() {
                return Ok(ScanOutcome::Compared);
            }
        }
    }

    /// The number of rows that are looked up together.
    fn lookup_size(&self) -> usize {
        let table = &self.rule.pair.source;
        let size = (table.estimated_bytes / table.estimated_rows.max(1)).max(1);
        let fit = usize::try_from(LOOKUP_BYTES / size).unwrap_or(usize::MAX);
        fit.clamp(1, self.options.lookup_keys.max(1))
    }

    /// Reads rows that differ on both sides and gives what they need.
    async fn send_corrections(
        &self,
        key: &KeyRule,
        differing: &[DifferenceKey],
        readers: &mut ReaderPair,
    ) -> Result<(), VerifyError> {
        let wanted = |at: Side| -> Result<Vec<LookupKey>, VerifyError> {
            let each = differing.iter().map(|key_of_side| match key_of_side {
                DifferenceKey::Key { side, key: row } => LookupKey::new(self.rule, key, *side, row, at),
                DifferenceKey::Digest(_) => Err(VerifyError::Internal("a checksum in a table with a key")),
            });
            each.collect()
        };
        let (at_source, at_destination) = (wanted(Side::Source)?, wanted(Side::Destination)?);
        let fetch = self.fetch(key);
        let source = fetch
            .rows(readers.get(Side::Source), Side::Source, &at_source)
            .await?;
        let destination = fetch
            .rows(readers.get(Side::Destination), Side::Destination, &at_destination)
            .await?;
        for ((of, source), destination) in differing.iter().zip(source).zip(destination) {
            let of_source = matches!(of, DifferenceKey::Key { side, .. } if *side == Side::Source);
            match (of_source, source, destination) {
                (true, Some(s), _) => {
                    self.send_correction(RowCorrection::Replace(row_of(&s)?.clone()))
                        .await?
                }
                (false, source, Some(d)) => {
                    // A row that the destination finds under the key of another row is changed with that row.
                    let is_pair = match &source {
                        Some(s) => self.is_pair(key, s, &d, readers).await?,
                        None => false,
                    };
                    if !is_pair {
                        self.send_correction(self.deletion(row_of(&d)?)?).await?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn fetch<'f>(&'f self, key: &'f KeyRule) -> RowFetcher<'f> {
        RowFetcher {
            rule: self.rule,
            key,
            pace: self.pace,
            batch_bytes: self.options.batch_bytes(),
            with_rows: true,
        }
    }

    /// Whether the destination finds this row of its own under the key of the source's row.
    async fn is_pair(
        &self,
        key: &KeyRule,
        source: &FetchedRow,
        destination: &FetchedRow,
        readers: &mut ReaderPair,
    ) -> Result<bool, VerifyError> {
        if source.identity == destination.identity {
            return Ok(true);
        }
        let wanted = LookupKey::new(self.rule, key, Side::Source, &source.key, Side::Destination)?;
        let reader = readers.get(Side::Destination);
        let found = self.fetch(key).rows(reader, Side::Destination, &[wanted]).await?;
        Ok(found
            .into_iter()
            .flatten()
            .any(|f| f.identity == destination.identity))
    }

    /// The deletion of the destination's row. What the source cannot hold is absent.
    fn deletion(&self, row: &Row) -> Result<RowCorrection, VerifyError> {
        let rule = self.rule;
        let columns = rule.pair.source.columns.len();
        let key = rule.pair.source_key().unwrap_or_default();
        let mut builder = RowBuilder::new();
        builder.begin(u16::try_from(columns).map_err(|_| VerifyError::Internal("too many columns"))?);
        for index in 0..columns {
            let column = rule.columns.iter().find(|c| c.source == index && !c.computed);
            let converted = column.is_some_and(|c| {
                // Texts are converted to UTF-8, which is not what such a column holds.
                let foreign =
                    c.form == ComparisonForm::Text && !c.source_type.charset().is_none_or(is_utf8_family);
                let value = row.get(c.destination);
                !foreign && c.convert(Side::Destination, value, rule.charsets.as_ref(), &mut builder)
            });
            if converted {
                continue;
            }
            if key.contains(&index) {
                return Ok(RowCorrection::DeleteUnconverted(row.clone()));
            }
            builder.push(Value::Absent);
        }
        Ok(RowCorrection::Delete(builder.finish()?))
    }
}

fn row_of(found: &FetchedRow) -> Result<&Row, VerifyError> {
    let missing = VerifyError::Internal("a row was read without its values");
    found.row.as_ref().ok_or(missing)
}
