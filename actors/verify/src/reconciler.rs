//! Computes the row changes that make the destination equal to the source.
//!
//! Unlike in a verification, nothing is re-checked: a caller whose source changes meanwhile must replay those changes in safe
//! mode. Changes are emitted in an order in which they can be applied sequentially.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use oms_core::{ChunkEnds, ChunkRange, Failure, Row, RowBuilder, RowChange, TableName, TablePair, Value};
use tokio::sync::mpsc;

use crate::{
    Charsets, DifferenceKey, DifferenceKind, ReaderFactory, Side, TokioPause, VerifyError, VerifyOptions,
    compare::{ComparisonForm, KeyRule, RowDigest, TableRule, is_utf8_family},
    scan::{
        ChecksumHeuristic, ChunkScan, ChunkScanMethod, ChunkScanResult, FetchedRow, LookupKey, NextChunk,
        ReadThrottle, ReaderPair, RecheckRounds, RowFetcher, RowStream, compare_multisets,
    },
};

/// Bytes of rows that are looked up together, by their mean size.
const TOGETHER: u64 = 8 << 20;

/// An item of the [`Reconciler`]'s output.
#[derive(Clone, Debug)]
pub enum ReconcilerOutput {
    /// A change for the destination, in the columns of the source. The table's number is its place among the pairs.
    Change(RowChange),
    /// Everything that was given is void: the comparison begins anew.
    Anew,
}

/// Compares all rows of tables that change on neither side, and emits the changes that correct the destination.
pub struct Reconciler {
    tables: Arc<Vec<TablePair>>,
    sides: Arc<dyn ReaderFactory>,
    charsets: Arc<dyn Charsets>,
    options: VerifyOptions,
    /// Tables whose keys come in an order that we do not know.
    unordered: BTreeSet<TableName>,
}

/// Which changes of a table are given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    /// All: no value that only one row may have can be in the way, besides the key.
    Whole,
    /// Rows that are not as they should be go.
    Free,
    /// And then come as they should be: every value that is to be taken is free.
    Fill,
}

/// How a table ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ended {
    Compared,
    /// A server gives keys in another order than we believed.
    Disordered,
}

impl Reconciler {
    /// Of these tables. The source's readers must see one moment, and the destination must be at rest.
    pub fn new(
        tables: Arc<Vec<TablePair>>,
        sides: Arc<dyn ReaderFactory>,
        charsets: Arc<dyn Charsets>,
    ) -> Self {
        Self {
            tables,
            sides,
            charsets,
            options: VerifyOptions {
                workers: 1,
                recheck_rounds: 1,
                ..VerifyOptions::default()
            },
            unordered: BTreeSet::new(),
        }
    }

    /// The same for a source that cannot give the keys of these tables in order, such as merged ones.
    #[must_use]
    pub fn with_unordered(self, unordered: BTreeSet<TableName>) -> Self {
        Self { unordered, ..self }
    }

    /// The same with other settings of how much is read at once.
    #[must_use]
    pub fn with_options(mut self, options: VerifyOptions) -> Self {
        self.options = VerifyOptions {
            workers: 1,
            recheck_rounds: 1,
            ignore_destination_only: false,
            ..options
        };
        self
    }

    /// Compares all tables. Ends early, without an error, when nobody takes the changes any more.
    ///
    /// # Errors
    /// Those of the databases; `OMS-VERIFY-0003` for a table that cannot be compared.
    pub async fn run(mut self, changes: mpsc::Sender<ReconcilerOutput>) -> Result<(), Failure> {
        loop {
            match self.compare(&changes).await {
                Ok(None) | Err(VerifyError::Cancelled) => return Ok(()),
                Ok(Some(disordered)) => {
                    tracing::info!(table = %disordered, "keys are ordered differently: looking keys up");
                    self.unordered.insert(disordered);
                    if changes.send(ReconcilerOutput::Anew).await.is_err() {
                        return Ok(());
                    }
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Gives the changes of all tables, or the table whose keys are disordered.
    async fn compare(
        &self,
        changes: &mpsc::Sender<ReconcilerOutput>,
    ) -> Result<Option<TableName>, VerifyError> {
        let mut readers = ReaderPair::open(self.sides.as_ref()).await?;
        for (number, pair) in self.tables.iter().enumerate() {
            let rule = TableRule::new(pair.clone(), self.charsets.clone(), true)?;
            let table = Table {
                number: u32::try_from(number).map_err(|_| VerifyError::Internal("too many tables"))?,
                rule: &rule,
                options: &self.options,
                pace: ReadThrottle::new(self.options.pacing, Arc::default()),
                changes,
            };
            let ordered = !self.unordered.contains(&pair.source.name);
            let ended = match &rule.key {
                Some(key) => table.keyed(key, ordered, &mut readers).await?,
                None => table.keyless(&mut readers).await?,
            };
            if ended == Ended::Disordered {
                return Ok(Some(pair.source.name.clone()));
            }
        }
        Ok(None)
    }
}

/// A table that is compared.
struct Table<'t> {
    number: u32,
    rule: &'t TableRule,
    options: &'t VerifyOptions,
    pace: ReadThrottle,
    changes: &'t mpsc::Sender<ReconcilerOutput>,
}

impl Table<'_> {
    async fn give(&self, before: Option<Row>, after: Option<Row>) -> Result<(), VerifyError> {
        let change = RowChange {
            table: self.number,
            before,
            after,
            cascades: false,
        };
        let given = self.changes.send(ReconcilerOutput::Change(change)).await;
        given.map_err(|_| VerifyError::Cancelled)
    }

    async fn keyed(
        &self,
        key: &KeyRule,
        ordered: bool,
        readers: &mut ReaderPair,
    ) -> Result<Ended, VerifyError> {
        let passes: &[Pass] = if self.rule.pair.destination.keys.len() > 1 {
            &[Pass::Free, Pass::Fill]
        } else {
            &[Pass::Whole]
        };
        let (way, sides): (ChunkScanMethod, &[Side]) = if ordered && key.is_ordered() {
            (ChunkScanMethod::Merge, &[Side::Source])
        } else {
            (ChunkScanMethod::LookUp, &[Side::Source, Side::Destination])
        };
        for pass in passes {
            for side in sides {
                if self.scan(key, way, *side, *pass, readers).await? == Ended::Disordered {
                    return Ok(Ended::Disordered);
                }
            }
        }
        Ok(Ended::Compared)
    }

    /// Compares chunk after chunk along the keys of a side.
    async fn scan(
        &self,
        key: &KeyRule,
        way: ChunkScanMethod,
        side: Side,
        pass: Pass,
        readers: &mut ReaderPair,
    ) -> Result<Ended, VerifyError> {
        let view = key.scan_view(side);
        let mut ends = ChunkEnds::new(view);
        let digesting = ChecksumHeuristic::default();
        let scan = ChunkScan {
            rule: self.rule,
            key,
            options: self.options,
            pace: &self.pace,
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
                return Ok(Ended::Disordered);
            };
            ends.saw(&chunk.range, outcome.held);
            for some in outcome.candidates.chunks(self.at_once()) {
                self.give_some(key, some, pass, readers).await?;
            }
            number += 1;
            after = through;
            if after.is_none() {
                return Ok(Ended::Compared);
            }
        }
    }

    /// How many rows are looked up together.
    fn at_once(&self) -> usize {
        let table = &self.rule.pair.source;
        let size = (table.estimated_bytes / table.estimated_rows.max(1)).max(1);
        let fit = usize::try_from(TOGETHER / size).unwrap_or(usize::MAX);
        fit.clamp(1, self.options.lookup_keys.max(1))
    }

    /// Reads rows that differ on both sides and gives what they need.
    async fn give_some(
        &self,
        key: &KeyRule,
        differing: &[DifferenceKey],
        pass: Pass,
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
                (true, Some(s), Some(d)) => {
                    let (now, then) = (row_of(&s)?, row_of(&d)?);
                    let before = || self.as_at_source(then, Some(now)).map(Some);
                    match pass {
                        Pass::Whole => self.give(before()?, Some(now.clone())).await?,
                        Pass::Free => self.give(before()?, None).await?,
                        Pass::Fill => self.give(None, Some(now.clone())).await?,
                    }
                }
                (true, Some(s), None) if pass != Pass::Free => {
                    self.give(None, Some(row_of(&s)?.clone())).await?;
                }
                (false, source, Some(d)) if pass != Pass::Fill => {
                    // One that the destination finds under the key of another row is changed with that row.
                    let is_pair = match &source {
                        Some(s) => self.is_pair(key, s, &d, readers).await?,
                        None => false,
                    };
                    if !is_pair {
                        let before = self.as_at_source(row_of(&d)?, None)?;
                        self.give(Some(before), None).await?;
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
            pace: &self.pace,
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

    /// The destination's row in the columns of the source. What the source cannot hold is absent. `now`: the source's row with the
    /// same key.
    fn as_at_source(&self, row: &Row, now: Option<&Row>) -> Result<Row, VerifyError> {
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
            match now {
                _ if converted => {}
                Some(now) if key.contains(&index) => builder.push_cell(now.cell(index)),
                None if key.contains(&index) || key.is_empty() => {
                    let name = column.map_or("", |c| c.name.as_str());
                    return Err(VerifyError::NotComparable {
                        table: rule.pair.source.name.clone(),
                        detail: format!(
                            "rows that only the destination has cannot be removed, because the source's type of column \
                             `{name}` cannot tell them; remove them by hand"
                        ),
                    });
                }
                _ => builder.push(Value::Absent),
            }
        }
        Ok(builder.finish()?)
    }

    async fn keyless(&self, readers: &mut ReaderPair) -> Result<Ended, VerifyError> {
        let rounds = RecheckRounds {
            options: self.options,
            barrier: None,
            pause: &TokioPause,
        };
        let compared =
            compare_multisets(self.rule, &self.pace, rounds, readers, None, u64::MAX, &|_| ()).await;
        let excess = match compared {
            Ok(outcome) if outcome.differences.is_empty() => return Ok(Ended::Compared),
            Ok(outcome) => {
                let mut excess = Excess::default();
                for difference in outcome.differences {
                    let DifferenceKey::Digest(digest) = difference.key else {
                        return Err(VerifyError::Internal("a key in a table without one"));
                    };
                    let (s, d) = (difference.source_count, difference.destination_count);
                    match difference.kind {
                        DifferenceKind::DestinationOnly => excess.gone.insert(digest, d - s.min(d)),
                        _ => excess.missing.insert(digest, s - d.min(s)),
                    };
                }
                Some(excess)
            }
            // So many that telling them apart takes longer than writing all rows again.
            Err(VerifyError::TooMany { .. }) => None,
            Err(error) => return Err(error),
        };
        let (gone, missing) = match excess {
            Some(Excess { gone, missing }) => (Some(gone), Some(missing)),
            None => (None, None),
        };
        self.give_rows(Side::Destination, gone, readers).await?;
        self.give_rows(Side::Source, missing, readers).await?;
        Ok(Ended::Compared)
    }

    /// Gives rows of a table without a key: those of the destination as deleted, those of the source as inserted. `counts`:
    /// how many of which; `None`: all.
    async fn give_rows(
        &self,
        side: Side,
        mut counts: Option<HashMap<RowDigest, u64>>,
        readers: &mut ReaderPair,
    ) -> Result<(), VerifyError> {
        let table = match side {
            Side::Source => self.rule.pair.source.clone(),
            Side::Destination => self.rule.pair.destination.clone(),
        };
        let reader = readers.get(side);
        reader.read_all(table).await?;
        let mut rows = RowStream::new(reader, self.rule, side, &self.pace, self.options.batch_bytes());
        let mut scratch = Vec::new();
        while let Some(row) = rows.next().await? {
            if let Some(counts) = &mut counts {
                let digest = self.rule.digest(side, &row, &mut scratch);
                match counts.get_mut(&digest) {
                    Some(left) if *left > 0 => *left -= 1,
                    _ => continue,
                }
            }
            match side {
                Side::Source => self.give(None, Some(row)).await?,
                Side::Destination => self.give(Some(self.as_at_source(&row, None)?), None).await?,
            }
        }
        Ok(())
    }
}

fn row_of(found: &FetchedRow) -> Result<&Row, VerifyError> {
    let missing = VerifyError::Internal("a row was read without its values");
    found.row.as_ref().ok_or(missing)
}

/// Rows of a table without a key that are too often, or not often enough, at the destination.
#[derive(Default)]
struct Excess {
    gone: HashMap<RowDigest, u64>,
    missing: HashMap<RowDigest, u64>,
}
