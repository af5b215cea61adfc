//! Chooses how to decode a column in row events, by checking its definition against its storage type.

use oms_core::{Column, ColumnType};

use crate::capture::event::{
    error::EventError,
    table_map::{StorageType, storage},
};

/// The decoding method for a column's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ColumnPlan {
    Signed {
        bytes: u8,
    },
    Unsigned {
        bytes: u8,
    },
    Decimal {
        precision: u8,
        scale: u8,
    },
    Float,
    Double,
    Bit {
        bytes: u8,
    },
    Year,
    Date,
    Time {
        fraction: u8,
    },
    OldTime,
    /// MariaDB's format with fractions before it took over MySQL's.
    MariaDbTime {
        fraction: u8,
    },
    DateTime {
        fraction: u8,
    },
    OldDateTime,
    MariaDbDateTime {
        fraction: u8,
    },
    Timestamp {
        fraction: u8,
    },
    OldTimestamp,
    MariaDbTimestamp {
        fraction: u8,
    },
    /// Characters after a length of 1 to 4 bytes.
    Text {
        prefix: u8,
    },
    Bytes {
        prefix: u8,
    },
    /// BINARY(n): the log leaves out trailing zeros.
    Padded {
        prefix: u8,
        length: u16,
    },
    /// MariaDB's compressed columns.
    CompressedText {
        prefix: u8,
    },
    CompressedBytes {
        prefix: u8,
    },
    Json,
    Geometry {
        prefix: u8,
    },
    Enum {
        bytes: u8,
        members: u16,
    },
    Set {
        bytes: u8,
    },
    Uuid,
    Inet4,
    Inet6,
}

impl ColumnPlan {
    /// Plans a column, if definition and storage type fit.
    pub(crate) fn new(column: &Column, stored: StorageType) -> Result<Self, EventError> {
        Self::for_storage_type(&column.ty, stored).ok_or_else(|| {
            EventError::definition(format!(
                "column `{}` was read as {}, but the log stores it as type {} with {:#06x}",
                column.name,
                kind_name(&column.ty),
                stored.number,
                stored.metadata
            ))
        })
    }

    /// `None`: the server does not store this type in this way.
    fn for_storage_type(ty: &ColumnType, stored: StorageType) -> Option<Self> {
        let [low, high] = stored.metadata.to_le_bytes();
        let number = stored.number;

        match ty {
            ColumnType::Integer { bytes, unsigned } => Self::for_integer(*bytes, *unsigned, number),
            ColumnType::Decimal { precision, scale, .. }
                if number == storage::NEWDECIMAL && (low, high) == (*precision, *scale) =>
            {
                let is_valid = (1..=65).contains(precision) && scale <= precision && *scale <= 38;
                is_valid.then_some(Self::Decimal {
                    precision: *precision,
                    scale: *scale,
                })
            }
            ColumnType::Float if number == storage::FLOAT && low == 4 => Some(Self::Float),
            // FLOAT(25) and above is DOUBLE.
            ColumnType::Double if number == storage::DOUBLE && low == 8 => Some(Self::Double),
            ColumnType::Bit { bits } if number == storage::BIT => {
                let stored_bits = u32::from(high) * 8 + u32::from(low);
                let is_valid = stored_bits == u32::from(*bits) && (1..=64).contains(bits);
                is_valid.then(|| Self::Bit {
                    bytes: bits.div_ceil(8),
                })
            }

            ColumnType::Year
            | ColumnType::Date
            | ColumnType::Time { .. }
            | ColumnType::DateTime { .. }
            | ColumnType::Timestamp { .. } => Self::for_temporal(ty, stored),
            ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. } => {
                Self::for_text(ty, stored)
            }
            ColumnType::Binary { .. } | ColumnType::VarBinary { .. } | ColumnType::Blob { .. } => {
                Self::for_binary(ty, stored)
            }
            ColumnType::Enum { members, .. } => Self::for_enum(members.len(), stored),
            ColumnType::Set { members, .. } => Self::for_set(members.len(), stored),

            ColumnType::Json if number == storage::JSON && low == 4 => Some(Self::Json),
            ColumnType::Geometry { .. } if number == storage::GEOMETRY && (1..=4).contains(&low) => {
                Some(Self::Geometry { prefix: low })
            }
            ColumnType::Uuid if fixed_length(stored)? == 16 => Some(Self::Uuid),
            ColumnType::Inet6 if fixed_length(stored)? == 16 => Some(Self::Inet6),
            ColumnType::Inet4 if fixed_length(stored)? == 4 => Some(Self::Inet4),
            _ => None,
        }
    }

    fn for_integer(bytes: u8, unsigned: bool, number: u8) -> Option<Self> {
        let wanted = match bytes {
            1 => storage::TINY,
            2 => storage::SHORT,
            3 => storage::INT24,
            4 => storage::LONG,
            8 => storage::LONGLONG,
            _ => return None,
        };
        if number != wanted {
            return None;
        }

        Some(if unsigned {
            Self::Unsigned { bytes }
        } else {
            Self::Signed { bytes }
        })
    }

    fn for_temporal(ty: &ColumnType, stored: StorageType) -> Option<Self> {
        let [digits, _] = stored.metadata.to_le_bytes();
        let number = stored.number;

        Some(match *ty {
            ColumnType::Year if number == storage::YEAR => Self::Year,
            ColumnType::Date if matches!(number, storage::DATE | storage::NEWDATE) => Self::Date,
            ColumnType::Time { fraction } => match number {
                storage::TIME2 if digits == fraction && fraction <= 6 => Self::Time { fraction },
                storage::TIME if fraction == 0 => Self::OldTime,
                storage::TIME if fraction <= 6 => Self::MariaDbTime { fraction },
                _ => return None,
            },
            ColumnType::DateTime { fraction } => match number {
                storage::DATETIME2 if digits == fraction && fraction <= 6 => Self::DateTime { fraction },
                storage::DATETIME if fraction == 0 => Self::OldDateTime,
                storage::DATETIME if fraction <= 6 => Self::MariaDbDateTime { fraction },
                _ => return None,
            },
            ColumnType::Timestamp { fraction } => match number {
                storage::TIMESTAMP2 if digits == fraction && fraction <= 6 => Self::Timestamp { fraction },
                storage::TIMESTAMP if fraction == 0 => Self::OldTimestamp,
                storage::TIMESTAMP if fraction <= 6 => Self::MariaDbTimestamp { fraction },
                _ => return None,
            },
            _ => return None,
        })
    }

    fn for_text(ty: &ColumnType, stored: StorageType) -> Option<Self> {
        // The metadata of a VARCHAR is its length in bytes. That of a TEXT is the size of its length prefix.
        let max_length = u32::from(stored.metadata);
        let [prefix, _] = stored.metadata.to_le_bytes();

        Some(match ty {
            ColumnType::Char { length, charset, .. } => {
                let bytes = fixed_length(stored)?;
                fits(*length, charset, bytes)?;
                Self::Text {
                    prefix: prefix_bytes(bytes),
                }
            }
            ColumnType::VarChar { length, charset, .. } => match stored.number {
                storage::VARCHAR | storage::VAR_STRING => {
                    fits(*length, charset, max_length)?;
                    Self::Text {
                        prefix: prefix_bytes(max_length),
                    }
                }
                storage::VARCHAR_COMPRESSED => Self::CompressedText {
                    prefix: prefix_bytes(max_length),
                },
                _ => return None,
            },
            ColumnType::Text { tier, .. } if prefix == *tier && (1..=4).contains(&prefix) => {
                match stored.number {
                    storage::BLOB => Self::Text { prefix },
                    storage::BLOB_COMPRESSED => Self::CompressedText { prefix },
                    _ => return None,
                }
            }
            _ => return None,
        })
    }

    fn for_binary(ty: &ColumnType, stored: StorageType) -> Option<Self> {
        // The metadata of a VARBINARY is its length. That of a BLOB is the size of its length prefix.
        let max_length = u32::from(stored.metadata);
        let [prefix, _] = stored.metadata.to_le_bytes();

        Some(match ty {
            ColumnType::Binary { length } => {
                let bytes = fixed_length(stored)?;
                if bytes != *length {
                    return None;
                }
                Self::Padded {
                    prefix: prefix_bytes(bytes),
                    length: u16::try_from(bytes).ok()?,
                }
            }
            ColumnType::VarBinary { length } => match stored.number {
                storage::VARCHAR | storage::VAR_STRING if max_length == *length => Self::Bytes {
                    prefix: prefix_bytes(max_length),
                },
                storage::VARCHAR_COMPRESSED => Self::CompressedBytes {
                    prefix: prefix_bytes(max_length),
                },
                _ => return None,
            },
            ColumnType::Blob { tier } if prefix == *tier && (1..=4).contains(&prefix) => {
                match stored.number {
                    storage::BLOB => Self::Bytes { prefix },
                    storage::BLOB_COMPRESSED => Self::CompressedBytes { prefix },
                    _ => return None,
                }
            }
            _ => return None,
        })
    }

    fn for_enum(members: usize, stored: StorageType) -> Option<Self> {
        let bytes = pack_length(stored, storage::ENUM)?;
        let members = u16::try_from(members).ok()?;
        let wanted = if members > 255 { 2 } else { 1 };
        (bytes == wanted).then_some(Self::Enum { bytes, members })
    }

    fn for_set(members: usize, stored: StorageType) -> Option<Self> {
        let bytes = pack_length(stored, storage::SET)?;
        let wanted = match members {
            0..=8 => 1,
            9..=16 => 2,
            17..=24 => 3,
            25..=32 => 4,
            33..=64 => 8,
            _ => return None,
        };

        // OceanBase's Binlog Service does not round up to 8.
        let is_valid = bytes == wanted || usize::from(bytes) == members.div_ceil(8);
        is_valid.then_some(Self::Set { bytes })
    }
}

/// The size of the length prefix for values of at most `max_length` bytes.
fn prefix_bytes(max_length: u32) -> u8 {
    if max_length > 255 { 2 } else { 1 }
}

/// The length in bytes of a fixed-length string. The length's two upper bits are mixed into the real type in the metadata.
fn fixed_length(stored: StorageType) -> Option<u32> {
    let [real_type, length] = stored.metadata.to_le_bytes();
    if stored.number != storage::STRING || real_type | 0x30 != storage::STRING {
        return None;
    }
    Some(u32::from(length) | u32::from((real_type & 0x30) ^ 0x30) << 4)
}

/// The size in bytes of an ENUM or SET, if the column is stored as the `wanted` one of the two.
fn pack_length(stored: StorageType, wanted: u8) -> Option<u8> {
    let [real_type, length] = stored.metadata.to_le_bytes();
    ((stored.number == storage::STRING || stored.number == wanted) && real_type == wanted).then_some(length)
}

/// Whether `bytes` hold `length` characters, as far as the character set is known.
fn fits(length: u32, charset: &str, bytes: u32) -> Option<()> {
    match max_bytes(charset) {
        Some(n) if length.checked_mul(n)? != bytes => None,
        _ => Some(()),
    }
}

/// Bytes of the longest character.
fn max_bytes(charset: &str) -> Option<u32> {
    Some(match charset {
        "utf8mb4" | "utf16" | "utf16le" | "utf32" | "gb18030" => 4,
        "utf8" | "utf8mb3" | "eucjpms" | "ujis" => 3,
        "gbk" | "big5" | "sjis" | "cp932" | "euckr" | "gb2312" | "ucs2" => 2,
        "latin1" | "latin2" | "latin5" | "latin7" | "ascii" | "binary" | "cp1250" | "cp1251" | "cp1256"
        | "cp1257" | "cp850" | "cp852" | "cp866" | "koi8r" | "koi8u" | "greek" | "hebrew" | "hp8"
        | "tis620" | "swe7" | "dec8" | "keybcs2" | "macce" | "macroman" | "armscii8" | "geostd8" => 1,
        _ => return None,
    })
}

fn kind_name(ty: &ColumnType) -> String {
    match ty {
        ColumnType::Enum { members, .. } => format!("ENUM of {} members", members.len()),
        ColumnType::Set { members, .. } => format!("SET of {} members", members.len()),
        other => format!("{other:?}"),
    }
}
