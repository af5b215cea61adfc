//! Passes a column's values through a row list exactly.
//!
//! A server gives each column of a list, and each `IF`, one type for all its values. So the literals of a column are all of one
//! kind, and an expression converts them to the column's type.

use oms_charset::is_utf8_family;
use oms_core::{ColumnType as T, Row, Value};

use crate::sink::encoding::{
    comparison, invalid_dates, literal,
    plan::{ColumnPlan, TextPath},
    value::{self, UnfitValue},
};

/// Servers give a list's strings the type VARCHAR, and MariaDB 10.5 truncates one of over 65,535 bytes without a warning.
/// Conversion to UTF-8 can triple a value's length.
const MAX_LISTED_BYTES: usize = 65_535 / 3;
/// A kept value is copied, which beyond this length costs more than another statement.
const MAX_KEPT_BYTES: usize = 4 << 10;

fn is_text(ty: &T) -> bool {
    matches!(ty, T::Char { .. } | T::VarChar { .. } | T::Text { .. })
}

/// Whether values are listed as unsigned numbers, which the column itself is not.
fn is_numbered(ty: &T) -> bool {
    matches!(ty, T::Bit { .. } | T::Enum { .. } | T::Set { .. } | T::Year)
}

/// MariaDB takes the 64th member for a sign.
fn is_full_set(ty: &T) -> bool {
    matches!(ty, T::Set { members, .. } if members.len() == 64)
}

fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

/// The character set of a text column's literals.
fn list_charset(column: &ColumnPlan) -> &str {
    match &column.text {
        TextPath::Introducer(charset, _) => charset,
        TextPath::Utf8 | TextPath::Decode(_) => "utf8mb4",
    }
}

/// Whether a list can carry this row's value to the column.
pub(super) fn can_assign(column: &ColumnPlan, row: &Row) -> bool {
    // DDL may renumber members, so they are written by label.
    let needs_label = column.is_redefinable && column.members.is_some();
    let needs_relaxed_mode = matches!(row.get(column.source), Value::Enum(0));
    !needs_label && !needs_relaxed_mode && row.cell(column.source).len() <= MAX_LISTED_BYTES
}

/// Whether [`kept`] leaves the column as it is, cheaply. `row` has its present value, if that is known.
pub(super) fn can_keep(column: &ColumnPlan, row: &Row) -> bool {
    if column.is_redefinable || row.cell(column.source).len() > MAX_KEPT_BYTES {
        return false;
    }

    match (&*column.to, row.get(column.source)) {
        // Some servers would pass them through their text.
        (T::Json | T::Geometry { .. }, _) => false,
        // Strict mode refuses to assign the empty value.
        (T::Enum { .. }, Value::Absent | Value::Enum(0)) => false,
        (T::Text { tier: 3.., .. } | T::Blob { tier: 3.. }, Value::Absent) => false,
        (ty, _) if is_text(ty) => ty.charset().is_some_and(|charset| match list_charset(column) {
            "utf8mb4" => charset.starts_with("utf8") || charset == "latin1",
            listed => charset == listed,
        }),
        (ty, _) => !is_full_set(ty),
    }
}

/// Whether a list can find rows by this row's value of the column.
pub(super) fn can_match(column: &ColumnPlan, row: &Row) -> bool {
    let value = row.get(column.source);
    if !can_assign(column, row)
        || value.is_absent()
        || column.key_as_float
        || is_full_set(&column.to)
        || invalid_dates::is_invalid(value)
    {
        return false;
    }
    if !is_text(&column.to) {
        return !value::needs_expression(column, value);
    }

    let Some((charset, collation)) = column.to.charset().zip(column.to.collation()) else {
        return false;
    };
    // CONVERT makes a question mark of a character that the column lacks, which could find another row.
    let is_ascii = || {
        column.from.charset().is_some_and(is_utf8_family)
            && matches!(value, Value::Text(text) if text.is_ascii())
    };
    let converts_exactly =
        charset == "utf8mb4" || column.from.charset() == Some(charset) || value.is_null() || is_ascii();
    converts_exactly && is_plain_name(charset) && is_plain_name(collation)
}

/// Appends a value's literal in a list. `in_hex`: OceanBase plans every list with a `_binary` literal anew.
pub(super) fn write(
    sql: &mut Vec<u8>,
    column: &ColumnPlan,
    value: Value<'_>,
    in_hex: bool,
) -> Result<(), UnfitValue> {
    let start = sql.len();
    value::write(sql, column, value)?;

    match (value, &*column.to, &column.text) {
        (Value::Null, ..) => {}
        // Without quotes their types would depend on their sizes.
        (
            _,
            T::Decimal { .. }
            | T::Integer { unsigned: true, .. }
            | T::Bit { .. }
            | T::Enum { .. }
            | T::Set { .. },
            _,
        ) => {
            sql.insert(start, b'\'');
            sql.push(b'\'');
        }
        (Value::Text(text), to, TextPath::Introducer(charset, _)) if is_text(to) => {
            sql.truncate(start);
            literal::introduced(sql, charset, text);
        }
        (Value::Bytes(bytes) | Value::Geometry(bytes), ..) if in_hex => {
            sql.truncate(start);
            literal::hexadecimal(sql, bytes);
        }
        _ => {}
    }
    Ok(())
}

/// As [`write`], for a value by which rows are found.
pub(super) fn write_matched(
    sql: &mut Vec<u8>,
    column: &ColumnPlan,
    value: Value<'_>,
    in_hex: bool,
) -> Result<(), UnfitValue> {
    match *column.to {
        T::Float => comparison::compared(sql, column, value),
        _ => write(sql, column, value, in_hex),
    }
}

/// The expression that gives the column a listed value.
pub(super) fn assigned(column: &ColumnPlan, listed: &str) -> String {
    match &*column.to {
        T::Decimal { precision, scale, .. } => format!("CAST({listed} AS DECIMAL({precision},{scale}))"),
        T::Integer { unsigned: true, .. } => format!("CAST({listed} AS UNSIGNED)"),
        _ => kept(column, listed),
    }
}

/// The stored value in the type of [`assigned`].
pub(super) fn kept(column: &ColumnPlan, stored: &str) -> String {
    match &*column.to {
        ty if is_numbered(ty) => format!("CAST({stored} AS UNSIGNED)"),
        ty if is_text(ty) => format!("CONVERT({stored} USING {})", list_charset(column)),
        _ => stored.to_owned(),
    }
}

/// A listed value as the column's indexes compare it.
pub(super) fn matched(column: &ColumnPlan, listed: &str) -> String {
    match &*column.to {
        T::Char {
            charset, collation, ..
        }
        | T::VarChar {
            charset, collation, ..
        }
        | T::Text {
            charset, collation, ..
        } => {
            format!("CONVERT({listed} USING {charset}) COLLATE {collation}")
        }
        T::Time { fraction } => format!("CAST({listed} AS TIME({fraction}))"),
        _ => assigned(column, listed),
    }
}

/// The condition of [`comparison::identical`] for a listed value.
pub(super) fn identical(column: &ColumnPlan, stored: &str, listed: &str, has_nulls: bool) -> String {
    let wanted = matched(column, listed);
    let equals = if has_nulls { "<=>" } else { "=" };
    let equal_by =
        |function: fn(&str) -> String| format!("{}{equals}{}", function(stored), function(&wanted));
    let equal = equal_by(str::to_owned);
    let equal_bytes = equal_by(|value| format!("CAST({value} AS BINARY)"));

    let condition = match &*column.to {
        ty if is_text(ty) => format!("{equal} AND {equal_bytes}"),
        ty if is_numbered(ty) => format!("{}{equals}{wanted}", kept(column, stored)),
        T::Json => equal_by(|value| format!("CAST(CAST(CAST({value} AS JSON) AS CHAR) AS BINARY)")),
        T::Geometry { .. } => equal_bytes,
        // The angle of (-1, ±0) is ±π.
        T::Float | T::Double if column.negative_zero => {
            format!(
                "{equal} AND {}",
                equal_by(|value| format!("SIGN(ATAN2({value},-1))"))
            )
        }
        _ => equal,
    };
    if has_nulls {
        // A failed conversion gives NULL, too.
        format!("{condition} AND ({stored}<=>NULL)=({listed}<=>NULL)")
    } else {
        condition
    }
}
