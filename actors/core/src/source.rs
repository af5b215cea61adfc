//! The traits for reading from a source database: table schemas, snapshots and the log.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{
    ChunkDigest, DigestColumn, Failure, LogEvent, Position, RecordFlags, Row, RowCondition, RowDigest,
    TableMap, TableName, TableSchema, codes,
};

/// By table and column: the value that the table's rows got when the column was added, as a row of its own.
pub type BackfillValues = BTreeMap<(TableName, String), Row>;

/// A database that rows are read from. Cheap to share; every method may be called at any time and concurrently.
///
/// No method changes rows in the source. Only [`Source::prepare`] and [`Source::release`] create or remove anything
/// there.
#[async_trait]
pub trait Source: Send + Sync + std::fmt::Debug {
    /// Returns the schemas of the tables, in the order requested.
    ///
    /// # Errors
    /// `OMS-SRC-0011` names every table that does not exist; `OMS-SRC-0016` names the columns whose type cannot be read
    /// exactly.
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure>;

    /// Applies this source's row filter and column projection to a schema that did not come from
    /// [`Source::load_tables`], for example one derived from DDL in the log. A table with neither is returned
    /// unchanged.
    ///
    /// # Errors
    /// `OMS-FILTER-0001` when the filter or projection does not fit the schema.
    fn seen(&self, table: TableSchema) -> Result<TableSchema, Failure> {
        Ok(table)
    }

    /// Returns the backfill values of tables that [`Source::load_tables`] has returned: the constant that the source has recorded for
    /// a column, or else its constant default. Columns with neither are left out.
    async fn backfill_values(&self, tables: &[TableSchema]) -> Result<BackfillValues, Failure> {
        let _ = tables;
        Ok(BackfillValues::new())
    }

    /// Returns, serialized, what decoders need to know about a loaded table in addition to its [`TableSchema`], or
    /// `None` if they need nothing.
    fn decoder_state(&self, _table: &TableName) -> Option<String> {
        None
    }

    /// Restores a [`Source::decoder_state`], so that the table can be decoded without [`Source::load_tables`]. If the state
    /// cannot be read, [`Source::decoder`] fails with a transient error until the table is loaded.
    fn restore_decoder_state(&self, _table: &TableName, _state: &str) {}

    /// Whether the log includes the row changes made by cascading foreign keys. If it does not, [`Source::load_tables`]
    /// fills [`TableSchema::cascades`], and each change says whether those keys were in effect.
    async fn logs_cascades(&self) -> Result<bool, Failure> {
        Ok(true)
    }

    /// Creates what the source needs to retain its changes for this reader, such as a replication slot. The Store calls
    /// it before it takes the start position, and before every later capture. Idempotent.
    async fn prepare(&self) -> Result<(), Failure> {
        Ok(())
    }

    /// Removes what [`Source::prepare`] created, when the project is released. Idempotent, even if nothing was
    /// prepared. The caller retries until it succeeds or the release is forced.
    async fn release(&self) -> Result<(), Failure> {
        Ok(())
    }

    /// Describes for the user what [`Source::release`] would remove, or returns `None` if it would remove nothing.
    fn keeps(&self) -> Option<String> {
        None
    }

    /// Returns the current end of the log. Everything committed before the call is before this position.
    async fn current_position(&self) -> Result<Position, Failure>;

    /// As [`Source::current_position`], for frequent calls. The result is only fit for comparing with this server's positions.
    async fn log_end(&self) -> Result<Position, Failure> {
        self.current_position().await
    }

    /// Returns a position at which to start capture. In the order of positions, everything committed before the call is
    /// before it, and every transaction that a capture from it delivers is after it.
    ///
    /// [`Source::current_position`] gives the second guarantee only on servers where the end of the log and the list of
    /// transactions always agree.
    async fn start_position(&self) -> Result<Position, Failure> {
        self.current_position().await
    }

    /// Returns the position before the first transaction, in log order, whose timestamp is `time_us` (microseconds
    /// since 1970) or later, or the end of the log if there is none. Every transaction with such a timestamp is
    /// therefore after the position.
    ///
    /// # Errors
    /// `OMS-SRC-0008`, with the earliest available time, when the log does not reach back that far; `OMS-API-0001` if
    /// this source's log cannot be searched by time.
    async fn position_at(&self, time_us: i64) -> Result<Position, Failure> {
        let _ = time_us;
        let words = "the log of this source cannot be searched by time";
        Err(Failure::new(codes::api::INVALID_ARGUMENT, words))
    }

    /// Returns the position that a user has named in the source's own terms, exactly.
    ///
    /// # Errors
    /// `OMS-SRC-0008` when the log does not reach back that far; `OMS-API-0001` if the text names no position between two of its
    /// transactions.
    async fn position_named(&self, text: &str) -> Result<Position, Failure> {
        let words = format!("capture from this source cannot begin at {text:?}");
        Err(Failure::new(codes::api::INVALID_ARGUMENT, words))
    }

    /// Checks that the log can still be read from the position.
    ///
    /// # Errors
    /// `OMS-SRC-0008` names the missing range; `OMS-SRC-0014` means that a different server answered.
    async fn check_position(&self, position: &Position) -> Result<(), Failure>;

    /// Checks that the source still has the history that the position was taken from, using the position's
    /// [`ContinuityProof`](crate::ContinuityProof) if it has one. Succeeds if the evidence is gone or a different
    /// server answers: [`Source::check_position`] handles those cases. Changes nothing, and does not require
    /// [`Source::prepare`].
    ///
    /// # Errors
    /// `OMS-SRC-0035` when the source was reset to an earlier state; any error from querying the source.
    async fn check_continuity(&self, position: &Position) -> Result<(), Failure> {
        let _ = position;
        Ok(())
    }

    /// Returns the minimum time, from now, for which the source retains the log after a position: reading may pause for
    /// that long. `None` if the source does not report it.
    async fn kept_for(&self, position: &Position) -> Result<Option<Duration>, Failure> {
        let _ = position;
        Ok(None)
    }

    /// Returns the bytes of log that the source retains because of what [`Source::prepare`] created, or `None` if it
    /// retains none for this reader.
    async fn retained_bytes(&self) -> Result<Option<u64>, Failure> {
        Ok(None)
    }

    /// Returns the configured limits at which the source purges its log, whether or not it has been read.
    async fn log_retention(&self) -> Result<LogRetention, Failure> {
        Ok(LogRetention::default())
    }

    /// Starts streaming the log from a position, which must be a transaction boundary.
    async fn open_capture(&self, from: &Position) -> Result<Box<dyn Capture>, Failure>;

    /// Creates a decoder of this source's records for the given tables, starting after a position.
    fn decoder(&self, tables: Arc<TableMap>, from: &Position) -> Result<Box<dyn LogDecoder>, Failure>;

    /// Opens a row reader on its own connection.
    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure>;
}

/// A record of a source's log in the source's own format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CapturedRecord {
    /// Its place in a transaction.
    pub flags: RecordFlags,
    /// The source's time of it, in microseconds since the epoch.
    pub source_time_us: i64,
    /// The position after it, on records with `TXN_LAST` or `HEARTBEAT`.
    pub position: Option<Position>,
    /// The source's bytes.
    pub payload: Bytes,
}

/// A running capture: one connection that streams a source's log.
///
/// Records arrive in log order, and transactions never interleave. An error ends the capture. The caller then opens a
/// new one after the last `TXN_LAST` that it made durable, and records an abort if it had made part of a transaction
/// durable.
#[async_trait]
pub trait Capture: Send {
    /// Waits for the next record. Cancel safe: dropping the future never loses a record. An idle source yields a
    /// heartbeat at least every few seconds.
    async fn next(&mut self) -> Result<CapturedRecord, Failure>;

    /// Reports that everything up to the position is durable on our side, if the source expects such reports
    /// (semi-synchronous replication).
    async fn acknowledge(&mut self, position: &Position) -> Result<(), Failure>;

    /// Reports that no capture will ever start before this position, because the destination has everything up to it.
    /// Only this method may advance a replication slot: records that are merely acknowledged are lost if the Store's
    /// node is lost. Does not wait.
    fn confirm(&mut self, applied: &Position) {
        let _ = applied;
    }

    /// Whether a later capture from an earlier position delivers the same transactions with the same positions. Only
    /// then may transactions be applied before they are durable on our side.
    fn is_repeatable(&self) -> bool {
        false
    }
}

/// Turns records into events. Pure: no I/O, no clock; equal records give equal events.
pub trait LogDecoder: Send {
    /// Decodes one record and appends its events to `out`.
    ///
    /// # Errors
    /// Anything unrecognized fails with a code and the position (`OMS-SRC-0009`, `-0010`). A row event that does not
    /// match the table's schema fails with `OMS-SCHEMA-0005`. Nothing is skipped silently. The decoder must not be used
    /// after an error.
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure>;

    /// Like [`LogDecoder::decode`], but incremental, for records too large to decode into memory at once. Stops when
    /// the appended rows total about `max_bytes`. After [`DecodeProgress::More`], the next call must pass the same
    /// record.
    fn decode_part(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, Failure> {
        let _ = max_bytes;
        self.decode(record, out)?;
        Ok(DecodeProgress::Done)
    }
}

/// The retention limits of a source's log. A field is `None` if there is no such limit or it is not reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogRetention {
    /// Older log may be removed.
    pub age: Option<Duration>,
    /// The bound of [`Source::retained_bytes`].
    pub bytes: Option<u64>,
}

/// Whether a record is decoded completely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeProgress {
    /// All of its events were given.
    Done,
    /// It holds more events.
    More,
}

/// A range of a table's row key: `after < key <= through`, in the sort order of the server being queried. `None` means
/// unbounded. A bound is a row of the key columns only, in key order.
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
    /// Their bytes.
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

/// Reads table rows over one connection. Used by one caller at a time.
#[async_trait]
pub trait SnapshotReader: Send {
    /// Returns the minimum and maximum key of a table, or `None` if it is empty. The time taken does not grow with the
    /// number of rows.
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure>;

    /// Estimates the number of rows in a range from the server's index, without reading them. `None` if the server
    /// gives no estimate.
    async fn estimate_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
    ) -> Result<Option<u64>, Failure> {
        let _ = (table, range);
        Ok(None)
    }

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
    ) -> Result<Option<Row>, Failure> {
        let _ = (table, after, before, guess);
        Ok(None)
    }

    /// Returns the key that is `rows` rows after `after` in key order, which is the upper bound of a chunk of `rows`
    /// rows. `None` if fewer rows remain: the chunk is then open-ended. This scans that many keys;
    /// [`ChunkEnds`](crate::ChunkEnds) avoids the scan where the server gives enough information.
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

    /// Has the server compute a checksum of the currently committed rows of a chunk, in key order. `None` if the server
    /// cannot do so, at all or for this chunk, or if its result is not reliable; nothing is then known about the chunk.
    async fn digest_chunk(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<ChunkDigest>, Failure> {
        let _ = (table, range, columns);
        Ok(None)
    }

    /// Returns the SHA-256 of each row of a chunk, guaranteed to be in key order. The rows are either those of the last
    /// [`SnapshotReader::digest_chunk`] call for this chunk or those committed now. `None` has the same meaning as for
    /// that method.
    async fn digest_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<Vec<RowDigest>>, Failure> {
        let _ = (table, range, columns);
        Ok(None)
    }

    /// Returns the key and the SHA-256 (as in [`SnapshotReader::digest_rows`]) of the currently committed row that is
    /// `rows` rows after `after` in key order. `None` if there is no such row or the server cannot compute checksums.
    async fn digested_key(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
        columns: &[DigestColumn],
    ) -> Result<Option<(Row, RowDigest)>, Failure> {
        let _ = (table, after, rows, columns);
        Ok(None)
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
}

/// Information about a full-table read that has been started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableRead {
    /// The server's estimate of the rows to come.
    pub estimated_rows: u64,
}
