//! Builds the conditions that compare a column with a value, from the same literals that write it. Pure.

use oms_core::{ColumnType, Value};

use super::{
    literal,
    plan::ColumnPlan,
    value::{UNKNOWN_MEMBER, UnfitValue, WRONG_KIND, enum_label, write},
};

/// Appends a condition that holds for a key column of exactly this value, usable by an index.
pub(crate) fn equals(out: &mut Vec<u8>, column: &ColumnPlan, value: Value<'_>) -> Result<(), UnfitValue> {
    out.extend_from_slice(&column.name);
    out.push(b'=');
    key_literal(out, column, value)
}

/// Appends a value as key columns are compared with it. ENUM and SET are compared by label, because MySQL
/// would not use the index for a number.
pub(crate) fn key_literal(
    out: &mut Vec<u8>,
    column: &ColumnPlan,
    value: Value<'_>,
) -> Result<(), UnfitValue> {
    let labels = match (&*column.to, value) {
        _ if column.key_by_number => None,
        (ColumnType::Enum { .. }, Value::Enum(0)) => Some(String::new()),
        (ColumnType::Enum { .. }, Value::Enum(v)) => Some(enum_label(column, v)?.to_owned()),
        (ColumnType::Set { .. }, Value::Set(v)) => match &*column.from {
            ColumnType::Set { members, .. } => {
                let chosen = (0..64usize).filter(|bit| v >> bit & 1 == 1);
                let labels: Option<Vec<&str>> = chosen.map(|b| members.get(b).map(String::as_str)).collect();
                Some(labels.ok_or(UNKNOWN_MEMBER)?.join(","))
            }
            _ => return Err(WRONG_KIND),
        },
        _ => None,
    };

    match labels {
        Some(labels) => literal::text(out, labels.as_bytes()),
        None if column.key_as_float => {
            out.extend_from_slice(b"CAST(");
            compared(out, column, value)?;
            out.extend_from_slice(b" AS FLOAT)");
        }
        None => compared(out, column, value)?,
    }
    Ok(())
}

/// Appends a value as the server compares a column with it: a FLOAT column is widened, so the literal is too.
pub(super) fn compared(out: &mut Vec<u8>, column: &ColumnPlan, value: Value<'_>) -> Result<(), UnfitValue> {
    let start = out.len();
    write(out, column, value)?;
    let wide = match (&*column.to, value) {
        (ColumnType::Float, Value::Float(v)) => f64::from(v),
        (ColumnType::Float, Value::Double(v)) => v,
        _ => return Ok(()),
    };
    out.truncate(start);
    literal::double(out, wide);
    Ok(())
}

/// Appends a condition that holds for exactly this value and nothing that merely compares as equal:
/// other case, accents or trailing spaces, the other zero, another form of a JSON document.
pub(crate) fn identical(out: &mut Vec<u8>, column: &ColumnPlan, value: Value<'_>) -> Result<(), UnfitValue> {
    let name = &column.name;
    if value.is_null() {
        out.extend_from_slice(name);
        // IS NULL also finds the zero date of a NOT NULL column.
        out.extend_from_slice(b"<=>NULL");
        return Ok(());
    }

    match &*column.to {
        ColumnType::Char { charset, .. }
        | ColumnType::VarChar { charset, .. }
        | ColumnType::Text { charset, .. } => {
            out.extend_from_slice(b"CAST(");
            out.extend_from_slice(name);
            out.extend_from_slice(b" AS BINARY)<=>CAST(CONVERT(");
            write(out, column, value)?;
            out.extend_from_slice(b" USING ");
            let plain = charset.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
            out.extend_from_slice(if plain { charset.as_bytes() } else { b"utf8mb4" });
            out.extend_from_slice(b") AS BINARY)");
        }

        ColumnType::Json => identical_json(out, column, value)?,
        ColumnType::Geometry { .. } => {
            out.extend_from_slice(b"CAST(");
            out.extend_from_slice(name);
            out.extend_from_slice(b" AS BINARY)<=>");
            write(out, column, value)?;
        }
        ColumnType::Float | ColumnType::Double => identical_float(out, column, value)?,

        // With `+0` they would be a DOUBLE, which does not hold 64 members.
        ColumnType::Enum { .. } | ColumnType::Set { .. } => {
            out.extend_from_slice(b"CAST(");
            out.extend_from_slice(name);
            out.extend_from_slice(b" AS UNSIGNED)<=>");
            write(out, column, value)?;
        }
        ColumnType::Bit { .. } => {
            out.extend_from_slice(name);
            out.extend_from_slice(b"+0<=>");
            write(out, column, value)?;
        }
        _ => {
            out.extend_from_slice(name);
            out.extend_from_slice(b"<=>");
            write(out, column, value)?;
        }
    }
    Ok(())
}

/// Compares documents by the text that the server prints for them.
fn identical_json(out: &mut Vec<u8>, column: &ColumnPlan, value: Value<'_>) -> Result<(), UnfitValue> {
    out.extend_from_slice(b"CAST(CAST(");
    out.extend_from_slice(&column.name);
    out.extend_from_slice(b" AS CHAR) AS BINARY) IN(CAST(CAST(CAST(");
    let start = out.len();
    write(out, column, value)?;
    if let Value::Json(text) = value
        && out.get(start) != Some(&b'\'')
    {
        // Earlier releases wrote the text, which the server may print differently.
        out.extend_from_slice(b" AS JSON) AS CHAR) AS BINARY),CAST(CAST(CAST(");
        literal::text(out, text.as_bytes());
    }
    out.extend_from_slice(b" AS JSON) AS CHAR) AS BINARY)) IS TRUE");
    Ok(())
}

/// Compares numbers, and also the sign of zero if the destination keeps it.
fn identical_float(out: &mut Vec<u8>, column: &ColumnPlan, value: Value<'_>) -> Result<(), UnfitValue> {
    out.extend_from_slice(&column.name);
    out.extend_from_slice(b"<=>");
    compared(out, column, value)?;

    let zero_is_negative = match value {
        Value::Float(v) if v == 0.0 => Some(v.is_sign_negative()),
        Value::Double(v) if v == 0.0 => Some(v.is_sign_negative()),
        _ => None,
    };
    if let Some(negative) = zero_is_negative
        && column.negative_zero
    {
        // The angle of (-1, ±0) is ±π.
        out.extend_from_slice(b" AND ATAN2(");
        out.extend_from_slice(&column.name);
        out.extend_from_slice(if negative { b",-1)<0" } else { b",-1)>0" });
    }
    Ok(())
}
