//! A row: one contiguous buffer with offsets.

use bytes::{Bytes, BytesMut};
use thiserror::Error;

use crate::{CivilDate, CivilDateTime, Duration, RowWriter, Value, ValueKind};

/// An error from building or decoding a row.
#[derive(Debug, Error, Clone, Copy, PartialEq, Eq)]
pub enum RowError {
    /// The buffer ends too early, or an offset points outside.
    #[error("the row's buffer is malformed")]
    Malformed,
    /// A row was finished with another number of values than it was begun with.
    #[error("{pushed} values for {columns} columns")]
    WrongCount {
        /// Values pushed.
        pushed: usize,
        /// Columns announced.
        columns: usize,
    },
    /// The values of one row exceed 4 GiB.
    #[error("the row exceeds 4 GiB")]
    TooLarge,
}

/// A row of canonical values.
///
/// Layout: `u16` number of values, per value the `u32` end of its bytes (relative to the end of
/// this table), then the values, each a tag byte ([`ValueKind`]) and its payload. All numbers are
/// little endian. Equal rows have equal bytes, so comparing rows is comparing buffers. Cloning is
/// a reference count; rows built by one [`RowBuilder`] share its allocation.
#[derive(Clone, PartialEq, Eq, Hash, derive_more::Debug)]
// Kinds and sizes only: rows must not leak their values into logs.
#[debug("Row({} columns, {} bytes)", self.len(), self.size())]
pub struct Row {
    bytes: Bytes,
}

impl Row {
    /// Takes over bytes that [`Row::as_bytes`] gave, checking their structure.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, RowError> {
        let row = Self { bytes };
        let table = 2 + row.checked_len()? * 4;
        let body = row.bytes.get(table..).ok_or(RowError::Malformed)?;
        let mut start = 0usize;
        for i in 0..row.len() {
            let end = row.end(i);
            let cell = body.get(start..end).ok_or(RowError::Malformed)?;
            decode(cell).ok_or(RowError::Malformed)?;
            start = end;
        }
        if start == body.len() {
            Ok(row)
        } else {
            Err(RowError::Malformed)
        }
    }

    #[inline]
    fn checked_len(&self) -> Result<usize, RowError> {
        match self.bytes.first_chunk::<2>() {
            Some(n) => Ok(usize::from(u16::from_le_bytes(*n))),
            None => Err(RowError::Malformed),
        }
    }

    /// The encoded row.
    pub fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Number of values.
    #[inline]
    pub fn len(&self) -> usize {
        self.checked_len().unwrap_or_default()
    }

    /// Whether the row has no columns.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes it occupies.
    #[inline]
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    fn end(&self, index: usize) -> usize {
        let at = 2 + index * 4;
        match self.bytes.get(at..).and_then(|rest| rest.first_chunk::<4>()) {
            Some(end) => u32::from_le_bytes(*end) as usize,
            None => 0,
        }
    }

    /// The encoded value (tag and payload) of a column; empty when there is no such column.
    #[inline]
    pub fn cell(&self, index: usize) -> &[u8] {
        let n = self.len();
        if index >= n {
            return &[];
        }
        let start = if index == 0 { 0 } else { self.end(index - 1) };
        let base = 2 + n * 4;
        self.bytes
            .get(base + start..base + self.end(index))
            .unwrap_or_default()
    }

    /// The value of a column; [`Value::Absent`] when there is no such column.
    #[inline(always)]
    pub fn get(&self, index: usize) -> Value<'_> {
        const INT: u8 = ValueKind::Int as u8;
        const TEXT: u8 = ValueKind::Text as u8;
        // The kinds that most values are of stay in registers: one that is returned is written in pieces and read at once, which stalls.
        match *self.cell(index) {
            [INT, a, b, c, d, e, f, g, h] => Value::Int(i64::from_le_bytes([a, b, c, d, e, f, g, h])),
            [TEXT, ref text @ ..] => Value::Text(text),
            ref cell => decode(cell).unwrap_or(Value::Absent),
        }
    }

    /// Whether some value is [`Value::Absent`].
    #[inline]
    pub fn is_partial(&self) -> bool {
        let Some((table, values)) = self.bytes.split_at_checked(head(self.len())) else {
            return false;
        };
        let (ends, _) = table.get(COUNT_BYTES..).unwrap_or_default().as_chunks();
        let mut start = 0;
        ends.iter().any(|end| {
            let tag = values.get(start);
            start = u32::from_le_bytes(*end) as usize;
            tag == Some(&(ValueKind::Absent as u8))
        })
    }

    /// All values in column order.
    pub fn iter(&self) -> impl Iterator<Item = Value<'_>> {
        (0..self.len()).map(|i| self.get(i))
    }
}

fn decode(cell: &[u8]) -> Option<Value<'_>> {
    let (&tag, p) = cell.split_first()?;
    fn fixed<const N: usize>(p: &[u8]) -> Option<[u8; N]> {
        p.try_into().ok()
    }
    Some(match ValueKind::from_tag(tag)? {
        ValueKind::Null if p.is_empty() => Value::Null,
        ValueKind::Absent if p.is_empty() => Value::Absent,
        ValueKind::Null | ValueKind::Absent => return None,
        ValueKind::Int => Value::Int(i64::from_le_bytes(fixed(p)?)),
        ValueKind::UInt => Value::UInt(u64::from_le_bytes(fixed(p)?)),
        ValueKind::Float => Value::Float(f32::from_bits(u32::from_le_bytes(fixed(p)?))),
        ValueKind::Double => Value::Double(f64::from_bits(u64::from_le_bytes(fixed(p)?))),
        ValueKind::Decimal => Value::Decimal(std::str::from_utf8(p).ok()?),
        ValueKind::Bit => Value::Bit(u64::from_le_bytes(fixed(p)?)),
        ValueKind::Year => Value::Year(u16::from_le_bytes(fixed(p)?)),
        ValueKind::Date => {
            let [a, b, month, day] = fixed(p)?;
            Value::Date(CivilDate {
                year: u16::from_le_bytes([a, b]),
                month,
                day,
            })
        }
        ValueKind::DateTime => {
            let [a, b, month, day, hour, minute, second, m0, m1, m2, m3] = fixed(p)?;
            Value::DateTime(CivilDateTime {
                date: CivilDate {
                    year: u16::from_le_bytes([a, b]),
                    month,
                    day,
                },
                hour,
                minute,
                second,
                micros: u32::from_le_bytes([m0, m1, m2, m3]),
            })
        }
        ValueKind::Timestamp => Value::Timestamp(i64::from_le_bytes(fixed(p)?)),
        ValueKind::Time => Value::Time(Duration(i64::from_le_bytes(fixed(p)?))),
        ValueKind::Text => Value::Text(p),
        ValueKind::Bytes => Value::Bytes(p),
        ValueKind::Json => Value::Json(std::str::from_utf8(p).ok()?),
        ValueKind::Enum => Value::Enum(u16::from_le_bytes(fixed(p)?)),
        ValueKind::Set => Value::Set(u64::from_le_bytes(fixed(p)?)),
        ValueKind::Geometry => Value::Geometry(p),
    })
}

/// Builds rows one after the other into shared allocations.
///
/// Either with [`RowBuilder::write`], or step by step: `begin(n)`, then `n` times `push`, then `finish`. Beginning again drops an
/// unfinished row.
#[derive(Debug, Default)]
pub struct RowBuilder {
    /// Room for this row and more, all of it initialised: writing into it asks once whether it is there, where appending
    /// also has to look after a length.
    room: BytesMut,
    /// Bytes of the row's values so far.
    filled: usize,
    columns: usize,
    pushed: usize,
    /// Bytes of the last allocation, which the next one doubles.
    block: usize,
}

/// The largest allocation that rows share.
const MAX_BLOCK_BYTES: usize = 64 << 10;
/// Bytes of the value count, which precedes the end offsets.
const COUNT_BYTES: usize = 2;

/// Bytes before the values.
#[inline]
fn head(columns: usize) -> usize {
    COUNT_BYTES + columns * 4
}

impl RowBuilder {
    /// An empty builder.
    pub fn new() -> Self {
        Self::default()
    }

    /// Builds a row in one go. `values` pushes all of them and gives the writer back; where there was too little room it is called
    /// again, from the start.
    ///
    /// # Errors
    /// Of `values`; and where it pushed another number of values than `columns`, or more than 4 GiB.
    #[inline(always)]
    pub fn write<E: From<RowError>>(
        &mut self,
        columns: u16,
        mut values: impl for<'r> FnMut(RowWriter<'r>) -> Result<RowWriter<'r>, E>,
    ) -> Result<Row, E> {
        self.begin(columns);
        let mut needed = head(self.columns);
        loop {
            if let Some((table, room)) = self.room.split_at_mut_checked(head(self.columns)) {
                let free = room.len();
                let ends = table.get_mut(COUNT_BYTES..).unwrap_or_default();
                let row = values(RowWriter::resume(0, ends, room))?;
                if row.filled <= free {
                    (self.filled, self.pushed) = (row.filled, row.pushed);
                    return Ok(self.finish()?);
                }
                needed = head(self.columns) + row.filled;
            }
            self.make_room(0, needed);
        }
    }

    /// Starts a row.
    #[inline]
    pub fn begin(&mut self, columns: u16) {
        self.columns = usize::from(columns);
        self.pushed = 0;
        self.filled = 0;
    }

    /// Appends the next column's value.
    #[inline]
    pub fn push(&mut self, value: Value<'_>) {
        self.append(|row| row.push(value));
    }

    /// Appends an already encoded value, as [`Row::cell`] gave it.
    pub fn push_cell(&mut self, cell: &[u8]) {
        self.append(|row| row.push_cell(cell));
    }

    #[inline(always)]
    fn append(&mut self, one: impl Fn(&mut RowWriter<'_>)) {
        let written = head(self.columns) + self.filled;
        let mut needed = written;
        loop {
            if let Some((table, room)) = self.room.split_at_mut_checked(head(self.columns))
                && let Some(rest) = room.get_mut(self.filled..)
            {
                let free = self.filled + rest.len();
                let ends = table.get_mut(COUNT_BYTES + 4 * self.pushed..).unwrap_or_default();
                let mut row = RowWriter::resume(self.filled, ends, rest);
                one(&mut row);
                if row.filled <= free {
                    self.filled = row.filled;
                    self.pushed += 1;
                    return;
                }
                needed = head(self.columns) + row.filled;
            }
            self.make_room(written, needed);
        }
    }

    /// Moves the row, of which so many bytes are written, to where there is room for more.
    #[cold]
    fn make_room(&mut self, written: usize, needed: usize) {
        self.block = (self.block * 2).clamp(256, MAX_BLOCK_BYTES).max(needed);
        let mut room = BytesMut::zeroed(self.block);
        if let (Some(new), Some(old)) = (room.get_mut(..written), self.room.get(..written)) {
            new.copy_from_slice(old);
        }
        self.room = room;
    }

    /// Ends the row.
    // So that a row is put together where it belongs, and not moved there.
    #[inline(always)]
    pub fn finish(&mut self) -> Result<Row, RowError> {
        let (pushed, columns, size) = (self.pushed, self.columns, head(self.columns) + self.filled);
        (self.columns, self.pushed, self.filled) = (0, 0, 0);
        if pushed != columns {
            return Err(RowError::WrongCount { pushed, columns });
        }
        if u32::try_from(size).is_err() {
            return Err(RowError::TooLarge);
        }
        if size > self.room.len() {
            // Nothing was pushed, as a row without columns has nothing.
            self.make_room(0, size);
        }
        if let Some(count) = self.room.first_chunk_mut() {
            *count = (columns as u16).to_le_bytes();
        }
        let bytes = if size > MAX_BLOCK_BYTES {
            // The rest of the block would keep all of it from being freed with the row.
            let mut all = std::mem::take(&mut self.room);
            all.truncate(size);
            all
        } else {
            self.room.split_to(size)
        };
        Ok(Row {
            bytes: bytes.freeze(),
        })
    }

    /// Builds one row from values.
    pub fn build<'v>(values: impl ExactSizeIterator<Item = Value<'v>>) -> Result<Row, RowError> {
        let mut builder = Self::new();
        let count = values.len();
        builder.begin(u16::try_from(count).map_err(|_| RowError::TooLarge)?);
        values.for_each(|v| builder.push(v));
        builder.finish()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_large_row_belongs_to_nobody_else() {
        let mut builder = RowBuilder::new();
        for size in [10, MAX_BLOCK_BYTES, 3 << 20, 10, 1 << 20] {
            let value = vec![7; size];
            builder.begin(1);
            builder.push(Value::Bytes(&value));
            let row = builder.finish().unwrap();
            assert_eq!(row.get(0), Value::Bytes(&value));
            assert!(size < MAX_BLOCK_BYTES || row.as_bytes().is_unique(), "{size}");
        }
    }

    #[test]
    fn an_absent_value_is_found_wherever_it_is() {
        let whole: Vec<_> = values().into_iter().filter(|v| !v.is_absent()).collect();
        let partial = |values: &[Value<'_>]| RowBuilder::build(values.iter().copied()).unwrap().is_partial();
        assert!(!partial(&whole) && !partial(&[]));
        for at in 0..=whole.len() {
            let mut values = whole.clone();
            values.insert(at, Value::Absent);
            assert!(partial(&values), "{at}");
        }
    }

    fn values() -> Vec<Value<'static>> {
        let dt = CivilDateTime {
            date: CivilDate {
                year: 2024,
                month: 2,
                day: 29,
            },
            hour: 23,
            minute: 59,
            second: 58,
            micros: 999_999,
        };
        vec![
            Value::Null,
            Value::Absent,
            Value::Int(i64::MIN),
            Value::UInt(u64::MAX),
            Value::Float(-0.0),
            Value::Double(f64::NAN),
            Value::Decimal("-12.30"),
            Value::Bit(5),
            Value::Year(0),
            Value::Date(CivilDate {
                year: 2024,
                month: 0,
                day: 0,
            }),
            Value::DateTime(dt),
            Value::Timestamp(-1),
            Value::Time(Duration(-3_020_399_000_000)),
            Value::Text(b"\xff'"),
            Value::Bytes(b""),
            Value::Json("{}"),
            Value::Enum(3),
            Value::Set(u64::MAX),
            Value::Geometry(&[0; 25]),
        ]
    }

    #[test]
    fn every_kind_round_trips() {
        let row = RowBuilder::build(values().into_iter()).unwrap();
        assert_eq!(row.iter().collect::<Vec<_>>(), values());
        let again = Row::from_bytes(row.as_bytes().clone()).unwrap();
        assert_eq!(again, row);
        assert!(row.get(99).is_absent());
        for (i, value) in values().iter().enumerate() {
            assert_eq!(ValueKind::from_tag(value.kind() as u8), Some(value.kind()), "{i}");
        }
    }

    #[test]
    fn wrong_count_is_refused_and_the_builder_stays_usable() {
        let mut b = RowBuilder::new();
        b.begin(2);
        b.push(Value::Null);
        assert_eq!(
            b.finish(),
            Err(RowError::WrongCount {
                pushed: 1,
                columns: 2
            })
        );
        b.begin(1);
        b.push(Value::Int(1));
        assert_eq!(b.finish().unwrap().get(0), Value::Int(1));
    }

    #[test]
    fn a_row_that_is_written_at_once_has_as_many_values_as_announced() {
        let mut builder = RowBuilder::new();
        let mut write = |columns| {
            builder.write::<RowError>(columns, |mut row| {
                row.push(Value::Int(1));
                Ok(row)
            })
        };
        let (pushed, columns) = (1, 2);
        assert_eq!(write(2), Err(RowError::WrongCount { pushed, columns }));
        assert_eq!(write(1).unwrap().get(0), Value::Int(1));
    }

    proptest! {
        /// Rows of all sizes, so that some find no room where the row before them ended.
        #[test]
        fn rows_are_the_same_however_they_are_built(
            sizes in prop::collection::vec((0usize..20, prop::sample::select(vec![0, 3, 500, 30_000, 70_000])), 1..40),
        ) {
            let (mut at_once, mut in_steps) = (RowBuilder::new(), RowBuilder::new());
            let bytes = vec![7; 70_000];
            for (count, size) in sizes {
                let long = Value::Bytes(bytes.get(..size).unwrap());
                let values: Vec<_> = values().into_iter().take(count).chain([long, Value::Int(1)]).collect();
                let columns = u16::try_from(values.len()).unwrap();
                let row = at_once.write::<RowError>(columns, |mut row| {
                    values.iter().for_each(|value| row.push(*value));
                    Ok(row)
                });
                in_steps.begin(columns);
                values.iter().for_each(|value| in_steps.push(*value));
                let row = row.unwrap();
                prop_assert_eq!(&row, &in_steps.finish().unwrap());
                prop_assert_eq!(row.iter().collect::<Vec<_>>(), values);
            }
        }

        #[test]
        fn any_bytes_either_fail_or_decode(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(row) = Row::from_bytes(Bytes::from(bytes)) {
                let again = RowBuilder::build(row.iter().collect::<Vec<_>>().into_iter()).unwrap();
                prop_assert_eq!(again, row);
            }
        }

        #[test]
        fn a_damaged_row_never_panics(at in 0usize..400, with in any::<u8>()) {
            let row = RowBuilder::build(values().into_iter()).unwrap();
            let mut bytes = row.as_bytes().to_vec();
            let at = at % bytes.len();
            bytes[at] = with;
            let _ = Row::from_bytes(Bytes::from(bytes)).map(|r| r.iter().count());
        }
    }
}
