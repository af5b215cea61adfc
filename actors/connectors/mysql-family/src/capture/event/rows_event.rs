//! Parses rows events, which hold changed rows.

use std::borrow::Cow;

use super::{compressed, error::EventError, event_kind::*};
use crate::capture::bytes_reader::BytesReader;

/// The operation of a rows event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowsKind {
    Write,
    Update,
    Delete,
}

/// A bit per column of the table: whether the event's rows carry it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ColumnBits<'a> {
    bytes: &'a [u8],
    count: usize,
}

impl<'a> ColumnBits<'a> {
    /// Wraps the bitmap of a table with this number of columns.
    #[inline]
    pub(crate) fn new(bytes: &'a [u8], columns: usize) -> Self {
        // Servers differ in how they set the bits after the last column.
        let last_mask = (1u8 << (columns % 8)) - 1;
        let (whole, last) = bytes.split_at_checked(columns / 8).unwrap_or((bytes, &[]));
        let last = last.first().map_or(0, |byte| byte & last_mask);

        // Nearly all events carry all columns, which needs no counting.
        let has_all = last == last_mask && whole.iter().all(|byte| *byte == u8::MAX);
        let count = if has_all {
            columns
        } else {
            whole
                .iter()
                .chain([&last])
                .map(|byte| byte.count_ones() as usize)
                .sum()
        };
        Self { bytes, count }
    }

    #[inline]
    pub(crate) fn has(&self, index: usize) -> bool {
        has_bit(self.bytes, index)
    }

    /// How many columns are carried.
    pub(crate) fn count(&self) -> usize {
        self.count
    }
}

/// Whether the bit is set; low bits first.
#[inline]
pub(crate) fn has_bit(bytes: &[u8], index: usize) -> bool {
    bytes.get(index / 8).is_some_and(|b| b >> (index % 8) & 1 != 0)
}

/// An event of rows.
#[derive(Debug)]
pub(crate) struct RowsEvent<'a> {
    pub(crate) kind: RowsKind,
    pub(crate) columns: usize,
    /// The columns in the before image, or in the only image.
    pub(crate) present: ColumnBits<'a>,
    /// The columns in an update's after image.
    pub(crate) present_after: ColumnBits<'a>,
    /// Whether rows after the change may hold changes of JSON values instead of values.
    pub(crate) partial_json: bool,
    /// Whether foreign keys acted on other rows without that being logged.
    pub(crate) cascades: bool,
    pub(crate) rows: Cow<'a, [u8]>,
}

/// The table id of an empty rows event, which only ends a statement. A server that has opened as many tables also gives it to one.
pub(crate) const NO_TABLE: u64 = 0xff_ffff;

impl<'a> RowsEvent<'a> {
    /// Reads only the table id, which is enough to skip the events of other tables.
    pub(crate) fn table_id(body: &[u8]) -> Result<u64, EventError> {
        Ok(BytesReader::new(body).uint(6)?)
    }

    /// Reads the body of an event of any of the row types. `limit` bounds what compressed rows
    /// inflate to.
    #[inline]
    pub(crate) fn parse(kind: u8, body: &'a [u8], limit: usize) -> Result<Self, EventError> {
        let (rows_kind, has_extra_data, is_compressed) = match kind {
            WRITE_ROWS_V1 => (RowsKind::Write, false, false),
            UPDATE_ROWS_V1 => (RowsKind::Update, false, false),
            DELETE_ROWS_V1 => (RowsKind::Delete, false, false),
            WRITE_ROWS => (RowsKind::Write, true, false),
            UPDATE_ROWS | PARTIAL_UPDATE_ROWS => (RowsKind::Update, true, false),
            DELETE_ROWS => (RowsKind::Delete, true, false),
            MARIADB_WRITE_ROWS_COMPRESSED_V1 => (RowsKind::Write, false, true),
            MARIADB_UPDATE_ROWS_COMPRESSED_V1 => (RowsKind::Update, false, true),
            MARIADB_DELETE_ROWS_COMPRESSED_V1 => (RowsKind::Delete, false, true),
            MARIADB_WRITE_ROWS_COMPRESSED => (RowsKind::Write, true, true),
            MARIADB_UPDATE_ROWS_COMPRESSED => (RowsKind::Update, true, true),
            MARIADB_DELETE_ROWS_COMPRESSED => (RowsKind::Delete, true, true),
            other => return Err(EventError::unknown(format!("row events of type {other}"))),
        };

        let mut reader = BytesReader::new(body);
        reader.take(6)?;
        let flags = reader.u16()?;
        if flags & !KNOWN_FLAGS != 0 {
            return Err(EventError::unknown(format!("flags {flags:#06x} of a row event")));
        }
        if has_extra_data {
            // The partition, or data of a storage engine. Its length includes the two bytes of the length.
            let length = usize::from(reader.u16()?);
            reader.take(
                length
                    .checked_sub(2)
                    .ok_or_else(|| EventError::corrupt("extra row information"))?,
            )?;
        }

        let columns = usize::try_from(reader.lenenc()?).unwrap_or(usize::MAX);
        let bitmap = columns.div_ceil(8);
        let present = ColumnBits::new(reader.take(bitmap)?, columns);
        let present_after = match rows_kind {
            RowsKind::Update => ColumnBits::new(reader.take(bitmap)?, columns),
            _ => present,
        };

        let rows = if is_compressed {
            compressed::inflate(reader.rest(), limit)?.into()
        } else {
            reader.rest().into()
        };
        Ok(Self {
            kind: rows_kind,
            columns,
            present,
            present_after,
            partial_json: kind == PARTIAL_UPDATE_ROWS,
            cascades: flags & (NO_FOREIGN_KEY_CHECKS | CASCADES_LOGGED) == 0,
            rows,
        })
    }
}

/// End of statement, foreign keys unchecked, unique keys relaxed, rows complete; of MySQL from 9.6
/// 0x10, that cascades of foreign keys are logged as rows of their own; of MariaDB 0x80, that check
/// constraints were skipped.
const KNOWN_FLAGS: u16 = 0x1 | NO_FOREIGN_KEY_CHECKS | 0x4 | 0x8 | CASCADES_LOGGED | 0x80;
const NO_FOREIGN_KEY_CHECKS: u16 = 0x2;
const CASCADES_LOGGED: u16 = 0x10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_counted_up_to_the_last() {
        let bytes = [0b1010_0110, 0xff, 0b1000_0001];
        for columns in 0..=24 {
            let bits = ColumnBits::new(&bytes, columns);
            assert_eq!(
                bits.count(),
                (0..columns).filter(|i| bits.has(*i)).count(),
                "{columns}"
            );
        }
    }
}
