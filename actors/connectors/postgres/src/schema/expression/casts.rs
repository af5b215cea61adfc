//! Translates typed constants and casts.

use sqlparser::ast::{DataType, Expr, Value};

use super::{Caveat, ExpressionContext, Operand, Translation, Translator, TypeClass, refuse, string};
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

fn class_of(name: &str) -> Option<TypeClass> {
    Some(match name {
        "boolean" => TypeClass::Boolean,
        "smallint" | "integer" | "bigint" => TypeClass::Integer,
        "numeric" => TypeClass::Decimal,
        "double precision" => TypeClass::Float,
        "text" | "character varying" | "bpchar" | "name" => TypeClass::SessionText,
        "uuid" => TypeClass::Uuid,
        "bytea" => TypeClass::Bytes,
        "date" => TypeClass::Date,
        "time without time zone" => TypeClass::TimeOfDay,
        "timestamp without time zone" => TypeClass::Timestamp,
        "timestamp with time zone" => TypeClass::Instant,
        "jsonb" => TypeClass::Json,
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
        None if name.contains('.') && !name.ends_with(']') => TypeClass::Enum,
        None => return Err(format!("a constant of the type {name}")),
    };
    let sql = match class {
        TypeClass::Integer | TypeClass::Decimal if is_of("-.") => format!("({text})"),
        TypeClass::Float if is_of("-+.e") => format!("({text})"),
        TypeClass::Date if is_of("-") && text.len() == 10 => format!("DATE {}", string(text)),
        TypeClass::TimeOfDay if is_of(":.") => format!("TIME {}", string(text)),
        TypeClass::Timestamp | TypeClass::Instant if is_of("-:. +") && text.find('-') == Some(4) => {
            format!("TIMESTAMP {}", string(text.trim_end_matches("+00")))
        }
        TypeClass::Bytes => match text
            .strip_prefix("\\x")
            .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
        {
            Some(digits) => format!("unhex('{digits}')"),
            None => return refuse("a constant of the type bytea"),
        },
        TypeClass::SessionText if name == "bpchar" => string(text.trim_end_matches(' ')),
        TypeClass::SessionText | TypeClass::Uuid | TypeClass::Enum | TypeClass::Json => string(text),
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
        TypeClass::Text | TypeClass::SessionText => (sql, class),
        TypeClass::Null => (sql, TypeClass::SessionText),
        TypeClass::Uuid | TypeClass::Enum => (sql, TypeClass::Text),
        TypeClass::Integer | TypeClass::Sum | TypeClass::Date => {
            (format!("concat({sql})"), TypeClass::SessionText)
        }
        TypeClass::Boolean => (
            format!("(CASE {sql} WHEN 1 THEN 'true' WHEN 0 THEN 'false' END)"),
            TypeClass::SessionText,
        ),
        _ => return refuse("the text of a value that the destination prints differently"),
    })
}

/// The value as a column of this kind and class stores it. The server does not print that cast.
pub(super) fn assigned((sql, class): Operand, kind: &TypeKind, target: TypeClass) -> Option<String> {
    match (class, kind) {
        _ if target == TypeClass::Opaque => None,
        // MariaDB warns when it rounds by itself.
        (TypeClass::Decimal | TypeClass::Float, TypeKind::Integer(_)) => Some(format!("round({sql})")),
        (TypeClass::Timestamp | TypeClass::Instant, TypeKind::Date) => Some(format!("date({sql})")),
        (TypeClass::Timestamp | TypeClass::Instant, TypeKind::Time(_)) => Some(format!("time({sql})")),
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
                return Ok(("NULL".to_owned(), class_of(&name).unwrap_or(TypeClass::Null)));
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
            None if operand.1 == TypeClass::Enum && matches!(expr, Expr::Value(_)) => return Ok(operand),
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
            (sql, TypeClass::Json) if target.is_number() => (
                self.converted(&json_text(&sql), "decimal(65, 30)")?,
                TypeClass::Decimal,
            ),
            (sql, TypeClass::Json) if target == TypeClass::Boolean => {
                (format!("({} = 'true')", json_text(&sql)), target)
            }
            (sql, TypeClass::Sum) => (sql, TypeClass::Decimal),
            other => other,
        };
        if class.has_date() && class != target && [class, target].contains(&TypeClass::Instant) {
            self.caveats.insert(Caveat::TimeZone);
        }
        let sql = match (class, target, modifiers.as_slice()) {
            (_, TypeClass::Decimal, [precision @ 1..=65, scale @ 0..=30])
                if scale <= precision && (class.is_number() || class.is_text()) =>
            {
                if class.is_exact() && self.context != ExpressionContext::View {
                    format!("round({sql}, {scale})")
                } else {
                    self.converted(&sql, &format!("decimal({precision}, {scale})"))?
                }
            }
            (_, _, [] | [6]) if class == target => sql,
            (TypeClass::Boolean, TypeClass::Integer, [])
            | (TypeClass::Integer, TypeClass::Decimal, [])
            | (TypeClass::Integer | TypeClass::Decimal, TypeClass::Float, []) => sql,
            (
                TypeClass::Timestamp | TypeClass::Instant,
                TypeClass::Timestamp | TypeClass::Instant,
                [] | [6],
            ) => sql,
            (TypeClass::Decimal | TypeClass::Float, TypeClass::Integer, []) => format!("round({sql})"),
            (TypeClass::Integer, TypeClass::Boolean, []) => format!("({sql} <> 0)"),
            (TypeClass::Text | TypeClass::SessionText, TypeClass::Integer, []) => {
                self.converted(&sql, "signed")?
            }
            (TypeClass::Text | TypeClass::SessionText | TypeClass::Float, TypeClass::Decimal, []) => {
                self.converted(&sql, "decimal(65, 30)")?
            }
            (TypeClass::Timestamp | TypeClass::Instant, TypeClass::Date, []) => format!("date({sql})"),
            // MariaDB has no `time` in generated columns and checks.
            (TypeClass::Timestamp | TypeClass::Instant, TypeClass::TimeOfDay, [])
                if self.context != ExpressionContext::Row =>
            {
                format!("time({sql})")
            }
            (TypeClass::Date, TypeClass::Timestamp | TypeClass::Instant, _) => format!("timestamp({sql})"),
            _ => return Err(unknown()),
        };
        Ok((sql, target))
    }
}
