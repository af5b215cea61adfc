//! What the reader must be told about a tenant.

use async_trait::async_trait;

use crate::RedoError;

/// The id of a log stream (`ls_id`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

impl StreamId {
    /// The stream of the tenant's own tables, and seekdb's only one.
    pub const SYSTEM: Self = Self(1);
}

impl std::fmt::Display for StreamId {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(formatter)
    }
}

/// A server that holds a stream.
///
/// The LSNs are those of `V$OB_LOG_STAT`. They only shorten the search for the start, and may be stale.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Replica {
    /// Its name or address.
    pub host: String,
    /// Its RPC port.
    pub port: u16,
    /// `BEGIN_LSN`.
    pub begin_lsn: Option<u64>,
    /// `BASE_LSN`.
    pub base_lsn: Option<u64>,
    /// `END_LSN`.
    pub end_lsn: Option<u64>,
}

/// The streams and servers of a tenant. The reader abandons a call that takes longer than its timeout.
#[async_trait]
pub trait Topology: Send + Sync {
    /// Every stream that is `NORMAL` at exactly this SCN (`__all_ls AS OF SNAPSHOT`; at seekdb, just stream 1).
    ///
    /// The changes in a stream that is left out are not read.
    async fn streams_at(&self, scn: u64) -> Result<Vec<StreamId>, RedoError>;

    /// The servers that hold the stream now, the leader first. Asked again after all have failed.
    ///
    /// An empty list means that the stream's log is deleted.
    async fn replicas(&self, stream: StreamId) -> Result<Vec<Replica>, RedoError>;

    /// Makes the server commit any transaction, because the reader is at the log's end and waits for it to pass `scn`.
    ///
    /// This only saves the wait for a keep-alive, up to 5 s on an idle seekdb. The reader trusts nothing but the log, so the call
    /// may fail or do nothing. On seekdb, `SELECT GET_LOCK(name, 0), RELEASE_LOCK(name)` commits without a privilege.
    async fn advance_log(&self, scn: u64) {
        let _ = scn;
    }
}
