//! The change log's traits: the log, its writer and its readers.

use std::collections::BTreeMap;

use async_trait::async_trait;
use oms_core::Position;

use crate::{LogRecord, LogSeq, NewRecord, Result};

/// A durable, ordered log of source records with one writer and many readers.
///
/// - **Order.** Records are numbered consecutively in append order. Every reader sees them in this order, without gaps,
///   across writers and restarts.
/// - **Durability.** A reader never sees a record before it is durable, and a durable record is never lost or changed.
///   Records that were appended but not committed may be lost.
/// - **Boundary.** A log always starts at a transaction boundary: retention never splits a transaction.
///
/// ```text
/// first_seq     lowest watermark or reader     durable_seq
///     ├── removable ───────┼─────── retained ───────┼── appended, invisible ──▶
/// ```
///
/// The design is in `node/docs/design/change-log.md`.
#[async_trait]
pub trait ChangeLog: Send + Sync {
    /// Returns the log's only writer, or `WriterTaken` while another exists.
    ///
    /// Records that an earlier writer left uncommitted are discarded. If the log ends inside a transaction, a durable
    /// `TXN_ABORT` record is written first, so that readers discard the partial transaction. The source sends the whole
    /// transaction again after [`resume_position`](Self::resume_position).
    async fn writer(&self) -> Result<Box<dyn LogWriter>>;

    /// Opens a reader. While it exists, retention keeps all records from its current position on.
    async fn open_reader(&self, from: ReadFrom) -> Result<Box<dyn LogReader>>;

    /// The position of the last complete durable record that carries one, or the log's start position:
    /// where the source must resume for the log to have no gap.
    fn resume_position(&self) -> Result<Position>;

    /// The last durable record; [`LogSeq::NONE`] in a log that never had one.
    fn durable_seq(&self) -> LogSeq;

    /// Declares that `consumer` will not request any record before `needs_from`. From the first call on, the consumer
    /// is remembered across restarts and holds back retention until it is removed. Fails with `SeqPurged` or `SeqAhead`
    /// if `needs_from` is outside the log; the next number to be written counts as inside.
    async fn set_low_watermark(&self, consumer: &str, needs_from: LogSeq) -> Result<()>;

    /// Returns the low watermark of each registered consumer.
    fn consumers(&self) -> BTreeMap<String, LogSeq>;

    /// Forgets a consumer; returns whether it was known.
    async fn remove_consumer(&self, consumer: &str) -> Result<bool>;

    /// Removes old records that no consumer or reader needs, as far as the policy requires. With no consumers and no
    /// readers, nothing holds retention back. Only whole segments are removed, so it may remove less than the policy
    /// asks for, but never more.
    async fn retain(&self, now_us: i64, policy: RetentionPolicy) -> Result<RetentionOutcome>;

    /// While disk space is low, removes the oldest applied records regardless of their age. `applied` gives the
    /// position up to which each consumer has durably applied the log, and raises that consumer's low watermark.
    /// Records after such a position and records that an open reader needs are kept. Nothing is removed if any consumer
    /// is missing from `applied`. A log that is not on disk does nothing.
    async fn reclaim(&self, _applied: BTreeMap<String, Position>) -> Result<RetentionOutcome> {
        Ok(RetentionOutcome::default())
    }

    /// Returns statistics for display and metrics.
    fn stats(&self) -> LogStats;

    /// Closes the log: waits for the write in progress, then rejects all operations. Readers receive the durable
    /// records, then `Closed`. Idempotent.
    async fn close(&self) -> Result<()>;
}

/// The only writer of a log. Dropping it discards uncommitted records.
#[async_trait]
pub trait LogWriter: Send {
    /// Appends records in order and returns the number of the last one. They are neither durable nor visible before
    /// [`commit`](Self::commit). Either all are appended or, on an error, none.
    ///
    /// An error from earlier, still uncommitted appends may also be reported here; its `rolled_back_to` says how far
    /// the log was truncated. Cancel-safe: a dropped call appends nothing.
    async fn append(&mut self, records: Vec<NewRecord>) -> Result<LogSeq>;

    /// Makes everything appended durable and visible, with one sync; returns the last durable number.
    ///
    /// Cancel-safe: a dropped call may still take effect; the next call waits for it.
    async fn commit(&mut self) -> Result<LogSeq>;

    /// The number the next record will get.
    fn next_seq(&self) -> LogSeq;

    /// The first record of the transaction that the appended records leave open, if any. A caller that reconnects to
    /// the source appends [`NewRecord::abort`] when this is set.
    fn open_transaction(&self) -> Option<LogSeq>;
}

/// Reads a log's durable records in order.
#[async_trait]
pub trait LogReader: Send {
    /// Returns the next durable records, waiting until there is at least one. They total at most `max_bytes`, unless
    /// the first alone is larger. After an error, the next call retries from the same record.
    ///
    /// Cancel-safe: a dropped call consumes nothing.
    async fn next_batch(&mut self, max_bytes: usize) -> Result<Vec<LogRecord>>;

    /// The number of the next record to be returned.
    fn next_seq(&self) -> LogSeq;
}

/// Where a reader begins.
#[derive(Clone, Debug)]
pub enum ReadFrom {
    /// The oldest record there is.
    Start,
    /// This record; it may be the one that is written next.
    Seq(LogSeq),
    /// The record after the one that carries this position. Never a guess: `PositionPurged` when it is
    /// older than the log, `PositionAhead` when it is newer, `PositionUnknown` when it is neither and no
    /// record carries exactly it.
    Position(Position),
    /// The first record after the last border at or before this position, for a position that is a border of the
    /// *source* and may come from another log of the same source: that log may have noted a heartbeat where this one
    /// did not. As positions lie between transactions, exactly the transactions that end after it follow.
    /// `PositionPurged` and `PositionAhead` as with [`ReadFrom::Position`]; `PositionUnknown` when it does not compare
    /// with what this log holds.
    Behind(Position),
}

/// Limits on the records that a log keeps after no consumer or reader needs them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionPolicy {
    /// Keep records at least this long, measured on the source's time of the newest record in a segment.
    pub min_age_us: i64,
    /// But not more than this many bytes.
    pub max_bytes: u64,
}

/// The segments and bytes that a retention run removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionOutcome {
    /// Segments removed.
    pub segments: u64,
    /// Bytes removed.
    pub bytes: u64,
}

/// Statistics of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogStats {
    /// The oldest record; the next number when the log is empty.
    pub first_seq: LogSeq,
    /// The newest durable record; [`LogSeq::NONE`] when there never was one.
    pub last_seq: LogSeq,
    /// Bytes held.
    pub bytes: u64,
    /// Segments held.
    pub segments: u64,
    /// The source's time of the oldest record.
    pub first_source_time_us: Option<i64>,
    /// The source's time of the newest record.
    pub last_source_time_us: Option<i64>,
}
