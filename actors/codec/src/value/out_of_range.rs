//! Fits a value that lies outside its column's type to its Kafka Connect schema, in the dialects `oms` and `upstream`.
//!
//! PostgreSQL's `infinity`, dates BC, NaN and long numbers reach the encoder as the server's text.

use std::str::from_utf8;

use oms_core::{ColumnType, Value};

use super::no_such_member;
use crate::{
    CodecError, TablePlan,
    connect::{ValueWriter, is_point},
    json, number,
    postgres_text::{calendar, geometry, numeric},
    table_plan::ColumnPlan,
};

/// Whether the upstream schema of the type has no string, although values may come as text.
pub(super) fn lacks_text(ty: &ColumnType) -> bool {
    matches!(
        ty,
        ColumnType::Date
            | ColumnType::DateTime { .. }
            | ColumnType::Decimal { .. }
            | ColumnType::Geometry { .. }
            | ColumnType::Blob { .. }
    )
}

/// Writes the text of such a type in the upstream dialect. A number is rounded to the column's scale.
pub(super) fn write_upstream(column: &ColumnPlan, text: &[u8], writer: &mut ValueWriter<'_>) -> Option<()> {
    let (text, ty) = (from_utf8(text).ok()?, &column.column.ty);
    let is_missing = match ty {
        ColumnType::Decimal { .. } => !numeric::is_finite(text),
        // The number of a large object that was captured before its column was named.
        ColumnType::Blob { .. } => true,
        _ => false,
    };
    match (column.column.nullable, is_missing) {
        (true, true) => {
            writer.null();
            return Some(());
        }
        (true, false) => writer.some(),
        (false, _) => {}
    }
    match ty {
        _ if is_missing => writer.bytes(&[0]),
        ColumnType::Decimal { scale, .. } => {
            crate::binary::write_unscaled(&numeric::rescaled(text, usize::from(*scale)), writer)?;
        }
        ColumnType::Geometry { kind } if is_point(kind) => geometry::write_point(text, writer)?,
        ColumnType::Geometry { .. } => geometry::write_geometry(text, writer)?,
        ColumnType::DateTime { fraction: 4.. } => {
            writer.integer(calendar::saturated(calendar::micros(text)?))
        }
        _ => writer.integer(days_or_millis(ty, text)?),
    }
    Some(())
}

fn days_or_millis(ty: &ColumnType, text: &str) -> Option<i64> {
    match ty {
        ColumnType::Date => calendar::days(text),
        _ => Some(calendar::saturated(calendar::micros(text)?.div_euclid(1_000))),
    }
}

fn is_invalid_date(value: Value<'_>) -> bool {
    match value {
        Value::Date(date) => !date.exists(),
        Value::DateTime(at) => !at.date.exists(),
        _ => false,
    }
}

/// Appends a date that would be a string in an integer field of OMS's dialect. Returns whether the value is one.
pub(super) fn write_oms(
    plan: &TablePlan,
    column: &ColumnPlan,
    value: Value<'_>,
    out: &mut Vec<u8>,
) -> Result<bool, CodecError> {
    let ty = &column.column.ty;
    match (value, ty) {
        (Value::Text(text), ColumnType::Date | ColumnType::DateTime { .. }) => {
            let epoch = from_utf8(text).ok().and_then(|text| days_or_millis(ty, text));
            number::signed(epoch.ok_or_else(|| no_such_member(plan, column))?, out);
        }
        _ if is_invalid_date(value) => {
            let is_required = !column.column.nullable && plan.key.contains(&column.index);
            json::raw(if is_required { "0" } else { "null" }, out);
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Whether one of these functions writes another value in the place of this one.
pub(crate) fn is_replaced(plan: &TablePlan, column: &ColumnPlan, value: Value<'_>) -> bool {
    match (plan.tool, value, &column.column.ty) {
        (None, ..) => is_invalid_date(value),
        (Some(_), Value::Text(text), ColumnType::Decimal { scale, .. }) => {
            !from_utf8(text).is_ok_and(|text| {
                numeric::is_finite(text) && numeric::scale(numeric::trimmed(text)) <= usize::from(*scale)
            })
        }
        (Some(_), Value::Text(_), ColumnType::Blob { .. }) => true,
        _ => false,
    }
}
