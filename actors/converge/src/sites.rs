//! The databases of a topology, as anti-entropy reads and corrects them.

use async_trait::async_trait;
use oms_core::Failure;
use serde::{Deserialize, Serialize};

/// A site's index in the order of priority; 0 is the highest.
pub type SiteId = usize;

/// The SHA-256 of some of a row's columns. Equal values have equal digests at all sites, in logs and in reads.
pub type RowDigest = [u8; 32];

/// A row's table and key. In a table without a key it names all rows with one content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowKey {
    /// The table's index in the topology.
    pub table: u32,
    /// Equal for keys that name the same row, at whichever site they were read.
    pub identity: Vec<u8>,
    /// The key's values, in an encoding that only [`Sites`] reads.
    pub values: Vec<u8>,
}

/// A row's content, reduced to what decisions need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowVersion {
    /// Of the replicated columns that are no counters.
    pub content: RowDigest,
    /// Of the counter columns.
    pub counters: RowDigest,
    /// The value of the rule's column, encoded so that bytes compare as the values do. Empty for NULL, or without such a column.
    pub precedence: Vec<u8>,
}

impl RowVersion {
    /// The version of a row in a table without a key: the number of its copies. `None` without one.
    pub fn of_copies(copies: u64) -> Option<Self> {
        let mut content = RowDigest::default();
        content[..8].copy_from_slice(&copies.to_be_bytes());
        (copies > 0).then(|| Self {
            content,
            counters: RowDigest::default(),
            precedence: copies.to_be_bytes().to_vec(),
        })
    }
}

/// An application's committed change of one copy of a row, in a table without a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeylessWrite {
    /// The site that committed it.
    pub site: SiteId,
    /// By that site's clock, in microseconds since 1970.
    pub commit_time_us: i64,
    /// `None`: an insert.
    pub before: Option<RowKey>,
    /// `None`: a delete.
    pub after: Option<RowKey>,
    /// The new row's value of the rule's column, as in [`RowVersion::precedence`].
    pub precedence: Vec<u8>,
    /// A unique key or a foreign key applies to the new row, so even its insert can conflict.
    pub is_constrained: bool,
}

/// An application's committed change of one row. A change of the key is a delete and an insert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowWrite {
    /// The site that committed it.
    pub site: SiteId,
    /// The row.
    pub key: RowKey,
    /// By that site's clock, in microseconds since 1970.
    pub commit_time_us: i64,
    /// `None`: an insert.
    pub before: Option<RowVersion>,
    /// `None`: a delete.
    pub after: Option<RowVersion>,
}

/// The result of [`Sites::read_logs`].
#[derive(Clone, Debug, Default)]
pub struct LogRead {
    /// In each site's commit order.
    pub writes: Vec<RowWrite>,
    /// Those of tables without a key, in the same order.
    pub keyless_writes: Vec<KeylessWrite>,
    /// Rows that may differ although no write of them is known: children of a parent that was deleted or changed its key.
    pub suspects: Vec<RowKey>,
    /// Tables that changed in ways that no key names, and so need a scan.
    pub untracked: Vec<u32>,
    /// Set once every log is read to an end that was taken after the previous barrier was returned: the encoded positions of those ends.
    pub barrier: Option<Vec<u8>>,
}

/// Why a row is corrected. It is recorded with the conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CorrectionCause {
    /// Several sites wrote the row.
    Conflict,
    /// Another row won a value of a unique key.
    UniqueKey,
    /// Its parent row is gone.
    Orphan,
    /// It differs, and the known writes do not explain why.
    Divergence,
}

/// Makes a row of one site like that of another. It refers to the rows of the last [`Sites::read_rows`].
///
/// In a table without a key, it inserts or deletes all or some of the copies by which the two sites differed then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Correction {
    /// The row.
    pub key: RowKey,
    /// The site whose row is written, or whose lack of one. `None`: the row is an orphan, which is deleted, or loses its reference
    /// where the foreign key says SET NULL.
    pub content_from: Option<SiteId>,
    /// The site whose counter columns are written. It has the row if `content_from` has.
    pub counters_from: SiteId,
    /// Why.
    pub cause: CorrectionCause,
}

/// The result of [`Sites::correct`]. Only `Committed` changed anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CorrectionOutcome {
    /// All corrections committed, together with the records of the rows that they replaced.
    Committed,
    /// These rows are no longer as they were read.
    Changed(Vec<RowKey>),
    /// A corrected row would have the value of a unique key that another row has, or gets by the same call.
    Blocked {
        /// The corrected row.
        row: RowKey,
        /// The other row.
        by: RowKey,
    },
}

/// The sites of a topology and the links between them. Used by one caller at a time; after an error it must be dropped.
#[async_trait]
pub trait Sites: Send {
    /// Reads on in every site's log, a bounded amount. Writes of links and of corrections are left out.
    async fn read_logs(&mut self) -> Result<LogRead, Failure>;

    /// Whether every link has applied its source's log up to a barrier, which [`Sites::read_logs`] returned. Does not wait.
    async fn is_applied(&mut self, barrier: &[u8]) -> Result<bool, Failure>;

    /// Reads the committed rows at every site: by key in the order given, then by site. The rows are kept until the next call.
    ///
    /// Rows are returned for a prefix of the keys only if all would not fit into memory, and always for the first.
    async fn read_rows(&mut self, keys: &[RowKey]) -> Result<Vec<Vec<Option<RowVersion>>>, Failure>;

    /// Finds the parents that a site's rows of the last [`Sites::read_rows`] refer to and that the site lacks now. Returns the keys of child
    /// and parent; the latter has the referenced values.
    async fn missing_parents(
        &mut self,
        site: SiteId,
        keys: &[RowKey],
    ) -> Result<Vec<(RowKey, RowKey)>, Failure>;

    /// Applies corrections at one site in one fenced transaction, which no link replicates. Each row with a key is locked and must be as it was read.
    /// Rows may exchange values of unique keys. Triggers and the actions of foreign keys do not run.
    async fn correct(
        &mut self,
        site: SiteId,
        corrections: &[Correction],
    ) -> Result<CorrectionOutcome, Failure>;
}
