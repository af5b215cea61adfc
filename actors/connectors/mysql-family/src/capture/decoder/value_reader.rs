//! Decodes column values from their storage format to canonical values.

use std::{
    fmt::Write,
    mem::take,
    net::{Ipv4Addr, Ipv6Addr},
};

use oms_core::{RowBuilder, RowWriter, Value};

use super::{column_plan::ColumnPlan, decimal, json, temporal};
use crate::capture::{
    bytes_reader::{BytesReader, UnexpectedEnd},
    event::{compressed, error::EventError},
};

/// The largest value a compressed column may inflate to: what a LONGBLOB can hold in one packet.
const MAX_INFLATED: usize = 1 << 30;

/// Reads one value that is not NULL and appends it to the row. `scratch` is working memory.
// Inlined, so that the most common types cost no call.
#[inline(always)]
pub(crate) fn read_value(
    plan: &ColumnPlan,
    reader: &mut BytesReader<'_>,
    row: &mut RowWriter<'_>,
    scratch: &mut String,
) -> Result<(), EventError> {
    match *plan {
        ColumnPlan::Signed { bytes: 4 } => row.push(Value::Int(i64::from(reader.u32()? as i32))),
        ColumnPlan::Signed { bytes: 8 } => row.push(Value::Int(reader.u64()? as i64)),
        ColumnPlan::Text { prefix } => row.push(Value::Text(read_length_prefixed(reader, prefix)?)),
        _ => {
            // The call gets copies. References to the originals would force them out of registers for the types above too.
            let mut rest = *reader;
            let mut values = take(row);
            let result = read_other(plan, &mut rest, &mut values, scratch);
            *reader = rest;
            *row = values;
            return result;
        }
    }
    Ok(())
}

/// Reads length-prefixed bytes.
#[inline]
fn read_length_prefixed<'a>(reader: &mut BytesReader<'a>, prefix: u8) -> Result<&'a [u8], UnexpectedEnd> {
    let length = reader.uint(usize::from(prefix))? as usize;
    reader.take(length)
}

/// Reads a value of any kind: the general path of [`read_value`].
fn read_other(
    plan: &ColumnPlan,
    reader: &mut BytesReader<'_>,
    row: &mut RowWriter<'_>,
    scratch: &mut String,
) -> Result<(), EventError> {
    match *plan {
        ColumnPlan::Signed { bytes } => {
            let unused = 64 - 8 * u32::from(bytes);
            row.push(Value::Int(
                (reader.uint(usize::from(bytes))? << unused) as i64 >> unused,
            ));
        }
        ColumnPlan::Unsigned { bytes } => row.push(Value::UInt(reader.uint(usize::from(bytes))?)),
        ColumnPlan::Text { prefix } => row.push(Value::Text(read_length_prefixed(reader, prefix)?)),
        ColumnPlan::Bytes { prefix } => row.push(Value::Bytes(read_length_prefixed(reader, prefix)?)),
        ColumnPlan::Decimal { precision, scale } => {
            row.push(Value::Decimal(decimal::read(
                reader,
                precision,
                scale,
                &mut [0; _],
            )?));
        }
        ColumnPlan::Float => row.push(Value::Float(f32::from_bits(reader.u32()?))),
        ColumnPlan::Double => row.push(Value::Double(f64::from_bits(reader.u64()?))),
        ColumnPlan::Bit { bytes } => row.push(Value::Bit(reader.uint_be(usize::from(bytes))?)),

        ColumnPlan::Year => {
            let year = u16::from(reader.u8()?);
            row.push(Value::Year(if year == 0 { 0 } else { 1900 + year }));
        }
        ColumnPlan::Date => row.push(Value::Date(temporal::date(reader)?)),
        ColumnPlan::Time { fraction } => row.push(Value::Time(temporal::time(reader, fraction)?)),
        ColumnPlan::OldTime => row.push(Value::Time(temporal::old_time(reader)?)),
        ColumnPlan::MariaDbTime { fraction } => {
            row.push(Value::Time(temporal::mariadb_time(reader, fraction)?))
        }
        ColumnPlan::DateTime { fraction } => row.push(Value::DateTime(temporal::datetime(reader, fraction)?)),
        ColumnPlan::OldDateTime => row.push(Value::DateTime(temporal::old_datetime(reader)?)),
        ColumnPlan::MariaDbDateTime { fraction } => {
            row.push(Value::DateTime(temporal::mariadb_datetime(reader, fraction)?));
        }
        ColumnPlan::Timestamp { fraction } => {
            row.push(Value::Timestamp(temporal::timestamp(reader, fraction)?))
        }
        ColumnPlan::OldTimestamp => row.push(Value::Timestamp(temporal::old_timestamp(reader)?)),
        ColumnPlan::MariaDbTimestamp { fraction } => {
            row.push(Value::Timestamp(temporal::mariadb_timestamp(reader, fraction)?));
        }

        ColumnPlan::Padded { prefix, length } => {
            let bytes = read_length_prefixed(reader, prefix)?;
            let length = usize::from(length);
            if bytes.len() == length {
                row.push(Value::Bytes(bytes));
            } else {
                row.push(Value::Bytes(&pad_to_length(bytes, length)?));
            }
        }
        ColumnPlan::CompressedText { prefix } => row.push(Value::Text(&read_compressed(reader, prefix)?)),
        ColumnPlan::CompressedBytes { prefix } => row.push(Value::Bytes(&read_compressed(reader, prefix)?)),
        ColumnPlan::Json => {
            scratch.clear();
            json::to_text(json_bytes(reader)?, scratch)?;
            row.push(Value::Json(scratch));
        }
        ColumnPlan::Geometry { prefix } => row.push(Value::Geometry(read_length_prefixed(reader, prefix)?)),

        ColumnPlan::Enum { bytes, members } => {
            let member = reader.uint(usize::from(bytes))? as u16;
            if member > members {
                return Err(EventError::definition(
                    "an ENUM number is above the number of members",
                ));
            }
            row.push(Value::Enum(member));
        }
        ColumnPlan::Set { bytes } => row.push(Value::Set(reader.uint(usize::from(bytes))?)),

        ColumnPlan::Uuid => {
            let length = usize::from(reader.u8()?);
            scratch.clear();
            let uuid = uuid::Uuid::from_bytes(pad_to_array(reader.take(length)?)?);
            let _ = write!(scratch, "{}", uuid.hyphenated());
            row.push(Value::Text(scratch.as_bytes()));
        }
        ColumnPlan::Inet4 => {
            let length = usize::from(reader.u8()?);
            scratch.clear();
            let _ = write!(
                scratch,
                "{}",
                Ipv4Addr::from(pad_to_array::<4>(reader.take(length)?)?)
            );
            row.push(Value::Text(scratch.as_bytes()));
        }
        ColumnPlan::Inet6 => {
            let length = usize::from(reader.u8()?);
            scratch.clear();
            write_inet6(&pad_to_array(reader.take(length)?)?, scratch);
            row.push(Value::Text(scratch.as_bytes()));
        }
    }
    Ok(())
}

/// Reads past a value.
pub(crate) fn skip_value(plan: &ColumnPlan, reader: &mut BytesReader<'_>) -> Result<(), EventError> {
    let start = *reader;
    RowBuilder::new()
        .write(1, |mut row| {
            *reader = start;
            read_value(plan, reader, &mut row, &mut String::new()).map(|()| row)
        })
        .map(drop)
}

/// The stored bytes of a JSON value.
pub(crate) fn json_bytes<'a>(reader: &mut BytesReader<'a>) -> Result<&'a [u8], EventError> {
    let length = reader.u32()? as usize;
    Ok(reader.take(length)?)
}

/// The log leaves out trailing zeros of fixed-length bytes.
fn pad_to_array<const N: usize>(bytes: &[u8]) -> Result<[u8; N], EventError> {
    let mut out = [0; N];
    match out.get_mut(..bytes.len()) {
        Some(head) => head.copy_from_slice(bytes),
        None => return Err(EventError::corrupt("a fixed-length value is too long")),
    }
    Ok(out)
}

#[cold]
fn pad_to_length(bytes: &[u8], length: usize) -> Result<Vec<u8>, EventError> {
    if bytes.len() > length {
        return Err(EventError::corrupt("a BINARY value is longer than its column"));
    }
    let mut out = bytes.to_vec();
    out.resize(length, 0);
    Ok(out)
}

/// Reads a value of a MariaDB column with COMPRESSED: a header byte, the length (big endian) and the stream. A header of 0
/// means no compression. Any other has the algorithm in its high half, bit 3 for a raw stream, and the size of the length.
fn read_compressed(reader: &mut BytesReader<'_>, prefix: u8) -> Result<Vec<u8>, EventError> {
    let stored_length = reader.uint(usize::from(prefix))? as usize;
    let mut stored = BytesReader::new(reader.take(stored_length)?);
    if stored.is_empty() {
        return Ok(Vec::new());
    }

    let header = stored.u8()?;
    if header == 0 {
        return Ok(stored.rest().to_vec());
    }
    if header >> 4 != 8 {
        return Err(EventError::unknown(format!("column compression {header:#04x}")));
    }

    let length = stored.uint_be(usize::from(header & 7))?;
    let length = usize::try_from(length)
        .ok()
        .filter(|stored_length| *stored_length <= MAX_INFLATED);
    let length = length.ok_or_else(|| EventError::corrupt("a compressed value announces too many bytes"))?;
    compressed::inflate_stream(stored.rest(), length, header & 8 == 0)
}

/// MariaDB's text of an IPv6 address: the longest run of zero groups is shortened, addresses that
/// hold an IPv4 address end in its text.
fn write_inet6(bytes: &[u8; 16], out: &mut String) {
    let address = Ipv6Addr::from(*bytes);
    let [.., high, low] = address.segments();
    let ipv4 = Ipv4Addr::from(u32::from(high) << 16 | u32::from(low));
    match address.segments() {
        [0, 0, 0, 0, 0, 0xffff, _, _] => {
            let _ = write!(out, "::ffff:{ipv4}");
        }
        [0, 0, 0, 0, 0, 0, high, _] if high != 0 => {
            let _ = write!(out, "::{ipv4}");
        }
        _ => {
            let _ = write!(out, "{address}");
        }
    }
}
