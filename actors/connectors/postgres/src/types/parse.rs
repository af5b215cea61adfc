//! Parses values from the server's text format.

use std::str::{FromStr, from_utf8};

use oms_core::{CivilDate, CivilDateTime, Duration, RowBuilder, Value};

use super::{TypeKind, array, geometry};

/// Appends a value that is not NULL. One that its [`oms_core::ColumnType`] lacks, such as a numeric NaN, `infinity` or a date
/// BC, is appended as its text: a filter may still leave it out, and otherwise the destination refuses it with its key.
pub(crate) fn push(row: &mut RowBuilder, kind: &TypeKind, text: &[u8], scratch: &mut Vec<u8>) {
    scratch.clear();
    row.push(value(kind, text, scratch).unwrap_or(Value::Text(text)));
}

/// As [`push`], but loses nothing of PostgreSQL's own type: arrays and geometries stay text, and a numeric without a constraint
/// keeps its own scale.
pub(super) fn push_native(row: &mut RowBuilder, kind: &TypeKind, text: &[u8], scratch: &mut Vec<u8>) {
    match kind {
        TypeKind::Array(_) | TypeKind::Point | TypeKind::PostGis => row.push(Value::Text(text)),
        TypeKind::Numeric { bounded: false, .. } if text.last().is_some_and(u8::is_ascii_digit) => {
            row.push(from_utf8(text).map_or(Value::Text(text), Value::Decimal));
        }
        _ => push(row, kind, text, scratch),
    }
}

pub(super) fn value<'v>(kind: &TypeKind, text: &'v [u8], scratch: &'v mut Vec<u8>) -> Option<Value<'v>> {
    Some(match kind {
        TypeKind::Text(_) | TypeKind::Uuid | TypeKind::Enum(_) => Value::Text(text),
        TypeKind::Padded(_) => {
            Value::Text(text.get(..text.iter().rposition(|b| *b != b' ').map_or(0, |last| last + 1))?)
        }
        TypeKind::Boolean => match text {
            b"t" => Value::Int(1),
            b"f" => Value::Int(0),
            _ => return None,
        },
        TypeKind::Integer(_) => Value::Int(number(text)?),
        TypeKind::Unsigned => Value::UInt(number(text)?),
        TypeKind::Float => Value::Float(number(text)?),
        TypeKind::Double => Value::Double(number(text)?),
        TypeKind::Numeric { precision, scale, .. } => decimal(text, *precision, *scale, scratch)?,
        TypeKind::Money { scale } => money(text, *scale, scratch)?,
        TypeKind::Date => Value::Date(date(text)?),
        TypeKind::Time(_) => {
            let (hour, minute, second, micros) = time(text)?;
            let seconds = (i64::from(hour) * 60 + i64::from(minute)) * 60 + i64::from(second);
            Value::Time(Duration(seconds * 1_000_000 + i64::from(micros)))
        }
        TypeKind::Timestamp(_) => date_time(text)?,
        TypeKind::TimestampTz(_) => date_time(text.strip_suffix(b"+00")?)?,
        // A number, which was captured before the column was named.
        TypeKind::LargeObject if !text.starts_with(b"\\x") => return None,
        TypeKind::Bytes | TypeKind::LargeObject => {
            bytea(text, scratch)?;
            Value::Bytes(scratch)
        }
        TypeKind::Bit(_) => Value::Bit(u64::from_str_radix(from_utf8(text).ok()?, 2).ok()?),
        TypeKind::Jsonb => Value::Json(from_utf8(text).ok()?),
        TypeKind::Array(element) => {
            array::to_json(text, *element, scratch)?;
            Value::Json(from_utf8(scratch).ok()?)
        }
        TypeKind::Point => {
            geometry::from_point(from_utf8(text).ok()?, scratch)?;
            Value::Geometry(scratch)
        }
        TypeKind::PostGis => {
            geometry::from_ewkb(&hex::decode(text).ok()?, scratch)?;
            Value::Geometry(scratch)
        }
    })
}

fn number<T: FromStr>(text: &[u8]) -> Option<T> {
    from_utf8(text).ok()?.parse().ok()
}

/// Parses at most nine digits.
fn digits(text: &[u8]) -> Option<u32> {
    text.iter().try_fold(0, |sum, byte| {
        byte.is_ascii_digit().then(|| sum * 10 + u32::from(byte - b'0'))
    })
}

fn two_digits(tens: u8, ones: u8) -> Option<u8> {
    digits(&[tens, ones])?.try_into().ok()
}

/// With exactly `scale` digits after the point.
fn decimal<'v>(text: &[u8], precision: u8, scale: u8, out: &'v mut Vec<u8>) -> Option<Value<'v>> {
    let (whole, fraction) = text.split_at(text.iter().position(|b| *b == b'.').unwrap_or(text.len()));
    let (unsigned, fraction) = (
        whole.strip_prefix(b"-").unwrap_or(whole),
        fraction.get(1..).unwrap_or_default(),
    );
    let scale = usize::from(scale);
    let (kept, cut) = fraction.split_at(scale.min(fraction.len()));
    let is_number = !unsigned.is_empty() && unsigned.iter().chain(kept).all(u8::is_ascii_digit);
    let fits = unsigned == b"0" || unsigned.len() + scale <= usize::from(precision);
    if !is_number || !fits || cut.iter().any(|digit| *digit != b'0') {
        return None;
    }
    out.extend_from_slice(whole);
    if scale > 0 {
        out.push(b'.');
        out.extend_from_slice(kept);
        out.resize(out.len() + scale - kept.len(), b'0');
    }
    from_utf8(out).ok().map(Value::Decimal)
}

/// The locale C prints the stored integer as `-$1,234.56`, wherever the application's locale has the point.
fn money<'v>(text: &[u8], scale: u8, out: &'v mut Vec<u8>) -> Option<Value<'v>> {
    let units: u64 = number(
        &text
            .iter()
            .copied()
            .filter(u8::is_ascii_digit)
            .collect::<Vec<_>>(),
    )?;
    let scale = usize::from(scale);
    if text.starts_with(b"-") || text.starts_with(b"(") {
        out.push(b'-');
    }
    out.extend_from_slice(format!("{units:0width$}", width = scale + 1).as_bytes());
    if scale > 0 {
        out.insert(out.len() - scale, b'.');
    }
    from_utf8(out).ok().map(Value::Decimal)
}

fn date(text: &[u8]) -> Option<CivilDate> {
    let &[a, b, c, d, b'-', e, f, b'-', g, h] = text else {
        return None;
    };
    Some(CivilDate {
        year: digits(&[a, b, c, d])?.try_into().ok()?,
        month: two_digits(e, f)?,
        day: two_digits(g, h)?,
    })
}

fn time(text: &[u8]) -> Option<(u8, u8, u8, u32)> {
    let &[a, b, b':', c, d, b':', e, f, ref rest @ ..] = text else {
        return None;
    };
    let micros = match rest {
        [] => 0,
        [b'.', fraction @ ..] if fraction.len() <= 6 => {
            digits(fraction)? * 10u32.pow(6 - fraction.len() as u32)
        }
        _ => return None,
    };
    Some((two_digits(a, b)?, two_digits(c, d)?, two_digits(e, f)?, micros))
}

fn date_time(text: &[u8]) -> Option<Value<'static>> {
    let (day, rest) = text.split_at_checked(10)?;
    let (hour, minute, second, micros) = time(rest.strip_prefix(b" ")?)?;
    Some(Value::DateTime(CivilDateTime {
        date: date(day)?,
        hour,
        minute,
        second,
        micros,
    }))
}

/// The hex format, or the escape format of servers before 9.0.
fn bytea(mut text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    if let Some(digits) = text.strip_prefix(b"\\x") {
        out.resize(digits.len() / 2, 0);
        return hex::decode_to_slice(digits, out).ok();
    }
    loop {
        let (byte, rest) = match text {
            [] => return Some(()),
            [b'\\', b'\\', rest @ ..] => (b'\\', rest),
            [b'\\', rest @ ..] => {
                let (octal, rest) = rest.split_at_checked(3)?;
                (u8::from_str_radix(from_utf8(octal).ok()?, 8).ok()?, rest)
            }
            [byte, rest @ ..] => (*byte, rest),
        };
        out.push(byte);
        text = rest;
    }
}
