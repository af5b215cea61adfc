//! Converts the default of a MySQL column to a value of the column's type.

use oms_core::{ColumnDefault, ColumnType, Value, decimal_text, time_text};

use super::{mysql::MysqlForm, spelling::as_in_ddl, times::write_instant};
use crate::{TablePlan, connect::ValueWriter, table_plan::ColumnPlan, temporal::FractionStyle};

/// Writes a column's default. `None` if its schema has none.
pub(crate) fn write_default(
    form: MysqlForm,
    plan: &TablePlan,
    column: &ColumnPlan,
    writer: &mut ValueWriter<'_>,
) -> Option<()> {
    let ty = &column.column.ty;
    let default = column.column.declared.default.as_ref()?;
    let text = match (default, ty) {
        (ColumnDefault::Literal(text), _) => text.clone(),
        (ColumnDefault::Now, _) => "1970-01-01 00:00:00".to_owned(),
        (
            ColumnDefault::Bytes(bytes),
            ColumnType::Binary { .. } | ColumnType::VarBinary { .. } | ColumnType::Blob { .. },
        ) => {
            return form
                .write(plan, column, Value::Bytes(&padded(bytes, ty)), writer)
                .ok();
        }
        (ColumnDefault::Bytes(bytes), _) if ty.charset().is_some() => {
            String::from_utf8(bytes.clone()).ok()?
        }
        (ColumnDefault::Bytes(bytes), _) => {
            let number = bytes
                .iter()
                .try_fold(0u64, |n, byte| Some(n.checked_mul(256)? | u64::from(*byte)));
            number?.to_string()
        }
    };
    let number = match text.trim() {
        word if word.eq_ignore_ascii_case("true") => "1",
        word if word.eq_ignore_ascii_case("false") => "0",
        digits => digits,
    };
    let (digits, bytes);
    let value = match ty {
        ColumnType::Integer { unsigned: true, .. } => {
            Value::UInt(decimal_text::rounded(number, 0)?.parse().ok()?)
        }
        ColumnType::Integer { .. } => Value::Int(decimal_text::rounded(number, 0)?.parse().ok()?),
        ColumnType::Decimal { scale, .. } => {
            digits = decimal_text::rounded(number, usize::from(*scale))?;
            Value::Decimal(&digits)
        }
        ColumnType::Float if !column.column.declared.scaled_float => Value::Float(number.parse().ok()?),
        ColumnType::Float | ColumnType::Double => Value::Double(number.parse().ok()?),
        ColumnType::Bit { .. } => Value::Bit(number.parse().ok()?),
        ColumnType::Year => Value::Year(match number.parse().ok()? {
            year @ 0..=69 => year + 2_000,
            year @ 70..=99 => year + 1_900,
            year => year,
        }),
        ColumnType::Date => Value::Date(time_text::parse_date_time(number)?.date),
        ColumnType::DateTime { .. } => Value::DateTime(time_text::parse_date_time(number)?),
        ColumnType::Timestamp { .. } => match time_text::parse_date_time(number)?.to_epoch_micros() {
            None | Some(0) if column.column.nullable => return None,
            None | Some(0) => return write_instant(0, FractionStyle::Trimmed, writer),
            Some(micros) => Value::Timestamp(micros),
        },
        ColumnType::Time { .. } => Value::Time(time_text::parse_time(number.rsplit(' ').next()?)?),
        ColumnType::Binary { .. } | ColumnType::VarBinary { .. } | ColumnType::Blob { .. } => {
            bytes = padded(text.as_bytes(), ty);
            Value::Bytes(&bytes)
        }
        ColumnType::Geometry { .. } => return None,
        _ => {
            writer.text(&as_in_ddl(&text));
            return Some(());
        }
    };
    if column.column.nullable && form.is_invalid(value, false) {
        return None;
    }
    form.write(plan, column, value, writer).ok()
}

fn padded(bytes: &[u8], ty: &ColumnType) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    if let ColumnType::Binary { length } = ty {
        bytes.resize(*length as usize, 0);
    }
    bytes
}
