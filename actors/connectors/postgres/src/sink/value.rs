//! Converts a source value to a literal for a column. PostgreSQL rounds and trims silently, so a value that it would
//! change is refused here.

use std::sync::LazyLock;

use oms_charset::{Charsets as _, ServerCharsets, is_utf8_family};
use oms_core::{CivilDateTime, ColumnType, Value, enum_label, set_labels};

use crate::types::{TypeKind, to_text};

static CHARSETS: LazyLock<ServerCharsets> = LazyLock::new(ServerCharsets::default);

/// The text of a value of a column of type `from`; `None` for NULL.
///
/// # Errors
/// Why a column of this kind cannot hold it exactly, without the value.
pub(super) fn exact_text(
    from: &ColumnType,
    to: &TypeKind,
    value: Value<'_>,
) -> Result<Option<String>, &'static str> {
    let decoded = match (value, from.charset()) {
        (Value::Enum(_), _) => Some(
            enum_label(from, value)
                .ok_or("the value is no member of its ENUM")?
                .to_owned(),
        ),
        (Value::Set(_), _) => Some(
            set_labels(from, value)
                .ok_or("the value is no set of members")?
                .join(","),
        ),
        (Value::Text(bytes), Some(charset)) if !is_utf8_family(charset) && *to != TypeKind::Bytes => Some(
            CHARSETS
                .decode(charset, bytes)
                .ok_or("the text cannot be converted to UTF-8")?,
        ),
        _ => None,
    };
    let value = match decoded
        .as_ref()
        .map_or(value, |text| Value::Text(text.as_bytes()))
    {
        Value::Text(bytes) if *to == TypeKind::Bytes => Value::Bytes(bytes),
        value => value,
    };
    if !is_stored_exactly(to, value) {
        return Err("the column would round or shorten it");
    }
    let text = to_text(to, value)?;
    match (to, &text) {
        (TypeKind::Text(Some(most)) | TypeKind::Padded(most), Some(text))
            if text.chars().count() > *most as usize =>
        {
            Err("it is too long")
        }
        _ => Ok(text),
    }
}

fn is_stored_exactly(to: &TypeKind, value: Value<'_>) -> bool {
    let has_digits =
        |micros: u64, digits: u8| micros.is_multiple_of(10u64.pow(6u32.saturating_sub(digits.into())));
    let fraction = |digits: &str| digits.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let is_midnight = |at: CivilDateTime| (at.hour, at.minute, at.second, at.micros) == (0, 0, 0, 0);
    match (to, value) {
        (_, Value::Null | Value::Absent) => true,
        (
            TypeKind::Numeric {
                scale, bounded: true, ..
            },
            Value::Decimal(digits),
        ) => fraction(digits.trim_end_matches('0')) <= usize::from(*scale),
        (TypeKind::Numeric { bounded: true, .. }, value) => matches!(value, Value::Int(_) | Value::UInt(_)),
        (TypeKind::Money { scale }, value) => {
            matches!(value, Value::Decimal(digits) if fraction(digits) == usize::from(*scale))
        }
        (TypeKind::Float, value) => matches!(value, Value::Float(_)),
        (TypeKind::Double, value) => matches!(value, Value::Float(_) | Value::Double(_)),
        (TypeKind::Date, Value::DateTime(at)) => is_midnight(at),
        (TypeKind::Date, value) => matches!(value, Value::Date(_)),
        (TypeKind::Time(digits), value) => {
            matches!(value, Value::Time(span) if has_digits(span.0.unsigned_abs(), *digits))
        }
        (TypeKind::Timestamp(digits) | TypeKind::TimestampTz(digits), value) => match value {
            Value::DateTime(at) => has_digits(at.micros.into(), *digits),
            Value::Timestamp(micros) => has_digits(micros.unsigned_abs(), *digits),
            value => matches!(value, Value::Date(_)),
        },
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use oms_core::Duration;

    use super::*;

    fn text(charset: &str) -> ColumnType {
        ColumnType::Text {
            tier: 2,
            charset: charset.into(),
            collation: String::new(),
        }
    }

    #[test]
    fn what_the_server_would_change_silently_is_refused() {
        let cents = TypeKind::Numeric {
            precision: 9,
            scale: 2,
            bounded: true,
        };
        for (kind, value) in [
            (cents.clone(), Value::Decimal("1.005")),
            (cents.clone(), Value::Double(1.005)),
            (TypeKind::Float, Value::Double(0.1)),
            (TypeKind::Time(3), Value::Time(Duration(1_500))),
            (TypeKind::TimestampTz(0), Value::Timestamp(1_000_001)),
            (TypeKind::Text(Some(2)), Value::Text(b"ab ")),
        ] {
            assert!(exact_text(&text("utf8mb4"), &kind, value).is_err(), "{kind:?}");
        }
        assert_eq!(
            exact_text(&text("utf8mb4"), &cents, Value::Decimal("100.500")),
            Ok(Some("100.500".into()))
        );
    }

    #[test]
    fn characters_are_converted_and_bytes_are_not() {
        let value = Value::Text(b"\xe9\\");
        assert_eq!(
            exact_text(&text("latin1"), &TypeKind::Text(Some(2)), value),
            Ok(Some("é\\".into()))
        );
        assert_eq!(
            exact_text(&text("latin1"), &TypeKind::Bytes, value),
            Ok(Some("\\xe95c".into()))
        );
    }
}
