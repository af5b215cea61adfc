//! The binary format in which events are sorted and then stored. The payload of a change-log record is a sequence of
//! entries.
//!
//! An entry is a kind byte followed by fields: the database, the table, and either a statement or one or two row
//! images. A field is a four-byte length and that many bytes. An image is a field that holds a name and a value for
//! each column. A row that has strings [as they were sent](RowEvent::as_sent) ends with two more images, which hold those.

use bytes::BufMut as _;
use oms_core::{Failure, TableName, codes};

use super::message::{RowEvent, RowImage};

/// The length of a NULL.
const NULL_LENGTH: u32 = u32::MAX;

/// The kind of an entry. The numbers are persisted, and define the order within a transaction: keys are freed before
/// any is reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum EntryKind {
    /// A change of a table that is not captured. It keeps the numbers of transactions independent of the selection.
    Foreign = 0,
    Delete = 1,
    /// The first half of an update that may change the key: if it does, the old row is deleted.
    MoveOut = 2,
    Update = 3,
    /// The second half: an insert if the key changes, else the update.
    MoveIn = 4,
    Insert = 5,
    Ddl = 6,
}

impl EntryKind {
    pub(crate) fn from_entry(entry: &[u8]) -> Option<Self> {
        use EntryKind::*;
        let kinds = [Foreign, Delete, MoveOut, Update, MoveIn, Insert, Ddl];
        kinds.get(usize::from(*entry.first()?)).copied()
    }
}

/// The entries of a change. A message that is sent again gives equal bytes.
pub(crate) fn of_row(row: &RowEvent) -> Vec<Vec<u8>> {
    let kinds: &[EntryKind] = match (&row.before, &row.after) {
        (Some(_), Some(_)) if row.may_move => &[EntryKind::MoveOut, EntryKind::MoveIn],
        (Some(_), Some(_)) => &[EntryKind::Update],
        (Some(_), None) => &[EntryKind::Delete],
        (None, _) => &[EntryKind::Insert],
    };
    let mut images: Vec<Vec<u8>> = row.before.iter().chain(&row.after).map(image).collect();
    if row.as_sent.iter().any(|strings| !strings.is_empty()) {
        images.extend(row.as_sent.iter().map(image));
    }

    let entry = |kind: &EntryKind| {
        let mut entry = head(*kind, &row.table);
        images.iter().for_each(|image| put(&mut entry, image));
        entry
    };
    kinds.iter().map(entry).collect()
}

pub(crate) fn of_ddl(table: &TableName, statement: &str) -> Vec<u8> {
    let mut entry = head(EntryKind::Ddl, table);
    put(&mut entry, statement.as_bytes());
    entry
}

pub(crate) fn of_foreign_table() -> Vec<u8> {
    vec![EntryKind::Foreign as u8]
}

fn head(kind: EntryKind, table: &TableName) -> Vec<u8> {
    let mut entry = vec![kind as u8];
    put(&mut entry, table.database.as_bytes());
    put(&mut entry, table.table.as_bytes());
    entry
}

fn image(image: &RowImage) -> Vec<u8> {
    let mut out = Vec::new();
    for (name, value) in image {
        put(&mut out, name.as_bytes());
        match value {
            Some(value) => put(&mut out, value),
            None => out.put_u32(NULL_LENGTH),
        }
    }
    out
}

/// Appends a field. Neither Kafka nor TiDB has messages or rows of gigabytes.
pub(crate) fn put(out: &mut Vec<u8>, field: &[u8]) {
    out.put_u32(u32::try_from(field.len()).unwrap_or(NULL_LENGTH - 1));
    out.extend_from_slice(field);
}

/// Reads length-prefixed fields in order.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FieldReader<'e>(pub(crate) &'e [u8]);

impl<'e> FieldReader<'e> {
    pub(crate) fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// The next field; `None` is NULL.
    pub(crate) fn value(&mut self) -> Result<Option<&'e [u8]>, Failure> {
        let (length, rest) = self.0.split_first_chunk().ok_or_else(damaged)?;
        self.0 = rest;
        let length = u32::from_be_bytes(*length);
        if length == NULL_LENGTH {
            return Ok(None);
        }
        let (field, rest) = rest.split_at_checked(length as usize).ok_or_else(damaged)?;
        self.0 = rest;
        Ok(Some(field))
    }

    pub(crate) fn bytes(&mut self) -> Result<&'e [u8], Failure> {
        self.value()?.ok_or_else(damaged)
    }

    pub(crate) fn text(&mut self) -> Result<&'e str, Failure> {
        std::str::from_utf8(self.bytes()?).map_err(|_| damaged())
    }
}

pub(crate) fn damaged() -> Failure {
    Failure::new(
        codes::src::CORRUPT_EVENT,
        "a captured change of TiDB cannot be read",
    )
}
