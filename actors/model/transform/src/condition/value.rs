//! Types and values while a condition is evaluated.

use std::{borrow::Cow, cmp::Ordering};

use oms_core::{CivilDate, CivilDateTime};

/// The type of an expression. Every type is nullable.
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
    /// A point in time: TIMESTAMP.
    Instant,
    /// Values that can only be tested for NULL.
    Opaque,
}

impl ValueType {
    /// The type's name in error messages.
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
    /// Borrows the value.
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
            (
                ScalarValue::Text(text),
                ScalarValue::Date(_) | ScalarValue::DateTime(_) | ScalarValue::Decimal(_),
            ) => out_of_range_order(text, other),
            (
                ScalarValue::Date(_) | ScalarValue::DateTime(_) | ScalarValue::Decimal(_),
                ScalarValue::Text(text),
            ) => out_of_range_order(text, self).reverse(),
            _ => return None,
        })
    }

    /// Whether the value is true, as numbers are if they are not zero. `None` for NULL.
    pub(super) fn truth(&self) -> Option<bool> {
        match self {
            ScalarValue::Truth(truth) => Some(*truth),
            ScalarValue::Integer(n) => Some(*n != 0),
            _ => None,
        }
    }
}

impl From<Option<bool>> for ScalarValue<'_> {
    fn from(truth: Option<bool>) -> Self {
        truth.map_or(Self::Null, Self::Truth)
    }
}

/// Orders PostgreSQL's text of a value that its column's type lacks against one that it has, as the server does: NaN is
/// above all numbers.
fn out_of_range_order(text: &str, other: &ScalarValue<'_>) -> Ordering {
    match (super::decimal::read(text), other) {
        (Some(number), ScalarValue::Decimal(other)) => super::decimal::compare(number, other),
        _ if text.starts_with('-') || text.ends_with(" BC") => Ordering::Less,
        _ => Ordering::Greater,
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Ordering::{Greater, Less};

    use super::*;

    #[test]
    fn values_beyond_a_type_have_the_order_of_postgresql() {
        let date = ScalarValue::Date(CivilDate {
            year: 2024,
            month: 3,
            day: 5,
        });
        let number = ScalarValue::Decimal("1.5".into());
        for (text, other, order) in [
            ("infinity", &date, Greater),
            ("12345-01-01", &date, Greater),
            ("-infinity", &date, Less),
            ("0044-03-15 BC", &date, Less),
            ("NaN", &number, Greater),
            ("-Infinity", &number, Less),
            ("0.33333333333333333333333333333333333", &number, Less),
        ] {
            let value = ScalarValue::Text(text.into());
            assert_eq!(value.order(other), Some(order), "{text}");
            assert_eq!(other.order(&value), Some(order.reverse()), "{text}");
        }
    }
}
