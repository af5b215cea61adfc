//! Encodes column values for the formats Default, Canal, DataWorks, SharePlex and Maxwell, and for message keys.

use oms_core::{CivilDateTime, Value};

use super::{
    ValueOptions, ValueStyle, characters, declared_bits, declared_fraction, enum_member, no_such_member,
    set_members, well_known,
};
use crate::{
    CodecError, TablePlan, binary, json,
    number::{self, DecimalNotation, FloatValue},
    table_plan::ColumnPlan,
    temporal::{self, FractionStyle},
};

/// The output form of a value: JSON, raw text or escaped text.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ValueForm {
    /// JSON.
    Json(ValueOptions),
    /// Bare text, as message keys have it; whether of a row of full synchronization.
    Text {
        /// Whether bit fields keep their leading zero bytes.
        full: bool,
    },
    /// The text of `Text`, escaped for the inside of a JSON string.
    Escaped {
        /// As in `Text`.
        full: bool,
    },
}

/// Appends a value.
pub(crate) fn sheet(
    plan: &TablePlan,
    column: &ColumnPlan,
    value: Value<'_>,
    form: ValueForm,
    out: &mut Vec<u8>,
) -> Result<(), CodecError> {
    let value = super::finite_or_name(value);
    let (style, full, quoted, escaped) = match form {
        ValueForm::Json(options) => (options.style, options.full, true, true),
        ValueForm::Text { full } => (ValueStyle::Sheet, full, false, false),
        ValueForm::Escaped { full } => (ValueStyle::Sheet, full, false, true),
    };
    let notation = if style == ValueStyle::Plain {
        DecimalNotation::Plain
    } else {
        DecimalNotation::Java
    };
    let finite = |ok: bool| {
        if ok {
            Ok(())
        } else {
            Err(no_such_member(plan, column))
        }
    };
    // Numbers need no quotes.
    match value {
        Value::Null | Value::Absent => {
            json::raw("null", out);
            return Ok(());
        }
        Value::Int(v) => {
            number::signed(v, out);
            return Ok(());
        }
        Value::UInt(v) => {
            number::unsigned(v, out);
            return Ok(());
        }
        Value::Year(v) => {
            number::unsigned(u64::from(v), out);
            return Ok(());
        }
        Value::Decimal(v) => {
            number::decimal(v, notation, out);
            return Ok(());
        }
        Value::Float(v) => return finite(number::significant(FloatValue::Single(v), notation, out)),
        Value::Double(v) => return finite(number::significant(FloatValue::Double(v), notation, out)),
        Value::Set(bits) if style == ValueStyle::Maxwell => {
            json::array(set_members(plan, column, bits)?, out);
            return Ok(());
        }
        _ => {}
    }
    if quoted {
        out.push(b'"');
    }
    let put = |text: &str, out: &mut Vec<u8>| {
        if escaped {
            json::escape(text, out);
        } else {
            out.extend_from_slice(text.as_bytes());
        }
    };
    match value {
        Value::Text(bytes) => characters(plan, column, bytes, escaped, out)?,
        Value::Json(text) => put(&oms_core::json::unmarked(text), out),
        Value::Enum(number) => put(enum_member(plan, column, number)?, out),
        Value::Set(bits) => {
            for (i, member) in set_members(plan, column, bits)?.enumerate() {
                if i > 0 {
                    out.push(b',');
                }
                put(member, out);
            }
        }
        Value::Bytes(bytes) => binary::base64(bytes, out),
        Value::Geometry(bytes) => {
            let extended = plan.extends_wkb.then(|| binary::extended_wkb(bytes)).flatten();
            binary::base64(extended.as_deref().unwrap_or(well_known(bytes)), out);
        }
        Value::Bit(bits) => {
            let declared = declared_bits(plan, column, value)?;
            binary::base64(binary::bit_bytes(&bits.to_be_bytes(), declared, full), out);
        }
        Value::Date(date) => temporal::date(date, out),
        Value::Time(span) => temporal::time(span, FractionStyle::Trimmed, out),
        Value::DateTime(at) => {
            let fraction = match style {
                // An invalid date is written as the source has it.
                _ if !at.date.exists() => FractionStyle::Digits(declared_fraction(column)),
                ValueStyle::Maxwell => FractionStyle::Digits(6),
                _ => FractionStyle::Trimmed,
            };
            temporal::date_time(at, b' ', fraction, out);
        }
        Value::Timestamp(0) => json::raw("0000-00-00 00:00:00", out),
        Value::Timestamp(micros) if style == ValueStyle::Maxwell => {
            let at = CivilDateTime::from_epoch_micros(micros).ok_or_else(|| no_such_member(plan, column))?;
            temporal::date_time(at, b' ', FractionStyle::Digits(6), out);
        }
        Value::Timestamp(micros) => temporal::unix_seconds(micros, out),
        // Written above.
        Value::Null
        | Value::Absent
        | Value::Int(_)
        | Value::UInt(_)
        | Value::Year(_)
        | Value::Decimal(_)
        | Value::Float(_)
        | Value::Double(_) => {}
    }
    if quoted {
        out.push(b'"');
    }
    Ok(())
}
