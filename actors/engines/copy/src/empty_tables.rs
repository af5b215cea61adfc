//! Finds the empty tables of an import, so that a destination can mark the import's last row.

use oms_core::{Claim, Failure, Source, TablePair};

/// A table without a key is counted if it seems to have at most so many bytes.
const COUNTED_BYTES: u64 = 1 << 20;

/// Reports the tables that are empty now to a claim that wants to know. They are copied all the same.
pub(super) async fn report(
    tables: &[TablePair],
    source: &dyn Source,
    claim: &dyn Claim,
) -> Result<(), Failure> {
    if !claim.marks_last_row() {
        return Ok(());
    }
    let mut reader = source.open_snapshot().await?;
    for (number, pair) in (0..).zip(tables) {
        let table = &pair.source;
        let is_empty = if pair.key.is_some() {
            reader.key_span(table).await.map(|span| span.is_none())
        } else if table.estimated_bytes <= COUNTED_BYTES {
            reader.count(table).await.map(|rows| rows == 0)
        } else {
            Ok(false)
        };
        match is_empty {
            Ok(true) => claim.expect_no_rows(number),
            Ok(false) => {}
            // The table's own copy meets the failure again, and reports it for that table alone.
            Err(_) => reader = source.open_snapshot().await?,
        }
    }
    Ok(())
}
