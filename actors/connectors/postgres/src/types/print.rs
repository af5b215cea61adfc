//! Prints values in the server's text format.

use oms_core::{CivilDate, CivilDateTime, Value, json};

use super::{TypeKind, array, geometry};

/// The text of a value for a column of this kind, under the settings of [`crate::connection::Session`]; `None` for NULL. The
/// inverse of [`super::push`]. Characters must be UTF-8, and members of ENUM and SET given as their labels.
///
/// # Errors
/// Why the column cannot have the value, without the value.
pub(crate) fn to_text(kind: &TypeKind, value: Value<'_>) -> Result<Option<String>, &'static str> {
    const KIND: &str = "the value has no form in the column's type";
    let text = match (value, kind) {
        (Value::Null, _) => return Ok(None),
        (Value::Absent, _) => return Err("absent in the row image"),
        (Value::Int(0) | Value::UInt(0) | Value::Bit(0), TypeKind::Boolean) => "f".to_owned(),
        (Value::Int(1) | Value::UInt(1) | Value::Bit(1), TypeKind::Boolean) => "t".to_owned(),
        (_, TypeKind::Boolean) => return Err("a boolean is 0 or 1"),
        (Value::Int(number), _) => number.to_string(),
        (Value::Bit(bits), TypeKind::Bit(width)) => format!("{bits:0width$b}", width = usize::from(*width)),
        (Value::UInt(number) | Value::Bit(number), _) => number.to_string(),
        (Value::Year(year), _) => year.to_string(),
        (Value::Float(number), TypeKind::Float) if number.is_finite() => format!("{number:e}"),
        (Value::Float(number), _) => real(number.into()),
        (Value::Double(number), _) => real(number),
        (Value::Decimal(digits), TypeKind::Money { .. }) => money(digits).ok_or(KIND)?,
        (Value::Decimal(digits), TypeKind::Numeric { bounded: false, .. }) if digits.contains('.') => {
            digits.trim_end_matches('0').trim_end_matches('.').to_owned()
        }
        (Value::Decimal(digits), _) => digits.to_owned(),
        (Value::Date(day), _) => date(day)?,
        (Value::DateTime(moment), TypeKind::TimestampTz(_)) => date_time(moment)? + "+00",
        (Value::DateTime(moment), _) => date_time(moment)?,
        (Value::Timestamp(0), _) => return Err(NO_DATE),
        (Value::Timestamp(micros), _) => {
            date_time(CivilDateTime::from_epoch_micros(micros).ok_or(NO_DATE)?)? + "+00"
        }
        (Value::Time(span), _) => format!("{span:.6}"),
        (Value::Json(document), TypeKind::Array(_)) => {
            array::from_json(document).ok_or("the document is no JSON array")?
        }
        (Value::Json(document), _) => json::unmarked(document).into_owned(),
        (Value::Text(bytes), _) => {
            let text = std::str::from_utf8(bytes).map_err(|_| "bytes that are not UTF-8")?;
            match kind {
                // MariaDB keeps JSON as text.
                TypeKind::Array(_) => array::from_json(text).ok_or("the text is no JSON array")?,
                _ => text.to_owned(),
            }
        }
        (Value::Bytes(bytes), TypeKind::Bytes | TypeKind::LargeObject) => {
            format!("\\x{}", hex::encode(bytes))
        }
        (Value::Geometry(bytes), TypeKind::Point) => {
            geometry::to_point(bytes).ok_or("the geometry is no point")?
        }
        (Value::Geometry(bytes), TypeKind::PostGis) => {
            hex::encode_upper(geometry::to_ewkb(bytes).ok_or(KIND)?)
        }
        (Value::Bytes(_) | Value::Geometry(_) | Value::Enum(_) | Value::Set(_), _) => return Err(KIND),
    };
    match text.contains('\0') {
        true => Err("PostgreSQL has no NUL character"),
        false => Ok(Some(text)),
    }
}

const NO_DATE: &str = "a date that the calendar does not have";

fn real(number: f64) -> String {
    match number {
        f64::INFINITY => "Infinity".to_owned(),
        f64::NEG_INFINITY => "-Infinity".to_owned(),
        _ => format!("{number:e}"),
    }
}

/// The stored integer with the two digits after the point that the locale C has.
fn money(digits: &str) -> Option<String> {
    let units: i64 = digits.replace('.', "").parse().ok()?;
    let (sign, units) = (if units < 0 { "-" } else { "" }, units.unsigned_abs());
    Some(format!("{sign}{}.{:02}", units / 100, units % 100))
}

fn date(day: CivilDate) -> Result<String, &'static str> {
    match day.year > 0 && day.exists() {
        true => Ok(day.to_string()),
        false => Err(NO_DATE),
    }
}

fn date_time(at: CivilDateTime) -> Result<String, &'static str> {
    date(at.date).map(|_| format!("{at:.6}"))
}
