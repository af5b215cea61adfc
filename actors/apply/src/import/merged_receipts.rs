//! Reads a table's chunk checkpoints in pages and merges adjacent ones, so that memory does not grow with the table.

use oms_core::{ChunkRange, ChunkReceipt, Claim, Failure, TableName};

/// Checkpoints per query.
const PAGE_SIZE: usize = 4096;

/// Reads a table's checkpoints, ordered by number. No writer may commit one meanwhile.
///
/// A run of adjacent checkpoints becomes two: its first, and one for all others with the last number and their totals. The
/// first is kept because [`super::ChunkPlan`] checks that a gap before it has a free number.
pub(super) async fn read(claim: &dyn Claim, table: &TableName) -> Result<Vec<ChunkReceipt>, Failure> {
    let mut merged = Vec::new();
    let mut next = Some(0);
    while let Some(first) = next {
        next = add_page(&mut merged, claim.receipts(table, first, PAGE_SIZE).await?);
    }
    Ok(merged)
}

/// Appends a page, and returns the number at which the next one begins, if there may be one.
pub(super) fn add_page(merged: &mut Vec<ChunkReceipt>, page: Vec<ChunkReceipt>) -> Option<u64> {
    let last_of_full_page = page.last().filter(|_| page.len() >= PAGE_SIZE);
    let next = last_of_full_page.and_then(|last| last.number.checked_add(1));
    for receipt in page {
        if let [.., before, last] = merged.as_mut_slice()
            && are_adjacent(before, last)
            && are_adjacent(last, &receipt)
        {
            last.number = receipt.number;
            last.range.through = receipt.range.through;
            last.rows += receipt.rows;
            last.bytes += receipt.bytes;
        } else {
            merged.push(receipt);
        }
    }
    next
}

/// Whether two checkpoints are ranges that meet, or batches of one snapshot. Markers and the checkpoint that ends a snapshot
/// have neither a lower bound nor rows, so they are never merged into another.
fn are_adjacent(earlier: &ChunkReceipt, later: &ChunkReceipt) -> bool {
    let is_batch = |r: &ChunkReceipt| r.snapshot.is_some() && r.rows > 0 && r.range == ChunkRange::default();
    let ranges_meet = later.range.after.is_some() && later.range.after == earlier.range.through;
    earlier.snapshot == later.snapshot && (ranges_meet || (is_batch(earlier) && is_batch(later)))
}

#[cfg(test)]
mod tests {
    use oms_core::{BinlogPosition, ContinuityProof, GtidState, Position, RowBuilder, Value};

    use super::*;
    use crate::import::{ChunkPlan, group_markers::FIRST_MARKER};

    fn chunk(number: u64) -> ChunkReceipt {
        let key = |n: u64| RowBuilder::build([Value::UInt(n)].into_iter()).unwrap();
        ChunkReceipt {
            table: TableName::new("d", "t"),
            number,
            range: ChunkRange {
                after: (number > 0).then(|| key(number)),
                through: Some(key(number + 1)),
            },
            rows: 2,
            bytes: 3,
            snapshot: None,
        }
    }

    fn read_pages(stored: &[ChunkReceipt]) -> Vec<ChunkReceipt> {
        let (mut merged, mut next) = (Vec::new(), Some(0));
        while let Some(first) = next {
            let page = stored.iter().filter(|r| r.number >= first).take(PAGE_SIZE);
            next = add_page(&mut merged, page.cloned().collect());
        }
        merged
    }

    fn summary(merged: &[ChunkReceipt]) -> Vec<(u64, u64, u64)> {
        merged.iter().map(|r| (r.number, r.rows, r.bytes)).collect()
    }

    #[test]
    fn runs_are_merged_across_pages_and_keep_gaps_totals_and_markers() {
        let mut stored: Vec<_> = (0..10_000).filter(|n| *n != 5_000).map(chunk).collect();
        stored.push(ChunkReceipt {
            number: FIRST_MARKER,
            rows: 0,
            bytes: 0,
            ..chunk(0)
        });
        let merged = read_pages(&stored);
        let expected = [
            (0, 2, 3),
            (4_999, 9_998, 14_997),
            (5_001, 2, 3),
            (9_999, 9_996, 14_994),
            (FIRST_MARKER, 0, 0),
        ];
        assert_eq!(summary(&merged), expected);
        assert_eq!(
            ChunkPlan::after(merged).unwrap(),
            ChunkPlan::after(stored).unwrap()
        );
    }

    #[test]
    fn a_gap_without_a_free_number_is_still_refused() {
        let mut stored = Vec::from([0, 1, 2, 4, 5, 6].map(chunk));
        for (receipt, number) in stored.iter_mut().zip(0..) {
            receipt.number = number;
        }
        assert!(ChunkPlan::after(read_pages(&stored)).is_err());
    }

    #[test]
    fn batches_of_a_snapshot_are_merged_but_not_its_end() {
        let position = Position::from(BinlogPosition {
            server: "1".into(),
            file: "log.000001".into(),
            offset: 4,
            gtid: GtidState::None,
            proof: ContinuityProof::default(),
        });
        let batch = |number: u64, rows: u64| ChunkReceipt {
            range: ChunkRange::default(),
            rows,
            snapshot: Some(position.clone()),
            ..chunk(number)
        };
        let stored = [batch(0, 2), batch(1, 2), batch(2, 2), batch(3, 0)];
        assert_eq!(summary(&read_pages(&stored)), [(0, 2, 3), (2, 4, 6), (3, 0, 3)]);
    }
}
