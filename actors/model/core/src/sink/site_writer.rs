//! Writes to a database whose rows others write too. See `node/docs/design/conflicts.md`.

use async_trait::async_trait;
use bytes::Bytes;

use crate::{
    Applier, ChangeKind, Column, ComponentId, ComponentKind, ConflictCause, Failure, ProjectId, Row,
};

/// The list whose record 0 is a site's state.
pub const SITE_STATE: &str = "site";

/// The note of a polling cycle that other readers of the site may have split.
pub const MERGED_CYCLES: &[u8] = b"merged";

/// The owner of the records that all links of a topology share at a site. No Store has records of its own.
pub fn site_component(project: &ProjectId) -> ComponentId {
    let family = project.family().parse().unwrap_or_else(|_| project.clone());
    ComponentId::new(family, ComponentKind::Store)
}

/// A version of a row that was given up; becomes a [`RowConflict`](crate::RowConflict).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostRow {
    /// Index in the writer's tables.
    pub table: u32,
    /// An image with the row's key.
    pub key: Row,
    /// The kind of the arriving change.
    pub change: ChangeKind,
    /// Whether the arriving change was written.
    pub source_won: bool,
    /// `None`: a deletion lost.
    pub lost: Option<Row>,
    /// The row that stayed instead.
    pub kept: Option<Row>,
    /// Why the row was given up.
    pub cause: ConflictCause,
    /// As [`RowConflict::losing_site`](crate::RowConflict::losing_site).
    pub losing_site: Option<u64>,
    /// What the row's own columns do not show.
    pub detail: Option<LossDetail>,
}

/// The part of a [`LostRow`] that is outside its table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LossDetail {
    /// The row is kept without its parent; becomes a [`MissingParent`](crate::MissingParent).
    MissingParent {
        /// The parent's index in the writer's tables.
        table: u32,
        /// The foreign key's columns in the row.
        columns: Vec<usize>,
        /// The columns of the parent that they refer to.
        referenced: Vec<usize>,
        /// The row to which the parent has lost its unique value.
        winner: Option<Row>,
    },
    /// The lost values are of columns that the site has dropped.
    DroppedColumns {
        /// The columns, as the write's site had them.
        columns: Vec<Column>,
        /// Absent where the write has given no value.
        values: Row,
    },
}

impl LostRow {
    /// As [`RowConflict::is_kept_orphan`](crate::RowConflict::is_kept_orphan).
    pub fn is_kept_orphan(&self) -> bool {
        self.cause == ConflictCause::Orphan && !self.source_won && self.lost.is_some()
    }
}

/// The rows of a table that equal one of `images` in `columns`, which are its key.
#[derive(Clone, Copy, Debug)]
pub struct KeyedRows<'r> {
    /// Index in the writer's tables.
    pub table: u32,
    /// Indexes into the images.
    pub columns: &'r [usize],
    /// At most [`KeyedRows::MAX_IMAGES`].
    pub images: &'r [Row],
}

impl KeyedRows<'_> {
    /// The rows that a transaction may lock as it begins.
    pub const MAX_IMAGES: usize = 64;
}

/// An applier that also reads under locks. All calls but the first need an open transaction, and locks last until it ends.
///
/// Rows have the destination's columns and types. An absent value is left as it is, or in an insert gets its default.
#[async_trait]
pub trait SiteWriter: Applier {
    /// Begins a transaction, and locks the site's state and then these rows, in one round trip. Returns the state, which is empty at
    /// first, and the rows that were found for each entry. `is_streamed`: as [`Applier::begin_streamed`].
    async fn begin_locking(
        &mut self,
        is_streamed: bool,
        rows: &[KeyedRows<'_>],
    ) -> Result<(Bytes, Vec<Vec<Row>>), Failure>;

    /// Replaces the locked state. Readers of the site's log get it as a [`LogEvent::Note`](crate::LogEvent::Note).
    async fn save_state(&mut self, state: &[u8]) -> Result<(), Failure>;

    /// Gives readers of the site's log a note of 1 byte to 256 KiB. The state must be locked. Notes and states may be
    /// sent as late as the commit, which then has their errors.
    async fn publish(&mut self, note: &[u8]) -> Result<(), Failure>;

    /// Locks and returns up to `limit` rows that equal one of `images` in `columns`, by the server's collations.
    /// That no row has a value is not locked.
    async fn lock_rows(
        &mut self,
        table: u32,
        columns: &[usize],
        images: &[Row],
        limit: usize,
    ) -> Result<Vec<Row>, Failure>;

    /// Locks and returns a row that shares the value of a primary or unique key with `row`.
    ///
    /// # Errors
    /// `OMS-VERIFY-0010` if none is found, and some key cannot be searched.
    async fn lock_duplicate(&mut self, table: u32, row: &Row) -> Result<Option<Row>, Failure>;

    /// Adds to the component's [`CONFLICTS`](crate::CONFLICTS).
    async fn record(&mut self, rows: &[LostRow]) -> Result<(), Failure>;
}
