//! The change-log encoding of row changes. No I/O.
//!
//! A row payload holds changes of one table: a version byte, the table's name, the checksum of its columns and then the
//! changes, each a tag and its rows. Numbers are little endian; rows are as [`Row`] defines them. A transaction that ends
//! without further rows has a last payload of the version byte alone.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use oms_core::{Row, TableName, TableSchema};

const VERSION: u8 = 1;
const INSERT: u8 = 1;
const UPDATE: u8 = 2;
const DELETE: u8 = 3;

/// A change of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DiffChange {
    /// The row is new.
    Insert(Row),
    /// The row was updated.
    Update { before: Row, after: Row },
    /// The row is gone.
    Delete(Row),
}

impl DiffChange {
    /// Bytes of its rows.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Insert(row) | Self::Delete(row) => row.size(),
            Self::Update { before, after } => before.size() + after.size(),
        }
    }

    /// The after image, or the before image of a delete.
    pub(crate) fn row(&self) -> &Row {
        match self {
            Self::Insert(row) | Self::Delete(row) | Self::Update { after: row, .. } => row,
        }
    }

    /// Expresses the change against a baseline version of the row. `None`: the baseline equals the result.
    pub(crate) fn rebase_on(self, baseline: Option<Row>) -> Option<Self> {
        let after = match self {
            Self::Insert(after) | Self::Update { after, .. } => Some(after),
            Self::Delete(_) => None,
        };
        if baseline == after {
            return None;
        }
        Some(match (baseline, after) {
            (Some(before), Some(after)) => Self::Update { before, after },
            (Some(before), None) => Self::Delete(before),
            (None, after) => Self::Insert(after?),
        })
    }
}

/// The checksum of a table's columns: rows can be decoded only with the columns that they were written with.
fn columns_checksum(table: &TableSchema) -> u64 {
    // Names, types and what is generated, in order; JSON of plain data cannot fail.
    let mut columns = table.columns.clone();
    for column in &mut columns {
        // Defaults do not change rows, and stored checksums were made without them.
        column.declared = Default::default();
    }
    let text = serde_json::to_string(&columns).unwrap_or_default();
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// The bytes with which all payloads of a table begin.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PayloadHeader(Bytes);

impl PayloadHeader {
    pub(crate) fn of(table: &TableSchema) -> Self {
        let mut bytes = BytesMut::new();
        bytes.put_u8(VERSION);
        put_text(&mut bytes, &table.name.database);
        put_text(&mut bytes, &table.name.table);
        bytes.put_u64_le(columns_checksum(table));
        Self(bytes.freeze())
    }

    pub(crate) fn table(&self) -> Result<TableName, PayloadDecodeError> {
        let mut names = self.0.slice(1..);
        let database = text(&mut names)?;
        let table = text(&mut names)?;
        Ok(TableName::new(database, table))
    }
}

/// A payload under construction.
#[derive(Debug)]
pub(crate) struct RowPayloadWriter {
    bytes: BytesMut,
}

impl RowPayloadWriter {
    /// An empty payload of a table, with room for so many bytes of changes.
    pub(crate) fn new(header: &PayloadHeader, room: usize) -> Self {
        let mut bytes = BytesMut::with_capacity(header.0.len() + room);
        bytes.put_slice(&header.0);
        Self { bytes }
    }

    /// Whether it is a payload of that table.
    pub(crate) fn has_header(&self, header: &PayloadHeader) -> bool {
        self.bytes.starts_with(&header.0)
    }

    pub(crate) fn push(&mut self, change: &DiffChange) {
        match change {
            DiffChange::Insert(after) => {
                self.bytes.put_u8(INSERT);
                put_row(&mut self.bytes, after);
            }
            DiffChange::Update { before, after } => {
                self.bytes.put_u8(UPDATE);
                put_row(&mut self.bytes, before);
                put_row(&mut self.bytes, after);
            }
            DiffChange::Delete(before) => {
                self.bytes.put_u8(DELETE);
                put_row(&mut self.bytes, before);
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn finish(self) -> Bytes {
        self.bytes.freeze()
    }
}

/// The payload at the end of a polling cycle.
pub(crate) fn end() -> Bytes {
    Bytes::from_static(&[VERSION])
}

fn put_text(bytes: &mut BytesMut, text: &str) {
    // Identifiers have at most 128 characters.
    let text = text.as_bytes();
    bytes.put_u16_le(u16::try_from(text.len()).unwrap_or(u16::MAX));
    bytes.put_slice(text);
}

fn put_row(bytes: &mut BytesMut, row: &Row) {
    // A row has less than 4 GiB.
    bytes.put_u32_le(u32::try_from(row.size()).unwrap_or(u32::MAX));
    bytes.put_slice(row.as_bytes());
}

/// A payload being read; its rows share its bytes.
#[derive(Debug)]
pub(crate) struct RowPayloadReader {
    /// `None` at the end of a polling cycle.
    pub(crate) header: Option<PayloadHeader>,
    rest: Bytes,
}

/// Why bytes cannot be decoded as a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PayloadDecodeError {
    /// Written by a version that this one does not know.
    Version(u8),
    /// Torn, or something else.
    Malformed,
}

impl RowPayloadReader {
    pub(crate) fn new(mut bytes: Bytes) -> Result<Self, PayloadDecodeError> {
        let header = match bytes.first().copied() {
            None => return Err(PayloadDecodeError::Malformed),
            Some(VERSION) if bytes.len() == 1 => {
                bytes.clear();
                None
            }
            Some(VERSION) => {
                let length = header_length(&bytes).ok_or(PayloadDecodeError::Malformed)?;
                Some(PayloadHeader(take(&mut bytes, length)?))
            }
            Some(other) => return Err(PayloadDecodeError::Version(other)),
        };
        Ok(Self { header, rest: bytes })
    }

    /// The next change; `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<DiffChange>, PayloadDecodeError> {
        let Ok(tag) = self.rest.try_get_u8() else {
            return Ok(None);
        };
        Ok(Some(match tag {
            INSERT => DiffChange::Insert(row(&mut self.rest)?),
            UPDATE => DiffChange::Update {
                before: row(&mut self.rest)?,
                after: row(&mut self.rest)?,
            },
            DELETE => DiffChange::Delete(row(&mut self.rest)?),
            _ => return Err(PayloadDecodeError::Malformed),
        }))
    }
}

/// The length of a payload's version, two names and checksum.
fn header_length(payload: &[u8]) -> Option<usize> {
    let end_of_text = |start: usize| {
        let length = u16::from_le_bytes(*payload.get(start..)?.first_chunk()?);
        Some(start + size_of::<u16>() + usize::from(length))
    };
    Some(end_of_text(end_of_text(1)?)? + size_of::<u64>())
}

fn take(bytes: &mut Bytes, length: usize) -> Result<Bytes, PayloadDecodeError> {
    if length <= bytes.len() {
        Ok(bytes.split_to(length))
    } else {
        Err(PayloadDecodeError::Malformed)
    }
}

fn text(bytes: &mut Bytes) -> Result<String, PayloadDecodeError> {
    let length = bytes
        .try_get_u16_le()
        .map_err(|_| PayloadDecodeError::Malformed)?;
    let taken = take(bytes, usize::from(length))?;
    String::from_utf8(taken.to_vec()).map_err(|_| PayloadDecodeError::Malformed)
}

fn row(bytes: &mut Bytes) -> Result<Row, PayloadDecodeError> {
    let length = bytes
        .try_get_u32_le()
        .map_err(|_| PayloadDecodeError::Malformed)?;
    let taken = take(bytes, length as usize)?;
    Row::from_bytes(taken).map_err(|_| PayloadDecodeError::Malformed)
}

#[cfg(test)]
mod tests {
    use oms_core::{RowBuilder, Value, testing::TableShape};

    use super::*;

    fn row(n: i64, text: &str) -> Row {
        RowBuilder::build([Value::Int(n), Value::Text(text.as_bytes())].into_iter()).unwrap()
    }

    #[test]
    fn batches_come_back_whole_and_no_torn_one_does() {
        let table = TableShape::Keyless.schema(TableName::new("d", "tä"));
        let changes = [
            DiffChange::Insert(row(1, "a")),
            DiffChange::Update {
                before: row(2, ""),
                after: row(2, "b"),
            },
            DiffChange::Delete(row(3, "c")),
        ];
        let mut writer = RowPayloadWriter::new(&PayloadHeader::of(&table), 0);
        let head = writer.len();
        changes.iter().for_each(|c| writer.push(c));
        let bytes = writer.finish();
        let read = |bytes: Bytes| -> Result<Vec<DiffChange>, PayloadDecodeError> {
            let mut reader = RowPayloadReader::new(bytes)?;
            let mut all = Vec::new();
            while let Some(change) = reader.next()? {
                all.push(change);
            }
            Ok(all)
        };
        assert_eq!(read(bytes.clone()).unwrap(), changes);
        let header = RowPayloadReader::new(bytes.clone()).unwrap().header.unwrap();
        assert_eq!(header, PayloadHeader::of(&table));
        assert_eq!(header.table().unwrap(), table.name);
        for length in 0..bytes.len() {
            match read(bytes.slice(..length)) {
                // Only at a border between two changes; that nothing is cut off is for the change log's checksums.
                Ok(some) => assert!(
                    length == 1 || length >= head && changes.starts_with(&some),
                    "{length}"
                ),
                Err(e) => assert_eq!(e, PayloadDecodeError::Malformed),
            }
        }
        assert!(RowPayloadReader::new(end()).unwrap().header.is_none());
        assert_eq!(
            RowPayloadReader::new(Bytes::from_static(&[9])).unwrap_err(),
            PayloadDecodeError::Version(9)
        );
    }

    #[test]
    fn changes_are_told_against_what_somebody_has() {
        let [old, new, other] = ["old", "new", "other"].map(|text| row(1, text));
        let update = DiffChange::Update {
            before: old.clone(),
            after: new.clone(),
        };
        let against_other = DiffChange::Update {
            before: other.clone(),
            after: new.clone(),
        };
        assert_eq!(update.clone().rebase_on(Some(other.clone())), Some(against_other));
        assert_eq!(update.clone().rebase_on(Some(new.clone())), None);
        assert_eq!(update.rebase_on(None), Some(DiffChange::Insert(new.clone())));
        let insert = DiffChange::Insert(new.clone());
        let over_old = DiffChange::Update {
            before: old.clone(),
            after: new,
        };
        assert_eq!(insert.rebase_on(Some(old.clone())), Some(over_old));
        let delete = DiffChange::Delete(old);
        assert_eq!(
            delete.clone().rebase_on(Some(other.clone())),
            Some(DiffChange::Delete(other))
        );
        assert_eq!(delete.rebase_on(None), None);
    }

    #[test]
    fn columns_that_differ_have_other_digests() {
        let table = TableShape::Keyless.schema(TableName::new("d", "t"));
        let mut other = TableSchema::clone(&table);
        assert_eq!(columns_checksum(&table), columns_checksum(&other));
        other.columns[0].nullable = !other.columns[0].nullable;
        assert_ne!(columns_checksum(&table), columns_checksum(&other));
    }
}
