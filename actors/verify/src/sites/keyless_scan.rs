//! Finds the rows of a table without a key of which two sites have different numbers of copies.
//!
//! Both sites are read in step, and equal rows cancel out. Sites store rows in about the same order, so few wait for their match. If
//! too many do, the pass keeps half of the digests and leaves the others to a further pass.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
};

use oms_converge::{RowKey, SiteId};
use oms_core::Failure;
use tokio::sync::mpsc;

use super::{SiteConnection, table::SharedTable};
use crate::{
    ReadRateLimit, Side, VerifyError,
    scan::{ReadThrottle, RowStream},
};

const BATCH_BYTES: usize = 1 << 20;
/// Of the rows that wait for their match, and of each beside its values.
const UNMATCHED_BYTES: usize = 32 << 20;
const ENTRY_BYTES: usize = 160;
const KEYS_PER_MESSAGE: usize = 500;

/// The least and the greatest of the first eight bytes of digests.
type DigestRange = (u64, u64);

fn is_within((low, high): DigestRange, identity: &[u8]) -> bool {
    let prefix = identity.first_chunk::<8>().copied().unwrap_or_default();
    (low..=high).contains(&u64::from_be_bytes(prefix))
}

/// The rows of one pass that one site has more often than the other.
struct UnmatchedRows {
    range: DigestRange,
    /// The ranges that are left to further passes.
    postponed: Vec<DigestRange>,
    /// By identity: the first site's copies less the other's, and the key's values.
    rows: HashMap<Vec<u8>, (i64, Vec<u8>)>,
    bytes: usize,
    max_bytes: usize,
}

impl UnmatchedRows {
    fn new(max_bytes: usize) -> Self {
        Self {
            range: (0, u64::MAX),
            postponed: Vec::new(),
            rows: HashMap::new(),
            bytes: 0,
            max_bytes,
        }
    }

    fn add(&mut self, key: RowKey, copies: i64) {
        if !is_within(self.range, &key.identity) {
            return;
        }
        match self.rows.entry(key.identity) {
            Entry::Vacant(entry) => {
                self.bytes += ENTRY_BYTES + key.values.len();
                entry.insert((copies, key.values));
            }
            Entry::Occupied(mut entry) => {
                entry.get_mut().0 += copies;
                if entry.get().0 == 0 {
                    self.bytes -= ENTRY_BYTES + entry.remove().1.len();
                }
            }
        }
        while self.bytes > self.max_bytes && self.range.0 < self.range.1 {
            let (low, high) = self.range;
            let middle = low + (high - low) / 2;
            self.range = (low, middle);
            self.postponed.push((middle + 1, high));
            self.rows.retain(|identity, _| is_within((low, middle), identity));
            self.bytes = self.rows.values().map(|row| ENTRY_BYTES + row.1.len()).sum();
        }
    }

    /// Ends a pass. Returns its rows, and whether another pass is needed.
    fn end_pass(&mut self, table: u32) -> (Vec<RowKey>, bool) {
        let mut keys = Vec::new();
        for (identity, (_, values)) in self.rows.drain() {
            keys.push(RowKey {
                table,
                identity,
                values,
            });
        }
        let next = self.postponed.pop();
        (self.range, self.bytes) = (next.unwrap_or(self.range), 0);
        (keys, next.is_some())
    }
}

/// Reads the table once at site 0 and at another site. Returns the number of rows at the former.
async fn read_pass(
    sites: &[SiteConnection],
    table: &SharedTable,
    site: SiteId,
    pace: &ReadThrottle,
    unmatched: &mut UnmatchedRows,
) -> Result<u64, Failure> {
    let mut first = sites[0].sink.open_snapshot().await?;
    let mut other = sites[site].sink.open_snapshot().await?;
    first.read_all(table.schema(0).clone()).await?;
    other.read_all(table.schema(site).clone()).await?;
    let side = Side::Destination;
    let mut first_rows = RowStream::new(first.as_mut(), table.rule(0), side, pace, BATCH_BYTES);
    let mut other_rows = RowStream::new(other.as_mut(), table.rule(site), side, pace, BATCH_BYTES);
    let mut count = 0;
    loop {
        let here = first_rows.next().await?;
        let there = other_rows.next().await?;
        if here.is_none() && there.is_none() {
            return Ok(count);
        }
        count += u64::from(here.is_some());
        for (at, row, copies) in [(0, here, 1), (site, there, -1)] {
            let Some(row) = row else { continue };
            let key = table.key_of(at, &row);
            unmatched.add(
                key.ok_or(VerifyError::Internal("a row was read without its values"))?,
                copies,
            );
        }
    }
}

/// Compares a site with site 0, and returns the number of rows there. Rows in transit are sent too.
pub(super) async fn compare(
    sites: &[SiteConnection],
    table: &SharedTable,
    site: SiteId,
    pacing: ReadRateLimit,
    found: &mpsc::Sender<Vec<RowKey>>,
) -> Result<u64, Failure> {
    let pace = ReadThrottle::new(pacing, Arc::default());
    let mut unmatched = UnmatchedRows::new(UNMATCHED_BYTES);
    loop {
        let rows = Box::pin(read_pass(sites, table, site, &pace, &mut unmatched)).await?;
        let (keys, has_more) = unmatched.end_pass(table.number);
        for part in keys.chunks(KEYS_PER_MESSAGE) {
            if found.send(part.to_vec()).await.is_err() {
                return Ok(rows);
            }
        }
        if !has_more {
            return Ok(rows);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_difference_is_found_once_within_the_memory_limit() {
        let key = |row: u8| RowKey {
            table: 0,
            identity: vec![row; 32],
            values: Vec::new(),
        };
        let first: Vec<u8> = (0..=255).chain([7, 9]).collect();
        let other: Vec<u8> = (0..=254).rev().chain([9, 130]).collect();
        let (mut unmatched, mut found) = (UnmatchedRows::new(10 * ENTRY_BYTES), Vec::new());
        loop {
            for (rows, copies) in [(&first, 1), (&other, -1)] {
                for row in rows {
                    unmatched.add(key(*row), copies);
                    assert!(unmatched.rows.len() <= 10);
                }
            }
            let (keys, has_more) = unmatched.end_pass(0);
            found.extend(keys.iter().map(|key| key.identity[0]));
            if !has_more {
                break;
            }
        }
        found.sort_unstable();
        assert_eq!(found, [7, 130, 255]);
    }
}
