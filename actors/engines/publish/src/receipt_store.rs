//! Holds a claim's committed chunk checkpoints, and plans the merges of their notes.
//!
//! The stored notes are merged, not only this copy, because a claim reads all of them and a journal keeps all of them in
//! memory. A chunk's transaction merges checkpoints that are already committed, so its outcome changes no other chunk's.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use oms_core::{ChunkReceipt, Failure, TableName, append_merged_receipts, codes};

use crate::receipt_note;

/// The most checkpoints that one transaction merges. Earlier releases left one for each chunk.
const MERGE_LIMIT: usize = 1_000;

/// The committed checkpoints, exactly as their notes have them.
#[derive(Debug, Default)]
pub(crate) struct ReceiptStore {
    receipts: BTreeMap<(TableName, u64), ChunkReceipt>,
    /// Tables with a merge that may still commit. A second one could leave overlapping checkpoints.
    merging: BTreeSet<TableName>,
}

/// The changes that merge a table's checkpoints. Empty if there is nothing to merge.
#[derive(Debug, Default)]
pub(crate) struct ReceiptMerge {
    /// Checkpoints that replace those with their numbers.
    pub(crate) extended: Vec<ChunkReceipt>,
    /// The numbers of the checkpoints that these include.
    pub(crate) removed: Vec<u64>,
}

impl ReceiptMerge {
    /// The notes of a chunk's transaction: its own checkpoint and this merge.
    pub(crate) fn notes(&self, own: &ChunkReceipt) -> Result<Vec<(String, Option<Bytes>)>, Failure> {
        let name = |number: u64| receipt_note::name(&own.table, number);
        let mut notes = Vec::new();
        for receipt in self.extended.iter().chain([own]) {
            notes.push((name(receipt.number), Some(receipt_note::note(receipt)?)));
        }
        notes.extend(self.removed.iter().map(|number| (name(*number), None)));
        Ok(notes)
    }
}

impl ReceiptStore {
    /// Reads the checkpoints among a component's notes.
    pub(crate) fn from_notes(notes: &BTreeMap<String, Bytes>) -> Result<Self, Failure> {
        let mut store = Self::default();
        for (name, note) in notes {
            if let Some(receipt) = receipt_note::read(name, note)? {
                store.insert(receipt);
            }
        }
        Ok(store)
    }

    fn insert(&mut self, receipt: ChunkReceipt) {
        self.receipts
            .insert((receipt.table.clone(), receipt.number), receipt);
    }

    /// All checkpoints, by table and number.
    pub(crate) fn all(&self) -> &BTreeMap<(TableName, u64), ChunkReceipt> {
        &self.receipts
    }

    /// A table's lowest `limit` checkpoints from the number `first` on.
    pub(crate) fn page(&self, table: &TableName, first: u64, limit: usize) -> Vec<ChunkReceipt> {
        let page = self
            .receipts
            .range((table.clone(), first)..=(table.clone(), u64::MAX));
        page.take(limit).map(|(_, receipt)| receipt.clone()).collect()
    }

    /// Plans the merge to commit with `own`. The table gets no other until [`Self::commit`] or [`Self::abort`].
    pub(crate) fn begin(&mut self, own: &ChunkReceipt) -> ReceiptMerge {
        let key = |number: u64| (own.table.clone(), number);
        // A checkpoint that is being replaced must not be merged.
        if self.merging.contains(&own.table) || self.receipts.contains_key(&key(own.number)) {
            return ReceiptMerge::default();
        }
        let stored = self.page(&own.table, 0, MERGE_LIMIT);
        let mut removed: Vec<u64> = stored.iter().map(|receipt| receipt.number).collect();
        let mut extended: Vec<ChunkReceipt> = Vec::new();
        append_merged_receipts(&mut extended, stored);
        removed.retain(|number| extended.binary_search_by_key(number, |kept| kept.number).is_err());
        extended.retain(|kept| self.receipts.get(&key(kept.number)) != Some(kept));
        if !removed.is_empty() {
            self.merging.insert(own.table.clone());
        }
        ReceiptMerge { extended, removed }
    }

    /// Records a committed transaction.
    pub(crate) fn commit(&mut self, own: &ChunkReceipt, merge: &ReceiptMerge) {
        for number in &merge.removed {
            self.receipts.remove(&(own.table.clone(), *number));
        }
        for receipt in merge.extended.iter().chain([own]) {
            self.insert(receipt.clone());
        }
        if !merge.removed.is_empty() {
            self.merging.remove(&own.table);
        }
    }

    /// Records a failed transaction. If its outcome is unknown, the table's merges wait for the next claim, which settles it.
    pub(crate) fn abort(&mut self, own: &ChunkReceipt, merge: &ReceiptMerge, failure: &Failure) {
        if !merge.removed.is_empty() && failure.code() != codes::apply::COMMIT_UNKNOWN {
            self.merging.remove(&own.table);
        }
    }

    /// Forgets a table's checkpoints, whose notes were removed.
    pub(crate) fn clear(&mut self, table: &TableName) {
        self.receipts.retain(|(name, _), _| name != table);
    }
}

#[cfg(test)]
mod tests {
    use oms_codec::SnapshotMarker;
    use oms_core::{ChunkRange, RowBuilder, Value};

    use super::*;
    use crate::snapshot_markers::SnapshotMarkers;

    const CHUNKS: u64 = 200_000;

    fn table() -> TableName {
        TableName::new("d", "t")
    }

    /// The checkpoint of the chunks from `first` to `last`.
    fn chunks(first: u64, last: u64) -> ChunkReceipt {
        let key = |n: u64| RowBuilder::build([Value::UInt(n)].into_iter()).unwrap();
        ChunkReceipt {
            table: table(),
            number: last,
            range: ChunkRange {
                after: (first > 0).then(|| key(first)),
                through: (last + 1 < CHUNKS).then(|| key(last + 1)),
            },
            rows: 2 * (last + 1 - first),
            bytes: 3 * (last + 1 - first),
            snapshot: None,
        }
    }

    fn chunk(number: u64) -> ChunkReceipt {
        chunks(number, number)
    }

    fn write(notes: &mut BTreeMap<String, Bytes>, own: &ChunkReceipt, merge: &ReceiptMerge) {
        for (name, note) in merge.notes(own).unwrap() {
            match note {
                Some(note) => notes.insert(name, note),
                None => notes.remove(&name),
            };
        }
    }

    /// The notes of an earlier release: one for each chunk.
    fn unmerged(count: u64) -> BTreeMap<String, Bytes> {
        let mut notes = BTreeMap::new();
        for number in 0..count {
            write(&mut notes, &chunk(number), &ReceiptMerge::default());
        }
        notes
    }

    #[test]
    fn chunks_out_of_order_leave_few_notes_with_their_gaps_totals_and_last_row() {
        let missing = [70_000, 150_001];
        let (mut store, mut notes) = (ReceiptStore::default(), BTreeMap::new());
        let mut markers = SnapshotMarkers::new([table()].iter(), store.all());
        assert_eq!(markers.next_row(0), SnapshotMarker::First);
        for base in (0..CHUNKS).step_by(4) {
            // Four transactions are open at once, and end in another order.
            let mut open = Vec::new();
            for number in [2, 0, 3, 1].map(|n| base + n) {
                if !missing.contains(&number) {
                    let own = chunk(number);
                    assert_eq!(markers.end_chunk(0, &own, true), Some(SnapshotMarker::Inner));
                    let merge = store.begin(&own);
                    open.push((own, merge));
                }
            }
            for (own, merge) in open.iter().rev() {
                write(&mut notes, own, merge);
                store.commit(own, merge);
                markers.merge(0, merge);
            }
            assert!(notes.len() <= 12, "{} notes after chunk {base}", notes.len());
            assert_eq!(markers.chunk_count(), notes.len());
        }
        let resumed = ReceiptStore::from_notes(&notes).unwrap();
        assert_eq!(resumed.all(), store.all());
        let mut read = Vec::new();
        append_merged_receipts(&mut read, resumed.page(&table(), 0, usize::MAX));
        let expected = [
            chunk(0),
            chunks(1, 69_999),
            chunk(70_001),
            chunks(70_002, 150_000),
            chunk(150_002),
            chunks(150_003, CHUNKS - 1),
        ];
        assert_eq!(read, expected);
        for mut markers in [markers, SnapshotMarkers::new([table()].iter(), resumed.all())] {
            let last_rows = missing.map(|number| markers.end_chunk(0, &chunk(number), true));
            assert_eq!(
                last_rows,
                [Some(SnapshotMarker::Inner), Some(SnapshotMarker::Last)]
            );
        }
    }

    #[test]
    fn notes_of_an_earlier_release_are_merged_in_bounded_transactions() {
        let mut notes = unmerged(2_500);
        let mut store = ReceiptStore::from_notes(&notes).unwrap();
        for own in (2_500..2_503).map(chunk) {
            let merge = store.begin(&own);
            assert!(merge.notes(&own).unwrap().len() <= MERGE_LIMIT);
            write(&mut notes, &own, &merge);
            store.commit(&own, &merge);
        }
        let stored = ReceiptStore::from_notes(&notes)
            .unwrap()
            .page(&table(), 0, usize::MAX);
        assert_eq!(stored, [chunk(0), chunks(1, 2_501), chunk(2_502)]);
    }

    #[test]
    fn a_failed_merge_is_repeated_unless_its_outcome_is_unknown() {
        let mut store = ReceiptStore::from_notes(&unmerged(4)).unwrap();
        assert!(store.begin(&chunk(2)).removed.is_empty());
        let own = chunk(4);
        for code in [codes::dst::TRANSIENT, codes::apply::COMMIT_UNKNOWN] {
            let merge = store.begin(&own);
            assert_eq!(merge.removed, [1, 2]);
            store.abort(&own, &merge, &Failure::new(code, "no answer"));
        }
        assert!(store.begin(&own).removed.is_empty());
        assert_eq!(store.page(&table(), 0, usize::MAX), [0, 1, 2, 3].map(chunk));
    }
}
