//! Translates typed constants and casts.

use sqlparser::ast::{DataType, Expr, Value};

use super::{Caveat, Class, Context, Operand, Translation, Translator, refuse, string};
use crate::{schema::tokens::literal, types::TypeKind};

/// A type's name in lower case, and its modifiers.
pub(super) fn type_name(ty: &DataType) -> (String, Vec<u32>) {
    let text = ty.to_string().to_lowercase();
    let parts = text
        .split_once('(')
        .and_then(|(before, rest)| Some((before, rest.split_once(')')?)));
    match parts {
        // A negative scale counts as one that is too large.
        Some((before, (modifiers, behind))) => (
            format!("{before}{behind}"),
            modifiers
                .split(',')
                .map(|number| number.trim().parse().unwrap_or(u32::MAX))
                .collect(),
        ),
        None => (text, Vec::new()),
    }
}

fn class_of(name: &str) -> Option<Class> {
    Some(match name {
        "boolean" => Class::Boolean,
        "smallint" | "integer" | "bigint" => Class::Integer,
        "numeric" => Class::Decimal,
        "double precision" => Class::Float,
        "text" | "character varying" | "bpchar" | "name" => Class::SessionText,
        "uuid" => Class::Uuid,
        "bytea" => Class::Bytes,
        "date" => Class::Date,
        "time without time zone" => Class::TimeOfDay,
        "timestamp without time zone" => Class::Timestamp,
        "timestamp with time zone" => Class::Instant,
        "jsonb" => Class::Json,
        _ => return None,
    })
}

/// A constant that the server printed as a string with its type.
fn constant(text: &str, name: &str) -> Translation {
    let is_of =
        |signs: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_digit() || signs.contains(c));
    let class = match class_of(name) {
        Some(class) => class,
        // The columns of all other types with a schema are opaque, so it meets only enums.
        None if name.contains('.') && !name.ends_with(']') => Class::Enum,
        None => return Err(format!("a constant of the type {name}")),
    };
    let sql = match class {
        Class::Integer | Class::Decimal if is_of("-.") => format!("({text})"),
        Class::Float if is_of("-+.e") => format!("({text})"),
        Class::Date if is_of("-") && text.len() == 10 => format!("DATE {}", string(text)),
        Class::TimeOfDay if is_of(":.") => format!("TIME {}", string(text)),
        Class::Timestamp | Class::Instant if is_of("-:. +") && text.find('-') == Some(4) => {
            format!("TIMESTAMP {}", string(text.trim_end_matches("+00")))
        }
        Class::Bytes => match text
            .strip_prefix("\\x")
            .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
        {
            Some(digits) => format!("unhex('{digits}')"),
            None => return refuse("a constant of the type bytea"),
        },
        Class::SessionText if name == "bpchar" => string(text.trim_end_matches(' ')),
        Class::SessionText | Class::Uuid | Class::Enum | Class::Json => string(text),
        _ => return Err(format!("the constant {}", string(text))),
    };
    Ok((sql, class))
}

/// A JSON value as `->>` gives it: JSON's null is NULL.
pub(super) fn json_text(sql: &str) -> String {
    format!("(CASE WHEN json_type({sql}) <> 'NULL' THEN json_unquote({sql}) END)")
}

/// The value as text, if both ends print it alike.
pub(super) fn text((sql, class): Operand) -> Translation {
    Ok(match class {
        Class::Text | Class::SessionText => (sql, class),
        Class::Null => (sql, Class::SessionText),
        Class::Uuid | Class::Enum => (sql, Class::Text),
        Class::Integer | Class::Sum | Class::Date => (format!("concat({sql})"), Class::SessionText),
        Class::Boolean => (
            format!("(CASE {sql} WHEN 1 THEN 'true' WHEN 0 THEN 'false' END)"),
            Class::SessionText,
        ),
        _ => return refuse("the text of a value that the destination prints differently"),
    })
}

/// The value as a column of this kind and class stores it. The server does not print that cast.
pub(super) fn assigned((sql, class): Operand, kind: &TypeKind, target: Class) -> Option<String> {
    match (class, kind) {
        _ if target == Class::Opaque => None,
        // MariaDB warns when it rounds by itself.
        (Class::Decimal | Class::Float, TypeKind::Integer(_)) => Some(format!("round({sql})")),
        (Class::Timestamp | Class::Instant, TypeKind::Date) => Some(format!("date({sql})")),
        (Class::Timestamp | Class::Instant, TypeKind::Time(_)) => Some(format!("time({sql})")),
        _ if target.is_text() => text((sql, class)).ok().map(|(sql, _)| sql),
        _ if class == target
            || (class.is_number() && target.is_number())
            || (class.has_date() && target.has_date()) =>
        {
            Some(sql)
        }
        _ => None,
    }
}

impl Translator<'_> {
    pub(super) fn cast(&mut self, expr: &Expr, ty: &DataType) -> Translation {
        let (name, modifiers) = type_name(ty);
        let operand = match expr {
            Expr::Value(value) if matches!(value.value, Value::Null) => {
                return Ok(("NULL".to_owned(), class_of(&name).unwrap_or(Class::Null)));
            }
            Expr::Value(value)
                if matches!(
                    value.value,
                    Value::SingleQuotedString(_) | Value::EscapedStringLiteral(_)
                ) =>
            {
                constant(&literal(expr).unwrap_or_default(), &name)?
            }
            _ => self.expression(expr)?,
        };
        let unknown = || format!("a cast to {name}");
        let target = match class_of(&name) {
            Some(class) => class,
            None if operand.1 == Class::Enum && matches!(expr, Expr::Value(_)) => return Ok(operand),
            None => return Err(unknown()),
        };
        if target.is_text() {
            let (sql, class) = text(operand)?;
            return Ok(match modifiers.first() {
                Some(length) => (format!("left({sql}, {length})"), class),
                None => (sql, class),
            });
        }
        let (sql, class) = match operand {
            (sql, Class::Json) if target.is_number() => (
                self.converted(&json_text(&sql), "decimal(65, 30)")?,
                Class::Decimal,
            ),
            (sql, Class::Json) if target == Class::Boolean => {
                (format!("({} = 'true')", json_text(&sql)), target)
            }
            (sql, Class::Sum) => (sql, Class::Decimal),
            other => other,
        };
        if class.has_date() && class != target && [class, target].contains(&Class::Instant) {
            self.caveats.insert(Caveat::TimeZone);
        }
        let sql = match (class, target, modifiers.as_slice()) {
            (_, Class::Decimal, [precision @ 1..=65, scale @ 0..=30])
                if scale <= precision && (class.is_number() || class.is_text()) =>
            {
                if class.is_exact() && self.context != Context::View {
                    format!("round({sql}, {scale})")
                } else {
                    self.converted(&sql, &format!("decimal({precision}, {scale})"))?
                }
            }
            (_, _, [] | [6]) if class == target => sql,
            (Class::Boolean, Class::Integer, [])
            | (Class::Integer, Class::Decimal, [])
            | (Class::Integer | Class::Decimal, Class::Float, []) => sql,
            (Class::Timestamp | Class::Instant, Class::Timestamp | Class::Instant, [] | [6]) => sql,
            (Class::Decimal | Class::Float, Class::Integer, []) => format!("round({sql})"),
            (Class::Integer, Class::Boolean, []) => format!("({sql} <> 0)"),
            (Class::Text | Class::SessionText, Class::Integer, []) => self.converted(&sql, "signed")?,
            (Class::Text | Class::SessionText | Class::Float, Class::Decimal, []) => {
                self.converted(&sql, "decimal(65, 30)")?
            }
            (Class::Timestamp | Class::Instant, Class::Date, []) => format!("date({sql})"),
            // MariaDB has no `time` in generated columns and checks.
            (Class::Timestamp | Class::Instant, Class::TimeOfDay, []) if self.context != Context::Row => {
                format!("time({sql})")
            }
            (Class::Date, Class::Timestamp | Class::Instant, _) => format!("timestamp({sql})"),
            _ => return Err(unknown()),
        };
        Ok((sql, target))
    }
}
