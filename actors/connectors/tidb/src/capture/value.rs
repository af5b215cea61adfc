//! Converts between the strings of a row image and typed values.

use std::str::FromStr;

use oms_core::{CivilDate, CivilDateTime, Column, ColumnType, Duration, Failure, RowBuilder, Value, codes};

use super::message::{LABEL, unescape};

/// Appends the value that a snapshot would give for this text.
///
/// # Errors
/// `OMS-SCHEMA-0005` when it is no value of the column's type. It never quotes the text.
pub(crate) fn push(row: &mut RowBuilder, column: &Column, text: Option<&[u8]>) -> Result<(), Failure> {
    let pushed = match text {
        Some(bytes) => push_bytes(row, &column.ty, bytes),
        None => {
            row.push(Value::Null);
            Some(())
        }
    };
    pushed.ok_or_else(|| wrong_type(column))
}

/// [`push`] for a string as the open protocol sends it: with escapes if the column is binary.
pub(crate) fn push_sent(row: &mut RowBuilder, column: &Column, sent: &[u8]) -> Result<(), Failure> {
    if !matches!(
        column.ty,
        ColumnType::Binary { .. } | ColumnType::VarBinary { .. }
    ) {
        return push(row, column, Some(sent));
    }

    let bytes = std::str::from_utf8(sent).ok().and_then(unescape);
    push(row, column, Some(&bytes.ok_or_else(|| wrong_type(column))?))
}

fn wrong_type(column: &Column) -> Failure {
    let message = format!("a value of column `{}` is not of the column's type", column.name);
    Failure::new(codes::schema::DEFINITION_DIFFERS, message)
}

fn push_bytes(row: &mut RowBuilder, ty: &ColumnType, bytes: &[u8]) -> Option<()> {
    let text = || std::str::from_utf8(bytes).ok();
    match ty {
        ColumnType::Integer { unsigned: true, .. } => row.push(Value::UInt(text()?.parse().ok()?)),
        ColumnType::Integer { .. } => row.push(Value::Int(text()?.parse().ok()?)),
        ColumnType::Decimal { scale, .. } => row.push(Value::Decimal(&oms_core::decimal_text::exact(
            text()?,
            (*scale).into(),
        )?)),
        ColumnType::Float => row.push(Value::Float(
            text()?.parse().ok().filter(|v: &f32| v.is_finite())?,
        )),
        ColumnType::Double => row.push(Value::Double(
            text()?.parse().ok().filter(|v: &f64| v.is_finite())?,
        )),
        ColumnType::Bit { .. } => row.push(Value::Bit(digits(text()?)?)),
        ColumnType::Year => row.push(Value::Year(digits(text()?)?)),
        ColumnType::Enum { members, .. } => row.push(Value::Enum(enum_number(members, text()?)?)),
        ColumnType::Set { members, .. } => row.push(Value::Set(set_number(members, text()?)?)),
        ColumnType::Date => row.push(Value::Date(date(text()?)?)),
        ColumnType::DateTime { .. } => row.push(Value::DateTime(date_time(text()?)?)),
        ColumnType::Timestamp { .. } => row.push(Value::Timestamp(match date_time(text()?)? {
            zero if zero == CivilDateTime::default() => 0,
            at => at.to_epoch_micros()?,
        })),
        ColumnType::Time { .. } => row.push(Value::Time(time(text()?)?)),
        ColumnType::Char { .. } => {
            let kept = bytes.iter().rposition(|b| *b != b' ').map_or(0, |last| last + 1);
            row.push(Value::Text(bytes.get(..kept)?));
        }
        ColumnType::VarChar { .. } | ColumnType::Text { .. } => row.push(Value::Text(bytes)),
        ColumnType::Binary { length } => {
            let mut padded = bytes.to_vec();
            padded.resize(bytes.len().max(*length as usize), 0);
            row.push(Value::Bytes(&padded));
        }
        ColumnType::VarBinary { .. } | ColumnType::Blob { .. } => row.push(Value::Bytes(bytes)),
        ColumnType::Json => row.push(Value::Json(text()?)),
        ColumnType::Geometry { .. } | ColumnType::Uuid | ColumnType::Inet4 | ColumnType::Inet6 => {
            return None;
        }
    }
    Some(())
}

/// TiDB records a default as it was written, so its case may differ from the member's.
fn member_index(members: &[String], label: &str) -> Option<usize> {
    let label = label.trim_end_matches(' ');
    let exact = members.iter().position(|member| member == label);
    exact.or_else(|| {
        members
            .iter()
            .position(|member| member.to_lowercase() == label.to_lowercase())
    })
}

fn enum_number(members: &[String], text: &str) -> Option<u16> {
    let Some(label) = text.strip_prefix(char::from(LABEL)) else {
        return digits(text);
    };
    match member_index(members, label) {
        Some(index) => u16::try_from(index + 1).ok(),
        None => label.is_empty().then_some(0),
    }
}

fn set_number(members: &[String], text: &str) -> Option<u64> {
    let Some(labels) = text.strip_prefix(char::from(LABEL)) else {
        return digits(text);
    };
    let mut labels = labels.split(',').filter(|label| !label.is_empty());
    labels.try_fold(0u64, |number, label| {
        let index = u32::try_from(member_index(members, label)?).ok()?;
        Some(number | 1u64.checked_shl(index)?)
    })
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit())
}

fn digits<T: FromStr>(text: &str) -> Option<T> {
    text.parse().ok().filter(|_| is_digits(text))
}

fn date(text: &str) -> Option<CivilDate> {
    let (year, rest) = text.split_once('-')?;
    let (month, day) = rest.split_once('-')?;
    let (year, month, day) = (digits(year)?, digits(month)?, digits(day)?);
    (year <= 9_999 && month <= 12 && day <= 31).then_some(CivilDate { year, month, day })
}

/// Hours, minutes, seconds and microseconds.
fn clock(text: &str) -> Option<(u16, u8, u8, u32)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let (hours, rest) = whole.split_once(':')?;
    let (minutes, seconds) = rest.split_once(':')?;
    let (minutes, seconds) = (digits(minutes)?, digits(seconds)?);
    let micros = digits(&format!("{fraction:0<6}"))?;
    (minutes < 60 && seconds < 60 && fraction.len() <= 6).then_some((
        digits(hours)?,
        minutes,
        seconds,
        micros,
    ))
}

fn date_time(text: &str) -> Option<CivilDateTime> {
    let (day, time) = text.split_once(' ')?;
    let (hour, minute, second, micros) = clock(time)?;
    Some(CivilDateTime {
        date: date(day)?,
        hour: u8::try_from(hour).ok().filter(|hour| *hour < 24)?,
        minute,
        second,
        micros,
    })
}

fn time(text: &str) -> Option<Duration> {
    let (sign, span) = text.strip_prefix('-').map_or((1, text), |span| (-1, span));
    let (hours, minutes, seconds, micros) = clock(span)?;
    let seconds = (i64::from(hours) * 60 + i64::from(minutes)) * 60 + i64::from(seconds);
    Some(Duration(sign * (seconds * 1_000_000 + i64::from(micros))))
}

/// The text from which [`push`] gives this value again.
pub(crate) fn text(value: Value<'_>) -> Option<Vec<u8>> {
    let date_time = |at: CivilDateTime| format!("{at:.6}");
    let text = match value {
        Value::Null | Value::Absent => return None,
        Value::Text(bytes) | Value::Bytes(bytes) | Value::Geometry(bytes) => return Some(bytes.to_vec()),
        Value::Decimal(text) | Value::Json(text) => text.to_owned(),
        Value::Int(n) => n.to_string(),
        Value::UInt(n) | Value::Bit(n) | Value::Set(n) => n.to_string(),
        Value::Year(n) | Value::Enum(n) => n.to_string(),
        Value::Float(n) => format!("{n:e}"),
        Value::Double(n) => format!("{n:e}"),
        Value::Date(day) => day.to_string(),
        Value::DateTime(at) => date_time(at),
        Value::Timestamp(0) => date_time(CivilDateTime::default()),
        Value::Timestamp(micros) => date_time(CivilDateTime::from_epoch_micros(micros).unwrap_or_default()),
        Value::Time(span) => format!("{span:.6}"),
    };
    Some(text.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_told_from_numbers() {
        let members = ["2", "1", "Three"].map(str::to_owned);
        for (text, of_enum, of_set) in [
            ("2", Some(2), Some(2)),
            ("'2", Some(1), Some(1)),
            ("'three", Some(3), Some(4)),
            ("'2,Three", None, Some(5)),
            ("'", Some(0), Some(0)),
            ("'four", None, None),
        ] {
            assert_eq!(
                (enum_number(&members, text), set_number(&members, text)),
                (of_enum, of_set),
                "{text}"
            );
        }
    }

    #[test]
    fn what_is_no_date_or_time_is_refused() {
        assert_eq!(time("-838:59:59.5"), Some(Duration(-3_020_399_500_000)));
        assert_eq!(date_time("0000-00-00 00:00:00"), Some(CivilDateTime::default()));
        for text in [
            "2020-13-01 00:00:00",
            "2020-01-01 24:00:00",
            "2020-01-01 00:00:00.1234567",
            "2020-01-01",
        ] {
            assert_eq!(date_time(text), None, "{text}");
        }
    }
}
