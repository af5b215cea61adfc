//! Compares one chunk of a table, by server-side checksums, a merge of both sides or key lookups.

use std::cmp::Ordering;

use oms_core::{ChunkRange, KeyAccess, KeyOrder, Row, RowBuilder, Value};
use serde::{Deserialize, Serialize};

use super::{
    ChecksumHeuristic, NextChunk, ReadThrottle, ReaderPair,
    differing::differing,
    fetch::{LookupKey, RowFetcher},
    readers::RowStream,
};
use crate::{
    Side, VerifyError, VerifyOptions,
    compare::{KeyRule, RowDigest, TableRule},
    results::DifferenceKey,
};

/// The counts and candidate differences from comparing one chunk.
#[derive(Debug, Default)]
pub(crate) struct ChunkOutcome {
    /// Rows compared.
    pub(crate) rows: u64,
    /// Rows that the side whose keys are scanned has there.
    pub(crate) held: u64,
    /// Bytes read.
    pub(crate) bytes: u64,
    /// Rows to read again.
    pub(crate) candidates: Vec<DifferenceKey>,
}

/// Whether a chunk was compared or its keys arrived in an unexpected order.
#[derive(Debug)]
pub(crate) enum ChunkScanResult {
    /// The chunk was compared.
    Done(ChunkOutcome),
    /// A server does not order rows as we believed, or its index has no such order: the table must be compared by looking
    /// keys up.
    Disordered,
}

/// How the rows of a chunk are compared when checksums do not prove them equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ChunkScanMethod {
    /// Both sides are read by range.
    Merge,
    /// The rows of the chunk's side are looked up by key at the other side.
    LookUp,
    /// Both sides' rows of the range are looked up at the other side. Only asked for when digests are planned.
    LookUpBoth,
}

/// The result of comparing both sides' checksums.
enum DigestVerdict {
    /// This many rows, and all equal.
    Equal(u64),
    /// Something differs, by content or by order. The source has this many rows.
    Different(u64),
    /// Nothing.
    Unknown,
}

/// Compares chunks of a table.
pub(crate) struct ChunkScan<'s> {
    pub(crate) rule: &'s TableRule,
    pub(crate) key: &'s KeyRule,
    pub(crate) options: &'s VerifyOptions,
    pub(crate) pace: &'s ReadThrottle,
    pub(crate) digesting: &'s ChecksumHeuristic,
}

impl ChunkScan<'_> {
    /// Compares a chunk.
    pub(crate) async fn run(
        &self,
        readers: &mut ReaderPair,
        chunk: &NextChunk,
        way: ChunkScanMethod,
    ) -> Result<ChunkScanResult, VerifyError> {
        let mut outcome = ChunkOutcome::default();
        let ordered = match way {
            ChunkScanMethod::LookUp => {
                self.look_up(readers, chunk.side, &chunk.range, &mut outcome)
                    .await?;
                true
            }
            ChunkScanMethod::Merge | ChunkScanMethod::LookUpBoth => {
                !self.needs_lookups(readers, &chunk.range).await?
                    && self
                        .read_what_differs(readers, &chunk.range, way, &mut outcome)
                        .await?
            }
        };
        Ok(if ordered {
            ChunkScanResult::Done(outcome)
        } else {
            ChunkScanResult::Disordered
        })
    }

    /// Whether the destination would scan its whole table for a part of it, although it can look keys up.
    async fn needs_lookups(&self, readers: &mut ReaderPair, range: &ChunkRange) -> Result<bool, VerifyError> {
        if *range == ChunkRange::default() {
            return Ok(false);
        }
        let table = self.key.scan_view(Side::Destination);
        Ok(readers.destination.key_access(table).await? == KeyAccess::Lookups)
    }

    /// The range as the other side has it; `None`: it cannot have it.
    fn at_destination(&self, range: &ChunkRange) -> Result<Option<ChunkRange>, VerifyError> {
        let mut converted = range.clone();
        for bound in [&mut converted.after, &mut converted.through] {
            let Some(key) = bound.take() else { continue };
            match self
                .key
                .convert(Side::Source, &key, self.rule.charsets.as_ref())?
            {
                Some(there) => *bound = Some(there),
                None => return Ok(None),
            }
        }
        Ok(Some(converted))
    }

    /// Lets both servers digest the range, at the same time.
    async fn digests(
        &self,
        readers: &mut ReaderPair,
        range: &ChunkRange,
    ) -> Result<DigestVerdict, VerifyError> {
        let (Some(plan), Some(there)) = (&self.rule.digests, self.at_destination(range)?) else {
            return Ok(DigestVerdict::Unknown);
        };
        let (source, destination) = futures::try_join!(
            readers.source.digest_chunk(
                self.key.scan_view(Side::Source),
                range,
                plan.columns(Side::Source)
            ),
            readers.destination.digest_chunk(
                self.key.scan_view(Side::Destination),
                &there,
                plan.columns(Side::Destination)
            ),
        )?;
        let (Some(a), Some(b)) = (source, destination) else {
            return Ok(DigestVerdict::Unknown);
        };
        self.throttle_digested(a.rows + b.rows).await;
        Ok(if a == b {
            DigestVerdict::Equal(a.rows)
        } else {
            DigestVerdict::Different(a.rows)
        })
    }

    /// Waits for rows that servers digested. They read as many bytes as if the rows had been fetched.
    async fn throttle_digested(&self, rows: u64) {
        let source = &self.rule.pair.source;
        let estimated = source.estimated_bytes / source.estimated_rows.max(1);
        self.pace.digested(rows, rows.saturating_mul(estimated)).await;
    }

    /// Compares what is not known to be equal. `false`: keys do not come in the order that we believed, or a bound means nothing at the
    /// destination.
    async fn read_what_differs(
        &self,
        readers: &mut ReaderPair,
        range: &ChunkRange,
        way: ChunkScanMethod,
        outcome: &mut ChunkOutcome,
    ) -> Result<bool, VerifyError> {
        let mut ranges = None;
        if self.rule.digests.is_some() && self.digesting.is_wanted() {
            match self.digests(readers, range).await? {
                DigestVerdict::Equal(rows) => {
                    self.digesting.record_hit();
                    outcome.rows += rows;
                    outcome.held += rows;
                    return Ok(true);
                }
                DigestVerdict::Different(rows) if rows > self.options.undivided_rows => {
                    ranges = self.differing_ranges(readers, range, outcome).await?;
                }
                DigestVerdict::Different(_) | DigestVerdict::Unknown => {}
            }
            match ranges {
                Some(_) => self.digesting.record_hit(),
                None => self.digesting.record_miss(),
            }
        }
        for range in ranges.as_deref().unwrap_or(std::slice::from_ref(range)) {
            let fine = if way == ChunkScanMethod::Merge {
                self.merge(readers, range, outcome).await?
            } else {
                self.look_up_both(readers, range, outcome).await?
            };
            if !fine {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The parts of a range in which rows differ, each from an equal row to an equal row or to an end of the range. The rows
    /// between them are counted as compared. `None`: all of it has to be read, or most of it.
    ///
    /// The digest of a row covers its key, too. So whatever was written meanwhile, a key that is found with the digest of an equal row is
    /// the bound that both sides had there.
    async fn differing_ranges(
        &self,
        readers: &mut ReaderPair,
        range: &ChunkRange,
        outcome: &mut ChunkOutcome,
    ) -> Result<Option<Vec<ChunkRange>>, VerifyError> {
        let (Some(plan), Some(there)) = (&self.rule.digests, self.at_destination(range)?) else {
            return Ok(None);
        };
        let (near, far) = (
            self.key.scan_view(Side::Source),
            self.key.scan_view(Side::Destination),
        );
        let columns = plan.columns(Side::Source);
        let (source, destination) = futures::try_join!(
            readers.source.digest_rows(near, range, columns),
            readers
                .destination
                .digest_rows(far, &there, plan.columns(Side::Destination)),
        )?;
        let (Some(source), Some(destination)) = (source, destination) else {
            return Ok(None);
        };
        // Where the digests were not kept, the rows were read once more.
        self.throttle_digested((source.len() + destination.len()) as u64)
            .await;
        let apart = usize::try_from(self.options.undivided_rows).unwrap_or(usize::MAX);
        let Some(places) = differing(&source, &destination, apart.max(1)) else {
            return Ok(None);
        };
        // With the equal row at its end, where there is one.
        let read = places
            .iter()
            .map(|place| place.len() + usize::from(place.end < source.len()));
        let read: usize = read.sum();
        let equal = source.len().saturating_sub(read);
        if equal < read {
            return Ok(None);
        }
        let mut ranges = Vec::with_capacity(places.len());
        // A key that is known, and how many rows lie up to it.
        let (mut known, mut passed) = (range.after.clone(), 0);
        for place in places {
            let mut bounds = [range.after.clone(), range.through.clone()];
            for (bound, at) in bounds
                .iter_mut()
                .zip([place.start.checked_sub(1), Some(place.end)])
            {
                let Some((at, digest)) = at.and_then(|at| Some((at, source.get(at)?))) else {
                    continue;
                };
                // A row near it may be found without counting, and its digest shows where it is in the list.
                if at >= passed + MAX_COUNTED_ROWS
                    && let Some(before) = key_before(range, at - KEY_ESTIMATE_MARGIN, source.len())
                    && let Some((key, found)) = readers
                        .source
                        .digested_key(near, Some(&before), 1, columns)
                        .await?
                    && let Some(place) = source
                        .get(passed..=at)
                        .and_then(|rows| rows.iter().rposition(|row| *row == found))
                {
                    (known, passed) = (Some(key), passed + place + 1);
                }
                if at >= passed {
                    let distance = (at + 1 - passed) as u64;
                    let found = readers
                        .source
                        .digested_key(near, known.as_ref(), distance, columns)
                        .await?;
                    let Some((key, _)) = found.filter(|(_, found)| found == digest) else {
                        return Ok(None);
                    };
                    (known, passed) = (Some(key), at + 1);
                }
                bound.clone_from(&known);
            }
            let [after, through] = bounds;
            ranges.push(ChunkRange { after, through });
        }
        outcome.rows += equal as u64;
        outcome.held += equal as u64;
        Ok(Some(ranges))
    }

    /// `false`: a bound means nothing at the destination.
    async fn look_up_both(
        &self,
        readers: &mut ReaderPair,
        range: &ChunkRange,
        outcome: &mut ChunkOutcome,
    ) -> Result<bool, VerifyError> {
        self.look_up(readers, Side::Source, range, outcome).await?;
        if self.options.ignore_destination_only {
            return Ok(true);
        }
        let Some(there) = self.at_destination(range)? else {
            return Ok(false);
        };
        self.look_up(readers, Side::Destination, &there, outcome).await?;
        Ok(true)
    }

    /// Reads both sides by range. `false`: keys do not come in the order that we believed, or the destination has too many more.
    async fn merge(
        &self,
        readers: &mut ReaderPair,
        range: &ChunkRange,
        outcome: &mut ChunkOutcome,
    ) -> Result<bool, VerifyError> {
        let Some(at_destination) = self.at_destination(range)? else {
            return Ok(false);
        };
        let (source_view, destination_view) = (
            self.key.scan_view(Side::Source).clone(),
            self.key.scan_view(Side::Destination).clone(),
        );
        futures::try_join!(
            readers.source.read_chunk(source_view, range, KeyOrder::Ordered),
            readers
                .destination
                .read_chunk(destination_view, &at_destination, KeyOrder::Ordered),
        )?;
        let bytes = self.options.batch_bytes();
        let mut left = RowStream::new(readers.source.as_mut(), self.rule, Side::Source, self.pace, bytes);
        let mut right = RowStream::new(
            readers.destination.as_mut(),
            self.rule,
            Side::Destination,
            self.pace,
            bytes,
        );
        let mut order = [
            KeyOrderCheck::new(self.key, range),
            KeyOrderCheck::new(self.key, &at_destination),
        ];
        let [left_order, right_order] = &mut order;
        let (mut left_key, mut right_key): (Option<Row>, Option<Row>) = (None, None);
        loop {
            futures::try_join!(left.fill(), right.fill())?;
            if left_key.is_none()
                && let Some(row) = left.peek()
            {
                let key = self.key.key_of(Side::Source, row)?;
                if !left_order.accept(&key) {
                    return Ok(false);
                }
                left_key = Some(key);
            }
            if right_key.is_none()
                && let Some(row) = right.peek()
            {
                let key = self.key.key_of(Side::Destination, row)?;
                if !right_order.accept(&key) {
                    return Ok(false);
                }
                right_key = Some(key);
            }
            let which = match (&left_key, &right_key) {
                (None, None) => break,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(a), Some(b)) => match self.key.compare(a, b) {
                    Some(order) => order,
                    None => return Ok(false),
                },
            };
            match which {
                Ordering::Less => {
                    outcome.rows += 1;
                    outcome.held += 1;
                    outcome
                        .candidates
                        .extend(left_key.take().map(|key| DifferenceKey::Key {
                            side: Side::Source,
                            key,
                        }));
                    left.advance();
                }
                Ordering::Greater => {
                    // The source's keys do not bound these rows, whereas look-ups also cut chunks along the destination's.
                    if outcome.rows - outcome.held
                        > self.options.chunk_rows.saturating_mul(MAX_SURPLUS_CHUNKS)
                    {
                        return Ok(false);
                    }
                    if !self.options.ignore_destination_only {
                        outcome.rows += 1;
                        let side = Side::Destination;
                        outcome
                            .candidates
                            .extend(right_key.take().map(|key| DifferenceKey::Key { side, key }));
                    }
                    right_key = None;
                    right.advance();
                }
                Ordering::Equal => {
                    outcome.rows += 1;
                    outcome.held += 1;
                    let equal = match (left.peek(), right.peek()) {
                        (Some(a), Some(b)) => self.rule.equal(a, b),
                        _ => return Err(VerifyError::Internal("a row was lost while comparing")),
                    };
                    let key = left_key.take().filter(|_| !equal);
                    outcome.candidates.extend(key.map(|key| DifferenceKey::Key {
                        side: Side::Source,
                        key,
                    }));
                    right_key = None;
                    left.advance();
                    right.advance();
                }
            }
        }
        outcome.bytes += left.bytes + right.bytes;
        Ok(true)
    }

    /// Rows of the source are compared with what the destination finds; rows of the destination
    /// only need to have a row at the source, because those were compared from there.
    async fn look_up(
        &self,
        readers: &mut ReaderPair,
        side: Side,
        range: &ChunkRange,
        outcome: &mut ChunkOutcome,
    ) -> Result<(), VerifyError> {
        let (near, far) = match side {
            Side::Source => (readers.source.as_mut(), readers.destination.as_mut()),
            Side::Destination => (readers.destination.as_mut(), readers.source.as_mut()),
        };
        near.read_chunk(self.key.scan_view(side).clone(), range, KeyOrder::Any)
            .await?;
        let mut rows = RowStream::new(near, self.rule, side, self.pace, self.options.batch_bytes());
        let mut scratch = Vec::new();
        let mut pending: Vec<(Row, RowDigest)> = Vec::new();
        loop {
            let row = rows.next().await?;
            if let Some(row) = &row {
                outcome.held += 1;
                let key = self.key.key_of(side, row)?;
                pending.push((key, self.rule.digest(side, row, &mut scratch)));
            }
            if pending.len() >= self.options.lookup_keys.max(1) || (row.is_none() && !pending.is_empty()) {
                self.look_up_some(far, side, &mut pending, outcome).await?;
            }
            if row.is_none() {
                break;
            }
        }
        outcome.bytes += rows.bytes;
        Ok(())
    }

    async fn look_up_some(
        &self,
        far: &mut dyn oms_core::SnapshotReader,
        side: Side,
        pending: &mut Vec<(Row, RowDigest)>,
        outcome: &mut ChunkOutcome,
    ) -> Result<(), VerifyError> {
        let wanted = pending
            .iter()
            .map(|(key, _)| LookupKey::new(self.rule, self.key, side, key, side.other()))
            .collect::<Result<Vec<_>, _>>()?;
        let fetch = RowFetcher {
            rule: self.rule,
            key: self.key,
            pace: self.pace,
            batch_bytes: self.options.batch_bytes(),
            with_rows: false,
        };
        let found = fetch.rows(far, side.other(), &wanted).await?;
        for ((key, digest), found) in pending.drain(..).zip(found) {
            let identity = || self.key.identity(side, &key, self.rule.charsets.as_ref());
            let fine = match (side, &found) {
                (Side::Source, Some(row)) => row.digest == digest,
                // A row of the source with exactly this key was compared from the source.
                (Side::Destination, Some(row)) => row.identity == identity(),
                (_, None) => false,
            };
            if side == Side::Source || found.is_none() {
                outcome.rows += 1;
            }
            if !fine {
                outcome.candidates.push(DifferenceKey::Key { side, key });
            }
        }
        Ok(())
    }
}

/// The rows that only the destination may have in a merged range, in chunks. Their keys are held in memory.
const MAX_SURPLUS_CHUNKS: u64 = 20;
/// Rows that are rather counted than looked for by the number that their key may be.
const MAX_COUNTED_ROWS: usize = 100;
/// How many rows too early a key is looked for, so that rows which come or are missing do not put it too late.
const KEY_ESTIMATE_MARGIN: usize = 3;

/// A number before which so many of the rows of a range lie if its keys are numbers and lie evenly. `None`: they are no numbers, or the
/// range is open.
fn key_before(range: &ChunkRange, place: usize, rows: usize) -> Option<Row> {
    let number = |key: &Row| match key.get(0) {
        Value::Int(n) if key.len() == 1 => Some(i128::from(n)),
        Value::UInt(n) if key.len() == 1 => Some(i128::from(n)),
        _ => None,
    };
    let (after, through) = (range.after.as_ref()?, range.through.as_ref()?);
    let (first, last) = (number(after)?, number(through)?);
    let share = (last - first).checked_mul(place as i128)? / (rows as i128).max(1);
    let value = match after.get(0) {
        Value::UInt(_) => Value::UInt((first + share).try_into().ok()?),
        _ => Value::Int((first + share).try_into().ok()?),
    };
    RowBuilder::build([value].into_iter()).ok()
}

/// Checks that keys come as the order says: within the range, each greater than the one before.
struct KeyOrderCheck<'a> {
    rule: &'a KeyRule,
    last: Option<Row>,
    through: Option<Row>,
}

impl<'a> KeyOrderCheck<'a> {
    fn new(rule: &'a KeyRule, range: &oms_core::ChunkRange) -> Self {
        Self {
            rule,
            last: range.after.clone(),
            through: range.through.clone(),
        }
    }

    fn accept(&mut self, key: &Row) -> bool {
        let above = self
            .last
            .as_ref()
            .is_none_or(|last| self.rule.compare(last, key) == Some(Ordering::Less));
        let below = self.through.as_ref().is_none_or(|through| {
            matches!(
                self.rule.compare(key, through),
                Some(Ordering::Less | Ordering::Equal)
            )
        });
        self.last = Some(key.clone());
        above && below
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_where_numbers_lie_evenly() {
        let key = |value: Value<'_>| Some(RowBuilder::build([value].into_iter()).unwrap());
        let before = |after, through, place| {
            let range = ChunkRange { after, through };
            key_before(&range, place, 1_000)
        };
        let number = |n| key(Value::Int(n));
        assert_eq!(
            before(number(-500), number(500), 600),
            number(100),
            "without gaps"
        );
        assert_eq!(before(number(100), number(3_100), 10), number(130), "every third");
        let top = u64::MAX;
        assert_eq!(
            before(key(Value::UInt(top - 1_000)), key(Value::UInt(top)), 999),
            key(Value::UInt(top - 1))
        );
        assert!(before(number(i64::MIN), number(i64::MAX), 999).is_some());
        assert_eq!(before(None, number(5), 1), None);
        assert_eq!(before(number(5), None, 1), None);
        assert_eq!(before(key(Value::Text(b"a")), key(Value::Text(b"b")), 1), None);
    }
}
