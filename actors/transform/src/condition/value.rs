//! Types and values while a condition is evaluated.

use std::{borrow::Cow, cmp::Ordering};

use oms_core::{CivilDate, CivilDateTime};

/// The type of an expression. Every type except boolean is nullable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueType {
    /// Only NULL.
    Null,
    /// True or false.
    Truth,
    /// An integer from -2^63 to 2^64-1.
    Integer,
    /// An exact number.
    Decimal,
    /// Characters.
    Text,
    /// Bytes.
    Bytes,
    /// A date.
    Date,
    /// A date and time without a zone.
    DateTime,
    /// A span of time.
    Time,
    /// A moment: TIMESTAMP.
    Instant,
    /// Values that can only be tested for NULL.
    Opaque,
}

impl ValueType {
    /// The kind in words.
    pub(super) fn words(self) -> &'static str {
        match self {
            Self::Null => "NULL",
            Self::Truth => "a condition",
            Self::Integer => "an integer",
            Self::Decimal => "a decimal number",
            Self::Text => "a text",
            Self::Bytes => "bytes",
            Self::Date => "a date",
            Self::DateTime => "a DATETIME",
            Self::Time => "a TIME",
            Self::Instant => "a TIMESTAMP",
            Self::Opaque => "a value that can only be tested for NULL",
        }
    }
}

/// A value, borrowed from the row or the condition where possible.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ScalarValue<'v> {
    Null,
    Truth(bool),
    Integer(i128),
    Decimal(Cow<'v, str>),
    Text(Cow<'v, str>),
    Bytes(Cow<'v, [u8]>),
    Date(CivilDate),
    DateTime(CivilDateTime),
    Time(i64),
    Instant(i64),
    /// Something that is there and cannot be looked at.
    Opaque,
}

impl ScalarValue<'_> {
    /// The same value, borrowed.
    pub(super) fn borrowed(&self) -> ScalarValue<'_> {
        match self {
            ScalarValue::Decimal(v) => ScalarValue::Decimal(Cow::Borrowed(v)),
            ScalarValue::Text(v) => ScalarValue::Text(Cow::Borrowed(v)),
            ScalarValue::Bytes(v) => ScalarValue::Bytes(Cow::Borrowed(v)),
            ScalarValue::Null => ScalarValue::Null,
            ScalarValue::Truth(v) => ScalarValue::Truth(*v),
            ScalarValue::Integer(v) => ScalarValue::Integer(*v),
            ScalarValue::Date(v) => ScalarValue::Date(*v),
            ScalarValue::DateTime(v) => ScalarValue::DateTime(*v),
            ScalarValue::Time(v) => ScalarValue::Time(*v),
            ScalarValue::Instant(v) => ScalarValue::Instant(*v),
            ScalarValue::Opaque => ScalarValue::Opaque,
        }
    }

    /// The order of two values of one kind. `None`: one is NULL (or they are of two kinds, which the check excludes).
    pub(super) fn order(&self, other: &ScalarValue<'_>) -> Option<Ordering> {
        Some(match (self, other) {
            (ScalarValue::Truth(a), ScalarValue::Truth(b)) => a.cmp(b),
            (ScalarValue::Integer(a), ScalarValue::Integer(b)) => a.cmp(b),
            (ScalarValue::Decimal(a), ScalarValue::Decimal(b)) => super::decimal::compare(a, b),
            // Trailing spaces do not count; the order of UTF-8 bytes is that of code points.
            (ScalarValue::Text(a), ScalarValue::Text(b)) => {
                a.trim_end_matches(' ').cmp(b.trim_end_matches(' '))
            }
            (ScalarValue::Bytes(a), ScalarValue::Bytes(b)) => a.cmp(b),
            (ScalarValue::Date(a), ScalarValue::Date(b)) => a.cmp(b),
            (ScalarValue::DateTime(a), ScalarValue::DateTime(b)) => a.cmp(b),
            (ScalarValue::Time(a), ScalarValue::Time(b))
            | (ScalarValue::Instant(a), ScalarValue::Instant(b)) => a.cmp(b),
            _ => return None,
        })
    }

    /// Whether it is true: NULL is not, numbers are if they are not zero.
    pub(super) fn is_true(&self) -> bool {
        match self {
            ScalarValue::Truth(truth) => *truth,
            ScalarValue::Integer(n) => *n != 0,
            _ => false,
        }
    }
}
