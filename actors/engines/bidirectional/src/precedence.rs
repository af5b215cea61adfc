//! Encodes the values of a rule's column so that bytes compare as the values do.

use oms_core::{CivilDateTime, ColumnType, Value};

const NEGATIVE: u8 = 1;
const NOT_NEGATIVE: u8 = 2;

pub(crate) fn is_ordered(ty: &ColumnType) -> bool {
    use ColumnType as T;
    matches!(
        ty,
        T::Integer { .. } | T::Decimal { .. } | T::DateTime { .. } | T::Timestamp { .. }
    )
}

/// Empty, and so the least, for NULL and for a value that a log left out.
pub(crate) fn encode(value: Value<'_>) -> Vec<u8> {
    match value {
        Value::Int(n) | Value::Timestamp(n) => number(&n.to_string()),
        Value::UInt(n) => number(&n.to_string()),
        Value::Decimal(text) => number(text),
        Value::DateTime(time) => date_time(time),
        _ => Vec::new(),
    }
}

/// Sign, count of whole digits, digits. Independent of the scale and signedness that a site's column has.
fn number(text: &str) -> Vec<u8> {
    let digits = text.trim_start_matches('-');
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let (whole, fraction) = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
    let length = u8::try_from(whole.len()).unwrap_or(u8::MAX);
    let magnitude = std::iter::once(length)
        .chain(whole.bytes())
        .chain(fraction.bytes());
    if text.starts_with('-') && !(whole.is_empty() && fraction.is_empty()) {
        // The last byte puts -1.5 after -1.55.
        std::iter::once(NEGATIVE)
            .chain(magnitude.map(|byte| !byte))
            .chain([u8::MAX])
            .collect()
    } else {
        std::iter::once(NOT_NEGATIVE).chain(magnitude).collect()
    }
}

fn date_time(time: CivilDateTime) -> Vec<u8> {
    let mut bytes = time.date.year.to_be_bytes().to_vec();
    bytes.extend([
        time.date.month,
        time.date.day,
        time.hour,
        time.minute,
        time.second,
    ]);
    bytes.extend(time.micros.to_be_bytes());
    bytes
}
