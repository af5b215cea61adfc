//! The checkpoints of a cascade set that is copied by chunks. They are chunk checkpoints without rows, so that emptying a table
//! removes them too.

use oms_core::{
    ChunkRange, ChunkReceipt, ChunkWriter, ExistingRows, Failure, Position, Row, TablePair, Value,
};

use super::row_lookup::build_row;

/// The number of the first marker. No chunk has one as high.
pub(crate) const FIRST_MARKER: u64 = 1 << 60;

const REFRESHED: u64 = FIRST_MARKER;
const SCANNED: u64 = FIRST_MARKER + 1;
const STARTED: u64 = FIRST_MARKER + 2;
const COMPLETE: u64 = FIRST_MARKER + 3;
const ABANDONED: u64 = FIRST_MARKER + 4;
/// The marker of a table without a key that is copied in ranges. Such a table is in no cascade set.
pub(crate) const RANGES: u64 = FIRST_MARKER + 5;
/// The marker of a table that was resumed in a new snapshot. It has the highest number, so it overrides all others.
pub(crate) const RESUMED: u64 = FIRST_MARKER + 6;

/// A fact about one table of a group.
///
/// A copy in one snapshot takes a table for complete if its highest checkpoint has a position and no rows. The numbers are
/// ordered so that this holds exactly after `Complete`.
#[derive(Clone, Debug)]
pub(crate) enum CascadeMarker {
    /// The changes up to this position are in the copy.
    Refreshed(Position),
    /// Orphans are looked for up to this key of the destination. `None`: to the end.
    Scanned(Option<Row>),
    /// The table is copied by chunks and then refreshed.
    Started,
    /// The same, after DDL has ended a first copy.
    Restarted,
    /// The table equals the source's at this position.
    Complete(Position),
    /// The group must be copied in one snapshot.
    Abandoned,
}

impl CascadeMarker {
    /// Commits the marker in place of an earlier one of its kind.
    pub(crate) async fn write(
        &self,
        writer: &mut dyn ChunkWriter,
        table: usize,
        pair: &TablePair,
    ) -> Result<(), Failure> {
        let (number, snapshot, through) = match self.clone() {
            Self::Refreshed(position) => (REFRESHED, Some(position), None),
            Self::Scanned(key) => (SCANNED, None, key),
            Self::Started => (STARTED, None, None),
            Self::Restarted => (STARTED, None, Some(build_row([Value::UInt(1)].into_iter())?)),
            Self::Complete(position) => (COMPLETE, Some(position), None),
            Self::Abandoned => (ABANDONED, None, None),
        };
        let receipt = ChunkReceipt {
            table: pair.source.name.clone(),
            number,
            range: ChunkRange { after: None, through },
            rows: 0,
            bytes: 0,
            snapshot,
        };
        let table = u32::try_from(table).unwrap_or(u32::MAX);
        writer.begin(table, ExistingRows::Replace).await?;
        writer.commit(&receipt).await
    }
}

/// The state of a table's copy, according to its checkpoints.
#[derive(Clone, Debug, Default)]
pub(crate) struct MarkedState {
    pub(crate) is_started: bool,
    pub(crate) is_restarted: bool,
    pub(crate) has_chunks: bool,
    /// The table has rows of one snapshot, or must get them.
    pub(crate) needs_snapshot: bool,
    pub(crate) refreshed: Option<Position>,
    pub(crate) complete: Option<Position>,
    pub(crate) is_scanned: bool,
    /// The last key that an unfinished scan has passed.
    pub(crate) scanned_to: Option<Row>,
}

impl MarkedState {
    pub(crate) fn from_receipts(receipts: Vec<ChunkReceipt>) -> Self {
        let mut state = Self::default();
        for receipt in receipts {
            match receipt.number {
                REFRESHED => state.refreshed = receipt.snapshot,
                SCANNED => {
                    state.is_scanned = receipt.range.through.is_none();
                    state.scanned_to = receipt.range.through;
                }
                STARTED => {
                    state.is_started = true;
                    state.is_restarted = receipt.range.through.is_some();
                }
                COMPLETE => state.complete = receipt.snapshot,
                ABANDONED | RESUMED => state.needs_snapshot = true,
                _ if receipt.snapshot.is_some() => state.needs_snapshot = true,
                _ => state.has_chunks = true,
            }
        }
        state
    }
}
