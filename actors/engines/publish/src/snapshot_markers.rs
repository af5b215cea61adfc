//! Finds the first and last rows of a snapshot whose chunks are written in parallel.

use std::collections::BTreeMap;

use oms_codec::SnapshotMarker;
use oms_core::{ChunkReceipt, Row, TableName};

use crate::receipt_store::ReceiptMerge;

/// The progress of a full import, as far as Debezium's `source.snapshot` reports it.
#[derive(Debug)]
pub(crate) struct SnapshotMarkers {
    /// By the tables' numbers.
    tables: Vec<TableProgress>,
}

#[derive(Debug, Default)]
struct TableProgress {
    is_begun: bool,
    is_complete: bool,
    /// The table had no rows when the import began, so the last row does not wait for it.
    was_empty: bool,
    /// The chunks that are committed, or about to be.
    chunks: BTreeMap<u64, ChunkReceipt>,
    /// The unsent last row of the latest chunk of a table that is read in one snapshot. Only an empty chunk shows the end of such
    /// a table, and without that chunk it is read again, so the row cannot be lost.
    carried: Option<Row>,
}

impl TableProgress {
    fn add(&mut self, receipt: &ChunkReceipt) {
        self.chunks.insert(receipt.number, receipt.clone());
        self.is_complete = match receipt.snapshot {
            Some(_) => receipt.rows == 0,
            None => self.is_covered(),
        };
    }

    fn is_done(&self) -> bool {
        self.is_complete || (self.was_empty && !self.is_begun)
    }

    /// Whether the chunks' ranges join from the table's start to its end.
    fn is_covered(&self) -> bool {
        let ranges = || self.chunks.values().map(|chunk| &chunk.range);
        ranges().next().is_some_and(|first| first.after.is_none())
            && ranges().next_back().is_some_and(|last| last.through.is_none())
            && ranges()
                .zip(ranges().skip(1))
                .all(|(one, next)| one.through == next.after)
    }
}

impl SnapshotMarkers {
    /// For these source tables, after the chunks that are committed.
    pub(crate) fn new<'a>(
        tables: impl Iterator<Item = &'a TableName>,
        receipts: &BTreeMap<(TableName, u64), ChunkReceipt>,
    ) -> Self {
        let progress = |name: &TableName| {
            let mut table = TableProgress::default();
            for (_, receipt) in receipts.range((name.clone(), 0)..=(name.clone(), u64::MAX)) {
                table.is_begun |= receipt.rows > 0;
                table.add(receipt);
            }
            table
        };
        Self {
            tables: tables.map(progress).collect(),
        }
    }

    /// The marker of a row of this table that is sent now, and is not its last.
    pub(crate) fn next_row(&mut self, table: u32) -> SnapshotMarker {
        let is_new = self
            .tables
            .get(table as usize)
            .is_some_and(|table| !table.is_begun);
        if !is_new {
            return SnapshotMarker::Inner;
        }
        let is_first = self.tables.iter().all(|table| !table.is_begun);
        if let Some(table) = self.tables.get_mut(table as usize) {
            table.is_begun = true;
        }
        if is_first {
            SnapshotMarker::First
        } else {
            SnapshotMarker::FirstInTable
        }
    }

    /// Notes a chunk that is about to be committed. Returns the marker of its last row, or `None` if it has none to send.
    pub(crate) fn end_chunk(
        &mut self,
        table: u32,
        receipt: &ChunkReceipt,
        has_row: bool,
    ) -> Option<SnapshotMarker> {
        let mut is_complete = false;
        if let Some(progress) = self.tables.get_mut(table as usize) {
            progress.add(receipt);
            is_complete = progress.is_complete;
            if receipt.snapshot.is_some() && !is_complete {
                return None;
            }
        }
        if !has_row {
            return None;
        }
        Some(match self.next_row(table) {
            _ if self.tables.iter().all(TableProgress::is_done) => SnapshotMarker::Last,
            SnapshotMarker::First => SnapshotMarker::First,
            _ if is_complete => SnapshotMarker::LastInTable,
            marker => marker,
        })
    }

    /// Applies a committed merge of a table's checkpoints, which covers the same ranges as before.
    pub(crate) fn merge(&mut self, table: u32, merge: &ReceiptMerge) {
        if let Some(progress) = self.tables.get_mut(table as usize) {
            for number in &merge.removed {
                progress.chunks.remove(number);
            }
            for receipt in &merge.extended {
                progress.chunks.insert(receipt.number, receipt.clone());
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn chunk_count(&self) -> usize {
        self.tables.iter().map(|table| table.chunks.len()).sum()
    }

    /// The row that the table's next chunk begins with.
    pub(crate) fn carried(&self, table: u32) -> Option<Row> {
        self.tables.get(table as usize)?.carried.clone()
    }

    /// Keeps the row that a committed chunk has not sent.
    pub(crate) fn carry(&mut self, table: u32, row: Option<Row>) {
        if let Some(progress) = self.tables.get_mut(table as usize) {
            progress.carried = row;
        }
    }

    /// Notes that a table is empty.
    pub(crate) fn expect_no_rows(&mut self, table: u32) {
        if let Some(progress) = self.tables.get_mut(table as usize) {
            progress.was_empty = true;
        }
    }

    /// The table is read again.
    pub(crate) fn clear(&mut self, table: u32) {
        if let Some(progress) = self.tables.get_mut(table as usize) {
            *progress = TableProgress::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{ChunkRange, ContinuityProof, LsnPosition, RowBuilder, Value};

    use super::*;

    fn name(table: u32) -> TableName {
        TableName::new("d", format!("t{table}"))
    }

    fn chunk(table: u32, number: u64, after: Option<i64>, through: Option<i64>) -> ChunkReceipt {
        let key = |id| RowBuilder::build([Value::Int(id)].into_iter()).unwrap();
        ChunkReceipt {
            table: name(table),
            number,
            range: ChunkRange {
                after: after.map(key),
                through: through.map(key),
            },
            rows: 2,
            bytes: 0,
            snapshot: None,
        }
    }

    #[test]
    fn the_chunk_that_completes_a_table_has_its_last_row_also_after_a_restart() {
        let names = [name(0), name(1)];
        let mut markers = SnapshotMarkers::new(names.iter(), &BTreeMap::new());
        let starts = [0, 1, 0].map(|table| markers.next_row(table));
        assert_eq!(
            starts,
            [
                SnapshotMarker::First,
                SnapshotMarker::FirstInTable,
                SnapshotMarker::Inner
            ]
        );
        let done = [chunk(0, 2, Some(8), None), chunk(0, 0, None, Some(4))];
        for receipt in &done {
            assert_eq!(markers.end_chunk(0, receipt, true), Some(SnapshotMarker::Inner));
        }
        let receipts = BTreeMap::from(done.map(|receipt| ((name(0), receipt.number), receipt)));
        let mut markers = SnapshotMarkers::new(names.iter(), &receipts);
        assert_eq!(markers.next_row(0), SnapshotMarker::Inner);
        let gap = chunk(0, 1, Some(4), Some(8));
        assert_eq!(
            markers.end_chunk(0, &gap, true),
            Some(SnapshotMarker::LastInTable)
        );
        assert_eq!(
            markers.end_chunk(1, &chunk(1, 0, None, None), true),
            Some(SnapshotMarker::Last)
        );
    }

    #[test]
    fn a_table_in_one_snapshot_ends_with_its_empty_chunk_and_waits_for_no_empty_table() {
        let at = LsnPosition {
            system: 1,
            lsn: 1,
            part: 0,
            proof: ContinuityProof::default(),
        };
        let part = |number, rows| ChunkReceipt {
            rows,
            snapshot: Some(at.into()),
            ..chunk(0, number, None, None)
        };
        let mut markers = SnapshotMarkers::new([name(0), name(1)].iter(), &BTreeMap::new());
        markers.expect_no_rows(1);
        assert_eq!(markers.end_chunk(0, &part(0, 2), true), None);
        assert_eq!(
            markers.end_chunk(0, &part(1, 0), true),
            Some(SnapshotMarker::Last)
        );
    }
}
