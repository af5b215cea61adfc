//! Values as Maxwell itself writes them.

use oms_core::{CivilDateTime, Value};

use super::{characters, declared_fraction, enum_member, no_such_member, set_members, well_known};
use crate::{
    CodecError, TablePlan, binary, json,
    number::{self, DecimalNotation, FloatValue},
    table_plan::ColumnPlan,
    temporal::{self, FractionStyle},
    wkt,
};

/// Appends a value as JSON.
pub(crate) fn maxwell(
    plan: &TablePlan,
    column: &ColumnPlan,
    value: Value<'_>,
    out: &mut Vec<u8>,
) -> Result<(), CodecError> {
    let value = super::finite_or_name(value);
    let broken = || no_such_member(plan, column);
    let sure = |done: bool| if done { Ok(()) } else { Err(broken()) };
    let fraction = FractionStyle::Digits(declared_fraction(column));
    match value {
        Value::Null | Value::Absent | Value::Enum(0) => json::raw("null", out),
        Value::Int(v) => number::signed(v, out),
        Value::UInt(v) | Value::Bit(v) => number::unsigned(v, out),
        Value::Year(v) => number::unsigned(u64::from(v), out),
        Value::Decimal(v) => number::decimal(v, DecimalNotation::Java, out),
        Value::Float(v) => sure(number::shortest(FloatValue::Single(v), out))?,
        Value::Double(v) => sure(number::shortest(FloatValue::Double(v), out))?,
        Value::Enum(v) => json::string(enum_member(plan, column, v)?, out),
        Value::Set(bits) => json::array(set_members(plan, column, bits)?, out),
        // JSON is embedded in the message, not quoted.
        Value::Json(text) => json::raw(&oms_core::json::unmarked(text), out),
        Value::Text(bytes) => quoted(out, |out| characters(plan, column, bytes, true, out))?,
        Value::Bytes(bytes) => quoted(out, |out| {
            binary::base64(bytes, out);
            Ok(())
        })?,
        Value::Geometry(bytes) => quoted(out, |out| {
            wkt::well_known_text(well_known(bytes), out).ok_or_else(broken)
        })?,
        Value::Date(date) => quoted(out, |out| {
            temporal::date(date, out);
            Ok(())
        })?,
        Value::Time(span) => quoted(out, |out| {
            temporal::time(span, fraction, out);
            Ok(())
        })?,
        Value::DateTime(at) => quoted(out, |out| {
            temporal::date_time(at, b' ', fraction, out);
            Ok(())
        })?,
        Value::Timestamp(micros) => {
            let at = match micros {
                0 => CivilDateTime::default(),
                _ => CivilDateTime::from_epoch_micros(micros).ok_or_else(broken)?,
            };
            quoted(out, |out| {
                temporal::date_time(at, b' ', fraction, out);
                Ok(())
            })?;
        }
    }
    Ok(())
}

fn quoted(
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), CodecError>,
) -> Result<(), CodecError> {
    out.push(b'"');
    write(out)?;
    out.push(b'"');
    Ok(())
}
