//! Encodes a value for a destination column, and refuses it if the column cannot hold it exactly.
//!
//! Servers round, pad and trim some values without an error, even in strict mode, so those cases are checked here. A pair of
//! value and column type without a known exact form is refused. Faults that strict mode does report, such as most text that
//! is too long, are left to it.

use std::borrow::Cow;

use oms_core::{
    CivilDate, CivilDateTime, ColumnType, Value, json,
    time_text::{self, FractionStyle},
};

use super::{
    form::{LiteralFormat, ValueFormat},
    literal,
    plan::{ColumnPlan, TextPath},
    redefined,
};
use crate::connection::{Flavor, ServerInfo};

/// The reason why a value cannot be written. Never contains the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UnfitValue(pub(crate) &'static str);

pub(super) const WRONG_KIND: UnfitValue =
    UnfitValue("values of the source column's type have no exact form in the destination's type");
const OUT_OF_RANGE: UnfitValue = UnfitValue("out of the range of the destination's type");
const TOO_MANY_DIGITS: UnfitValue = UnfitValue("more digits than the destination's type holds");
pub(crate) const TOO_LONG: UnfitValue = UnfitValue("longer than the destination's type allows");
const UNREPRESENTABLE: UnfitValue =
    UnfitValue("NaN, an infinity, or beyond the digits, years or dimensions that the destination has");
pub(crate) const JSON_DIGITS: UnfitValue =
    UnfitValue("a number in the document has more than 65 digits, or more than 30 behind the point");
pub(super) const UNKNOWN_MEMBER: UnfitValue = UnfitValue("not a member of the destination's ENUM or SET");
const INVALID_CHARACTER: UnfitValue =
    UnfitValue("bytes that are no characters of the source column's character set");
const PADDING: UnfitValue =
    UnfitValue("the destination's fixed length would change trailing spaces or zeros");

/// Appends the literal of a value. Returns whether strict mode would refuse it although it is exact
/// (the empty value 0 of an ENUM).
pub(crate) fn write(out: &mut Vec<u8>, column: &ColumnPlan, value: Value<'_>) -> Result<bool, UnfitValue> {
    write_as::<LiteralFormat>(out, column, value)
}

/// As [`write`], in any format. After an error, a part of the value may have been appended.
pub(crate) fn write_as<F: ValueFormat>(
    out: &mut Vec<u8>,
    column: &ColumnPlan,
    value: Value<'_>,
) -> Result<bool, UnfitValue> {
    match (value, &*column.to) {
        (Value::Null, _) => F::null(out),
        (Value::Absent, _) => return Err(UnfitValue("absent in the row image")),

        (Value::Int(v), to) => integer::<F>(out, i128::from(v), to)?,
        (Value::UInt(v), to) => integer::<F>(out, i128::from(v), to)?,
        (Value::Bit(v), to @ (ColumnType::Bit { .. } | ColumnType::Integer { .. })) => {
            integer::<F>(out, i128::from(v), to)?
        }
        (Value::Year(v), ColumnType::Year) if v == 0 || (1901..=2155).contains(&v) => {
            F::temporal(out, |out| literal::year(out, v))
        }
        (Value::Year(_), ColumnType::Year) => return Err(OUT_OF_RANGE),
        (Value::Year(v), to @ ColumnType::Integer { .. }) => integer::<F>(out, i128::from(v), to)?,
        (Value::Float(v), to) => float(out, f64::from(v), to, column.negative_zero)?,
        (Value::Double(v), to) => float(out, v, to, column.negative_zero)?,
        (
            Value::Decimal(v),
            ColumnType::Decimal {
                precision,
                scale,
                unsigned,
            },
        ) => {
            decimal(out, v, *precision, *scale, *unsigned)?;
        }

        (Value::Date(v), ColumnType::Date) => {
            let date = checked_date(v)?;
            F::temporal(out, |out| time_text::date(date, out));
        }
        (Value::Date(v), ColumnType::DateTime { fraction }) => {
            let midnight = CivilDateTime {
                date: checked_date(v)?,
                ..CivilDateTime::default()
            };
            date_time::<F>(out, midnight, *fraction);
        }
        (Value::DateTime(v), ColumnType::DateTime { fraction }) => {
            date_time::<F>(out, checked_date_time(v, *fraction)?, *fraction);
        }
        (Value::Timestamp(v), ColumnType::Timestamp { fraction }) => {
            let civil = match v {
                0 => CivilDateTime::default(),
                other => CivilDateTime::from_epoch_micros(other).ok_or(OUT_OF_RANGE)?,
            };
            date_time::<F>(out, checked_date_time(civil, *fraction)?, *fraction);
        }
        (Value::Time(v), ColumnType::Time { fraction }) => {
            let micros = (v.0.unsigned_abs() % 1_000_000) as u32;
            if !literal::fits_fraction(micros, *fraction) {
                return Err(TOO_MANY_DIGITS);
            }
            F::temporal(out, |out| {
                time_text::time(v, FractionStyle::Digits(*fraction), out)
            });
        }

        (Value::Text(v), ColumnType::Json) => document::<F>(out, column, &as_utf8(column, v)?, true),
        // A source delivers as text a value that these types cannot represent, such as NaN.
        (
            Value::Text(_),
            ColumnType::Decimal { .. }
            | ColumnType::Date
            | ColumnType::DateTime { .. }
            | ColumnType::Geometry { .. },
        ) if column.from.charset().is_none() => return Err(UNREPRESENTABLE),
        (Value::Text(v), _) => text::<F>(out, column, v)?,
        (Value::Bytes(v), to) => binary::<F>(out, v, to)?,

        (Value::Json(v), ColumnType::Json) if json::has_long_number(v) => return Err(JSON_DIGITS),
        (Value::Json(v), ColumnType::Json) => document::<F>(out, column, v, false),
        (Value::Json(v), ColumnType::Text { tier, .. }) => {
            let v = json::unmarked(v);
            fits_tier(v.len(), *tier)?;
            F::text(out, v.as_bytes());
        }

        (Value::Enum(v), _) => return enum_member::<F>(out, column, v),
        (Value::Set(v), _) => set_members::<F>(out, column, v)?,
        (Value::Geometry(v), ColumnType::Geometry { .. }) => F::bytes(out, v),
        _ => return Err(WRONG_KIND),
    }
    Ok(false)
}

/// Whether the server is known to parse every double of a JSON text exactly: MySQL 9.7 does, 5.7 and OceanBase do not.
pub(crate) fn parses_doubles_exactly(server: &ServerInfo) -> bool {
    let mut numbers = server.version.split('.').map(|n| n.parse::<u32>().unwrap_or(0));
    server.flavor == Flavor::Mysql && (numbers.next(), numbers.next()) >= (Some(9), Some(7))
}

/// Appends a document for a JSON column: its text, or an expression if parsing the text would lose digits or types. Tables
/// with JSON columns are written by statements only.
fn document<F: ValueFormat>(out: &mut Vec<u8>, column: &ColumnPlan, text: &str, plain_text: bool) {
    let parsing = json::JsonParseContext {
        plain_text,
        exact_doubles: column.exact_json_doubles,
    };
    let quote = |text: &str| {
        let mut quoted = Vec::with_capacity(text.len() + 2);
        literal::text(&mut quoted, text.as_bytes());
        String::from_utf8_lossy(&quoted).into_owned()
    };
    match json::expression(text, parsing, &quote) {
        Some(sql) => out.extend_from_slice(sql.as_bytes()),
        None => F::text(out, text.as_bytes()),
    }
}

/// Whether [`write`] has written a JSON document as an expression.
pub(super) fn is_expression(column: &ColumnPlan, written: &[u8]) -> bool {
    matches!(*column.to, ColumnType::Json) && !written.starts_with(b"'") && written != b"NULL"
}

/// Whether [`write`] would write an expression.
pub(super) fn needs_expression(column: &ColumnPlan, value: Value<'_>) -> bool {
    let mut written = Vec::new();
    matches!(*column.to, ColumnType::Json)
        && write(&mut written, column, value).is_ok()
        && is_expression(column, &written)
}

/// From this length on, a value is sent as a parameter, which avoids a literal of up to twice its length.
const LONG_VALUE_BYTES: usize = 1 << 20;

/// The bytes of a long value, if they mean the same as a parameter as they would in a literal; text is UTF-8. `None`: the
/// value is short, or needs a literal.
pub(crate) fn long_parameter<'v>(
    column: &ColumnPlan,
    value: Value<'v>,
) -> Result<Option<&'v [u8]>, UnfitValue> {
    match (value, &*column.to) {
        (Value::Bytes(v), ColumnType::Blob { tier }) if v.len() >= LONG_VALUE_BYTES => {
            fits_tier(v.len(), *tier)?;
            Ok(Some(v))
        }
        (Value::Text(v), ColumnType::Text { .. })
            if v.len() >= LONG_VALUE_BYTES && matches!(column.text, TextPath::Utf8) =>
        {
            check_trailing_spaces(column, v)?;
            std::str::from_utf8(v).map_err(|_| INVALID_CHARACTER)?;
            Ok(Some(v))
        }
        _ => Ok(None),
    }
}

/// As [`write`], but splits a TEXT or BLOB value that is longer than `max_bytes`: appends the literal of its first piece, and
/// returns those of the others, which further statements must append.
pub(crate) fn write_first_piece(
    out: &mut Vec<u8>,
    column: &ColumnPlan,
    value: Value<'_>,
    max_bytes: Option<usize>,
) -> Result<(bool, Vec<Vec<u8>>), UnfitValue> {
    if column.is_redefinable
        && column.members.is_some()
        && let Some(labels) = redefined::labels(&column.from, value)
    {
        // By number first, which refuses a member that the destination lacks.
        write(&mut Vec::new(), column, value)?;
        literal::text(out, labels.as_bytes());
        return Ok((false, Vec::new()));
    }

    let bytes: Cow<'_, [u8]> = match (value, &*column.to, max_bytes) {
        (Value::Bytes(v), ColumnType::Blob { tier }, Some(limit)) if v.len() > limit => {
            fits_tier(v.len(), *tier)?;
            Cow::Borrowed(v)
        }
        (Value::Text(v), ColumnType::Text { tier, charset, .. }, Some(limit))
            if v.len() > limit && is_utf8(charset) =>
        {
            let text = as_utf8(column, v)?.into_bytes();
            fits_tier(text.len(), *tier)?;
            Cow::Owned(text)
        }
        _ => return write(out, column, value).map(|relaxed| (relaxed, Vec::new())),
    };

    let is_text = matches!(value, Value::Text(_));
    let mut pieces = piece_literals(&bytes, is_text, max_bytes.unwrap_or(usize::MAX).max(16));
    out.extend_from_slice(&pieces.remove(0));
    Ok((false, pieces))
}

/// Splits a value into pieces of at most `max_bytes`, and returns their literals.
fn piece_literals(bytes: &[u8], is_text: bool, max_bytes: usize) -> Vec<Vec<u8>> {
    let mut pieces = Vec::new();
    let mut rest = bytes;
    while !rest.is_empty() {
        let mut end = max_bytes.min(rest.len());
        // A piece of text must not end before a UTF-8 continuation byte.
        while is_text && rest.get(end).is_some_and(|byte| byte & 0xC0 == 0x80) {
            end -= 1;
        }
        let (piece, later) = rest.split_at(end);

        let mut encoded = Vec::new();
        if is_text {
            literal::text(&mut encoded, piece)
        } else {
            literal::bytes(&mut encoded, piece)
        }
        pieces.push(encoded);
        rest = later;
    }
    pieces
}

fn integer<F: ValueFormat>(out: &mut Vec<u8>, value: i128, to: &ColumnType) -> Result<(), UnfitValue> {
    let (low, high) = match to {
        ColumnType::Integer { bytes, unsigned } => {
            let bits = u32::from(*bytes).min(8) * 8;
            if *unsigned {
                (0, (1i128 << bits) - 1)
            } else {
                (-(1i128 << (bits - 1)), (1i128 << (bits - 1)) - 1)
            }
        }
        ColumnType::Bit { bits } => (0, (1i128 << (*bits).min(64)) - 1),
        ColumnType::Decimal {
            precision,
            scale,
            unsigned,
        } => {
            let digits = u32::from(precision.saturating_sub(*scale)).min(37);
            let high = 10i128.pow(digits) - 1;
            (if *unsigned { 0 } else { -high }, high)
        }
        ColumnType::Double => (-(1i128 << 53), 1i128 << 53),
        _ => return Err(WRONG_KIND),
    };

    if !(low..=high).contains(&value) {
        return Err(OUT_OF_RANGE);
    }

    let magnitude = u64::try_from(value.unsigned_abs()).map_err(|_| OUT_OF_RANGE)?;
    if matches!(to, ColumnType::Bit { .. }) {
        F::bits(out, magnitude);
        return Ok(());
    }
    if value < 0 {
        out.push(b'-');
    }
    literal::unsigned(out, magnitude);
    Ok(())
}

fn float(out: &mut Vec<u8>, value: f64, to: &ColumnType, negative_zero: bool) -> Result<(), UnfitValue> {
    if !value.is_finite() {
        return Err(UnfitValue("NaN and infinities have no literal"));
    }
    match to {
        ColumnType::Double => {}
        ColumnType::Float if f64::from(value as f32).to_bits() == value.to_bits() => {}
        ColumnType::Float => return Err(TOO_MANY_DIGITS),
        _ => return Err(WRONG_KIND),
    }

    if value == 0.0 && value.is_sign_negative() && !negative_zero {
        return Err(UnfitValue(
            "the destination does not keep the sign of negative zero",
        ));
    }
    match to {
        ColumnType::Float => literal::single(out, value as f32),
        _ => literal::double(out, value),
    }
    Ok(())
}

fn decimal(
    out: &mut Vec<u8>,
    value: &str,
    precision: u8,
    scale: u8,
    unsigned: bool,
) -> Result<(), UnfitValue> {
    let digits = value.strip_prefix('-').unwrap_or(value);
    let (whole, decimals) = digits.split_once('.').unwrap_or((digits, ""));
    let numeric = |t: &str| t.bytes().all(|b| b.is_ascii_digit());
    if whole.is_empty() || !numeric(whole) || !numeric(decimals) {
        return Err(UnfitValue("not a decimal number"));
    }

    let significant = whole.trim_start_matches('0');
    if significant.len() > usize::from(precision.saturating_sub(scale)) {
        return Err(OUT_OF_RANGE);
    }
    if decimals.trim_end_matches('0').len() > usize::from(scale) {
        return Err(TOO_MANY_DIGITS);
    }
    let negative = value.len() > digits.len();
    if unsigned && negative && !(significant.is_empty() && decimals.bytes().all(|b| b == b'0')) {
        return Err(OUT_OF_RANGE);
    }
    out.extend_from_slice(value.as_bytes());
    Ok(())
}

fn checked_date(date: CivilDate) -> Result<CivilDate, UnfitValue> {
    if date.year <= 9_999 && date.month <= 12 && date.day <= 31 {
        Ok(date)
    } else {
        Err(OUT_OF_RANGE)
    }
}

/// Checks that a column with this many digits of a second holds a date and time.
pub(crate) fn checked_date_time(value: CivilDateTime, digits: u8) -> Result<CivilDateTime, UnfitValue> {
    checked_date(value.date)?;
    if value.hour > 23 || value.minute > 59 || value.second > 59 {
        return Err(OUT_OF_RANGE);
    }
    if !literal::fits_fraction(value.micros, digits) {
        return Err(TOO_MANY_DIGITS);
    }
    Ok(value)
}

/// Appends a date and time that was checked, with this many digits of a second.
fn date_time<F: ValueFormat>(out: &mut Vec<u8>, value: CivilDateTime, digits: u8) {
    F::temporal(out, |out| {
        time_text::date_time(value, b' ', FractionStyle::Digits(digits), out)
    });
}

/// Checks a length in bytes against a TEXT or BLOB type, whose tier is the number of its length bytes.
pub(crate) fn fits_tier(length: usize, tier: u8) -> Result<(), UnfitValue> {
    let max_bytes = (1u64 << (u32::from(tier).clamp(1, 4) * 8)) - 1;
    if length as u64 <= max_bytes {
        Ok(())
    } else {
        Err(TOO_LONG)
    }
}

fn is_utf8(charset: &str) -> bool {
    charset.starts_with("utf8")
}

fn text<F: ValueFormat>(out: &mut Vec<u8>, column: &ColumnPlan, value: &[u8]) -> Result<(), UnfitValue> {
    match &*column.to {
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. } => {}
        ColumnType::Uuid | ColumnType::Inet4 | ColumnType::Inet6 => {}
        ColumnType::Enum { members, .. } => {
            // A member is written by its number, because a label would be compared by collation.
            let label = as_utf8(column, value)?;
            let number = members.iter().position(|m| *m == label).ok_or(UNKNOWN_MEMBER)?;
            literal::unsigned(out, number as u64 + 1);
            return Ok(());
        }
        _ => return Err(WRONG_KIND),
    }

    check_trailing_spaces(column, value)?;
    match &column.text {
        TextPath::Utf8 => {
            let text = std::str::from_utf8(value).map_err(|_| INVALID_CHARACTER)?;
            // The server would refuse it, too, but without saying which row.
            if let ColumnType::VarChar { length, .. } = *column.to
                && value.len() > length as usize
                && text.chars().count() > length as usize
            {
                return Err(TOO_LONG);
            }
            F::text(out, value);
        }
        TextPath::Introducer(_, true) if value.is_ascii() => F::text(out, value),
        TextPath::Introducer(charset, _) => F::introduced(out, charset, value),
        TextPath::Decode(decoder) => {
            let converted = decoder.decode(value).map_err(|_| INVALID_CHARACTER)?;
            if let ColumnType::Text { tier, charset, .. } = &*column.to
                && is_utf8(charset)
            {
                fits_tier(converted.len(), *tier)?;
            }
            F::text(out, converted.as_bytes());
        }
    }
    Ok(())
}

fn as_utf8(column: &ColumnPlan, value: &[u8]) -> Result<String, UnfitValue> {
    let decoder = match &column.text {
        TextPath::Decode(decoder) => Some(decoder.clone()),
        TextPath::Introducer(charset, _) => oms_charset::Decoder::find(charset),
        TextPath::Utf8 => oms_charset::Decoder::find("utf8mb4"),
    };
    decoder
        .and_then(|d| d.decode(value).ok())
        .ok_or(INVALID_CHARACTER)
}

/// Strict mode refuses text that is too long, except where only spaces would be cut, which it cuts
/// silently. So only trailing spaces need care here.
fn check_trailing_spaces(column: &ColumnPlan, value: &[u8]) -> Result<(), UnfitValue> {
    let is_wide = matches!(&column.text, TextPath::Introducer(name, _) if matches!(name.as_str(), "ucs2" | "utf16" | "utf16le" | "utf32"))
        || matches!(&column.text, TextPath::Decode(decoder) if !decoder.is_ascii_compatible());
    let ends_with_space = if is_wide {
        value.ends_with(b" ") || value.ends_with(b" \0")
    } else {
        value.ends_with(b" ")
    };
    if !ends_with_space {
        return Ok(());
    }

    match &*column.to {
        ColumnType::Char { .. } => Err(PADDING),
        ColumnType::VarChar { length, .. } => {
            if value.len() <= *length as usize {
                return Ok(());
            }
            let characters = as_utf8(column, value)?.chars().count();
            if characters as u64 <= u64::from(*length) {
                Ok(())
            } else {
                Err(TOO_LONG)
            }
        }
        ColumnType::Text { tier, charset, .. } => {
            if is_utf8(charset) {
                fits_tier(as_utf8(column, value)?.len(), *tier)
            } else {
                // No character set of these servers needs more than four bytes for a character.
                let max_bytes = as_utf8(column, value)?
                    .chars()
                    .count()
                    .saturating_mul(4)
                    .max(value.len());
                fits_tier(max_bytes, *tier)
            }
        }
        _ => Ok(()),
    }
}

fn binary<F: ValueFormat>(out: &mut Vec<u8>, value: &[u8], to: &ColumnType) -> Result<(), UnfitValue> {
    match to {
        ColumnType::Binary { length } => {
            if value.len() > *length as usize {
                return Err(TOO_LONG);
            }
            if value.len() < *length as usize {
                return Err(PADDING);
            }
        }
        ColumnType::VarBinary { length } if value.len() > *length as usize => return Err(TOO_LONG),
        ColumnType::Blob { tier } => fits_tier(value.len(), *tier)?,
        ColumnType::VarBinary { .. } => {}
        _ => return Err(WRONG_KIND),
    }
    F::bytes(out, value);
    Ok(())
}

/// Appends an ENUM value. Returns whether it is the empty value, which needs the relaxed SQL mode.
fn enum_member<F: ValueFormat>(
    out: &mut Vec<u8>,
    column: &ColumnPlan,
    value: u16,
) -> Result<bool, UnfitValue> {
    if let Some(numbers) = &column.members {
        if value == 0 {
            out.push(b'0');
            return Ok(true);
        }
        let number = numbers
            .get(usize::from(value) - 1)
            .copied()
            .flatten()
            .ok_or(UNKNOWN_MEMBER)?;
        literal::unsigned(out, u64::from(number));
        return Ok(false);
    }

    let label = enum_label(column, value)?;
    match &*column.to {
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. } => {
            F::text(out, label.as_bytes());
            Ok(false)
        }
        _ => Err(WRONG_KIND),
    }
}

pub(super) fn enum_label(column: &ColumnPlan, value: u16) -> Result<&str, UnfitValue> {
    match &*column.from {
        ColumnType::Enum { members, .. } if value > 0 => members
            .get(usize::from(value) - 1)
            .map(String::as_str)
            .ok_or(UNKNOWN_MEMBER),
        ColumnType::Enum { .. } => Err(UnfitValue("the empty ENUM value has no label")),
        _ => Err(WRONG_KIND),
    }
}

fn set_members<F: ValueFormat>(out: &mut Vec<u8>, column: &ColumnPlan, value: u64) -> Result<(), UnfitValue> {
    let chosen = (0..64u32).filter(|bit| value >> bit & 1 == 1);
    if let Some(numbers) = &column.members {
        let mut bits = 0u64;
        for bit in chosen {
            let number = numbers
                .get(bit as usize)
                .copied()
                .flatten()
                .filter(|n| *n <= 64)
                .ok_or(UNKNOWN_MEMBER)?;
            bits |= 1 << (number - 1);
        }
        F::set(out, bits);
        return Ok(());
    }

    let ColumnType::Set { members, .. } = &*column.from else {
        return Err(WRONG_KIND);
    };
    let labels: Option<Vec<&str>> = chosen
        .map(|b| members.get(b as usize).map(String::as_str))
        .collect();
    let labels = labels.ok_or(UNKNOWN_MEMBER)?.join(",");
    match &*column.to {
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. } => {
            F::text(out, labels.as_bytes());
            Ok(())
        }
        _ => Err(WRONG_KIND),
    }
}
