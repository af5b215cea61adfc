//! The reasons for which a reader ends.

use crate::StreamId;

/// Why the log cannot be read on. The reader is of no use afterwards; what it emitted before stays valid.
#[derive(Debug, thiserror::Error)]
pub enum RedoError {
    /// No replica serves the stream.
    #[error("no server serves log stream {stream} ({reason}); check that the RPC port is open to this host")]
    Unreachable {
        /// The stream.
        stream: StreamId,
        /// Each server's address and failure.
        reason: String,
    },
    /// The log was recycled, or deleted with its stream.
    #[error("the servers no longer have the needed part of log stream {stream} ({reason})")]
    LogGone {
        /// The stream.
        stream: StreamId,
        /// What the servers answered.
        reason: String,
    },
    /// The log is compressed, encrypted, damaged, or of an unknown release.
    #[error("log stream {stream} cannot be decoded at LSN {lsn}: {reason}")]
    UnknownFormat {
        /// The stream.
        stream: StreamId,
        /// The group or entry that was being read.
        lsn: u64,
        /// What is unknown or damaged.
        reason: String,
    },
    /// The servers answer, but a stream holds back all others.
    #[error("log stream {stream} does not advance beyond SCN {progress}: {reason}")]
    Stalled {
        /// The stream.
        stream: StreamId,
        /// The reader's progress.
        progress: u64,
        /// What the reader waits for.
        reason: String,
    },
    /// The [`Topology`](crate::Topology) failed.
    #[error("the log streams and their servers are unknown: {0}")]
    Topology(String),
    /// The spill file cannot be written or read.
    #[error("the rows of open transactions cannot be kept in the spill directory: {0}")]
    Spill(#[from] std::io::Error),
}
