//! Normalizes values whose unit depends on their message's schema, so that they stay comparable when a column is
//! widened.

use std::collections::HashMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use num_bigint::{BigInt, Sign};
use serde_json::Value;

/// Decimals of more bytes are compared as they are written.
const MAX_DECIMAL_BYTES: usize = 128;

/// The unit of a column's values in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueUnit {
    /// A big-endian integer in base64, with this many digits after the point.
    Decimal(usize),
    /// A time, which these zeros turn into nanoseconds.
    Time(&'static str),
}

/// Units by the names of fields.
pub(super) type ColumnUnits = HashMap<String, ValueUnit>;

/// The units that the Kafka Connect schema of an envelope or a flat row gives.
pub(super) fn units_of(schema: &str) -> ColumnUnits {
    let schema: Value = serde_json::from_str(schema).unwrap_or_default();
    let unit = |field: &Value| {
        let unit = match field["name"].as_str()? {
            "org.apache.kafka.connect.data.Decimal" => ValueUnit::Decimal(usize::from(
                field["parameters"]["scale"].as_str()?.parse::<u16>().ok()?,
            )),
            "io.debezium.time.Timestamp" | "io.debezium.time.Time" => ValueUnit::Time("000000"),
            "io.debezium.time.MicroTimestamp" | "io.debezium.time.MicroTime" => ValueUnit::Time("000"),
            _ => return None,
        };
        Some((field["field"].as_str()?.to_owned(), unit))
    };
    let is_flat = schema["name"]
        .as_str()
        .is_some_and(|name| name.ends_with(".Value"));
    let row = if is_flat { &schema } else { &schema["fields"][0] };
    let fields = row["fields"].as_array().into_iter().flatten();
    fields.filter_map(unit).collect()
}

impl ValueUnit {
    /// A JSON value as a number that does not depend on the unit. `None` if it has no other form.
    pub(super) fn absolute(self, text: &str) -> Option<String> {
        match self {
            Self::Time(zeros) => text
                .parse::<i64>()
                .ok()
                .filter(|n| *n != 0)
                .map(|n| format!("{n}{zeros}")),
            Self::Decimal(scale) => {
                let bytes = STANDARD.decode(text.strip_prefix('"')?.strip_suffix('"')?).ok()?;
                (bytes.len() <= MAX_DECIMAL_BYTES).then(|| decimal(&bytes, scale))
            }
        }
    }
}

/// The text of a two's complement integer with a point before its last `scale` digits.
fn decimal(bytes: &[u8], scale: usize) -> String {
    let number = BigInt::from_signed_bytes_be(bytes);
    let digits = number.magnitude().to_string();
    let sign = if number.sign() == Sign::Minus { "-" } else { "" };
    let mut text = format!(
        "{sign}{}{digits}",
        "0".repeat((scale + 1).saturating_sub(digits.len()))
    );
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_are_read_with_sign_and_scale() {
        assert_eq!(decimal(&[0x04, 0xd2], 2), "12.34");
        assert_eq!(decimal(&[0xfb, 0x2e], 5), "-0.01234");
        assert_eq!(decimal(&[0x80], 0), "-128");
        assert_eq!(decimal(&[0], 1), "0.0");
    }
}
