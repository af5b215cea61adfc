//! The snapshot reader: reads current rows, or rows as of an SCN.
//!
//! An import that polling follows must read as of the position at which capture began. Current rows would be wrong: a row
//! that is inserted and deleted within one polling cycle is in no diff, so a chunk that saw it would leave it at the
//! destination. Such a reader is pinned to that position, and refuses the tables that were added to the project after it. If
//! the SCN expires, reads fail; they never fall back to current rows.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_core::{
    ChunkDigest, ChunkDigester, ChunkRange, DigestColumn, Failure, KeyAccess, KeyEstimator, KeyOrder,
    Position, RangeReader, Row, RowBatch, RowCondition, RowDigest, ScnPosition, SnapshotReader, TableName,
    TableRead, TableSchema, codes,
};
use oms_mysql_family::snapshot::{MysqlSnapshotReader, RowIdSnapshot};
use tokio::sync::Semaphore;

use crate::scn;

/// `ER_BAD_FIELD_ERROR`.
const UNKNOWN_COLUMN: u32 = 1054;

/// Maps snapshot SCNs to log positions.
#[async_trait]
pub(crate) trait SnapshotProvider: Send + Sync + std::fmt::Debug {
    /// Returns a current position, and the SCN as of which the rows hold exactly the changes before it. Without an SCN
    /// each table is read in one statement, and no capture can resume from the position.
    async fn take(&self) -> Result<(Position, Option<u64>), Failure>;
}

/// The MySQL snapshot reader, extended to read as of an SCN: any number of readers see the same rows.
#[derive(Debug)]
pub(crate) struct OceanBaseReader {
    inner: MysqlSnapshotReader,
    snapshots: Box<dyn SnapshotProvider>,
    /// The position as of which all rows are read, if the reader is pinned to one.
    pinned: Option<ScnPosition>,
    /// Tables that were added to the project after that SCN. The log lacks their changes right after it.
    added_tables: BTreeSet<TableName>,
    scn: Option<u64>,
}

impl OceanBaseReader {
    pub(crate) fn new(
        inner: MysqlSnapshotReader,
        snapshots: Box<dyn SnapshotProvider>,
        pinned: Option<ScnPosition>,
        added_tables: BTreeSet<TableName>,
    ) -> Self {
        let mut reader = Self {
            inner,
            snapshots,
            pinned,
            added_tables,
            scn: None,
        };
        reader.reset_scn();
        reader
    }

    fn set_scn(&mut self, scn: Option<u64>) {
        self.scn = scn;
        self.inner.read_as_of(scn);
    }

    fn reset_scn(&mut self) {
        let scn = self.pinned.as_ref().map(|position| position.scn);
        self.set_scn(scn);
    }

    /// Refuses a table whose rows the log could not bring up to date.
    fn check_captured(&self, table: &TableName) -> Result<(), Failure> {
        match &self.pinned {
            Some(pinned) if self.added_tables.contains(table) => {
                let message = format!("{table} was added to the project after {pinned}");
                Err(Failure::new(codes::src::REDEFINED, message))
            }
            _ => Ok(()),
        }
    }

    /// Reads as of a handle's SCN, until the consistent read ends.
    fn join_snapshot(&mut self, table: &TableName, handle: &Row) -> Result<RowIdSnapshot, Failure> {
        self.check_captured(table)?;
        let snapshot = RowIdSnapshot::from_handle(handle)?;
        if let Some(pinned) = self.pinned.as_ref().filter(|pinned| pinned.scn != snapshot.as_of) {
            let message = format!("the copy of {table} was not begun at {pinned}");
            return Err(Failure::new(codes::src::REDEFINED, message));
        }
        self.set_scn(Some(snapshot.as_of));
        Ok(snapshot)
    }

    async fn explain_failure<T>(&mut self, result: Result<T, Failure>) -> Result<T, Failure> {
        let (failed, scn) = match (result, self.scn) {
            (Err(failed), Some(scn)) => (failed, scn),
            (result, _) => return result,
        };

        // A new position is refused if the layout differs from that of the SCN that is read.
        if failed.is_server_error(UNKNOWN_COLUMN)
            && self.pinned.is_some()
            && let Err(refusal) = self.snapshots.take().await
            && (refusal.code() == codes::src::REDEFINED || refusal.is_transient())
        {
            return Err(refusal);
        }
        Err(scn::explain_refusal(failed, scn))
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl SnapshotReader for OceanBaseReader {
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        self.check_captured(&table.name)?;
        let found = self.inner.key_span(table).await;
        self.explain_failure(found).await
    }

    async fn key_access(&mut self, table: &TableSchema) -> Result<KeyAccess, Failure> {
        let found = self.inner.key_access(table).await;
        self.explain_failure(found).await
    }

    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let found = self.inner.chunk_end(table, after, rows).await;
        self.explain_failure(found).await
    }

    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        order: KeyOrder,
    ) -> Result<(), Failure> {
        self.check_captured(&table.name)?;
        let begun = self.inner.read_chunk(table, range, order).await;
        self.explain_failure(begun).await
    }

    fn restrict(&mut self, table: &TableName, condition: Option<&RowCondition>) {
        self.inner.restrict(table, condition);
    }

    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure> {
        self.check_captured(&table.name)?;
        let begun = self.inner.read_keys(table, keys).await;
        self.explain_failure(begun).await
    }

    fn share_room(&mut self, room: Arc<Semaphore>, permits: u32) {
        self.inner.share_room(room, permits);
    }

    fn mark_json_types(&mut self) {
        self.inner.mark_json_types();
    }

    async fn begin_consistent(&mut self, _: &[TableName]) -> Result<Position, Failure> {
        // An earlier consistent read may still be open.
        self.inner.end_consistent().await?;
        if let Some(pinned) = &self.pinned {
            return Ok(Position::from(pinned.clone()));
        }
        let (position, scn) = self.snapshots.take().await?;
        self.set_scn(scn);
        Ok(position)
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        self.reset_scn();
        self.inner.end_consistent().await
    }

    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure> {
        self.check_captured(&table.name)?;
        let begun = self.inner.read_all(table).await;
        self.explain_failure(begun).await
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        let batch = self.inner.next_batch(max_bytes).await;
        self.explain_failure(batch).await
    }

    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure> {
        let counted = self.inner.count(table).await;
        self.explain_failure(counted).await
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
        Some(self)
    }
}

#[async_trait]
impl KeyEstimator for OceanBaseReader {
    async fn estimate_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
    ) -> Result<Option<u64>, Failure> {
        let found = self.inner.estimate_rows(table, range).await;
        self.explain_failure(found).await
    }

    async fn key_near(
        &mut self,
        table: &TableSchema,
        after: &Row,
        before: &Row,
        guess: &Row,
    ) -> Result<Option<Row>, Failure> {
        let found = self.inner.key_near(table, after, before, guess).await;
        self.explain_failure(found).await
    }
}

#[async_trait]
impl ChunkDigester for OceanBaseReader {
    async fn digest_chunk(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<ChunkDigest>, Failure> {
        // The server's digests are of its rows as they are now.
        match self.scn {
            None => self.inner.digest_chunk(table, range, columns).await,
            Some(_) => Ok(None),
        }
    }

    async fn digest_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<Vec<RowDigest>>, Failure> {
        match self.scn {
            None => self.inner.digest_rows(table, range, columns).await,
            Some(_) => Ok(None),
        }
    }

    async fn digested_key(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
        columns: &[DigestColumn],
    ) -> Result<Option<(Row, RowDigest)>, Failure> {
        match self.scn {
            None => self.inner.digested_key(table, after, rows, columns).await,
            Some(_) => Ok(None),
        }
    }
}

#[async_trait]
impl RangeReader for OceanBaseReader {
    fn has_durable_handles(&mut self) -> bool {
        true
    }

    async fn share_snapshot(&mut self, table: &TableSchema, rows: u64) -> Result<Option<Row>, Failure> {
        self.check_captured(&table.name)?;
        let handle = self.inner.share_row_ids(table, rows).await;
        self.explain_failure(handle).await
    }

    async fn range_end(
        &mut self,
        table: &TableSchema,
        handle: &Row,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let snapshot = self.join_snapshot(&table.name, handle)?;
        let end = self.inner.row_id_end(&table.name, &snapshot, after, rows).await;
        self.explain_failure(end).await
    }

    async fn read_range(
        &mut self,
        table: Arc<TableSchema>,
        handle: &Row,
        range: &ChunkRange,
    ) -> Result<(), Failure> {
        let snapshot = self.join_snapshot(&table.name, handle)?;
        let begun = self.inner.read_row_ids(table, &snapshot, range).await;
        self.explain_failure(begun).await
    }
}
