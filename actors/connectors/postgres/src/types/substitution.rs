//! Replaces values that their column's [`oms_core::ColumnType`] lacks, as a rule of the spec says.

use std::str::from_utf8;

use oms_charset::Decoder;
use oms_core::{RowBuilder, Value, json};
use oms_proto::v1::UnfitValueAction;

use super::{DECIMAL_LIMITS, TypeKind, parse};

/// The rule of one column. The default replaces nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Substitution {
    pub(crate) action: UnfitValueAction,
    /// Otherwise a value that would become NULL stays, and the destination refuses it with its reason.
    pub(crate) is_nullable: bool,
    /// Whether values are read by [`parse::push_native`].
    pub(crate) is_native: bool,
}

impl Substitution {
    /// Whether any value may be replaced.
    pub(crate) fn is_active(self) -> bool {
        !matches!(
            self.action,
            UnfitValueAction::Unspecified | UnfitValueAction::Stop
        )
    }

    /// As [`parse::push`], with the rule applied.
    pub(crate) fn push(self, row: &mut RowBuilder, kind: &TypeKind, text: &[u8], scratch: &mut Vec<u8>) {
        let push = |row: &mut RowBuilder, kind: &TypeKind, text: &[u8], scratch: &mut Vec<u8>| match self
            .is_native
        {
            true => parse::push_native(row, kind, text, scratch),
            false => parse::push(row, kind, text, scratch),
        };
        if !self.is_active() {
            return push(row, kind, text, scratch);
        }
        if self.action == UnfitValueAction::Clamp && is_negative_zero(kind, text) {
            return push(row, kind, b"0", scratch);
        }
        if fits(kind, text, scratch) {
            return push(row, kind, text, scratch);
        }
        let replacement = match self.action {
            UnfitValueAction::Clamp => clamped(kind, &String::from_utf8_lossy(text)),
            UnfitValueAction::Latin1 if from_utf8(text).is_err() => {
                Decoder::find("latin1").and_then(|decoder| decoder.decode(text).ok())
            }
            _ => None,
        };
        match replacement {
            Some(replacement) => push(row, kind, replacement.as_bytes(), scratch),
            None if self.is_nullable && self.action != UnfitValueAction::Latin1 => row.push(Value::Null),
            None => push(row, kind, text, scratch),
        }
    }
}

/// Only some destinations lack it.
fn is_negative_zero(kind: &TypeKind, text: &[u8]) -> bool {
    matches!(kind, TypeKind::Float | TypeKind::Double) && text == b"-0"
}

fn fits(kind: &TypeKind, text: &[u8], scratch: &mut Vec<u8>) -> bool {
    scratch.clear();
    match parse::value(kind, text, scratch) {
        None => false,
        Some(Value::Text(bytes)) => from_utf8(bytes).is_ok(),
        Some(Value::Float(number)) => number.is_finite(),
        Some(Value::Double(number)) => number.is_finite(),
        Some(Value::Json(document)) => *kind != TypeKind::Jsonb || !json::has_long_number(document),
        Some(_) => true,
    }
}

/// The text of the nearest value that fits. `None`: there is none, as for NaN.
fn clamped(kind: &TypeKind, text: &str) -> Option<String> {
    let sign = if text.starts_with('-') { "-" } else { "" };
    let is_early = text.starts_with('-') || text.ends_with(" BC");
    let moment = |digits: u8| match (is_early, usize::from(digits)) {
        (true, _) => "0001-01-01 00:00:00".to_owned(),
        (false, 0) => "9999-12-31 23:59:59".to_owned(),
        (false, digits) => format!("9999-12-31 23:59:59.{}", "9".repeat(digits)),
    };
    Some(match kind {
        TypeKind::Numeric { .. } | TypeKind::Float | TypeKind::Double if text == "NaN" => return None,
        TypeKind::Numeric { precision, scale, .. } => {
            rounded(text, usize::from(*precision), usize::from(*scale))
        }
        TypeKind::Float => format!("{sign}{:e}", f32::MAX),
        TypeKind::Double => format!("{sign}{:e}", f64::MAX),
        TypeKind::Date if is_early => "0001-01-01".to_owned(),
        TypeKind::Date => "9999-12-31".to_owned(),
        TypeKind::Timestamp(digits) => moment(*digits),
        TypeKind::TimestampTz(digits) => moment(*digits) + "+00",
        TypeKind::Jsonb => json::replace_long_numbers(text, json_number),
        TypeKind::Text(_) | TypeKind::Padded(_) | TypeKind::Array(_) => text.to_owned(),
        _ => return None,
    })
}

/// The nearest DECIMAL, or beyond those the nearest double.
fn json_number(text: &str) -> String {
    let (precision, scale) = (DECIMAL_LIMITS.0 as usize, DECIMAL_LIMITS.1 as usize);
    let whole = text
        .trim_start_matches('-')
        .bytes()
        .take_while(u8::is_ascii_digit)
        .count();
    match precision.checked_sub(whole) {
        Some(left) => rounded(text, precision, left.min(scale)),
        None => text
            .parse::<f64>()
            .unwrap_or(f64::MAX)
            .clamp(f64::MIN, f64::MAX)
            .to_string(),
    }
}

/// Rounds half away from zero, as the server does, and saturates. The result has no trailing zeros after its point.
fn rounded(text: &str, precision: usize, scale: usize) -> String {
    let whole_digits = precision.saturating_sub(scale);
    let fits = |number: &String| {
        number
            .trim_start_matches(['-', '0'])
            .bytes()
            .take_while(u8::is_ascii_digit)
            .count()
            <= whole_digits
    };
    let number = oms_core::decimal_text::rounded(text, scale)
        .filter(fits)
        .unwrap_or_else(|| {
            let sign = if text.starts_with('-') { "-" } else { "" };
            format!("{sign}{:0>1}.{}", "9".repeat(whole_digits), "9".repeat(scale))
        });
    match number.contains('.') {
        true => number.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => number,
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::UnfitValueAction::{Clamp, Latin1, SetNull, Stop};

    use super::*;
    use crate::types::{ArrayElementKind, to_text};

    fn read(action: UnfitValueAction, is_nullable: bool, kind: &TypeKind, text: &[u8]) -> Option<String> {
        let mut row = RowBuilder::new();
        row.begin(1);
        Substitution {
            action,
            is_nullable,
            is_native: false,
        }
        .push(&mut row, kind, text, &mut Vec::new());
        let row = row.finish().unwrap();
        to_text(kind, row.get(0)).unwrap()
    }

    fn numeric(precision: u8, scale: u8) -> TypeKind {
        TypeKind::Numeric {
            precision,
            scale,
            bounded: true,
        }
    }

    #[test]
    fn clamp_gives_the_nearest_value() {
        let long = "[-18.975331119544592030360531309297912713, 1.5]";
        for (kind, text, nearest) in [
            (numeric(5, 2), "1.005", "1.01"),
            (numeric(5, 2), "-99.995", "-100.00"),
            (numeric(5, 2), "-0.004", "0.00"),
            (numeric(5, 2), "999.995", "999.99"),
            (numeric(5, 2), "-Infinity", "-999.99"),
            (numeric(2, 2), "7", "0.99"),
            (numeric(3, 0), "0.5", "1"),
            (TypeKind::Float, "-Infinity", "-3.4028235e38"),
            (TypeKind::Double, "Infinity", "1.7976931348623157e308"),
            (TypeKind::Double, "-0", "0e0"),
            (TypeKind::Date, "10000-01-01", "9999-12-31"),
            (TypeKind::Date, "0044-03-15 BC", "0001-01-01"),
            (TypeKind::Date, "2020-02-29", "2020-02-29"),
            (TypeKind::Timestamp(3), "infinity", "9999-12-31 23:59:59.999000"),
            (
                TypeKind::TimestampTz(6),
                "-infinity",
                "0001-01-01 00:00:00.000000+00",
            ),
            (TypeKind::Jsonb, long, "[-18.975331119544592030360531309298, 1.5]"),
        ] {
            assert_eq!(
                read(Clamp, true, &kind, text.as_bytes()).as_deref(),
                Some(nearest),
                "{text}"
            );
        }
    }

    #[test]
    fn null_replaces_only_where_it_is_asked_for_and_allowed() {
        let kind = numeric(5, 2);
        for (action, is_nullable, text, expected) in [
            (SetNull, true, "1.005", None),
            (SetNull, true, "1.00", Some("1.00")),
            (SetNull, false, "NaN", Some("NaN")),
            (Clamp, true, "NaN", None),
            (Latin1, true, "NaN", Some("NaN")),
            (Stop, true, "NaN", Some("NaN")),
        ] {
            assert_eq!(
                read(action, is_nullable, &kind, text.as_bytes()).as_deref(),
                expected
            );
        }
    }

    #[test]
    fn native_values_lose_nothing() {
        let (free, long) = (
            TypeKind::built_in("numeric", -1, 2),
            format!("0.{}", "3".repeat(70)),
        );
        for (kind, text, value) in [
            (&free, "12.50", Value::Decimal("12.50")),
            (&free, long.as_str(), Value::Decimal(&long)),
            (&free, "NaN", Value::Text(b"NaN")),
            (
                &TypeKind::Array(ArrayElementKind::Integer),
                "{1,NULL}",
                Value::Text(b"{1,NULL}"),
            ),
            (&TypeKind::Point, "(1,2)", Value::Text(b"(1,2)")),
            (&TypeKind::Boolean, "t", Value::Int(1)),
        ] {
            let mut row = RowBuilder::new();
            row.begin(1);
            let native = Substitution {
                is_native: true,
                ..Substitution::default()
            };
            native.push(&mut row, kind, text.as_bytes(), &mut Vec::new());
            assert_eq!(row.finish().unwrap().get(0), value, "{text}");
        }
    }

    #[test]
    fn bytes_that_are_not_utf8_follow_the_rule() {
        let (text, array) = (TypeKind::Text(None), TypeKind::Array(ArrayElementKind::Text));
        assert_eq!(read(Latin1, true, &text, b"caf\xe9").as_deref(), Some("café"));
        assert_eq!(
            read(Latin1, true, &text, "café".as_bytes()).as_deref(),
            Some("café")
        );
        assert_eq!(read(Latin1, true, &array, b"{\xe9}").as_deref(), Some("{\"é\"}"));
        assert_eq!(
            read(Clamp, true, &text, b"caf\xe9").as_deref(),
            Some("caf\u{fffd}")
        );
        assert_eq!(read(SetNull, true, &text, b"caf\xe9"), None);
    }
}
