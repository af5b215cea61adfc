//! Translates a column's type and default to MySQL.

use oms_core::{RowBuilder, Value};
use oms_schema::{ColumnDefinition, DataType, DefaultValue, Loss};

use super::{SelectedTables, column_types::default_type, expression, notes::ConversionNotes, tokens};
use crate::{
    catalog::{Attribute, Table},
    types::{self, TypeKind},
};

/// Collations that ignore case and not accents, as `citext` does: MySQL's and MariaDB's.
const IGNORE_CASE: [&str; 2] = ["utf8mb4_0900_as_ci", "utf8mb4_uca1400_nopad_as_ci"];
/// For `citext` at a destination that has none of those.
pub(super) const IGNORES_ACCENTS: &str = "utf8mb4_general_ci";

pub(super) fn label(column: &Attribute) -> String {
    format!("column {}", oms_sql::quote_identifier(&column.name))
}

/// Whether a sequence gives its values.
pub(super) fn is_serial(column: &Attribute) -> bool {
    column.is_identity
        || column
            .default
            .as_ref()
            .is_some_and(|default| default.starts_with("nextval(") && default.ends_with("::regclass)"))
}

/// Without AUTO_INCREMENT and the expression of a generated column, which depend on the table.
pub(super) fn translate(
    selected: &SelectedTables<'_>,
    table: &Table,
    column: &Attribute,
    ty: &DataType,
    notes: &mut ConversionNotes,
) -> ColumnDefinition {
    note_type(column, ty, notes);
    let label = label(column);
    let collation = collation(selected, table, column);
    if collation == Some(IGNORES_ACCENTS) && column.folds {
        let what = "collation; comparisons ignore accents too, and unique keys only case";
        notes.loses(Loss::Accents, &label, what, &column.declared, IGNORES_ACCENTS);
    } else if let Some(collation) = collation.filter(|_| column.folds) {
        notes.changed(&label, "collation", &column.declared, collation);
    } else if column.folds {
        notes.loses(
            Loss::CaseInsensitive,
            &label,
            "collation; values are compared by their bytes",
            &column.declared,
            types::COLLATION,
        );
    }
    let given = column
        .default
        .as_deref()
        .filter(|text| column.generated.is_none() && !is_serial(column) && !text.starts_with("NULL::"));
    let default = given.and_then(|text| {
        default(&column.ty.kind, text)
            .or_else(|| computed_default(&column.ty.kind, text).filter(|_| selected.options.keeps_behaviour))
    });
    match (given, &default) {
        (Some(text), None) => notes.loses(
            Loss::Default,
            &label,
            "default that cannot be translated",
            text,
            "",
        ),
        (Some(text), Some(DefaultValue::Expression(sql))) if sql == "uuid()" => notes.weakened(
            &label,
            "default; the UUIDs are of version 1, not random",
            text,
            "uuid()",
        ),
        _ => {}
    }
    ColumnDefinition {
        charset: collation.map(|_| types::CHARSET.to_owned()),
        collation: collation.map(str::to_owned),
        nullable: !column.not_null,
        default,
        comment: notes.comment(&label, &column.comment, 1_024),
        ..ColumnDefinition::new(&column.name, ty.clone())
    }
}

/// The collation of a `citext` column. `None`: the table's, which compares bytes.
fn collation(selected: &SelectedTables<'_>, table: &Table, column: &Attribute) -> Option<&'static str> {
    // PostgreSQL reads a UUID in either case.
    if column.ty.kind == TypeKind::Uuid && selected.options.native_defaults {
        return Some("utf8mb4_general_ci");
    }
    if column.ty.name != "citext" || !selected.options.keeps_behaviour {
        return None;
    }
    let has = |name: &&str| selected.destination.collations.contains(*name);
    // The row key must be a key over its columns, and rows that differ in an accent would collide in it.
    let is_in_row_key = table
        .row_key()
        .is_some_and(|key| key.parts.iter().any(|(number, _)| *number == column.number));
    IGNORE_CASE
        .into_iter()
        .find(has)
        .or((!is_in_row_key).then_some(IGNORES_ACCENTS))
}

/// A default of bytes, or one that is computed.
fn computed_default(kind: &TypeKind, text: &str) -> Option<DefaultValue> {
    match kind {
        TypeKind::Bytes => {
            let constant = tokens::constant(text)?;
            let digits = constant.strip_prefix("\\x")?;
            let is_hex = digits.chars().all(|c| c.is_ascii_hexdigit());
            is_hex.then(|| match digits {
                "" => DefaultValue::Text(String::new()),
                _ => DefaultValue::Bits(format!("x'{digits}'")),
            })
        }
        _ => expression::default(text, kind).map(DefaultValue::Expression),
    }
}

fn note_type(column: &Attribute, ty: &DataType, notes: &mut ConversionNotes) {
    let (label, from, to) = (label(column), &column.declared, ty.to_string());
    let kind = &column.ty.kind;
    if *ty != default_type(kind) {
        match ty {
            DataType::Integer { .. } => notes.changed(
                &label,
                "type; both ends of a foreign key need the same",
                from,
                &to,
            ),
            DataType::Text(_) => notes.changed(&label, "type; the row would be too long", from, &to),
            DataType::VarChar(length) if matches!(default_type(kind), DataType::VarChar(usual) if usual < *length) => {
                notes.changed(
                    &label,
                    "type; both ends of a foreign key need the same",
                    from,
                    &to,
                )
            }
            _ => notes.weakened(
                &label,
                "type of a key column; a longer value stops the project",
                from,
                &to,
            ),
        }
        return;
    }
    let (what, is_lossy) = match kind {
        TypeKind::Integer(_)
        | TypeKind::Unsigned
        | TypeKind::Padded(_)
        | TypeKind::Time(_)
        | TypeKind::Bytes
        | TypeKind::Bit(_) => {
            return;
        }
        TypeKind::Text(_)
            if ["text", "varchar", "bpchar", "name", "citext"].contains(&column.ty.name.as_str()) =>
        {
            return;
        }
        TypeKind::Boolean => ("type; true is 1 and false is 0", false),
        TypeKind::Float | TypeKind::Double => ("type; NaN and infinities stop the project", false),
        TypeKind::Numeric { bounded: true, .. } => ("type; NaN stops the project", false),
        TypeKind::Numeric { .. } => (
            "type; all values get 30 digits behind the point, and NaN, infinities or more digits stop the project",
            true,
        ),
        TypeKind::Money { .. } => ("type; without a currency", false),
        TypeKind::Date | TypeKind::Timestamp(_) => (
            "type; infinities and years outside 1 to 9999 stop the project",
            false,
        ),
        TypeKind::TimestampTz(_) => (
            "type; values are in UTC whatever the session's time zone, and infinities and years outside 1 to 9999 stop the project",
            true,
        ),
        TypeKind::Uuid | TypeKind::Enum(_) => ("type", false),
        TypeKind::Jsonb => (
            "type; in a JSON type, numbers of more than 65 digits or 30 behind the point stop the project",
            false,
        ),
        TypeKind::LargeObject => (
            "type; values are the contents of the large objects, and NULL where none exists",
            true,
        ),
        TypeKind::Array(_) => (
            "type; values are JSON arrays, with strings for all but integers and booleans",
            true,
        ),
        TypeKind::Point => ("type; NaN and infinities stop the project", false),
        TypeKind::PostGis => (
            "type; any shape and SRID is accepted, and Z, M and curves stop the project",
            true,
        ),
        TypeKind::Text(_) if column.ty.name == "interval" => {
            ("type; values are their text in ISO 8601", true)
        }
        TypeKind::Text(_) => (
            "type; values are their text, which the destination does not check or compute with",
            true,
        ),
    };
    if is_lossy {
        notes.weakened(&label, what, from, &to)
    } else {
        notes.changed(&label, what, from, &to)
    }
}

/// The value in rows that existed when the column was added. `None`: that is not known, or has no literal.
pub(crate) fn in_older_rows(column: &Attribute) -> Option<DefaultValue> {
    match column.generated {
        Some(_) => None,
        None => column.in_older_rows()?.map_or(Some(DefaultValue::Null), |text| {
            literal(&column.ty.kind, text.to_owned())
        }),
    }
}

/// `None`: it is neither a constant, the time nor a new UUID.
fn default(kind: &TypeKind, text: &str) -> Option<DefaultValue> {
    const NOW: [&str; 7] = [
        "now()",
        "current_timestamp",
        "localtimestamp",
        "transaction_timestamp()",
        "statement_timestamp()",
        "clock_timestamp()",
        "('now'::text)::timestamp",
    ];
    let lower = text.to_lowercase();
    let is_now = NOW.iter().any(|now| {
        lower
            .strip_prefix(now)
            .is_some_and(|rest| !rest.contains(['+', '-', '\'']))
            && !lower.contains(" at ")
    });
    let expression = |text: &str| Some(DefaultValue::Expression(text.to_owned()));
    match kind {
        TypeKind::Timestamp(fraction) if is_now => return Some(DefaultValue::Now(*fraction)),
        TypeKind::TimestampTz(fraction) if is_now => {
            return expression(&format!("utc_timestamp({fraction})"));
        }
        TypeKind::Date if is_now || ["current_date", "('now'::text)::date"].contains(&lower.as_str()) => {
            return expression("curdate()");
        }
        TypeKind::Uuid if lower == "gen_random_uuid()" || lower.ends_with(".uuid_generate_v4()") => {
            return expression("uuid()");
        }
        TypeKind::Array(_) if lower.starts_with("array[]::") => {
            return Some(DefaultValue::Text("[]".to_owned()));
        }
        _ => {}
    }
    let constant = match (kind, lower.as_str()) {
        (TypeKind::Boolean, "true") => "t".to_owned(),
        (TypeKind::Boolean, "false") => "f".to_owned(),
        _ => tokens::constant(text)?,
    };
    literal(kind, constant)
}

/// A value's text as a literal of MySQL.
fn literal(kind: &TypeKind, constant: String) -> Option<DefaultValue> {
    // A number is no text of `money`.
    if matches!(kind, TypeKind::Money { .. }) && !constant.contains('$') {
        return Some(DefaultValue::Number(constant));
    }
    let mut row = RowBuilder::new();
    row.begin(1);
    types::push(&mut row, kind, constant.as_bytes(), &mut Vec::new());
    let row = row.finish().ok()?;
    Some(match row.get(0) {
        Value::Int(number) => DefaultValue::Number(number.to_string()),
        Value::UInt(number) => DefaultValue::Number(number.to_string()),
        Value::Decimal(digits) => DefaultValue::Number(digits.to_owned()),
        Value::Float(number) if number.is_finite() => DefaultValue::Number(constant),
        Value::Double(number) if number.is_finite() => DefaultValue::Number(constant),
        Value::Bit(bits) => DefaultValue::Bits(format!("b'{bits:b}'")),
        Value::Date(_) | Value::Time(_) | Value::DateTime(_) => {
            DefaultValue::Text(constant.trim_end_matches("+00").to_owned())
        }
        Value::Json(document) => DefaultValue::Text(document.to_owned()),
        Value::Text(text) if kind.column_type().charset().is_some() => {
            DefaultValue::Text(String::from_utf8(text.to_vec()).ok()?)
        }
        _ => return None,
    })
}
