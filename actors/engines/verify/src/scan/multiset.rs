//! Compares tables without a key as multisets of rows.
//!
//! Both tables are first summed into buckets: each holds a row count and the sums of two independent 128-bit checksums.
//! Only buckets that differ are examined, on disk if they outgrow memory. Rows that differ there are
//! recounted in rounds, like the candidates of keyed tables.

use std::collections::HashMap;

use oms_core::{SnapshotReader, Spill, codes};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::{ReadThrottle, ReaderPair, RecheckRounds, RoundReaders, readers::RowStream};
use crate::{
    Difference, DifferenceKey, DifferenceKind, Side, VerifyError,
    compare::{RowDigest, TableRule},
};

const BUCKETS: usize = 1 << 14;
/// The parts in which the digests of differing buckets are spilled and counted.
const SPILL_PARTS: usize = 256;

/// Bytes that one counted digest takes in a map.
const BYTES_PER_ENTRY: usize = 96;
/// Rounds of adding up: each leaves only buckets that have differed in all of them.
const SUM_ROUNDS: u32 = 3;
/// Rounds of counting candidates; each reads both tables completely.
const COUNT_ROUNDS: u32 = 6;

/// A row count and two sums of checksums. All wrap, so that rows can be taken out in any order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RowSum {
    rows: u64,
    first: u128,
    second: u128,
}

impl RowSum {
    pub(crate) fn add(&mut self, digest: &RowDigest) {
        let half = |at: usize| {
            let bytes = digest.get(at..at + 16).and_then(|b| b.try_into().ok());
            u128::from_le_bytes(bytes.unwrap_or_default())
        };
        self.rows = self.rows.wrapping_add(1);
        self.first = self.first.wrapping_add(half(0));
        self.second = self.second.wrapping_add(half(16));
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            rows: self.rows.wrapping_add(other.rows),
            first: self.first.wrapping_add(other.first),
            second: self.second.wrapping_add(other.second),
        }
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        Self {
            rows: self.rows.wrapping_sub(other.rows),
            first: self.first.wrapping_sub(other.first),
            second: self.second.wrapping_sub(other.second),
        }
    }
}

fn bucket(digest: &RowDigest) -> usize {
    let [a, b, ..] = digest;
    (usize::from(*a) << 8 | usize::from(*b)) % BUCKETS
}

/// Divides a part that is too large for memory.
fn slice_of(digest: &RowDigest) -> u16 {
    let [_, _, a, b, ..] = digest;
    u16::from_le_bytes([*a, *b])
}

/// The row count and the differences from comparing a table without a key.
#[derive(Debug, Default)]
pub(crate) struct MultisetOutcome {
    pub(crate) rows: u64,
    pub(crate) differences: Vec<Difference>,
}

/// Compares a table without a key. `recorded`: only rows with these digests.
///
/// # Errors
/// [`VerifyError::TooMany`] when so many different rows differ that counting them again is not worth it.
pub(crate) async fn compare_multisets(
    rule: &TableRule,
    pace: &ReadThrottle,
    rounds: RecheckRounds<'_>,
    readers: &mut RoundReaders<'_, '_>,
    recorded: Option<Vec<RowDigest>>,
    limit: u64,
    seen: &(dyn Fn(u64) + Send + Sync),
) -> Result<MultisetOutcome, VerifyError> {
    let compare = MultisetComparison {
        rule,
        pace,
        rounds,
        limit,
        seen,
    };
    let (rows, suspects) = match recorded {
        Some(digests) => (digests.len() as u64, digests),
        None => {
            let (rows, differing) = compare.differing_buckets(readers).await?;
            (rows, compare.suspects(readers.get().await?, differing).await?)
        }
    };
    let differences = compare.count_again(readers, suspects).await?;
    Ok(MultisetOutcome { rows, differences })
}

/// The number of copies of a row on each side.
#[derive(Clone, Copy, Default)]
struct SideCounts {
    source: u64,
    destination: u64,
}

/// A spilled record: whether the row is the source's, and its digest.
const RECORD_BYTES: usize = 1 + size_of::<RowDigest>();

async fn count_spilled(
    spill: &mut Spill,
    part: usize,
    is_wanted: impl Fn(&RowDigest) -> bool,
) -> Result<HashMap<RowDigest, SideCounts>, VerifyError> {
    let (mut counts, mut cursor) = (HashMap::<RowDigest, SideCounts>::new(), 0);
    while let Some(block) = spill.next_block(part, &mut cursor).await? {
        for [is_source, digest @ ..] in block.as_chunks::<RECORD_BYTES>().0 {
            if is_wanted(digest) {
                let count = counts.entry(*digest).or_default();
                count.source += u64::from(*is_source == 1);
                count.destination += u64::from(*is_source == 0);
            }
        }
    }
    Ok(counts)
}

struct MultisetComparison<'c> {
    rule: &'c TableRule,
    pace: &'c ReadThrottle,
    rounds: RecheckRounds<'c>,
    limit: u64,
    seen: &'c (dyn Fn(u64) + Send + Sync),
}

impl MultisetComparison<'_> {
    async fn rows<'r>(
        &'r self,
        reader: &'r mut dyn SnapshotReader,
        side: Side,
    ) -> Result<RowStream<'r>, VerifyError> {
        let table = match side {
            Side::Source => self.rule.pair.source.clone(),
            Side::Destination => self.rule.pair.destination.clone(),
        };
        reader.read_all(table).await?;
        Ok(RowStream::new(
            reader,
            self.rule,
            side,
            self.pace,
            self.rounds.options.batch_bytes(),
        ))
    }

    /// Starts the scans of the source and the destination together. If one followed the other, they would differ by all
    /// writes during a scan, which grow with the table.
    async fn start_scans<'r>(
        &'r self,
        readers: &'r mut ReaderPair,
    ) -> Result<[RowStream<'r>; 2], VerifyError> {
        let source = self.rows(readers.source.as_mut(), Side::Source).await?;
        self.rounds.settle().await?;
        let destination = self.rows(readers.destination.as_mut(), Side::Destination).await?;

        Ok([source, destination])
    }

    async fn for_each_digest(
        &self,
        mut rows: RowStream<'_>,
        side: Side,
        take: &mut (dyn FnMut(RowDigest) + Send),
    ) -> Result<(), VerifyError> {
        let mut scratch = Vec::new();
        while let Some(row) = rows.next().await? {
            take(self.rule.digest(side, &row, &mut scratch));
        }
        Ok(())
    }

    async fn sums(&self, rows: RowStream<'_>, side: Side, count: bool) -> Result<Vec<RowSum>, VerifyError> {
        let mut sums = vec![RowSum::default(); BUCKETS];
        let mut unseen = 0u64;
        self.for_each_digest(rows, side, &mut |digest| {
            if let Some(sum) = sums.get_mut(bucket(&digest)) {
                sum.add(&digest);
            }
            unseen += u64::from(count);
            if unseen >= 1_000 {
                (self.seen)(std::mem::take(&mut unseen));
            }
        })
        .await?;
        (self.seen)(unseen);
        Ok(sums)
    }

    fn differs(&self, source: u64, destination: u64) -> bool {
        source > destination || (source < destination && !self.rounds.options.ignore_destination_only)
    }

    /// Rows of the source, and whether each bucket differs.
    async fn differing_buckets(
        &self,
        readers: &mut RoundReaders<'_, '_>,
    ) -> Result<(u64, Vec<bool>), VerifyError> {
        let mut differing = vec![true; BUCKETS];
        let mut rows = 0;
        let last = self.rounds.options.recheck_rounds.clamp(1, SUM_ROUNDS);
        for round in 1..=last {
            if round > 1 {
                self.rounds.pause_between_rounds(readers).await;
            }

            let [source, destination] = self.start_scans(readers.get().await?).await?;
            let (source, destination) = tokio::try_join!(
                self.sums(source, Side::Source, round == 1),
                self.sums(destination, Side::Destination, false),
            )?;

            if round == 1 {
                rows = source.iter().map(|s| s.rows).sum();
            }
            for ((slot, a), b) in differing.iter_mut().zip(&source).zip(&destination) {
                *slot &= a != b;
            }
            if !differing.contains(&true) {
                break;
            }
        }
        Ok((rows, differing))
    }

    fn too_many(&self, found: u64) -> VerifyError {
        VerifyError::TooMany {
            table: self.rule.pair.source.name.clone(),
            found,
            limit: self.limit,
        }
    }

    /// Spills the digests of one side's rows in the buckets that differ.
    async fn spill_digests(
        &self,
        mut rows: RowStream<'_>,
        side: Side,
        differing: &[bool],
        spill: &Mutex<Spill>,
    ) -> Result<(), VerifyError> {
        let mut scratch = Vec::new();
        while let Some(row) = rows.next().await? {
            let digest = self.rule.digest(side, &row, &mut scratch);
            if differing.get(bucket(&digest)) != Some(&true) {
                continue;
            }

            let record = [u8::from(side == Side::Source)].into_iter().chain(digest);
            let part = bucket(&digest) % SPILL_PARTS;
            spill.lock().await.push(part, |out| out.extend(record)).await?;
        }
        Ok(())
    }

    /// Digests of the rows whose counts differ, in buckets that differ.
    async fn suspects(
        &self,
        readers: &mut ReaderPair,
        differing: Vec<bool>,
    ) -> Result<Vec<RowDigest>, VerifyError> {
        let (options, mut suspects) = (self.rounds.options, Vec::new());
        if !differing.contains(&true) {
            return Ok(suspects);
        }
        let memory = options.memory_bytes / options.workers.max(1) / 4;
        let spill = Mutex::new(Spill::new(
            options.spill_dir.clone(),
            memory,
            codes::verify::TABLE_NOT_COMPARABLE,
        ));

        let [source, destination] = self.start_scans(readers).await?;
        tokio::try_join!(
            self.spill_digests(source, Side::Source, &differing, &spill),
            self.spill_digests(destination, Side::Destination, &differing, &spill),
        )?;

        let mut spill = spill.into_inner();
        for part in 0..SPILL_PARTS {
            let slices = (spill.size(part) / RECORD_BYTES).div_ceil((memory / BYTES_PER_ENTRY).max(1_024));
            for slice in 0..slices {
                let counts = count_spilled(&mut spill, part, |digest| {
                    usize::from(slice_of(digest)) % slices == slice
                })
                .await?;
                suspects.extend(
                    counts
                        .iter()
                        .filter(|(_, c)| self.differs(c.source, c.destination))
                        .map(|(d, _)| *d),
                );
                if suspects.len() > options.max_candidates.max(1) {
                    return Err(self.too_many(suspects.len() as u64));
                }
            }
        }
        Ok(suspects)
    }

    async fn count(
        &self,
        readers: &mut ReaderPair,
        side: Side,
        suspects: &[RowDigest],
    ) -> Result<HashMap<RowDigest, u64>, VerifyError> {
        let mut counts: HashMap<RowDigest, u64> = suspects.iter().map(|d| (*d, 0)).collect();
        let rows = self.rows(readers.get(side), side).await?;
        self.for_each_digest(rows, side, &mut |digest| {
            if let Some(count) = counts.get_mut(&digest) {
                *count += 1;
            }
        })
        .await?;
        Ok(counts)
    }

    async fn count_again(
        &self,
        readers: &mut RoundReaders<'_, '_>,
        mut suspects: Vec<RowDigest>,
    ) -> Result<Vec<Difference>, VerifyError> {
        let mut real = Vec::new();
        let mut streaks: HashMap<RowDigest, u32> = HashMap::new();
        if suspects.is_empty() {
            return Ok(real);
        }
        let mut before = self.count(readers.get().await?, Side::Source, &suspects).await?;
        let last = self.rounds.options.recheck_rounds.clamp(1, COUNT_ROUNDS);
        for round in 1..=last {
            if round > 1 {
                self.rounds.pause_between_rounds(readers).await;
            }

            let readers = readers.get().await?;
            let settled = self.rounds.settle().await?;
            let destination = self.count(readers, Side::Destination, &suspects).await?;
            let after = self.count(readers, Side::Source, &suspects).await?;
            let mut left = Vec::new();
            for digest in suspects {
                let of = |counts: &HashMap<RowDigest, u64>| counts.get(&digest).copied().unwrap_or(0);
                let (s1, d, s2) = (of(&before), of(&destination), of(&after));
                if d == s1 || d == s2 || !self.differs(s2, d) {
                    continue;
                }
                let unchanged = s1 == s2;
                let streak = streaks.entry(digest).or_default();
                *streak = if settled && unchanged { *streak + 1 } else { 0 };
                if self.rounds.is_proof(*streak) || round == last {
                    real.push(Difference {
                        kind: if s2 > d {
                            DifferenceKind::SourceOnly
                        } else {
                            DifferenceKind::DestinationOnly
                        },
                        key: DifferenceKey::Digest(digest),
                        settled: unchanged
                            && (!self.rounds.options.is_two_way || self.rounds.is_proof(*streak)),
                        source_count: s2,
                        destination_count: d,
                    });
                } else {
                    left.push(digest);
                }
            }
            suspects = left;
            before = after;
            if suspects.is_empty() {
                break;
            }
        }
        real.sort_by(|a, b| key_bytes(a).cmp(key_bytes(b)));
        Ok(real)
    }
}

fn key_bytes(difference: &Difference) -> &[u8] {
    match &difference.key {
        DifferenceKey::Digest(digest) => digest,
        DifferenceKey::Key { key, .. } => key.as_bytes(),
    }
}
