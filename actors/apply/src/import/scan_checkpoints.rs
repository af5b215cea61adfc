//! The checkpoints of a table that one query reads. A bound is a number of rows and their checksum, so that a later query, in
//! another snapshot, can show that it begins with the same rows. No I/O.

use oms_core::{ChunkReceipt, Failure, Row, Value};
use ring::digest::{Context, SHA256};

use super::{
    group_markers::{FIRST_MARKER, SCAN},
    row_lookup::build_row,
};

/// The rows that a query has returned so far, in their order.
pub(super) struct ScanPrefix {
    rows: u64,
    checksum: Context,
}

impl Default for ScanPrefix {
    fn default() -> Self {
        Self {
            rows: 0,
            checksum: Context::new(&SHA256),
        }
    }
}

impl ScanPrefix {
    pub(super) fn rows(&self) -> u64 {
        self.rows
    }

    pub(super) fn extend(&mut self, rows: &[Row]) {
        // A row's encoding has its own length.
        rows.iter().for_each(|row| self.checksum.update(row.as_bytes()));
        self.rows += rows.len() as u64;
    }

    /// The bound after these rows. `None` before the first.
    pub(super) fn bound(&self) -> Result<Option<Row>, Failure> {
        let checksum = self.checksum.clone().finish();
        let values = [Value::UInt(self.rows), Value::Bytes(checksum.as_ref())];
        (self.rows > 0).then(|| build_row(values.into_iter())).transpose()
    }
}

/// Adjacent rows of an interrupted query.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ScanSpan {
    /// The bound after them.
    pub(super) end: Row,
    /// The rows before that bound.
    pub(super) end_rows: u64,
    /// A free checkpoint number if they were not committed, though later ones were.
    pub(super) missing: Option<u64>,
}

impl ScanSpan {
    fn ending_at(end: &Row, missing: Option<u64>) -> Option<Self> {
        let Value::UInt(end_rows) = end.get(0) else {
            return None;
        };
        Some(Self {
            end: end.clone(),
            end_rows,
            missing,
        })
    }
}

/// The part of a table that an interrupted query has left at the destination.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct InterruptedScan {
    /// They join, from the query's first row on.
    pub(super) spans: Vec<ScanSpan>,
    /// The number of the checkpoint after the last span.
    pub(super) next_number: u64,
    pub(super) rows: u64,
    pub(super) bytes: u64,
}

impl InterruptedScan {
    /// From a table's checkpoints in the order of their numbers. `None` if its marker does not vouch for their rows.
    pub(super) fn from_receipts(receipts: &[ChunkReceipt]) -> Option<Self> {
        let marker = receipts.iter().find(|receipt| receipt.number == SCAN)?;
        marker.range.through.as_ref()?;
        let mut scan = Self::default();
        for receipt in receipts.iter().filter(|receipt| receipt.number < FIRST_MARKER) {
            let after = receipt.range.after.as_ref();
            if after != scan.spans.last().map(|span| &span.end) {
                let free = Some(scan.next_number).filter(|number| *number < receipt.number)?;
                scan.spans.push(ScanSpan::ending_at(after?, Some(free))?);
            }
            let end = receipt.range.through.as_ref()?;
            scan.spans.push(ScanSpan::ending_at(end, None)?);
            scan.next_number = receipt.number + 1;
            scan.rows += receipt.rows;
            scan.bytes += receipt.bytes;
        }
        Some(scan)
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{ChunkRange, TableName};

    use super::*;

    fn bound_of(values: &[u64]) -> Option<Row> {
        let row = |value: &u64| build_row([Value::UInt(*value)].into_iter()).unwrap();
        let mut prefix = ScanPrefix::default();
        prefix.extend(&values.iter().map(row).collect::<Vec<_>>());
        prefix.bound().unwrap()
    }

    fn receipt(number: u64, after: &[u64], through: &[u64]) -> ChunkReceipt {
        ChunkReceipt {
            table: TableName::new("d", "t"),
            number,
            range: ChunkRange {
                after: bound_of(after),
                through: bound_of(through),
            },
            rows: 1,
            bytes: 1,
            snapshot: None,
        }
    }

    #[test]
    fn checkpoints_count_only_under_a_marker_with_a_handle() {
        let chunks = [receipt(0, &[], &[7]), receipt(3, &[7, 7, 8], &[7, 7, 8, 9])];
        let with = |marker: ChunkReceipt| InterruptedScan::from_receipts(&[&chunks[..], &[marker]].concat());
        let scan = with(receipt(SCAN, &[], &[1])).unwrap();
        let spans: Vec<_> = scan
            .spans
            .iter()
            .map(|span| (span.end_rows, span.missing))
            .collect();
        assert_eq!(spans, [(1, None), (3, Some(1)), (4, None)]);
        assert_eq!((scan.next_number, scan.rows), (4, 2));
        // Emptying has begun, or an earlier release wrote them.
        assert_eq!(with(receipt(SCAN, &[], &[])), None);
        assert_eq!(InterruptedScan::from_receipts(&chunks), None);
    }

    #[test]
    fn a_bound_depends_on_every_row_before_it() {
        assert_ne!(bound_of(&[1, 2, 3]), bound_of(&[0, 2, 3]));
        assert_ne!(bound_of(&[1, 1, 2]), bound_of(&[1, 2, 2]));
    }
}
