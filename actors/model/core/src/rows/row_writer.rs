//! Encodes the values of a row into a preallocated buffer.

use std::mem::take;

use crate::{Duration, Value};

/// Writes the values of one row into a preallocated buffer ([`crate::RowBuilder::write`]). Values that do not fit are
/// counted but not written.
// Decoders hand it on by value, so that it can stay in registers.
#[derive(Debug, Default)]
pub struct RowWriter<'r> {
    /// Four bytes for the end of each value to come.
    ends: &'r mut [u8],
    /// Room for the values to come.
    room: &'r mut [u8],
    /// Bytes of the values so far.
    pub(crate) filled: usize,
    /// Values so far.
    pub(crate) pushed: usize,
}

impl<'r> RowWriter<'r> {
    /// Continues a row whose values so far take `filled` bytes.
    #[inline]
    pub(crate) fn resume(filled: usize, ends: &'r mut [u8], room: &'r mut [u8]) -> Self {
        Self {
            ends,
            room,
            filled,
            pushed: 0,
        }
    }

    /// Appends the next column's value.
    // Where a decoder knows the kind of the value, nothing is left of the choice between them.
    #[inline(always)]
    pub fn push(&mut self, value: Value<'_>) {
        let tag = value.kind() as u8;
        match value {
            Value::Null | Value::Absent => self.fixed([tag]),
            Value::Int(v) | Value::Timestamp(v) | Value::Time(Duration(v)) => {
                self.push_eight_bytes(tag, v.to_le_bytes())
            }
            Value::UInt(v) | Value::Bit(v) | Value::Set(v) => self.push_eight_bytes(tag, v.to_le_bytes()),
            Value::Double(v) => self.push_eight_bytes(tag, v.to_bits().to_le_bytes()),
            Value::Float(v) => {
                let [c0, c1, c2, c3] = v.to_bits().to_le_bytes();
                self.fixed([tag, c0, c1, c2, c3]);
            }
            Value::Decimal(v) | Value::Json(v) => self.push_long(tag, v.as_bytes()),
            Value::Year(v) | Value::Enum(v) => {
                let [low, high] = v.to_le_bytes();
                self.fixed([tag, low, high]);
            }
            Value::Date(v) => {
                let [low, high] = v.year.to_le_bytes();
                self.fixed([tag, low, high, v.month, v.day]);
            }
            Value::DateTime(v) => {
                let [low, high] = v.date.year.to_le_bytes();
                let [m0, m1, m2, m3] = v.micros.to_le_bytes();
                let (month, day) = (v.date.month, v.date.day);
                self.fixed([
                    tag, low, high, month, day, v.hour, v.minute, v.second, m0, m1, m2, m3,
                ]);
            }
            Value::Text(v) | Value::Bytes(v) | Value::Geometry(v) => self.push_long(tag, v),
        }
    }

    /// Appends an already encoded value, as [`crate::Row::cell`] gave it.
    #[inline]
    pub fn push_cell(&mut self, cell: &[u8]) {
        if let Some(place) = self.place(cell.len()) {
            place.copy_from_slice(cell);
        }
    }

    #[inline(always)]
    fn push_eight_bytes(&mut self, tag: u8, [c0, c1, c2, c3, c4, c5, c6, c7]: [u8; 8]) {
        self.fixed([tag, c0, c1, c2, c3, c4, c5, c6, c7]);
    }

    #[inline(always)]
    fn push_long(&mut self, tag: u8, payload: &[u8]) {
        if let Some((first, rest)) = self.place(1 + payload.len()).and_then(|p| p.split_first_mut()) {
            *first = tag;
            rest.copy_from_slice(payload);
        }
    }

    #[inline(always)]
    fn fixed<const N: usize>(&mut self, bytes: [u8; N]) {
        if let Some(place) = self.place(N).and_then(|p| p.first_chunk_mut()) {
            *place = bytes;
        }
    }

    /// The place of the next value, whose end is noted.
    #[inline(always)]
    fn place(&mut self, bytes: usize) -> Option<&'r mut [u8]> {
        self.filled += bytes;
        self.pushed += 1;
        if let Some((end, rest)) = take(&mut self.ends).split_first_chunk_mut() {
            // A row above 4 GiB is refused at its end, so truncation here is never seen.
            *end = (self.filled as u32).to_le_bytes();
            self.ends = rest;
        }
        // Without room for one value there is none for those after it.
        let (place, rest) = take(&mut self.room).split_at_mut_checked(bytes)?;
        self.room = rest;
        Some(place)
    }
}
