//! Prints OceanBase's binary JSON as a `SELECT` does.

mod scalar;

use std::fmt::Write;

use super::cell::signed_number;
use super::image::padded;
use super::key::{self, ColumnValue};
use super::wire::Cursor;

const DOCUMENT_HEADER: u8 = 30;
/// A document's header ends with the offset of the values that partial updates have appended.
const APPENDED_OFFSET_SHIFT: u32 = 22;

const NULL: u8 = 0;
const DECIMAL: u8 = 1;
const SIGNED: u8 = 2;
const UNSIGNED: u8 = 3;
const DOUBLE: u8 = 4;
const STRING: u8 = 5;
const OBJECT: u8 = 6;
const ARRAY: u8 = 7;
const BOOLEAN: u8 = 8;
const DATE: u8 = 9;
const TIME: u8 = 10;
const DATETIME: u8 = 11;
const TIMESTAMP: u8 = 12;
const OPAQUE: u8 = 13;
/// In a container: the offset counts from the first appended value.
const APPENDED: u8 = 31;
const PACKED_DATE: u8 = 32;
const PACKED_DATETIME: u8 = 33;
/// In a container's type byte: the offset is the value.
const INLINE: u8 = 0x80;

/// The greatest `json_document_max_depth`.
const MAX_DEPTH: u32 = 1024;
/// Damaged offsets could name one value many times.
const MAX_TEXT_PER_BYTE: usize = 32;

/// `None` for a damaged document, an unknown type, and a string that is not UTF-8.
pub(super) fn to_text(document: &[u8]) -> Option<String> {
    let (root, appended) = match document.split_first_chunk::<8>() {
        Some((header @ [DOCUMENT_HEADER, ..], root)) => {
            let offset = u64::from_le_bytes(*header) >> APPENDED_OFFSET_SHIFT;
            (root, from_offset(document, offset).unwrap_or_default())
        }
        _ => (document, &[][..]),
    };

    let mut printer = Printer {
        text: String::with_capacity(document.len()),
        limit: MAX_TEXT_PER_BYTE * document.len(),
        appended,
    };
    printer.typed_value(root, 0)?;
    Some(printer.text)
}

struct Printer<'a> {
    text: String,
    limit: usize,
    appended: &'a [u8],
}

fn from_offset(bytes: &[u8], offset: u64) -> Option<&[u8]> {
    bytes.get(usize::try_from(offset).ok()?..)
}

/// The text of a value that is neither a container nor a string.
fn scalar_text(kind: u8, mut cursor: Cursor<'_>) -> Option<String> {
    match kind {
        NULL => Some("null".to_owned()),
        BOOLEAN => Some((cursor.byte().ok()? != 0).to_string()),
        SIGNED => Some(cursor.var().ok()?.cast_signed().to_string()),
        UNSIGNED => Some(cursor.var().ok()?.to_string()),
        DOUBLE => oms_core::json::double_text(f64::from_le_bytes(cursor.fixed().ok()?)),
        DECIMAL => scalar::decimal(cursor),
        OPAQUE => scalar::opaque(cursor),
        _ => scalar::temporal(&read_temporal(kind, cursor)?),
    }
}

/// A `TIMESTAMP` holds the local time of the session that wrote it.
fn read_temporal(kind: u8, mut cursor: Cursor<'_>) -> Option<ColumnValue> {
    match kind {
        DATE => key::date_from_days(i32::from_le_bytes(cursor.fixed().ok()?)).ok(),
        TIME => Some(ColumnValue::Time {
            micros: i64::from_le_bytes(cursor.fixed().ok()?),
        }),
        DATETIME | TIMESTAMP => key::datetime_from_micros(i64::from_le_bytes(cursor.fixed().ok()?)).ok(),
        PACKED_DATE => Some(key::unpack_date(cursor.u32_le().ok()?)),
        PACKED_DATETIME => Some(key::unpack_datetime(u64::from_le_bytes(cursor.fixed().ok()?))),
        _ => None,
    }
}

fn unsigned(cursor: &mut Cursor<'_>, width: u64) -> Option<u64> {
    padded(cursor.take(width).ok()?).map(u64::from_le_bytes)
}

impl Printer<'_> {
    fn push(&mut self, text: &str) -> Option<()> {
        self.text.push_str(text);
        (self.text.len() <= self.limit).then_some(())
    }

    /// `bytes` begin with the value's type, which some types count as a part of the value.
    fn typed_value(&mut self, bytes: &[u8], depth: u32) -> Option<()> {
        let (&kind, after_kind) = bytes.split_first()?;
        let has_own_kind = matches!(kind, STRING | OBJECT | ARRAY | OPAQUE);
        self.value(kind, if has_own_kind { bytes } else { after_kind }, depth)
    }

    /// `bytes` begin with the value, and may go on after it.
    fn value(&mut self, kind: u8, bytes: &[u8], depth: u32) -> Option<()> {
        match kind {
            STRING => self.string(Cursor::new(bytes.get(1..)?).counted().ok()?),
            OBJECT | ARRAY if depth < MAX_DEPTH => self.container(kind == OBJECT, bytes, depth),
            _ => self.push(&scalar_text(kind, Cursor::new(bytes))?),
        }
    }

    fn inline_value(&mut self, kind: u8, bytes: &[u8]) -> Option<()> {
        let number = u64::from_le_bytes(padded(bytes)?);
        match kind {
            NULL => self.push("null"),
            BOOLEAN => self.push(&(number != 0).to_string()),
            SIGNED => self.push(&signed_number(bytes)?.to_string()),
            UNSIGNED => self.push(&number.to_string()),
            _ => None,
        }
    }

    fn string(&mut self, bytes: &[u8]) -> Option<()> {
        self.text.push('"');
        for character in str::from_utf8(bytes).ok()?.chars() {
            match character {
                '"' => self.text.push_str("\\\""),
                '\\' => self.text.push_str("\\\\"),
                '\n' => self.text.push_str("\\n"),
                '\r' => self.text.push_str("\\r"),
                '\t' => self.text.push_str("\\t"),
                '\x08' => self.text.push_str("\\b"),
                '\x0C' => self.text.push_str("\\f"),
                ..' ' => write!(self.text, "\\u{:04x}", u32::from(character)).ok()?,
                _ => self.text.push(character),
            }
        }
        self.push("\"")
    }

    /// Offsets count from the container's first byte.
    fn container(&mut self, is_object: bool, bytes: &[u8], depth: u32) -> Option<()> {
        let mut entries = Cursor::new(bytes);
        let [_kind, widths] = entries.fixed().ok()?;
        let width = 1 << (widths & 3);
        let count = unsigned(&mut entries, 1 << (widths >> 2 & 3))?;
        let _size = unsigned(&mut entries, 1 << (widths >> 4 & 3))?;

        let key_bytes = if is_object {
            count.checked_mul(2 * width)?
        } else {
            0
        };
        let mut keys = Cursor::new(entries.take(key_bytes).ok()?);

        self.push(if is_object { "{" } else { "[" })?;
        for number in 0..count {
            if number > 0 {
                self.push(", ")?;
            }
            if is_object {
                let mut key = Cursor::new(from_offset(bytes, unsigned(&mut keys, width)?)?);
                self.string(key.take(unsigned(&mut keys, width)?).ok()?)?;
                self.push(": ")?;
            }

            let slot = entries.take(width).ok()?;
            let offset = u64::from_le_bytes(padded(slot)?);
            match entries.byte().ok()? {
                kind if kind & INLINE != 0 => self.inline_value(kind & !INLINE, slot)?,
                APPENDED => self.typed_value(from_offset(self.appended, offset)?, depth + 1)?,
                kind => self.value(kind, from_offset(bytes, offset)?, depth + 1)?,
            }
        }
        self.push(if is_object { "}" } else { "]" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each line has the bytes that seekdb 1.4 logged for a document, and the text that it returned for it.
    #[test]
    fn documents_have_the_text_of_a_select() {
        for line in include_str!("../../../tests/fixtures/json.txt").lines() {
            let (document, text) = line.split_once(' ').unwrap();

            assert_eq!(to_text(&hex::decode(document).unwrap()).as_deref(), Some(text));
        }
    }

    #[test]
    fn the_older_dates_of_ce_count_from_1970() {
        let text = |kind: u8, value: &[u8]| to_text(&[&[kind][..], value].concat()).unwrap();

        assert_eq!(text(DATE, &19_782_i32.to_le_bytes()), r#""2024-02-29""#);
        assert_eq!(
            text(DATETIME, &(-1_i64).to_le_bytes()),
            r#""1969-12-31 23:59:59.999999""#
        );
    }

    #[test]
    fn a_container_that_holds_itself_is_refused() {
        let array = |kind| [ARRAY, 0, 2, 8, 0, kind, 0, kind];

        assert_eq!(
            to_text(&array(INLINE | BOOLEAN)).as_deref(),
            Some("[false, false]")
        );
        assert_eq!(to_text(&array(ARRAY)), None);
    }
}
