//! Chunk boundaries for arbitrary keys: guesses a key and asks the server for an existing key near it.

use std::collections::VecDeque;

use super::{
    CONFIRMATIONS_TO_TRUST, DIRECT_READ_KEYS, DISTRUST_FACTOR, ESTIMATE_SLACK_ROWS, MAX_OVERSIZE_FACTOR,
    MAX_PROBES, guess::KeyColumnModel,
};
use crate::{ChunkRange, Failure, Row, RowBuilder, SnapshotReader, TableSchema, codes};

/// Consecutive failed searches after which no more keys are guessed.
const MAX_FAILED_SEARCHES: u32 = 3;
/// The most keys kept for later searches.
const MAX_KEYS_AHEAD: usize = 64;
/// The greatest factor by which guesses are corrected, in either direction.
const MAX_CORRECTION: f64 = 8.0;

/// Finds the chunk boundaries of a table whose key is not a single integer column.
///
/// A bound is always a key that the server returned, greater in the server's order than the previous bound. A guess
/// only determines where the server looks.
#[derive(Debug)]
pub(super) struct GeneralKeySplitter {
    scales: Vec<KeyColumnModel>,
    /// Least and greatest key when they were last asked for.
    span: Option<(Row, Row)>,
    /// The end of the range whose parts are wanted.
    limit: Option<Row>,
    /// The rows last wanted in a chunk.
    wanted: u64,
    /// Chunks that held about as many rows as estimated.
    proofs: u32,
    /// Searches that have used up their probes since the last one that succeeded.
    failed_searches: u32,
    /// The bound that the last search found.
    last_bound: Option<Row>,
    /// Keys after `last_bound` that were too far for their chunk, nearest first. A search tries them before it guesses,
    /// so that its cost does not grow with the rest of the table.
    keys_ahead: VecDeque<Row>,
    /// The factor on the distance of a search's first guess. InnoDB doubles its estimates of long ranges and counts
    /// short ones, so plain interpolation would give chunks of half their size.
    correction: f64,
    /// The server's estimates are wrong, or guesses lead nowhere: keys are read instead.
    reads: bool,
}

/// A key that exists, and about how many rows of the chunk lie before it, itself included.
struct KnownKey {
    key: Row,
    rows: u64,
}

impl GeneralKeySplitter {
    /// `None`: the table has no key.
    pub(super) fn new(table: &TableSchema, limit: Option<&Row>) -> Option<Self> {
        let columns = table.row_key_columns()?;
        let scales = columns
            .iter()
            .map(|at| table.columns.get(*at).map(KeyColumnModel::new));
        Some(Self {
            scales: scales.collect::<Option<_>>()?,
            span: None,
            limit: limit.cloned(),
            wanted: 0,
            proofs: 0,
            failed_searches: 0,
            last_bound: None,
            keys_ahead: VecDeque::new(),
            correction: 1.0,
            reads: false,
        })
    }

    /// See [`ChunkEnds::next`](super::ChunkEnds::next).
    pub(super) async fn next(
        &mut self,
        reader: &mut dyn SnapshotReader,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        self.wanted = rows;
        if self.reads || rows < DIRECT_READ_KEYS {
            return reader.chunk_end(table, after, rows).await;
        }
        let mut fresh = false;
        let (least, greatest, left) = loop {
            let (least, greatest) = match &self.span {
                Some(span) => span.clone(),
                None => {
                    // Who does not estimate may not know the ends either.
                    let remainder = ChunkRange {
                        after: after.cloned(),
                        through: None,
                    };
                    if reader.estimate_rows(table, &remainder).await?.is_none() {
                        return reader.chunk_end(table, after, rows).await;
                    }
                    let Some((least, greatest)) = reader.key_span(table).await? else {
                        return Ok(None);
                    };
                    fresh = true;
                    self.learn_ends(&least, &greatest);
                    self.span.insert((least, greatest)).clone()
                }
            };
            let greatest = self.limit.clone().unwrap_or(greatest);
            let remainder = ChunkRange {
                after: after.cloned(),
                through: Some(greatest.clone()),
            };
            let Some(left) = reader.estimate_rows(table, &remainder).await? else {
                return reader.chunk_end(table, after, rows).await;
            };
            if left > rows.saturating_add(rows / 2).saturating_add(ESTIMATE_SLACK_ROWS) {
                break (least, greatest, left);
            }
            if self.limit.is_some() {
                return Ok(None);
            }
            if !fresh {
                // Rows may have been inserted after the greatest key since.
                self.span = None;
                continue;
            }
            if self.proofs >= CONFIRMATIONS_TO_TRUST {
                return Ok(None);
            }
            // Estimates are no more than half of what the statistics say of the whole table, and those may be old.
            let end = reader
                .chunk_end(
                    table,
                    after,
                    rows.saturating_mul(MAX_OVERSIZE_FACTOR) + ESTIMATE_SLACK_ROWS,
                )
                .await?;
            self.reads = end.is_some();
            return Ok(end);
        };
        if let Some(after) = after {
            self.learn(after);
        }

        // Only the server orders keys, so those ahead are known to follow the last bound and no other key.
        if fresh || after.is_none() || self.last_bound.as_ref() != after {
            self.keys_ahead.clear();
        }

        let found = self.search(
            reader,
            table,
            after,
            &least,
            KnownKey {
                key: greatest,
                rows: left,
            },
            rows,
        );
        let found = found.await;
        self.last_bound = found.as_ref().ok().cloned().flatten();

        match found? {
            Some(end) => Ok(Some(end)),
            None => reader.chunk_end(table, after, rows).await,
        }
    }

    /// Finds a key that lies about `rows` rows after `after`. `None`: none was found in reasonable time.
    async fn search(
        &mut self,
        reader: &mut dyn SnapshotReader,
        table: &TableSchema,
        after: Option<&Row>,
        least: &Row,
        mut many: KnownKey,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let mut few = KnownKey {
            key: after.unwrap_or(least).clone(),
            rows: u64::from(after.is_none()),
        };
        let mut on_one_side = 0i32;
        let mut overshot = false;
        let mut has_guessed = false;
        for probe in 0.. {
            if probe == MAX_PROBES {
                // Bad guesses advance by one key each, so `few` may be very near, whatever its estimate.
                self.failed_searches += 1;
                self.reads = self.failed_searches >= MAX_FAILED_SEARCHES;
                return Ok(None);
            }

            let missing = rows.saturating_sub(few.rows) as f64;
            let correction = if has_guessed { 1.0 } else { self.correction };
            let share = match many.rows.checked_sub(few.rows) {
                // Keys are not spread evenly: the guess would stay near one end for long.
                _ if on_one_side.abs() >= 2 => 0.5,
                None | Some(0) => 0.5,
                Some(between) => (correction * missing / between as f64).min(1.0),
            };
            let kept = if overshot {
                None
            } else {
                self.keys_ahead.pop_front()
            };
            let is_first_guess = kept.is_none() && !has_guessed;
            let key = match kept {
                Some(key) => Some(key),
                None => {
                    self.key_between(reader, table, &few.key, &many.key, share)
                        .await?
                }
            };
            let Some(key) = key else {
                break;
            };

            let range = ChunkRange {
                after: after.cloned(),
                through: Some(key.clone()),
            };
            let Some(held) = reader.estimate_rows(table, &range).await? else {
                return Ok(None);
            };

            if is_first_guess {
                self.correct_guesses(missing, held.saturating_sub(few.rows));
                has_guessed = true;
            }

            if held
                > rows
                    .saturating_mul(MAX_OVERSIZE_FACTOR)
                    .saturating_add(ESTIMATE_SLACK_ROWS)
            {
                self.keys_ahead.push_front(key.clone());
                self.keys_ahead.truncate(MAX_KEYS_AHEAD);
                overshot = true;
                many = KnownKey { key, rows: held };
                on_one_side = on_one_side.max(0) + 1;
            } else if held < rows.div_ceil(2) {
                few = KnownKey { key, rows: held };
                on_one_side = on_one_side.min(0) - 1;
            } else {
                self.failed_searches = 0;
                return Ok(Some(key));
            }
        }
        // Somewhat too few rows are better than another way to look for them.
        Ok((few.rows > rows / 16 && after != Some(&few.key)).then_some(few.key))
    }

    /// Moves later first guesses toward the wanted size; only halfway, because one chunk may be unlike the next.
    fn correct_guesses(&mut self, wanted: f64, estimated: u64) {
        let error = wanted / estimated.max(1) as f64;
        self.correction = (self.correction * error.sqrt()).clamp(1.0 / MAX_CORRECTION, MAX_CORRECTION);
    }

    /// An existing key at about that share of the way between two. `None`: there is none, or no guess.
    async fn key_between(
        &mut self,
        reader: &mut dyn SnapshotReader,
        table: &TableSchema,
        low: &Row,
        high: &Row,
        share: f64,
    ) -> Result<Option<Row>, Failure> {
        let Some(guess) = self.guess(low, high, share)? else {
            return Ok(None);
        };

        let key = reader.key_near(table, low, high, &guess).await?;
        if let Some(key) = &key {
            self.learn(key);
        }
        Ok(key)
    }

    /// The beginning of a key that lies between two by that share of the way. `None`: nothing can be said.
    ///
    /// Up to the first column in which they differ they are one; in that column there is something between, and what follows it is open.
    /// At the end of a run of equal values that is the next value: the server then finds the first key of the next run or the
    /// last of this one.
    fn guess(&self, low: &Row, high: &Row, share: f64) -> Result<Option<Row>, Failure> {
        let cells = self.scales.iter().zip(low.iter().zip(high.iter()));
        let same = cells.take_while(|(scale, (a, b))| scale.same(*a, *b)).count();
        let Some(scale) = self.scales.get(same).filter(|_| same < low.len().min(high.len())) else {
            return Ok(None);
        };
        let Some(guess) = scale.between(low.get(same), high.get(same), share) else {
            return Ok(None);
        };
        let values: Vec<_> = high.iter().take(same).chain([guess.value()]).collect();
        RowBuilder::build(values.into_iter())
            .map(Some)
            .map_err(|e| Failure::new(codes::import::KEY_NOT_USABLE, "a key cannot be held").with_source(e))
    }

    fn learn(&mut self, key: &Row) {
        self.scales
            .iter_mut()
            .zip(key.iter())
            .for_each(|(scale, value)| scale.learn(value));
    }

    fn learn_ends(&mut self, least: &Row, greatest: &Row) {
        for (scale, (a, b)) in self.scales.iter_mut().zip(least.iter().zip(greatest.iter())) {
            scale.learn_ends(a, b);
        }
        self.learn(least);
        self.learn(greatest);
    }

    /// Records the actual row count of a chunk.
    pub(super) fn record_chunk(&mut self, range: &ChunkRange, rows: u64) {
        if range.through.is_none() || self.wanted == 0 {
            return;
        }
        if rows
            > self
                .wanted
                .saturating_mul(DISTRUST_FACTOR)
                .saturating_add(ESTIMATE_SLACK_ROWS)
        {
            self.reads = true;
        } else if rows >= self.wanted / 4 {
            self.proofs = self.proofs.saturating_add(1);
        }
    }
}
