//! Reads a default's expression as Debezium's PostgreSQL connector does.
//!
//! Debezium evaluates nothing. A function call gives the type's zero, and any other expression its first quoted string.

use oms_core::{PostgresColumn, PostgresTypeClass};

use super::scalar::ScalarForm;
use crate::{debezium3::DecimalMode, postgres_text::numeric};

const CURRENT_TIMES: [&str; 5] = [
    "current_timestamp",
    "current_time",
    "current_date",
    "localtime",
    "localtimestamp",
];

/// The text of the default in a column's schema, and the form that writes it.
pub(super) fn schema_default(column: &PostgresColumn, form: ScalarForm) -> Option<(ScalarForm, &str)> {
    let ty = &column.ty;
    let expression = column
        .default
        .as_deref()
        .filter(|_| !ty.is_array && !ty.is_domain)?;
    match ty.class {
        PostgresTypeClass::BuiltIn => {}
        // Debezium recognizes only the casts of its search path.
        PostgresTypeClass::Enum(_) => {
            let label = expression
                .strip_suffix(ty.name.as_str())?
                .strip_suffix("'::public.")?;
            return Some((form, label.strip_prefix('\'')?));
        }
        PostgresTypeClass::Extension | PostgresTypeClass::Other => return None,
    }
    let of_function = match ty.name.as_str() {
        "numeric" => "0.0",
        "json" | "jsonb" => "{}",
        "uuid" => "00000000-0000-0000-0000-000000000000",
        "bool" | "int2" | "int4" | "int8" | "float4" | "float8" | "bit" | "varbit" | "bpchar" | "varchar"
        | "text" | "xml" | "date" | "time" | "timestamp" | "timestamptz" | "interval" => form.zero_text(),
        _ => return None,
    };
    let text = if is_function(expression) {
        of_function
    } else {
        literal(expression)?
    };
    let is_usable = match form {
        ScalarForm::Padded(_) => return Some((ScalarForm::Text, text)),
        // A struct has no default.
        ScalarForm::Decimal { mode, scale: None } => mode != DecimalMode::Precise && numeric::is_finite(text),
        ScalarForm::Decimal {
            scale: Some(scale), ..
        } => numeric::is_finite(text) && numeric::scale(numeric::trimmed(text)) <= scale,
        // Avro has no such default.
        ScalarForm::Float | ScalarForm::Double => text.parse::<f64>().is_ok_and(f64::is_finite),
        ScalarForm::ZonedTimestamp(_) => !text.ends_with("infinity"),
        _ => true,
    };
    is_usable.then_some((form, text))
}

fn is_function(expression: &str) -> bool {
    let is_name = |name: &str| {
        !name.is_empty()
            && name
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.'))
    };
    let call = expression.strip_prefix('(').unwrap_or(expression).split_once('(');
    call.is_some_and(|(name, rest)| is_name(name) && rest.contains(')'))
        || CURRENT_TIMES
            .iter()
            .any(|word| word.eq_ignore_ascii_case(expression))
}

/// The first quoted string, even if a doubled quote ends it; the whole expression if it has none.
fn literal(expression: &str) -> Option<&str> {
    match expression.split('\'').nth(1) {
        Some(quoted) => (!quoted.contains(['\n', '\r'])).then_some(quoted),
        None => (!expression.starts_with("NULL::")).then_some(expression),
    }
}
