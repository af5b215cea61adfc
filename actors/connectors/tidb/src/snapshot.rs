//! TiDB's snapshot reader: reads current rows, or rows as of a TSO.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{
    ChunkDigester, ChunkRange, Failure, KeyAccess, KeyEstimator, KeyOrder, Position, RangeReader, Row,
    RowBatch, RowCondition, SnapshotReader, TableName, TableRead, TableSchema, TsoPosition,
};
use oms_mysql_family::snapshot::{MysqlSnapshotReader, RowIdSnapshot};
use tokio::sync::Semaphore;

use crate::tso;

/// Selects the reads that use the snapshot TSO shared by a source's readers. Other reads see current data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PinnedReads {
    Nothing,
    /// For verification, which reads a row that differs again as it is now.
    Chunks,
    All,
}

/// The reader of the MySQL family under `tidb_snapshot`.
///
/// The reader gives no estimates, so the ends of chunks are found by reading keys, however AUTO_RANDOM has scattered them.
#[derive(Debug)]
pub(crate) struct TidbReader {
    inner: MysqlSnapshotReader,
    pinned: PinnedReads,
    shared: u64,
    /// The TSO of the consistent snapshot that was begun.
    consistent: Option<u64>,
    /// The TSO of the last read.
    seen: Option<u64>,
}

impl TidbReader {
    pub(crate) fn new(inner: MysqlSnapshotReader, pinned: PinnedReads, shared: u64) -> Self {
        Self {
            inner,
            pinned,
            shared,
            consistent: None,
            seen: None,
        }
    }

    fn at(&mut self, is_pinned: bool) -> &mut MysqlSnapshotReader {
        self.seen = self.consistent.or(is_pinned.then_some(self.shared));
        self.inner.read_as_of(self.seen);
        &mut self.inner
    }

    fn for_chunks(&mut self) -> &mut MysqlSnapshotReader {
        self.at(self.pinned != PinnedReads::Nothing)
    }

    fn for_rows(&mut self) -> &mut MysqlSnapshotReader {
        self.at(self.pinned == PinnedReads::All)
    }

    fn explain_failure<T>(&self, result: Result<T, Failure>) -> Result<T, Failure> {
        result.map_err(|failed| match self.seen {
            Some(tso) => tso::explain_failure(failed, tso),
            None => failed,
        })
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl SnapshotReader for TidbReader {
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        let found = self.for_chunks().key_span(table).await;
        self.explain_failure(found)
    }

    async fn key_access(&mut self, table: &TableSchema) -> Result<KeyAccess, Failure> {
        let found = self.for_chunks().key_access(table).await;
        self.explain_failure(found)
    }

    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let found = self.for_chunks().chunk_end(table, after, rows).await;
        self.explain_failure(found)
    }

    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        order: KeyOrder,
    ) -> Result<(), Failure> {
        let begun = self.for_chunks().read_chunk(table, range, order).await;
        self.explain_failure(begun)
    }

    fn restrict(&mut self, table: &TableName, condition: Option<&RowCondition>) {
        self.inner.restrict(table, condition);
    }

    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure> {
        let begun = self.for_rows().read_keys(table, keys).await;
        self.explain_failure(begun)
    }

    fn share_room(&mut self, room: Arc<Semaphore>, permits: u32) {
        self.inner.share_room(room, permits);
    }

    async fn begin_consistent(&mut self, _: &[TableName]) -> Result<Position, Failure> {
        self.end_consistent().await?;
        let tso = match self.pinned {
            PinnedReads::All => self.shared,
            _ => tso::current(self.for_rows().idle().await?.0).await?,
        };
        self.consistent = Some(tso);
        Ok(Position::from(TsoPosition {
            tso,
            ..TsoPosition::default()
        }))
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        self.consistent = None;
        self.inner.end_consistent().await
    }

    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure> {
        let begun = self.for_rows().read_all(table).await;
        self.explain_failure(begun)
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        let batch = self.inner.next_batch(max_bytes).await;
        self.explain_failure(batch)
    }

    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure> {
        let counted = self.for_rows().count(table).await;
        self.explain_failure(counted)
    }

    /// Documents stay as TiDB prints them, as they are in its changefeed.
    fn mark_json_types(&mut self) {}

    fn has_expired(&self, table: &TableSchema, key: &Row) -> bool {
        self.inner.has_expired(table, key)
    }

    fn key_estimator(&mut self) -> Option<&mut dyn KeyEstimator> {
        None
    }

    fn digester(&mut self) -> Option<&mut dyn ChunkDigester> {
        None
    }

    fn range_reader(&mut self) -> Option<&mut dyn RangeReader> {
        Some(self)
    }
}

#[async_trait]
impl RangeReader for TidbReader {
    fn has_durable_handles(&mut self) -> bool {
        true
    }

    async fn share_snapshot(&mut self, table: &TableSchema, rows: u64) -> Result<Option<Row>, Failure> {
        let handle = self.for_rows().share_row_ids(table, rows).await;
        self.explain_failure(handle)
    }

    async fn range_end(
        &mut self,
        table: &TableSchema,
        handle: &Row,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let snapshot = RowIdSnapshot::from_handle(handle)?;
        self.consistent = Some(snapshot.as_of);
        let end = self
            .for_rows()
            .row_id_end(&table.name, &snapshot, after, rows)
            .await;
        self.explain_failure(end)
    }

    async fn read_range(
        &mut self,
        table: Arc<TableSchema>,
        handle: &Row,
        range: &ChunkRange,
    ) -> Result<(), Failure> {
        let snapshot = RowIdSnapshot::from_handle(handle)?;
        self.consistent = Some(snapshot.as_of);
        let begun = self.for_rows().read_row_ids(table, &snapshot, range).await;
        self.explain_failure(begun)
    }
}
