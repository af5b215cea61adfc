//! Counts the conflicts that the links and anti-entropy have decided, by table.

use std::collections::BTreeMap;

use oms_core::{CONFLICTS, Failure, RecordReader, RowConflict, TableName};
use oms_proto::v1::ConflictCount;
use serde::Deserialize;

/// Records of one read, and reads for one link at a time.
const PAGE_RECORDS: u32 = 256;
const MAX_PAGES: usize = 16;
/// Apply workers commit out of order, so newer records are left for the next time.
const COMMIT_DELAY_MS: u64 = 3_000;

/// The counts since the component started.
#[derive(Default)]
pub(super) struct ConflictCounts {
    /// By the name of the link, which is empty for anti-entropy, and by table.
    counts: BTreeMap<(String, TableName), u64>,
    /// By the link's id: the number of its first record that is not counted yet.
    pub(super) cursors: BTreeMap<String, u64>,
}

impl ConflictCounts {
    pub(super) fn add(&mut self, link: &str, table: TableName, count: u64) {
        *self.counts.entry((link.to_owned(), table)).or_default() += count;
    }

    pub(super) fn listed(&self) -> Vec<ConflictCount> {
        let counts = self.counts.iter().map(|((link, name), count)| ConflictCount {
            database: name.database.clone(),
            table: name.table.clone(),
            link: link.clone(),
            count: *count,
        });
        counts.collect()
    }
}

/// The part of a [`RowConflict`] that is counted.
#[derive(Deserialize)]
struct RecordedConflict {
    table: TableName,
}

/// Reads a bounded number of a link's conflict records. Returns their tables and the next record number.
pub(super) async fn read_conflicts(
    records: &dyn RecordReader,
    mut from: u64,
    now_ms: i64,
) -> Result<(Vec<TableName>, u64), Failure> {
    let until_ms = now_ms.unsigned_abs().saturating_sub(COMMIT_DELAY_MS);
    let end = RowConflict::first_number(until_ms.saturating_mul(1_000));
    let mut tables = Vec::new();
    for _ in 0..MAX_PAGES {
        let mut page = records.read(CONFLICTS, from, PAGE_RECORDS).await?;
        page.retain(|record| record.number < end);
        for record in &page {
            let conflict = serde_json::from_slice::<RecordedConflict>(&record.content);
            tables.extend(conflict.ok().map(|conflict| conflict.table));
            from = record.number + 1;
        }
        if page.len() < PAGE_RECORDS as usize {
            break;
        }
    }
    Ok((tables, from))
}
