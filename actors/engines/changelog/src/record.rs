//! The records that are appended to and read from a change log.

use bytes::Bytes;
use oms_core::{Position, RecordFlags};

use crate::{EncodedPosition, LogSeq, Result};

/// The largest payload of one record. The largest packet a MySQL-family server sends is 1 GiB.
pub const MAX_PAYLOAD: usize = 1 << 30;

/// A record to be appended. Made by the constructors, which cannot combine flags wrongly.
#[derive(Clone, derive_more::Debug)]
// The payload holds row values: it is never shown.
#[debug("NewRecord(flags: {flags:?}, source_time_us: {source_time_us:?}, position: {position:?}, payload_len: {:?})", self.payload.len())]
pub struct NewRecord {
    pub(crate) flags: RecordFlags,
    pub(crate) source_time_us: i64,
    pub(crate) position: Option<Position>,
    pub(crate) payload: Bytes,
}

impl NewRecord {
    /// The first record of a transaction that has more.
    pub fn first(source_time_us: i64, payload: Bytes) -> Self {
        Self {
            flags: RecordFlags::TXN_FIRST,
            source_time_us,
            position: None,
            payload,
        }
    }

    /// A record inside a transaction.
    pub fn middle(source_time_us: i64, payload: Bytes) -> Self {
        Self {
            flags: RecordFlags::NONE,
            source_time_us,
            position: None,
            payload,
        }
    }

    /// The last record of a transaction. A source that is asked to resume from `position` sends what follows.
    pub fn last(source_time_us: i64, position: Position, payload: Bytes) -> Self {
        Self {
            flags: RecordFlags::TXN_LAST,
            source_time_us,
            position: Some(position),
            payload,
        }
    }

    /// A transaction of one record.
    pub fn single(source_time_us: i64, position: Position, payload: Bytes) -> Self {
        let flags = RecordFlags::TXN_FIRST | RecordFlags::TXN_LAST;
        Self {
            flags,
            source_time_us,
            position: Some(position),
            payload,
        }
    }

    /// Voids the open transaction: the source was lost in the middle of it and sends it again.
    pub fn abort(source_time_us: i64) -> Self {
        Self {
            flags: RecordFlags::TXN_ABORT,
            source_time_us,
            position: None,
            payload: Bytes::new(),
        }
    }

    /// The position advanced without data.
    pub fn heartbeat(source_time_us: i64, position: Position) -> Self {
        Self {
            flags: RecordFlags::HEARTBEAT,
            source_time_us,
            position: Some(position),
            payload: Bytes::new(),
        }
    }

    /// The record as a reader gets it if it is given this number. Fails as [`EncodedPosition::encode`].
    pub fn as_read(&self, seq: LogSeq) -> Result<LogRecord> {
        Ok(LogRecord {
            seq,
            flags: self.flags,
            source_time_us: self.source_time_us,
            position: self.position.as_ref().map(EncodedPosition::encode).transpose()?,
            payload: self.payload.clone(),
        })
    }
}

/// A record returned by a reader.
///
/// The payload shares the buffer it was read into (up to the read-ahead size). A caller that holds single records for
/// long should copy the payload; otherwise it keeps the whole buffer alive.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
// The payload holds row values: it is never shown.
#[debug("LogRecord(seq: {seq:?}, flags: {flags:?}, source_time_us: {source_time_us:?}, position: {position:?}, payload_len: {:?})", self.payload.len())]
pub struct LogRecord {
    /// The record's number.
    pub seq: LogSeq,
    /// The record's place in the transaction.
    pub flags: RecordFlags,
    /// The source's time of the change, microseconds since the Unix epoch.
    pub source_time_us: i64,
    /// Where to resume *after* this record; present on `TXN_LAST` and `HEARTBEAT` records only.
    pub position: Option<EncodedPosition>,
    /// The bytes as the source sent them.
    pub payload: Bytes,
}

impl LogRecord {
    /// The record's size, as counted against a byte budget.
    pub fn size(&self) -> usize {
        self.payload.len()
            + self
                .position
                .as_ref()
                .map_or(0, |position| position.as_bytes().len())
            + crate::segment::FRAME_HEAD
    }
}
