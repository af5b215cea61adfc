//! The trait for reading table rows, and the types of its chunks and batches.

use std::sync::Arc;

use async_trait::async_trait;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{
    ChunkDigester, Failure, KeyEstimator, Position, RangeReader, Row, RowCondition, TableName, TableSchema,
};

/// A range of a table's row key: `after < key <= through`, in the sort order of the server being queried. `None` means
/// unbounded. A bound is a row of the key columns only, in key order. Every column ascends in that order, however an
/// index stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChunkRange {
    /// The greatest key before the chunk.
    pub after: Option<Row>,
    /// The greatest key of the chunk.
    pub through: Option<Row>,
}

/// A batch of rows from a [`SnapshotReader`].
#[derive(Clone, Debug, Default)]
pub struct RowBatch {
    /// The rows: all columns of the table, in its order, generated ones included.
    pub rows: Vec<Row>,
    /// The rows' size in bytes.
    pub bytes: u64,
    /// Room that a large row takes of what readers share ([`SnapshotReader::share_room`]), given back when the last
    /// copy of the batch is dropped and its reader has no more. Whoever holds one must not wait for another reader's.
    pub room: Option<Arc<OwnedSemaphorePermit>>,
}

/// The order in which a chunk's rows are returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOrder {
    /// In key order, by the server's collations.
    Ordered,
    /// In any order.
    Any,
}

/// The best way in which a server finds a table's rows by key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAccess {
    /// An index finds ranges and single keys.
    Ranges,
    /// An index finds single keys. Each range costs a scan of the table.
    Lookups,
    /// Every read scans the table.
    FullScan,
}

/// Reads table rows over one connection. Used by one caller at a time.
///
/// At a source, a read or snapshot that DDL waits for ends within seconds, even between two calls. The next call then fails
/// with a transient error.
///
/// A wrapper denies `clippy::missing_trait_methods`, so that no default body replaces the method of the reader that it wraps.
#[async_trait]
pub trait SnapshotReader: Send {
    /// Returns the minimum and maximum key of a table, or `None` if it is empty. The time taken does not grow with the
    /// number of rows.
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure>;

    /// Reports how the server finds rows by the table's key. Discards the rows not yet fetched.
    async fn key_access(&mut self, table: &TableSchema) -> Result<KeyAccess, Failure> {
        let _ = table;
        Ok(KeyAccess::Ranges)
    }

    /// Returns the key that is `rows` rows after `after` in key order, which is the upper bound of a chunk of `rows`
    /// rows. `None` if fewer rows remain: the chunk is then open-ended. This scans that many keys;
    /// [`ChunkEnds`](crate::ChunkEnds) avoids the scan where the server gives enough information.
    ///
    /// Where no single index scan gives key order, the size is approximate and the bound need not exist, but it is always
    /// greater than `after`. Without [`KeyAccess::Ranges`] the result is `None`, so that the table is read in one pass.
    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure>;

    /// Starts reading the currently committed rows of a chunk. Fetch them with [`SnapshotReader::next_batch`]. Starting
    /// another read discards the rows not yet fetched.
    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        order: KeyOrder,
    ) -> Result<(), Failure>;

    /// Allows, but does not require, later reads of this table (chunks, keys or the whole table) to omit rows for which
    /// the condition is not true. `None` removes the restriction. Chunk boundaries are always computed over all rows.
    fn restrict(&mut self, table: &TableName, condition: Option<&RowCondition>) {
        let _ = (table, condition);
    }

    /// Starts reading the rows with these keys (rows of the key's columns), in any order. The caller may name any columns as the key
    /// of `table`: if they are not unique, every row that matches is returned.
    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure>;

    /// Sets a memory budget for large rows, one permit per KiB, that bounds the large rows in flight across all readers
    /// that share it.
    ///
    /// From now on, a chunk read with [`KeyOrder::Any`] returns its large rows last, each in its own batch and in its
    /// state at that time. The reader first acquires the permits that the largest of them needs, or all permits if that
    /// row exceeds the whole budget. The permits are released after the last large row. Without this call, or if the
    /// reader does not support it, large rows get no special treatment.
    fn share_room(&mut self, room: Arc<Semaphore>, permits: u32) {
        let _ = (room, permits);
    }

    /// From now on, marks values of SQL types inside JSON documents as they are marked in the log ([`crate::json`]),
    /// which may take extra queries. Without this call, documents are returned as the server prints them.
    fn mark_json_types(&mut self) {}

    /// Whether a row with this key (a row of the key columns) would have exceeded the time to live of a table that was
    /// read. Expired rows disappear without a change in the log, so a copy that still has one does not count as
    /// different.
    fn has_expired(&self, table: &TableSchema, key: &Row) -> bool {
        let _ = (table, key);
        false
    }

    /// Begins one consistent snapshot of the tables, without locking them, and returns its position. For each of these
    /// tables, a change is in the snapshot if and only if its transaction ends at or before that position. All reads
    /// until [`SnapshotReader::end_consistent`] use the snapshot.
    ///
    /// # Errors
    /// `OMS-IMPORT-0002` when the source cannot report the position.
    async fn begin_consistent(&mut self, tables: &[TableName]) -> Result<Position, Failure>;

    /// Ends the snapshot.
    async fn end_consistent(&mut self) -> Result<(), Failure>;

    /// Starts reading all rows of a table in any order.
    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure>;

    /// Returns the next rows of the current read: at least one row, and at most about `max_bytes`. `None` at the end.
    /// Memory use is bounded by `max_bytes` and the largest row. Not cancel safe: after a dropped call the read must be
    /// restarted.
    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure>;

    /// Counts the rows of a table exactly.
    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure>;

    /// Returns the interface that finds chunk bounds without scanning keys, or `None` if the reader lacks it.
    fn key_estimator(&mut self) -> Option<&mut dyn KeyEstimator>;

    /// Returns the interface for checksums that the server computes, or `None` if the reader lacks it.
    fn digester(&mut self) -> Option<&mut dyn ChunkDigester>;

    /// Returns the interface that reads a table without a key in ranges, or `None` if the reader lacks it.
    fn range_reader(&mut self) -> Option<&mut dyn RangeReader>;
}

/// Information about a full-table read that has been started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableRead {
    /// The server's estimate of the rows to come.
    pub estimated_rows: u64,
}
