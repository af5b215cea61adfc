//! Values as Debezium's own connectors write them.

use oms_core::{CivilDateTime, ColumnType, Value};

use super::{
    characters, declared_bits, declared_fraction, enum_member, no_such_member, out_of_range, set_members,
    well_known, wrong_kind,
};
use crate::{
    CodecError, TablePlan, binary,
    connect::{ValueWriter, is_point},
    json,
    number::FloatValue,
    table_plan::ColumnPlan,
    temporal::{self, FractionStyle},
};

/// Writes a value. What the calendar does not have is missing where that may be, else the beginning of 1970.
pub(crate) fn connect(
    plan: &TablePlan,
    column: &ColumnPlan,
    value: Value<'_>,
    value_writer: &mut ValueWriter<'_>,
) -> Result<(), CodecError> {
    let optional = column.column.nullable;
    let value = match value {
        Value::Text(text) if plan.fits_schema && out_of_range::lacks_text(&column.column.ty) => {
            let written = out_of_range::write_upstream(column, text, value_writer);
            return written.ok_or_else(|| no_such_member(plan, column));
        }
        Value::Date(date) if !date.exists() => None,
        Value::DateTime(at) if !at.date.exists() => None,
        Value::Null | Value::Absent if optional || !value_writer.is_avro() => {
            value_writer.null();
            return Ok(());
        }
        Value::Null | Value::Absent => {
            return Err(CodecError::RequiredAbsent {
                table: plan.name().clone(),
                column: column.column.name.clone(),
            });
        }
        value => Some(value),
    };
    match value {
        None if optional => value_writer.null(),
        None => value_writer.integer(0),
        Some(value) => {
            if optional {
                value_writer.some();
            }
            present(plan, column, value, value_writer)?;
        }
    }
    Ok(())
}

/// Writes a value that is neither NULL nor an invalid date.
pub(crate) fn present(
    plan: &TablePlan,
    column: &ColumnPlan,
    value: Value<'_>,
    value_writer: &mut ValueWriter<'_>,
) -> Result<(), CodecError> {
    let finite = |ok: bool| {
        if ok {
            Ok(())
        } else {
            Err(no_such_member(plan, column))
        }
    };
    match value {
        Value::Int(v) => value_writer.integer(v),
        // Debezium's connectors have no wider integer: the upper half of BIGINT UNSIGNED is negative.
        Value::UInt(v) => value_writer.integer(v as i64),
        Value::Year(v) => value_writer.integer(i64::from(v)),
        Value::Float(v) => finite(value_writer.float(FloatValue::Single(v)))?,
        Value::Double(v) => finite(value_writer.float(FloatValue::Double(v)))?,
        Value::Decimal(v) => {
            binary::write_unscaled(v, value_writer).ok_or_else(|| no_such_member(plan, column))?;
        }
        Value::Date(date) => {
            let days = temporal::epoch_days(date).ok_or_else(|| no_such_member(plan, column))?;
            value_writer.integer(days);
        }
        Value::Time(span) => value_writer.integer(span.0),
        Value::DateTime(at) => {
            let micros = at.to_epoch_micros().ok_or_else(|| no_such_member(plan, column))?;
            let fine = declared_fraction(column) > 3;
            value_writer.integer(if fine { micros } else { micros.div_euclid(1_000) });
        }
        Value::Timestamp(micros) => {
            let at = CivilDateTime::from_epoch_micros(micros).ok_or_else(|| no_such_member(plan, column))?;
            let fraction = FractionStyle::Digits(declared_fraction(column));
            value_writer.text_by(|_, out| {
                temporal::date_time(at, b'T', fraction, out);
                out.push(b'Z');
                Ok(())
            })?;
        }
        Value::Text(bytes) => {
            value_writer.text_by(|escaped, out| characters(plan, column, bytes, escaped, out))?
        }
        Value::Json(text) => value_writer.text(&oms_core::json::unmarked(text)),
        Value::Enum(number) => value_writer.text(enum_member(plan, column, number)?),
        Value::Set(bits) => {
            let members = set_members(plan, column, bits)?;
            value_writer.text_by(|escaped, out| {
                for (i, member) in members.enumerate() {
                    if i > 0 {
                        out.push(b',');
                    }
                    if escaped {
                        json::escape(member, out);
                    } else {
                        out.extend_from_slice(member.as_bytes());
                    }
                }
                Ok(())
            })?;
        }
        Value::Bytes(bytes) => value_writer.bytes(bytes),
        Value::Bit(bits) => match declared_bits(plan, column, value)? {
            1 => value_writer.boolean(bits != 0),
            declared => {
                let width = usize::from(declared).div_ceil(8);
                value_writer.bytes(bits.to_le_bytes().get(..width).unwrap_or_default());
            }
        },
        Value::Geometry(bytes) => geometry(plan, column, bytes, value_writer)?,
        // Written by the caller.
        Value::Null | Value::Absent => return Err(wrong_kind(plan, column, value)),
    }
    Ok(())
}

fn geometry(
    plan: &TablePlan,
    column: &ColumnPlan,
    bytes: &[u8],
    value_writer: &mut ValueWriter<'_>,
) -> Result<(), CodecError> {
    let broken = || no_such_member(plan, column);
    let srid = bytes.first_chunk::<4>().ok_or_else(broken)?;
    let srid = i64::from(i32::from_le_bytes(*srid));
    let wkb = well_known(bytes);
    let point = matches!(&column.column.ty, ColumnType::Geometry { kind } if is_point(kind));
    value_writer.open();
    if point {
        for (label, from) in [(b"\"x\":", 5), (b"\"y\":", 13)] {
            let number = wkb.get(from..).and_then(<[u8]>::first_chunk::<8>);
            let number = f64::from_le_bytes(*number.ok_or_else(broken)?);
            value_writer.field(label);
            if !value_writer.float(FloatValue::Double(number)) {
                return Err(broken());
            }
        }
    }
    value_writer.field(b"\"wkb\":");
    if point {
        value_writer.some();
    }
    value_writer.bytes(wkb);
    value_writer.field(b"\"srid\":");
    if srid == 0 {
        value_writer.null();
    } else {
        value_writer.some();
        value_writer.integer(srid);
    }
    value_writer.close();
    Ok(())
}
