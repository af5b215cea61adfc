//! The coordinates of one event in a source's log, for message metadata.

use serde::{Deserialize, Serialize};

/// The place and session of a logged event. Unlike a [`crate::Position`] it may lie within a transaction, so reading cannot
/// continue from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EventCoordinates {
    /// The event's start in the binlog file, or its LSN.
    pub offset: u64,
    /// The event's time, in microseconds since the epoch.
    pub time_us: i64,
    /// All events of the transaction have this time. Otherwise each has the start of its statement.
    pub has_commit_time: bool,
    /// The offset of the event that began its transaction.
    pub begin_offset: u64,
    /// The time of that event.
    pub begin_time_us: i64,
    /// Binlog: the server that first wrote it.
    pub server_id: u32,
    /// Binlog: the connection that began its transaction, where the log names it.
    pub thread: Option<u32>,
    /// Binlog: the GTID of a statement. That of rows is in [`crate::LogEvent::Begin`].
    pub gtid: Option<String>,
    /// PostgreSQL: the transaction id.
    pub xid: Option<u32>,
    /// PostgreSQL: the LSN after the previous commit.
    pub previous_commit: Option<u64>,
    /// PostgreSQL: the transaction's replication origin, and its LSN there.
    pub origin: Option<(String, u64)>,
}
