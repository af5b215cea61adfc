//! A snapshot reader that applies table transforms to rows.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{
    ChunkDigest, ChunkDigester, ChunkRange, DigestColumn, Failure, KeyAccess, KeyEstimator, KeyOrder,
    Position, RangeReader, Row, RowBatch, RowBuilder, RowCondition, RowDigest, SnapshotReader, TableName,
    TableRead, TableSchema,
};
use tokio::sync::Semaphore;

use super::{CompiledTransform, FilterCounts, source::TransformRegistry};

/// Filters and converts the output of a snapshot reader. Chunk bounds come from the keys of all rows, including those
/// that are filtered out.
pub(super) struct TransformedReader {
    inner: Box<dyn SnapshotReader>,
    seen: Arc<TransformRegistry>,
    /// The transform of the table that is being read.
    reading: Option<Arc<CompiledTransform>>,
    builder: RowBuilder,
}

impl TransformedReader {
    pub(super) fn new(inner: Box<dyn SnapshotReader>, seen: Arc<TransformRegistry>) -> Self {
        Self {
            inner,
            seen,
            reading: None,
            builder: RowBuilder::new(),
        }
    }

    /// The table as it is to be read, with what the server may leave out.
    fn begin(&mut self, table: Arc<TableSchema>) -> Result<Arc<TableSchema>, Failure> {
        self.reading = None;
        let Some((shape, layout)) = self.seen.view(&table)? else {
            return Ok(table);
        };
        self.inner.restrict(&table.name, shape.push_down());
        self.reading = Some(shape);
        Ok(layout)
    }
}

/// The columns of the digest as the server has them. `None`: its digest would not be of the rows that are seen.
fn digested(shape: &CompiledTransform, columns: &[DigestColumn]) -> Option<Vec<DigestColumn>> {
    let program = shape.snapshot();
    if program.filter.is_some() {
        return None;
    }
    let copied = |c: &DigestColumn| {
        Some(DigestColumn {
            column: program.copied_from(c.column)?,
            ..*c
        })
    };
    columns.iter().map(copied).collect()
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl SnapshotReader for TransformedReader {
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        match self.seen.view(table)? {
            None => self.inner.key_span(table).await,
            Some((_, layout)) => self.inner.key_span(&layout).await,
        }
    }

    async fn key_access(&mut self, table: &TableSchema) -> Result<KeyAccess, Failure> {
        match self.seen.view(table)? {
            None => self.inner.key_access(table).await,
            Some((_, layout)) => self.inner.key_access(&layout).await,
        }
    }

    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        match self.seen.view(table)? {
            None => self.inner.chunk_end(table, after, rows).await,
            Some((_, layout)) => self.inner.chunk_end(&layout, after, rows).await,
        }
    }

    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        order: KeyOrder,
    ) -> Result<(), Failure> {
        let layout = self.begin(table)?;
        self.inner.read_chunk(layout, range, order).await
    }

    fn restrict(&mut self, _: &TableName, _: Option<&RowCondition>) {
        // The filter of the table is all that is asked of the server.
    }

    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure> {
        let layout = self.begin(table)?;
        self.inner.read_keys(layout, keys).await
    }

    fn share_room(&mut self, room: Arc<Semaphore>, permits: u32) {
        self.inner.share_room(room, permits);
    }

    fn mark_json_types(&mut self) {
        self.inner.mark_json_types();
    }

    async fn begin_consistent(&mut self, tables: &[TableName]) -> Result<Position, Failure> {
        self.inner.begin_consistent(tables).await
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        self.inner.end_consistent().await
    }

    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure> {
        let layout = self.begin(table)?;
        self.inner.read_all(layout).await
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        loop {
            let Some(mut batch) = self.inner.next_batch(max_bytes).await? else {
                return Ok(None);
            };
            let Some(shape) = &self.reading else {
                return Ok(Some(batch));
            };
            let program = shape.snapshot();
            let read = batch.rows.len() as u64;
            let mut rows = Vec::with_capacity(batch.rows.len());
            for row in batch.rows.drain(..) {
                if program.takes(&row)? {
                    rows.push(program.convert(row, &mut self.builder)?);
                }
            }
            self.seen.left_out.add(FilterCounts {
                rows: read - rows.len() as u64,
                ..FilterCounts::default()
            });
            if rows.is_empty() && read > 0 {
                continue;
            }
            batch.bytes = rows.iter().map(|r| r.size() as u64).sum();
            batch.rows = rows;
            return Ok(Some(batch));
        }
    }

    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure> {
        let Some(shape) = self.seen.find(table)? else {
            return self.inner.count(table).await;
        };
        if shape.snapshot().filter.is_none() {
            return self.inner.count(&shape.snapshot().layout).await;
        }
        self.read_all(shape.seen().clone()).await?;
        let mut rows = 0;
        while let Some(batch) = self.next_batch(1 << 20).await? {
            rows += batch.rows.len() as u64;
        }
        Ok(rows)
    }

    fn has_expired(&self, table: &TableSchema, key: &Row) -> bool {
        self.inner.has_expired(table, key)
    }

    fn key_estimator(&mut self) -> Option<&mut dyn KeyEstimator> {
        Some(self)
    }

    fn digester(&mut self) -> Option<&mut dyn ChunkDigester> {
        Some(self)
    }

    fn range_reader(&mut self) -> Option<&mut dyn RangeReader> {
        self.inner.range_reader()?;
        Some(self)
    }
}

#[async_trait]
impl KeyEstimator for TransformedReader {
    async fn estimate_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
    ) -> Result<Option<u64>, Failure> {
        match self.seen.view(table)? {
            None => self.inner.estimate_rows(table, range).await,
            Some((_, layout)) => self.inner.estimate_rows(&layout, range).await,
        }
    }

    async fn key_near(
        &mut self,
        table: &TableSchema,
        after: &Row,
        before: &Row,
        guess: &Row,
    ) -> Result<Option<Row>, Failure> {
        match self.seen.find(table)? {
            None => self.inner.key_near(table, after, before, guess).await,
            Some(shape) => {
                let layout = &shape.snapshot().layout;
                self.inner.key_near(layout, after, before, guess).await
            }
        }
    }
}

#[async_trait]
impl ChunkDigester for TransformedReader {
    async fn digest_chunk(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<ChunkDigest>, Failure> {
        let Some((shape, layout)) = self.seen.view(table)? else {
            return self.inner.digest_chunk(table, range, columns).await;
        };
        match digested(&shape, columns) {
            Some(columns) => self.inner.digest_chunk(&layout, range, &columns).await,
            None => Ok(None),
        }
    }

    async fn digest_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<Vec<RowDigest>>, Failure> {
        let Some((shape, layout)) = self.seen.view(table)? else {
            return self.inner.digest_rows(table, range, columns).await;
        };
        match digested(&shape, columns) {
            Some(columns) => self.inner.digest_rows(&layout, range, &columns).await,
            None => Ok(None),
        }
    }

    async fn digested_key(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
        columns: &[DigestColumn],
    ) -> Result<Option<(Row, RowDigest)>, Failure> {
        let Some((shape, layout)) = self.seen.view(table)? else {
            return self.inner.digested_key(table, after, rows, columns).await;
        };
        match digested(&shape, columns) {
            Some(columns) => self.inner.digested_key(&layout, after, rows, &columns).await,
            None => Ok(None),
        }
    }
}

impl TransformedReader {
    fn inner_ranges(&mut self) -> Result<&mut dyn RangeReader, Failure> {
        let missing = || Failure::new(oms_core::codes::apply::INTERNAL, "the source reads no ranges");
        self.inner.range_reader().ok_or_else(missing)
    }
}

#[async_trait]
impl RangeReader for TransformedReader {
    fn has_durable_handles(&mut self) -> bool {
        self.inner_ranges()
            .is_ok_and(|ranges| ranges.has_durable_handles())
    }

    async fn share_snapshot(&mut self, table: &TableSchema, rows: u64) -> Result<Option<Row>, Failure> {
        let layout = self.seen.view(table)?.map(|(_, layout)| layout);
        self.inner_ranges()?
            .share_snapshot(layout.as_deref().unwrap_or(table), rows)
            .await
    }

    async fn range_end(
        &mut self,
        table: &TableSchema,
        handle: &Row,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let layout = self.seen.view(table)?.map(|(_, layout)| layout);
        let table = layout.as_deref().unwrap_or(table);
        self.inner_ranges()?.range_end(table, handle, after, rows).await
    }

    async fn read_range(
        &mut self,
        table: Arc<TableSchema>,
        handle: &Row,
        range: &ChunkRange,
    ) -> Result<(), Failure> {
        let layout = self.begin(table)?;
        self.inner_ranges()?.read_range(layout, handle, range).await
    }
}
