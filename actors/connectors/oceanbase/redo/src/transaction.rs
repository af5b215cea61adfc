//! A committed transaction, as the reader emits it.

use crate::row_store::RowStore;
use crate::{ColumnValue, RedoError, RowOperation, StreamId, TabletId};

/// A committed transaction, with its rows from all streams.
#[derive(Debug)]
pub struct Transaction {
    /// The server's transaction id.
    pub id: u64,
    /// The first SCN at which a snapshot shows its changes. Several transactions may share one.
    pub commit_scn: u64,
    /// The changes that its rows do not name.
    pub gaps: Vec<Gap>,
    pub(crate) stores: Vec<RowStore>,
}

impl Transaction {
    /// The changed rows in any order, without locks and rolled-back rows. A row is named once for each change.
    ///
    /// A large transaction is read from the spill file, with blocking calls. That works after the reader is dropped too.
    pub fn rows(self) -> impl Iterator<Item = Result<RowKey, RedoError>> + Send {
        self.stores.into_iter().flat_map(RowStore::into_rows)
    }
}

/// One change of a row.
#[derive(Debug, Clone, PartialEq)]
pub struct RowKey {
    /// The tablet: of a table, an index, large values, or one of the server's own tables.
    pub tablet: TabletId,
    /// What was done to the row.
    pub operation: RowOperation,
    /// The tablet's key, in the order of `rowkey_position`.
    pub key: Vec<ColumnValue>,
}

/// Changes of a transaction that its rows do not name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// The tablet that changed; `None` if any may have.
    pub tablet: Option<TabletId>,
    /// Why the rows are unknown.
    pub cause: GapCause,
}

/// Why a [`Gap`] has no rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum GapCause {
    /// An incremental direct load.
    #[error("a direct load wrote rows without logging them")]
    DirectLoad,
    /// The transaction began before the reader's start, in log that cannot be fetched.
    #[error("the transaction's earlier entries cannot be fetched any more")]
    MissingEntries,
    /// A key has a value of this type number.
    #[error("a key has a value of the unknown type {0}")]
    UnknownKeyType(u8),
    /// A row has another layout, or an unknown operation.
    #[error("a row has an unknown format")]
    UnknownRow,
    /// A part of the transaction is in a stream that the reader does not follow.
    #[error("a part of the transaction is in log stream {0}, which is not read")]
    UnreadStream(StreamId),
    /// The transaction has more rollbacks to savepoints than the reader holds in memory.
    #[error("the transaction has too many rollbacks to savepoints")]
    TooManyRollbacks,
}
