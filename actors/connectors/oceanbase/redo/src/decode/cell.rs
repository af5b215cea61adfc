//! The typed value of a cell.

use num_bigint::BigInt;

use super::image::padded;
use super::key::{self, ColumnValue};
use super::locator::{HAS_ID_FLAG, IN_ROW_FLAG};
use super::wire::Cursor;
use super::{Dialect, json};
use crate::LoggedValue;

/// A column's type, as `oceanbase.__all_column` has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredType {
    /// `data_type`.
    pub number: u8,
    /// `data_scale`.
    pub scale: i32,
}

impl StoredType {
    /// For a column whose values are not needed, such as a dropped one. They are not decoded, and count as missing.
    pub const UNUSED: Self = Self { number: 0, scale: 0 };

    /// Whether it is `TEXT`, `BLOB`, `JSON` or a geometry, whose values may be stored outside their rows.
    pub(crate) fn is_large(self, dialect: Dialect) -> bool {
        matches!(dialect.type_at_ce(self.number), 28..=30 | 47 | 48)
    }
}

/// `None` for an unknown type or form, and for a large value that is stored outside its row.
pub(crate) fn read_cell(bytes: &[u8], stored: StoredType, dialect: Dialect) -> Option<LoggedValue<'_>> {
    let unsigned = || padded(bytes).map(u64::from_le_bytes);
    let signed = || signed_number(bytes);

    let value = match dialect.type_at_ce(stored.number) {
        1..=5 => ColumnValue::Signed(signed()?),
        6..=10 => ColumnValue::Unsigned(unsigned()?),
        11 | 13 => ColumnValue::Float(f32::from_le_bytes(*bytes.first_chunk()?)),
        12 | 14 => ColumnValue::Double(f64::from_le_bytes(*bytes.first_chunk()?)),
        15 | 16 => {
            let mut cursor = Cursor::new(bytes);
            let descriptor = cursor.u32_le().ok()?;
            key::read_number(descriptor, &mut cursor).ok()?
        }
        17 => key::datetime_from_micros(signed()?).ok()?,
        18 => key::timestamp(signed()?),
        19 => key::date_from_days(i32::from_le_bytes(*bytes.first_chunk()?)).ok()?,
        20 => ColumnValue::Time { micros: signed()? },
        21 => key::year(*bytes.first()?),
        22 | 23 | 27 => return Some(LoggedValue::Bytes(bytes.into())),
        _ if stored.is_large(dialect) => return read_large(in_row(bytes)?, stored, dialect),
        31 => ColumnValue::Bit(unsigned()?),
        32 => ColumnValue::Enum(unsigned()?),
        33 => ColumnValue::Set(unsigned()?),
        50 if key::is_decimal_size(bytes.len() as u64, stored.scale) => {
            key::decimal(&BigInt::from_signed_bytes_le(bytes), stored.scale)
        }
        52 => key::unpack_date(u32::from_le_bytes(*bytes.first_chunk()?)),
        53 => key::unpack_datetime(unsigned()?),
        _ => return None,
    };
    Some(LoggedValue::Known(value))
}

/// A little-endian number of 1 to 8 bytes.
pub(super) fn signed_number(bytes: &[u8]) -> Option<i64> {
    let number = i64::from_le_bytes(padded(bytes)?);
    let unused = 64 - 8 * bytes.len() as u32;
    Some(number.checked_shl(unused)? >> unused)
}

/// The value of a type that [may be stored outside its row](StoredType::is_large), from its content.
pub(crate) fn read_large(content: &[u8], stored: StoredType, dialect: Dialect) -> Option<LoggedValue<'_>> {
    match dialect.type_at_ce(stored.number) {
        47 => Some(LoggedValue::Known(ColumnValue::Json(json::to_text(content)?))),
        48 => {
            let (srid, rest) = content.split_at_checked(4)?;
            let (_version, shape) = rest.split_first()?;
            Some(LoggedValue::Bytes([srid, shape].concat().into()))
        }
        _ => Some(LoggedValue::Bytes(content.into())),
    }
}

/// The content of a large value, if the row holds it.
fn in_row(cell: &[u8]) -> Option<&[u8]> {
    let flags = u32::from_le_bytes(*cell.first_chunk()?);
    let start = if flags & HAS_ID_FLAG == 0 { 4 } else { 28 };
    cell.get(start..).filter(|_| flags & IN_ROW_FLAG != 0)
}
