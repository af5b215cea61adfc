//! Reads back the rows that an import has copied into a database, with checksums that equal those of the source's rows.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{CopiedRow, CopiedRows, CopyReader, Failure, Row, Sink, SnapshotReader, TablePair};

use crate::{Charsets, Side, compare::TableRule};

const BATCH_BYTES: usize = 1 << 20;
/// Each is a statement of its own, and may be a scan.
const MAX_DELETES: usize = 1_000;

/// Reads back the tables of a database.
#[derive(derive_more::Debug)]
#[debug("DatabaseCopyReader({:?})", self.sink)]
pub struct DatabaseCopyReader {
    /// The destination.
    pub sink: Arc<dyn Sink>,
    /// Decodes text whose character set differs at the destination.
    pub charsets: Arc<dyn Charsets>,
}

impl CopyReader for DatabaseCopyReader {
    fn open(&self, pair: &TablePair) -> Result<Box<dyn CopiedRows>, Failure> {
        let multiset = TablePair {
            key: None,
            ..pair.clone()
        };
        let mut rule = TableRule::new(multiset, self.charsets.clone(), false)?;
        // Writing a row again would not change them.
        rule.columns.retain(|column| !column.computed);
        Ok(Box::new(DatabaseRows {
            sink: self.sink.clone(),
            rule,
            reader: None,
            scratch: Vec::new(),
        }))
    }
}

struct DatabaseRows {
    sink: Arc<dyn Sink>,
    rule: TableRule,
    reader: Option<Box<dyn SnapshotReader>>,
    scratch: Vec<u8>,
}

impl DatabaseRows {
    fn checksum_at(&mut self, side: Side, row: &Row) -> Result<u128, Failure> {
        self.rule.check_shape(side, row)?;
        let digest = self.rule.digest(side, row, &mut self.scratch);
        Ok(u128::from_le_bytes(
            digest.first_chunk().copied().unwrap_or_default(),
        ))
    }
}

#[async_trait]
impl CopiedRows for DatabaseRows {
    fn checksum(&mut self, row: &Row) -> Result<u128, Failure> {
        self.checksum_at(Side::Source, row)
    }

    async fn next_batch(&mut self) -> Result<Option<Vec<CopiedRow>>, Failure> {
        let reader = match self.reader.take() {
            Some(reader) => reader,
            None => {
                let mut reader = self.sink.open_snapshot().await?;
                // As the import reads the source.
                reader.mark_json_types();
                reader.read_all(self.rule.pair.destination.clone()).await?;
                reader
            }
        };
        let Some(batch) = self.reader.insert(reader).next_batch(BATCH_BYTES).await? else {
            return Ok(None);
        };
        let copied = batch.rows.into_iter().map(|row| {
            Ok(CopiedRow {
                checksum: self.checksum_at(Side::Destination, &row)?,
                count: 1,
                handle: Some(row),
            })
        });
        copied.collect::<Result<_, Failure>>().map(Some)
    }

    fn rewind(&mut self) {
        self.reader = None;
    }

    fn max_deletes(&self) -> usize {
        MAX_DELETES
    }
}
