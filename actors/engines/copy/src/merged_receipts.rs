//! Reads a table's chunk checkpoints in pages and merges adjacent ones, so that memory does not grow with the table.

use oms_core::{ChunkReceipt, Claim, Failure, TableName, append_merged_receipts};

/// Checkpoints per query.
const PAGE_SIZE: usize = 4096;

/// Reads a table's checkpoints, merged and ordered by number. No writer may commit one meanwhile.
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
    append_merged_receipts(merged, page);
    next
}

#[cfg(test)]
mod tests {
    use oms_core::{BinlogPosition, ChunkRange, ContinuityProof, GtidState, Position, RowBuilder, Value};

    use super::*;
    use crate::{ChunkPlan, cascade::markers::FIRST_MARKER};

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
    fn checkpoints_that_are_stored_merged_plan_exactly_the_missing_chunks() {
        let missing = [0, 70_000, 150_001];
        let mut stored: Vec<ChunkReceipt> = Vec::new();
        for number in (0..200_000u64).map(|n| n ^ 3).filter(|n| !missing.contains(n)) {
            let at = stored.partition_point(|r| r.number < number);
            stored.insert(at, chunk(number));
            let unmerged = std::mem::take(&mut stored);
            append_merged_receipts(&mut stored, unmerged);
        }
        assert_eq!(stored.len(), 6);
        let mut plan = ChunkPlan::after(read_pages(&stored)).unwrap();
        let gaps: Vec<_> = std::iter::from_fn(|| plan.take_gap()).collect();
        assert_eq!(gaps, missing.map(|n| (n, chunk(n).range)));
        assert_eq!(plan.advance(None).map(|(number, _)| number), Some(200_000));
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
