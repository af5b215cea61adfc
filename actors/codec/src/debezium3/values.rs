//! Schemas and values of exact numbers and byte strings in each of Debezium's modes.

use base64::{Engine as _, engine::general_purpose::URL_SAFE};

use super::{BinaryMode, DecimalMode};
use crate::{
    CodecError, binary,
    connect::{DECIMAL, SCALE, Schema, SchemaKind, ValueWriter},
    number::FloatValue,
};

pub(crate) fn decimal_schema(mode: DecimalMode, precision: u32, scale: i32) -> Schema {
    match mode {
        DecimalMode::Precise => Schema::named(SchemaKind::Bytes, DECIMAL, Some(1))
            .with(SCALE, scale.to_string())
            .with("connect.decimal.precision", precision.to_string()),
        DecimalMode::Double => Schema::new(SchemaKind::Double),
        DecimalMode::String => Schema::new(SchemaKind::Text),
    }
}

/// Writes digits that have their column's scale. `None` if they are no number.
pub(crate) fn write_decimal(mode: DecimalMode, digits: &str, writer: &mut ValueWriter<'_>) -> Option<()> {
    match mode {
        DecimalMode::Precise if writer.in_header => writer.out.extend_from_slice(digits.as_bytes()),
        DecimalMode::Precise => binary::write_unscaled(digits, writer)?,
        DecimalMode::Double => writer
            .float(FloatValue::Double(digits.parse().ok()?))
            .then_some(())?,
        DecimalMode::String => writer.text(digits),
    }
    Some(())
}

pub(crate) fn binary_schema(mode: BinaryMode) -> Schema {
    Schema::new(match mode {
        BinaryMode::Bytes => SchemaKind::Bytes,
        BinaryMode::Base64 | BinaryMode::Base64UrlSafe | BinaryMode::Hex => SchemaKind::Text,
    })
}

pub(crate) fn write_binary(
    mode: BinaryMode,
    bytes: &[u8],
    writer: &mut ValueWriter<'_>,
) -> Result<(), CodecError> {
    if mode == BinaryMode::Bytes {
        writer.bytes(bytes);
        return Ok(());
    }
    writer.text_by(|_, out| {
        match mode {
            BinaryMode::Bytes | BinaryMode::Base64 => binary::base64(bytes, out),
            BinaryMode::Base64UrlSafe => out.extend_from_slice(URL_SAFE.encode(bytes).as_bytes()),
            BinaryMode::Hex => {
                let start = out.len();
                binary::hex(bytes, out);
                out.get_mut(start..).unwrap_or_default().make_ascii_lowercase();
            }
        }
        Ok(())
    })
}
