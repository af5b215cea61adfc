//! Maps PostgreSQL types to omsnode's, and converts values from and to the server's text format.
//!
//! COPY and pgoutput both produce that text, under the same session settings, so a row has the same bytes either way.

mod array;
mod geometry;
mod parse;
mod print;
mod substitution;
mod widening;

use oms_core::ColumnType;
use serde::{Deserialize, Serialize};

pub(crate) use parse::push;
pub(crate) use print::to_text;
pub(crate) use substitution::Substitution;
pub(crate) use widening::{can_read_as, widens};

pub(crate) const CHARSET: &str = "utf8mb4";
/// Equality by bytes, trailing spaces included, as in every deterministic collation of PostgreSQL.
pub(crate) const COLLATION: &str = "utf8mb4_0900_bin";
/// The longest VARCHAR of utf8mb4.
const MAX_VARCHAR_CHARS: u32 = 16_383;
/// Most digits of a DECIMAL, and most after its point.
const DECIMAL_LIMITS: (u32, u32) = (65, 30);

/// How the values of a type are read. Domains have the kind of their base type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TypeKind {
    Boolean,
    /// With its bytes.
    Integer(u8),
    /// `oid`.
    Unsigned,
    Float,
    Double,
    /// `bounded`: the type's own limits, not those of DECIMAL.
    Numeric {
        precision: u8,
        scale: u8,
        bounded: bool,
    },
    Money {
        scale: u8,
    },
    Date,
    /// With the digits of the fraction.
    Time(u8),
    Timestamp(u8),
    /// The instant, as the date and time in UTC: TIMESTAMP of MySQL ends in 2038, and lacks the epoch itself.
    TimestampTz(u8),
    /// `char(n)`, without its padding.
    Padded(u32),
    /// Characters, or the text of any type that has no other kind; with their most.
    Text(Option<u32>),
    Uuid,
    /// The label is the value, so that a label that is added later needs no new definition.
    Enum(Vec<String>),
    Bytes,
    Bit(u8),
    Jsonb,
    /// As a JSON array.
    Array(ArrayElementKind),
    Point,
    /// `geometry` and `geography`.
    PostGis,
    /// An `oid` of `values.large_objects`. Its text is that of the object's contents as a `bytea`.
    LargeObject,
}

/// How the elements of an array are represented in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ArrayElementKind {
    Boolean,
    Integer,
    /// The elements' text, which loses no digit.
    Text,
}

impl TypeKind {
    /// The kind of a type of `pg_catalog` with this modifier (`atttypmod`).
    pub(crate) fn built_in(name: &str, modifier: i32, money_scale: u8) -> Self {
        let given = u32::try_from(modifier).ok();
        // Lengths and precisions count a header of four bytes.
        let length = given.and_then(|n| n.checked_sub(4));
        let fraction = given.and_then(|n| u8::try_from(n).ok()).map_or(6, |n| n.min(6));
        match name {
            "bool" => Self::Boolean,
            "int2" => Self::Integer(2),
            "int4" => Self::Integer(4),
            "int8" => Self::Integer(8),
            "oid" => Self::Unsigned,
            "float4" => Self::Float,
            "float8" => Self::Double,
            "numeric" => Self::numeric(length),
            "money" => Self::Money { scale: money_scale },
            "date" => Self::Date,
            "time" => Self::Time(fraction),
            "timestamp" => Self::Timestamp(fraction),
            "timestamptz" => Self::TimestampTz(fraction),
            "bpchar" => length.map_or(Self::Text(None), Self::Padded),
            "varchar" => Self::Text(length),
            "uuid" => Self::Uuid,
            "bytea" => Self::Bytes,
            "bit" => match given.and_then(|n| u8::try_from(n).ok()) {
                Some(bits @ 1..=64) => Self::Bit(bits),
                _ => Self::Text(given),
            },
            "varbit" => Self::Text(given),
            "jsonb" => Self::Jsonb,
            "point" => Self::Point,
            "char" => Self::Text(Some(4)),
            "name" => Self::Text(Some(63)),
            "inet" | "cidr" => Self::Text(Some(43)),
            "macaddr" => Self::Text(Some(17)),
            "macaddr8" => Self::Text(Some(23)),
            "timetz" => Self::Text(Some(24)),
            "interval" => Self::Text(Some(80)),
            _ => Self::Text(None),
        }
    }

    fn numeric(modifier: Option<u32>) -> Self {
        let fitting = |precision, scale, bounded| Self::Numeric {
            precision: precision as u8,
            scale: scale as u8,
            bounded,
        };
        let Some(modifier) = modifier else {
            return fitting(DECIMAL_LIMITS.0, DECIMAL_LIMITS.1, false);
        };
        // From version 15 on the scale has a sign, in eleven bits, and may exceed the precision.
        let (precision, signed) = (modifier >> 16, ((modifier & 0x7ff) ^ 0x400).cast_signed() - 0x400);
        let scale = signed.max(0).unsigned_abs();
        let precision = (precision + signed.min(0).unsigned_abs()).max(scale);
        match precision <= DECIMAL_LIMITS.0 && scale <= DECIMAL_LIMITS.1 {
            true => fitting(precision, scale, true),
            // With a sign, a zero and the point.
            false => Self::Text(Some(precision + 3)),
        }
    }

    /// The corresponding omsnode type.
    pub(crate) fn column_type(&self) -> ColumnType {
        let (charset, collation) = (CHARSET.to_owned(), COLLATION.to_owned());
        let decimal = |precision, scale| ColumnType::Decimal {
            precision,
            scale,
            unsigned: false,
        };
        match *self {
            Self::Boolean => ColumnType::Integer {
                bytes: 1,
                unsigned: false,
            },
            Self::Integer(bytes) => ColumnType::Integer {
                bytes,
                unsigned: false,
            },
            Self::Unsigned => ColumnType::Integer {
                bytes: 4,
                unsigned: true,
            },
            Self::Float => ColumnType::Float,
            Self::Double => ColumnType::Double,
            Self::Numeric { precision, scale, .. } => decimal(precision, scale),
            Self::Money { scale } => decimal(19, scale),
            Self::Date => ColumnType::Date,
            Self::Time(fraction) => ColumnType::Time { fraction },
            Self::Timestamp(fraction) | Self::TimestampTz(fraction) => ColumnType::DateTime { fraction },
            Self::Padded(length @ ..=255) => ColumnType::Char {
                length,
                charset,
                collation,
            },
            Self::Uuid => ColumnType::Char {
                length: 36,
                charset,
                collation,
            },
            Self::Enum(_) => ColumnType::VarChar {
                length: 63,
                charset,
                collation,
            },
            Self::Padded(length @ ..=MAX_VARCHAR_CHARS) | Self::Text(Some(length @ ..=MAX_VARCHAR_CHARS)) => {
                ColumnType::VarChar {
                    length,
                    charset,
                    collation,
                }
            }
            Self::Padded(..0x40_0000) | Self::Text(Some(..0x40_0000)) => ColumnType::Text {
                tier: 3,
                charset,
                collation,
            },
            Self::Padded(_) | Self::Text(_) => ColumnType::Text {
                tier: 4,
                charset,
                collation,
            },
            Self::Bytes | Self::LargeObject => ColumnType::Blob { tier: 4 },
            Self::Bit(bits) => ColumnType::Bit { bits },
            Self::Jsonb | Self::Array(_) => ColumnType::Json,
            Self::Point => ColumnType::Geometry {
                kind: "point".to_owned(),
            },
            Self::PostGis => ColumnType::Geometry {
                kind: "geometry".to_owned(),
            },
        }
    }

    /// Whether the MySQL family can have it in a unique key, and finds rows by it reliably.
    pub(crate) fn identifies(&self) -> bool {
        !matches!(
            self,
            Self::Float
                | Self::Double
                | Self::Jsonb
                | Self::Array(_)
                | Self::Point
                | Self::PostGis
                | Self::LargeObject
        )
    }
}

#[cfg(test)]
mod tests;
