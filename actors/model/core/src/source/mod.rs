//! The traits for reading from a source database: table schemas and the log.

pub(crate) mod change_detection;
pub(crate) mod comparisons;
pub(crate) mod extensions;
pub(crate) mod loop_filter;
pub(crate) mod reader_extensions;
pub(crate) mod snapshot_reader;

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;

use crate::{
    ChangeDetection, Failure, LogEvent, NetChangeInterval, Position, RecordFlags, Row, SnapshotReader,
    SourceExtensions, TableMap, TableName, TableSchema,
};

/// By table and column: the value that the table's rows got when the column was added, as a row of its own.
pub type BackfillValues = BTreeMap<(TableName, String), Row>;

/// A database that rows are read from. Cheap to share; every method may be called at any time and concurrently.
///
/// No method changes rows in the source. Only its [`LogSlot`](crate::LogSlot) creates or removes anything there.
///
/// ```text
/// Source ─┬─ open_capture ──▶ Capture ──▶ records ──▶ change log
///         ├─ decoder ───────▶ LogDecoder: records ──▶ events
///         └─ open_snapshot ─▶ SnapshotReader ──▶ rows
/// ```
///
/// `node/docs/design/snapshot-and-log.md` explains how rows and log fit together.
///
/// A wrapper denies `clippy::missing_trait_methods`, so that no default body replaces the method of the source that it wraps.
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
    async fn seen(&self, table: TableSchema) -> Result<TableSchema, Failure> {
        Ok(table)
    }

    /// Returns the backfill values of tables that [`Source::load_tables`] has returned: the constant that the source has recorded for
    /// a column, or else its constant default. Columns with neither are left out.
    async fn backfill_values(&self, tables: &[TableSchema]) -> Result<BackfillValues, Failure> {
        let _ = tables;
        Ok(BackfillValues::new())
    }

    /// Whether the log includes the row changes made by cascading foreign keys. If it does not, [`Source::load_tables`]
    /// fills [`TableSchema::cascades`], and each change says whether those keys were in effect.
    async fn logs_cascades(&self) -> Result<bool, Failure> {
        Ok(true)
    }

    /// Returns the current end of the log. Everything committed before the call is before this position.
    async fn current_position(&self) -> Result<Position, Failure>;

    /// As [`Source::current_position`], for frequent calls. The result is only fit for comparing with this server's positions.
    async fn log_end(&self) -> Result<Position, Failure> {
        self.current_position().await
    }

    /// A number that changes whenever the running server's log is reset; `None` if the server has none.
    async fn reset_count(&self) -> Result<Option<u64>, Failure> {
        Ok(None)
    }

    /// Returns a position at which to start capture. In the order of positions, everything committed before the call is
    /// before it, and every transaction that a capture from it delivers is after it.
    ///
    /// [`Source::current_position`] gives the second guarantee only on servers where the end of the log and the list of
    /// transactions always agree.
    async fn start_position(&self) -> Result<Position, Failure> {
        self.current_position().await
    }

    /// Checks that the log can still be read from the position.
    ///
    /// # Errors
    /// `OMS-SRC-0008` names the missing range; `OMS-SRC-0014` means that a different server answered.
    async fn check_position(&self, position: &Position) -> Result<(), Failure>;

    /// Checks that the source still has the history that the position was taken from, using the position's
    /// [`ContinuityProof`](crate::ContinuityProof) if it has one. Succeeds if the evidence is gone or a different
    /// server answers: [`Source::check_position`] handles those cases. Changes nothing, and does not require
    /// [`LogSlot::prepare`](crate::LogSlot::prepare).
    ///
    /// # Errors
    /// `OMS-SRC-0035` when the source was reset to an earlier state; any error from querying the source.
    async fn check_continuity(&self, position: &Position) -> Result<(), Failure> {
        let _ = position;
        Ok(())
    }

    /// Starts streaming the log from a position, which must be a transaction boundary.
    async fn open_capture(&self, from: &Position) -> Result<Box<dyn Capture>, Failure>;

    /// Creates a decoder of this source's records for the given tables, starting after a position.
    fn decoder(&self, tables: Arc<TableMap>, from: &Position) -> Result<Box<dyn LogDecoder>, Failure>;

    /// Opens a row reader on its own connection.
    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure>;

    /// Returns the optional interfaces of this source. A wrapper returns those of the source that it wraps.
    fn extensions(&self) -> SourceExtensions<'_>;
}

/// A record of a source's log in the source's own format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CapturedRecord {
    /// The record's place in a transaction.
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
///
/// ```text
/// source log ───────┬──────────────────────┬────────────┬──▶
///           applied │ durable in the Store │ delivered  │
///                confirm              acknowledge      next
/// ```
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

    /// How the last polling cycle found its rows. `None` before the first one, and for a source that is not polled.
    fn change_detection(&self) -> Option<ChangeDetection> {
        None
    }

    /// The last interval in which net changes have taken the place of transactions. Intervals within seconds of each other are one.
    fn net_change_interval(&self) -> Option<NetChangeInterval> {
        None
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

/// Whether a record is decoded completely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeProgress {
    /// All of its events were given.
    Done,
    /// The record holds more events.
    More,
}
