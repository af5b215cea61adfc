//! Keeps the rows that the open transaction has deleted or detached from their parents, until no delete can be undone any more.

use bytes::Bytes;
use oms_core::{Failure, Row};
use prost::Message;

use crate::{
    damaged,
    spill::{SpillDirectory, SpillMap},
    table::RowId,
    tables::ForeignKey,
    vector::{Dot, VersionVector, checksum},
};

/// A row as it was before a source transaction took it from a parent.
pub(super) struct TakenRow {
    /// Rises with each row.
    pub(super) number: u64,
    pub(super) row: Row,
    /// Otherwise only its reference was cleared.
    pub(super) is_deleted: bool,
}

#[derive(Message)]
struct StoredRow {
    #[prost(uint64, tag = 1)]
    number: u64,
    #[prost(bytes = "bytes", tag = 2)]
    row: Bytes,
    #[prost(bool, tag = 3)]
    is_deleted: bool,
}

/// The place of the rows that one source transaction took from one parent, under one foreign key.
#[derive(Clone, Copy)]
pub(super) struct Siblings(u128);

impl Siblings {
    /// `reference` is the key's [`ForeignKey::reference_to`] the parent.
    pub(super) fn new(transaction: Dot, reference: u128) -> Self {
        Self(checksum([
            &transaction.encode_to_vec()[..],
            &reference.to_le_bytes(),
        ]))
    }
}

pub(super) struct TakenRows {
    /// The rows under their [`Siblings`], and under a row's id the count at which another transaction deleted it too.
    records: SpillMap,
    count: u64,
}

impl TakenRows {
    pub(super) fn new(dir: SpillDirectory) -> Self {
        Self {
            records: SpillMap::new(dir),
            count: 0,
        }
    }

    /// Keeps a row under each of these foreign keys of its table.
    pub(super) fn add<'k>(
        &mut self,
        transaction: Dot,
        keys: impl Iterator<Item = &'k ForeignKey>,
        row: &Row,
        is_deleted: bool,
    ) -> Result<(), Failure> {
        let stored = StoredRow {
            number: self.count + 1,
            row: row.as_bytes().clone(),
            is_deleted,
        };

        for key in keys {
            let siblings = Siblings::new(transaction, key.reference_of(row));
            self.count = stored.number;
            self.records
                .put((siblings.0, stored.number), &VersionVector::default(), &stored)?;
        }
        Ok(())
    }

    /// Notes that an application has deleted a row that is gone already, so that no undo brings it back.
    pub(super) fn confirm_delete(&mut self, row: RowId) -> Result<(), Failure> {
        match self.count {
            0 => Ok(()),
            count => self.records.put((row, 0), &VersionVector::default(), &count),
        }
    }

    pub(super) fn is_confirmed(&self, id: RowId, taken: &TakenRow) -> Result<bool, Failure> {
        let confirmed_at: Option<u64> = self.records.first(id)?;
        Ok(confirmed_at.is_some_and(|count| count >= taken.number))
    }

    /// Up to `limit` rows whose numbers are below `end`, the latest first.
    pub(super) fn page(&self, siblings: Siblings, end: u64, limit: usize) -> Result<Vec<TakenRow>, Failure> {
        let decode = |stored: Result<StoredRow, Failure>| {
            let stored = stored?;
            Ok(TakenRow {
                number: stored.number,
                row: Row::from_bytes(stored.row).map_err(damaged)?,
                is_deleted: stored.is_deleted,
            })
        };
        self.records
            .others_below(siblings.0, end)
            .take(limit)
            .map(decode)
            .collect()
    }

    pub(super) fn clear(&mut self) {
        if std::mem::take(&mut self.count) > 0 {
            self.records.clear();
        }
    }
}
