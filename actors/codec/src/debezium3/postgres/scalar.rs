//! Writes single PostgreSQL values, from their parsed form or from the server's text.

use std::str::from_utf8;

use oms_core::{Duration, Value};

use crate::{
    connect::ValueWriter,
    debezium3::{
        BinaryMode, DecimalMode, IntervalMode,
        times::{TimeUnit, in_utc},
        values::write_binary,
    },
    number::FloatValue,
    postgres_text::{
        calendar::{self, DAY_MICROS},
        from_hex, geometry, hstore, interval, numeric,
    },
    temporal::{self, FractionStyle},
};

/// The representation of a value that is no array, or of an array's elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScalarForm {
    Boolean,
    Integer,
    Float,
    Double,
    /// Without a scale, each value has its own.
    Decimal {
        mode: DecimalMode,
        scale: Option<usize>,
    },
    /// With the scale of the source's locale, and that of the messages.
    Money {
        mode: DecimalMode,
        stored: usize,
        scale: usize,
    },
    Date(TimeUnit),
    Time(TimeUnit),
    ZonedTime,
    Timestamp(TimeUnit),
    /// With the digits of the fraction.
    ZonedTimestamp(u8),
    Interval(IntervalMode),
    Text,
    /// `char(n)`, with its length.
    Padded(usize),
    Binary(BinaryMode),
    Bits,
    Hstore,
    Point,
    Geometry,
    Vector {
        is_double: bool,
    },
}

impl ScalarForm {
    /// Whether the schema has a value for this text.
    pub(super) fn holds(self, text: &[u8]) -> bool {
        match self {
            Self::Decimal {
                mode: DecimalMode::Precise,
                ..
            } => from_utf8(text).is_ok_and(numeric::is_finite),
            // Otherwise it is the number of a large object that was captured before its column was named.
            Self::Binary(_) => text.starts_with(b"\\x"),
            _ => true,
        }
    }

    /// Whether a timestamp exceeds the 64 bits of its unit.
    pub(super) fn overflows(self, value: Value<'_>) -> bool {
        let factor = match self {
            Self::Timestamp(TimeUnit::Nanos) => 1_000,
            Self::Timestamp(TimeUnit::Micros) if matches!(value, Value::Text(_)) => 1,
            _ => return false,
        };
        let micros = match value {
            Value::DateTime(at) => at.to_epoch_micros().map(i128::from),
            Value::Text(text) => from_utf8(text).ok().and_then(calendar::micros),
            _ => None,
        };
        micros.is_some_and(|micros| i64::try_from(micros * factor).is_err())
    }

    /// Writes a value that is not NULL. `None` if the type has no such value.
    #[inline]
    pub(super) fn write(self, value: Value<'_>, writer: &mut ValueWriter<'_>) -> Option<()> {
        match (self, value) {
            (Self::Integer, Value::Int(number)) => writer.integer(number),
            (_, Value::Text(bytes)) => self.write_text(from_utf8(bytes).ok()?, writer)?,
            (Self::Integer, Value::UInt(number)) => writer.integer(number.try_into().ok()?),
            (Self::Boolean, Value::Int(number)) => writer.boolean(number != 0),
            (Self::Boolean, Value::Bit(bits)) => writer.boolean(bits != 0),
            (Self::Float, Value::Float(number)) => writer.float(FloatValue::Single(number)).then_some(())?,
            (Self::Double, Value::Double(number)) => writer.float(FloatValue::Double(number)).then_some(())?,
            (Self::Decimal { mode, scale }, Value::Decimal(digits)) => {
                write_decimal(mode, scale, digits, writer)?
            }
            (Self::Money { mode, scale, .. }, Value::Decimal(digits)) => {
                write_decimal(mode, Some(scale), digits, writer)?
            }
            (Self::Date(unit), Value::Date(date)) => write_date(unit, temporal::epoch_days(date)?, writer)?,
            (Self::Time(unit), Value::Time(span)) => unit.write_time(span.0, writer)?,
            (_, Value::DateTime(at)) => self.write_timestamp(at.to_epoch_micros()?.into(), writer)?,
            (Self::Text, Value::Json(document)) => writer.text(document),
            (Self::Binary(mode), Value::Bytes(bytes)) => write_binary(mode, bytes, writer).ok()?,
            (Self::Bits, Value::Bit(bits)) => write_bits(&bits.to_le_bytes(), writer),
            _ => return None,
        }
        Some(())
    }

    /// Writes the value of the server's text. `None` if the type has no such value.
    pub(super) fn write_text(self, text: &str, writer: &mut ValueWriter<'_>) -> Option<()> {
        match self {
            Self::Text => writer.text(text),
            Self::Padded(length) => {
                let padding = " ".repeat(length.saturating_sub(text.chars().count()));
                writer.text(&[text, padding.as_str()].concat());
            }
            Self::Boolean => writer.boolean(matches!(text, "t" | "true" | "1")),
            Self::Integer => writer.integer(text.parse().ok()?),
            Self::Float => writer
                .float(FloatValue::Single(text.parse().ok()?))
                .then_some(())?,
            Self::Double => writer
                .float(FloatValue::Double(text.parse().ok()?))
                .then_some(())?,
            Self::Decimal { mode, scale } => write_decimal(mode, scale, text, writer)?,
            Self::Money { mode, stored, scale } => {
                write_decimal(mode, Some(scale), &numeric::money(text, stored), writer)?
            }
            Self::Date(unit) => write_date(unit, calendar::days(text)?, writer)?,
            Self::Time(unit) => unit.write_time(calendar::time_of_day(text)?, writer)?,
            Self::ZonedTime => {
                let of_day = Duration(calendar::time_of_day(text)?.rem_euclid(DAY_MICROS));
                in_utc(writer, |out| temporal::time(of_day, FractionStyle::Trimmed, out))?;
            }
            Self::ZonedTimestamp(_) if text.ends_with("infinity") => writer.text(text),
            Self::Timestamp(_) | Self::ZonedTimestamp(_) => {
                self.write_timestamp(calendar::micros(text)?, writer)?
            }
            Self::Interval(IntervalMode::Numeric) => writer.integer(interval::micros(text)?),
            Self::Interval(IntervalMode::String) => writer.text(&interval::iso_text(text)?),
            Self::Binary(mode) => write_binary(mode, &from_hex(text.strip_prefix("\\x")?)?, writer).ok()?,
            Self::Bits => {
                let byte = |digits: &[u8]| u8::from_str_radix(from_utf8(digits).ok()?, 2).ok();
                let bytes: Option<Vec<u8>> = text.as_bytes().rchunks(8).map(byte).collect();
                write_bits(&bytes?, writer);
            }
            Self::Hstore => writer.text(&hstore::to_json(text)?),
            Self::Point => geometry::write_point(text, writer)?,
            Self::Geometry => geometry::write_geometry(text, writer)?,
            Self::Vector { is_double } => {
                let form = if is_double { Self::Double } else { Self::Float };
                let numbers: Vec<&str> = text.trim_matches(['[', ']']).split_terminator(',').collect();
                writer.array(&numbers, |number, writer| form.write_text(number, writer))?;
            }
        }
        Some(())
    }

    /// Writes what Debezium puts into a required field that has neither a value nor a default.
    pub(super) fn write_zero(self, writer: &mut ValueWriter<'_>) -> Option<()> {
        match self {
            Self::Padded(_) => Self::Text.write_text("", writer),
            Self::ZonedTimestamp(_) => Self::ZonedTimestamp(0).write_text(self.zero_text(), writer),
            _ => self.write_text(self.zero_text(), writer),
        }
    }

    /// The server's text of the type's zero or empty value.
    pub(super) fn zero_text(self) -> &'static str {
        match self {
            Self::Boolean
            | Self::Integer
            | Self::Float
            | Self::Double
            | Self::Decimal { .. }
            | Self::Money { .. } => "0",
            Self::Date(_) | Self::Timestamp(_) | Self::ZonedTimestamp(_) => "1970-01-01",
            Self::Time(_) | Self::ZonedTime => "00:00:00",
            Self::Interval(_) => "PT0S",
            Self::Text | Self::Padded(_) | Self::Bits | Self::Hstore => "",
            Self::Binary(_) => "\\x",
            Self::Point => "(0,0)",
            // An empty collection.
            Self::Geometry => "010700000000000000",
            Self::Vector { .. } => "[]",
        }
    }

    fn write_timestamp(self, micros: i128, writer: &mut ValueWriter<'_>) -> Option<()> {
        let fraction = match self {
            Self::ZonedTimestamp(digits) => FractionStyle::Digits(digits),
            Self::Timestamp(TimeUnit::Iso) => FractionStyle::Trimmed,
            Self::Timestamp(unit) => return unit.write_timestamp(calendar::saturated(micros), writer),
            _ => return None,
        };
        in_utc(writer, |out| calendar::write_date_time(micros, fraction, out))
    }
}

fn write_date(unit: TimeUnit, days: i64, writer: &mut ValueWriter<'_>) -> Option<()> {
    if unit == TimeUnit::Iso {
        return in_utc(writer, |out| calendar::write_date(days, out));
    }
    if unit == TimeUnit::Connect && writer.in_header {
        return unit.write_date(days.checked_mul(86_400_000_000)?, writer);
    }
    writer.integer(days);
    Some(())
}

/// Writes bytes, the lowest first, without the zeros at their end.
fn write_bits(bytes: &[u8], writer: &mut ValueWriter<'_>) {
    let length = bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1);
    writer.bytes(bytes.get(..length).unwrap_or_default());
}

fn write_decimal(
    mode: DecimalMode,
    scale: Option<usize>,
    text: &str,
    writer: &mut ValueWriter<'_>,
) -> Option<()> {
    match (mode, scale, text) {
        (DecimalMode::Double, ..) => writer
            .float(FloatValue::Double(text.parse().ok()?))
            .then_some(())?,
        (DecimalMode::String, _, "NaN") => writer.text("NAN"),
        (DecimalMode::String, _, "Infinity") => writer.text("POSITIVE_INFINITY"),
        (DecimalMode::String, _, "-Infinity") => writer.text("NEGATIVE_INFINITY"),
        _ if !numeric::is_finite(text) => return None,
        (DecimalMode::String, None, _) => writer.text(text),
        (DecimalMode::String, Some(scale), _) => writer.text(&numeric::rescaled(text, scale)),
        (DecimalMode::Precise, Some(scale), _) if writer.in_header => {
            writer
                .out
                .extend_from_slice(numeric::rescaled(text, scale).as_bytes());
        }
        (DecimalMode::Precise, Some(scale), _) => {
            crate::binary::write_unscaled(&numeric::rescaled(text, scale), writer)?
        }
        (DecimalMode::Precise, None, _) => {
            let digits = numeric::trimmed(text);
            writer.open();
            writer.field(b"\"scale\":");
            writer.integer(numeric::scale(digits).try_into().ok()?);
            writer.field(b"\"value\":");
            crate::binary::write_unscaled(digits, writer)?;
            writer.close();
        }
    }
    Some(())
}
