//! Prints JSON scalars as the server does. Values of SQL types are preceded by their type marker.

use std::fmt::Write;

use base64::{Engine, engine::general_purpose::STANDARD};
use oms_core::json::{TYPE_MARK, double_text};

use crate::capture::{
    bytes_reader::BytesReader,
    decoder::decimal,
    event::{error::EventError, table_map::storage},
};

/// A JSON value that is neither an array nor an object.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scalar<'a> {
    Null,
    Bool(bool),
    Int(i64),
    UInt(u64),
    Double(f64),
    String(&'a str),
    /// A value of an SQL type: its number and its bytes.
    Opaque(u8, &'a [u8]),
}

/// Appends a scalar.
pub(crate) fn write_scalar(scalar: &Scalar<'_>, out: &mut String) -> Result<(), EventError> {
    match scalar {
        Scalar::Null => out.push_str("null"),
        Scalar::Bool(true) => out.push_str("true"),
        Scalar::Bool(false) => out.push_str("false"),
        Scalar::Int(n) => {
            let _ = write!(out, "{n}");
        }
        Scalar::UInt(n) => {
            let _ = write!(out, "{n}");
        }
        Scalar::Double(n) => {
            let text = double_text(*n).ok_or_else(|| EventError::corrupt("a JSON number is not finite"))?;
            out.push_str(&text);
        }
        Scalar::String(text) => write_string(text, out),
        Scalar::Opaque(field_type, bytes) => write_opaque(*field_type, bytes, out)?,
    }
    Ok(())
}

/// Appends a quoted string.
pub(crate) fn write_string(text: &str, out: &mut String) {
    out.push('"');
    let mut plain = 0;
    for (i, byte) in text.bytes().enumerate() {
        let escape = match byte {
            b'"' => "\\\"",
            b'\\' => "\\\\",
            0x08 => "\\b",
            0x0c => "\\f",
            b'\n' => "\\n",
            b'\r' => "\\r",
            b'\t' => "\\t",
            0..0x20 => "",
            _ => continue,
        };
        out.push_str(text.get(plain..i).unwrap_or_default());
        if escape.is_empty() {
            let _ = write!(out, "\\u{byte:04x}");
        } else {
            out.push_str(escape);
        }
        plain = i + 1;
    }
    out.push_str(text.get(plain..).unwrap_or_default());
    out.push('"');
}

/// Appends a value of an SQL type.
fn write_opaque(field_type: u8, bytes: &[u8], out: &mut String) -> Result<(), EventError> {
    let mut reader = BytesReader::new(bytes);
    out.push(TYPE_MARK);

    match field_type {
        storage::NEWDECIMAL => {
            let precision = reader.u8()?;
            let scale = reader.u8()?;
            if !(1..=65).contains(&precision) || scale > precision || scale > 38 {
                return Err(EventError::corrupt("a JSON decimal is damaged"));
            }
            out.push_str(decimal::read(&mut reader, precision, scale, &mut [0; _])?);
        }
        storage::DATE | storage::DATETIME | storage::TIMESTAMP => {
            write_date(field_type, reader.u64()? as i64, out)
        }
        storage::TIME => write_time(reader.u64()? as i64, out),
        _ => write_base64(field_type, bytes, out),
    }
    Ok(())
}

/// Appends a packed date, with its time of day unless it is a DATE.
fn write_date(field_type: u8, packed: i64, out: &mut String) {
    let ymd = packed >> 41;
    let year = ymd / 32 / 13;
    let month = ymd / 32 % 13;
    let day = ymd % 32;
    let _ = write!(out, "\"{year:04}-{month:02}-{day:02}");

    if field_type != storage::DATE {
        out.push(' ');
        write_clock((packed >> 24 & 0x1_ffff) as u64, (packed & 0xff_ffff) as u64, out);
    }
    out.push('"');
}

/// Appends a packed TIME.
fn write_time(packed: i64, out: &mut String) {
    let magnitude = packed.unsigned_abs();
    out.push_str(if packed < 0 { "\"-" } else { "\"" });
    write_clock(magnitude >> 24, magnitude & 0xff_ffff, out);
    out.push('"');
}

/// Appends `HH:MM:SS.ffffff`. `hms` has 10 bits of hours, 6 of minutes and 6 of seconds.
fn write_clock(hms: u64, micros: u64, out: &mut String) {
    let hour = hms >> 12 & 1023;
    let minute = hms >> 6 & 63;
    let second = hms & 63;
    let _ = write!(out, "{hour:02}:{minute:02}:{second:02}.{micros:06}");
}

fn write_base64(field_type: u8, bytes: &[u8], out: &mut String) {
    let _ = write!(out, "\"base64:type{field_type}:");

    // The server's encoder breaks lines, and the breaks are escaped in the text.
    let encoded = STANDARD.encode(bytes);
    let mut rest = encoded.as_str();
    while let Some((line, more)) = rest.split_at_checked(76).filter(|(_, more)| !more.is_empty()) {
        out.push_str(line);
        out.push_str("\\n");
        rest = more;
    }
    out.push_str(rest);
    out.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_escaped() {
        let mut out = String::new();
        write_string("a\"\\\n\t\u{1}\u{7f}ü😀/", &mut out);
        assert_eq!(out, "\"a\\\"\\\\\\n\\t\\u0001\u{7f}ü😀/\"");
    }
}
