//! A committed transaction, as the reader emits it.

use std::io;
use std::sync::Arc;

use crate::change_order::{ChangePlace, PlaceSorter, RUN_PLACES, SortedPlaces};
use crate::large_values::LargeValues;
use crate::row_store::{RowReader, RowStore};
use crate::spool::SpillFile;
use crate::{ColumnValue, RedoError, RowChange, RowOperation, StreamId, TabletId};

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
    pub(crate) spill: Arc<SpillFile>,
}

impl Transaction {
    /// The changed rows in any order, without locks and rolled-back rows. A row is named once for each change.
    ///
    /// A large transaction is read from the spill file, with blocking calls. That works after the reader is dropped too.
    pub fn rows(self) -> impl Iterator<Item = Result<RowKey, RedoError>> + Send {
        self.stores.into_iter().flat_map(RowStore::into_rows)
    }

    /// The changes of the tablets that have a rank: by rank, and then in the order in which they were made. `None` if their large
    /// values have too many pieces.
    ///
    /// They have images if the reader [keeps them](crate::ReaderConfig::keeps_images), and with them their large values, whose
    /// tablets must have no rank. The spill file is read as by [`Self::rows`].
    ///
    /// # Errors
    /// [`RedoError::Spill`].
    pub fn changes(self, rank_of: impl Fn(TabletId) -> Option<u8>) -> Result<Option<Changes>, RedoError> {
        let mut readers: Vec<RowReader> = self.stores.into_iter().map(RowStore::into_reader).collect();
        let mut sorter = PlaceSorter::new(self.spill, RUN_PLACES);
        for (part, reader) in (0..).zip(&mut readers) {
            while let Some(place) = reader.next_place()? {
                let Some(rank) = rank_of(place.tablet) else {
                    continue;
                };
                sorter.push(ChangePlace {
                    rank,
                    number: place.sequence.number(),
                    writes: !place.is_delete,
                    part,
                    offset: place.offset,
                })?;
            }
        }

        let places = sorter.finish()?;

        let large_values = match places.remaining() {
            0 => Some(LargeValues::default()),
            _ => LargeValues::find(&mut readers, |tablet| rank_of(tablet).is_some())?,
        };
        Ok(large_values.map(|large_values| Changes {
            readers,
            places,
            large_values,
        }))
    }
}

/// The iterator of [`Transaction::changes`].
#[derive(Debug)]
pub struct Changes {
    readers: Vec<RowReader>,
    places: SortedPlaces,
    large_values: LargeValues,
}

impl Changes {
    /// The rank of the next change.
    pub fn next_rank(&self) -> Option<u8> {
        self.places.peek().map(|place| place.rank)
    }

    fn read(&mut self, place: &ChangePlace) -> io::Result<RowChange> {
        let reader = self
            .readers
            .get_mut(place.part as usize)
            .ok_or(io::ErrorKind::InvalidData)?;
        let mut change = reader.read_at(place.offset)?;

        self.large_values
            .attach(&mut change, place.number, &mut self.readers)?;
        Ok(change)
    }
}

impl Iterator for Changes {
    type Item = Result<RowChange, RedoError>;

    fn next(&mut self) -> Option<Self::Item> {
        let place = self.places.pop().transpose()?;
        let change = place.and_then(|place| self.read(&place));
        Some(change.map_err(RedoError::Spill))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.places.remaining(), Some(self.places.remaining()))
    }
}

impl ExactSizeIterator for Changes {}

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
