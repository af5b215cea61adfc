//! Reads rows from a standby, and from the primary where the standby is not sufficient.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{
    ChunkDigest, ChunkDigester, ChunkRange, DigestColumn, Failure, GtidState, KeyAccess, KeyEstimator,
    KeyOrder, Position, RangeReader, Row, RowBatch, RowCondition, RowDigest, SnapshotReader, TableName,
    TableRead, TableSchema,
};
use tokio::sync::Semaphore;

use super::{GtidHistory, logged};
use crate::snapshot::MysqlSnapshotReader;

/// How long the standby may take to catch up before the primary is read instead: some rows by key, or a whole table.
const KEY_READ_WAIT: Duration = Duration::from_millis(100);
const TABLE_READ_WAIT: Duration = Duration::from_secs(5);

/// Chunks come from the standby, and may be as old as [`super::Standby`] allows. Rows by key, whole tables and counts, from
/// which verification concludes that rows differ, hold all that the primary had committed before the call. Consistent
/// snapshots are the primary's: only there are they at a place in its log.
#[derive(Debug)]
pub(crate) struct StandbyReader {
    standby: MysqlSnapshotReader,
    primary: MysqlSnapshotReader,
    /// Where the last read was started.
    at_primary: bool,
    consistent: bool,
}

impl StandbyReader {
    pub(crate) fn new(standby: MysqlSnapshotReader, primary: MysqlSnapshotReader) -> Self {
        Self {
            standby,
            primary,
            at_primary: false,
            consistent: false,
        }
    }

    fn current(&mut self) -> &mut MysqlSnapshotReader {
        match self.at_primary {
            true => &mut self.primary,
            false => &mut self.standby,
        }
    }

    /// Selects the primary's or the standby's reader, and ends the other's read.
    async fn select_reader(&mut self, primary: bool) -> Result<&mut MysqlSnapshotReader, Failure> {
        if self.at_primary != primary {
            self.current().end_consistent().await?;
            self.at_primary = primary;
        }
        Ok(self.current())
    }

    /// The reader for a read that may lag.
    async fn lag_tolerant_reader(&mut self) -> Result<&mut MysqlSnapshotReader, Failure> {
        self.select_reader(self.consistent).await
    }

    /// The reader for a read that must be current.
    async fn up_to_date(&mut self, within: Duration) -> Result<&mut MysqlSnapshotReader, Failure> {
        let primary = self.consistent || !self.catches_up(within).await?;
        self.select_reader(primary).await
    }

    async fn catches_up(&mut self, within: Duration) -> Result<bool, Failure> {
        let (conn, flavor) = self.primary.idle().await?;
        let present = logged(conn, flavor).await?;
        if present == GtidState::None {
            return Ok(false);
        }
        let (conn, flavor) = self.standby.idle().await?;
        Ok(GtidHistory::wait_for(conn, flavor, &present, within)
            .await?
            .is_none())
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl SnapshotReader for StandbyReader {
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        self.lag_tolerant_reader().await?.key_span(table).await
    }

    async fn key_access(&mut self, table: &TableSchema) -> Result<KeyAccess, Failure> {
        self.lag_tolerant_reader().await?.key_access(table).await
    }

    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        self.lag_tolerant_reader()
            .await?
            .chunk_end(table, after, rows)
            .await
    }

    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        order: KeyOrder,
    ) -> Result<(), Failure> {
        self.lag_tolerant_reader()
            .await?
            .read_chunk(table, range, order)
            .await
    }

    fn restrict(&mut self, table: &TableName, condition: Option<&RowCondition>) {
        self.standby.restrict(table, condition);
        self.primary.restrict(table, condition);
    }

    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure> {
        self.up_to_date(KEY_READ_WAIT).await?.read_keys(table, keys).await
    }

    fn share_room(&mut self, room: Arc<Semaphore>, permits: u32) {
        self.standby.share_room(room.clone(), permits);
        self.primary.share_room(room, permits);
    }

    fn mark_json_types(&mut self) {
        self.standby.mark_json_types();
        self.primary.mark_json_types();
    }

    async fn begin_consistent(&mut self, tables: &[TableName]) -> Result<Position, Failure> {
        self.consistent = false;
        let position = self.select_reader(true).await?.begin_consistent(tables).await?;
        self.consistent = true;
        Ok(position)
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        self.consistent = false;
        self.current().end_consistent().await
    }

    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure> {
        self.up_to_date(TABLE_READ_WAIT).await?.read_all(table).await
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        self.current().next_batch(max_bytes).await
    }

    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure> {
        self.up_to_date(TABLE_READ_WAIT).await?.count(table).await
    }

    fn has_expired(&self, table: &TableSchema, key: &Row) -> bool {
        self.primary.has_expired(table, key)
    }

    fn key_estimator(&mut self) -> Option<&mut dyn KeyEstimator> {
        Some(self)
    }

    fn digester(&mut self) -> Option<&mut dyn ChunkDigester> {
        Some(self)
    }

    fn range_reader(&mut self) -> Option<&mut dyn RangeReader> {
        None
    }
}

#[async_trait]
impl KeyEstimator for StandbyReader {
    async fn estimate_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
    ) -> Result<Option<u64>, Failure> {
        self.lag_tolerant_reader()
            .await?
            .estimate_rows(table, range)
            .await
    }

    async fn key_near(
        &mut self,
        table: &TableSchema,
        after: &Row,
        before: &Row,
        guess: &Row,
    ) -> Result<Option<Row>, Failure> {
        self.lag_tolerant_reader()
            .await?
            .key_near(table, after, before, guess)
            .await
    }
}

#[async_trait]
impl ChunkDigester for StandbyReader {
    async fn digest_chunk(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<ChunkDigest>, Failure> {
        self.lag_tolerant_reader()
            .await?
            .digest_chunk(table, range, columns)
            .await
    }

    async fn digest_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<Vec<RowDigest>>, Failure> {
        self.lag_tolerant_reader()
            .await?
            .digest_rows(table, range, columns)
            .await
    }

    async fn digested_key(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
        columns: &[DigestColumn],
    ) -> Result<Option<(Row, RowDigest)>, Failure> {
        let reader = self.lag_tolerant_reader().await?;
        reader.digested_key(table, after, rows, columns).await
    }
}
