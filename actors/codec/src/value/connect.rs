//! Values as Debezium's own connectors write them.

use oms_core::{CivilDateTime, ColumnType, Value};

use super::{
    characters, declared_bits, declared_fraction, enum_member, no_such_member, set_members, well_known,
    wrong_kind,
};
use crate::{
    CodecError, TablePlan, binary,
    connect::{Pen, is_point},
    json,
    number::Shortest,
    table_plan::ColumnPlan,
    temporal::{self, Fraction},
};

/// Writes a value. What the calendar does not have is missing where that may be, else the beginning of 1970.
pub(crate) fn connect(
    plan: &TablePlan,
    column: &ColumnPlan,
    value: Value<'_>,
    pen: &mut Pen<'_>,
) -> Result<(), CodecError> {
    let optional = column.column.nullable;
    let value = match value {
        Value::Date(date) if !date.exists() => None,
        Value::DateTime(at) if !at.date.exists() => None,
        Value::Null | Value::Absent if optional || !pen.is_avro() => {
            pen.null();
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
        None if optional => pen.null(),
        None => pen.integer(0),
        Some(value) => {
            if optional {
                pen.some();
            }
            present(plan, column, value, pen)?;
        }
    }
    Ok(())
}

fn present(
    plan: &TablePlan,
    column: &ColumnPlan,
    value: Value<'_>,
    pen: &mut Pen<'_>,
) -> Result<(), CodecError> {
    let finite = |ok: bool| {
        if ok {
            Ok(())
        } else {
            Err(no_such_member(plan, column))
        }
    };
    match value {
        Value::Int(v) => pen.integer(v),
        // Debezium's connectors have no wider integer: the upper half of BIGINT UNSIGNED is negative.
        Value::UInt(v) => pen.integer(v as i64),
        Value::Year(v) => pen.integer(i64::from(v)),
        Value::Float(v) => finite(pen.float(Shortest::Single(v)))?,
        Value::Double(v) => finite(pen.float(Shortest::Double(v)))?,
        Value::Decimal(v) => {
            let (bytes, start) = binary::unscaled(v).ok_or_else(|| no_such_member(plan, column))?;
            pen.bytes(bytes.get(start..).unwrap_or_default());
        }
        Value::Date(date) => {
            let days = temporal::epoch_days(date).ok_or_else(|| no_such_member(plan, column))?;
            pen.integer(days);
        }
        Value::Time(span) => pen.integer(span.0),
        Value::DateTime(at) => {
            let micros = at.to_epoch_micros().ok_or_else(|| no_such_member(plan, column))?;
            let fine = declared_fraction(column) > 3;
            pen.integer(if fine { micros } else { micros.div_euclid(1_000) });
        }
        Value::Timestamp(micros) => {
            let at = CivilDateTime::from_epoch_micros(micros).ok_or_else(|| no_such_member(plan, column))?;
            let fraction = Fraction::Digits(declared_fraction(column));
            pen.text_by(|_, out| {
                temporal::date_time(at, b'T', fraction, out);
                out.push(b'Z');
                Ok(())
            })?;
        }
        Value::Text(bytes) => pen.text_by(|escaped, out| characters(plan, column, bytes, escaped, out))?,
        Value::Json(text) => pen.text(&oms_core::json::unmarked(text)),
        Value::Enum(number) => pen.text(enum_member(plan, column, number)?),
        Value::Set(bits) => {
            let members = set_members(plan, column, bits)?;
            pen.text_by(|escaped, out| {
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
        Value::Bytes(bytes) => pen.bytes(bytes),
        Value::Bit(bits) => match declared_bits(plan, column, value)? {
            1 => pen.boolean(bits != 0),
            declared => {
                let width = usize::from(declared).div_ceil(8);
                pen.bytes(bits.to_le_bytes().get(..width).unwrap_or_default());
            }
        },
        Value::Geometry(bytes) => geometry(plan, column, bytes, pen)?,
        // Written by the caller.
        Value::Null | Value::Absent => return Err(wrong_kind(plan, column, value)),
    }
    Ok(())
}

fn geometry(
    plan: &TablePlan,
    column: &ColumnPlan,
    bytes: &[u8],
    pen: &mut Pen<'_>,
) -> Result<(), CodecError> {
    let broken = || no_such_member(plan, column);
    let srid = bytes.first_chunk::<4>().ok_or_else(broken)?;
    let srid = i64::from(i32::from_le_bytes(*srid));
    let wkb = well_known(bytes);
    let point = matches!(&column.column.ty, ColumnType::Geometry { kind } if is_point(kind));
    pen.open();
    if point {
        for (label, from) in [(b"\"x\":", 5), (b"\"y\":", 13)] {
            let number = wkb.get(from..).and_then(<[u8]>::first_chunk::<8>);
            let number = f64::from_le_bytes(*number.ok_or_else(broken)?);
            pen.field(label);
            if !pen.float(Shortest::Double(number)) {
                return Err(broken());
            }
        }
    }
    pen.field(b"\"wkb\":");
    if point {
        pen.some();
    }
    pen.bytes(wkb);
    pen.field(b"\"srid\":");
    if srid == 0 {
        pen.null();
    } else {
        pen.some();
        pen.integer(srid);
    }
    pen.close();
    Ok(())
}
