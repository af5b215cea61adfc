//! Values as Canal itself writes them: all of them text.

use oms_core::{CivilDateTime, ColumnType, Value};

use super::{characters, declared_fraction, no_such_member};
use crate::{
    CodecError, TablePlan, json,
    number::{self, DecimalNotation, FloatValue},
    table_plan::ColumnPlan,
    temporal::{self, FractionStyle},
};

/// Appends a value as a JSON string, or `null`. Members of ENUM and SET are numbers, as in the source's log, and bytes are
/// the characters of the same numbers.
pub(crate) fn canal(
    plan: &TablePlan,
    column: &ColumnPlan,
    value: Value<'_>,
    out: &mut Vec<u8>,
) -> Result<(), CodecError> {
    let value = super::finite_or_name(value);
    if matches!(value, Value::Null | Value::Absent) {
        json::raw("null", out);
        return Ok(());
    }
    out.push(b'"');
    let fraction = FractionStyle::Digits(declared_fraction(column));
    let finite = match value {
        Value::Float(v) => number::shortest(FloatValue::Single(v), out),
        Value::Double(v) => number::shortest(FloatValue::Double(v), out),
        _ => true,
    };
    if !finite {
        return Err(no_such_member(plan, column));
    }
    match value {
        Value::Int(v) => number::signed(v, out),
        Value::UInt(v) | Value::Bit(v) | Value::Set(v) => number::unsigned(v, out),
        Value::Enum(v) => number::unsigned(u64::from(v), out),
        Value::Year(v) => temporal::padded(u64::from(v), 4, out),
        Value::Decimal(v) => number::decimal(v, DecimalNotation::Plain, out),
        Value::Text(bytes) => characters(plan, column, bytes, true, out)?,
        Value::Json(text) => json::escape(&oms_core::json::unmarked(text), out),
        Value::Bytes(bytes) | Value::Geometry(bytes) => {
            for &byte in bytes {
                json::escape(char::from(byte).encode_utf8(&mut [0; 2]), out);
            }
        }
        Value::Date(date) => temporal::date(date, out),
        Value::Time(span) => temporal::time(span, fraction, out),
        Value::DateTime(at) => temporal::date_time(at, b' ', fraction, out),
        Value::Timestamp(0) => temporal::date_time(CivilDateTime::default(), b' ', fraction, out),
        Value::Timestamp(micros) => {
            let at = CivilDateTime::from_epoch_micros(micros).ok_or_else(|| no_such_member(plan, column))?;
            temporal::date_time(at, b' ', fraction, out);
        }
        // Written above.
        Value::Null | Value::Absent | Value::Float(_) | Value::Double(_) => {}
    }
    out.push(b'"');
    Ok(())
}

/// The number of a value's type in `java.sql.Types`. An integer that its column's signed twin does not hold has the next
/// wider type.
pub(crate) fn canal_type(ty: &ColumnType, value: Value<'_>) -> i32 {
    match ty {
        ColumnType::Integer { bytes, .. } => {
            let own = [-6, 5, 4, 4, -5];
            let place = usize::from(*bytes).min(5).saturating_sub(1);
            let bound = 1u64 << (u32::from(*bytes).clamp(1, 8) * 8 - 1);
            let wide = matches!(value, Value::UInt(v) if v >= bound);
            let wider = [5, 4, 4, -5, 3];
            let all = if wide { wider } else { own };
            all.get(place).copied().unwrap_or(-5)
        }
        ColumnType::Decimal { .. } => 3,
        ColumnType::Float => 7,
        ColumnType::Double => 8,
        ColumnType::Bit { .. } => -7,
        ColumnType::Set { .. } if value == Value::Null => -2,
        ColumnType::Set { .. } => -7,
        ColumnType::Enum { .. } => 4,
        ColumnType::Date => 91,
        ColumnType::Time { .. } => 92,
        ColumnType::DateTime { .. } | ColumnType::Timestamp { .. } => 93,
        ColumnType::Char { .. } | ColumnType::Uuid | ColumnType::Inet4 | ColumnType::Inet6 => 1,
        ColumnType::VarChar { .. } | ColumnType::Year | ColumnType::Json => 12,
        ColumnType::Text { .. } => 2005,
        ColumnType::Binary { .. }
        | ColumnType::VarBinary { .. }
        | ColumnType::Blob { .. }
        | ColumnType::Geometry { .. } => 2004,
    }
}
