//! Merges adjacent chunk checkpoints, so that their count does not grow with the table.

use crate::{ChunkRange, ChunkReceipt};

/// Appends checkpoints of one table, ordered by number, to those with lower numbers.
///
/// A run of adjacent checkpoints becomes two: its first, and one for all others with the last number and their totals. The
/// first is kept because an import checks that a gap before it has a free number. The result may be merged again.
pub fn append_merged_receipts(merged: &mut Vec<ChunkReceipt>, receipts: Vec<ChunkReceipt>) {
    for receipt in receipts {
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
}

/// Whether two checkpoints are ranges that meet, or batches of one snapshot. Markers and the checkpoint that ends a snapshot
/// have neither a lower bound nor rows, so they are never merged into another.
fn are_adjacent(earlier: &ChunkReceipt, later: &ChunkReceipt) -> bool {
    let is_batch = |r: &ChunkReceipt| r.snapshot.is_some() && r.rows > 0 && r.range == ChunkRange::default();
    let ranges_meet = later.range.after.is_some() && later.range.after == earlier.range.through;
    earlier.snapshot == later.snapshot && (ranges_meet || (is_batch(earlier) && is_batch(later)))
}
