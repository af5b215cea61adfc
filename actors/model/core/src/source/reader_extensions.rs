//! The optional interfaces of a [`SnapshotReader`]. A call discards the unfetched rows of the reader's current read.

use std::sync::Arc;

use async_trait::async_trait;

use crate::{ChunkDigest, ChunkRange, DigestColumn, Failure, Row, RowDigest, SnapshotReader, TableSchema};

/// Queries the server's index for chunk bounds. Wrong estimates may change the size of chunks, but never which rows are read.
#[async_trait]
pub trait KeyEstimator: Send {
    /// Estimates the number of rows in a range from the server's index, without reading them. `None` if the server
    /// gives no estimate.
    async fn estimate_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
    ) -> Result<Option<u64>, Failure>;

    /// Finds an existing key near a guess. Among the keys strictly between `after` and `before`, returns the smallest
    /// that is not less than `guess`, or the greatest if there is no such key. `None` if no key lies between the
    /// bounds, or this reader does not support the lookup. The time taken does not grow with the number of rows.
    ///
    /// The server makes all comparisons. The guess need not exist or lie between the bounds. It may have fewer values
    /// than the key has columns, and then sorts before all keys that start with those values.
    async fn key_near(
        &mut self,
        table: &TableSchema,
        after: &Row,
        before: &Row,
        guess: &Row,
    ) -> Result<Option<Row>, Failure>;
}

/// Makes the server compute checksums, so that equal rows need not be transferred.
#[async_trait]
pub trait ChunkDigester: Send {
    /// Makes the server compute a checksum of the currently committed rows of a chunk, in key order. `None` if the
    /// server cannot do so, at all or for this chunk, or if its result is not reliable; nothing is then known about the
    /// chunk.
    async fn digest_chunk(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<ChunkDigest>, Failure>;

    /// Returns the SHA-256 of each row of a chunk, guaranteed to be in key order. The rows are either those of the last
    /// [`ChunkDigester::digest_chunk`] call for this chunk or those committed now. `None` has the same meaning as for
    /// that method.
    async fn digest_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<Vec<RowDigest>>, Failure>;

    /// Returns the key and the SHA-256 (as in [`ChunkDigester::digest_rows`]) of the currently committed row that is
    /// `rows` rows after `after` in key order. `None` if there is no such row, if no index scan finds it, or if the server
    /// cannot compute checksums.
    async fn digested_key(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
        columns: &[DigestColumn],
    ) -> Result<Option<(Row, RowDigest)>, Failure>;
}

/// Reads a table without a key in ranges of the server's own row ids, on any number of connections that see one snapshot.
///
/// A *handle* names the snapshot of one table. Handles and the bounds of ranges are opaque, and hold no row values. Ranges that
/// join from an open start to an open end hold each row of the snapshot exactly once. If that is no longer true, because the
/// snapshot is gone or the table was rewritten, a call or [`SnapshotReader::next_batch`] fails with an error that is not transient.
#[async_trait]
pub trait RangeReader: Send {
    /// Whether a handle stays valid after the connection that made it has ended.
    fn has_durable_handles(&mut self) -> bool;

    /// Returns the handle of the snapshot that [`SnapshotReader::begin_consistent`] has begun. `None` if the table has at most
    /// about `rows` rows, or cannot be read in ranges. The reader stays in its snapshot.
    async fn share_snapshot(&mut self, table: &TableSchema, rows: u64) -> Result<Option<Row>, Failure>;

    /// Returns the upper bound of a range of about `rows` rows that starts at `after`, or `None` if that range is the last.
    /// Call it on the reader that made the handle, or on any reader if handles are durable.
    async fn range_end(
        &mut self,
        table: &TableSchema,
        handle: &Row,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure>;

    /// Starts reading the rows of a range, in any order, on another reader than the one that made the handle. Call
    /// [`SnapshotReader::end_consistent`] after the last batch: the read may hold a lock until then.
    async fn read_range(
        &mut self,
        table: Arc<TableSchema>,
        handle: &Row,
        range: &ChunkRange,
    ) -> Result<(), Failure>;
}

/// Calls an optional interface. The result is `None` for a reader without it.
impl dyn SnapshotReader + '_ {
    /// Calls [`KeyEstimator::estimate_rows`].
    pub async fn estimate_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
    ) -> Result<Option<u64>, Failure> {
        match self.key_estimator() {
            Some(estimator) => estimator.estimate_rows(table, range).await,
            None => Ok(None),
        }
    }

    /// Calls [`KeyEstimator::key_near`].
    pub async fn key_near(
        &mut self,
        table: &TableSchema,
        after: &Row,
        before: &Row,
        guess: &Row,
    ) -> Result<Option<Row>, Failure> {
        match self.key_estimator() {
            Some(estimator) => estimator.key_near(table, after, before, guess).await,
            None => Ok(None),
        }
    }

    /// Calls [`ChunkDigester::digest_chunk`].
    pub async fn digest_chunk(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<ChunkDigest>, Failure> {
        match self.digester() {
            Some(digester) => digester.digest_chunk(table, range, columns).await,
            None => Ok(None),
        }
    }

    /// Calls [`ChunkDigester::digest_rows`].
    pub async fn digest_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<Vec<RowDigest>>, Failure> {
        match self.digester() {
            Some(digester) => digester.digest_rows(table, range, columns).await,
            None => Ok(None),
        }
    }

    /// Calls [`ChunkDigester::digested_key`].
    pub async fn digested_key(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
        columns: &[DigestColumn],
    ) -> Result<Option<(Row, RowDigest)>, Failure> {
        match self.digester() {
            Some(digester) => digester.digested_key(table, after, rows, columns).await,
            None => Ok(None),
        }
    }
}
